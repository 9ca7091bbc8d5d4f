//! The window functions and frames that can be computed from pieces, with the same results.
//!
//! Sums of floats depend on the order of their additions, and `dense_rank` on the distinct keys of all earlier pieces. Neither
//! is split, nor is a frame whose rows cannot be counted in advance.
use ancho_exec::plan::window_pieces::has_extremes;
use ancho_semantics::workarounds::logical::unaliased;
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::{
    common::{DFSchema, ScalarValue},
    logical_expr::{
        Expr, ExprSchemable, SortExpr, Window, WindowFrameBound, WindowFrameUnits,
        expr::{NullTreatment, WindowFunction},
    },
};

/// Most rows that a frame may reach before or after its row.
const MAX_REACH: u32 = 256;

/// How one function is computed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Call {
    RowNumber,
    Rank,
    PercentRank,
    CumeDist,
    /// With its number of buckets, at least 1.
    Ntile(i64),
    /// `count`, `sum`, `avg`, `min` or `max` from the start of the partition to the current row.
    Running,
    /// The same of the whole partition.
    Whole,
    /// It reads at most so many rows before and after the current one.
    Near(u32, u32),
    /// The first or the last value of the partition.
    End,
}

/// What a piece needs of the others.
#[derive(Debug, Default)]
pub(super) struct Reach {
    /// The rows just before it, and just after it.
    pub(super) before: u32,
    pub(super) after: u32,
    /// The first and the last row of the partition.
    pub(super) ends: bool,
    /// It reads values of these rows, so all pieces must agree on the order of ties.
    pub(super) breaks_ties: bool,
}

impl Reach {
    /// The most rows that one stream copies for one piece; at least 1.
    pub(super) fn copies(&self) -> usize {
        (self.before + self.after + 2 * u32::from(self.ends)).max(1) as usize
    }
}

/// All functions of a window.
#[derive(Debug)]
pub(super) struct Calls<'a> {
    pub(super) partition_by: &'a [Expr],
    pub(super) order_by: &'a [SortExpr],
    pub(super) all: Vec<(&'a WindowFunction, Call)>,
}

/// The `PARTITION BY` and `ORDER BY` of a window's first function.
pub(super) fn keys(window: &Window) -> Option<(&[Expr], &[SortExpr])> {
    let Expr::WindowFunction(call) = unaliased(window.window_expr.first()?) else { return None };
    Some((call.params.partition_by.as_slice(), call.params.order_by.as_slice()))
}

impl<'a> Calls<'a> {
    /// `None` unless all can be split.
    pub(super) fn of(window: &'a Window) -> Option<Self> {
        let ((partition_by, order_by), schema) = (keys(window)?, window.input.schema().as_ref());
        let is_flat = |key: &Expr| key.get_type(schema).is_ok_and(|data_type| !data_type.is_nested());
        partition_by.iter().chain(order_by.iter().map(|key| &key.expr)).all(is_flat).then_some(())?;
        // A frame that includes peers spills them only for these types, whereas `cume_dist` always can.
        let is_simple = |data_type: DataType| has_extremes(&data_type) || data_type == DataType::Utf8View;
        let spills_peers = order_by.iter().all(|key| key.expr.get_type(schema).is_ok_and(is_simple));
        let mut all = Vec::new();
        for expr in &window.window_expr {
            let Expr::WindowFunction(function) = unaliased(expr) else { return None };
            let params = &function.params;
            let is_plain = params.partition_by == partition_by
                && params.order_by == order_by
                && !params.distinct
                && params.filter.is_none()
                && params.null_treatment != Some(NullTreatment::IgnoreNulls)
                && !expr.is_volatile();
            let call = classify(function, schema).filter(|call| *call == Call::Whole || !order_by.is_empty());
            let call = call.filter(|call| is_plain && (*call != Call::CumeDist || spills_peers))?;
            all.push((function.as_ref(), call));
        }
        Some(Self { partition_by, order_by, all })
    }

