//! The leaf that gives every task all rows of a small table, in place of a broadcast stage.
//!
//! An executor reads the partitions once, its own directly and the others through the stable scan protocol, and keeps
//! them in its [cache](super::cache). Each task applies the scan's filter to the cached rows.
use std::{
    collections::BTreeSet,
    fmt::{self, Formatter},
    sync::Arc,
};

use ancho_core::{compute::task, error::Error, row_ids, tree::Tree};
use ancho_proto::v1;
use ancho_semantics::figures::{Figures, counted};
use ancho_types::json_paths::is_path;
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{
    common::{
        internal_datafusion_err,
        runtime::SpawnedTask,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::{DataFusionError, Result},
    execution::{SendableRecordBatchStream, TaskContext},
    logical_expr::Operator,
    physical_expr::{
        EquivalenceProperties, Partitioning, PhysicalExpr,
        expressions::{
            BinaryExpr, Column, DynamicFilterPhysicalExpr, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr, Literal,
            NotExpr,
        },
        utils::{collect_columns, conjunction_opt, split_conjunction},
    },
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, apply_expression_roots,
        execution_plan::{Boundedness, EmissionType},
        filter::batch_filter,
        metrics::{Count, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet},
        stream::RecordBatchStreamAdapter,
    },
};
use datafusion_proto::{
    physical_plan::{DefaultPhysicalExtensionCodec, PhysicalPlanDecodeContext, PhysicalProtoConverterExtension},
    protobuf::PhysicalExprNode,
};
use futures::{FutureExt, StreamExt, TryStreamExt, future, stream};
use prost::Message;

use super::{
    StableScanExec,
    cache::Batches,
    client::Call,
    wire::{self, Wanted},
};
use crate::plan::{
    calls::NodeName,
    channels::Channels,
    host::{HostExtension, ScanHost},
    pacing::pace,
    parameters::is_parameter,
    scan::CayenneScanExec,
};

/// Owners that one task reads from at a time.
const CONCURRENT_READS: usize = 8;

/// See the module. It has one stream.
#[derive(Debug)]
pub struct SmallTableExec {
    /// Reads the columns of the output and of the predicate, without a filter.
    scan: StableScanExec,
    /// Over the columns of `scan`.
    predicate: Option<Arc<dyn PhysicalExpr>>,
    /// Indices into the columns of `scan`.
    output: Vec<usize>,
    /// The scan that it replaces. It does not travel.
    original: Option<Arc<CayenneScanExec>>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

#[derive(Clone, PartialEq, Message)]
struct SmallTableNode {
    #[prost(bytes = "vec", tag = "1")]
    scan: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    predicate: Option<PhysicalExprNode>,
    #[prost(uint64, repeated, tag = "3")]
    output: Vec<u64>,
}

impl SmallTableExec {
    /// The rows of a planned scan; `None` if they cannot be cached, or its filter could fail on a row that the storage
    /// engine skips.
    ///
    /// # Errors
    /// The scan names a column that does not exist.
    pub fn replacing(original: &CayenneScanExec) -> Result<Option<Self>> {
        let source = original.source();
        // A staged write changes under its ID, and a version number can recur after a restore.
        let immutable = source.partitions.iter().all(|p| p.scan.staged.is_none() && p.scan.write_id.is_some());
        let has_hidden = row_ids::are_in(&source.schema) || source.schema.fields().iter().any(|f| is_path(f.name()));
        // Dynamic filters only save work.
        let conjuncts = original.predicates().iter().flat_map(split_conjunction);
        let predicate = conjunction_opt(conjuncts.filter(|c| !c.is::<DynamicFilterPhysicalExpr>()).cloned());
        let fallible = match &predicate {
            Some(predicate) => predicate.exists(|part| Ok(!is_infallible(part)))?,
            None => false,
        };
        let is_derived = original.aggregate().is_some() || original.changes().is_some();
        if !immutable || has_hidden || fallible || original.limit().is_some() || is_derived {
            return Ok(None);
        }
        let filtered = predicate.iter().flat_map(collect_columns).map(|column| column.index());
        let columns: BTreeSet<usize> = original.projection().iter().copied().chain(filtered).collect();
        let columns = Vec::from_iter(columns);
        let position = |column: usize| columns.partition_point(|read| *read < column);
        let renumber = |expr: Arc<dyn PhysicalExpr>| -> Result<Transformed<Arc<dyn PhysicalExpr>>> {
            let Some(column) = expr.downcast_ref::<Column>() else { return Ok(Transformed::no(expr)) };
            Ok(Transformed::yes(Arc::new(Column::new(column.name(), position(column.index())))))
        };
        let predicate = predicate.map(|predicate| predicate.transform_up(renumber).data()).transpose()?;
        let output = original.projection().iter().map(|column| position(*column)).collect();
        let scan = StableScanExec::of_table(source, Some(&columns), &[], None, 1)?;
        Ok(Some(Self { original: Some(Arc::new(original.clone())), ..Self::try_new(scan, predicate, output)? }))
    }

