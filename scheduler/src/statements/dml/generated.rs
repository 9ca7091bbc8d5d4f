//! What statements may write to identity and generated columns. The writer computes their values.
use std::sync::Arc;

use ancho_control::state::{Generation, IdentityKind, Table};
use ancho_core::{
    error::{Condition, Error, Result},
    tree::Tree,
};
use ancho_semantics::functions::identity_value;
use ancho_sql::parse::identity::{SYSTEM_VALUE, USER_VALUE};
use arrow::datatypes::Field;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult},
    execution::SessionState,
    logical_expr::{
        Expr, LogicalPlan, Projection, cast, lit,
        sqlparser::ast::{Expr as SqlExpr, ObjectName, Spanned, Value},
    },
};

use super::{merge::typed, splices::Splices};
use crate::{
    statements::{
        constraints::{defaults, text},
        show_create::literal,
    },
    write::{generated, in_columns},
};

/// The `OVERRIDING` clause of an `INSERT`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Overriding {
    Nothing,
    /// Identity columns take the given values.
    System,
    /// They ignore them.
    User,
}

impl Overriding {
    /// Takes it out of the list of columns, where the parser has put it.
    pub(super) fn take(columns: &mut Vec<ObjectName>) -> Self {
        let found = match columns.last().map(ToString::to_string).as_deref() {
            Some(SYSTEM_VALUE) => Self::System,
            Some(USER_VALUE) => Self::User,
            _ => return Self::Nothing,
        };
        columns.pop();
        found
    }

    /// Whether the value that a statement gives a column is ignored.
    pub(super) fn ignores(self, generation: &Generation, column: &str) -> bool {
        self == Self::User && generation.identities.contains_key(column)
    }
}

/// Refuses a value other than `DEFAULT` for a column that takes none. `insert` is `None` in an update.
pub(super) fn check_value(generation: &Generation, column: &str, insert: Option<Overriding>) -> Result<()> {
    if insert.is_some_and(|clause| clause.ignores(generation, column)) {
        return Ok(());
    }
    if generation.expressions.contains_key(column) {
        return Err(Error::invalid(format!("column {column} is a generated column; leave it out or write DEFAULT"))
            .with(Condition::GeneratedAlways));
    }
    match (generation.identities.get(column).map(|identity| identity.kind), insert) {
        (Some(IdentityKind::Always), None | Some(Overriding::Nothing)) => Err(Error::invalid(format!(
            "column {column} is GENERATED ALWAYS AS IDENTITY; leave it out or write DEFAULT{}",
            if insert.is_some() { ", or add OVERRIDING SYSTEM VALUE" } else { "" }
        ))
        .with(Condition::GeneratedAlways)),
        _ => Ok(()),
    }
}

/// Whether NULL is an error in this column, though the writer would number the row.
pub(super) fn refuses_null(generation: &Generation, column: &str, insert: Option<Overriding>) -> bool {
    generation.identities.get(column).is_some_and(|identity| {
        insert.is_none_or(|clause| clause != Overriding::User && identity.kind != IdentityKind::AutoIncrement)
    })
}

/// A value for a column, after [`check_value`], in a form that fails if it turns out to be such a NULL.
pub(super) fn checked(
    generation: &Generation,
    column: &Field,
    value: &SqlExpr,
    insert: Option<Overriding>,
) -> Result<SqlExpr> {
    if !defaults::is_keyword(value) {
        check_value(generation, column.name(), insert).map_err(|error| error.at(value.span()))?;
    }
    if refuses_null(generation, column.name(), insert) { not_null(column, value) } else { Ok(value.clone()) }
}

/// The value in a form that fails if it is NULL. `DEFAULT` stays as it is.
pub(super) fn not_null(column: &Field, value: &SqlExpr) -> Result<SqlExpr> {
    let is_number = matches!(value, SqlExpr::Value(value) if matches!(value.value, Value::Number(..)));
    if is_number || defaults::is_keyword(value) {
        return Ok(value.clone());
    }
    let (check, to, mut splices) = (identity_value::function(), column.data_type(), Splices::default());
    let value = typed(&splices.name(value.clone()), to);
    let mut checked =
        text::parse(&format!("arrow_cast({}({value}, {}), '{to}')", check.name(), literal(column.name())))?;
    splices.fill(&mut checked);
    Ok(checked)
}

/// `rows`, which has the table's columns, with that check of these columns.
pub(super) fn without_nulls(table: &Table, rows: LogicalPlan, columns: &[String]) -> Result<LogicalPlan> {
    if columns.is_empty() {
        return Ok(rows);
    }
    let mut values: Vec<Expr> = rows.schema().columns().into_iter().map(Expr::Column).collect();
    for (value, field) in values.iter_mut().zip(table.schema.0.fields()) {
        if columns.contains(field.name()) {
            let checked = identity_value::function().call(vec![value.clone(), lit(field.name().as_str())]);
            *value = cast(checked, field.data_type().clone()).alias(field.name());
        }
    }
    Ok(LogicalPlan::Projection(Projection::try_new(values, Arc::new(rows))?))
}

/// `rows`, which has the table's columns, with its generated columns computed: a conflict clause may read them.
pub(super) async fn computed(session: &SessionState, table: &Table, rows: LogicalPlan) -> Result<LogicalPlan> {
    let (expressions, schema) = (generated::expressions(table)?, &table.schema.0);
    if expressions.is_empty() {
        return Ok(rows);
    }
    let planned = Box::pin(generated::planned(session, schema, &expressions)).await?;
    let given: Vec<Expr> = rows.schema().columns().into_iter().map(Expr::Column).collect();
    let mut values = given.clone();
    for (value, (index, _)) in planned.expr.into_iter().zip(expressions) {
        let over_rows = value.transform_up(|part| match part {
            Expr::Column(column) => Ok(Transformed::yes(given[schema.index_of(&column.name)?].clone())),
            other => Ok(Transformed::no(other)),
        });
        values[index] = over_rows.data()?;
    }
    let rows = LogicalPlan::Projection(Projection::try_new(values, Arc::new(rows))?);
    in_columns(rows, &table.name.to_string(), schema.fields())
}
