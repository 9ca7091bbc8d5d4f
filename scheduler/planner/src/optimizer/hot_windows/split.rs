//! The plan that computes a window from pieces: a projection, the cut, up to three windows, and a projection without the copies.
//!
//! A copy stands for many rows, so each count becomes a sum of weights, and each sum is that of a column of its own.
use std::sync::Arc;

use ancho_exec::plan::window_pieces::{Cutting, HotKey, OrderColumn, PIECE_COLUMN, TIE_COLUMN};
use ancho_semantics::exact::sum::checked_sum;
use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, DFSchema, internal_datafusion_err, internal_err},
    error::Result,
    execution::SessionState,
    logical_expr::{
        Expr, ExprSchemable, LogicalPlan, Projection, SortExpr, Window, WindowFrame, WindowFunctionDefinition, cast,
        expr::WindowFunction, lit, when,
    },
};

use super::{
    calls::{Call, Calls, Reach, total_type},
    nodes,
};
use crate::optimizer::reduce::partials::quotient;

/// The rows of `window`, in its columns.
pub(super) fn plan(
    window: &Window,
    calls: &Calls<'_>,
    hot_keys: Vec<HotKey>,
    session: &SessionState,
) -> Result<LogicalPlan> {
    let schema = window.input.schema().as_ref();
    let mut outputs: Vec<Expr> = schema.columns().into_iter().map(Expr::Column).collect();
    let Reach { before, after, ends, breaks_ties } = calls.reach();
    let mut split = Split {
        session,
        schema,
        cutting: Cutting { hot_keys, before, after, ends, breaks_ties, ..Cutting::default() },
        columns: outputs.clone(),
        carried: Vec::new(),
        partition_by: Vec::new(),
        order_by: Vec::new(),
        layers: Default::default(),
    };
    split.add_keys(calls);
    let results = window.schema.iter().skip(outputs.len());
    let mut values = Vec::new();
    for ((function, call), (table, field)) in calls.all.iter().zip(results) {
        values.push((split.value(function, *call, field.data_type())?, table, field));
    }

    let rows = LogicalPlan::Projection(Projection::try_new(split.columns, Arc::clone(&window.input))?);
    let mut rows = nodes::cut(rows, split.cutting)?;
    for (layer, functions) in split.layers.into_iter().enumerate().filter(|(_, functions)| !functions.is_empty()) {
        let named = functions.into_iter().enumerate().map(|(index, call)| call.alias(result_name(layer, index)));
        rows = LogicalPlan::Window(Window::try_new(named.collect(), Arc::new(rows))?);
    }
    let rows = nodes::without_copies(rows);
    for (value, table, field) in values {
        let value = value.cast_to(field.data_type(), rows.schema().as_ref())?;
        outputs.push(value.alias_qualified(table.cloned(), field.name()));
    }
    Projection::try_new_with_schema(outputs, Arc::new(rows), Arc::clone(&window.schema)).map(LogicalPlan::Projection)
}

/// The windows over the pieces, from the lowest. Each is served by the sort of the one below it.
#[derive(Debug, Clone, Copy)]
enum Layer {
    /// Ordered with the tie-breaker.
    Near,
    Running,
    /// Not ordered.
    Whole,
}

/// What a copy has in a column, in place of its own value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Carry {
    Sum,
    Min,
    Max,
}

struct Split<'a> {
    session: &'a SessionState,
    /// Of the window's input.
    schema: &'a DFSchema,
    cutting: Cutting,
    /// What is cut: the input's columns, and then computed ones.
    columns: Vec<Expr>,
    /// Each with its value, and its column.
    carried: Vec<(Carry, Expr, Expr)>,
    partition_by: Vec<Expr>,
    order_by: Vec<SortExpr>,
    layers: [Vec<Expr>; 3],
}

