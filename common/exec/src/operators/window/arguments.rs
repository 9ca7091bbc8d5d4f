//! Copies a window node with other expressions for the arguments of its functions.
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::{
    logical_expr::WindowFunctionDefinition::{AggregateUDF, WindowUDF},
    physical_expr::PhysicalExpr,
    physical_plan::{
        ExecutionPlan, WindowExpr,
        windows::{BoundedWindowAggExec, WindowAggExec, create_window_expr},
    },
};

use super::functions::{Call, flags};

type Rewrite<'a> = &'a mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Arc<dyn PhysicalExpr>;

/// `None` if it is no window, or `rewrite` returns each argument itself.
pub(in crate::operators) fn with_arguments(
    node: &Arc<dyn ExecutionPlan>,
    rewrite: Rewrite<'_>,
) -> Option<Arc<dyn ExecutionPlan>> {
    let bounded = node.downcast_ref::<BoundedWindowAggExec>();
    let (input, old) = match bounded {
        Some(node) => (node.input(), node.window_expr()),
        None => node.downcast_ref::<WindowAggExec>().map(|node| (node.input(), node.window_expr()))?,
    };
    let (mut windows, mut is_changed) = (old.to_vec(), false);
    for window in &mut windows {
        if let Some(new) = rewritten(window.as_ref(), input.schema(), rewrite) {
            (*window, is_changed) = (new, true);
        }
    }
    let input = is_changed.then(|| Arc::clone(input))?;
    Some(match bounded.map(|node| node.input_order_mode.clone()) {
        Some(mode) => Arc::new(BoundedWindowAggExec::try_new(windows, input, mode, true).ok()?),
        None => Arc::new(WindowAggExec::try_new(windows, input, true).ok()?),
    })
}

fn rewritten(window: &dyn WindowExpr, input: SchemaRef, rewrite: Rewrite<'_>) -> Option<Arc<dyn WindowExpr>> {
    if window.expressions().iter().all(|argument| Arc::ptr_eq(argument, &rewrite(argument))) {
        return None;
    }
    let (function, arguments, ignores_nulls, is_distinct) = match Call::of(window)? {
        Call::Aggregate(call) if call.is_reversed() => return None,
        Call::Aggregate(call) => {
            (AggregateUDF(Arc::new(call.fun().clone())), call.expressions(), call.ignore_nulls(), call.is_distinct())
        }
        Call::Window(call) => {
            let (false, ignores_nulls) = flags(call)? else { return None };
            (WindowUDF(Arc::clone(call.fun())), call.args().to_vec(), ignores_nulls, false)
        }
    };
    let arguments: Vec<_> = arguments.iter().map(rewrite).collect();
    let (name, frame) = (window.name().to_owned(), Arc::clone(window.get_window_frame()));
    let (keys, order) = (window.partition_by(), window.order_by());
    create_window_expr(&function, name, &arguments, keys, order, frame, input, ignores_nulls, is_distinct, None).ok()
}
