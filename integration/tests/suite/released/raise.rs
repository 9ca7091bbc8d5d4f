//! The clusters of versions 1 to 3 are raised to version 4 after a full stop, and only then.
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command},
    thread::sleep,
    time::{Duration, Instant},
};

use ancho_cli::local::ClusterFile;
use ancho_core::release::Release;
use ancho_integration::cluster::processes::binary;
use anyhow::{Context, ensure};
use rusqlite::Connection;
use serde_json::{Value, json};

use super::{
    fixture::{Fixture, RAISE_VARIABLE, fails_with, output},
    with_fixture,
};

const FLAG: &str = "--raise-cluster-version";

/// A node that runs without `ancho up`. It is killed when it is dropped.
struct Node {
    process: Child,
    log: PathBuf,
}

impl Node {
    /// `line` is the role and its flags, without the directory.
    fn start(fixture: &Fixture, binary: &Path, name: &str, line: &str) -> anyhow::Result<Self> {
        let file = format!("logs/{name}-by-hand.log");
        fixture.write(&file, "")?;
        let log = fixture.dir().join(file);
        let out = File::options().append(true).open(&log)?;
        let mut command = Command::new(binary);
        command.args(line.split(' ')).args(["--data-dir", name]).current_dir(fixture.dir());
        let process = command.envs(fixture.environment.clone()).stdout(out.try_clone()?).stderr(out).spawn()?;
        Ok(Self { process, log })
    }

    fn scheduler(fixture: &Fixture, binary: &Path, flags: &str) -> anyhow::Result<Self> {
        let entry = cluster_file(fixture)?.schedulers.remove(0);
        let (flight, internal) = (entry.flight.port(), entry.internal.port());
        let ports = format!("--flight-port {flight} --internal-port {internal} --http-port 0 --metrics-port 0");
        Self::start(fixture, binary, "scheduler-1", format!("scheduler {ports} {flags}").trim_end())
    }

    fn first_executor(fixture: &Fixture, binary: &Path) -> anyhow::Result<Self> {
        let cluster = cluster_file(fixture)?;
        let (schedulers, port) = (cluster.scheduler_addresses(), cluster.executors[0].address.port());
        Self::start(fixture, binary, "executor-1", &format!("executor --scheduler-address {schedulers} --port {port}"))
    }

