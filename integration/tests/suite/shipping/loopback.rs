//! Runs the containers of a deployment as processes. Each gets a loopback address of its own, so ports stay as they are.
use std::{
    fs::{self, File},
    path::PathBuf,
    process::Stdio,
    time::Duration,
};

use ancho_common::machine::DefaultMemory;
use ancho_integration::{
    Client,
    client::single_integer,
    cluster::{executors_up, processes::binary},
    ports::free_port,
    wait_until,
};
use anyhow::{Context, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    process::{Child, Command},
};

use super::{logs_memory, output, root};

const PATIENCE: Duration = Duration::from_secs(120);
/// What a busy node needs to stop, and the pause before SIGTERM in the chart.
const SHORTEST_GRACE: Duration = Duration::from_secs(35);

pub enum Probe {
    Exec(Vec<String>),
    Http { port: u64, path: String },
}

pub struct Container {
    /// The name by which the others reach it.
    pub host: String,
    pub args: Vec<String>,
    pub env: Vec<(String, String)>,
    pub probes: Vec<Probe>,
    /// The time between SIGTERM and SIGKILL.
    pub grace: Duration,
}

struct Deployment {
    containers: Vec<Container>,
    /// The first three bytes of the addresses.
    subnet: String,
    dir: tempfile::TempDir,
}

impl Deployment {
    fn address(&self, node: usize) -> String {
        format!("{}.{}", self.subnet, node + 1)
    }

    fn log(&self, node: usize) -> PathBuf {
        self.dir.path().join(format!("{node}.log"))
    }

    /// An argument or a variable with this test's addresses and directories in it.
    fn localize(&self, node: usize, text: &str) -> anyhow::Result<String> {
        let own = self.address(node);
        let volume = self.dir.path().join(node.to_string());
        let mut text = text.replace("127.0.0.1", &own).replace("0.0.0.0", &own);
        text = text.replace("/var/lib/ancho", &volume.to_string_lossy());
        for (other, container) in self.containers.iter().enumerate() {
            text = text.replace(&format!("//{}:", container.host), &format!("//{}:", self.address(other)));
        }
        let is_known = text.split("://").skip(1).all(|rest| rest.starts_with(&self.subnet));
        ensure!(is_known, "{text} names a host that the deployment does not have");
        Ok(text)
    }

    /// `ancho` as it runs in a container of the image.
    fn command(&self, node: usize, args: &[String]) -> anyhow::Result<Command> {
        let dockerfile = fs::read_to_string(root().join("deploy/Dockerfile"))?;
        let (_, last_stage) = dockerfile.rsplit_once("\nFROM ").context("the last stage of the Dockerfile")?;
        let of_image = last_stage.lines().filter_map(|line| line.strip_prefix("ENV ")).flat_map(str::split_whitespace);
        let own = self.containers[node].env.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let mut command = Command::new(binary()?);
        command.env_clear().current_dir(self.dir.path()).stdin(Stdio::null()).kill_on_drop(true);
        for (name, value) in of_image.filter_map(|pair| pair.split_once('=')).chain(own) {
            command.env(name, self.localize(node, value)?);
        }
        for arg in args {
            command.arg(self.localize(node, arg)?);
        }
        Ok(command)
    }

    fn start(&self, node: usize) -> anyhow::Result<Child> {
        let log = File::create(self.log(node))?;
        Ok(self.command(node, &self.containers[node].args)?.stdout(log.try_clone()?).stderr(log).spawn()?)
    }

    async fn probe(&self, node: usize, probe: &Probe) -> anyhow::Result<Option<()>> {
        match probe {
            Probe::Exec(words) => {
                ensure!(words[0] == "ancho", "the image has no {}", words[0]);
                output(&mut self.command(node, &words[1..])?).await?;
            }
            Probe::Http { port, path } => {
                let mut socket = TcpStream::connect(format!("{}:{port}", self.address(node))).await?;
                let request = format!("GET {path} HTTP/1.1\r\nHost: pod\r\nConnection: close\r\n\r\n");
                socket.write_all(request.as_bytes()).await?;
                let mut reply = String::new();
                socket.read_to_string(&mut reply).await?;
                ensure!(reply.starts_with("HTTP/1.1 200"), "{reply}");
            }
        }
        Ok(Some(()))
    }

    async fn wait_healthy(&self, node: usize) -> anyhow::Result<()> {
        for probe in &self.containers[node].probes {
            let passed = wait_until(&self.containers[node].host, PATIENCE, || self.probe(node, probe)).await;
            passed.with_context(|| fs::read_to_string(self.log(node)).unwrap_or_default())?;
        }
        Ok(())
    }

