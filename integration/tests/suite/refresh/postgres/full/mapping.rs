//! Plain `numeric`, declared types, and the types and values that Ancho lacks.
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns};
use anyhow::ensure;
use arrow::datatypes::DataType;

use crate::refresh::writes::{BACK, THROUGH, converged, here, spec, there};

const CHANGES: &str = "refresh_mode: changes";

/// Applies a spec, and checks that the reply has all these words.
async fn apply(client: &Client, spec: &str, words: &[&str]) -> anyhow::Result<()> {
    let reply = String::from_utf8(client.action("ancho.apply", spec.to_owned()).await?.to_vec())?;
    ensure!(words.iter().all(|word| reply.contains(word)), "{reply} lacks one of {words:?}");
    Ok(())
}

async fn expect(client: &Client, sql: &str, rows: &[&str]) -> anyhow::Result<()> {
    let found = here(client, sql).await?;
    ensure!(found == rows, "{sql}: {found:?}, not {rows:?}");
    Ok(())
}

async fn types(client: &Client, sql: &str) -> anyhow::Result<Vec<DataType>> {
    Ok(client.query(sql).await?.batches[0].columns().iter().map(|column| column.data_type().clone()).collect())
}

fn with_param(spec: &str, param: &str) -> String {
    spec.replace("pg_host", &format!("{param}, pg_host"))
}

#[test]
fn plain_numeric_computes_as_in_the_source_and_existing_datasets_keep_their_types() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        postgres
            .execute(
                "CREATE TABLE t (id int PRIMARY KEY, q numeric, price numeric, tax numeric, share numeric); \
                 INSERT INTO t VALUES (1, 100, 199.99, 1.19, 1.0/3 * (2.0/7)), (2, 3000000, -0.07, 1.075, 1.0/3); \
                 CREATE TABLE old (id int PRIMARY KEY, n numeric, took interval); INSERT INTO old VALUES (1, 1, '9h')",
            )
            .await?;
        apply(&client, &spec(&postgres, "t", ("", CHANGES), ""), &["created", "`share` are rounded to 20"]).await?;
        for value in [
            "q * price * tax",
            "sum(q * price) / sum(q)",
            "q * price * tax * tax * (1 - tax)",
            "price / tax * q",
            "avg(price)",
            "share",
        ] {
            let sql = format!("SELECT CAST({value} AS DECIMAL(30, 10)) FROM t");
            let (found, expected) = (here(&client, &sql).await?, there(&postgres, &sql).await?);
            ensure!(found == expected, "{value}: {found:?}, and {expected:?} in the source");
        }
        ensure!(types(&client, "SELECT q, q * price FROM t").await? == vec![DataType::Decimal128(38, 20); 2]);

        let big = "WITH b AS (SELECT CAST(id - 1 AS BIGINT) * 5000000000000000000 + 100 AS q FROM t)";
        for rest in [
            "WHERE q < 5000000000000000000",
            "WHERE q > '-5000000000000000000'",
            "WHERE q IN (100, 1, 2, 3, 123456789012345678901234567890)",
            "WHERE q BETWEEN 101 AND 1000000000 * CAST(2000000000 AS BIGINT)",
            "WHERE q NOT IN (SELECT q FROM b)",
            "WHERE q < (SELECT max(q) FROM b)",
            "WHERE (SELECT count(*) FROM b WHERE b.q = t.q) = 1",
            "JOIN b USING (q)",
            "JOIN b ON t.q < b.q",
        ] {
            let sql = format!("{big} SELECT id FROM t {rest}");
            ensure!(here(&client, &sql).await? == there(&postgres, &sql).await?, "{rest}");
        }
        let plan = client.query("EXPLAIN SELECT id FROM t WHERE q > 5 AND price < CAST(7 AS BIGINT) + 1").await?;
        let plan = arrow::util::pretty::pretty_format_batches(&plan.batches)?.to_string();
        ensure!(plan.contains("price") && !plan.contains("Decimal256"), "{plan}");

        // A larger number widens its column: in a stream, a refresh, an append, a first load and without acceleration.
        let named = |name: &str, mode: (&str, &str)| {
            spec(&postgres, "t", mode, "").replace("name: t", &format!("name: {name}"))
        };
        let full = ("", "enabled: true");
        let append = ("time_column: id,", "refresh_mode: append, write_mode: acceleration");
        let block = "on_schema_change: block,";
        let refreshed = [("refreshed", full), ("blocking", (block, "enabled: true")), ("appending", append)];
        for (name, mode) in refreshed {
            client.apply(&named(name, mode)).await?;
        }
        client.apply(&named("blocking_direct", (block, "enabled: false"))).await?;
        client.apply(&named("blocking_stream", (block, CHANGES))).await?;
        client.update("INSERT INTO appending (id, q) VALUES (0, 7)").await?;
        postgres.execute("INSERT INTO t (id, q) VALUES (3, 18446744073709551615)").await?;
        converged(&client, &postgres, "SELECT id FROM t").await?;
        for name in ["refreshed", "blocking", "appending", "blocking_stream"] {
            client.action("ancho.refresh", format!(r#"{{"table": "{name}"}}"#)).await?;
        }
        for (name, mode, action) in [
            ("t", ("", CHANGES), "unchanged"),
            ("refreshed", full, "unchanged"),
            ("blocking", (block, "enabled: true"), "unchanged"),
            ("blocking_stream", (block, CHANGES), "unchanged"),
            ("appending", append, "appended"),
            ("loaded", full, "created"),
            ("direct", ("", "enabled: false"), "created"),
            ("blocking_direct", (block, "enabled: false"), "replaced"),
        ] {
            apply(&client, &named(name, mode), &[action, "`q` are rounded to 24", "of `price`, `tax`"]).await?;
            expect(&client, &format!("SELECT CAST(max(q) AS DECIMAL(20, 0)) FROM {name}"), &["18446744073709551615"])
                .await?;
        }
        // An append keeps the row that its source lacks, and repeats none.
        expect(&client, "SELECT id FROM appending", &["0", "1", "2", "3"]).await?;
        expect(&client, "SELECT id FROM appending WHERE q IN (7, 3000000)", &["0", "2"]).await?;
        // Without a key, it could not recognize the rows that were stored rounded.
        postgres.execute("INSERT INTO t (id, share) VALUES (4, 1e19)").await?;
        converged(&client, &postgres, "SELECT id FROM t").await?;
        apply(&client, &named("appending", append), &["failed", "`share`", "needs more digits"]).await?;

        // `legacy` stores the definition that earlier releases did.
        let old = spec(&postgres, "old", ("", CHANGES), "");
        client.apply(&with_param(&old, "pg_types: legacy")).await?;
        apply(&client, &old, &["unchanged"]).await?;
        postgres.execute("INSERT INTO old VALUES (2, 1e30, '10h')").await?;
        converged(&client, &postgres, "SELECT id FROM old").await?;
        expect(&client, "SELECT took FROM old", &["PT10H", "PT9H"]).await?;
        ensure!(types(&client, "SELECT n FROM old").await? == [DataType::Decimal256(76, 24)]);
        let native = with_param(&old, "pg_types: native");
        apply(&client, &native, &["replaced", "`n` are rounded to 24"]).await?;
        client.apply(&native.replace("acceleration:", "columns: [{name: n, type: DOUBLE}], acceleration:")).await?;
        expect(&client, "SELECT n FROM old WHERE took > INTERVAL '570 minutes'", &["1e30"]).await?;
        cluster.stop().await
    });
}

