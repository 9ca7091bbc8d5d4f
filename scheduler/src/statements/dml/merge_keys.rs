//! The keys that the constant source of a `MERGE` fixes, so that only their partitions of the target are read.
use ancho_control::state::Table;
use ancho_core::{dialect::folded, text_types::TextType};
use arrow::datatypes::{DataType, Field};
use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, Expr as SqlExpr, Ident, Merge, SelectItem, SetExpr, TableFactor, Value,
};

use super::{splices::Splices, target::Target};
use crate::{statements::constraints::text::to_sql, write::expressions::MAX_LISTED_ROWS};

/// The `ON` condition, with `target.column IN (…)` for each column that it equates with constants of the source.
pub(super) fn condition(merge: &Merge, target: &Target<'_>, table: &Table, splices: &mut Splices) -> String {
    let (mut pending, mut implied): (Vec<&SqlExpr>, Vec<String>) = (vec![merge.on.as_ref()], Vec::new());
    while let Some(part) = pending.pop() {
        match part {
            SqlExpr::Nested(inner) => pending.push(inner),
            SqlExpr::BinaryOp { left, op: BinaryOperator::And, right } => pending.extend([&**left, &**right]),
            SqlExpr::BinaryOp { left, op: BinaryOperator::Eq, right } => {
                implied.extend(listed(&merge.source, target, table, left, right));
                implied.extend(listed(&merge.source, target, table, right, left));
            }
            _ => {}
        }
    }
    let on = splices.name(merge.on.as_ref().clone());
    if implied.is_empty() { on } else { format!("({on}) AND {}", implied.join(" AND ")) }
}

/// What `stored = given` implies for the target.
fn listed(
    source: &TableFactor,
    target: &Target<'_>,
    table: &Table,
    stored: &SqlExpr,
    given: &SqlExpr,
) -> Option<String> {
    let (index, field) = table.schema.0.column_with_name(&column_of(stored, &target.alias)?)?;
    let values = source_values(source, given)?;
    if !(1..=MAX_LISTED_ROWS).contains(&values.len()) || !values.iter().all(|value| is_constant_of(value, field)) {
        return None;
    }
    let values: Vec<String> = values.into_iter().map(to_sql).collect();
    Some(format!("{} IN ({})", target.column(index), values.join(", ")))
}

/// The name in `relation.name`.
fn column_of(expr: &SqlExpr, relation: &Ident) -> Option<String> {
    let SqlExpr::CompoundIdentifier(parts) = expr else { return None };
    let [qualifier, column] = parts.as_slice() else { return None };
    (folded(qualifier) == folded(relation)).then(|| folded(column))
}

/// The expressions that a column of the source takes its values from.
fn source_values<'a>(source: &'a TableFactor, column: &SqlExpr) -> Option<Vec<&'a SqlExpr>> {
    let TableFactor::Derived { subquery, alias: Some(alias), .. } = source else { return None };
    let name = column_of(column, &alias.name)?;
    if !subquery.pipe_operators.is_empty() {
        return None;
    }
    match subquery.body.as_ref() {
        SetExpr::Values(values) => {
            let position = alias.columns.iter().position(|column| folded(&column.name) == name)?;
            values.rows.iter().map(|row| row.content.get(position)).collect()
        }
        SetExpr::Select(select) if alias.columns.is_empty() && select.from.is_empty() => {
            select.projection.iter().find_map(|item| match item {
                SelectItem::ExprWithAlias { expr, alias } if folded(alias) == name => Some(vec![expr]),
                _ => None,
            })
        }
        _ => None,
    }
}

/// Whether it is a literal that compares with the column in a list as it does in a join.
fn is_constant_of(value: &SqlExpr, field: &Field) -> bool {
    match field.data_type() {
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => {
            TextType::of(field).is_none()
                && matches!(value, SqlExpr::Value(text) if matches!(text.value, Value::SingleQuotedString(_)))
        }
        other => other.is_signed_integer() && to_sql(value).parse::<i64>().is_ok(),
    }
}