    fn try_new(scan: StableScanExec, predicate: Option<Arc<dyn PhysicalExpr>>, output: Vec<usize>) -> Result<Self> {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(Arc::new(scan.schema().project(&output)?)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Ok(Self { scan, predicate, output, original: None, properties, metrics: ExecutionPlanMetricsSet::new() })
    }

    /// The scan that it replaces; `None` once it has travelled.
    #[must_use]
    pub fn original(&self) -> Option<&Arc<CayenneScanExec>> {
        self.original.as_ref()
    }

    /// The table's name.
    #[must_use]
    pub fn table(&self) -> &str {
        self.scan.table()
    }

    pub(in crate::plan) fn predicates(&self) -> &[Arc<dyn PhysicalExpr>] {
        self.predicate.as_slice()
    }

    pub(crate) fn encode(&self, converter: &dyn PhysicalProtoConverterExtension) -> Result<Vec<u8>> {
        let codec = DefaultPhysicalExtensionCodec {};
        let node = SmallTableNode {
            scan: self.scan.encode(),
            predicate: self.predicate.as_ref().map(|p| converter.physical_expr_to_proto(p, &codec)).transpose()?,
            output: self.output.iter().map(|column| *column as u64).collect(),
        };
        Ok(node.encode_to_vec())
    }

    pub(crate) fn decode(
        bytes: &[u8],
        context: &TaskContext,
        converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Self> {
        let node = SmallTableNode::decode(bytes)
            .map_err(|e| Error::internal(format!("a plan node cannot be decoded: {e}")))?;
        let scan = StableScanExec::decode(&node.scan)?;
        let (schema, codec) = (scan.schema(), DefaultPhysicalExtensionCodec {});
        let decoding = PhysicalPlanDecodeContext::new(context, &codec);
        let predicate = node.predicate.map(|p| converter.proto_to_physical_expr(&p, &schema, &decoding)).transpose()?;
        let output = node.output.into_iter().map(wire::to_usize).collect::<Result<Vec<usize>, Error>>()?;
        Self::try_new(scan, predicate, output)
    }
}

/// Whether one node of an expression has a value for all values of its children.
fn is_infallible(expr: &Arc<dyn PhysicalExpr>) -> bool {
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
    if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        return matches!(
            binary.op(),
            And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom
        );
    }
    expr.is::<Column>()
        || expr.is::<Literal>()
        || is_parameter(expr)
        || expr.is::<InListExpr>()
        || expr.is::<IsNullExpr>()
        || expr.is::<IsNotNullExpr>()
        || expr.is::<NotExpr>()
        || expr.downcast_ref::<LikeExpr>().is_some_and(|like| collect_columns(like.pattern()).is_empty())
}

/// Reads the partitions of one owner.
#[derive(Clone)]
struct Reader {
    url: String,
    request: v1::StableScanRequest,
    schema: SchemaRef,
    context: Arc<TaskContext>,
    /// Rows that did not come from the cache.
    fetched: Count,
}

impl Reader {
    fn host(&self) -> Option<Arc<dyn ScanHost>> {
        self.context.session_config().get_extension::<HostExtension>().map(|host| Arc::clone(&host.0))
    }

