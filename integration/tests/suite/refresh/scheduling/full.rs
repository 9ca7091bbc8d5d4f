//! Refreshes over changes of leader, restarts, and a source that is slow or away.
mod overwritten;

use std::{fs, ops::Range};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    cluster::processes::{ProcessBuilder, Processes, binary},
    postgres::Postgres,
    run, turns,
    wait::wait_until,
};
use anyhow::ensure;
use serde_json::Value;
use tokio::process::Command;

use super::{PATIENCE, becomes, history, http, patch, recorded, spec, status, write_source};
use crate::loading::integer;

fn address(cluster: &Processes, scheduler: usize) -> String {
    let (ip, port) = cluster.http_address(scheduler);
    format!("{ip}:{port}")
}

#[test]
fn a_restart_of_all_schedulers_is_a_start_up_and_a_new_leader_is_none() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().schedulers(3).executors(1).start().await?;
        let (client, folder) = (cluster.client(0)?, tempfile::tempdir()?);
        let dir = folder.path();
        let datasets = [
            ("eager", "refresh_on_startup: always"),
            ("lazy", "refresh_check_interval: 1h"),
            ("ticking", "refresh_cron: '* * * * * *'"),
            ("patched", ""),
            ("once", "refresh_check_interval: 1h, refresh_retry_enabled: false"),
            ("twice", "refresh_retry_max_attempts: 1"),
        ];
        for (name, acceleration) in datasets {
            write_source(dir, name, 3)?;
            client.apply(&spec(dir, name, acceleration)).await?;
            write_source(dir, name, 4)?;
        }
        for name in ["once", "twice"] {
            fs::remove_file(dir.join(format!("{name}.csv")))?;
            ensure!(client.action("ancho.refresh", format!(r#"{{"table": "{name}"}}"#)).await.is_err());
        }
        recorded(&client, "twice", "attempt = 2 AND status = 'failed'").await?;
        ensure!(history(&client, "twice").await? == ["apply succeeded", "manual failed", "retry failed"]);
        ensure!(history(&client, "once").await? == ["apply succeeded", "manual failed", "schedule scheduled"]);
        wait_until("the metrics", PATIENCE, || async {
            let errors = cluster.metric("dataset_acceleration_refresh_errors").await?;
            let last = cluster.metric("dataset_acceleration_last_refresh_unix_time_ms").await?;
            Ok((errors >= 3.0 && last > 1e12).then_some(()))
        })
        .await?;
        ensure!(patch(&address(&cluster, 0), "patched", "SELECT * FROM patched WHERE v = 4").await? == 200);
        becomes(&client, "SELECT sum(v) FROM patched", 4).await?;
        let due = status(&address(&cluster, 0), "lazy").await?["next_refresh"].clone();

        let leader = cluster.wait_leader(PATIENCE).await?;
        cluster.kill_scheduler(leader)?;
        cluster.wait_leader(PATIENCE).await?;
        cluster.start_scheduler(leader)?;
        cluster.wait_ready().await?;
        write_source(dir, "ticking", 5)?;
        becomes(&client, "SELECT sum(v) FROM ticking", 15).await?;
        ensure!(history(&client, "eager").await? == ["apply succeeded"]);
        ensure!(integer(&client, "SELECT sum(v) FROM patched").await? == 4);

        (0..3).try_for_each(|scheduler| cluster.kill_scheduler(scheduler))?;
        (0..3).try_for_each(|scheduler| cluster.start_scheduler(scheduler))?;
        cluster.wait_ready().await?;
        becomes(&client, "SELECT sum(v) FROM eager", 10).await?;
        becomes(&client, "SELECT sum(v) FROM patched", 10).await?;
        ensure!(integer(&client, "SELECT sum(v) FROM lazy").await? == 6);
        ensure!(due.is_string() && status(&address(&cluster, 1), "lazy").await?["next_refresh"] == due, "{due}");
        cluster.stop().await
    });
}

