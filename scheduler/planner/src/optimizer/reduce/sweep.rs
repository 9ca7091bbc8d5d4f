//! Aggregates the matches of each row of a join on one inequality, without forming the pairs.
//!
//! The rows of both inputs are sorted together within each key, so that the matches of an *outer* row are the *inner*
//! rows before it. A running window function then aggregates them.
use std::sync::Arc;

use datafusion::{
    common::{JoinType, NullEquality, ScalarValue},
    error::Result,
    functions_aggregate::count::count_udaf,
    logical_expr::{
        AggregateUDF, Expr, ExprSchemable, Filter, Join, LogicalPlan, LogicalPlanBuilder, Operator, Projection, Window,
        WindowFrame, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition, expr::WindowFunction, lit,
    },
};

use super::{
    copies::is_repeatable,
    expressions::{has_plain_equality, is_deterministic, is_harmless},
    lineage::names_clash,
    partials::{MAX_INPUT_ROWS, Partial, column, has_generated_names, partial_name},
};
use crate::statistics::Estimator;

/// Sorting a row costs about as much as forming this many pairs.
const PAIRS_PER_ROW: f64 = 24.0;
const MATCHES: &str = "__ancho_matches";

/// One input of the join.
pub(super) struct Side<'a> {
    pub plan: &'a Arc<LogicalPlan>,
    pub keys: Vec<Expr>,
    pub operand: &'a Expr,
}

impl Side<'_> {
    fn can_fail(&self) -> bool {
        !self.keys.iter().chain([self.operand]).all(|value| is_harmless(value, self.plan.schema()))
    }
}

/// A join on `inner.operand operator outer.operand`, and on equal keys.
pub(super) struct Sweep<'a> {
    node: &'a LogicalPlan,
    pub join: &'a Join,
    pub inner: Side<'a>,
    pub outer: Side<'a>,
    pub operator: Operator,
    /// Outer rows without a match are kept.
    pub padded: bool,
}

