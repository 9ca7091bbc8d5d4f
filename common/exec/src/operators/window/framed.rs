//! A window function as a frame and a kernel. `lag` and `lead` are values of frames of their own.
use std::{ops::Range, sync::Arc};

use ancho_semantics::{
    functions::{
        excluding,
        vectorized::frames::{Aggregate, Frames, Kernel, nth_value},
    },
    workarounds::functions::IGNORING_NULLS,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
    buffer::NullBuffer,
    datatypes::{DataType, Schema},
};
use datafusion::{
    common::{Result, ScalarValue},
    execution::memory_pool::MemoryReservation,
    logical_expr::AggregateUDF,
    physical_expr::{PhysicalExpr, expressions::Literal},
    physical_plan::{WindowExpr, windows::WindowUDFExpr},
};

use super::{
    frames::{Bound, Exclusion, Frame},
    functions::{Call, flags},
};

pub(super) struct Framed {
    arguments: Vec<Arc<dyn PhysicalExpr>>,
    filter: Option<Arc<dyn PhysicalExpr>>,
    pub(super) frame: Frame,
    pub(super) kernel: Box<dyn Kernel>,
}

impl Framed {
    /// `None` if the function, a type or the frame is not supported.
    pub(super) fn of(window: &Arc<dyn WindowExpr>, input: &Schema) -> Option<Self> {
        let (window, arguments) = (window.as_ref(), window.expressions());
        let (frame, kernel) = match Call::of(window)? {
            Call::Window(call) => match excluding::aggregate_of(call.fun()) {
                Some(function) => return Self::excluding(window, function, call.args(), input),
                None => by_position(window, call, input)?,
            },
            Call::Aggregate(call) => {
                let (is_distinct, ignores_nulls) = (call.is_distinct(), call.ignore_nulls());
                let call = Aggregate { function: call.fun(), arguments: &arguments, is_distinct, ignores_nulls };
                (Frame::of(window, input)?, call.kernel(input)?)
            }
        };
        Some(Self { arguments, filter: None, frame, kernel })
    }

    fn excluding(
        window: &dyn WindowExpr,
        function: &AggregateUDF,
        arguments: &[Arc<dyn PhysicalExpr>],
        input: &Schema,
    ) -> Option<Self> {
        let [what, filter, distinct, arguments @ ..] = arguments else { return None };
        let exclusion = match what.downcast_ref::<Literal>()?.value().try_as_str()?? {
            excluding::CURRENT_ROW => Some(Exclusion::CurrentRow),
            excluding::GROUP => Some(Exclusion::Group),
            excluding::TIES => Some(Exclusion::Ties),
            _ => None,
        };
        let is_distinct = *distinct.downcast_ref::<Literal>()?.value() == ScalarValue::Boolean(Some(true));
        let kernel = Aggregate { function, arguments, is_distinct, ignores_nulls: false }.kernel(input)?;
        let frame = Frame { exclusion, ..Frame::of(window, input)? };
        Some(Self { arguments: arguments.to_vec(), filter: Some(Arc::clone(filter)), frame, kernel })
    }

    /// Whether its frames start with their partition.
    pub(super) fn expands(&self) -> bool {
        self.frame.start == Bound::Unbounded
    }

    /// The results for some of the frames of a batch. `dropped` are the rows that the next batch's first partition lacks.
    pub(super) fn evaluate(
        &mut self,
        batch: &RecordBatch,
        parts: &[Vec<Range<usize>>],
        frames: Range<usize>,
        dropped: &Range<usize>,
        memory: &MemoryReservation,
    ) -> Result<ArrayRef> {
        let (carried, expands) = (self.kernel.carried(), self.expands());
        let shift = |rows: &Range<usize>, part: usize| {
            let start = if expands && part == 0 && rows.start == 0 { 0 } else { rows.start + carried };
            start..rows.end + carried
        };
        let evaluate = |expr: &Arc<dyn PhysicalExpr>| expr.evaluate(batch)?.into_array(batch.num_rows());
        let arguments = self.arguments.iter().map(evaluate).collect::<Result<Vec<_>>>()?;
        let wanted = self.filter.as_ref().map(evaluate).transpose()?.and_then(|passes| {
            let holds = NullBuffer::new(passes.as_boolean().values().clone());
            NullBuffer::union(Some(&holds), passes.nulls()).filter(|wanted| wanted.null_count() > 0)
        });
        let mut shifted: Vec<Vec<Range<usize>>> = Vec::new();
        let mut parts: Vec<&[Range<usize>]> = parts.iter().map(|part| &part[frames.clone()]).collect();
        if carried > 0 {
            for (number, part) in parts.iter().enumerate() {
                shifted.push(part.iter().map(|rows| shift(rows, number)).collect());
            }
            parts = shifted.iter().map(Vec::as_slice).collect();
        }
        let carry = if expands { shift(dropped, 0) } else { 0..0 };
        self.kernel.evaluate(&arguments, &Frames { parts, carry, wanted, memory })
    }
}

fn by_position(window: &dyn WindowExpr, call: &WindowUDFExpr, input: &Schema) -> Option<(Frame, Box<dyn Kernel>)> {
    let (is_reversed, has_clause) = flags(call)?;
    let name = call.fun().name();
    let (name, ignores_nulls) = name.strip_prefix(IGNORING_NULLS).map_or((name, has_clause), |name| (name, true));
    let constant = |at: usize| call.args().get(at)?.downcast_ref::<Literal>().map(Literal::value);
    let number = || match constant(1).filter(|n| n.data_type().is_integer())?.cast_to(&DataType::Int64) {
        Ok(ScalarValue::Int64(n)) => n.filter(|n| *n != i64::MIN),
        _ => None,
    };
    let data_type = call.args().first()?.data_type(input).ok()?;
    let null = ScalarValue::try_from(&data_type).ok()?;
    let n = match name {
        "first_value" => 1,
        "last_value" => -1,
        _ if is_reversed => return None,
        "nth_value" => number()?,
        "lag" | "lead" => {
            let steps = if call.args().len() > 1 { number()? } else { 1 };
            let default = if call.args().len() > 2 { constant(2)?.cast_to(&data_type).ok()? } else { null };
            let (start, end, n) = match if name == "lag" { -steps } else { steps } {
                n @ ..=-1 if ignores_nulls => (Bound::Unbounded, Bound::rows(-1), n),
                n @ 1.. if ignores_nulls => (Bound::rows(1), Bound::Unbounded, n),
                n => (Bound::rows(n), Bound::rows(n), 1),
            };
            return Some((Frame::new(start, end, &[]), nth_value(n, ignores_nulls && steps != 0, default)?));
        }
        _ => return None,
    };
    Some((Frame::of(window, input)?, nth_value(n, ignores_nulls, null)?))
}