#[test]
fn unsupported_values_and_types_are_named_mapped_or_declared() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        let row = "'NaN', '24:00', '{{1},{2}}', '200000-01-01', 1.005, '42', 'a'";
        let columns =
            "id int PRIMARY KEY, n numeric, t time, a int[], far timestamp, r numeric, s text, words tsvector";
        postgres.execute(&format!("CREATE TABLE odd ({columns}); INSERT INTO odd VALUES (1, {row})")).await?;
        let named = |name: &str, keys: &str, acceleration: &str| {
            let keys = format!("unsupported_type_action: warn, {keys}");
            spec(&postgres, "odd", (&keys, acceleration), "").replace("name: odd", &format!("name: {name}"))
        };
        let set_null = |spec: String| with_param(&spec, "unsupported_value_action: set_null");
        let words = ["failed", "public.odd", "`n`", "NaN", "unsupported_value_action: set_null"];
        apply(&client, &named("odd", "", CHANGES), &words).await?;
        apply(&client, &set_null(named("odd", THROUGH.0, CHANGES)), &["failed", "write those NULLs back"]).await?;
        apply(&client, &named("odd", "columns: [{name: typo, type: INT}],", CHANGES), &["failed", "typo"]).await?;
        apply(&client, &set_null(named("odd", "", CHANGES)), &["created", "`words` is left out", "tsvector"]).await?;
        std::fs::create_dir_all(cluster.dir().join("files"))?;
        let file = cluster.dir().join("files/map.parquet").display().to_string();
        client.update(&format!("COPY (SELECT 1 AS k, map(['a'], [1]) AS m) TO '{file}'")).await?;
        let files = format!("datasets: [{{name: f, from: 'file://{file}', unsupported_type_action: warn}}]");
        apply(&client, &files, &["created", "`m` is left out"]).await?;
        client.apply(&set_null(named("odd_direct", "", "enabled: false"))).await?;
        let declared = "columns: [{name: n, type: DOUBLE}, {name: t, type: VARCHAR}, {name: a, type: utf8}, \
            {name: far, type: TEXT}, {name: r, type: 'DECIMAL(5, 2)'}, {name: s, type: INT}, {name: words, type: TEXT}],";
        client.apply(&named("declared", declared, CHANGES)).await?;
        apply(&client, &named("declared", declared, CHANGES), &["unchanged"]).await?;
        client.apply(&named("declared_direct", declared, "enabled: false")).await?;

        postgres.execute(&format!("INSERT INTO odd VALUES (2, {row}); CREATE VIEW declared AS TABLE odd")).await?;
        converged(&client, &postgres, "SELECT id FROM odd UNION ALL SELECT id FROM declared").await?;
        for suffix in ["", "_direct"] {
            let nulls = "n IS NULL AND t IS NULL AND a IS NULL AND far IS NULL";
            expect(&client, &format!("SELECT id FROM odd{suffix} WHERE {nulls}"), &["1", "2"]).await?;
            expect(&client, &format!("SELECT id FROM odd{suffix} WHERE n > 0"), &[]).await?;
            expect(&client, &format!("SELECT count(n) FROM odd{suffix}"), &["0"]).await?;
            let all = format!(
                "SELECT concat_ws('|', n, t, a, far, r, s + 1, words) FROM declared{suffix} WHERE r = 1.01 AND s > 5"
            );
            expect(&client, &all, &["NaN|24:00:00|{{1},{2}}|200000-01-01 00:00:00|1.01|43|'a'"; 2]).await?;
        }

        // Only a number that no wider type holds becomes NULL.
        postgres.execute("INSERT INTO odd (id, n) VALUES (3, 1e60), (4, 1e19)").await?;
        converged(&client, &postgres, "SELECT id FROM odd").await?;
        expect(&client, "SELECT CAST(n AS DECIMAL(20, 0)) FROM odd WHERE n > 0", &["10000000000000000000"]).await?;
        ensure!(
            here(&client, "SELECT n FROM odd_direct")
                .await
                .is_err_and(|e| format!("{e:#}").contains("DECIMAL(76, 24)"))
        );
        cluster.stop().await
    });
}

