//! Cuts hot window partitions into *pieces*: ranges of their order, which a shuffle then treats as partitions of their own.
//!
//! Rows that tie are in one piece. At its end, each stream sends every piece a few *copies* of its rows from the other pieces:
//! those just before it and just after it. The true neighbours of the piece are among the copies of all streams, and the sort
//! puts them in their places. In the carried columns, one copy on each side has the stream's total of all pieces on that side,
//! and the other copies have NULL. So ordinary windows give the rows of a piece the results of the whole partition.
//!
//! The copies are dropped afterwards. No filter may run between this node and that step.
mod cutter;
#[cfg(test)]
mod tests;

use std::{
    fmt::{self, Formatter},
    sync::Arc,
};

use ancho_semantics::figures::{Figures, counted};
use arrow::{
    array::ArrayRef,
    compute::SortOptions,
    datatypes::{DataType, Field, Schema, SchemaRef},
    row::{RowConverter, Rows, SortField},
};
use datafusion::{
    common::{ColumnStatistics, Statistics, internal_datafusion_err, internal_err, tree_node::TreeNodeRecursion},
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext, memory_pool::MemoryConsumer},
    logical_expr::SortExpr,
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
        metrics::{ExecutionPlanMetricsSet, MetricsSet},
        statistics::{ChildStats, StatisticsArgs},
    },
};
use datafusion_distributed::DistributedTaskContext;
use prost::Message;

use self::cutter::{Cutter, Sender};
use crate::operators::cumulative::is_signed;

/// A row's piece: 0 if its partition is not cut.
pub const PIECE_COLUMN: &str = "__ancho_piece";
/// Whether a row is a copy.
pub const COPY_COLUMN: &str = "__ancho_copy";
/// A last sort key, which differs between any two rows of a cut partition. A copy has that of its original.
pub const TIE_COLUMN: &str = "__ancho_tie";

/// How the input of a window is cut. Columns are given by their indexes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Hash, Message)]
pub struct Cutting {
    #[prost(uint32, repeated, tag = "1")]
    pub partition_by: Vec<u32>,
    #[prost(message, repeated, tag = "2")]
    pub order_by: Vec<OrderColumn>,
    #[prost(message, repeated, tag = "3")]
    pub hot_keys: Vec<HotKey>,
    /// How many rows before a piece are copied. The totals of earlier pieces need at least one.
    #[prost(uint32, tag = "4")]
    pub before: u32,
    /// The same after it.
    #[prost(uint32, tag = "5")]
    pub after: u32,
    /// The first and the last row of the partition are copied too. This needs a row before and one after.
    #[prost(bool, tag = "6")]
    pub ends: bool,
    /// There is a [`TIE_COLUMN`]. Otherwise only totals are needed, and any row of another piece may carry them.
    #[prost(bool, tag = "7")]
    pub breaks_ties: bool,
    /// The carried columns, by their kind of total. A sum must fit its column.
    #[prost(uint32, repeated, tag = "8")]
    pub sums: Vec<u32>,
    #[prost(uint32, repeated, tag = "9")]
    pub minima: Vec<u32>,
    #[prost(uint32, repeated, tag = "10")]
    pub maxima: Vec<u32>,
}

/// A sort key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Hash, Message)]
pub struct OrderColumn {
    #[prost(uint32, tag = "1")]
    pub index: u32,
    #[prost(bool, tag = "2")]
    pub descending: bool,
    #[prost(bool, tag = "3")]
    pub nulls_first: bool,
}

impl OrderColumn {
    /// A key whose values are in the column `index`.
    #[must_use]
    pub fn of(index: u32, key: &SortExpr) -> Self {
        Self { index, descending: !key.asc, nulls_first: key.nulls_first }
    }
}

/// A partition that is cut.
#[derive(Clone, PartialEq, Eq, PartialOrd, Hash, Message)]
pub struct HotKey {
    /// As [`encode_keys`](super::salt::encode_keys) gives it; empty without `PARTITION BY`.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// Where each piece but the first begins: ascending, as [`encode_order`] gives some leading sort keys. Without an order only
    /// their number counts, and the pieces get rows in turn.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub bounds: Vec<Vec<u8>>,
}

impl Cutting {
    /// The columns of the cut rows.
    #[must_use]
    pub fn schema(&self, input: &Schema) -> SchemaRef {
        let mut fields: Vec<Field> = input.fields().iter().map(|field| field.as_ref().clone()).collect();
        for column in self.carried() {
            if let Some(field) = fields.get_mut(column) {
                field.set_nullable(true);
            }
        }
        fields.push(Field::new(PIECE_COLUMN, DataType::Int32, false));
        fields.push(Field::new(COPY_COLUMN, DataType::Boolean, false));
        fields.extend(self.breaks_ties.then(|| Field::new(TIE_COLUMN, DataType::Int64, false)));
        Arc::new(Schema::new_with_metadata(fields, input.metadata().clone()))
    }

