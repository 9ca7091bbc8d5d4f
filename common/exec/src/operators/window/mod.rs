//! Windows over sorted input.
//!
//! DataFusion's `WindowAggExec` holds its whole input outside the memory pool. Here it holds one window partition, in the
//! pool. A partition that does not fit is spilled if all `functions` can be computed in `two_passes`; otherwise the query
//! fails as out of memory. A `BoundedWindowAggExec` that only numbers rows is computed a batch at a time (`ranking`), and
//! so is one that also has simple running aggregates (`running`).
//!
//! Most other functions are `framed`: a kernel computes them from the `frames` of many rows, either `in_memory` or while
//! `sliding` over the input.
mod arguments;
mod boundaries;
pub(crate) mod cumulative;
mod framed;
mod frames;
mod functions;
mod in_memory;
mod partitions;
mod ranking;
mod running;
mod sliding;
#[cfg(test)]
mod tests;
mod two_passes;

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::SchemaRef,
};
use datafusion::{
    error::{DataFusionError, Result},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::PhysicalExpr,
    physical_plan::{
        ExecutionPlan, InputOrderMode, WindowExpr,
        coop::make_cooperative,
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput, SpillMetrics, Time},
        stream::RecordBatchStreamAdapter,
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};
use futures::{TryStreamExt, stream::BoxStream};
use parking_lot::Mutex;

pub(super) use self::arguments::with_arguments;
use self::{framed::Framed, frames::Frame, functions::Function, in_memory::Vectorized};
use super::{Operator, Switches};

const PARTITIONS: &str = "ancho_window_partitions";
const RANKING: &str = "ancho_window_ranking";
const RUNNING: &str = "ancho_window_running";
const FRAMES: &str = "ancho_window_frames";
pub(super) const RULES: &[&str] = &[PARTITIONS, RANKING, RUNNING, FRAMES];

type Batches = BoxStream<'static, Result<RecordBatch>>;

pub(super) fn operator(node: &Arc<dyn ExecutionPlan>, switches: &Switches) -> Option<Arc<dyn Operator>> {
    let window = Window::of(node, switches.is_on(FRAMES))?;
    let (name, _) = window.implementation()?;
    switches.is_on(name).then(|| Arc::new(window) as Arc<dyn Operator>)
}

#[derive(Debug, Clone, Copy)]
enum Method {
    Partitions,
    Ranking,
    Running,
    Sliding,
}

#[derive(Debug)]
struct Window {
    input: Arc<dyn ExecutionPlan>,
    schema: SchemaRef,
    exprs: Vec<Arc<dyn WindowExpr>>,
    method: Method,
    uses_frames: bool,
    metrics: ExecutionPlanMetricsSet,
}

impl Window {
    fn of(node: &Arc<dyn ExecutionPlan>, uses_frames: bool) -> Option<Self> {
        let (input, exprs, sorted_keys, method) = if let Some(window) = node.downcast_ref::<WindowAggExec>() {
            // DataFusion cannot stream all that the kernels can, such as frames with `EXCLUDE`.
            let slides = uses_frames
                && window.window_expr().iter().any(|expr| Function::of(expr.as_ref()).is_none())
                && sliding::Functions::of(window.window_expr(), &window.input().schema())
                    .is_some_and(|functions| !functions.need_whole_partitions());
            let method = if slides { Method::Sliding } else { Method::Partitions };
            (window.input(), window.window_expr(), window.partition_by_sort_keys(), method)
        } else {
            let window = node.downcast_ref::<BoundedWindowAggExec>()?;
            let ranks = |expr: &Arc<dyn WindowExpr>| matches!(Function::of(expr.as_ref()), Some(Function::Counted(_)));
            if window.input_order_mode != InputOrderMode::Sorted {
                return None;
            }
            let schema = window.input().schema();
            let moves_local_time = |expr: &Arc<dyn WindowExpr>| {
                Frame::of(expr.as_ref(), &schema).is_some_and(|frame| !frame.local_offsets(&schema).is_empty())
            };
            let method = if window.window_expr().iter().all(ranks) {
                Method::Ranking
            } else if running::Functions::of(window.window_expr(), &schema).is_some() {
                Method::Running
            } else if uses_frames && sliding::Functions::of(window.window_expr(), &schema).is_some() {
                Method::Sliding
            } else {
                // DataFusion's own operator would not check such frames.
                window.window_expr().iter().any(moves_local_time).then_some(Method::Partitions)?
            };
            (window.input(), window.window_expr(), window.partition_by_sort_keys(), method)
        };
        // The rows of a partition must be adjacent.
        (sorted_keys.ok()?.len() == exprs.first()?.partition_by().len()).then(|| Self {
            input: Arc::clone(input),
            schema: node.schema(),
            exprs: exprs.to_vec(),
            method,
            uses_frames,
            metrics: ExecutionPlanMetricsSet::new(),
        })
    }
}