#[test]
fn writes_carry_vectors_ranges_intervals_and_infinity_and_keep_unseen_digits() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) =
            tokio::try_join!(Postgres::start_with_pgvector(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        postgres.execute("CREATE EXTENSION vector").await?;
        for (t, (keys, acceleration)) in [("back", BACK), ("through", THROUGH)] {
            postgres
                .execute(&format!(
                    "CREATE TABLE {t} (id int PRIMARY KEY, v int, n numeric, e vector(2), r int4range, i interval, d date, z timestamptz); \
                     INSERT INTO {t} VALUES (1, 0, 1.0/3 * (2.0/7), '[0.1,-2]', '[1,3)', '1 mon -2 days', 'infinity', '-infinity')"
                ))
                .await?;
            let keys = format!("{keys} unsupported_type_action: string,");
            client.apply(&spec(&postgres, t, (&keys, acceleration), "")).await?;
            client.update(&format!("INSERT INTO {t} SELECT 2, v, 0.5, e, r, i, d, z FROM {t}")).await?;
            expect(&client, &format!("SELECT e FROM {t}"), &["[0.1, -2.0]"; 2]).await?;
            client.update(&format!("UPDATE {t} SET v = 1")).await?;
            converged(&client, &postgres, &format!("SELECT concat(id, v, r, isfinite(d) OR NULL) FROM {t}")).await?;
            let rows = there(&postgres, &format!("SELECT concat_ws('|', n, e, r, i, d, z) FROM {t}")).await?;
            let expected = ["0.0952380952380952380957142857142857142857", "0.5"]
                .map(|number| format!("{number}|[0.1,-2]|[1,3)|1 mon -2 days|infinity|-infinity"));
            ensure!(rows == expected, "{t}: {rows:?}");
        }
        cluster.stop().await
    });
}
