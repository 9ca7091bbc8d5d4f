//! The column types that their Arrow type does not tell, in `CREATE TABLE` and `ALTER TABLE`.
use std::sync::Arc;

use ancho_core::{
    calendar::precision::Precision,
    dialect::{Declared, SqlDialect},
    error::Result,
    postgres::Base,
    text_types::{MarkedType, TextType},
};
use ancho_semantics::functions::json;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{ArrayElemTypeDef, ColumnDef, DataType as SqlType, TimezoneInfo},
};

/// The enum type that is written, or the array of one.
fn enum_type(session: &SessionState, written: &SqlType) -> Option<MarkedType> {
    let (element, mark): (_, fn(u32) -> MarkedType) = match written {
        SqlType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => (element.as_ref(), MarkedType::EnumList),
        other => (other, MarkedType::Enum),
    };
    let SqlType::Custom(name, modifiers) = element else { return None };
    let name = ancho_sql::passes::reference_of(name).filter(|_| modifiers.is_empty())?;
    ancho_planner::catalog::object_ids::enum_in(session, &name).map(|own| mark(own.id))
}

/// Replaces such a type in a column's definition by one that the planner knows.
pub(super) fn replace_type(session: &SessionState, column: &mut ColumnDef) {
    let of_enum = enum_type(session, &column.data_type);
    if let Some(MarkedType::Enum(_)) = of_enum {
        column.data_type = SqlType::Varchar(None);
    } else if of_enum.is_some() || json::element_type(&column.data_type).is_some() {
        column.data_type = SqlType::Array(ArrayElemTypeDef::SquareBracket(Box::new(SqlType::Varchar(None)), None));
    } else if let Some(precision) = Precision::from_sql(&column.data_type) {
        column.data_type = precision.unrounded();
    } else if TextType::from_sql(&column.data_type).is_some() {
        column.data_type = SqlType::Varchar(None);
    }
}

/// A planned column with its written type, or the length, precision, form or elements that this has in the session's dialect.
pub(super) fn declared(session: &SessionState, field: Field, written: &SqlType) -> Result<Field> {
    if let own @ Some(_) = enum_type(session, written) {
        return Ok(with_type(field, own));
    }
    let field = with_type(field, TextType::from_sql(written).map(MarkedType::Text));
    let own = match (json::element_type(written), SqlDialect::of(session.config()).is_postgresql()) {
        (Some(Base::Jsonb), true) => Some(MarkedType::JsonbList),
        (Some(_), _) => Some(MarkedType::JsonList),
        (None, true) => Declared::from_sql(written)?.map(MarkedType::Declared),
        (None, false) => None,
    };
    let precision = Precision::from_sql(written).or_else(|| written_microseconds(session, &field, written));
    Ok(with_type(field, own.or(precision.map(MarkedType::Rounded))))
}

/// PostgreSQL's catalog tells `TIMESTAMP(6)` from `TIMESTAMP`, although they hold the same values.
fn written_microseconds(session: &SessionState, field: &Field, written: &SqlType) -> Option<Precision> {
    // The pass `dialect_spellings` leaves these spellings only where the precision was written.
    let is_kept = matches!(written, SqlType::Timestamp(Some(6), TimezoneInfo::WithoutTimeZone | TimezoneInfo::Tz))
        && SqlDialect::of(session.config()).is_postgresql();
    Precision::new(6, field.data_type()).filter(|_| is_kept)
}

fn with_type(field: Field, own: Option<MarkedType>) -> Field {
    match own {
        Some(MarkedType::Text(_) | MarkedType::Declared(_)) if *field.data_type() != DataType::Utf8View => field,
        Some(own) => own.mark(field),
        None => field,
    }
}

/// [`declared`] for each column of a schema, by position. One without a written type has that of its query.
pub(super) fn all_declared(
    session: &SessionState,
    schema: &Schema,
    written: &[SqlType],
    of_query: &[Vec<MarkedType>],
) -> Result<SchemaRef> {
    let mut fields = schema.fields().to_vec();
    for (at, field) in fields.iter_mut().enumerate() {
        let (plain, marks) = (Field::clone(field), of_query.get(at).into_iter().flatten());
        *field = Arc::new(match written.get(at) {
            Some(written) => declared(session, plain, written)?,
            None => marks.fold(plain, |field, own| with_type(field, Some(*own))),
        });
    }
    Ok(Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone())))
}
