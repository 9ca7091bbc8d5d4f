//! The node that ends a write's plan: it runs where its input runs, in as many tasks, and sends every row, and every name
//! of a row to delete, to the owner of its partition. Its output says what was sent where; nothing is visible before the coordinator commits.
use std::{
    collections::HashMap,
    fmt::{self, Formatter},
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use ancho_core::{
    error::{Condition, Error},
    ids::{ExecutorId, PartitionId, TableId, WriteId},
    partition::{PartitionSpec, route::Route},
    text_types::normalized,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, BinaryArray, RecordBatch, StringArray, UInt64Array},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    error::{DataFusionError, Result},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{
        Distribution, EquivalenceProperties, LexOrdering, OrderingRequirements, Partitioning, PhysicalExpr,
    },
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, InputDistributionRequirements,
        PlanProperties,
        execution_plan::{Boundedness, EmissionType},
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::TryStreamExt;

use super::{
    calls::NodeName,
    changes::{KeyRule, WriteForm},
    channels::Channels,
    router::{AssignerExtension, RowRouter, SentRows},
    row_checks::{KeyList, RowChecks},
};

/// What is written, and where partitions were when the write began.
#[derive(Debug, Clone)]
pub struct WriteTarget {
    /// The write.
    pub write_id: WriteId,
    /// Table.
    pub table_id: TableId,
    /// Name, for people.
    pub table: String,
    /// Schema of the table; rows to add must have exactly it.
    pub schema: SchemaRef,
    /// How often its columns had changed when the write was planned.
    pub schema_version: u64,
    /// Which columns the input has.
    pub form: WriteForm,
    /// Which row of a key stays.
    pub key_rule: KeyRule,
    /// How rows are spread.
    pub partition_spec: PartitionSpec,
    /// The rows replace the table's.
    pub overwrite: bool,
    /// Known partitions; the assigner is asked for others.
    pub routes: Vec<Route>,
}

static OUTPUT: LazyLock<SchemaRef> = LazyLock::new(|| {
    Arc::new(Schema::new(vec![
        Field::new("key", DataType::Utf8, false),
        Field::new("partition_id", DataType::UInt64, false),
        Field::new("epoch", DataType::UInt64, false),
        Field::new("executor_id", DataType::Utf8, false),
        Field::new("executor_url", DataType::Utf8, false),
        Field::new("rows", DataType::UInt64, false),
        Field::new("deletes", DataType::UInt64, false),
        Field::new("removed", DataType::UInt64, false),
    ]))
});

/// Columns of the node's output: what was sent where.
#[must_use]
pub fn output_schema() -> SchemaRef {
    Arc::clone(&OUTPUT)
}

/// The last report of a stream has its listed keys in this column.
const KEYS: &str = "keys";

/// As [`output_schema`], of a write with these checks.
#[must_use]
pub fn checked_output_schema(checks: &RowChecks) -> SchemaRef {
    if checks.key_columns.is_empty() {
        return output_schema();
    }
    let keys = Arc::new(Field::new(KEYS, DataType::Binary, true));
    Arc::new(Schema::new(OUTPUT.fields().iter().cloned().chain([keys]).collect::<Vec<_>>()))
}

/// See the module.
#[derive(Debug)]
pub struct PartitionWriteExec {
    input: Arc<dyn ExecutionPlan>,
    target: Arc<WriteTarget>,
    pub checks: Arc<RowChecks>,
    /// Only the optimizer needs it, so it does not travel with the plan.
    order: Option<LexOrdering>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl PartitionWriteExec {
    /// A write of the rows of `input`, which must have the column types of the write's form in order.
    ///
    /// # Errors
    /// A column's type differs.
    pub fn try_new(input: Arc<dyn ExecutionPlan>, target: Arc<WriteTarget>) -> Result<Self> {
        Self::checked(input, target, Arc::default())
    }

    /// As [`try_new`](Self::try_new), for a table with constraints.
    pub fn checked(input: Arc<dyn ExecutionPlan>, target: Arc<WriteTarget>, checks: Arc<RowChecks>) -> Result<Self> {
        let (have, want) = (input.schema(), target.form.input(&target.schema));
        let same = have.fields().len() == want.len()
            && have.fields().iter().zip(&want).all(|(h, w)| h.data_type() == w.data_type());
        if !same {
            return Err(Error::internal(format!(
                "rows for table {} have the columns {have:?}, not {want:?}",
                target.table
            ))
            .into());
        }
        let streams = input.output_partitioning().partition_count();
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(checked_output_schema(&checks)),
            Partitioning::UnknownPartitioning(streams),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Ok(Self { input, target, checks, order: None, properties, metrics: ExecutionPlanMetricsSet::new() })
    }

    /// What is written.
    #[must_use]
    pub fn target(&self) -> &Arc<WriteTarget> {
        &self.target
    }
}

impl DisplayAs for PartitionWriteExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        // Without the rotation, which lists all partitions.
        let layout = self.target.partition_spec.auto_layout().map(|layout| layout.spec());
        write!(
            f,
            "PartitionWriteExec: table={}, partition_by=[{}], overwrite={}",
            self.target.table,
            layout.as_ref().unwrap_or(&self.target.partition_spec).expressions.join(", "),
            self.target.overwrite
        )
    }
}

