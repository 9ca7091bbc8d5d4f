//! The unique indexes of a table, and what each allows rows that exchange its values.
use ancho_core::error::Result;
use tokio_postgres::{Client, Row};

use crate::postgres::catalog::{get, rows_of};

/// The last column lists those that can be NULL for a moment. None may be if a foreign key or an update trigger could
/// pass the NULL on to other rows.
const UNIQUE_INDEXES: &str = "WITH tree AS (SELECT $1 AS oid UNION SELECT relid::oid FROM pg_partition_tree($1)) \
    SELECT c.relname::text, NOT i.indimmediate, \
    ARRAY(SELECT pg_get_indexdef(i.indexrelid, k, false) FROM generate_series(1, i.indnkeyatts::int4) k), \
    coalesce(pg_get_expr(i.indpred, i.indrelid), 'true'), \
    ARRAY(SELECT a.attname::text FROM pg_attribute a WHERE a.attrelid = i.indrelid AND NOT a.attnotnull \
        AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]) \
        AND NOT EXISTS (SELECT FROM pg_constraint f JOIN tree ON tree.oid = f.confrelid \
            JOIN pg_attribute r ON r.attrelid = f.confrelid AND r.attnum = ANY (f.confkey) \
            WHERE r.attname = a.attname OR r.attgenerated <> '') \
        AND NOT EXISTS (SELECT FROM pg_trigger g JOIN tree ON tree.oid = g.tgrelid \
            WHERE NOT g.tgisinternal AND g.tgenabled <> 'D' AND g.tgtype & 16 <> 0 \
            AND g.tgfoid <> 'pg_catalog.suppress_redundant_updates_trigger'::regproc)) \
    FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid WHERE i.indrelid = $1 AND i.indisunique";

#[derive(Debug, PartialEq, Eq)]
pub(super) struct UniqueIndex {
    pub(super) name: String,
    pub(super) is_deferrable: bool,
    /// Its columns or expressions, and the condition for its rows, in SQL.
    pub(super) expressions: Vec<String>,
    pub(super) predicate: String,
    /// A column by which a row can give up its value: it is set to NULL until the row is written.
    pub(super) nullable: Option<String>,
}

/// `written` are the columns that a delivery sets.
pub(super) async fn indexes(client: &Client, table: u32, written: &[String]) -> Result<Vec<UniqueIndex>> {
    let rows = rows_of(client, UNIQUE_INDEXES, table).await?;
    let read = |row: &Row| -> Result<UniqueIndex> {
        Ok(UniqueIndex {
            name: get(row, 0)?,
            is_deferrable: get(row, 1)?,
            expressions: get(row, 2)?,
            predicate: get(row, 3)?,
            nullable: get::<Vec<String>>(row, 4)?.into_iter().find(|column| written.contains(column)),
        })
    };
    rows.iter().map(read).collect()
}
