//! Which columns a table should be clustered by, given how it is filtered.
use std::cmp::Reverse;

use ancho_control::state::Table;
use ancho_core::{sql_text::quoted_identifier, storable::is_cluster_type, table_options::TableOptions};
use ancho_exec::plan::layout_calls::Reorder;

use super::counts::TableCounts;

/// Each further column on the curve makes the zones wider in all others.
const MAX_COLUMNS: usize = 3;
/// A column is left out if the first one is filtered over this many times as often.
const MAX_RATIO: u64 = 4;
/// Scans skip zones of 8,192 rows, so smaller partitions have little to skip.
const MIN_PARTITION_ROWS: u64 = 16_384;

/// The advice for one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advice {
    /// The filtered columns that clustering could help, each with its count, most often filtered first.
    pub filtered: Vec<(String, u64)>,
    /// The columns to cluster by.
    pub columns: Vec<String>,
    /// The statement that does it; `None` if there is nothing to run.
    pub statement: Option<String>,
    /// What to do, or why nothing.
    pub note: String,
}

/// The same, given the orders that the partitions of all tables took on automatically.
pub(crate) fn advise_after(table: &Table, counts: &TableCounts, reorders: &[Reorder]) -> Advice {
    let filtered = counts.columns.iter().filter(|(name, _)| can_cluster_by(table, name));
    let mut filtered: Vec<(String, u64)> = filtered.map(|(name, count)| (name.clone(), *count)).collect();
    filtered.sort_by_key(|(_, count)| Reverse(*count));
    let most = filtered.first().map_or(0, |(_, count)| *count);
    let frequent = filtered.iter().take_while(|(_, count)| count.saturating_mul(MAX_RATIO) >= most);
    let columns: Vec<String> = frequent.take(MAX_COLUMNS).map(|(name, _)| name.clone()).collect();
    let (statement, note) = match obstacle(table, &columns, reorders) {
        Some(note) => (None, note),
        None => (Some(statement(table, &columns)), "run the statement; it rewrites the table's files".to_owned()),
    };
    Advice { filtered, columns, statement, note }
}

/// A column may have been renamed or dropped since it was counted. One that partitions the table has one value in each file.
fn can_cluster_by(table: &Table, name: &str) -> bool {
    // The option is a list of trimmed names.
    let fits_option = !name.contains(',') && name.trim() == name;
    let quoted = quoted_identifier(name);
    fits_option
        && table.schema.0.field_with_name(name).is_ok_and(|field| is_cluster_type(field.data_type()))
        && !table.partition_spec.expressions.iter().any(|expression| *expression == name || *expression == quoted)
}

/// Why there is no statement to run.
fn obstacle(table: &Table, columns: &[String], reorders: &[Reorder]) -> Option<String> {
    let options = TableOptions::parse(&table.params);
    let is_same = |order: &[String]| order.len() == columns.len() && columns.iter().all(|name| order.contains(name));
    let is_sorted = |own: &&Reorder| own.table == table.id && is_same(own.columns.get(..1).unwrap_or_default());
    let note = if columns.is_empty() {
        "no selective filter was observed that clustering would help"
    } else if is_same(&options.cluster_by) || is_same(options.sort_columns.get(..1).unwrap_or_default()) {
        "the table is ordered by these columns already"
    } else if reorders.iter().filter(is_sorted).count() > table.partitions.len() / 2 {
        "most partitions are ordered by this column already; see system.reorders"
    } else if !options.sort_columns.is_empty() && !options.sort_is_inferred {
        "sort_columns is set and takes precedence; remove it to get a statement"
    } else if table.rows() < MIN_PARTITION_ROWS.saturating_mul(table.partitions.len().max(1) as u64) {
        "the partitions are too small to gain from clustering"
    } else if table.is_in_memory() || table.is_published_elsewhere() {
        "a dataset in memory, or one that mirrors snapshots, cannot be clustered"
    } else if table.dataset.is_some() {
        let replaced = if options.sort_columns.is_empty() { "" } else { " in place of sort_columns" };
        let list = columns.join(", ");
        return Some(format!(
            "set cayenne_cluster_by to {list:?}{replaced} in the dataset's spec, apply it, and run OPTIMIZE TABLE"
        ));
    } else {
        return None;
    };
    Some(note.to_owned())
}

/// Names are quoted and qualified, so that it means the same in every session.
fn statement(table: &Table, columns: &[String]) -> String {
    let columns: Vec<String> = columns.iter().map(|column| quoted_identifier(column)).collect();
    format!("ALTER TABLE {} CLUSTER BY ({})", table.name.quoted(), columns.join(", "))
}
