//! The column types that are stored as strings, in `CREATE TABLE` and `ALTER TABLE`.
use std::sync::Arc;

use ancho_common::{
    dialect::{Declared, SqlDialect},
    error::{Error, Result},
    functions::json,
    postgres::{Base, PgType},
    release::ClusterVersion,
    text_types::TextType,
};
use ancho_planner::distribute::topology::Topology;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{ArrayElemTypeDef, ColumnDef, DataType as SqlType},
};

/// Takes such a type out of a column's definition, and leaves one that the planner knows.
pub(super) fn take(column: &mut ColumnDef) -> Option<TextType> {
    if json::element_type(&column.data_type).is_some() {
        column.data_type = SqlType::Array(ArrayElemTypeDef::SquareBracket(Box::new(SqlType::Varchar(None)), None));
    }
    let text_type = TextType::from_sql(&column.data_type)?;
    column.data_type = SqlType::Varchar(None);
    Some(text_type)
}

/// A planned column with its type, if it has one of these.
///
/// # Errors
/// `Unsupported` while the cluster may have nodes that would not check its values.
pub(super) fn marked(session: &SessionState, field: Field, text_type: Option<TextType>) -> Result<Field> {
    let Some(text_type) = text_type.filter(|_| *field.data_type() == DataType::Utf8View) else { return Ok(field) };
    if let Some(topology) = session.config().get_extension::<Topology>() {
        topology.state.require(ClusterVersion::V2, &format!("a column of type {}", text_type.name()))?;
    }
    Ok(text_type.mark(field))
}

/// A planned column with the length or the form that its type has in PostgreSQL's dialect.
pub(super) fn declared(session: &SessionState, field: Field, written: &SqlType) -> Result<Field> {
    with_type(session, with_elements(session, field, written)?, || Declared::from_sql(written))
}

/// Marks a `JSON[]` or `JSONB[]` column. In the dialect `ancho` both are the first.
fn with_elements(session: &SessionState, field: Field, written: &SqlType) -> Result<Field> {
    let Some(base) = json::element_type(written) else { return Ok(field) };
    if let Some(topology) = session.config().get_extension::<Topology>() {
        topology.state.require(ClusterVersion::V4, &format!("a column of type {written}"))?;
    }
    let base = if SqlDialect::of(session.config()).is_postgresql() { base } else { Base::Json };
    Ok(PgType { base, array: true }.mark(field))
}

fn with_type(session: &SessionState, field: Field, own: impl FnOnce() -> Result<Option<Declared>>) -> Result<Field> {
    if !SqlDialect::of(session.config()).is_postgresql() || *field.data_type() != DataType::Utf8View {
        return Ok(field);
    }
    let Some(declared) = own()? else { return Ok(field) };
    if let Some(topology) = session.config().get_extension::<Topology>() {
        topology
            .state
            .require(ClusterVersion::V3, &format!("a column of type {declared} in the dialect postgresql"))?;
    }
    Ok(declared.mark(field))
}

/// [`declared`] for each column of a schema, by position. One without a written type has that of its query.
pub(super) fn all_declared(
    session: &SessionState,
    schema: &Schema,
    written: &[SqlType],
    traced: &[Option<Declared>],
) -> Result<SchemaRef> {
    let mut fields = schema.fields().to_vec();
    for (at, field) in fields.iter_mut().enumerate() {
        let own = || written.get(at).map_or(Ok(traced.get(at).copied().flatten()), Declared::from_sql);
        if let Some(written) = written.get(at) {
            *field = Arc::new(with_elements(session, Field::clone(field), written)?);
        }
        *field = Arc::new(with_type(session, Field::clone(field), own)?);
    }
    Ok(Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone())))
}

/// [`marked`] for each column of a schema, by position.
pub(super) fn all_marked(session: &SessionState, schema: &Schema, types: &[Option<TextType>]) -> Result<SchemaRef> {
    let fields = schema.fields().iter().enumerate();
    let fields = fields.map(|(at, field)| marked(session, field.as_ref().clone(), types.get(at).copied().flatten()));
    Ok(Arc::new(Schema::new_with_metadata(fields.collect::<Result<Vec<_>>>()?, schema.metadata().clone())))
}

/// Refuses `ALTER COLUMN … TYPE` that would change the most characters of a column.
pub(super) fn check_same_length(table: &Schema, column: &Field) -> Result<()> {
    let length = |field: &Field| Declared::of(field).and_then(Declared::length);
    match table.field_with_name(column.name()) {
        Ok(stored) if length(stored) != length(column) => Err(Error::unsupported(format!(
            "changing the length of column {} is not supported; add a column of that type and fill it with UPDATE",
            column.name()
        ))),
        _ => Ok(()),
    }
}

/// Refuses `ALTER COLUMN … TYPE` with one of these types, since it would not check the stored values.
pub(super) fn check_new_type(column: &ColumnDef) -> Result<()> {
    let array = json::element_type(&column.data_type).map(|_| column.data_type.to_string());
    let scalar = TextType::from_sql(&column.data_type).map(|text_type| text_type.name().to_owned());
    let Some(name) = scalar.or(array) else { return Ok(()) };
    Err(Error::unsupported(format!(
        "changing column {} to {name} is not supported; add a column of that type and fill it with UPDATE",
        column.name
    )))
}
