//! Takes a filter apart. `NOT` is moved down to the comparisons, since the negation of a superset would lose rows.
use arrow::datatypes::{DataType, Schema};
use chrono::Timelike;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, TableProviderFilterPushDown};

use super::{Comparison, Condition, Dialect, Value};

/// Deeper filters and longer lists are not pushed down.
const MAX_DEPTH: usize = 64;
const MAX_LIST: usize = 10_000;

/// Translates the filters of one table.
pub(crate) struct Translator<'a> {
    pub(crate) dialect: &'a (dyn Dialect + Sync),
    pub(crate) schema: &'a Schema,
}

impl Translator<'_> {
    pub(crate) fn pushdown(&self, filter: &Expr) -> TableProviderFilterPushDown {
        match self.condition(filter, false, 0) {
            Some(Condition { exact: true, .. }) => TableProviderFilterPushDown::Exact,
            Some(_) => TableProviderFilterPushDown::Inexact,
            None => TableProviderFilterPushDown::Unsupported,
        }
    }

    /// What follows `WHERE`; `None` if no filter can be pushed down.
    pub(crate) fn conjunction(&self, filters: &[Expr]) -> Option<String> {
        let conditions = filters.iter().filter_map(|filter| self.condition(filter, false, 0));
        let parts: Vec<String> = conditions.map(|condition| condition.sql).collect();
        (!parts.is_empty()).then(|| parts.join(" AND "))
    }

    fn condition(&self, filter: &Expr, negated: bool, depth: usize) -> Option<Condition> {
        if depth > MAX_DEPTH {
            return None;
        }
        let inner = |filter: &Expr, negated: bool| self.condition(filter, negated, depth + 1);
        match filter {
            Expr::Alias(alias) => inner(&alias.expr, negated),
            Expr::Not(filter) => inner(filter, !negated),
            Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) => {
                combine((*op == Operator::And) != negated, inner(left, negated), inner(right, negated))
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) if matches!(**left, Expr::Literal(..)) => {
                self.compare(right, op.swap()?, std::slice::from_ref(&**left), negated)
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                self.compare(left, *op, std::slice::from_ref(&**right), negated)
            }
            Expr::Between(between) => {
                let negated = negated != between.negated;
                let bound = |op, bound: &Expr| self.compare(&between.expr, op, std::slice::from_ref(bound), negated);
                combine(!negated, bound(Operator::GtEq, &between.low), bound(Operator::LtEq, &between.high))
            }
            Expr::InList(list) if (1..=MAX_LIST).contains(&list.list.len()) => {
                self.compare(&list.expr, Operator::Eq, &list.list, negated != list.negated)
            }
            Expr::IsNull(operand) => self.null_test(operand, !negated),
            Expr::IsNotNull(operand) => self.null_test(operand, negated),
            Expr::IsTrue(filter) if !negated => inner(filter, false),
            Expr::IsFalse(filter) if !negated => inner(filter, true),
            Expr::Column(_) => self.dialect.compare(self.operand(filter)?.0, Comparison::Eq, &[Value::Bool(!negated)]),
            _ => None,
        }
    }

    fn null_test(&self, operand: &Expr, is_null: bool) -> Option<Condition> {
        let column = self.dialect.column(self.operand(operand)?.0)?;
        Some(Condition::exact(format!("{column} IS {}NULL", if is_null { "" } else { "NOT " })))
    }

    fn compare(&self, operand: &Expr, op: Operator, constants: &[Expr], negated: bool) -> Option<Condition> {
        let (name, data_type) = self.operand(operand)?;
        let mut comparison = match if negated { op.negate()? } else { op } {
            Operator::Eq => Comparison::Eq,
            Operator::NotEq => Comparison::NotEq,
            Operator::Lt => Comparison::Lt,
            Operator::LtEq => Comparison::LtEq,
            Operator::Gt => Comparison::Gt,
            Operator::GtEq => Comparison::GtEq,
            _ => return None,
        };
        let mut values = Vec::with_capacity(constants.len());
        for constant in constants {
            let Expr::Literal(scalar, _) = constant else { return None };
            let mut value = Value::of(scalar).filter(|_| comparable(data_type, &scalar.data_type()))?;
            // Databases would round it. No stored value lies between it and the microsecond before it.
            if let Value::Timestamp(time) = &mut value
                && !time.nanosecond().is_multiple_of(1000)
            {
                *time = time.with_nanosecond(time.nanosecond() / 1000 * 1000)?;
                comparison = match comparison {
                    Comparison::Lt | Comparison::LtEq => Comparison::LtEq,
                    Comparison::Gt | Comparison::GtEq => Comparison::Gt,
                    Comparison::Eq | Comparison::NotEq => return None,
                };
            }
            values.push(value);
        }
        self.dialect.compare(name, comparison, &values)
    }

    /// The name of a column, alone or in a cast that keeps its values, and the type of the expression.
    fn operand<'e>(&'e self, expr: &'e Expr) -> Option<(&'e str, &'e DataType)> {
        let (column, cast) = match expr {
            Expr::Cast(cast) => (&*cast.expr, Some(cast.field.data_type())),
            _ => (expr, None),
        };
        let Expr::Column(column) = column else { return None };
        let stored = self.schema.field_with_name(&column.name).ok()?.data_type();
        cast.is_none_or(|to| keeps_values(stored, to)).then_some((column.name.as_str(), cast.unwrap_or(stored)))
    }
}

/// `AND` if `both`, otherwise `OR`.
fn combine(both: bool, left: Option<Condition>, right: Option<Condition>) -> Option<Condition> {
    match (left, right) {
        (Some(left), Some(right)) => Some(Condition {
            sql: format!("({} {} {})", left.sql, if both { "AND" } else { "OR" }, right.sql),
            exact: left.exact && right.exact,
        }),
        (Some(only), None) | (None, Some(only)) if both => Some(Condition::superset(only.sql)),
        _ => None,
    }
}

/// Whether values of the two types compare without a conversion that could change one.
fn comparable(left: &DataType, right: &DataType) -> bool {
    match (left, right) {
        (DataType::Timestamp(_, left), DataType::Timestamp(_, right)) => left.is_some() == right.is_some(),
        _ => left == right || (left.is_integer() && right.is_integer()) || (left.is_string() && right.is_string()),
    }
}

/// Whether a cast gives each value unchanged, or fails.
fn keeps_values(from: &DataType, to: &DataType) -> bool {
    let scale = |data_type: &DataType| match data_type {
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => Some(*scale),
        _ => data_type.is_integer().then_some(0),
    };
    let is_utc = |zone: Option<&str>| matches!(zone, None | Some("UTC" | "+00:00"));
    match (from, to) {
        (DataType::Float32, DataType::Float64) => true,
        (DataType::Date32, DataType::Timestamp(_, zone)) => is_utc(zone.as_deref()),
        (DataType::Timestamp(from, from_zone), DataType::Timestamp(to, to_zone)) => {
            let instants = from_zone.is_some() && to_zone.is_some();
            to >= from && (instants || (is_utc(from_zone.as_deref()) && is_utc(to_zone.as_deref())))
        }
        _ => (from.is_string() && to.is_string()) || scale(from).zip(scale(to)).is_some_and(|(from, to)| to >= from),
    }
}
