//! Which columns of its source a streamed table has.
use std::sync::Arc;

use ancho_control::state::Table;
use ancho_core::{convert::type_name, error::Error, spec::DatasetSpec};
use ancho_sources::changes::Followed;
use arrow::datatypes::{Field, Schema, SchemaRef};

use crate::datasets::{column_types, source::selection};

/// Whether `on_schema_change: block` is declared. A refresh sets `keeps_columns` whatever the declaration says.
pub(super) fn is_blocking(spec: &DatasetSpec) -> bool {
    DatasetSpec::from_definition(&spec.definition()).is_ok_and(|declared| declared.keeps_columns)
}

/// The columns of a new table. All but the key take NULL, since a source can drop `NOT NULL` without a word in its stream.
pub(super) fn stored(columns: &Schema, key: &[String]) -> SchemaRef {
    let fields = columns.fields().iter().map(|field| field.as_ref().clone().with_nullable(!key.contains(field.name())));
    Arc::new(Schema::new(fields.collect::<Vec<Field>>()))
}

/// Checks the types of a key that was taken from the source, where it need not be a primary key.
pub(super) fn check_source_key(columns: &Schema, key: &[String]) -> Result<(), Error> {
    let is_unfit = |field: &&Field| field.data_type().is_floating() || field.data_type().is_nested();
    let Some(field) = key.iter().filter_map(|name| columns.field_with_name(name).ok()).find(is_unfit) else {
        return Ok(());
    };
    Err(Error::invalid(format!(
        "the source identifies changed rows by column {} of type {}, which a key cannot have; give its table another \
         primary key or replica identity",
        field.name(),
        type_name(field.data_type())
    )))
}

/// The columns of a source that a table is made of, or why the source does not have them.
pub(super) fn followed(spec: &DatasetSpec, table: &Table, source: &Schema) -> Result<Followed, String> {
    Ok(Followed {
        schema: in_source(spec, &table.schema.0, source)?,
        primary_key: table.primary_key.clone(),
        all_columns: !is_blocking(spec) && selection(spec).is_none(),
    })
}

/// The stored columns with the types of the source, which storing may convert.
pub(super) fn in_source(spec: &DatasetSpec, stored: &Schema, source: &Schema) -> Result<SchemaRef, String> {
    let mut fields = Vec::new();
    for column in stored.fields() {
        let name = column.name();
        let field =
            source.field_with_name(name).map_err(|_| format!("column {name} is missing from the source"))?.clone();
        let needed = column_types::stored(spec, &Schema::new(vec![field.clone()])).ok();
        if needed.is_none_or(|needed| needed.fields().first().map(|f| f.data_type()) != Some(column.data_type())) {
            let (was, now) = (type_name(column.data_type()), type_name(field.data_type()));
            return Err(format!("column {name} is stored as {was}, and the source has {now}"));
        }
        fields.push(field);
    }
    Ok(Arc::new(Schema::new(fields)))
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;
    use arrow::datatypes::DataType;

    use super::*;

    #[test]
    fn a_source_key_of_floats_or_arrays_is_refused_with_a_remedy() {
        let columns = Schema::new(vec![
            Field::new("id", DataType::Int32, true),
            Field::new("weight", DataType::Float64, true),
            Field::new("tags", DataType::new_list(DataType::Int32, true), true),
        ]);
        assert!(check_source_key(&columns, &["id".to_owned()]).is_ok());
        for name in ["weight", "tags"] {
            let error = check_source_key(&columns, &["id".to_owned(), name.to_owned()]).unwrap_err();
            // A catalog falls back to copies on this kind.
            assert_eq!(error.kind, ErrorKind::Invalid);
            assert!(error.message.contains(name) && error.message.contains("replica identity"), "{error}");
        }
    }
}
