//! The setting `dialect`: PostgreSQL's answers where it is set, and the released ones elsewhere.
use std::collections::HashMap;

use ancho_core::{calendar::precision::Precision, dialect::Declared};
use ancho_integration::{
    client::{Client as Flight, first_column},
    cluster::in_process::ClusterBuilder,
    postgres::Postgres,
    run, turns,
};
use anyhow::Result;
use arrow::datatypes::{DataType, Field, TimeUnit};
use futures::future::join_all;
use tokio_postgres::Client;

use super::{
    harness::{connect, rows, sqlstate},
    mistakes,
};

/// The names and types of the columns with the rows, or the SQLSTATE with the message.
async fn answer(client: &Client, sql: &str) -> (String, String) {
    let answered = async {
        let prepared = client.prepare(sql).await?;
        let columns =
            Vec::from_iter(prepared.columns().iter().map(|column| format!("{} {}", column.name(), column.type_())));
        Ok::<_, tokio_postgres::Error>(format!("{columns:?} {:?}", rows(client, sql).await?))
    };
    match answered.await {
        Ok(answer) => (answer, String::new()),
        Err(error) => (format!("{:?}", error.code()), format!("{error:?}")),
    }
}

pub(super) async fn assert_same_answers(ancho: &Client, oracle: &Client, script: &str) {
    let mut differences = Vec::new();
    for sql in script.lines().filter(|line| !line.starts_with("--")) {
        let ((found, cause), (expected, _)) = (answer(ancho, sql).await, answer(oracle, sql).await);
        if found != expected {
            differences.push(format!("{sql}\n  expected {expected}\n     found {found} {cause}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn values_types_names_and_sqlstates_are_those_of_postgresql() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, postgres) = tokio::try_join!(ClusterBuilder::default().start(), Postgres::start())?;
        let (ancho, oracle) = (connect(&cluster.postgres_url()).await?, postgres.connect().await?);
        oracle.batch_execute("SET timezone = 'UTC'").await?;
        let statements =
            concat!(include_str!("dialect.sql"), include_str!("dialect_forms.sql"), include_str!("intervals.sql"));
        assert_same_answers(&ancho, &oracle, statements).await;
        for sql in [
            r"SELECT 'aa' ~ '(a)\1'",
            "SELECT 'a' ~ '(?=a)'",
            "SELECT 'a' ~ 'a{1,1}?'",
            "UPDATE cells SET a[0] = 1",
            "SELECT INTERVAL(0) '1.5 s'",
            "CREATE TABLE spans (i INTERVAL[])",
            "CREATE TABLE spans (i INTERVAL(3))",
            "SELECT k AS a, k AS b FROM docs GROUP BY a, ROLLUP (b)",
            "SELECT rank(a) WITHIN GROUP (ORDER BY b) FROM links GROUP BY ROLLUP (a)",
            "SELECT sum(a) OVER (ORDER BY a ROWS (SELECT 1) PRECEDING) FROM links",
        ] {
            assert_eq!(sqlstate(&ancho, sql).await, "0A000", "{sql}");
        }
        // Views and tables keep a row as the struct that earlier releases stored.
        for (kind, name) in [("VIEW", "row_view"), ("TABLE", "row_table")] {
            ancho.batch_execute(&format!("CREATE {kind} {name} AS SELECT r FROM (SELECT ROW(1, 2) AS r) q")).await?;
            let row = ancho.query_one(&format!("SELECT r.c0, (r).f2 FROM {name}"), &[]).await?;
            assert_eq!((row.get::<_, i64>(0), row.get::<_, i64>(1)), (1, 2), "{kind}");
        }
        cluster.stop().await
    });
}

async fn value(client: &Flight, sql: &str) -> Result<String> {
    Ok(first_column(&client.query(sql).await?)?.join(","))
}

#[test]
fn plans_and_stored_definitions_keep_their_dialect() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let (flight, port) = (Flight::new(&cluster.flight_url())?, connect(&cluster.postgres_url()).await?);
        // Each dialect defines a table and a view, and both write and read them. They round a tie of doubles differently.
        for dialect in ["postgresql", "ancho"] {
            flight.update(&format!("SET dialect = '{dialect}'")).await?;
            let columns = "n DECIMAL(4,1), d INT DEFAULT 5 - round(2.5::float8), \
                g INT GENERATED ALWAYS AS (round(n::float8 + 1)) STORED, CHECK (round(n::float8) <> 9)";
            flight.update(&format!("CREATE TABLE {dialect}_t ({columns})")).await?;
            let query = format!(
                "SELECT round(8.5::float8)::int AS int4, round(n::float8 + 1)::int AS n, d, g FROM {dialect}_t"
            );
            flight.update(&format!("CREATE VIEW {dialect}_t_view AS {query}")).await?;
        }
        for sql in include_str!("../../../fixtures/dialect/definitions.sql").lines() {
            flight.update(sql).await?;
        }
        for (table, row, refused) in [("ancho_t", "9323", 8.5), ("postgresql_t", "8232", 9.4), ("stored", "8232", 8.5)]
        {
            for insert in ["(n) VALUES (1.5)", "(n, d) VALUES (1.5, DEFAULT)"] {
                flight.update(&format!("INSERT INTO {table} {insert}")).await?;
                port.batch_execute(&format!("INSERT INTO {table} {insert}")).await?;
            }
            let read = format!("SELECT DISTINCT concat(int4, n, d, g) FROM {table}_view");
            assert_eq!([value(&flight, &read).await?, rows(&port, &read).await?.concat()], [row; 2], "{table}");
            assert_eq!(sqlstate(&port, &format!("INSERT INTO {table} (n) VALUES ({refused})")).await, "23514");
        }
        port.batch_execute("CREATE TABLE copied (LIKE ancho_t INCLUDING ALL)").await?;
        assert_eq!(rows(&port, "INSERT INTO copied (n) VALUES (7.5) RETURNING d, g").await?, ["2|9"]);
        // One text, as a template and as a cached plan.
        for sql in ["SELECT round(2.5::float8)::int", "SELECT DISTINCT round(n::float8 + 1)::int FROM ancho_t"] {
            for (dialect, expected) in [("ancho", "3"), ("postgresql", "2"), ("ancho", "3")] {
                flight.update(&format!("SET dialect = '{dialect}'")).await?;
                assert_eq!(value(&flight, sql).await?, expected, "{dialect}: {sql}");
            }
        }
        for (sql, expected) in [
            ("SELECT DISTINCT d FROM (SELECT d::text FROM ancho_t) q", "2"),
            ("WITH q AS (SELECT sum(d) FROM ancho_t) SELECT sum FROM q", "8"),
            ("SELECT count(*) FROM ancho_t GROUP BY d ORDER BY count", "4"),
        ] {
            assert_eq!(value(&flight, sql).await?, expected, "{sql}");
        }
        cluster.stop().await
    });
}

