//! Exact comparisons between dates and timestamps of different units.
//!
//! DataFusion casts both sides to the finer unit, which for a date or a string is nanoseconds, and fails beyond 2262.
//! This rule takes those casts away again. One side keeps its own type (the column, so that the filter is pushed down),
//! and the other becomes a [`bound`] in that type. No upstream report is known.
use std::sync::Arc;

use ancho_core::{
    calendar::instants::{is_utc, resolution, tick},
    expressions::{columns_of, compares, try_changed},
    tree::Tree,
};
use arrow::datatypes::{DataType, TimeUnit};
use datafusion::{
    common::{Column, DFSchema, Result, tree_node::Transformed},
    logical_expr::{
        Cast, Expr, ExprSchemable, Join, LogicalPlan, Operator, Projection, Subquery, binary_expr, cast,
        expr::{InSubquery, SetComparison},
    },
};

use super::{
    bound::{self, EXACT, Rounding, bound},
    expressions::{branches, branches_mut, mentions_distant},
};

/// The rule. It runs after type coercion, when the types of all operands are final.
pub(crate) fn analyze(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = columns_of(&node)?;
    let node = match node {
        LogicalPlan::Join(join) => join_keys(join)?,
        other => Transformed::no(other),
    };
    node.transform_data(|node| {
        try_changed(node, |expr| Ok(compared(&expr, &schema)?.map_or(Transformed::no(expr), Transformed::yes)))
    })
}

fn join_keys(mut join: Join) -> Result<Transformed<LogicalPlan>> {
    let mut changed = false;
    for (left, right) in &mut join.on {
        if let Some((l, _, r)) = pair((left, join.left.schema()), Operator::Eq, (right, join.right.schema()))? {
            (*left, *right, changed) = (l, r, true);
        }
    }
    Ok(Transformed::new_transformed(LogicalPlan::Join(join), changed))
}

/// The exact form of a comparison, if it needs one.
fn compared(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let binary = |left: &Expr, op, right: &Expr| -> Result<Option<Expr>> {
        Ok(pair((left, schema), op, (right, schema))?.map(|(left, op, right)| binary_expr(left, op, right)))
    };
    match expr {
        Expr::BinaryExpr(b) if compares(b.op) => binary(&b.left, b.op, &b.right),
        Expr::Between(b) => {
            let (low, high) = (binary(&b.expr, Operator::GtEq, &b.low)?, binary(&b.expr, Operator::LtEq, &b.high)?);
            if low.is_none() && high.is_none() {
                return Ok(None);
            }
            let low = low.unwrap_or_else(|| b.expr.as_ref().clone().gt_eq(b.low.as_ref().clone()));
            let high = high.unwrap_or_else(|| b.expr.as_ref().clone().lt_eq(b.high.as_ref().clone()));
            Ok(Some(if b.negated { !low.and(high) } else { low.and(high) }))
        }
        Expr::InList(list) => {
            Ok(among(&list.expr, list.list.iter(), schema)?.map(|(value, items)| value.in_list(items, list.negated)))
        }
        Expr::Case(case) => {
            let Some(value) = &case.expr else { return Ok(None) };
            let whens = case.when_then_expr.iter().map(|(when, _)| when.as_ref());
            Ok(among(value, whens, schema)?.map(|(value, whens)| {
                let mut case = case.clone();
                case.expr = Some(Box::new(value));
                case.when_then_expr.iter_mut().zip(whens).for_each(|((old, _), new)| **old = new);
                Expr::Case(case)
            }))
        }
        Expr::InSubquery(InSubquery { expr, subquery, negated }) => {
            let exact = with_rows((expr, schema), Operator::Eq, subquery)?;
            Ok(exact.map(|(value, _, rows)| Expr::InSubquery(InSubquery::new(Box::new(value), rows, *negated))))
        }
        Expr::SetComparison(SetComparison { expr, subquery, op, quantifier }) => {
            let exact = with_rows((expr, schema), *op, subquery)?;
            Ok(exact.map(|(value, op, rows)| {
                Expr::SetComparison(SetComparison::new(Box::new(value), rows, op, *quantifier))
            }))
        }
        _ => Ok(None),
    }
}

/// An expression and the columns that it refers to.
type Side<'a> = (&'a Expr, &'a DFSchema);

/// One side of a comparison, without the cast that widened it.
struct Operand<'a> {
    expr: Expr,
    schema: &'a DFSchema,
    /// A timestamp or a string.
    data_type: DataType,
    was_cast: bool,
    /// It chooses among values of several units.
    is_mixed: bool,
}

impl<'a> Operand<'a> {
    fn of((expr, schema): Side<'a>) -> Result<Self> {
        let inner = uncast(expr, schema)?;
        let was_cast = inner.is_some();
        let expr = inner.unwrap_or_else(|| expr.clone());
        let is_mixed = varies(&expr) && is_mixed(&expr, schema);
        Ok(Self { data_type: expr.get_type(schema)?, expr, schema, was_cast, is_mixed })
    }