    async fn stop(&self, node: usize, child: &mut Child) -> anyhow::Result<()> {
        let container = &self.containers[node];
        ensure!(container.grace >= SHORTEST_GRACE, "{} is killed after {:?}", container.host, container.grace);
        kill(Pid::from_raw(i32::try_from(child.id().context("it has ended")?)?), Signal::SIGTERM)?;
        let status = tokio::time::timeout(container.grace, child.wait()).await??;
        ensure!(status.success(), "{}: {status}\n{}", container.host, fs::read_to_string(self.log(node))?);
        Ok(())
    }

    /// The runbook for a lost volume, on the second scheduler. Only for the chart, whose pods have `ANCHO_JOIN`.
    async fn replace_scheduler(&mut self, child: &mut Child) -> anyhow::Result<()> {
        const LOST: usize = 1;
        let Some(join) = self.containers[LOST].env.iter().position(|(name, _)| name == "ANCHO_JOIN") else {
            return Ok(());
        };
        let [member, lost] = [0, LOST].map(|node| format!("http://{}:50052", self.containers[node].host));
        child.kill().await?;
        fs::remove_dir_all(self.dir.path().join(LOST.to_string()))?;
        let mut refused = self.start(LOST)?;
        let status = tokio::time::timeout(PATIENCE, refused.wait()).await??;
        let log = fs::read_to_string(self.log(LOST))?;
        ensure!(!status.success() && log.contains("--join"), "{status}\n{log}");

        self.containers[LOST].env[join].1 = member;
        *child = self.start(LOST)?;
        // Kubernetes would restart a pod that failed its startup probe while it waits.
        wait_until("the startup probe", PATIENCE, || self.probe(LOST, &self.containers[LOST].probes[0])).await?;
        let log = self.log(LOST);
        let waits = || async { Ok(fs::read_to_string(&log)?.contains("waiting to be added").then_some(())) };
        wait_until("the offer to join", PATIENCE, waits).await?;
        let add = ["cluster", "add-scheduler", lost.as_str(), "--url", "grpc://127.0.0.1:50051"].map(String::from);
        output(&mut self.command(0, &add)?).await?;
        self.wait_healthy(LOST).await
    }
}

/// Three schedulers and three executors form a cluster, pass their probes, and keep their rows through the loss of a
/// scheduler's volume and a rolling restart.
pub async fn check(mut containers: Vec<Container>) -> anyhow::Result<()> {
    containers.sort_by_key(|container| container.args[0] != "scheduler");
    let roles: Vec<&str> = containers.iter().map(|container| container.args[0].as_str()).collect();
    ensure!(roles == [["scheduler"; 3], ["executor"; 3]].concat(), "{roles:?}");
    // No other test has this number.
    let [high, low] = free_port()?.to_be_bytes();
    let mut deployment = Deployment { containers, subnet: format!("127.{high}.{low}"), dir: tempfile::tempdir()? };

    // Schedulers come first: their readiness must not depend on executors.
    let mut children = Vec::new();
    for nodes in [0..3, 3..6] {
        for node in nodes.clone() {
            children.push(deployment.start(node)?);
        }
        for node in nodes {
            deployment.wait_healthy(node).await?;
        }
    }
    let client = Client::new(&format!("grpc://{}:50051", deployment.address(0)))?;
    let all_up = || async { Ok((executors_up(&client.status().await?)? == 3).then_some(())) };
    wait_until("three executors", PATIENCE, all_up).await?;
    let log = fs::read_to_string(deployment.log(3))?;
    ensure!(logs_memory(&log, DefaultMemory::alone().executor), "{log}");
    client.update("CREATE TABLE t (k BIGINT) PARTITION BY (bucket(6, k))").await?;
    client.update("INSERT INTO t SELECT value FROM generate_series(1, 100) AS g(value)").await?;
    deployment.replace_scheduler(&mut children[1]).await?;

    for (node, child) in children.iter_mut().enumerate().rev() {
        deployment.stop(node, child).await?;
        *child = deployment.start(node)?;
        deployment.wait_healthy(node).await?;
        let sum = || async { single_integer(&client.query("SELECT sum(k) FROM t").await?).map(Some) };
        ensure!(wait_until("the rows", PATIENCE, sum).await? == 5050);
    }
    for child in &mut children {
        child.kill().await?;
    }
    Ok(())
}
