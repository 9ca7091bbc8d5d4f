//! The leaf that reads from executors with another plan key. They get no plan, only the requests of `stable_scan.proto`.
//!
//! The node runs in any process of the scheduler's plan key, the scheduler included. It is planned with all parts to
//! read and cut into one variant per task. It absorbs no filter: those that it sends only save work.
pub mod cache;
mod client;
pub mod filter;
pub mod small_table;
pub mod wire;

use std::{
    collections::BTreeSet,
    fmt::{self, Formatter},
    sync::Arc,
};

use ancho_core::{alter::uncommitted::unmarked, error::Error, schema};
use ancho_proto::v1;
use arrow::datatypes::SchemaRef;
use datafusion::{
    common::{Statistics, stats::Precision},
    error::{DataFusionError, Result},
    execution::TaskContext,
    logical_expr::Expr,
    physical_plan::ExecutionPlan,
};
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;

use self::client::Call;
use super::{
    calls::NodeName,
    channels::Channels,
    scan::{ScanSource, Slot, estimated_width},
    snapshot_scan::SnapshotSource,
    split_scan::{Batches, SplitScan, SplitScanExec},
};

/// Most partitions in one request.
const MAX_PARTITIONS: usize = 1024;

/// See the module.
pub type StableScanExec = SplitScanExec<StableSplits>;

#[derive(Debug, Clone)]
pub struct StableSplits {
    /// What all requests have in common.
    template: Arc<v1::StableScanRequest>,
    /// Those of one executor are adjacent.
    parts: Vec<v1::StableScanPart>,
    /// The filters that are sent, for `EXPLAIN`.
    filters: Vec<String>,
    statistics: Arc<Statistics>,
    streams: usize,
}

impl StableScanExec {
    /// A scan of all partitions of `source`. The plan above must apply `filters` and `limit`.
    ///
    /// # Errors
    /// The projection names a column that does not exist.
    pub fn of_table(
        source: &ScanSource,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
        streams: usize,
    ) -> Result<Self> {
        let (filters, shown): (Vec<_>, Vec<_>) =
            filters.iter().filter_map(|f| Some((filter::encode(f, &source.schema)?, f.to_string()))).unzip();
        let template = v1::StableScanRequest {
            filters,
            limit: limit.map(|rows| rows as u64),
            ..template(&source.table, &source.schema, projection)
        };
        let parts = source.partitions.iter().map(|placed| v1::StableScanPart {
            partition: Some(wire::encode_partition(&placed.scan)),
            ..part_at(&placed.owner)
        });
        let mut scan = Self::try_new(template, parts.collect(), streams)?;
        let mut statistics = source.statistics.clone().project(projection);
        let width = scan.schema().fields().iter().map(|f| estimated_width(f.data_type())).sum();
        statistics.total_byte_size = statistics.num_rows.multiply(&Precision::Inexact(width));
        scan.inner.statistics = Arc::new(statistics);
        scan.inner.filters = shown;
        Ok(scan)
    }

    /// A scan of a snapshot, whose partitions `executors` read in turn.
    ///
    /// # Errors
    /// There is no executor, or the projection names a column that does not exist.
    pub fn of_snapshot(
        source: &SnapshotSource,
        projection: Option<&Vec<usize>>,
        executors: &[Slot],
        streams: usize,
    ) -> Result<Self> {
        if executors.is_empty() {
            return Err(Error::unavailable("no executor is up; start one or wait for one to come back").into());
        }
        let parts = source.parts.iter().zip(executors.iter().cycle()).map(|(part, executor)| v1::StableScanPart {
            snapshot: Some(wire::encode_snapshot(source, part)),
            ..part_at(executor)
        });
        Self::try_new(template(&source.table, &source.schema, projection), parts.collect(), streams)
    }

    fn try_new(template: v1::StableScanRequest, mut parts: Vec<v1::StableScanPart>, streams: usize) -> Result<Self> {
        parts.sort_by(|a, b| a.url.cmp(&b.url));
        let (table, projection) = wire::columns(&template)?;
        let schema = unmarked(Arc::new(table.project(&projection)?));
        let (template, statistics) = (Arc::new(template), Arc::new(Statistics::new_unknown(&schema)));
        // With one stream the library would plan no stage around it.
        Ok(Self::of(schema, StableSplits { template, parts, filters: Vec::new(), statistics, streams: streams.max(2) }))
    }

    /// The table's name.
    #[must_use]
    pub fn table(&self) -> &str {
        &self.inner.template.table
    }

    /// How many partitions it reads.
    #[must_use]
    pub fn parts(&self) -> usize {
        self.splits()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let (template, parts) = (Some(self.inner.template.as_ref().clone()), self.inner.parts.clone());
        v1::StableScanNode { template, parts, streams: self.inner.streams as u64 }.encode_to_vec()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self> {
        let node = v1::StableScanNode::decode(bytes)
            .map_err(|e| Error::internal(format!("a plan node cannot be decoded: {e}")))?;
        Self::try_new(node.template.unwrap_or_default(), node.parts, wire::to_usize(node.streams)?)
    }
}

impl StableSplits {
    /// The requests of one stream, each with its executor's URL.
    fn requests(&self, stream: usize) -> Vec<(String, v1::StableScanRequest)> {
        self.requests_for(self.parts.iter().skip(stream).step_by(self.streams))
    }