    fn is_plain(&self) -> bool {
        !self.was_cast && !self.is_mixed
    }

    fn exact(self) -> Result<Expr> {
        exact(self.expr, self.schema)
    }

    fn rounded(self, rounding: Rounding, target: &DataType) -> Result<Expr> {
        if self.data_type == *target { Ok(self.expr) } else { bound(self.expr, rounding, target) }
    }
}

fn is_timestamp((expr, schema): Side<'_>) -> bool {
    // Arithmetic is the usual operand of other types, and finding its type is not cheap.
    let is_product = matches!(expr, Expr::BinaryExpr(b) if !matches!(b.op, Operator::Plus | Operator::Minus));
    !is_product && matches!(expr.get_type(schema), Ok(DataType::Timestamp(..)))
}

/// Both sides of a comparison in one type, and its operator then.
fn pair(left: Side<'_>, op: Operator, right: Side<'_>) -> Result<Option<(Expr, Operator, Expr)>> {
    if !is_timestamp(right) || !is_timestamp(left) {
        return Ok(None);
    }
    let (left, right) = (Operand::of(left)?, Operand::of(right)?);
    // A correlated subquery is only planned with a column or a cast on its own side.
    let is_correlated = |own: &Operand<'_>, outer: &Operand<'_>| {
        own.data_type.is_string() && varies(&own.expr) && outer.expr.contains_outer()
    };
    if left.is_plain() && right.is_plain() || is_correlated(&left, &right) || is_correlated(&right, &left) {
        return Ok(None);
    }
    let keeps_left = match (resolution(&left.data_type), resolution(&right.data_type)) {
        _ if left.is_mixed || right.is_mixed => return Ok(Some((left.exact()?, op, right.exact()?))),
        (None, None) => return Ok(Some((left.exact()?, op, right.exact()?))),
        (Some(l), Some(r)) if varies(&left.expr) == varies(&right.expr) => l <= r,
        (Some(_), Some(_)) => varies(&left.expr),
        (l, _) => l.is_some(),
    };
    let swapped = |op: Operator| op.swap().unwrap_or(op);
    if keeps_left {
        let (op, right) = limit(&left.data_type, op, right)?;
        Ok(Some((left.expr, op, right)))
    } else {
        let (op, left) = limit(&right.data_type, swapped(op), left)?;
        Ok(Some((left, swapped(op), right.expr)))
    }
}

/// `x op value` for an `x` of type `target`, as an operator and a value of that type.
fn limit(target: &DataType, op: Operator, value: Operand<'_>) -> Result<(Operator, Expr)> {
    // There is no ceiling beyond the last nanosecond.
    let may_overflow = resolution(target) == Some(1)
        && value.data_type != *target
        && (varies(&value.expr) || value.expr.contains_outer() || mentions_distant(&value.expr));
    let (op, rounding) = match op {
        Operator::Lt if may_overflow => (Operator::LtEq, Rounding::Below),
        Operator::GtEq if may_overflow => (Operator::Gt, Rounding::Below),
        Operator::Lt | Operator::GtEq => (op, Rounding::Ceiling),
        Operator::LtEq | Operator::Gt => (op, Rounding::Floor),
        _ => (op, Rounding::Equal),
    };
    Ok((op, value.rounded(rounding, target)?))
}

/// A value and those that it may equal, in one type.
fn among<'a>(
    value: &Expr,
    items: impl Iterator<Item = &'a Expr>,
    schema: &DFSchema,
) -> Result<Option<(Expr, Vec<Expr>)>> {
    if !is_timestamp((value, schema)) {
        return Ok(None);
    }
    let value = Operand::of((value, schema))?;
    let items = items.map(|item| Operand::of((item, schema))).collect::<Result<Vec<_>>>()?;
    if value.is_plain() && items.iter().all(Operand::is_plain) {
        return Ok(None);
    }
    if value.data_type.is_string() || value.is_mixed || items.iter().any(|item| item.is_mixed) {
        return Ok(Some((value.exact()?, items.into_iter().map(Operand::exact).collect::<Result<_>>()?)));
    }
    let items = items.into_iter().map(|item| item.rounded(Rounding::Equal, &value.data_type)).collect::<Result<_>>()?;
    Ok(Some((value.expr, items)))
}

/// As [`pair`], of a value and the rows of a subquery.
fn with_rows(value: Side<'_>, op: Operator, rows: &Subquery) -> Result<Option<(Expr, Operator, Subquery)>> {
    let Some((column, input)) = column_of(rows) else { return Ok(None) };
    let Some((value, op, column)) = pair(value, op, (&column, input.schema()))? else { return Ok(None) };
    Ok(Some((value, op, with_column(rows, column, input)?)))
}

