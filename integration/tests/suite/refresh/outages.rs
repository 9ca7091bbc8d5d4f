//! A source that is down at a restart, rejects its credentials, or holds a transaction up.
mod full {
    use std::time::Duration;

    use ancho_integration::{
        cluster::{in_process::ClusterBuilder, processes::ProcessBuilder},
        postgres::{Options, Postgres},
        run, turns, wait_until,
    };
    use anyhow::{Context, ensure};

    use crate::{loading::integer, refresh::scheduling::http};

    const PATIENCE: Duration = Duration::from_secs(90);

    #[test]
    fn stored_rows_are_served_after_a_restart_without_the_source_and_a_wrong_password_is_not_retried() {
        run(async {
            let _turn = turns::shared().await?;
            let options = Options { password: Some("right".to_owned()), tls: false };
            let builder = ProcessBuilder::default().executors(1).env("PG_PASS", "wrong");
            let (mut postgres, mut cluster) = tokio::try_join!(Postgres::start_with(options), builder.start())?;
            let (client, (ip, port)) = (cluster.client(0)?, cluster.http_address(0));
            let at = format!("{ip}:{port}");
            postgres.execute("CREATE TABLE t (k int PRIMARY KEY); INSERT INTO t VALUES (1), (2)").await?;
            let spec = |name: &str, params: &str| {
                let keys = "primary_key: k, refresh_on_startup: always";
                format!("datasets: [{{name: {name}, from: 'postgres:t', params: {params}, acceleration: {{{keys}}}}}]")
            };
            let user = format!("pg_user: {}, pg_pass: '${{env:PG_PASS}}'", Postgres::PASSWORD_USER);
            let rejected = client.try_apply(&spec("u", &postgres.params().replace("pg_user: postgres", &user))).await?;
            ensure!(rejected[0].detail.as_ref().is_some_and(|why| why.contains("28P01")), "{rejected:?}");
            client.apply(&spec("t", &postgres.params())).await?;
            let datasets = async || anyhow::Ok(http(&at, "GET", "/v1/datasets?status=true", "").await?.1);
            let before = datasets().await?;
            ensure!(before.as_array().is_some_and(|all| all.len() == 1), "`u` is registered: {before}");

            postgres.execute("INSERT INTO t VALUES (4)").await?;
            postgres.kill();
            cluster.kill_executor(0)?;
            cluster.kill_scheduler(0)?;
            cluster.start_scheduler(0)?;
            cluster.start_executor(0)?;
            cluster.wait_ready().await?;
            ensure!(integer(&client, "SELECT sum(k) FROM t").await? == 3);
            let failing = wait_until("the refresh to fail", PATIENCE, || async {
                Ok(Some(datasets().await?[0].clone()).filter(|dataset| dataset["status"] == "Error"))
            })
            .await?;
            ensure!(failing["error_message"].is_string() && failing["last_refresh"].is_string(), "{failing}");
            ensure!(failing["last_refresh"] == before[0]["last_refresh"], "{failing} after {before}");
            ensure!(http(&at, "GET", "/v1/ready", "").await?.0 == 200);

            postgres.restart().await?;
            wait_until("the retry", PATIENCE, || async {
                Ok((integer(&client, "SELECT sum(k) FROM t").await? == 7).then_some(()))
            })
            .await?;
            cluster.stop().await
        });
    }

    #[test]
    fn a_transaction_over_http_that_is_overtaken_gets_409() {
        run(async {
            let _turn = turns::shared().await?;
            let (postgres, cluster) =
                tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
            let (client, at) = (cluster.client()?, cluster.http_address().context("HTTP")?);
            postgres.execute("CREATE TABLE gate (k int)").await?;
            let gate = format!("datasets: [{{name: gate, from: 'postgres:gate', params: {}}}]", postgres.params());
            client.apply(&gate).await?;
            client.update("CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT)").await?;
            client.update("INSERT INTO t VALUES (1, 0)").await?;

            // The lock stops the request between its write and its commit.
            let lock = postgres.connect().await?;
            lock.batch_execute("BEGIN; LOCK TABLE gate").await?;
            let overtake = async {
                wait_until("the request to wait", PATIENCE, || async {
                    Ok(postgres.rows("SELECT pid FROM pg_locks WHERE NOT granted").await?.pop())
                })
                .await?;
                client.update("UPDATE t SET v = v + 10").await?;
                anyhow::Ok(lock.batch_execute("COMMIT").await?)
            };
            let script = "BEGIN; UPDATE t SET v = v + 1; SELECT count(k) FROM gate; COMMIT";
            let ((status, body), ()) = tokio::try_join!(http(&at, "POST", "/v1/sql", script), overtake)?;
            ensure!(status == 409 && body["code"] == "conflict", "{status}: {body}");
            ensure!(integer(&client, "SELECT v FROM t").await? == 10);
            cluster.stop().await
        });
    }
}
