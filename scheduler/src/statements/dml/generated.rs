//! What statements may write to identity and generated columns. The writer computes their values.
use std::sync::Arc;

use ancho_common::error::{Condition, Error, Result};
use ancho_control::state::{Generation, IdentityKind, Table};
use ancho_sql::parse::identity::{SYSTEM_VALUE, USER_VALUE};
use datafusion::{
    common::tree_node::{Transformed, TransformedResult, TreeNode},
    execution::SessionState,
    logical_expr::{
        Expr, LogicalPlan, Projection,
        sqlparser::ast::{Expr as SqlExpr, ObjectName, Value},
    },
};

use crate::{
    statements::constraints::defaults,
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

/// Refuses a value that a column does not take. `value` is `None` if a query computes it, and `insert` in an update.
pub(super) fn check_value(
    generation: &Generation,
    column: &str,
    value: Option<&SqlExpr>,
    insert: Option<Overriding>,
) -> Result<()> {
    if value.is_some_and(defaults::is_keyword) || insert.is_some_and(|clause| clause.ignores(generation, column)) {
        return Ok(());
    }
    if generation.expressions.contains_key(column) {
        return Err(Error::invalid(format!("column {column} is a generated column; leave it out or write DEFAULT")));
    }
    match (generation.identities.get(column).map(|identity| identity.kind), insert) {
        (None, _) | (Some(IdentityKind::AutoIncrement), Some(_)) => Ok(()),
        (Some(IdentityKind::Always), None | Some(Overriding::Nothing)) => Err(Error::invalid(format!(
            "column {column} is GENERATED ALWAYS AS IDENTITY; leave it out or write DEFAULT{}",
            if insert.is_some() { ", or add OVERRIDING SYSTEM VALUE" } else { "" }
        ))),
        _ if matches!(value, Some(SqlExpr::Value(value)) if value.value == Value::Null) => {
            let text = format!("NULL in the identity column {column}; write DEFAULT for its next value");
            Err(Error::invalid(text).with(Condition::NotNull))
        }
        _ => Ok(()),
    }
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