/// The one column of a subquery, and the plan that it is computed from. Type coercion puts its cast there.
fn column_of(subquery: &Subquery) -> Option<(Expr, &Arc<LogicalPlan>)> {
    match subquery.subquery.as_ref() {
        plan if plan.schema().fields().len() != 1 => None,
        LogicalPlan::Projection(projection) => Some((projection.expr.first()?.clone().unalias(), &projection.input)),
        plan => Some((Expr::Column(Column::from(plan.schema().qualified_field(0))), &subquery.subquery)),
    }
}

fn with_column(subquery: &Subquery, column: Expr, input: &Arc<LogicalPlan>) -> Result<Subquery> {
    let (relation, field) = subquery.subquery.schema().qualified_field(0);
    let name = (relation.cloned(), field.name().clone());
    let column = column.unalias();
    let column = if column.qualified_name() == name { column } else { column.alias_qualified(name.0, name.1) };
    let projection = Projection::try_new(vec![column], Arc::clone(input))?;
    Ok(subquery.with_plan(Arc::new(LogicalPlan::Projection(projection))))
}

/// Whether it differs between the rows of its own query.
fn varies(expr: &Expr) -> bool {
    let of_rows = |part: &Expr| {
        matches!(part, Expr::Column(_) | Expr::ScalarSubquery(_) | Expr::AggregateFunction(_) | Expr::WindowFunction(_))
    };
    matches!(expr.exists(|part| Ok(of_rows(part))), Ok(true))
}

/// The same instant without a cast that may overflow, as a timestamp or a string. `None` if there is no such cast.
fn uncast(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let (inner, target) = match expr {
        Expr::Alias(alias) => return uncast(&alias.expr, schema),
        Expr::ScalarSubquery(subquery) => {
            let Some((column, input)) = column_of(subquery) else { return Ok(None) };
            let Some(column) = uncast(&column, input.schema())? else { return Ok(None) };
            return Ok(Some(Expr::ScalarSubquery(with_column(subquery, column, input)?)));
        }
        Expr::Cast(Cast { expr, field }) => (expr.as_ref(), field.data_type()),
        _ => return Ok(None),
    };
    let DataType::Timestamp(unit, zone) = target else { return Ok(None) };
    let in_zone = |unit| Some(cast(inner.clone(), DataType::Timestamp(unit, zone.clone())));
    let utc = is_utc(zone.as_deref());
    Ok(match inner.get_type(schema)? {
        DataType::Timestamp(own, own_zone) => match (own_zone.is_some() || utc, tick(own).cmp(&tick(*unit))) {
            (true, std::cmp::Ordering::Greater) => uncast(inner, schema)?.or_else(|| Some(inner.clone())),
            (true, std::cmp::Ordering::Equal) => uncast(inner, schema)?,
            (false, std::cmp::Ordering::Greater) => in_zone(own),
            _ => None,
        },
        DataType::Date32 | DataType::Date64 if tick(*unit) < tick(TimeUnit::Millisecond) => {
            in_zone(TimeUnit::Millisecond)
        }
        string if string.is_string() && *unit == TimeUnit::Nanosecond => match (utc, mentions_distant(inner)) {
            (true, distant) => (distant || varies(inner)).then(|| inner.clone()),
            (false, true) => in_zone(TimeUnit::Microsecond),
            (false, false) => None,
        },
        _ => None,
    })
}

/// Whether it chooses among values that were converted to its type, which may overflow or lose nanoseconds.
fn is_mixed(expr: &Expr, schema: &DFSchema) -> bool {
    match expr {
        Expr::Alias(alias) => is_mixed(&alias.expr, schema),
        Expr::WindowFunction(_) => false,
        choice => branches(choice).into_iter().any(|branch| {
            bound::argument(branch).is_some()
                || matches!(uncast(branch, schema), Ok(Some(_)))
                || is_mixed(branch, schema)
        }),
    }
}

/// The value in nanoseconds as [`EXACT`], chosen from the values that its branches had before they were converted.
fn exact(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    if let Some(inner) = bound::argument(&expr) {
        return exact(inner.clone(), schema);
    }
    let mut expr = uncast(&expr, schema)?.unwrap_or(expr).unalias();
    if !is_mixed(&expr, schema) {
        return bound(expr, Rounding::Equal, &EXACT);
    }
    for branch in branches_mut(&mut expr) {
        *branch = exact(std::mem::take(branch), schema)?;
    }
    Ok(expr)
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, still_wrong};

    #[tokio::test]
    async fn datafusion_cannot_compare_with_the_year_9999() {
        still_wrong(
            &["SELECT TIMESTAMP '2024-01-31' < DATE '9999-12-31'"],
            &["true"],
            Fails("Cannot cast Date32 value 2932896"),
        )
        .await;
    }
}
