//! The columns of `system.comments`.
use ancho_control::state::{ClusterState, Comments, TableName};

use super::arrays::{Columns, text_columns};

const COLUMNS: [&str; 5] = ["object_type", "table_schema", "table_name", "column_name", "comment"];

type Row<'a> = [Option<&'a str>; 5];

/// One row for each comment on an object that is not temporary.
pub(super) fn columns(state: &ClusterState) -> Columns {
    let mut rows: Vec<Row<'_>> = Vec::new();
    for schema in state.schema_names() {
        rows.extend(state.schema_comment(schema).map(|text| [Some("schema"), Some(schema), None, None, Some(text)]));
    }
    for table in state.listed() {
        if let Some(comments) = state.comments(table) {
            add(&mut rows, "table", &table.name, comments);
        }
    }
    for view in state.views() {
        add(&mut rows, "view", &view.name, &view.comments);
    }
    text_columns(COLUMNS, &rows)
}

fn add<'a>(rows: &mut Vec<Row<'a>>, kind: &'a str, name: &'a TableName, comments: &'a Comments) {
    if name.is_temporary() {
        return;
    }
    let (schema, table) = (Some(name.schema.as_str()), Some(name.table.as_str()));
    rows.extend(comments.own.as_deref().map(|text| [Some(kind), schema, table, None, Some(text)]));
    for (column, text) in &comments.columns {
        rows.push([Some("column"), schema, table, Some(column.as_str()), Some(text.as_str())]);
    }
}
