//! The connector by itself: refusals, names, filters, snapshots, TLS and passwords.
mod aggregates;
mod mapping;

use std::{sync::Arc, time::Duration};

use ancho_core::{
    error::{ErrorKind, Result},
    source::{
        Secret,
        remote::{Remote, RemoteKind},
    },
};
use ancho_integration::{
    postgres::{Options, Postgres},
    run, wait_until,
};
use ancho_sources::table::{ScanRequest, SourceTableRef};
use anyhow::{Context, ensure};
use arrow::array::RecordBatch;
use bytes::Bytes;
use datafusion::{
    common::DFSchema,
    logical_expr::{Expr, TableProviderFilterPushDown as Pushdown},
    optimizer::simplify_expressions::{ExprSimplifier, SimplifyContext},
    prelude::SessionContext,
};
use futures::TryStreamExt;

use super::texts;

fn remote(postgres: &Postgres, table: &str, more: &[(&str, &str)]) -> Remote {
    let port = postgres.port().to_string();
    let common =
        [("pg_host", "127.0.0.1"), ("pg_port", port.as_str()), ("pg_db", "postgres"), ("pg_sslmode", "disable")];
    let params = common.iter().chain(more).map(|(key, value)| ((*key).to_owned(), Secret::new(*value))).collect();
    Remote { kind: RemoteKind::Postgres, from: format!("postgres:{table}"), params }
}

/// An open table, whose scans return all columns.
pub(crate) struct Source {
    remote: Remote,
    pub(crate) table: SourceTableRef,
}

impl Source {
    pub(crate) async fn open(remote: Remote) -> Result<Self> {
        Ok(Self { table: ancho_sources::open(&remote).await?, remote })
    }

    pub(crate) async fn splits(&self, filters: &[Expr], limit: Option<usize>) -> Result<Vec<Bytes>> {
        let projection: Vec<usize> = (0..self.table.schema().fields().len()).collect();
        self.table.splits(ScanRequest { projection: &projection, filters, limit, parallelism: 4 }).await
    }

    pub(crate) async fn read(&self, splits: Vec<Bytes>) -> Result<Vec<RecordBatch>> {
        let read = |split| async move {
            ancho_sources::read(&self.remote, split, self.table.schema(), 1000).await?.try_collect::<Vec<_>>().await
        };
        Ok(futures::future::try_join_all(splits.into_iter().map(read)).await?.concat())
    }

    pub(crate) async fn scan(&self, filters: &[Expr]) -> Result<Vec<RecordBatch>> {
        self.read(self.splits(filters, None).await?).await
    }

    /// A condition in the form that the planner gives it.
    pub(crate) fn filter(&self, sql: &str) -> anyhow::Result<Expr> {
        let schema = DFSchema::try_from(self.table.schema())?;
        let simplifier = ExprSimplifier::new(SimplifyContext::builder().with_schema(Arc::new(schema.clone())).build());
        let parsed = SessionContext::new().parse_sql_expr(sql, &schema)?;
        Ok(simplifier.simplify(simplifier.coerce(parsed, &schema)?)?)
    }
}

pub(crate) async fn scan(remote: Remote) -> Result<Vec<RecordBatch>> {
    Source::open(remote).await?.scan(&[]).await
}

