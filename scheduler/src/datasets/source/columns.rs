//! Which columns of a source a dataset takes, and whether they fit its table. No I/O.
use ancho_control::state::{ClusterState, Table};
use ancho_core::{
    convert::type_name,
    error::{Error, Result},
    source::remote::{Remote, mapping},
    spec::DatasetSpec,
    table_options::UnsupportedTypeAction,
    text_types::MarkedType,
};
use ancho_sources::table::UnsupportedColumn;
use arrow::datatypes::{Field, Schema};

use crate::datasets::checkpoint::Checkpoint;

/// Checks `columns` and `unsupported_value_action` against the columns that the connector reads.
pub(super) fn check_mapping(spec: &DatasetSpec, remote: &Remote, own: &Schema) -> Result<()> {
    let writes = spec.writes().reach_source();
    if writes && mapping::sets_null(remote) {
        return Err(Error::invalid(
            "a dataset that writes to its source cannot have `unsupported_value_action: set_null`, since it would write \
             those NULLs back; declare such columns as VARCHAR in `columns`",
        ));
    }
    for (name, declared) in mapping::declared_types(remote) {
        let why = match own.field_with_name(&name) {
            Err(_) => "the source has no readable column of exactly that name",
            Ok(field) if writes && *field.data_type() != declared => {
                "a dataset that writes to its source can declare only VARCHAR, or DECIMAL for a numeric"
            }
            Ok(_) => continue,
        };
        return Err(Error::invalid(format!("column {name:?} of `columns`: {why}")));
    }
    Ok(())
}

/// The columns of `refresh_sql` as it writes them; `None` for all.
pub(crate) fn selection(spec: &DatasetSpec) -> Option<Vec<String>> {
    spec.refresh().sql?.columns
}

/// Whether `refresh_sql` selects other columns than when the table was loaded. `found` are those that it gives, if known.
pub(crate) fn reselects(state: &ClusterState, table: &Table, spec: &DatasetSpec, found: Option<&Schema>) -> bool {
    let names = |schema: &Schema| -> Vec<String> { schema.fields().iter().map(|f| f.name().to_lowercase()).collect() };
    let wanted = selection(spec);
    let found = found.map(names).or_else(|| Some(wanted.as_ref()?.iter().map(|name| name.to_lowercase()).collect()));
    wanted != Checkpoint::of(state, table).selected && found != Some(names(&table.schema.0))
}

/// The columns of `refresh_sql` as the source spells them. `unsupported` are its columns that are not in `schema`.
pub(super) fn selected(
    spec: &DatasetSpec,
    schema: &Schema,
    unsupported: &[UnsupportedColumn],
) -> Result<Option<Vec<String>>> {
    let as_text = match UnsupportedTypeAction::of(&spec.acceleration.params) {
        UnsupportedTypeAction::String => "it cannot be read as text either, so",
        _ => "read it as text with `unsupported_type_action: string`,",
    };
    let refused = |column: &UnsupportedColumn| {
        Error::unsupported(format!(
            "column {:?} of {} has the type {}, which is not supported; {as_text} select other columns in \
             refresh_sql, or leave it out with `unsupported_type_action: warn`",
            column.name, spec.source.from, column.source_type
        ))
    };
    let Some(names) = selection(spec) else {
        for column in unsupported {
            match UnsupportedTypeAction::of(&spec.acceleration.params) {
                UnsupportedTypeAction::Error | UnsupportedTypeAction::String => return Err(refused(column)),
                UnsupportedTypeAction::Warn => tracing::warn!(
                    dataset = spec.name,
                    column = column.name,
                    source_type = column.source_type,
                    "a column is left out"
                ),
                UnsupportedTypeAction::Ignore => {}
            }
        }
        return Ok(None);
    };
    let known = schema.fields().iter().map(|field| field.name()).chain(unsupported.iter().map(|column| &column.name));
    let mut found: Vec<String> = Vec::new();
    for name in &names {
        let mut matches: Vec<&String> = known.clone().filter(|column| *column == name).collect();
        if matches.is_empty() {
            matches = known.clone().filter(|column| column.to_lowercase() == *name).collect();
        }
        let wrong = |why: &str| Err(Error::invalid(format!("refresh_sql: column {name:?} {why}")));
        match matches.as_slice() {
            [] => return wrong("is not in the source"),
            [column] if found.contains(column) => return wrong("is selected twice"),
            [column] => match unsupported.iter().find(|other| other.name == **column) {
                Some(column) => return Err(refused(column)),
                None => found.push((*column).clone()),
            },
            _ => return wrong("is ambiguous; write it in double quotes, as the source spells it"),
        }
    }
    Ok(Some(found))
}