    pub(super) fn reach(&self) -> Reach {
        let mut reach = Reach::default();
        for (_, call) in &self.all {
            let (before, after) = match *call {
                Call::RowNumber | Call::Rank | Call::Running => (1, 0),
                Call::PercentRank | Call::CumeDist | Call::Ntile(_) | Call::Whole | Call::End => (1, 1),
                Call::Near(before, after) => (before, after),
            };
            (reach.before, reach.after) = (reach.before.max(before), reach.after.max(after));
            reach.ends |= *call == Call::End;
            reach.breaks_ties |= matches!(call, Call::Near(..) | Call::End);
        }
        reach
    }
}

fn classify(function: &WindowFunction, schema: &DFSchema) -> Option<Call> {
    let (name, args, frame) = (function.fun.name(), function.params.args.as_slice(), &function.params.window_frame);
    let near = |first: i64, last: i64| {
        let rows = |rows: i64| u32::try_from(rows.max(0)).ok().filter(|rows| *rows <= MAX_REACH);
        Some(Call::Near(rows(first.checked_neg()?)?, rows(last)?))
    };
    let in_frame = || match frame.units {
        WindowFrameUnits::Rows => near(offset(&frame.start_bound)?, offset(&frame.end_bound)?),
        _ => None,
    };
    let from_start = frame.start_bound.is_unbounded();
    let is_running = from_start && frame.end_bound == WindowFrameBound::CurrentRow;
    let is_whole = from_start && frame.end_bound.is_unbounded();
    match (name, args) {
        ("row_number", []) => Some(Call::RowNumber),
        ("rank", []) => Some(Call::Rank),
        ("percent_rank", []) => Some(Call::PercentRank),
        ("cume_dist", []) => Some(Call::CumeDist),
        ("ntile", [buckets]) => integer(buckets.as_literal()?).filter(|buckets| *buckets > 0).map(Call::Ntile),
        ("lag" | "lead", [_, rest @ ..]) => {
            let steps = rest.first().map_or(Some(1), |steps| integer(steps.as_literal()?))?;
            let row = if name == "lag" { steps.checked_neg()? } else { steps };
            near(row, row)
        }
        ("first_value", [_]) if is_running || is_whole => Some(Call::End),
        ("last_value", [_]) if is_whole => Some(Call::End),
        ("first_value" | "last_value" | "nth_value" | "bool_and" | "bool_or", _) => in_frame(),
        ("count" | "sum" | "avg" | "min" | "max", [value]) => {
            let data_type = value.get_type(schema).ok()?;
            if matches!(name, "sum" | "avg") {
                total_type(&data_type)?;
            }
            if !is_running && !is_whole {
                return in_frame();
            }
            let is_carried = !matches!(name, "min" | "max") || has_extremes(&data_type);
            is_carried.then_some(if is_whole { Call::Whole } else { Call::Running })
        }
        _ => None,
    }
}

/// The type in which no sum of some of these values overflows. In their own type one could, though no result does.
pub(super) fn total_type(values: &DataType) -> Option<DataType> {
    match *values {
        DataType::Int64 => Some(DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0)),
        DataType::Decimal128(..=28, scale @ 0..) => Some(DataType::Decimal128(DECIMAL128_MAX_PRECISION, scale)),
        _ => None,
    }
}

/// How many rows a bound lies after the current row.
fn offset(bound: &WindowFrameBound) -> Option<i64> {
    match bound {
        WindowFrameBound::Preceding(rows) => integer(rows)?.checked_neg(),
        WindowFrameBound::CurrentRow => Some(0),
        WindowFrameBound::Following(rows) => integer(rows),
    }
}

fn integer(value: &ScalarValue) -> Option<i64> {
    match value.cast_to(&DataType::Int64) {
        Ok(ScalarValue::Int64(number)) if value.data_type().is_integer() => number,
        _ => None,
    }
}
