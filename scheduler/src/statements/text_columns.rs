//! The column types that their Arrow type does not tell, in `CREATE TABLE` and `ALTER TABLE`.
use std::sync::Arc;

use ancho_common::{
    calendar::precision::Precision,
    dialect::{Declared, SqlDialect},
    error::{Error, Result},
    functions::json,
    postgres::Base,
    release::ClusterVersion,
    text_types::{TextColumn, TextType},
};
use ancho_planner::distribute::topology::Topology;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{ArrayElemTypeDef, ColumnDef, DataType as SqlType},
};

/// Replaces such a type in a column's definition by one that the planner knows.
pub(super) fn replace_type(column: &mut ColumnDef) {
    if json::element_type(&column.data_type).is_some() {
        column.data_type = SqlType::Array(ArrayElemTypeDef::SquareBracket(Box::new(SqlType::Varchar(None)), None));
    } else if let Some(precision) = Precision::from_sql(&column.data_type) {
        column.data_type = precision.unrounded();
    } else if TextType::from_sql(&column.data_type).is_some() {
        column.data_type = SqlType::Varchar(None);
    }
}

/// A planned column with its written type, or the length, precision, form or elements that this has in the session's dialect.
///
/// # Errors
/// `Unsupported` while the cluster may have nodes that would not check its values.
pub(super) fn declared(session: &SessionState, field: Field, written: &SqlType) -> Result<Field> {
    let field = with_type(session, field, TextType::from_sql(written).map(TextColumn::Text))?;
    let own = match (json::element_type(written), SqlDialect::of(session.config()).is_postgresql()) {
        (Some(Base::Jsonb), true) => Some(TextColumn::JsonbList),
        (Some(_), _) => Some(TextColumn::JsonList),
        (None, true) => Declared::from_sql(written)?.map(TextColumn::Declared),
        (None, false) => None,
    };
    with_type(session, field, own.or(Precision::from_sql(written).map(TextColumn::Rounded)))
}

fn with_type(session: &SessionState, field: Field, own: Option<TextColumn>) -> Result<Field> {
    let Some(own) = own else { return Ok(field) };
    let (version, place) = match own {
        TextColumn::JsonList | TextColumn::JsonbList | TextColumn::Rounded(_) => (ClusterVersion::V4, ""),
        _ if *field.data_type() != DataType::Utf8View => return Ok(field),
        TextColumn::Text(_) => (ClusterVersion::V2, ""),
        TextColumn::Declared(_) => (ClusterVersion::V3, " in the dialect postgresql"),
    };
    if let Some(topology) = session.config().get_extension::<Topology>() {
        topology.state.require(version, &format!("a column of type {own}{place}"))?;
    }
    Ok(own.mark(field))
}

/// [`declared`] for each column of a schema, by position. One without a written type has that of its query.
pub(super) fn all_declared(
    session: &SessionState,
    schema: &Schema,
    written: &[SqlType],
    (text_types, traced): (&[Option<TextType>], &[Option<Declared>]),
    precisions: &[Option<Precision>],
) -> Result<SchemaRef> {
    let is_postgresql = SqlDialect::of(session.config()).is_postgresql();
    let mut fields = schema.fields().to_vec();
    for (at, field) in fields.iter_mut().enumerate() {
        let of_query = traced.get(at).copied().flatten().filter(|_| is_postgresql);
        *field = Arc::new(match written.get(at) {
            Some(written) => declared(session, Field::clone(field), written)?,
            None => {
                let own = text_types.get(at).copied().flatten().map(TextColumn::Text);
                let own = own.or(precisions.get(at).copied().flatten().map(TextColumn::Rounded));
                with_type(session, with_type(session, Field::clone(field), own)?, of_query.map(TextColumn::Declared))?
            }
        });
    }
    Ok(Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone())))
}

/// Refuses `ALTER COLUMN … TYPE` that would change the most characters of a column, or the digits that it rounds to.
pub(super) fn check_same_length(table: &Schema, column: &Field) -> Result<()> {
    let length = |field: &Field| Declared::of(field).and_then(Declared::length);
    match table.field_with_name(column.name()) {
        Ok(stored) if length(stored) != length(column) => Err(Error::unsupported(format!(
            "changing the length of column {} is not supported; add a column of that type and fill it with UPDATE",
            column.name()
        ))),
        Ok(stored) if Precision::of(stored) != Precision::of(column) => Err(Error::unsupported(format!(
            "changing the precision of column {} is not supported; add a column of that type and fill it with UPDATE",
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