#[test]
fn one_of_concurrent_inserts_of_a_key_succeeds() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let mut clients = Vec::new();
        for setting in ["on", "on", "on", "off", "off"] {
            let client = connect(&cluster.postgres_url()).await?;
            client.batch_execute(&format!("SET short_paths = {setting}")).await?;
            clients.push(client);
        }
        let flight = Flight::new(&cluster.flight_url())?;
        flight.update("CREATE TABLE t (k INT PRIMARY KEY, v INT)").await?;
        for key in 1..=8 {
            let inserts =
                Vec::from_iter((0..clients.len()).map(|client| format!("INSERT INTO t VALUES ({key}, {client})")));
            let racing = join_all(clients.iter().zip(&inserts).map(|(client, sql)| sqlstate(client, sql)));
            // It may share their commit, and must not fail with them.
            let neighbor = format!("INSERT INTO t VALUES (-{key}, {key})");
            let (states, inserted) = tokio::join!(racing, flight.update(&neighbor));
            inserted?;
            let winners = Vec::from_iter((0..states.len()).filter(|client| states[*client] != "23505"));
            assert!(matches!(winners[..], [only] if states[only] == "00000"), "{states:?}");
            let stored = value(&flight, &format!("SELECT v FROM t WHERE k IN (-{key}, {key}) ORDER BY k")).await?;
            assert_eq!(stored, format!("{key},{}", winners[0]));
        }
        cluster.stop().await
    });
}

mod full {
    use super::*;
    use crate::python::python;

    #[test]
    fn everyday_mistakes_get_the_errors_of_postgresql() {
        run(async {
            let _turn = turns::shared().await?;
            let (cluster, postgres) = tokio::try_join!(ClusterBuilder::default().start(), Postgres::start())?;
            let (ancho, oracle) = (connect(&cluster.postgres_url()).await?, postgres.connect().await?);
            let differences = mistakes::differences(&ancho, &oracle).await;
            assert!(differences.is_empty(), "{}", differences.join("\n"));
            mistakes::check_flight(&Flight::new(&cluster.flight_url())?).await?;
            cluster.stop().await
        });
    }

    #[test]
    fn generated_statements_get_the_answers_of_postgresql() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().start().await?;
            python(&["generator.postgresql", "--url", cluster.postgres_url().as_str(), "--statements", "200"]).await?;
            cluster.stop().await
        });
    }
}

#[test]
fn stored_column_metadata_keeps_its_type() {
    let stored: HashMap<String, HashMap<String, String>> =
        serde_json::from_str(include_str!("../../../fixtures/dialect/column_metadata.json")).unwrap();
    for declared in [Declared::Char(Some(3)), Declared::Jsonb, Declared::VarChar(None), Declared::VarChar(Some(5))] {
        let plain = Field::new("c", DataType::Utf8View, true);
        let column = plain.clone().with_metadata(stored[&declared.to_string()].clone());
        assert_eq!(Declared::of(&column), Some(declared));
        assert_eq!(declared.mark(plain), column);
    }
}

#[test]
fn stored_column_metadata_keeps_its_precision() {
    let stored: HashMap<String, HashMap<String, String>> =
        serde_json::from_str(include_str!("../../../fixtures/dialect/precision_metadata.json")).unwrap();
    for (name, data_type) in [
        ("TIME(0)", DataType::Time64(TimeUnit::Nanosecond)),
        ("TIMESTAMP(2)", DataType::Timestamp(TimeUnit::Microsecond, None)),
        ("TIMESTAMP(5) WITH TIME ZONE", DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()))),
    ] {
        let plain = Field::new("c", data_type, true);
        let column = plain.clone().with_metadata(stored[name].clone());
        let precision = Precision::of(&column).unwrap();
        assert_eq!(precision.to_string(), name);
        assert_eq!(precision.mark(plain), column);
    }
}