    fn requests_for<'a>(
        &self,
        parts: impl Iterator<Item = &'a v1::StableScanPart>,
    ) -> Vec<(String, v1::StableScanRequest)> {
        let mut requests: Vec<(String, v1::StableScanRequest)> = Vec::new();
        for part in parts {
            if let Some(partition) = &part.partition
                && let Some((url, request)) = requests.last_mut()
                && *url == part.url
                && request.partitions.len() < MAX_PARTITIONS
            {
                request.partitions.push(partition.clone());
                continue;
            }
            let request = v1::StableScanRequest {
                executor_id: part.executor_id.clone(),
                partitions: part.partition.iter().cloned().collect(),
                snapshot: part.snapshot.clone(),
                ..self.template.as_ref().clone()
            };
            requests.push((part.url.clone(), request));
        }
        requests
    }
}

fn template(table: &str, columns: &SchemaRef, projection: Option<&Vec<usize>>) -> v1::StableScanRequest {
    let projection = projection.cloned().unwrap_or_else(|| (0..columns.fields().len()).collect());
    v1::StableScanRequest {
        table: table.to_owned(),
        schema: schema::to_ipc(columns).into(),
        projection: projection.into_iter().map(|column| column as u64).collect(),
        ..Default::default()
    }
}

fn part_at(executor: &Slot) -> v1::StableScanPart {
    v1::StableScanPart { executor_id: executor.executor.clone(), url: executor.url.clone(), ..Default::default() }
}

impl SplitScan for StableSplits {
    const NAME: &'static str = "StableScanExec";

    fn subject(&self) -> String {
        format!("table {}", self.template.table)
    }

    fn describe(&self, columns: &str, f: &mut Formatter<'_>) -> fmt::Result {
        let owners: BTreeSet<&str> = self.parts.iter().map(|part| part.url.as_str()).collect();
        write!(f, "table={}, partitions={}", self.template.table, self.parts.len())?;
        write!(f, ", owners=[{}], projection=[{columns}]", Vec::from_iter(owners).join(", "))?;
        if !self.filters.is_empty() {
            write!(f, ", filters=[{}]", self.filters.join(", "))?;
        }
        // The owners apply it.
        self.template.limit.map_or(Ok(()), |limit| write!(f, ", limit={limit}"))
    }

    fn statistics(&self, _: &SchemaRef) -> Statistics {
        self.statistics.as_ref().clone()
    }

    fn streams(&self) -> usize {
        self.streams
    }

    fn splits(&self) -> usize {
        self.parts.len()
    }

    fn desired_tasks(&self) -> usize {
        self.splits().max(2)
    }

    fn divide(&self, tasks: usize) -> Vec<Self> {
        let parts = |task| self.parts.iter().skip(task).step_by(tasks).cloned().collect();
        (0..tasks).map(|task| Self { parts: parts(task), ..self.clone() }).collect()
    }

    fn read(&self, stream: usize, schema: SchemaRef, context: Arc<TaskContext>) -> Result<Batches> {
        let config = context.session_config();
        let channels = config.get_extension::<Channels>().map(|c| c.as_ref().clone()).unwrap_or_default();
        let caller = NodeName::of(config);
        let rows = stream::iter(self.requests(stream))
            .then(move |(url, request)| {
                Call { caller: caller.clone(), url, schema: Arc::clone(&schema) }.open(channels.clone(), request)
            })
            .try_flatten()
            .map_err(DataFusionError::from);
        Ok(rows.boxed())
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::ids::{PartitionId, TableId};
    use arrow::datatypes::{DataType, Field, Schema};

    use super::*;
    use crate::plan::{host::ScanPartition, scan::PlacedPartition};

    #[test]
    fn tasks_and_streams_ask_for_each_partition_once_at_its_owner() {
        let schema = Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, true)]));
        let placed = |id: u64| PlacedPartition {
            scan: ScanPartition { partition: PartitionId(id), epoch: 1, version: 1, write_id: None, staged: None },
            owner: Slot { executor: format!("e{}", id % 3), url: format!("http://e{}", id % 3) },
            bucket: None,
        };
        let source = ScanSource {
            table_id: TableId(1),
            table: "t".into(),
            statistics: Statistics::new_unknown(&schema),
            schema,
            partitions: (0..20).map(placed).collect(),
            total_partitions: 20,
            layout: None,
        };
        let scan = StableScanExec::of_table(&source, None, &[], None, 2).unwrap();
        for tasks in [1, 2, 3, 25] {
            let mut asked = Vec::new();
            for variant in scan.variants(tasks) {
                let sent = StableScanExec::decode(&variant.encode()).unwrap();
                for (url, request) in (0..2).flat_map(|stream| sent.inner.requests(stream)) {
                    assert_eq!(url, format!("http://{}", request.executor_id));
                    assert!(request.partitions.iter().all(|p| url == format!("http://e{}", p.partition_id % 3)));
                    asked.extend(request.partitions.iter().map(|p| p.partition_id));
                }
            }
            asked.sort_unstable();
            assert_eq!(asked, Vec::from_iter(0..20_u64), "{tasks} tasks");
        }
    }
}
