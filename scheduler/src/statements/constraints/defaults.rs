//! The default values of columns that a write leaves out.
use std::sync::Arc;

use ancho_control::state::Table;
use ancho_core::{
    convert::match_names,
    dialect::SqlDialect,
    error::{Error, Result},
    text_types::{MarkedType, normalized},
};
use arrow::{
    array::{ArrayRef, RecordBatch, new_null_array},
    datatypes::{DataType, Field, FieldRef, Schema},
};
use datafusion::{
    error::Result as DfResult,
    execution::{SendableRecordBatchStream, SessionState},
    logical_expr::{
        Expr, LogicalPlan, Projection, lit,
        sqlparser::ast::{Expr as SqlExpr, Value},
    },
    physical_plan::stream::RecordBatchStreamAdapter,
    scalar::ScalarValue,
};
use futures::{FutureExt, StreamExt};

use super::text;
use crate::{
    statements::show_create::sql_type,
    write::expressions::{Evaluator, assigned_to, nullable},
};

/// Whether a value is the keyword `DEFAULT`.
pub(crate) fn is_keyword(value: &SqlExpr) -> bool {
    matches!(value, SqlExpr::Identifier(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("default"))
}

/// Refuses the keyword `DEFAULT` where it would be taken for the default in a source.
pub(crate) fn check_known(table: &Table) -> Result<()> {
    if !table.writes().reach_source() {
        return Ok(());
    }
    let text = format!("DEFAULT is not supported for dataset {}: the defaults of its source are not known", table.name);
    Err(Error::unsupported(text))
}

/// The default of a column, which is NULL unless it declares one.
pub(crate) fn of_column(table: &Table, index: usize) -> Result<SqlExpr> {
    check_known(table)?;
    match table.constraints()?.defaults.get(table.schema.0.field(index).name()) {
        Some(sql) => Ok(SqlExpr::Nested(Box::new(text::parse(&for_keyword(table.schema.0.field(index), sql))?))),
        None => Ok(SqlExpr::value(Value::Null)),
    }
}

/// A default for the place of the keyword `DEFAULT`. Its own dialect decides how it becomes an integer or a list.
pub(crate) fn for_keyword(column: &Field, sql: &str) -> String {
    let (dialect, written) = SqlDialect::of_stored(sql);
    match column.data_type() {
        integer if integer.is_integer() && written.parse::<i64>().is_err() => {
            dialect.expression(&format!("ancho_assign(({written}), '{integer}')"))
        }
        // Only a default that 0.3.0 stored can be such a number.
        time if time.is_temporal() && written.parse::<i64>().is_ok() => format!("arrow_cast({written}, '{time}')"),
        list @ DataType::List(_) if written.starts_with('\'') => sql_type(list)
            .map_or_else(|| text::isolated(sql), |list| dialect.expression(&format!("CAST(({written}) AS {list})"))),
        // 0.3.0 converted a string with an offset to UTC.
        local @ (DataType::Date32 | DataType::Timestamp(_, None)) if dialect == SqlDialect::FormerAncho => {
            format!("arrow_cast({}, '{local}')", text::isolated(sql))
        }
        _ => text::isolated(sql),
    }
}

/// Rows without values, for which defaults are computed.
fn blank(rows: usize) -> DfResult<RecordBatch> {
    let schema = Schema::new(vec![Field::new("__ancho_none", DataType::Boolean, true)]);
    Ok(RecordBatch::try_new(Arc::new(schema), vec![new_null_array(&DataType::Boolean, rows)])?)
}

/// Defaults in the types and with the names of their columns.
pub(super) async fn planned(session: &SessionState, defaults: &[(FieldRef, String)]) -> Result<Projection> {
    let all: Vec<(&Field, &str)> = defaults.iter().map(|(field, sql)| (&**field, sql.as_str())).collect();
    let rows = blank(0)?;
    assigned_to(session, rows.schema_ref(), &all).boxed().await
}

/// Computes a default once, so that one that cannot work is refused when it is declared. Returns the value if all rows of
/// a statement get the same.
pub(crate) async fn constant(session: &SessionState, column: &FieldRef, sql: &str) -> Result<Option<ArrayRef>> {
    let value = planned(session, &[(Arc::clone(column), sql.to_owned())]).await?;
    let is_volatile = value.expr.iter().any(Expr::is_volatile);
    // Trying it would draw a value.
    if is_volatile && ancho_planner::catalog::session_functions::are_called(&LogicalPlan::Projection(value.clone())) {
        return Ok(None);
    }
    let mut values = Evaluator::new(session, value)?.evaluate(&blank(1)?)?;
    if MarkedType::of(column).is_some() {
        let row = RecordBatch::try_new(nullable(std::slice::from_ref(column)), values)?;
        values = normalized(row.schema_ref(), &row)?.columns().to_vec();
    }
    Ok(values.pop().filter(|_| !is_volatile))
}

/// The columns of a table that have a default and for which `is_given` is false.
fn omitted(table: &Table, is_given: &dyn Fn(usize) -> bool) -> Result<Vec<(FieldRef, String)>> {
    let mut defaults = table.constraints()?.defaults;
    let fields = table.schema.0.fields().iter().enumerate().filter(|(index, _)| !is_given(*index));
    Ok(fields.filter_map(|(_, field)| Some((Arc::clone(field), defaults.remove(field.name())?))).collect())
}

/// `rows`, which has the table's columns, with defaults in those that are not `given`. A working column may be missing.
pub(crate) async fn complete(
    session: &SessionState,
    table: &Table,
    rows: LogicalPlan,
    given: &[String],
) -> Result<LogicalPlan> {
    let defaults = omitted(table, &|index| given.contains(table.schema.0.field(index).name()))?;
    let (fields, identities) = (table.schema.0.fields(), table.generation()?.identities);
    if defaults.is_empty() && identities.is_empty() && rows.schema().fields().len() == fields.len() {
        return Ok(rows);
    }
    let (mut columns, mut values) = (rows.schema().columns().into_iter(), Vec::new());
    for field in fields {
        let is_drawn = identities.contains_key(field.name()) && !given.contains(field.name());
        values.push(match columns.next() {
            Some(column) if !is_drawn => Expr::Column(column),
            _ => lit(ScalarValue::try_from(field.data_type())?).alias(field.name()),
        });
    }
    let planned = if defaults.is_empty() { Vec::new() } else { planned(session, &defaults).await?.expr };
    for (value, (field, _)) in planned.into_iter().zip(&defaults) {
        let place = table.schema.0.index_of(field.name()).ok().and_then(|index| values.get_mut(index));
        *place.ok_or_else(|| Error::internal("the rows of a write lack a column"))? = value;
    }
    Ok(LogicalPlan::Projection(Projection::try_new(values, Arc::new(rows))?))
}

/// A client's rows with a further column for each default that they lack.
pub(crate) async fn complete_stream(
    session: &SessionState,
    table: &Table,
    rows: SendableRecordBatchStream,
) -> Result<SendableRecordBatchStream> {
    let sent = rows.schema();
    let sources = match_names(&names(&sent), &names(&table.schema.0));
    let defaults = omitted(table, &|index| sources.get(index).is_some_and(Option::is_some))?;
    if defaults.is_empty() {
        return Ok(rows);
    }
    let values = Evaluator::new(session, planned(session, &defaults).await?)?;
    let added: Vec<FieldRef> = defaults.into_iter().map(|(field, _)| field).collect();
    let fields: Vec<FieldRef> = sent.fields().iter().chain(nullable(&added).fields()).cloned().collect();
    let schema = Arc::new(Schema::new_with_metadata(fields, sent.metadata().clone()));
    let announced = Arc::clone(&schema);
    let completed = rows.map(move |batch| -> DfResult<RecordBatch> {
        let batch = batch?;
        let mut columns: Vec<ArrayRef> = batch.columns().to_vec();
        columns.extend(values.evaluate(&blank(batch.num_rows())?)?);
        Ok(RecordBatch::try_new(Arc::clone(&schema), columns)?)
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(announced, completed)))
}

pub(crate) fn names(schema: &Schema) -> Vec<&str> {
    schema.fields().iter().map(|field| field.name().as_str()).collect()
}