impl ExecutionPlan for PartitionWriteExec {
    fn name(&self) -> &'static str {
        "PartitionWriteExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        vec![self.order.clone().map(OrderingRequirements::from)]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![match self.order {
            Some(_) => Distribution::SinglePartition,
            None => Distribution::UnspecifiedDistribution,
        }])
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children.pop().ok_or_else(|| DataFusionError::Internal("a write needs one input".into()))?;
        let write = Self::checked(input, Arc::clone(&self.target), Arc::clone(&self.checks))?;
        Ok(Arc::new(Self { order: self.order.clone(), ..write }))
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let config = context.session_config();
        let assigner = config.get_extension::<AssignerExtension>().ok_or_else(|| {
            DataFusionError::from(Error::internal("a write runs in a session that cannot place rows"))
        })?;
        let channels = config.get_extension::<Channels>().map(|c| c.as_ref().clone()).unwrap_or_default();
        let (caller, pool) = (NodeName::of(config), Arc::clone(context.memory_pool()));
        let trace = super::task_span::parent(config);
        let task = datafusion_distributed::DistributedTaskContext::from_ctx(&context);
        let streams = self.input.properties().output_partitioning().partition_count();
        let (sender, senders) = (task.task_index * streams + stream, task.task_count * streams);
        let rows = self.input.execute(stream, context)?;
        let baseline = BaselineMetrics::new(&self.metrics, stream);
        let target = Arc::clone(&self.target);
        let router = RowRouter::try_new(Arc::clone(&target), Arc::clone(&assigner.0), channels)?;
        let router = router.called_by(caller).charged_to(&pool).traced_in(trace).numbered(sender, senders);
        let (checks, keys) = (Arc::clone(&self.checks), KeyList::default());
        let sending = Sending { rows, router, target, checks, keys, baseline, reported: HashMap::new() };
        let reports = futures::stream::try_unfold(Some(sending), |sending: Option<Sending>| async move {
            match sending {
                Some(sending) => sending.next_report().await.map(Some),
                None => Ok(None),
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), reports)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}

/// Time between two reports of a stream, which tell the coordinator how far a long write has come.
const REPORT_EVERY: Duration = Duration::from_millis(500);

/// One stream of a write. Its reports add up to all that it sent.
struct Sending {
    rows: SendableRecordBatchStream,
    router: RowRouter,
    target: Arc<WriteTarget>,
    checks: Arc<RowChecks>,
    keys: KeyList,
    baseline: BaselineMetrics,
    reported: HashMap<PartitionId, SentRows>,
}

impl Sending {
    /// Sends rows until a report is due; after the last report nothing is left.
    async fn next_report(mut self) -> Result<(RecordBatch, Option<Self>)> {
        let started = Instant::now();
        while let Some(batch) = self.rows.try_next().await? {
            self.send(&batch).await?;
            if started.elapsed() >= REPORT_EVERY {
                let report = encode_sent(&since(&mut self.reported, self.router.sent()), &self.checks, None)?;
                return Ok((report, Some(self)));
            }
        }
        let sent = self.router.finish().await?;
        let (mut rest, keys) = (since(&mut self.reported, sent.iter()), self.keys.encode()?);
        // The keys need a row to travel in.
        if keys.is_some() && rest.is_empty() {
            rest.extend(sent.first().map(|first| SentRows::none(first.route.clone())));
        }
        Ok((encode_sent(&rest, &self.checks, keys.as_deref())?, None))
    }

    async fn send(&mut self, batch: &RecordBatch) -> Result<()> {
        self.baseline.record_output(batch.num_rows());
        let changes = self.target.form.split(batch)?;
        if let Some(rows) = changes.added {
            let (generated, target) = (&self.checks.generated, &self.target);
            let rows = conformed(&rows, &generated.input_schema(&target.schema), &target.table)?;
            let rows = generated.complete(rows, target)?;
            self.checks.verify(&rows)?;
            self.keys.append(self.checks.keys(&rows)?);
            self.router.push_added(&rows, batch).await?;
        }
        if let Some(names) = changes.replaced {
            self.router.delete(&names, true).await?;
        }
        if let Some(names) = changes.removed {
            self.router.delete(&names, false).await?;
        }
        Ok(())
    }
}