async fn refresh(client: &Client) -> ancho_integration::client::Result<()> {
    client.action("ancho.refresh", r#"{"table": "a"}"#).await.map(drop)
}

#[test]
fn refreshes_wait_for_their_source_and_their_turn_and_can_be_cancelled() {
    run(async {
        let _turn = turns::shared().await?;
        let mut postgres = Postgres::start().await?;
        postgres.execute("CREATE TABLE source (v int); INSERT INTO source VALUES (1), (2)").await?;
        let builder = ProcessBuilder::default().schedulers(3).executors(1).scheduler_flags("--refresh-concurrency 1");
        let mut cluster = builder.start().await?;
        let (client, at, params) = (cluster.client(0)?, address(&cluster, 0), postgres.params());
        let spec = |name: &str, ready_state: &str| {
            format!(
                "datasets: [{{from: 'postgres:source', name: {name}, params: {params}, ready_state: {ready_state}, \
                 acceleration: {{enabled: true}}}}]"
            )
        };

        postgres.kill();
        ensure!(client.try_apply(&spec("a", "on_load")).await?[0].action == "failed");
        let found = status(&at, "a").await?;
        ensure!(found["error_message"].as_str().is_some_and(|cause| cause.starts_with("Not served")), "{found}");
        ensure!(client.query("SELECT * FROM a").await.is_err_and(|failure| failure.kind() == ErrorKind::NotFound));
        ensure!(http(&at, "GET", "/v1/ready", "").await?.0 == 503);
        ensure!(http(&at, "GET", "/v1/ready?scope=node", "").await?.0 == 200);
        postgres.restart().await?;
        becomes(&client, "SELECT sum(v) FROM a", 3).await?;
        ensure!(http(&at, "GET", "/v1/ready", "").await?.0 == 200);
        client.apply(&spec("b", "on_registration")).await?;
        recorded(&client, "b", "triggered_by = 'first_load' AND \"rows\" = 2").await?;

        // While this lock is held, every refresh hangs.
        let lock = postgres.connect().await?;
        lock.batch_execute("BEGIN; LOCK TABLE source").await?;
        let cancel = async {
            recorded(&client, "a", "triggered_by = 'manual' AND status = 'running'").await?;
            let second = async { anyhow::Ok(refresh(&cluster.client(1)?).await) };
            let cancel = async {
                recorded(&client, "a", "status = 'superseded'").await?;
                http(&address(&cluster, 2), "DELETE", "/v1/datasets/a/acceleration/refresh", "").await
            };
            tokio::try_join!(second, cancel)
        };
        let (first, rest) = tokio::join!(refresh(&client), cancel);
        let (second, (_, answer)) = rest?;
        ensure!(answer["cancelled"] == true, "{answer}");
        for result in [first, second] {
            ensure!(result.is_err_and(|failure| failure.kind() == ErrorKind::Cancelled));
        }

        for name in ["a", "b"] {
            ensure!(patch(&at, name, &format!("SELECT * FROM {name} WHERE v > 1")).await? == 200);
        }
        recorded(&client, "a", "status = 'running'").await?;
        let leader = cluster.wait_leader(PATIENCE).await?;
        cluster.kill_scheduler(leader)?;
        let client = cluster.client((leader + 1) % 3)?;
        recorded(&client, "a", "status = 'interrupted'").await?;
        let count = |status: &str| format!("SELECT count(*) FROM system.refreshes WHERE status = '{status}'");
        becomes(&client, &count("running"), 1).await?;
        ensure!(integer(&client, &count("scheduled")).await? == 1, "the other one waits for its turn");
        lock.batch_execute("COMMIT").await?;
        becomes(&client, "SELECT min(a.v) + min(b.v) FROM a, b", 4).await?;
        cluster.stop().await
    });
}

#[test]
fn every_scheduler_shows_the_lag_of_a_stalled_stream() {
    run(async {
        let _turn = turns::shared().await?;
        let mut postgres = Postgres::start().await?;
        postgres.execute("CREATE TABLE source (v int PRIMARY KEY); INSERT INTO source VALUES (1)").await?;
        let cluster = ProcessBuilder::default().schedulers(3).executors(1).start().await?;
        let spec = format!(
            "datasets: [{{from: 'postgres:source', name: s, params: {}, \
             acceleration: {{enabled: true, refresh_mode: changes}}}}]",
            postgres.params()
        );
        cluster.client(0)?.apply(&spec).await?;
        postgres.kill();
        lag_comes_into(&cluster, 3000..u64::MAX).await?;
        postgres.restart().await?;
        lag_comes_into(&cluster, 0..1000).await?;
        cluster.stop().await
    });
}

async fn lag_comes_into(cluster: &Processes, wanted: Range<u64>) -> anyhow::Result<()> {
    for scheduler in 0..3 {
        let at = address(cluster, scheduler);
        wait_until("the lag", PATIENCE, || async {
            let found = status(&at, "s").await?;
            ensure!(found["lag_ms"].as_u64().is_some_and(|lag| wanted.contains(&lag)), "{found}");
            Ok(Some(()))
        })
        .await?;
    }
    Ok(())
}

/// What a command of the CLI prints.
async fn ancho(cluster: &Processes, command: &str) -> anyhow::Result<String> {
    let output =
        Command::new(binary()?).args(command.split(' ')).arg("--url").arg(cluster.flight_url(0)).output().await?;
    ensure!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
}

#[test]
fn the_cli_shows_failures_cancels_retries_and_takes_new_columns() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().executors(1).start().await?;
        let (client, folder) = (cluster.client(0)?, tempfile::tempdir()?);
        let dir = folder.path();
        ensure!(ancho(&cluster, "datasets").await? == "no datasets");
        write_source(dir, "a", 3)?;
        let hourly = spec(dir, "a", "refresh_check_interval: 1h");
        client.apply(&hourly).await?;
        let listed: Value = serde_json::from_str(&ancho(&cluster, "datasets --json").await?)?;
        ensure!(listed[0]["name"] == "a" && listed[0]["status"] == "Ready", "{listed}");
        ensure!(listed[0]["next_refresh"].as_str() > listed[0]["last_refresh"].as_str(), "{listed}");

        fs::remove_file(dir.join("a.csv"))?;
        ensure!(refresh(&client).await.is_err());
        recorded(&client, "a", "attempt = 4 AND status = 'failed'").await?;
        let shown = ancho(&cluster, "datasets").await?;
        for part in ["┆ full ┆ Error", "\na: file://", "a.csv is no file"] {
            ensure!(shown.contains(part), "{part} is not in\n{shown}");
        }
        let log = cluster.log("scheduler-1")?;
        ensure!(log.matches("a refresh failed;").count() == 1, "three failed retries are logged once:\n{log}");

        // The next retry is 3 s away, but may have begun.
        let said = ancho(&cluster, "refresh --cancel a").await?;
        ensure!(said.starts_with("cancelled the") && said.ends_with("refresh of dataset a"), "{said}");
        ensure!(history(&client, "a").await?.last().is_some_and(|next| next == "schedule scheduled"));
        ensure!(ancho(&cluster, "refresh --cancel a").await? == "no refresh of dataset a is running");

        write_source(dir, "a", 3)?;
        client.apply(&hourly).await?;
        fs::write(dir.join("a.csv"), "v,w\n1,5\n")?;
        ensure!(refresh(&client).await.is_err_and(|failure| failure.error.message.contains("column w is new")));
        client.apply(&hourly.replace("name: a,", "name: a, on_schema_change: sync_all_columns,")).await?;
        fs::write(dir.join("a.csv"), "v,w,x\n1,5,7\n")?;
        ensure!(ancho(&cluster, "refresh a").await?.starts_with("replaced a "));
        ensure!(integer(&client, "SELECT sum(x) FROM a").await? == 7);

        // The same with only the keys of release 0.1.0.
        write_source(dir, "b", 3)?;
        client.apply(&spec(dir, "b", "").replace("name: b,", "name: b, on_schema_change: sync_all_columns,")).await?;
        fs::write(dir.join("b.csv"), "v,w\n1,5\n")?;
        ensure!(ancho(&cluster, "refresh b").await?.starts_with("replaced b "));
        ensure!(integer(&client, "SELECT sum(w) FROM b").await? == 5);
        cluster.stop().await
    });
}