/// Why a table of these columns cannot take rows with those; `None` if it can.
pub(crate) fn mismatch(table: &Schema, rows: &Schema) -> Option<String> {
    for (index, column) in table.fields().iter().enumerate() {
        let name = column.name();
        let Some((position, value)) = rows.fields().find(name) else {
            return Some(format!("column {name} is missing from the source"));
        };
        if column.as_ref().clone().with_nullable(value.is_nullable()) != **value {
            let sql =
                |own: &Field| MarkedType::of(own).map_or_else(|| type_name(own.data_type()), |own| own.to_string());
            let (mut stored, mut needed) = (sql(column), sql(value));
            if stored == needed {
                // They differ in what SQL does not name, such as the zone.
                (stored, needed) = (column.data_type().to_string(), value.data_type().to_string());
            }
            return Some(format!("column {name} is stored as {stored}, and the source needs {needed}"));
        }
        if value.is_nullable() && !column.is_nullable() {
            return Some(format!("column {name} is NOT NULL, and the source allows NULL"));
        }
        if position != index {
            return Some(format!("column {name} has another position in the source"));
        }
    }
    rows.fields().get(table.fields().len()).map(|new| format!("column {} is new", new.name()))
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::DataType;

    use super::*;

    #[test]
    fn an_unsupported_column_is_refused_unless_it_is_left_out() {
        let schema = Schema::new(vec![Field::new("Id", DataType::Int64, true)]);
        let unsupported = [UnsupportedColumn { name: "shape".into(), source_type: "polygon".into() }];
        for (acceleration, expected) in [
            ("refresh_sql: 'SELECT id FROM d'", Ok(Some(vec!["Id".to_owned()]))),
            ("params: {unsupported_type_action: ignore}", Ok(None)),
            ("enabled: true", Err("polygon")),
            ("refresh_sql: 'SELECT id, shape FROM d'", Err("polygon")),
            ("refresh_sql: 'SELECT name FROM d'", Err("is not in the source")),
        ] {
            let yaml = format!("datasets: [{{name: d, from: 'file:///d.csv', acceleration: {{{acceleration}}}}}]");
            let spec = ancho_core::spec::ClusterSpec::parse(&yaml).unwrap().datasets.remove(0);
            let found = selected(&spec, &schema, &unsupported);
            match expected {
                Ok(columns) => assert_eq!(found.unwrap(), columns),
                Err(words) => assert!(found.unwrap_err().message.contains(words), "{acceleration}"),
            }
        }
    }

    #[test]
    fn the_first_column_that_does_not_fit_is_named() {
        let number = |name: &str, nullable: bool| Field::new(name, DataType::Int64, nullable);
        let table = Schema::new(vec![number("a", false), number("b", true)]);
        for (rows, expected) in [
            (vec![number("a", false), number("b", false)], None),
            (vec![number("a", false)], Some("column b is missing from the source")),
            (vec![number("a", true), number("b", true)], Some("column a is NOT NULL, and the source allows NULL")),
            (vec![number("b", true), number("a", false)], Some("column a has another position in the source")),
            (vec![number("a", false), number("b", true), number("c", true)], Some("column c is new")),
            (
                vec![number("a", false), Field::new("b", DataType::Utf8, true)],
                Some("column b is stored as BIGINT, and the source needs VARCHAR"),
            ),
        ] {
            assert_eq!(mismatch(&table, &Schema::new(rows)).as_deref(), expected);
        }
    }
}
