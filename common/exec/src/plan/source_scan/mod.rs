//! The leaf of a plan that reads a remote source: a database, a lake table or an HTTP endpoint.
//!
//! Only the connector knows what a split means.
pub mod provider;
#[cfg(test)]
mod tests;
mod wire;

use std::{
    fmt::{self, Debug, Formatter},
    sync::Arc,
};

use ancho_core::{
    error::{Condition, Error, ErrorKind},
    source::remote::Remote,
};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use bytes::Bytes;
use datafusion::{
    common::{Statistics, stats::Precision},
    error::{DataFusionError, Result},
    execution::TaskContext,
    prelude::SessionConfig,
};
use datafusion_distributed::DistributedConfig;
use futures::{StreamExt, TryStreamExt, stream, stream::BoxStream};

use super::{
    scan::estimated_width,
    split_scan::{Batches, SplitScan, SplitScanExec},
};

/// The rows of a split.
pub type SplitRows = BoxStream<'static, ancho_core::error::Result<RecordBatch>>;

/// Reads a split in the given columns and batch size. The connectors are above this crate, so a process puts its reader into
/// the sessions of its tasks.
#[derive(Debug, Clone, Copy)]
pub struct SourceReader(pub fn(Remote, Bytes, SchemaRef, usize) -> SplitRows);

/// Marks an `Unavailable` error as that of a source, so that the statement does not wait as it would for a partition.
#[must_use]
pub fn source_error(error: Error) -> Error {
    if error.kind == ErrorKind::Unavailable { error.with(Condition::SourceUnavailable) } else { error }
}

/// How many splits the cluster can read at once.
#[must_use]
pub fn parallelism(config: &SessionConfig) -> usize {
    let tasks = DistributedConfig::from_config_options(config.options()).map_or(1, |config| config.max_tasks_per_stage);
    match config.target_partitions() {
        0 | 1 => 1,
        streams => streams * tasks.max(1),
    }
}

/// What all variants of a scan have in common.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceScan {
    pub remote: Remote,
    /// The projected columns.
    pub schema: SchemaRef,
    /// The filters that the splits apply, for `EXPLAIN`.
    pub filters: Vec<String>,
    /// Most rows of each stream.
    pub limit: Option<usize>,
    pub estimated_rows: Option<u64>,
}

/// What a scan has only in the process that planned it.
#[derive(Debug, Clone)]
struct Local {
    reader: SourceReader,
    _state: Arc<dyn Debug + Send + Sync>,
}

/// See the module.
pub type SourceScanExec = SplitScanExec<SourceSplits>;

#[derive(Debug)]
pub struct SourceSplits {
    scan: Arc<SourceScan>,
    /// The splits of each stream.
    streams: Vec<Vec<Bytes>>,
    local: Option<Local>,
}

impl SourceScanExec {
    /// A scan of `splits` in so many streams. It holds on to `state`, which keeps the splits readable.
    #[must_use]
    pub fn new(
        scan: SourceScan,
        splits: Vec<Bytes>,
        streams: usize,
        reader: SourceReader,
        state: Arc<dyn Debug + Send + Sync>,
    ) -> Self {
        let (streams, local) = (round_robin(splits, streams), Some(Local { reader, _state: state }));
        Self::of(Arc::clone(&scan.schema), SourceSplits { scan: Arc::new(scan), streams, local })
    }

    /// What is read.
    #[must_use]
    pub fn scan(&self) -> &SourceScan {
        &self.inner.scan
    }
}

fn round_robin(splits: Vec<Bytes>, groups: usize) -> Vec<Vec<Bytes>> {
    let count = groups.max(1);
    let mut groups = vec![Vec::new(); count];
    for (number, split) in splits.into_iter().enumerate() {
        groups[number % count].push(split);
    }
    groups
}

impl SplitScan for SourceSplits {
    const NAME: &'static str = "SourceScanExec";

    fn subject(&self) -> String {
        self.scan.remote.from.to_string()
    }

    fn describe(&self, columns: &str, f: &mut Formatter<'_>) -> fmt::Result {
        let SourceScan { remote, filters, .. } = self.scan.as_ref();
        let name = ancho_core::redact::urls(&remote.from);
        write!(f, "source={name}, splits={}, projection=[{columns}]", self.splits())?;
        if filters.is_empty() { Ok(()) } else { write!(f, ", filters=[{}]", filters.join(", ")) }
    }

    fn statistics(&self, schema: &SchemaRef) -> Statistics {
        let mut statistics = Statistics::new_unknown(schema);
        if let Some(rows) = self.scan.estimated_rows {
            let rows = usize::try_from(rows).unwrap_or(usize::MAX);
            let width: usize = schema.fields().iter().map(|field| estimated_width(field.data_type())).sum();
            statistics.num_rows = Precision::Inexact(rows);
            statistics.total_byte_size = Precision::Inexact(rows.saturating_mul(width));
        }
        statistics
    }

    fn streams(&self) -> usize {
        self.streams.len()
    }

    fn splits(&self) -> usize {
        self.streams.iter().map(Vec::len).sum()
    }

    fn desired_tasks(&self) -> usize {
        // A connector makes no splits that are too small for a task.
        self.splits()
    }

    fn divide(&self, tasks: usize) -> Vec<Self> {
        let shares = round_robin(self.streams.concat(), tasks).into_iter().map(|own| round_robin(own, self.streams()));
        shares.map(|streams| Self { scan: Arc::clone(&self.scan), streams, local: self.local.clone() }).collect()
    }

    fn read(&self, number: usize, schema: SchemaRef, context: Arc<TaskContext>) -> Result<Batches> {
        let config = context.session_config();
        let (scan, local, batch_size) = (Arc::clone(&self.scan), self.local.clone(), config.batch_size());
        let reader = local.as_ref().map(|local| local.reader);
        let reader = reader.or_else(|| config.get_extension::<SourceReader>().map(|reader| *reader));
        let SourceReader(read) = reader.ok_or_else(|| Error::internal("this process has no reader for sources"))?;
        let rows = stream::iter(self.streams[number].clone()).flat_map(move |split| {
            // The stream may outlive the node.
            let _ = &local;
            read(scan.remote.clone(), split, Arc::clone(&schema), batch_size)
        });
        Ok(rows.map_err(|error| DataFusionError::from(source_error(error))).boxed())
    }

    fn limit(&self) -> Option<usize> {
        self.scan.limit
    }
}
