//! The column types `JSON` and `UUID` in `CREATE TABLE` and `ALTER TABLE`.
use std::sync::Arc;

use ancho_common::{
    error::{Error, Result},
    release::ClusterVersion,
    text_types::TextType,
};
use ancho_planner::distribute::topology::Topology;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{ColumnDef, DataType as SqlType},
};

/// Takes such a type out of a column's definition, and leaves one that the planner knows.
pub(super) fn take(column: &mut ColumnDef) -> Option<TextType> {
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

/// [`marked`] for each column of a schema, by position.
pub(super) fn all_marked(session: &SessionState, schema: &Schema, types: &[Option<TextType>]) -> Result<SchemaRef> {
    let fields = schema.fields().iter().enumerate();
    let fields = fields.map(|(at, field)| marked(session, field.as_ref().clone(), types.get(at).copied().flatten()));
    Ok(Arc::new(Schema::new_with_metadata(fields.collect::<Result<Vec<_>>>()?, schema.metadata().clone())))
}

/// Refuses `ALTER COLUMN … TYPE` with one of these types, since it would not check the stored values.
pub(super) fn check_new_type(column: &ColumnDef) -> Result<()> {
    let Some(text_type) = TextType::from_sql(&column.data_type) else { return Ok(()) };
    Err(Error::unsupported(format!(
        "changing column {} to {} is not supported; add a column of that type and fill it with UPDATE",
        column.name,
        text_type.name()
    )))
}
