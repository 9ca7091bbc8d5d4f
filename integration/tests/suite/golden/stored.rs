//! What running code writes: the SQLite schemas of `raft.db` and of a metastore, and statement handles.
use std::{path::Path, sync::Arc};

use ancho_core::schema::to_hex;
use ancho_frontend::{StatementKind, handle::StatementHandle};
use ancho_integration::{cluster::processes::ProcessBuilder, run, turns};
use anyhow::{Context, ensure};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use rusqlite::Connection;

use super::{check, files};

/// The rows of some queries of one text column, each on one line.
fn dump(database: &Path, queries: &[&str]) -> anyhow::Result<String> {
    let connection = Connection::open(database)?;
    let mut lines = String::new();
    for query in queries {
        let mut statement = connection.prepare(query)?;
        for row in statement.query_map([], |row| row.get::<_, String>(0))? {
            lines += &row?.split_whitespace().collect::<Vec<_>>().join(" ");
            lines.push('\n');
        }
    }
    Ok(lines)
}

#[test]
fn the_databases_have_the_same_tables() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().executors(1).start().await?;
        let client = cluster.client(0)?;
        client.update("CREATE TABLE t (k BIGINT, v BIGINT, PRIMARY KEY (k))").await?;
        client.update("INSERT INTO t VALUES (1, 2)").await?;
        cluster.stop_executor(0).await?;
        cluster.stop_scheduler(0).await?;

        let tables = "SELECT sql FROM sqlite_master WHERE sql IS NOT NULL ORDER BY name";
        let format = "SELECT 'format ' || user_version FROM pragma_user_version";
        check("raft.db.txt", &dump(&cluster.scheduler_dir(0).join("raft.db"), &[format, tables])?)?;
        let metastore = files(cluster.executor_dir(0))?.into_iter().find(|file| file.ends_with("partition.db"));
        let settings = "SELECT key || ' ' || value FROM settings WHERE key NOT LIKE 'partition%' ORDER BY key";
        check("metastore.txt", &dump(&metastore.context("no partition was stored")?, &[settings, tables])?)?;
        cluster.stop().await
    });
}

#[test]
fn handles_are_the_same_bytes() -> anyhow::Result<()> {
    let released = b"ancho/statement/1\0\x0a\x08SELECT 1";
    let plain = StatementHandle::plain("SELECT 1".into(), StatementKind::Query);
    ensure!(StatementHandle::decode_for("", released)? == plain);

    let rows = RecordBatch::try_from_iter([("$1", Arc::new(Int64Array::from(vec![7])) as ArrayRef)])?;
    let full = StatementHandle {
        sql: "DELETE FROM t WHERE k = $1".into(),
        kind: StatementKind::Update,
        wanted: rows.schema(),
        parameters: Some(rows),
        changed: Some(1),
        transaction: Some("x".into()),
    };
    check(
        "handles.txt",
        &format!("{}\n{}\n", to_hex(&plain.encode_for("", 1 << 20)?), to_hex(&full.encode_for("", 1 << 20)?)),
    )
}
