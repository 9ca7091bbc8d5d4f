//! `ancho upgrade` and other commands on a cluster of `ancho up`.
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Stdio,
};

use ancho_cli::local::{ClusterFile, down_some};
use ancho_integration::{
    Client,
    client::single_integer,
    cluster::{next_binary, processes::binary},
    ports::free_port,
    run, turns, wait_until,
};
use anyhow::{Context, ensure};
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
};

use super::{LIMIT, all_nodes_run, upgrade_status};

const NODES: usize = 5;
/// Four for each of three schedulers, and one for each of two executors.
const PORTS: u16 = 14;

#[test]
fn a_local_cluster_is_rolled_and_survives_bad_binaries_and_interruptions() {
    run(async {
        let _turn = turns::shared().await?;
        let (old, new) = (binary()?, next_binary()?);
        let local = Local { dir: tempfile::tempdir()?, cli: old.clone() };
        local.create(&["--secure", "--schedulers", "3", "--executors", "2", "--streams", "3"]).await?;
        let url = ClusterFile::read(local.dir.path())?.context("cluster.json")?.flight_urls[0].clone();
        let password = fs::read_to_string(local.dir.path().join("admin-password"))?;
        let client = Client::with_tls(&url, &local.dir.path().join("tls/ca.crt"))?;
        let client = client.with_token(&client.log_in("admin", password.trim_end()).await?);
        client.update("CREATE TABLE t (k BIGINT) WITH (replicas = 2) PARTITION BY (bucket(2, k))").await?;
        client.update("INSERT INTO t SELECT value FROM range(100)").await?;
        let first = all_nodes_run(&client, &old, NODES).await?;

        local.refuses(&local.script("other", "echo hello")?, "printed no version").await?;
        let crashing = format!("[ \"$1\" = version ] && exec '{}' version\nexit 3", new.display());
        local.refuses(&local.script("crashing", &crashing)?, "executor-1 runs its former binary again").await?;
        all_nodes_run(&client, &old, NODES).await?;

        local.interrupt_at(&new, "restarting executor-2").await?;
        local.upgrade(&old).await?;
        all_nodes_run(&client, &old, NODES).await?;

        let said = local.upgrade(&new).await?;
        ensure!(said.contains("restarted 5 nodes") && said.contains("cluster upgrade finalize"), "{said}");
        ensure!(local.upgrade(&new).await?.contains("restarted 0 nodes"));
        ensure!(upgrade_status(&client).await?["cluster_version"] == first, "it finalized by itself");
        let status = client.status().await?;
        ensure!(status["executors"][0]["streams"] == 3, "a flag of `ancho up` was lost: {status}");

        client.action("ancho.upgrade_finalize", "").await?;
        local.refuses(&old, "supports cluster versions").await?;
        local.succeeds(&["down"]).await?;
        local.refuses(&new, "nothing runs").await?;
        local.succeeds(&["up"]).await?;
        all_nodes_run(&client, &new, NODES).await?;
        ensure!(single_integer(&client.query("SELECT sum(k) FROM t").await?)? == 4950);
        Ok(())
    });
}