/// What the totals have beyond those that were reported, which they replace.
fn since<'a>(
    reported: &mut HashMap<PartitionId, SentRows>,
    totals: impl Iterator<Item = &'a SentRows>,
) -> Vec<SentRows> {
    let more = |total: &SentRows| match reported.insert(total.route.partition, total.clone()) {
        None => Some(total.clone()),
        Some(before) if before == *total => None,
        Some(before) => Some(SentRows {
            route: before.route,
            rows: total.rows - before.rows,
            deletes: total.deletes - before.deletes,
            removed: total.removed - before.removed,
        }),
    };
    totals.filter_map(more).collect()
}

/// Rows that have the types of `schema`, with its names and with normalized values.
pub(super) fn conformed(rows: &RecordBatch, schema: &SchemaRef, table: &str) -> Result<RecordBatch> {
    refuse_nulls(rows, schema, table)?;
    let rows = RecordBatch::try_new(Arc::clone(schema), rows.columns().to_vec())
        .map_err(|e| DataFusionError::from(Error::invalid(format!("a row does not fit the table: {e}"))))?;
    Ok(normalized(schema, &rows)?.into_owned())
}

/// Names the first column that must not hold NULL and does.
fn refuse_nulls(batch: &RecordBatch, schema: &Schema, table: &str) -> Result<()> {
    let mut columns = batch.columns().iter().zip(schema.fields());
    match columns.find(|(column, field)| !field.is_nullable() && column.logical_null_count() > 0) {
        None => Ok(()),
        Some((_, field)) => Err(Error::invalid(format!(
            "column {} of table {table} is declared NOT NULL, and a row has NULL there; give it a value",
            field.name()
        ))
        .with(Condition::NotNull)
        .into()),
    }
}

fn encode_sent(sent: &[SentRows], checks: &RowChecks, keys: Option<&[u8]>) -> Result<RecordBatch> {
    let text =
        |f: &dyn Fn(&SentRows) -> String| Arc::new(StringArray::from_iter_values(sent.iter().map(f))) as ArrayRef;
    let number = |f: &dyn Fn(&SentRows) -> u64| Arc::new(UInt64Array::from_iter_values(sent.iter().map(f))) as ArrayRef;
    let mut columns = vec![
        text(&|s| s.route.to_proto().key),
        number(&|s| s.route.partition.0),
        number(&|s| s.route.epoch),
        text(&|s| s.route.executor.0.clone()),
        text(&|s| s.route.url.clone()),
        number(&|s| s.rows),
        number(&|s| s.deletes),
        number(&|s| s.removed),
    ];
    if !checks.key_columns.is_empty() {
        columns.push(Arc::new((0..sent.len()).map(|row| keys.filter(|_| row == 0)).collect::<BinaryArray>()));
    }
    Ok(RecordBatch::try_new(checked_output_schema(checks), columns)?)
}

/// The keys in the output of the node. A stream with too many lists none.
pub fn decode_keys(batch: &RecordBatch) -> ancho_core::error::Result<KeyList> {
    let mut keys = KeyList::default();
    if let Some(lists) = batch.column_by_name(KEYS).and_then(|column| column.as_binary_opt::<i32>()) {
        for list in lists.iter().flatten() {
            keys.append(KeyList::decode(list)?);
        }
    }
    Ok(keys)
}

/// Reads the output of the node.
///
/// # Errors
/// The batch is not one of this node's.
pub fn decode_sent(batch: &RecordBatch) -> ancho_core::error::Result<Vec<SentRows>> {
    use arrow::datatypes::UInt64Type;
    let malformed = || Error::internal("a write's result has other columns than it should");
    if batch.schema().fields().len() < OUTPUT.fields().len() {
        return Err(malformed());
    }
    let text = |i: usize| batch.column(i).as_string_opt::<i32>().ok_or_else(malformed);
    let number = |i: usize| batch.column(i).as_primitive_opt::<UInt64Type>().ok_or_else(malformed);
    let (keys, executors, urls) = (text(0)?, text(3)?, text(4)?);
    let (partitions, epochs) = (number(1)?, number(2)?);
    let (rows, deletes, removed) = (number(5)?, number(6)?, number(7)?);
    (0..batch.num_rows())
        .map(|i| {
            let key = serde_json::from_str(keys.value(i)).map_err(|_| malformed())?;
            let route = Route {
                key,
                partition: PartitionId(partitions.value(i)),
                epoch: epochs.value(i),
                executor: ExecutorId(executors.value(i).to_owned()),
                url: urls.value(i).to_owned(),
            };
            Ok(SentRows { route, rows: rows.value(i), deletes: deletes.value(i), removed: removed.value(i) })
        })
        .collect()
}