impl Split<'_> {
    fn add_keys(&mut self, calls: &Calls<'_>) {
        for key in calls.partition_by {
            let (index, column) = self.key(key);
            self.cutting.partition_by.push(index);
            self.partition_by.push(column);
        }
        self.partition_by.push(column(PIECE_COLUMN));
        for key in calls.order_by {
            let (index, column) = self.key(&key.expr);
            self.cutting.order_by.push(OrderColumn::of(index, key));
            self.order_by.push(key.with_expr(column));
        }
    }

    fn key(&mut self, key: &Expr) -> (u32, Expr) {
        match key.try_as_col().and_then(|column| self.schema.maybe_index_of_column(column)) {
            Some(index) => (index as u32, key.clone()),
            None => self.computed(key.clone()),
        }
    }

    /// A new column, and its index.
    fn computed(&mut self, value: Expr) -> (u32, Expr) {
        let index = self.columns.len();
        let name = format!("__ancho_cut_{index}");
        self.columns.push(value.alias(&name));
        (index as u32, column(name))
    }

    fn carry(&mut self, carry: Carry, value: Expr) -> Expr {
        if let Some((_, _, column)) = self.carried.iter().find(|known| known.0 == carry && known.1 == value) {
            return column.clone();
        }
        let (index, column) = self.computed(value.clone());
        match carry {
            Carry::Sum => self.cutting.sums.push(index),
            Carry::Min => self.cutting.minima.push(index),
            Carry::Max => self.cutting.maxima.push(index),
        }
        self.carried.push((carry, value, column.clone()));
        column
    }

    /// The column with the results of a function over the pieces.
    fn over(&mut self, layer: Layer, function: WindowFunctionDefinition, args: Vec<Expr>, frame: WindowFrame) -> Expr {
        let mut call = WindowFunction::new(function, args);
        call.params.partition_by.clone_from(&self.partition_by);
        call.params.window_frame = frame;
        call.params.order_by = match layer {
            Layer::Near => self.order_by.iter().cloned().chain([column(TIE_COLUMN).sort(true, false)]).collect(),
            Layer::Running => self.order_by.clone(),
            Layer::Whole => Vec::new(),
        };
        let (call, calls) = (Expr::from(call), &mut self.layers[layer as usize]);
        let index = calls.iter().position(|known| *known == call).unwrap_or(calls.len());
        if index == calls.len() {
            calls.push(call);
        }
        column(result_name(layer as usize, index))
    }

    /// An aggregate of all rows of the partition in a running frame, or without one of all.
    fn total(&mut self, function: WindowFunctionDefinition, carried: Expr, frame: Option<&WindowFrame>) -> Expr {
        match frame {
            Some(frame) => self.over(Layer::Running, function, vec![carried], frame.clone()),
            None => self.over(Layer::Whole, function, vec![carried], WindowFrame::new(None)),
        }
    }

    fn sum(&mut self, value: Expr, frame: Option<&WindowFrame>) -> Expr {
        let carried = self.carry(Carry::Sum, value);
        self.total(checked_sum().into(), carried, frame)
    }

    fn rows(&mut self, frame: Option<&WindowFrame>) -> Expr {
        self.sum(lit(1_i64), frame)
    }

    fn count(&mut self, value: &Expr, frame: Option<&WindowFrame>) -> Expr {
        match value.as_literal() {
            Some(constant) if !constant.is_null() => self.rows(frame),
            _ => self.sum(cast(value.clone().is_not_null(), DataType::Int64), frame),
        }
    }

    fn widened(&self, value: &Expr) -> Result<Expr> {
        let data_type = value.get_type(self.schema)?;
        let total = total_type(&data_type).ok_or_else(|| internal_datafusion_err!("a sum of {data_type} is split"))?;
        Ok(cast(value.clone(), total))
    }

    /// A ranking function of the piece, which counts its copies too.
    fn in_piece(&mut self, name: &str) -> Result<Expr> {
        let Some(function) = self.session.window_functions().get(name).cloned() else {
            return internal_err!("the function {name} is missing");
        };
        Ok(cast(self.over(Layer::Running, function.into(), Vec::new(), up_to_row()), DataType::Int64))
    }

    fn rank(&mut self) -> Result<Expr> {
        Ok(self.in_piece("rank")? + (self.rows(Some(&up_to_row())) - self.in_piece("row_number")?))
    }

    /// The first buckets have one row more than the others.
    fn bucket(&mut self, buckets: i64) -> Result<Expr> {
        let (row, rows) = (self.rows(Some(&up_to_row())) - lit(1_i64), self.rows(None));
        let (size, larger) = (rows.clone() / lit(buckets), rows % lit(buckets));
        let in_larger = larger.clone() * (size.clone() + lit(1_i64));
        let among_larger = row.clone() / (size.clone() + lit(1_i64));
        let beyond = larger + (row.clone() - in_larger.clone()) / at_least_one(size)?;
        Ok(when(row.lt(in_larger), among_larger).otherwise(beyond)? + lit(1_i64))
    }

    fn aggregate(&mut self, function: &WindowFunction, frame: Option<&WindowFrame>, result: &DataType) -> Result<Expr> {
        Ok(match (function.fun.name(), function.params.args.as_slice()) {
            ("count", [value]) => self.count(value, frame),
            ("sum", [value]) => self.sum(self.widened(value)?, frame),
            ("avg", [value]) => quotient(self.sum(self.widened(value)?, frame), self.count(value, frame), result),
            (name @ ("min" | "max"), [value]) => {
                let carried = self.carry(if name == "min" { Carry::Min } else { Carry::Max }, value.clone());
                self.total(function.fun.clone(), carried, frame)
            }
            (name, _) => return internal_err!("{name} cannot be carried from piece to piece"),
        })
    }

    /// The call as it is. The frames of copies are not those of their originals, so their sums must not overflow.
    fn near(&mut self, function: &WindowFunction) -> Result<Expr> {
        let (mut args, mut frame) = (function.params.args.clone(), function.params.window_frame.clone());
        match (function.fun.name(), args.first_mut()) {
            ("sum", Some(value)) => *value = self.widened(value)?,
            // They ignore their frame, which may allow only one sort key.
            ("lag" | "lead", _) => frame = up_to_row(),
            _ => {}
        }
        Ok(self.over(Layer::Near, function.fun.clone(), args, frame))
    }

    /// A function's value, from the results of the windows over the pieces.
    fn value(&mut self, function: &WindowFunction, call: Call, result: &DataType) -> Result<Expr> {
        let float = |value: Expr| cast(value, DataType::Float64);
        Ok(match call {
            Call::RowNumber => self.rows(Some(&up_to_row())),
            Call::Rank => self.rank()?,
            Call::PercentRank => float(self.rank()? - lit(1_i64)) / float(at_least_one(self.rows(None) - lit(1_i64))?),
            Call::CumeDist => float(self.rows(Some(&WindowFrame::new(Some(false))))) / float(self.rows(None)),
            Call::Ntile(buckets) => self.bucket(buckets)?,
            Call::Running => self.aggregate(function, Some(&function.params.window_frame), result)?,
            Call::Whole => self.aggregate(function, None, result)?,
            Call::Near(..) | Call::End => self.near(function)?,
        })
    }
}

fn column(name: impl Into<String>) -> Expr {
    Expr::Column(Column::from_name(name))
}

fn result_name(layer: usize, index: usize) -> String {
    format!("__ancho_window_{layer}_{index}")
}

/// `ROWS UNBOUNDED PRECEDING`.
fn up_to_row() -> WindowFrame {
    WindowFrame::new(Some(true))
}

fn at_least_one(count: Expr) -> Result<Expr> {
    when(count.clone().gt(lit(0_i64)), count).otherwise(lit(1_i64))
}