#[test]
fn a_removed_scheduler_is_skipped() {
    run(async {
        let _turn = turns::shared().await?;
        let local = Local { dir: tempfile::tempdir()?, cli: binary()? };
        local.create(&["--schedulers", "3", "--executors", "1"]).await?;
        let client = Client::new(&ClusterFile::read(local.dir.path())?.context("cluster.json")?.flight_urls[0])?;
        client.action("ancho.remove_scheduler", r#"{"node_id":3}"#).await?;
        let said = local.upgrade(&next_binary()?).await?;
        ensure!(said.contains("restarted 3 nodes"), "{said}");
        local.succeeds(&["down", "--kill"]).await?;
        let said = local.succeeds(&["up"]).await?;
        ensure!(said.contains("scheduler-2") && !said.contains("scheduler-3"), "{said}");
        Ok(())
    });
}

#[test]
fn a_removed_executor_stays_out_and_an_added_one_gets_the_next_port() {
    run(async {
        let _turn = turns::shared().await?;
        let local = Local { dir: tempfile::tempdir()?, cli: binary()? };
        let file = || ClusterFile::read(local.dir.path())?.context("cluster.json");
        local.create(&["--executors", "1"]).await?;
        local.succeeds(&["up", "--executors", "2"]).await?;
        let executors = file()?.executors;
        ensure!(executors[1].address.port() == executors[0].address.port() + 1, "{executors:?}");

        let seen = local.dir.path().join("executor-2/seen.json");
        wait_until("the executor has joined", LIMIT, || async { Ok(seen.exists().then_some(())) }).await?;
        down_some(local.dir.path(), Some(&["executor-2"]), false).await?;
        let remove = ["cluster", "remove", &format!("http://{}", executors[1].address)];
        wait_until("the executor is removed", LIMIT, || async { local.succeeds(&remove).await.map(Some) }).await?;
        ensure!(local.succeeds(&["up"]).await?.contains("already running"));
        ensure!(local.upgrade(&next_binary()?).await?.contains("restarted 2 nodes"));
        local.succeeds(&["down"]).await?;
        local.succeeds(&["up"]).await?;
        ensure!(file()?.running() == ["scheduler-1", "executor-1"], "{:?}", file()?);

        fs::remove_dir_all(local.dir.path().join("executor-2"))?;
        local.succeeds(&["up"]).await?;
        ensure!(file()?.running() == ["scheduler-1", "executor-1", "executor-2"], "{:?}", file()?);
        Ok(())
    });
}

#[test]
fn commands_find_a_table_in_a_schema() {
    run(async {
        let _turn = turns::shared().await?;
        let local = Local { dir: tempfile::tempdir()?, cli: binary()? };
        local.create(&["--executors", "1"]).await?;
        let client = Client::new(&ClusterFile::read(local.dir.path())?.context("cluster.json")?.flight_urls[0])?;
        let (store, rows) = (local.dir.path().join("store"), local.dir.path().join("rows.csv"));
        client.apply(&format!("runtime:\n  state:\n    location: file://{}\ndatasets: []\n", store.display())).await?;
        client.update("CREATE SCHEMA s").await?;
        fs::write(&rows, "k\n5\n")?;
        // The last one has the dot in its own name.
        for (written, quoted) in [("s.t", "s.t"), ("s.My Table", r#"s."My Table""#), ("s.u", r#""s.u""#)] {
            client.update(&format!("CREATE TABLE {quoted} AS SELECT 1 AS k")).await?;
            local.succeeds(&["import", &rows.to_string_lossy(), "--table", written]).await?;
            ensure!(single_integer(&client.query(&format!("SELECT sum(k) FROM {quoted}")).await?)? == 6, "{quoted}");
            for command in ["create", "list", "verify"] {
                local.succeeds(&["snapshot", command, written]).await?;
            }
            ensure!(local.succeeds(&["partition", "verify", "--table", written]).await?.contains(written));
        }
        Ok(())
    });
}

#[test]
fn up_leaves_a_cluster_running_that_waits_for_a_restore() {
    run(async {
        let _turn = turns::shared().await?;
        let local = Local { dir: tempfile::tempdir()?, cli: binary()? };
        local.create(&["--executors", "1"]).await?;
        let url = ClusterFile::read(local.dir.path())?.context("cluster.json")?.flight_urls[0].clone();
        Client::new(&url)?.update("CREATE TABLE t AS SELECT 1 AS k").await?;
        local.succeeds(&["down", "--kill"]).await?;
        fs::remove_dir_all(local.dir.path().join("scheduler-1"))?;
        let output = local.command(&["up"]).output().await?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(1) && said.contains(&format!("cluster restore --url {url}")), "{said}");
        let cluster = ClusterFile::read(local.dir.path())?.context("cluster.json")?;
        ensure!(cluster.running() == ["scheduler-1", "executor-1"], "{cluster:?}");
        Ok(())
    });
}

/// A cluster's directory. Its processes are killed when it is dropped.
struct Local {
    dir: TempDir,
    cli: PathBuf,
}

impl Local {
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.cli);
        command.args(arguments).arg("--data-dir").arg(self.dir.path()).kill_on_drop(true);
        command
    }

    async fn succeeds(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let output = self.command(arguments).output().await?;
        ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// The first `up`, on a row of ports that no other test takes while a node is down.
    async fn create(&self, flags: &[&str]) -> anyhow::Result<String> {
        let (mut base, mut count) = (free_port()?, 1);
        while count < PORTS {
            let port = free_port()?;
            (base, count) = if port == base + count { (base, count + 1) } else { (port, 1) };
        }
        let base = base.to_string();
        let mut arguments = vec!["up", "--base-port", base.as_str()];
        arguments.extend_from_slice(flags);
        self.succeeds(&arguments).await
    }

    async fn upgrade(&self, binary: &Path) -> anyhow::Result<String> {
        self.succeeds(&["upgrade", "--binary", &binary.to_string_lossy()]).await
    }

    async fn refuses(&self, binary: &Path, reason: &str) -> anyhow::Result<()> {
        let output = self.command(&["upgrade", "--binary", &binary.to_string_lossy()]).output().await?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(1) && said.contains(reason), "expected `{reason}`: {said}");
        Ok(())
    }

    /// Kills an upgrade when it prints `line`.
    async fn interrupt_at(&self, binary: &Path, line: &str) -> anyhow::Result<()> {
        let mut command = self.command(&["upgrade", "--binary", &binary.to_string_lossy()]);
        let mut child = command.stderr(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(child.stderr.take().context("no pipe")?).lines();
        while lines.next_line().await?.with_context(|| format!("the upgrade ended before `{line}`"))? != line {}
        Ok(child.kill().await?)
    }

    fn script(&self, name: &str, body: &str) -> anyhow::Result<PathBuf> {
        let path = self.dir.path().join(name);
        fs::write(&path, format!("#!/bin/sh\n{body}\n"))?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
        Ok(path)
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        let _ = self.command(&["down", "--kill"]).as_std_mut().output();
    }
}
