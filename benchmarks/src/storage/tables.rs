//! The tables and statements of look-ups and single-row inserts, shared by the benchmarks that time them.

use anyhow::ensure;

use crate::runner::FlightSqlEngine;

/// Clients that send statements at the same time.
pub(crate) const CLIENTS: usize = 16;
/// Rows of the table in which rows are looked up by key.
pub(crate) const NUMBERS: i64 = 1_000_000;
/// Look-ups of an engine that has no index.
pub(crate) const LOOKUPS_BY_SCAN: i64 = 200;

pub(crate) const CREATE_SINGLES: &str = "CREATE TABLE singles (client INT, number BIGINT, text VARCHAR)";

/// The key of the look-up `number`. The prime step spreads them over the table.
pub(crate) fn key(number: i64, rows: i64) -> i64 {
    number * 7_919 % rows
}

/// Makes a table with the rows `(k, k * 7, 'row k')` for `k` from 0; `clauses` follow its columns.
pub(crate) async fn create_numbers(
    ancho: &mut FlightSqlEngine,
    table: &str,
    clauses: &str,
    rows: i64,
) -> anyhow::Result<()> {
    ancho.update(&format!("CREATE TABLE {table} (k BIGINT PRIMARY KEY, v BIGINT, t VARCHAR) {clauses}")).await?;
    let select = format!("SELECT value, value * 7, concat('row ', value) FROM generate_series(0, {})", rows - 1);
    let inserted = ancho.update(&format!("INSERT INTO {table} {select}")).await?;
    ensure!(inserted == rows, "{table} got {inserted} rows instead of {rows}");
    Ok(())
}

pub(crate) fn select_value(table: &str, key: i64) -> String {
    format!("SELECT v FROM {table} WHERE k = {key}")
}

pub(crate) fn insert_single(client: usize, number: u64) -> String {
    format!("INSERT INTO singles VALUES ({client}, {number}, 'row {number} of client {client}')")
}
