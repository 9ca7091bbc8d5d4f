//! The ways to rows that only the PostgreSQL port has.
use ancho_integration::run;
use anyhow::{Context, Result};
use bytes::Bytes;
use futures::{SinkExt, TryStreamExt};
use tokio_postgres::{Client, Error};

use super::{Guarded, Port, column, expect};

#[test]
fn prepared_statements_portals_and_copy_need_their_privileges() {
    run(async {
        let cluster = Guarded::start(Port::Postgres).await?;
        cluster.admin.update("CREATE TABLE keyed (k INT PRIMARY KEY, v TEXT)").await?;
        cluster.admin.update("INSERT INTO keyed VALUES (1, 'hidden')").await?;
        writing_shows_and_replaces_nothing(&cluster).await?;
        a_revoke_reaches_what_was_prepared(&cluster).await?;
        cluster.stop().await;
        Ok(())
    });
}

fn state<T>(outcome: Result<T, Error>) -> String {
    outcome.err().map_or_else(|| "00000".to_owned(), |error| error.code().map_or("", |state| state.code()).to_owned())
}

async fn copy_in(client: &Client, table: &str, rows: &'static str) -> Result<u64, Error> {
    let mut sink = Box::pin(client.copy_in::<str, Bytes>(&format!("COPY {table} FROM STDIN")).await?);
    sink.send(Bytes::from(rows)).await?;
    sink.as_mut().finish().await
}

async fn writing_shows_and_replaces_nothing(cluster: &Guarded) -> Result<()> {
    let ida = cluster.user("ida", &["INSERT ON keyed"]).await?;
    let denied = [
        "COPY keyed TO STDOUT",
        "COPY private (v) TO STDOUT (FORMAT binary)",
        "INSERT INTO keyed VALUES (1, 'x') ON CONFLICT (k) DO UPDATE SET v = 'x'",
        "INSERT OR REPLACE INTO keyed VALUES (1, 'x')",
    ];
    expect(&ida, &["INSERT INTO keyed VALUES (2, 'new')"], &denied).await?;
    let duplicate = ida.update("INSERT INTO keyed VALUES (1, 'x')").await.unwrap_err();
    assert!(duplicate.sqlstate == "23505" && !duplicate.to_string().contains("hidden"), "{duplicate}");
    let client = ida.postgres.as_ref().context("no connection")?;
    assert_eq!(copy_in(client, "keyed", "3\tcopied\n").await?, 1);
    assert_eq!(state(copy_in(client, "keyed", "1\tx\n").await), "23505");
    let inside = ida.begin().await?;
    assert_eq!(inside.update("INSERT INTO keyed VALUES (1, 'x')").await.unwrap_err().sqlstate, "23505");
    inside.roll_back().await?;
    // With the option, the same statement would replace the row.
    let insert = client.prepare("INSERT INTO keyed VALUES ($1, 'x')").await?;
    assert_eq!(state(client.execute(&insert, &[&1_i32]).await), "23505");
    cluster.admin.update("ALTER TABLE keyed SET (on_conflict = 'replace')").await?;
    assert_eq!(state(client.execute(&insert, &[&1_i32]).await), "42501");
    // The error does not tell which columns there are.
    assert_eq!(ida.query("COPY private (missing) FROM STDIN").await.unwrap_err().sqlstate, "42501");
    assert_eq!(column(&cluster.admin, "SELECT v FROM keyed ORDER BY k").await?, ["hidden", "new", "copied"]);
    Ok(())
}

async fn a_revoke_reaches_what_was_prepared(cluster: &Guarded) -> Result<()> {
    cluster.admin.update("CREATE TABLE plain (k INT PRIMARY KEY)").await?;
    let ann = cluster.user("ann", &["SELECT, INSERT, DELETE ON plain"]).await?;
    let client = ann.postgres.as_ref().context("no connection")?;
    let mut prepared = Vec::new();
    for sql in [
        "INSERT INTO plain VALUES ($1)",
        "SELECT k FROM plain WHERE k = $1",
        "SELECT count(*) FROM plain WHERE k > $1",
        "DELETE FROM plain WHERE k = $1",
    ] {
        let statement = client.prepare(sql).await?;
        // Later runs use a cached plan or a short path.
        for k in 0..3_i32 {
            client.execute(&statement, &[&k]).await?;
        }
        prepared.push((sql, statement));
    }
    let copy = client.prepare("COPY plain TO STDOUT").await?;
    client.copy_out(&copy).await?.try_collect::<Vec<_>>().await?;
    expect(&ann, &["PREPARE p AS SELECT k FROM plain", "EXECUTE p"], &[]).await?;
    let mut other = ann.begin().await?.postgres.context("no connection")?;
    let transaction = other.transaction().await?;
    let portal = transaction.bind("SELECT k FROM plain", &[]).await?;

    cluster.admin.update("REVOKE ALL ON plain FROM ann").await?;
    for (sql, statement) in &prepared {
        assert_eq!(state(client.execute(statement, &[&9_i32]).await), "42501", "{sql}");
    }
    assert_eq!(state(client.copy_out(&copy).await), "42501");
    assert_eq!(state(transaction.query_portal(&portal, 1).await), "42501");
    expect(&ann, &[], &["EXECUTE p", "SELECT k FROM plain WHERE k = 1"]).await
}