impl Operator for Window {
    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.execute(partition, Arc::clone(&context))?;
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let is_vectorized = self.uses_frames && matches!(self.method, Method::Partitions);
        let vectorized = self.exprs.iter().filter(|_| is_vectorized).map(|expr| {
            let framed = Framed::of(expr, &self.input.schema());
            Mutex::new(Vectorized { function: Function::of(expr.as_ref()), framed })
        });
        let execution = Arc::new(Execution {
            context,
            input_schema: self.input.schema(),
            schema: Arc::clone(&self.schema),
            exprs: self.exprs.clone(),
            functions: self.exprs.iter().map(|expr| Function::of(expr.as_ref())).collect(),
            vectorized: vectorized.collect(),
            compute: metrics.elapsed_compute().clone(),
            spills: SpillMetrics::new(&self.metrics, partition),
        });
        let batches = match self.method {
            Method::Partitions => partitions::stream(execution, input),
            Method::Ranking => ranking::stream(execution, input),
            Method::Running => {
                let functions = running::Functions::of(&self.exprs, &execution.input_schema)
                    .ok_or_else(|| DataFusionError::Internal("a window has no running functions".into()))?;
                running::stream(execution, functions, input)
            }
            Method::Sliding => {
                let functions = sliding::Functions::of(&self.exprs, &execution.input_schema)
                    .ok_or_else(|| DataFusionError::Internal("a window has no sliding functions".into()))?;
                sliding::stream(execution, functions, input)
            }
        };
        let batches = batches.map_ok(move |batch| batch.record_output(&metrics));
        Ok(make_cooperative(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))))
    }

    fn implementation(&self) -> Option<(&'static str, bool)> {
        Some(match self.method {
            Method::Partitions => (PARTITIONS, self.exprs.iter().all(|expr| Function::of(expr.as_ref()).is_some())),
            Method::Ranking => (RANKING, false),
            Method::Running => (RUNNING, true),
            Method::Sliding => (FRAMES, false),
        })
    }

    fn metrics(&self) -> MetricsSet {
        self.metrics.clone_inner()
    }
}

/// What the parts of one stream share.
struct Execution {
    context: Arc<TaskContext>,
    input_schema: SchemaRef,
    schema: SchemaRef,
    /// At least one. All have the same partitions.
    exprs: Vec<Arc<dyn WindowExpr>>,
    /// One for each of `exprs`, unless one of them needs its whole partition in memory.
    functions: Option<Vec<Function>>,
    /// One for each of `exprs`, or none if DataFusion evaluates the partitions.
    vectorized: Vec<Mutex<Vectorized>>,
    compute: Time,
    spills: SpillMetrics,
}

impl Execution {
    fn partition_keys(&self) -> Vec<Arc<dyn PhysicalExpr>> {
        self.exprs[0].partition_by().to_vec()
    }

    fn batch_size(&self) -> usize {
        self.context.session_config().batch_size()
    }

    /// Whether so many rows take too long to evaluate on a thread that other tasks share.
    fn is_long(&self, rows: usize) -> bool {
        rows > 4 * self.batch_size()
    }

    /// The input's columns, then the values of the window functions.
    fn output(&self, input: &RecordBatch, values: Vec<ArrayRef>) -> Result<RecordBatch> {
        let mut columns = input.columns().to_vec();
        for (values, field) in values.iter().zip(self.schema.fields().iter().skip(input.num_columns())) {
            // Ranks are counted without a sign.
            columns.push(arrow::compute::cast(values, field.data_type())?);
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}
