//! Parameter types, the forms of values, and `COPY` on the PostgreSQL port. Expected values are PostgreSQL's.
use std::pin::pin;

use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};
use anyhow::Result;
use bytes::Bytes;
use futures::{SinkExt, TryStreamExt};
use tokio_postgres::{Client, error::ErrorPosition, types::Type};

use super::harness::{connect, rows};

const COLUMNS: &str = "(k INT NOT NULL, s TEXT, n DECIMAL(50,3), f FLOAT8, z TIMESTAMPTZ(6), a TEXT[], u UUID)";
const ROWS: &str = "1\ta\\tb\\\\,\"\t-0.001\t1e+15\t0044-03-15 10:00:00.5+00 BC\t{\"a b\",NULL}\t\
    a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11\n2\t\t\\N\tNaN\t\\N\t{}\t\\N\n";

pub(super) async fn copy_in(client: &Client, sql: &str, data: &[u8]) -> Result<u64, tokio_postgres::Error> {
    let mut sink = pin!(client.copy_in::<_, Bytes>(sql).await?);
    for chunk in data.chunks(1 << 20) {
        sink.send(Bytes::copy_from_slice(chunk)).await?;
    }
    sink.finish().await
}

pub(super) async fn copy_out(client: &Client, sql: &str) -> Result<Vec<u8>> {
    Ok(client.copy_out(sql).await?.try_collect::<Vec<Bytes>>().await?.concat())
}

async fn every_format_keeps_the_values(client: &Client) -> Result<()> {
    assert_eq!(copy_in(client, "COPY t FROM STDIN", ROWS.as_bytes()).await?, 2);
    for format in ["text", "csv", "binary"] {
        let data = copy_out(client, &format!("COPY t TO STDOUT (FORMAT {format})")).await?;
        client.batch_execute("DELETE FROM t").await?;
        assert_eq!(copy_in(client, &format!("COPY t FROM STDIN (FORMAT {format})"), &data).await?, 2);
        let text = copy_out(client, "COPY (SELECT * FROM t ORDER BY k) TO STDOUT").await?;
        assert_eq!(String::from_utf8(text)?, ROWS, "{format}");
    }
    Ok(())
}

async fn a_failed_copy_writes_nothing(client: &Client) -> Result<()> {
    // More than one batch is written before the bad row comes.
    let good = format!("1\t{}\n", "x".repeat(1000)).repeat(3000);
    for (bad, state, place) in [
        ("x\ty\n".to_owned(), "22P02", "line 3001, column k"),
        ("\\N\ty\n".to_owned(), "23502", "line 3001, column k"),
        ("1\n".to_owned(), "22P04", "line 3001: column s"),
        ("\\.\n1\ty\n".to_owned(), "22P04", "after the mark"),
        ("x".repeat(65 << 20), "54000", "line 3001"),
    ] {
        let error = copy_in(client, "COPY t (k, s) FROM STDIN", format!("{good}{bad}").as_bytes()).await.unwrap_err();
        let error = error.as_db_error().unwrap();
        assert!(error.code().code() == state && error.message().contains(place), "{error:?}");
    }
    let mut abandoned = Box::pin(client.copy_in::<_, Bytes>("COPY t (k, s) FROM STDIN").await?);
    abandoned.send(Bytes::from(good)).await?;
    drop(abandoned);
    assert_eq!(rows(client, "SELECT count(*) FROM t").await?, ["2"]);
    Ok(())
}

/// `^` stands before the position.
async fn errors_of_copy_have_their_position(client: &Client) {
    for marked in [
        "COPY t (k, ^nope) FROM STDIN",
        "COPY t (k, s,\n  ^k) FROM STDIN",
        "COPY t (k, ^nope, nope) TO STDOUT",
        "COPY ^nope TO STDOUT",
        "COPY t FROM STDIN (FORMAT csv, ^nope 1)",
        "COPY t\nFROM STDIN (HEADER, ^HEADER)",
        "COPY t FROM STDIN (FORMAT csv ^]",
        "COPY t FROM STDIN ^WHERE k > 1",
        "COPY t TO STDOUT CSV ^DELIMITER ';;'",
        "COPY (SELECT 'é' AS k) TO STDOUT (FORMAT csv, ^FORCE_QUOTE (nope))",
    ] {
        let error = client.batch_execute(&marked.replace('^', "")).await.unwrap_err();
        let expected = marked.chars().position(|own| own == '^').map(|at| ErrorPosition::Original(at as u32 + 1));
        assert_eq!(error.as_db_error().unwrap().position(), expected.as_ref(), "{marked}: {error:?}");
    }
}

async fn parameters_have_types(client: &Client) -> Result<()> {
    let inferred = client.prepare("SELECT $1::int2 FROM t WHERE k = ANY($2) OR u = $3 LIMIT $4").await?;
    assert_eq!(inferred.params(), [Type::INT2, Type::INT4_ARRAY, Type::UUID, Type::INT8]);
    let declared =
        client.prepare_typed("SELECT $1, k / $2 FROM t WHERE k = $3", &[Type::BOOL, Type::FLOAT8, Type::INT8]).await?;
    let row = client.query_one(&declared, &[&true, &2.0_f64, &1_i64]).await?;
    assert_eq!((row.get::<_, bool>(0), row.get::<_, f64>(1)), (true, 0.5));
    Ok(())
}

#[test]
fn values_travel_in_both_directions() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let client = connect(&cluster.postgres_url()).await?;
        client.batch_execute(&format!("CREATE TABLE t {COLUMNS}")).await?;
        every_format_keeps_the_values(&client).await?;
        a_failed_copy_writes_nothing(&client).await?;
        errors_of_copy_have_their_position(&client).await;
        parameters_have_types(&client).await?;
        cluster.stop().await
    });
}

mod full {
    use ancho_integration::run;

    use crate::postgres::harness::compare_client;

    #[test]
    fn edge_values() {
        run(compare_client("edge_values"));
    }

    #[test]
    fn parameter_types() {
        run(compare_client("parameter_types"));
    }

    #[test]
    fn copy_forms() {
        run(compare_client("copy_forms"));
    }

    #[test]
    fn asyncpg_client() {
        run(compare_client("asyncpg_client"));
    }

    #[test]
    fn pgbench() {
        run(compare_client("pgbench"));
    }
}
