//! A window function as a frame and a kernel. `lag` and `lead` are values of frames of their own.
use std::{ops::Range, sync::Arc};

use ancho_semantics::functions::vectorized::frames::{Kernel, aggregate, nth_value};
use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::{DataType, Schema},
};
use datafusion::{
    common::{Result, ScalarValue},
    physical_expr::{expressions::Literal, window::SlidingAggregateWindowExpr},
    physical_plan::{
        WindowExpr,
        windows::{PlainAggregateWindowExpr, StandardWindowExpr, WindowUDFExpr},
    },
};

use super::{
    frames::{Bound, Frame},
    functions::is_unfiltered,
};

pub(super) struct Framed {
    window: Arc<dyn WindowExpr>,
    pub(super) frame: Frame,
    pub(super) kernel: Box<dyn Kernel>,
}

impl Framed {
    /// `None` if the function, a type or the frame is not supported.
    pub(super) fn of(window: &Arc<dyn WindowExpr>, input: &Schema) -> Option<Self> {
        let any = window.as_any();
        let (frame, kernel) = if let Some(standard) = any.downcast_ref::<StandardWindowExpr>() {
            by_position(window.as_ref(), standard.get_standard_func_expr().as_any().downcast_ref()?, input)?
        } else {
            let call = match any.downcast_ref::<PlainAggregateWindowExpr>() {
                Some(plain) => plain.get_aggregate_expr(),
                None => any.downcast_ref::<SlidingAggregateWindowExpr>()?.get_aggregate_expr(),
            };
            (Frame::of(window.as_ref(), input)?, aggregate(call, input).filter(|_| is_unfiltered(window.as_ref()))?)
        };
        Some(Self { window: Arc::clone(window), frame, kernel })
    }

    /// Whether its frames start with their partition.
    pub(super) fn expands(&self) -> bool {
        self.frame.start == Bound::Unbounded
    }

    /// The results for some frames of a batch. `dropped` are the rows that the next batch's first partition lacks.
    pub(super) fn evaluate(
        &mut self,
        batch: &RecordBatch,
        frames: &[Range<usize>],
        dropped: &Range<usize>,
    ) -> Result<ArrayRef> {
        let (carried, expands) = (self.kernel.carried(), self.expands());
        let shift = |rows: &Range<usize>| {
            let start = if expands && rows.start == 0 { 0 } else { rows.start + carried };
            start..rows.end + carried
        };
        let carry = if expands { shift(dropped) } else { 0..0 };
        let arguments = self.window.evaluate_args(batch)?;
        if carried == 0 {
            return self.kernel.evaluate(&arguments, frames, carry);
        }
        self.kernel.evaluate(&arguments, &frames.iter().map(shift).collect::<Vec<_>>(), carry)
    }
}

fn by_position(window: &dyn WindowExpr, call: &WindowUDFExpr, input: &Schema) -> Option<(Frame, Box<dyn Kernel>)> {
    // DataFusion has no accessors for these. If the text changes, its own evaluator runs, and a test fails.
    let text = format!("{call:?}");
    let flags = text.strip_suffix(" }")?.rsplit_once("is_reversed: ")?.1.split_once(", ignore_nulls: ")?;
    let (is_reversed, ignores_nulls) = (flags.0.parse::<bool>().ok()?, flags.1.parse::<bool>().ok()?);
    let constant = |at: usize| call.args().get(at)?.downcast_ref::<Literal>().map(Literal::value);
    let number = || match constant(1).filter(|n| n.data_type().is_integer())?.cast_to(&DataType::Int64) {
        Ok(ScalarValue::Int64(n)) => n.filter(|n| *n != i64::MIN),
        _ => None,
    };
    let data_type = call.args().first()?.data_type(input).ok()?;
    let null = ScalarValue::try_from(&data_type).ok()?;
    let n = match call.fun().name() {
        "first_value" => 1,
        "last_value" => -1,
        _ if is_reversed => return None,
        "nth_value" => number()?,
        name @ ("lag" | "lead") => {
            let steps = if call.args().len() > 1 { number()? } else { 1 };
            let default = if call.args().len() > 2 { constant(2)?.cast_to(&data_type).ok()? } else { null };
            let (start, end, n) = match if name == "lag" { -steps } else { steps } {
                n @ ..=-1 if ignores_nulls => (Bound::Unbounded, Bound::rows(-1), n),
                n @ 1.. if ignores_nulls => (Bound::rows(1), Bound::Unbounded, n),
                n => (Bound::rows(n), Bound::rows(n), 1),
            };
            return Some((
                Frame { start, end, order: Vec::new() },
                nth_value(n, ignores_nulls && steps != 0, default)?,
            ));
        }
        _ => return None,
    };
    Some((Frame::of(window, input)?, nth_value(n, ignores_nulls, null)?))
}
