//! `system.catalogs`: the tables of each entry of the spec's `catalogs`.
use ancho_control::state::{
    Access, ClusterState, TableName,
    source_catalogs::{SourceCatalog, TableStatus},
};
use ancho_core::redact::urls_in;

use super::{
    arrays::{Columns, numbers, optional_texts},
    guard::shown_cause,
};

/// A catalog has a row of its own while it has an error or no table.
type Row<'a> = (&'a SourceCatalog, Option<TableStatus<'a>>);

/// The columns of the table, with their names.
pub(super) fn columns(state: &ClusterState, access: &Access) -> Columns {
    let mut all: Vec<Row<'_>> = Vec::new();
    for catalog in state.source_catalogs().values() {
        if catalog.error.is_some() || catalog.tables.is_empty() {
            all.push((catalog.as_ref(), None));
        }
        for mut table in catalog.table_statuses(state) {
            let name = TableName::of_dataset(&table.entry.dataset);
            table.problem = table.problem.map(|cause| shown_cause((state, access), &name, &cause).to_owned());
            all.push((catalog.as_ref(), Some(table)));
        }
    }
    let text = |of: &dyn Fn(&Row<'_>) -> Option<String>| optional_texts(&all, |row| of(row).map(urls_in));
    vec![
        ("catalog_name", text(&|(catalog, _)| Some(catalog.spec.name.clone()))),
        ("source_table", text(&|(_, table)| Some(table.as_ref()?.entry.source.clone()))),
        ("table_name", text(&|(_, table)| Some(table.as_ref()?.entry.dataset.clone()))),
        (
            "status",
            text(&|(catalog, table)| Some(table.as_ref().map_or_else(|| catalog.status(), |it| it.status).into())),
        ),
        ("refresh_mode", text(&|(_, table)| table.as_ref()?.refresh_mode.map(String::from))),
        ("rows", numbers(&all, |(_, table)| table.as_ref().and_then(|it| it.rows))),
        (
            "problem",
            text(&|(catalog, table)| {
                table.as_ref().map_or(catalog.error.as_deref(), |it| it.problem.as_deref()).map(String::from)
            }),
        ),
        ("remedy", text(&|(_, table)| table.as_ref()?.entry.remedy.clone())),
        ("warnings", text(&|(_, table)| Some(table.as_ref()?.entry.warnings.join("\n")).filter(|it| !it.is_empty()))),
    ]
}
