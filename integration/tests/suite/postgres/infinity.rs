//! Infinite dates and timestamps, compared with PostgreSQL.
use std::time::SystemTime;

use ancho_integration::{cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns};
use anyhow::Context;
use tokio_postgres::types::Timestamp;

use super::{
    dialect::assert_same_answers,
    harness::{connect, rows, sqlstate},
    values::{copy_in, copy_out},
};

const DUMP: &str = "8\t-infinity\tinfinity\t-infinity\tinfinity\tinfinity\n\
                    9\t01/02/2024\t2024-1-5 1:2:3\t2024-01-05 01:02:03 PST\tJan 5 2024\tepoch\n";

#[test]
fn infinite_times_behave_as_in_postgresql() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, postgres) = tokio::try_join!(ClusterBuilder::default().start(), Postgres::start())?;
        let (ancho, oracle) = (connect(&cluster.postgres_url()).await?, postgres.connect().await?);
        oracle.batch_execute("SET timezone = 'UTC'").await?;
        let statements = include_str!("infinity.sql");
        let reads = Vec::from_iter(statements.lines().filter(|line| line.starts_with("SELECT k"))).join("\n");
        assert_same_answers(&ancho, &oracle, statements).await;
        ancho.batch_execute("OPTIMIZE TABLE ends").await?;
        assert_same_answers(&ancho, &oracle, &reads).await;

        let (last, first) = (Timestamp::<SystemTime>::PosInfinity, Timestamp::<SystemTime>::NegInfinity);
        for client in [&ancho, &oracle] {
            copy_in(client, "COPY ends FROM STDIN", DUMP.as_bytes()).await?;
            client.execute("INSERT INTO ends (k, z, m) VALUES (10, $1, $2)", &[&last, &first]).await?;
            assert_eq!(client.query("SELECT k FROM ends WHERE z = $1 AND m = $2", &[&last, &first]).await?.len(), 1);
        }
        for format in ["binary", "text"] {
            let export = format!("COPY (SELECT * FROM ends ORDER BY k) TO STDOUT (FORMAT {format})");
            let expected = copy_out(&oracle, &export).await?;
            assert_eq!(copy_out(&ancho, &export).await?, expected, "{format}");
            ancho.batch_execute("TRUNCATE ends").await?;
            copy_in(&ancho, &format!("COPY ends FROM STDIN (FORMAT {format})"), &expected).await?;
        }
        for value in ["extract(epoch FROM z)", "extract(year FROM d)", "age(t)", "to_unixtime(z)", "t::time"] {
            assert_eq!(sqlstate(&ancho, &format!("SELECT {value} FROM ends")).await, "22008", "{value}");
        }

        ancho.batch_execute("SET dialect = 'ancho'").await?;
        let list = "SELECT ARRAY[d, DATE '2024-01-02']::text AS l FROM ends WHERE k = 8";
        assert_eq!(rows(&ancho, list).await?, ["[-infinity, 2024-01-02]"]);
        ancho.batch_execute("CREATE TABLE nanos (t TIMESTAMP)").await?;
        ancho.batch_execute("INSERT INTO nanos VALUES ('2262-04-11 23:47:16.854775807'), (NULL)").await?;
        let sql = "SELECT coalesce(t, 'infinity')::text AS a, t < 'infinity', isfinite(t) FROM nanos ORDER BY t";
        assert_eq!(rows(&ancho, sql).await?, ["2262-04-11T23:47:16.854775|t|t", "infinity|NULL|NULL"]);
        let refused = format!("{:?}", ancho.batch_execute("INSERT INTO nanos VALUES ('infinity')").await);
        assert!(refused.contains("TIMESTAMP(6)"), "{refused}");

        std::fs::create_dir_all(cluster.dir().join("files"))?;
        let file = format!("'file://{}'", cluster.dir().join("files/ends.parquet").display());
        cluster.client()?.update(&format!("COPY (SELECT d, t FROM ends WHERE k = 8) TO {file}")).await?;
        let sql = format!("SELECT d::timestamp(6), t::date, isfinite(t::timestamp(3)) FROM read_parquet({file})");
        assert_eq!(rows(&ancho, &sql).await?, ["-infinity|infinity|f"]);
        assert_eq!(sqlstate(&ancho, &format!("SELECT t::bigint FROM read_parquet({file})")).await, "22008");
        let file = file.replace("ends.parquet", "nested.parquet");
        let nested = "SELECT [d] AS l, named_struct('t', t) AS s FROM ends WHERE k = 8";
        cluster.client()?.update(&format!("COPY ({nested}) TO {file}")).await?;
        let sql = format!("SELECT l[1]::timestamp(6), s['t']::date FROM read_parquet({file})");
        assert_eq!(rows(&ancho, &sql).await?, ["-infinity|infinity"]);
        assert_eq!(sqlstate(&ancho, &format!("SELECT l[1] - current_date FROM read_parquet({file})")).await, "22008");

        let http = reqwest::Client::builder().no_proxy().tls_built_in_root_certs(false).build()?;
        let url = format!("http://{}/v1/sql", cluster.http_address().context("the HTTP port")?);
        let body = http.post(url).body("SELECT d, t FROM ends WHERE k = 8").send().await?.text().await?;
        assert!(body.contains("\"-infinity\"") && body.contains("\"infinity\""), "{body}");
        cluster.stop().await
    });
}