    fn carried(&self) -> impl Iterator<Item = usize> {
        self.sums.iter().chain(&self.minima).chain(&self.maxima).map(|column| *column as usize)
    }
}

/// Whether the minimum and the maximum of a column of this type can be carried.
#[must_use]
pub fn has_extremes(data_type: &DataType) -> bool {
    is_signed(data_type)
}

/// One byte string for each row of the `columns`, which sort as the rows do. `None` without sort keys.
///
/// # Errors
/// A type has no row format.
pub fn encode_order(order: &[OrderColumn], columns: &[ArrayRef]) -> Result<Option<Rows>> {
    if order.is_empty() {
        return Ok(None);
    }
    let (mut fields, mut keys) = (Vec::new(), Vec::new());
    for &OrderColumn { index, descending, nulls_first } in order {
        let column = &columns[index as usize];
        fields.push(SortField::new_with_options(column.data_type().clone(), SortOptions { descending, nulls_first }));
        keys.push(Arc::clone(column));
    }
    Ok(Some(RowConverter::new(fields)?.convert_columns(&keys)?))
}

/// See the module.
#[derive(Debug)]
pub struct WindowPiecesExec {
    input: Arc<dyn ExecutionPlan>,
    cutting: Arc<Cutting>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl WindowPiecesExec {
    /// Over the input of a window.
    ///
    /// # Errors
    /// The input lacks a column, or has one that cannot be carried.
    pub fn try_new(input: Arc<dyn ExecutionPlan>, cutting: Cutting) -> Result<Self> {
        let schema = input.schema();
        let fields = schema.fields();
        let fits = cutting.partition_by.iter().all(|column| (*column as usize) < fields.len())
            && cutting.order_by.iter().all(|key| (key.index as usize) < fields.len())
            && cutting.carried().all(|column| fields.get(column).is_some_and(|field| is_signed(field.data_type())));
        if !fits {
            return internal_err!("the pieces of a window do not fit its input");
        }
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(cutting.schema(&schema)),
            Partitioning::UnknownPartitioning(input.output_partitioning().partition_count()),
            input.pipeline_behavior(),
            input.boundedness(),
        ));
        Ok(Self { input, cutting: Arc::new(cutting), properties, metrics: ExecutionPlanMetricsSet::new() })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        self.cutting.encode_to_vec()
    }

    pub(super) fn decode(bytes: &[u8], inputs: &[Arc<dyn ExecutionPlan>]) -> Result<Self> {
        match (Cutting::decode(bytes), inputs) {
            (Ok(cutting), [input]) => Self::try_new(Arc::clone(input), cutting),
            _ => internal_err!("WindowPiecesExec cannot be decoded"),
        }
    }
}

impl DisplayAs for WindowPiecesExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        let Cutting { hot_keys, before, after, .. } = self.cutting.as_ref();
        let pieces: usize = hot_keys.iter().map(|key| key.bounds.len() + 1).sum();
        write!(f, "WindowPiecesExec: hot_keys={}, pieces={pieces}, before={before}, after={after}", hot_keys.len())
    }
}

impl ExecutionPlan for WindowPiecesExec {
    fn name(&self) -> &'static str {
        "WindowPiecesExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children.pop().ok_or_else(|| internal_datafusion_err!("WindowPiecesExec needs one input"))?;
        Ok(Arc::new(Self::try_new(input, Cutting::clone(&self.cutting))?))
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let task = DistributedTaskContext::from_ctx(&context);
        let streams = self.properties.partitioning.partition_count();
        let sender = Sender { number: task.task_index * streams + stream, of: task.task_count * streams };
        let memory = MemoryConsumer::new("WindowPiecesExec").register(context.memory_pool());
        let cutter = Cutter::new(Arc::clone(&self.cutting), self.schema(), sender, memory);
        Ok(counted(cutter.stream(self.input.execute(stream, context)?), Figures::of_passage(&self.metrics, stream)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::clone(&inputs[0]).to_inexact();
        statistics.column_statistics.resize(self.schema().fields().len(), ColumnStatistics::new_unknown());
        for column in self.cutting.carried() {
            statistics.column_statistics[column] = ColumnStatistics::new_unknown();
        }
        Ok(Arc::new(statistics))
    }
}
