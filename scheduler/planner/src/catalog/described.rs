//! Primary keys and hidden columns in the result of `DESCRIBE table`.
use std::sync::Arc;

use ancho_core::{dialect::SqlDialect, error::Result};
use arrow::datatypes::{Field, FieldRef, Schema};
use datafusion::{
    execution::SessionState,
    logical_expr::{LogicalPlan, LogicalPlanBuilder, col, lit, sqlparser::ast::Statement, when},
    sql::parser::Statement as DfStatement,
};

use super::{guard::Guard, object_name};
use crate::distribute::topology::Topology;

/// The primary key of the table, if the statement is `DESCRIBE table` and there is one.
pub(super) fn key(session: &SessionState, statement: &DfStatement) -> Option<Vec<String>> {
    let DfStatement::Statement(sql) = statement else { return None };
    let Statement::ExplainTable { table_name, .. } = sql.as_ref() else { return None };
    // The dialect `postgresql` answers from its catalog, which knows the keys.
    let topology =
        session.config().get_extension::<Topology>().filter(|_| !SqlDialect::of(session.config()).is_postgresql())?;
    let table = topology.state.table(&object_name(table_name).ok()?)?;
    (!table.primary_key.is_empty()).then(|| table.primary_key.clone())
}

/// The columns that the user sees, if the statement is `DESCRIBE table` and those are not all.
pub(super) fn shown_columns(session: &SessionState, statement: &DfStatement) -> Option<Vec<String>> {
    let DfStatement::Statement(sql) = statement else { return None };
    let Statement::ExplainTable { table_name, .. } = sql.as_ref() else { return None };
    let (guard, name) = (session.config().get_extension::<Guard>()?, object_name(table_name).ok()?);
    let topology = session.config().get_extension::<Topology>().filter(|_| !guard.access().sees_all_columns(&name))?;
    let names = topology.state.columns_of(&name)?.fields().iter().map(|field| field.name().clone());
    Some(names.filter(|column| guard.access().sees_column(&name, column)).collect())
}

/// The plan of `DESCRIBE table` with only these columns.
pub(super) fn with_only(plan: LogicalPlan, shown: &[String]) -> Result<LogicalPlan> {
    if let LogicalPlan::DescribeTable(mut describe) = plan {
        let fields = describe.schema.fields().iter().filter(|field| shown.contains(field.name()));
        describe.schema = Arc::new(Schema::new(fields.cloned().collect::<Vec<_>>()));
        return Ok(LogicalPlan::DescribeTable(describe));
    }
    let is_shown = col("column_name").in_list(shown.iter().map(|name| lit(name.as_str())).collect(), false);
    Ok(LogicalPlanBuilder::from(plan).filter(is_shown)?.build()?)
}

/// The plan of `DESCRIBE table` with the key's columns as not nullable. The stored schema has them as they were declared.
pub(super) fn with_key(plan: LogicalPlan, key: &[String]) -> Result<LogicalPlan> {
    if let LogicalPlan::DescribeTable(mut describe) = plan {
        let shown =
            |field: &FieldRef| field.as_ref().clone().with_nullable(field.is_nullable() && !key.contains(field.name()));
        let fields: Vec<Field> = describe.schema.fields().iter().map(shown).collect();
        describe.schema = Arc::new(Schema::new(fields));
        return Ok(LogicalPlan::DescribeTable(describe));
    }
    // Other names of types have made it a query.
    let is_key = col("column_name").in_list(key.iter().map(|name| lit(name.as_str())).collect(), false);
    let is_nullable = when(is_key, lit("NO")).otherwise(col("is_nullable"))?.alias("is_nullable");
    Ok(LogicalPlanBuilder::from(plan).project([col("column_name"), col("data_type"), is_nullable])?.build()?)
}