    fn logs(&self, text: &str) -> anyhow::Result<()> {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !fs::read_to_string(&self.log)?.contains(text) {
            ensure!(Instant::now() < deadline, "{} lacks `{text}`", self.log.display());
            sleep(Duration::from_millis(2));
        }
        Ok(())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn cluster_file(fixture: &Fixture) -> anyhow::Result<ClusterFile> {
    ClusterFile::read(fixture.dir())?.context("no cluster.json")
}

/// The output of a command for a scheduler that `ancho up` does not know.
fn ask(fixture: &Fixture, arguments: &[&str]) -> anyhow::Result<String> {
    output(Command::new(binary()?).args(arguments).args(["--url", &cluster_file(fixture)?.flight_urls[0]]))
}

/// The cluster version, and the one that it can be finalized to.
fn versions(fixture: &Fixture) -> anyhow::Result<Value> {
    let status: Value = serde_json::from_str(&ask(fixture, &["cluster", "upgrade", "status", "--json"])?)?;
    Ok(json!([status["cluster_version"], status["can_finalize_to"]]))
}

/// The scheduler's log and version, and the objects in the store.
fn stored(fixture: &Fixture) -> anyhow::Result<(String, Vec<PathBuf>)> {
    let sql = "SELECT max(idx) || ' ' || coalesce((SELECT value FROM meta WHERE key = 'cluster_version'), 1) FROM log";
    let log = Connection::open(fixture.dir().join("scheduler-1/raft.db"))?.query_row(sql, [], |row| row.get(0))?;
    let mut objects = fixture.files("store")?;
    objects.sort();
    Ok((log, objects))
}

/// Leaves the fixture up, after a refusal, kills and a raise that one executor has missed.
pub fn by_a_troubled_raise(fixture: &mut Fixture) -> anyhow::Result<()> {
    let binary = binary()?;
    fixture.environment.retain(|(name, _)| *name != RAISE_VARIABLE);
    let before = stored(fixture)?;
    let refusal = fixture.up().err().context("it was raised without the flag")?.to_string();
    ensure!(refusal.contains(FLAG) && refusal.contains("lifecycle rule"), "{refusal}");
    ensure!(stored(fixture)? == before, "the refusal has changed something");

    Node::scheduler(fixture, &binary, FLAG)?.logs("starting the consensus layer")?;
    // On a busy machine, the first kill may come too late.
    if !stored(fixture)?.0.ends_with(" 4") {
        // This one comes before the scheduler has stored that the raise is committed.
        Node::scheduler(fixture, &binary, FLAG)?.logs("raised the cluster version")?;
    }
    let (scheduler, executor) = (Node::scheduler(fixture, &binary, "")?, Node::first_executor(fixture, &binary)?);
    scheduler.logs("scheduler ready")?;
    executor.logs("session with the scheduler")?;
    // The absent executor counts with its former release.
    ensure!(versions(fixture)? == json!([4, null]), "{}", versions(fixture)?);
    fails_with(ask(fixture, &["cluster", "upgrade", "finalize"]), "is down")?;
    drop((executor, scheduler));

    fixture.up()?;
    let newest = Release::BUILT.cluster_versions.max;
    ensure!(versions(fixture)? == json!([4, newest]), "{}", versions(fixture)?);
    Ok(())
}

#[test]
fn version_1_keeps_every_row_through_a_troubled_raise_and_finalizing() {
    with_fixture(|fixture| {
        fixture.remove("source")?;
        by_a_troubled_raise(fixture)?;
        fixture.replay("rows.txt")?;
        fixture.finalize()?;
        fixture.replay("changes.txt")
    });
}

mod full {
    use ancho_integration::{cluster::processes::released_binary, ports::free_port};

    use super::*;
    use crate::released::upgrade::upgrade;

    /// The last release runs the archive at version 1, as if it had never been finalized.
    #[test]
    fn a_roll_from_an_unfinalized_cluster_is_refused_and_can_go_back() {
        with_fixture(|fixture| {
            let (old, new) = (released_binary()?, binary()?);
            fixture.environment.clear();
            let (old_path, new_path) = (old.to_string_lossy(), new.to_string_lossy());
            fixture.ancho(&["up", "--binary", &old_path])?;
            let (done, said) = upgrade(fixture, &new)?;
            ensure!(!done && said.contains("is at version 1") && said.contains("ancho down"), "{said}");
            fixture.down()?;

            let (scheduler, executor) = (Node::scheduler(fixture, &old, "")?, Node::first_executor(fixture, &old)?);
            executor.logs("session with the scheduler")?;
            drop(scheduler);
            Node::scheduler(fixture, &new, FLAG)?.logs("still runs an older one. Stop all nodes")?;
            drop(executor);

            fixture.ancho(&["up", "--binary", &old_path])?;
            ensure!(versions(fixture)? == json!([1, 4]), "{}", versions(fixture)?);
            fixture.down()?;
            fixture.ancho(&["up", "--binary", &new_path, FLAG])?;
            // Version 4 is one that the last release runs at, so the nodes can roll back.
            let (done, said) = upgrade(fixture, &old)?;
            ensure!(done, "{said}");
            fixture.replay("rows.txt")
        });
    }

    #[test]
    fn a_scheduler_of_the_last_release_prevents_the_raise() {
        crate::released::second::with_fixture(|fixture| {
            let (old, new) = (released_binary()?, binary()?);
            let (first, port) = (Node::scheduler(fixture, &old, "")?, free_port()?);
            first.logs("scheduler ready")?;
            let ports = format!("--flight-port 0 --internal-port {port} --http-port 0 --metrics-port 0");
            let line = format!("scheduler {ports} --node-id 2");
            let join = format!("{line} --join {}", cluster_file(fixture)?.scheduler_addresses());
            let second = Node::start(fixture, &old, "scheduler-2", &join)?;
            ask(fixture, &["cluster", "add-scheduler", &format!("http://127.0.0.1:{port}")])?;
            drop(first);
            Node::scheduler(fixture, &new, FLAG)?.logs("scheduler 2 still runs an older one")?;

            let first = Node::scheduler(fixture, &old, "")?;
            first.logs("scheduler ready")?;
            ensure!(versions(fixture)?[0] == 2, "{}", versions(fixture)?);
            drop((first, second));
            let first = Node::scheduler(fixture, &new, FLAG)?;
            let _second = Node::start(fixture, &new, "scheduler-2", &format!("{line} {FLAG}"))?;
            first.logs("scheduler ready")?;
            ensure!(versions(fixture)?[0] == 4, "{}", versions(fixture)?);
            Ok(())
        });
    }
}