impl<'a> Sweep<'a> {
    /// With the input of this index as the inner one.
    pub fn of(node: &'a LogicalPlan, inner: usize) -> Option<Self> {
        use Operator::{Gt, GtEq, Lt, LtEq, NotEq};
        let LogicalPlan::Join(join) = node else { return None };
        // `ANY` and `ALL` test the comparison.
        let (comparison, holds) = match join.filter.as_ref()? {
            Expr::IsTrue(comparison) => (comparison.as_ref(), true),
            Expr::IsFalse(comparison) => (comparison.as_ref(), false),
            comparison => (comparison, true),
        };
        let Expr::BinaryExpr(comparison) = comparison else { return None };
        let written = if holds { comparison.op } else { comparison.op.negate()? };
        let padded = join.join_type == [JoinType::Right, JoinType::Left][inner];
        if !matches!(written, Lt | LtEq | Gt | GtEq | NotEq)
            || !(padded || join.join_type == JoinType::Inner)
            || names_clash(join.left.schema(), join.right.schema())
            || has_generated_names(&join.schema)
            || !is_deterministic(node)
        {
            return None;
        }
        let side = |index: usize, operand: &'a Expr| {
            let plan = [&join.left, &join.right][index];
            let keys: Vec<Expr> = join.on.iter().map(|(left, right)| Expr::clone([left, right][index])).collect();
            let is_own = operand.column_refs().into_iter().all(|name| plan.schema().has_column(name));
            is_own.then_some(Side { plan, keys, operand })
        };
        let (first, second) = (comparison.left.as_ref(), comparison.right.as_ref());
        let ((inner, outer), operator) = match side(inner, first).zip(side(1 - inner, second)) {
            Some(sides) => (sides, written),
            None => (side(inner, second).zip(side(1 - inner, first))?, written.swap()?),
        };
        for (own, other) in inner.keys.iter().zip(&outer.keys).chain([(inner.operand, outer.operand)]) {
            let data_type = own.get_type(inner.plan.schema().as_ref()).ok()?;
            let is_sortable = has_plain_equality(&data_type) || data_type.is_floating();
            if !is_sortable || data_type != other.get_type(outer.plan.schema().as_ref()).ok()? {
                return None;
            }
        }
        Some(Self { node, join, inner, outer, operator, padded })
    }

    pub fn pays(&self, estimator: &Estimator) -> bool {
        let rows = estimator.rows(self.inner.plan) + estimator.rows(self.outer.plan);
        let sorts = if self.operator == Operator::NotEq { 2.0 } else { 1.0 };
        rows <= MAX_INPUT_ROWS && estimator.rows(self.node) >= rows * sorts * PAIRS_PER_ROW
    }

    /// These `columns` of the outer rows, and the partial results of their matches. For `<>`, the smaller and the
    /// greater matches make a row each.
    pub fn results(&self, columns: &[usize], partials: &[Partial]) -> Result<Option<LogicalPlan>> {
        let (inner, outer) = (&self.inner, &self.outer);
        let is_two_sided = self.operator == Operator::NotEq;
        // What can fail must only see rows that have a match.
        let guards_outer = outer.can_fail();
        let guards_inner =
            inner.can_fail() || !partials.iter().all(|partial| is_harmless(&partial.argument, inner.plan.schema()));
        let reads_twice = is_two_sided || guards_inner || guards_outer;
        if (self.padded && (is_two_sided || guards_outer))
            || (reads_twice && !(is_repeatable(inner.plan) && is_repeatable(outer.plan)))
            || columns.iter().any(|index| outer.plan.schema().field(*index).data_type().is_nested())
        {
            return Ok(None);
        }
        let inputs = [
            if guards_inner { self.matched(inner, outer)? } else { self.comparable_inner_rows()? },
            if guards_outer { self.matched(outer, inner)? } else { outer.plan.as_ref().clone() },
        ];
        let sorted_for = |operator| self.running(&inputs, operator, columns, partials);
        if !is_two_sided {
            return sorted_for(self.operator).map(Some);
        }
        // A union has no qualifiers, and two columns may differ in nothing else.
        let (smaller, greater) = (sorted_for(Operator::Lt)?, sorted_for(Operator::Gt)?);
        let names = smaller.schema().columns();
        let pairs = names.iter().map(|name| [Expr::Column(name.clone()), Expr::Column(name.clone())]);
        let both = united(&[smaller, greater], &pairs.collect::<Vec<_>>())?;
        let named = names.into_iter().enumerate();
        let named = named.map(|(index, name)| column(united_name(index)).alias_qualified(name.relation, name.name));
        Ok(Some(LogicalPlan::Projection(Projection::try_new(named.collect(), Arc::new(both))?)))
    }

    fn matched(&self, own: &Side<'_>, other: &Side<'_>) -> Result<LogicalPlan> {
        let (left, right, join) = (Arc::clone(own.plan), Arc::clone(other.plan), self.join);
        let (on, filter) = (own.keys.iter().cloned().zip(other.keys.iter().cloned()).collect(), join.filter.clone());
        Join::try_new(left, right, on, filter, JoinType::LeftSemi, join.join_constraint, join.null_equality, false)
            .map(LogicalPlan::Join)
    }

    fn comparable_inner_rows(&self) -> Result<LogicalPlan> {
        let keys = self.inner.keys.iter().filter(|_| self.join.null_equality == NullEquality::NullEqualsNothing);
        let known = keys.cloned().map(Expr::is_not_null).fold(self.inner.operand.clone().is_not_null(), Expr::and);
        Filter::try_new(known, Arc::clone(self.inner.plan)).map(LogicalPlan::Filter)
    }

    fn running(
        &self,
        inputs: &[LogicalPlan; 2],
        operator: Operator,
        columns: &[usize],
        partials: &[Partial],
    ) -> Result<LogicalPlan> {
        let mut values: Vec<[Expr; 2]> = Vec::new();
        let mut add = |inner: Expr, outer: Expr| {
            values.push([inner, outer]);
            column(united_name(values.len() - 1))
        };
        let keys = self.inner.keys.iter().zip(&self.outer.keys);
        let keys: Vec<Expr> = keys.map(|(inner, outer)| add(inner.clone(), outer.clone())).collect();
        let operand = add(self.inner.operand.clone(), self.outer.operand.clone());
        let inner_mark = add(lit(1_i64), lit(ScalarValue::Int64(None)));
        // An outer NULL comes first, and matches nothing. Under a strict inequality, outer rows precede equal inner ones.
        let order = [
            operand.sort(matches!(operator, Operator::Lt | Operator::LtEq), true),
            inner_mark.clone().sort(true, matches!(operator, Operator::Lt | Operator::Gt)),
        ];
        let so_far = |function: Arc<AggregateUDF>, argument: Expr| {
            let mut call = WindowFunction::new(WindowFunctionDefinition::AggregateUDF(function), vec![argument]);
            let start = WindowFrameBound::Preceding(ScalarValue::UInt64(None));
            call.params.partition_by.clone_from(&keys);
            call.params.order_by = order.to_vec();
            call.params.window_frame =
                WindowFrame::new_bounds(WindowFrameUnits::Rows, start, WindowFrameBound::CurrentRow);
            Expr::from(call)
        };

        let (mut calls, mut outputs) = (vec![so_far(count_udaf(), inner_mark.clone()).alias(MATCHES)], Vec::new());
        for index in columns {
            let (qualifier, field) = self.outer.plan.schema().qualified_field(*index);
            let filler = match field.is_nullable() {
                true => ScalarValue::try_from(field.data_type())?,
                false => ScalarValue::new_default(field.data_type())?,
            };
            let value = add(lit(filler), Expr::from((qualifier, field)));
            outputs.push(value.alias_qualified(qualifier.cloned(), field.name()));
        }
        for (index, Partial { function, argument }) in partials.iter().enumerate() {
            let null = ScalarValue::try_from(&argument.get_type(self.inner.plan.schema().as_ref())?)?;
            calls.push(so_far(Arc::clone(function), add(argument.clone(), lit(null))).alias(partial_name(index)));
            outputs.push(column(partial_name(index)));
        }
        let window = LogicalPlan::Window(Window::try_new(calls, Arc::new(united(inputs, &values)?))?);
        let is_outer = inner_mark.is_null();
        let kept = if self.padded { is_outer } else { is_outer.and(column(MATCHES).gt(lit(0_i64))) };
        let rows = LogicalPlan::Filter(Filter::try_new(kept, Arc::new(window))?);
        Projection::try_new(outputs, Arc::new(rows)).map(LogicalPlan::Projection)
    }
}

fn united_name(index: usize) -> String {
    format!("__ancho_sweep_{index}")
}

/// The rows of both inputs. Each column is given by its value in either.
fn united(inputs: &[LogicalPlan; 2], values: &[[Expr; 2]]) -> Result<LogicalPlan> {
    let branch = |side: usize| {
        let values = values.iter().enumerate().map(|(index, pair)| pair[side].clone().alias(united_name(index)));
        Projection::try_new(values.collect(), Arc::new(inputs[side].clone())).map(LogicalPlan::Projection)
    };
    LogicalPlanBuilder::from(branch(0)?).union(branch(1)?)?.build()
}
