//! The secondary indexes that a dataset takes from its source when it declares none. They are read when its table is created.
use std::collections::BTreeMap;

use ancho_control::state::{NewTable, Table};
use ancho_core::{
    spec::DatasetSpec,
    storable::{MAX_INDEX_COLUMNS, is_index_type},
    table_options::{INDEXES, index_list, parse_indexes},
};
use ancho_sources::table::SourceTableRef;
use arrow::datatypes::Schema;

/// Gives a new table the indexes of its source. An index changes no result, so a failure is only logged.
pub(super) async fn infer(table: &mut NewTable, spec: &DatasetSpec, source: Option<&SourceTableRef>) {
    let Some(source) = source.filter(|_| spec.infers_indexes()) else { return };
    let found = source.indexes().await.unwrap_or_else(|error| {
        tracing::warn!(dataset = spec.name, %error, "the indexes of the source could not be read");
        Vec::new()
    });
    let mut taken: Vec<Vec<String>> = Vec::new();
    for columns in found {
        if let Some(reason) = obstacle(&columns, &table.schema.0) {
            tracing::warn!(dataset = spec.name, ?columns, reason, "an index of the source is skipped");
        } else if columns != table.primary_key && !taken.contains(&columns) {
            taken.push(columns);
        }
    }
    if !taken.is_empty() {
        let indexes = index_list(&taken);
        tracing::info!(dataset = spec.name, indexes, "the indexes of the source are copied");
        table.params.insert(INDEXES.to_owned(), indexes);
    }
}

/// Carries the inferred indexes of a table over to its new parameters.
pub(super) fn keep(params: &mut BTreeMap<String, String>, table: &Table, spec: &DatasetSpec) {
    let former = table.dataset.as_ref().and_then(|dataset| dataset.spec().ok());
    if let Some(indexes) = table.params.get(INDEXES)
        && spec.infers_indexes()
        && former.is_some_and(|former| former.infers_indexes())
    {
        params.insert(INDEXES.to_owned(), indexes.clone());
    }
}

/// Why a table cannot have this index.
fn obstacle(columns: &[String], schema: &Schema) -> Option<String> {
    let alone = vec![columns.to_vec()];
    if columns.len() > MAX_INDEX_COLUMNS {
        return Some(format!("it has more than {MAX_INDEX_COLUMNS} columns"));
    }
    if parse_indexes(&index_list(&alone)).ok() != Some(alone) {
        return Some("a column is repeated, or has a comma, parentheses or outer blanks in its name".to_owned());
    }
    columns.iter().find_map(|name| match schema.field_with_name(name) {
        Ok(field) if is_index_type(field.data_type()) => None,
        Ok(field) => Some(format!("column {name} has the type {}, which cannot be indexed", field.data_type())),
        Err(_) => Some(format!("column {name} is not loaded")),
    })
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{DataType, Field};

    use super::*;

    #[test]
    fn an_index_that_cannot_be_built_has_its_reason() {
        let list = DataType::new_list(DataType::Int32, true);
        let fields = [("a", DataType::Int64), ("a, b", DataType::Int64), ("tags", list)];
        let schema = Schema::new(fields.map(|(name, data_type)| Field::new(name, data_type, true)).to_vec());
        let of = |columns: &[&str]| obstacle(&Vec::from_iter(columns.iter().map(|name| (*name).to_owned())), &schema);
        assert_eq!(of(&["a"]), None);
        for (columns, words) in [
            (["a", "tags"], "column tags has the type List"),
            (["a", "b"], "column b is not loaded"),
            (["a", "a"], "repeated"),
            (["a, b", "a"], "comma"),
        ] {
            assert!(of(&columns).is_some_and(|reason| reason.contains(words)), "{columns:?}: {:?}", of(&columns));
        }
    }
}