#[test]
fn all_kinds_of_relations_are_read_and_inexact_values_are_refused_by_column() {
    run(async {
        let postgres = Postgres::start().await?;
        postgres
            .execute(
                r#"CREATE SCHEMA "a.B"; CREATE TABLE "a.B"."x""; --" ("it's ""$1"" \" int, b int, p point, PRIMARY KEY (b, "it's ""$1"" \"));
                   INSERT INTO "a.B"."x""; --" VALUES (7, 8, NULL), (9, 10, NULL);
                   CREATE VIEW plain AS SELECT b FROM "a.B"."x""; --";
                   CREATE MATERIALIZED VIEW stored AS SELECT * FROM plain; CREATE SEQUENCE counter;
                   CREATE VIEW nothing AS SELECT p FROM "a.B"."x""; --""#,
            )
            .await?;
        let odd = Source::open(remote(&postgres, r#""a.B"."x""; --""#, &[])).await?;
        ensure!(odd.table.primary_key() == ["b", r#"it's "$1" \"#]);
        let unsupported = odd.table.unsupported_columns();
        ensure!(matches!(&unsupported[..], [column] if column.name == "p" && column.source_type == "point"));
        ensure!(texts(&odd.scan(&[odd.filter(r#""it's ""$1"" \" = 9"#)?]).await?, 1)? == ["10"]);
        ensure!(texts(&odd.read(odd.splits(&[], Some(1)).await?).await?, 0)? == ["7"]);
        for view in ["PLAIN", "public.stored"] {
            ensure!(texts(&scan(remote(&postgres, view, &[])).await?, 0)? == ["8", "10"], "{view}");
        }
        ensure!(scan(remote(&postgres, "nothing", &[])).await?[0].num_rows() == 2, "rows without columns");
        for (name, kind) in
            [("missing", ErrorKind::NotFound), ("no.table", ErrorKind::NotFound), ("counter", ErrorKind::Invalid)]
        {
            let error = scan(remote(&postgres, name, &[])).await.err().context(name)?;
            ensure!(error.kind == kind, "{error}");
        }

        for (at, (value, cause)) in [
            ("'NaN'::numeric(5,2)", "NaN"),
            ("1e-25::numeric", "decimal places"),
            ("1e52::numeric", "digits"),
            ("'infinity'::date", "infinite"),
            ("'-infinity'::timestamptz", "infinite"),
            ("'294276-01-01'::timestamp", "year"),
            ("'24:00'::time", "24:00"),
            ("'{{1},{2}}'::int[]", "dimensions"),
            ("'[0:0]={1}'::int[]", "first index"),
        ]
        .into_iter()
        .enumerate()
        {
            postgres.execute(&format!("CREATE VIEW v{at} AS SELECT {value} AS odd")).await?;
            let error = scan(remote(&postgres, &format!("v{at}"), &[])).await.err().context(value)?;
            ensure!(error.kind == ErrorKind::OutOfRange, "{error}");
            ensure!(error.message.contains("`odd`") && error.message.contains(cause), "{error}");
        }
        Ok(())
    });
}

#[test]
fn pushed_filters_keep_the_rows_that_ancho_keeps() {
    run(async {
        let postgres = Postgres::start().await?;
        postgres
            .execute(
                r"CREATE COLLATION loose (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
                  CREATE TYPE mood AS ENUM ('sad', 'happy');
                  CREATE TABLE t (id int2, s text COLLATE loose, c char(3), m mood, f float4, d numeric(5,2), u uuid, day date, at timestamptz, ok bool);
                  INSERT INTO t VALUES
                    (1, 'a', 'a', 'sad', 0.1, -0.05, 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380aff', '2026-01-01', '2026-01-01 00:00+00', true),
                    (2, 'A', 'abc', 'happy', 'NaN', 1, '00000000-0000-0000-0000-000000000000', '2026-01-02', '2026-01-01 00:00:00.000001+00', false),
                    (3, 'B''; \', '', 'sad', '-0', 999.99, NULL, '0044-03-15 BC', '2026-01-01 00:00+01', NULL);
                  INSERT INTO t VALUES (4);
                  ALTER DATABASE postgres SET timezone = 'Asia/Tokyo'; ALTER DATABASE postgres SET datestyle = 'SQL, DMY';
                  ALTER DATABASE postgres SET standard_conforming_strings = off",
            )
            .await?;
        let source = Source::open(remote(&postgres, "t", &[])).await?;
        let all = source.scan(&[]).await?;
        for (sql, expected) in [
            ("id < 100000 AND id NOT IN (1, 5, 6, 7)", Pushdown::Exact),
            ("s = 'a'", Pushdown::Exact),
            ("s < 'a'", Pushdown::Exact),
            (r"s = 'B''; \'", Pushdown::Exact),
            ("s <> '\0'", Pushdown::Unsupported),
            ("c = 'a'", Pushdown::Inexact),
            ("c <> 'a'", Pushdown::Unsupported),
            ("m < 'sad' OR m = 'unknown'", Pushdown::Exact),
            ("f > 0.1", Pushdown::Inexact),
            ("f < 0.0", Pushdown::Unsupported),
            ("d <= CAST(-0.05 AS DECIMAL(9, 3))", Pushdown::Exact),
            ("u > '9fffffff-0000-0000-0000-000000000000'", Pushdown::Exact),
            ("u = 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380AFF'", Pushdown::Unsupported),
            ("day < DATE '2026-01-02'", Pushdown::Exact),
            ("\"at\" >= '2026-01-01T00:00:00Z'", Pushdown::Exact),
            ("NOT ok OR s IS NULL", Pushdown::Exact),
            ("id > 1 AND length(s) = 1", Pushdown::Inexact),
        ] {
            let filter = source.filter(sql)?;
            ensure!(source.table.pushdown(&filter) == expected, "{sql} as {filter}");
            let kept = SessionContext::new().read_batches(all.clone())?.filter(filter.clone())?.collect().await?;
            let (kept, sent) = (texts(&kept, 0)?, texts(&source.scan(&[filter]).await?, 0)?);
            ensure!(kept.iter().all(|id| sent.contains(id)), "{sql}: {sent:?} lacks some of {kept:?}");
            ensure!(expected != Pushdown::Exact || sent == kept, "{sql}: {sent:?} is not {kept:?}");
        }
        Ok(())
    });
}

#[test]
fn splits_share_one_snapshot_whatever_is_written() {
    run(async {
        let mut postgres = Postgres::start().await?;
        postgres
            .execute(
                "CREATE TABLE t (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
                 CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (20000) WITH (fillfactor = 10, autovacuum_enabled = off);
                 CREATE TABLE high PARTITION OF t DEFAULT WITH (fillfactor = 10, autovacuum_enabled = off);
                 INSERT INTO t SELECT g, 1 FROM generate_series(1, 100000) g; ANALYZE t;
                 ALTER DATABASE postgres SET idle_in_transaction_session_timeout = '50ms'",
            )
            .await?;
        for (name, rows, count) in [("t", 100_000, 4), ("high", 80_001, 3)] {
            let source = Source::open(remote(&postgres, name, &[])).await?;
            let stored = postgres.rows(&format!("SELECT sum(id), sum(n) FROM {name}")).await?;
            ensure!(source.table.estimated_rows() == Some(rows));
            let splits = source.splits(&[], None).await?;
            ensure!(splits.len() >= count, "{} splits of {name}", splits.len());
            ensure!(
                source.splits(&[source.filter("id > 99990")?], None).await?.len() == 1,
                "an index scan is not split"
            );
            // The sleep outlasts the server's limit on idle transactions.
            postgres.execute("UPDATE t SET n = n + 1 WHERE id % 50 = 0; SELECT pg_sleep(0.1)").await?;
            let writes = postgres.execute("UPDATE t SET n = n + 1 WHERE id % 7 = 0");
            let (batches, written) = tokio::join!(source.read(splits), writes);
            let (batches, ()) = (batches?, written?);
            for (column, sum) in stored[0].iter().enumerate() {
                let values = texts(&batches, column)?;
                let found: i64 = values.iter().filter_map(|value| value.parse::<i64>().ok()).sum();
                ensure!(values.len() as u64 == rows && Some(found.to_string()) == *sum, "{name}: {found}, not {sum:?}");
            }
        }
        for key in ["connection_pool_size", "pg_connection_pool_size"] {
            let few = Source::open(remote(&postgres, "t", &[(key, "2")])).await?;
            ensure!(few.splits(&[], None).await?.len() == 2, "{key}");
        }

        // A table that is reloaded while it is being opened does not appear empty.
        let writer = postgres.connect().await?;
        writer
            .batch_execute(
                "SET idle_in_transaction_session_timeout = 0; BEGIN; TRUNCATE t; INSERT INTO t VALUES (5, 5)",
            )
            .await?;
        let opening = tokio::spawn(Source::open(remote(&postgres, "t", &[])));
        let server = &postgres;
        wait_until("a reader waits for the lock", Duration::from_secs(60), || async move {
            Ok(server.rows("SELECT 1 FROM pg_locks WHERE NOT granted").await?.pop())
        })
        .await?;
        writer.batch_execute("COMMIT").await?;
        let source = opening.await??;
        ensure!(texts(&source.scan(&[]).await?, 0)? == ["5"]);

        postgres.kill();
        ensure!(source.scan(&[]).await.is_err_and(|error| error.kind == ErrorKind::Unavailable), "the server is down");
        postgres.restart().await?;
        ensure!(
            source.scan(&[]).await.is_err_and(|error| error.kind == ErrorKind::Unavailable),
            "the snapshot is gone"
        );
        Ok(())
    });
}

#[test]
fn certificates_and_passwords_are_checked() {
    run(async {
        let secure = Postgres::start_with(Options { password: Some("it's right".to_owned()), tls: true }).await?;
        let plain = Postgres::start().await?;
        for postgres in [&secure, &plain] {
            postgres.execute("CREATE VIEW own AS SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()").await?;
        }
        let root = secure.root_certificate().display().to_string();
        // Whether the connection is encrypted; `None` if it is refused.
        for (postgres, host, mode, root, expected) in [
            (&secure, "127.0.0.1", "disable", "", Some("false")),
            (&secure, "127.0.0.1", "prefer", "", Some("true")),
            (&secure, "127.0.0.1", "require", "", Some("true")),
            (&secure, "127.0.0.1", "verify-ca", "", None),
            (&secure, "127.0.0.1", "verify-ca", root.as_str(), Some("true")),
            (&secure, "127.0.0.1", "verify-full", root.as_str(), None),
            (&secure, "localhost", "verify-full", root.as_str(), Some("true")),
            (&plain, "127.0.0.1", "prefer", "", Some("false")),
            (&plain, "127.0.0.1", "require", "", None),
        ] {
            let params = [("pg_host", host), ("pg_sslmode", mode), ("pg_sslrootcert", root)];
            match (scan(remote(postgres, "own", &params)).await, expected) {
                (Ok(batches), Some(encrypted)) => ensure!(texts(&batches, 0)? == [encrypted], "{params:?}"),
                (Err(error), None) => {
                    ensure!(error.kind == ErrorKind::Invalid && error.message.contains("pg_sslmode"), "{error}");
                }
                (outcome, _) => anyhow::bail!("{params:?}: {outcome:?}"),
            }
        }

        let user = ("pg_user", Postgres::PASSWORD_USER);
        scan(remote(&secure, "own", &[user, ("pg_pass", "it's right"), ("pg_sslmode", "require")])).await?;
        for (params, cause) in [(&[user, ("pg_pass", "hunter2")][..], "28P01"), (&[user][..], "pg_pass")] {
            let error = scan(remote(&secure, "own", params)).await.err().context(cause)?;
            ensure!(error.kind == ErrorKind::Invalid && error.message.contains(cause), "{error}");
            ensure!(!error.message.contains("hunter2"), "{error}");
        }
        Ok(())
    });
}