    /// In a task of its own: other queries may wait for this read, also when its own join is no longer polled.
    async fn open(self) -> Result<Batches> {
        let joined = task::shared(|| SpawnedTask::spawn(self.cached().boxed())).join_unwind().await;
        joined.map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))?
    }

    async fn cached(self) -> Result<Batches> {
        let host = self.host();
        if let Some(cache) = host.as_ref().and_then(|host| host.small_tables()) {
            let key = self.request.encode_to_vec();
            if let Some(batches) = cache.get(&key, self.clone().fetch().boxed()).await? {
                let batches: Vec<Result<RecordBatch>> = batches.iter().cloned().map(Ok).collect();
                return Ok(stream::iter(batches).boxed());
            }
        }
        // Only when it is read, since an unread reply holds up others on its connection.
        Ok(stream::once(self.fetch()).try_flatten().boxed())
    }

    async fn fetch(self) -> Result<Batches> {
        let fetched = self.fetched.clone();
        let batches = match self.host().filter(|host| host.executor_id() == self.request.executor_id) {
            Some(host) => self.fetch_local(host).await?,
            None => self.fetch_remote().await?,
        };
        Ok(batches.inspect_ok(move |batch| fetched.add(batch.num_rows())).boxed())
    }

    async fn fetch_local(self, host: Arc<dyn ScanHost>) -> Result<Batches> {
        let Wanted::Partitions(scan) = wire::decode_request(&self.request)? else {
            return Err(internal_datafusion_err!("a snapshot is read as a small table"));
        };
        let table = self.request.table;
        let plan = pace(host.scan(scan).await?)?;
        let batches = plan.execute(0, self.context).map_err(|error| host.failure(&table, error))?;
        let count = |batch: &RecordBatch| {
            ::metrics::counter!("ancho_scan_rows_total").increment(batch.num_rows() as u64);
        };
        Ok(batches.inspect_ok(count).map_err(move |error| host.failure(&table, error)).boxed())
    }

    async fn fetch_remote(self) -> Result<Batches> {
        let config = self.context.session_config();
        let channels = config.get_extension::<Channels>().map(|c| c.as_ref().clone()).unwrap_or_default();
        let call = Call { caller: NodeName::of(config), url: self.url, schema: self.schema };
        Ok(call.open(channels, self.request).await?.map_err(DataFusionError::from).boxed())
    }
}

impl DisplayAs for SmallTableExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        let schema = self.schema();
        let columns: Vec<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
        write!(f, "SmallTableExec: table={}, partitions={}", self.table(), self.scan.parts())?;
        write!(f, ", projection=[{}]", columns.join(", "))?;
        match &self.predicate {
            Some(predicate) => write!(f, ", predicate={predicate}"),
            None => Ok(()),
        }
    }
}

impl ExecutionPlan for SmallTableExec {
    fn name(&self) -> &'static str {
        "SmallTableExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        apply_expression_roots(&self.predicate, f)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let fetched = MetricBuilder::new(&self.metrics).counter("fetched_rows", stream);
        let mut reads = Vec::new();
        for (url, request) in self.scan.inner.requests_for(self.scan.inner.parts.iter()) {
            let (schema, context, fetched) = (self.scan.schema(), Arc::clone(&context), fetched.clone());
            reads.push(Reader { url, request, schema, context, fetched }.open().boxed());
        }
        let (predicate, output) = (self.predicate.clone(), self.output.clone());
        let select = move |batch: Result<RecordBatch>| -> Result<RecordBatch> {
            let batch = match &predicate {
                Some(predicate) => batch_filter(&batch?, predicate)?,
                None => batch?,
            };
            Ok(batch.project(&output)?)
        };
        let rows = stream::iter(reads).buffered(CONCURRENT_READS).try_flatten().map(select);
        // DataFusion's `CASE` runs its first branch on an empty batch. An error there would also tell of hidden rows.
        let rows = rows.try_filter(|batch| future::ready(batch.num_rows() > 0));
        let rows = Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows));
        Ok(counted(rows, Figures::of_source(&self.metrics, stream)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
