//! Secondary indexes that datasets take from their databases.
mod full {
    use std::time::Duration;

    use ancho_integration::{
        Client, client::single_integer, cluster::in_process::ClusterBuilder, mysql::Mysql, postgres::Postgres, run,
        turns, wait_until,
    };
    use anyhow::ensure;
    use arrow::util::display::array_value_to_string;

    /// Waits until a scan with this condition uses the index, or with `None` uses none. It must find one row.
    async fn check(client: &Client, from: &str, index: Option<&str>) -> anyhow::Result<()> {
        let sql = format!("SELECT count(*) FROM {from}");
        ensure!(single_integer(&client.query(&sql).await?)? == 1, "{sql}");
        wait_until(&sql, Duration::from_secs(60), || async {
            let mut plan = String::new();
            for batch in client.query(&format!("EXPLAIN ANALYZE {sql}")).await?.batches {
                for row in 0..batch.num_rows() {
                    plan += &array_value_to_string(batch.column(batch.num_columns() - 1), row)?;
                }
            }
            let used =
                plan.split_once("lookup_index(").and_then(|(_, rest)| rest.split_once(')')).map(|(name, _)| name);
            ensure!(used == index, "{index:?} is expected in {plan}");
            Ok(Some(()))
        })
        .await
    }

    #[test]
    fn postgres_indexes_are_copied_unless_the_dataset_declares_its_own() {
        run(async {
            let _turn = turns::shared().await?;
            let (postgres, cluster) =
                tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
            let client = cluster.client()?;
            postgres
                .execute(
                    "CREATE TABLE t (id int PRIMARY KEY, a int, b int, c int, d int, tags int[]); \
                     INSERT INTO t SELECT i, i, i, i, i, ARRAY[i] FROM generate_series(1, 100) i; \
                     CREATE INDEX ON t (a) INCLUDE (d); CREATE INDEX ON t (a); CREATE UNIQUE INDEX ON t (c, b); \
                     CREATE INDEX ON t (d) WHERE d > 5; CREATE INDEX ON t ((d + 1)); CREATE INDEX ON t (tags)",
                )
                .await?;
            let apply = async |name: &str, keys: &str| {
                let from = format!("from: 'postgres:public.t', params: {}", postgres.params());
                let spec = format!("datasets: [{{name: {name}, {from}, acceleration: {{{keys}}}}}]");
                anyhow::Ok(client.apply(&spec).await?.remove(0).action)
            };
            for (name, mode) in [("copied", "full"), ("followed", "changes")] {
                apply(name, &format!("refresh_mode: {mode}")).await?;
                // They outlast a change of other settings.
                let action =
                    apply(name, &format!("refresh_mode: {mode}, params: {{cayenne_delta_encoding: 7}}")).await?;
                ensure!(action == "adjusted", "{name}: {action}");
                check(&client, &format!("{name} WHERE a = 7"), Some("a")).await?;
                check(&client, &format!("{name} WHERE b = 7 AND c = 7"), Some("c, b")).await?;
                check(&client, &format!("{name} WHERE d = 7"), None).await?;
            }
            apply("narrow", "refresh_sql: 'SELECT a, b FROM narrow'").await?;
            check(&client, "narrow WHERE a = 7", Some("a")).await?;

            apply("copied", "indexes: {d: enabled}").await?;
            check(&client, "copied WHERE d = 7", Some("d")).await?;
            check(&client, "copied WHERE a = 7", None).await?;
            apply("followed", "refresh_mode: changes, indexes: {}").await?;
            check(&client, "followed WHERE a = 7", None).await?;
            cluster.stop().await
        });
    }

    #[test]
    fn mysql_indexes_are_copied() {
        run(async {
            let _turn = turns::shared().await?;
            let (mysql, cluster) = tokio::try_join!(Mysql::start(), ClusterBuilder::default().executors(1).start())?;
            let client = cluster.client()?;
            mysql
                .execute(
                    "CREATE TABLE t (id int PRIMARY KEY, a int, b int, s varchar(9), KEY (b, a), FULLTEXT KEY (s));
                     INSERT INTO t VALUES (1, 1, 1, 'x'), (2, 7, 7, 'y'), (3, 9, 9, 'z')",
                )
                .await?;
            let params = mysql.params();
            client
                .apply(&format!("datasets: [{{name: t, from: 'mysql:t', params: {params}, acceleration: {{}}}}]"))
                .await?;
            check(&client, "t WHERE a = 7 AND b = 7", Some("b, a")).await?;
            check(&client, "t WHERE s = 'y'", None).await?;
            cluster.stop().await
        });
    }
}
