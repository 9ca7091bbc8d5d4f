//! Runs the containers of a deployment as processes. Each gets a loopback address of its own, so ports stay as they are.
use std::{
    fs::{self, File},
    os::unix::fs::symlink,
    path::PathBuf,
    process::Stdio,
    time::Duration,
};

use ancho_core::{error::ErrorKind, machine::DefaultMemory, tls::NODE_NAME};
use ancho_integration::{
    Client,
    client::{Failure, single_integer},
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

pub const PATIENCE: Duration = Duration::from_secs(120);
/// What a busy node needs to stop, and the pause before SIGTERM in the chart.
const SHORTEST_GRACE: Duration = Duration::from_secs(35);
const DATA: &str = "/var/lib/ancho";
const PASSWORD: &str = "/etc/ancho/auth/admin-password";

pub enum Probe {
    Exec(Vec<String>),
    Http { port: u64, path: String },
}

pub struct Container {
    /// The name by which the others reach it.
    pub host: String,
    pub args: Vec<String>,
    pub env: Vec<(String, String)>,
    /// Each volume's name, and the path at which it is mounted.
    pub mounts: Vec<(String, String)>,
    pub probes: Vec<Probe>,
    /// The time between SIGTERM and SIGKILL.
    pub grace: Duration,
}

pub struct Deployment {
    /// The schedulers come first.
    pub containers: Vec<Container>,
    /// The first three bytes of the addresses.
    subnet: String,
    dir: tempfile::TempDir,
}

/// The variables that the image sets.
pub fn image_env() -> anyhow::Result<Vec<(String, String)>> {
    let dockerfile = fs::read_to_string(root().join("deploy/Dockerfile"))?;
    let (_, last_stage) = dockerfile.rsplit_once("\nFROM ").context("the last stage of the Dockerfile")?;
    let pairs = last_stage.lines().filter_map(|line| line.strip_prefix("ENV ")).flat_map(str::split_whitespace);
    Ok(pairs.filter_map(|pair| pair.split_once('=')).map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

impl Deployment {
    pub fn new() -> anyhow::Result<Self> {
        // No other test has this number.
        let [high, low] = free_port()?.to_be_bytes();
        let dir = tempfile::tempdir()?;
        let bin = dir.path().join("bin");
        fs::create_dir(&bin)?;
        symlink(binary()?, bin.join("ancho"))?;
        symlink(root().join("deploy/init-secrets.sh"), bin.join("ancho-init-secrets"))?;
        Ok(Self { containers: Vec::new(), subnet: format!("127.{high}.{low}"), dir })
    }

    /// The addresses of the first three containers, which the certificate needs, separated by commas.
    pub fn hosts(&self) -> String {
        [0, 1, 2].map(|node| self.address(node)).join(",")
    }

    /// The directory of a volume, which is created when it is first used.
    pub fn volume(&self, name: &str) -> anyhow::Result<PathBuf> {
        let dir = self.dir.path().join("volumes").join(name);
        fs::create_dir_all(&dir)?;
        Ok(dir)
    }

    /// A path in a container. What is on none of its volumes does not exist.
    fn file(&self, node: usize, path: &str) -> anyhow::Result<PathBuf> {
        Ok(self.root_of(node)?.join(path.trim_start_matches('/')))
    }

    fn root_of(&self, node: usize) -> anyhow::Result<PathBuf> {
        let container = &self.containers[node];
        let top = self.dir.path().join("containers").join(&container.host);
        for (name, target) in &container.mounts {
            let (volume, link) = (self.volume(name)?, top.join(target.trim_start_matches('/')));
            if !link.is_symlink() {
                fs::create_dir_all(link.parent().context("a mount at the root")?)?;
                symlink(volume, link)?;
            }
        }
        Ok(top)
    }

    fn address(&self, node: usize) -> String {
        format!("{}.{}", self.subnet, node + 1)
    }

    fn log(&self, node: usize) -> PathBuf {
        self.dir.path().join(format!("{node}.log"))
    }

    /// An argument or a variable with this test's addresses and directories in it.
    fn localize(&self, node: usize, text: &str) -> anyhow::Result<String> {
        let own = self.address(node);
        let mut text = text.replace("127.0.0.1", &own).replace("0.0.0.0", &own);
        for dir in [DATA, "/etc/ancho", "/run/ancho"] {
            text = text.replace(dir, &self.file(node, dir)?.to_string_lossy());
        }
        for (other, container) in self.containers.iter().enumerate() {
            text = text.replace(&format!("//{}:", container.host), &format!("//{}:", self.address(other)));
        }
        let is_known = text.split("://").skip(1).all(|rest| rest.starts_with(&self.subnet));
        ensure!(is_known, "{text} names a host that the deployment does not have");
        Ok(text)
    }

    /// A program as it runs in a container.
    pub fn command(&self, node: usize, program: &str, args: &[String]) -> anyhow::Result<Command> {
        let mut command = Command::new(program);
        command.env_clear().current_dir(self.dir.path()).stdin(Stdio::null()).kill_on_drop(true);
        command.env("PATH", format!("{}/bin:/usr/bin:/bin", self.dir.path().display()));
        for (name, value) in &self.containers[node].env {
            command.env(name, self.localize(node, value)?);
        }
        for arg in args {
            command.arg(self.localize(node, arg)?);
        }
        Ok(command)
    }

    pub fn start(&self, node: usize) -> anyhow::Result<Child> {
        // Here a node is on loopback, where it would start in any case.
        let env = &self.containers[node].env;
        let variable = |wanted: &str| env.iter().find(|(name, _)| *name == wanted).map(|(_, value)| value.as_str());
        let is_secure =
            variable("ANCHO_TLS_DIR").is_some() && variable("ANCHO_TLS_MODE").is_none_or(|mode| mode == "require");
        ensure!(is_secure != (variable("ANCHO_ALLOW_INSECURE") == Some("true")), "node {node} has {env:?}");
        let log = File::create(self.log(node))?;
        let mut command = self.command(node, "ancho", &self.containers[node].args)?;
        // Only on loopback does a node check the host of a request.
        command.env("ANCHO_ALLOWED_HOSTS", format!("{},{NODE_NAME}", self.containers[node].host));
        Ok(command.stdout(log.try_clone()?).stderr(log).spawn()?)
    }

    /// What a node that must not start has logged.
    pub async fn refusal(&self, node: usize) -> anyhow::Result<String> {
        let mut child = self.start(node)?;
        let status = tokio::time::timeout(PATIENCE, child.wait()).await??;
        let log = fs::read_to_string(self.log(node))?;
        ensure!(!status.success(), "{log}");
        Ok(log)
    }

    async fn http(&self, node: usize, port: u64, path: &str) -> anyhow::Result<String> {
        let mut socket = TcpStream::connect(format!("{}:{port}", self.address(node))).await?;
        socket
            .write_all(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").as_bytes())
            .await?;
        let mut reply = String::new();
        socket.read_to_string(&mut reply).await?;
        Ok(reply)
    }

    async fn probe(&self, node: usize, probe: &Probe) -> anyhow::Result<Option<()>> {
        match probe {
            Probe::Exec(words) => {
                let dockerfile = fs::read_to_string(root().join("deploy/Dockerfile"))?;
                ensure!(dockerfile.contains(&format!(" {} ", words[0])), "the image has no {}", words[0]);
                output(&mut self.command(node, &words[0], &words[1..])?).await?;
            }
            Probe::Http { port, path } => {
                let reply = self.http(node, *port, path).await?;
                ensure!(reply.starts_with("HTTP/1.1 200"), "{reply}");
            }
        }
        Ok(Some(()))
    }

    pub async fn wait_healthy(&self, node: usize) -> anyhow::Result<()> {
        for probe in &self.containers[node].probes {
            let passed = wait_until(&self.containers[node].host, PATIENCE, || self.probe(node, probe)).await;
            passed.with_context(|| fs::read_to_string(self.log(node)).unwrap_or_default())?;
        }
        Ok(())
    }

    pub async fn stop(&self, node: usize, child: &mut Child) -> anyhow::Result<()> {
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
        fs::remove_dir_all(self.file(LOST, DATA)?.canonicalize()?)?;
        let log = self.refusal(LOST).await?;
        ensure!(log.contains("--join"), "{log}");

        self.containers[LOST].env[join].1 = member;
        *child = self.start(LOST)?;
        // Kubernetes would restart a pod that failed its startup probe while it waits.
        wait_until("the startup probe", PATIENCE, || self.probe(LOST, &self.containers[LOST].probes[0])).await?;
        let log = self.log(LOST);
        let waits = || async { Ok(fs::read_to_string(&log)?.contains("waiting to be added").then_some(())) };
        wait_until("the offer to join", PATIENCE, waits).await?;
        let is_ready = self.probe(LOST, &self.containers[LOST].probes[2]).await.is_ok();
        ensure!(!is_ready, "a scheduler that is no member would get clients");
        let add = ["cluster", "add-scheduler", lost.as_str(), "--password-file", PASSWORD].map(String::from);
        output(&mut self.command(0, "ancho", &add)?).await?;
        self.wait_healthy(LOST).await
    }

    pub fn plaintext_client(&self) -> anyhow::Result<Client> {
        Ok(Client::new(&format!("grpc://{}:50051", self.address(0)))?)
    }

    fn anonymous_client(&self) -> anyhow::Result<Client> {
        let ca = self.file(0, "/etc/ancho/tls/ca.crt")?;
        Ok(Client::with_tls(&format!("grpc+tls://{}:50051", self.address(0)), &ca)?)
    }

    fn password(&self) -> anyhow::Result<String> {
        Ok(fs::read_to_string(self.file(0, PASSWORD)?)?)
    }

    pub fn admin_client(&self) -> anyhow::Result<Client> {
        Ok(self.anonymous_client()?.with_password("admin", &self.password()?))
    }

    /// Plaintext, missing credentials and local files are refused, metrics are not, and each secret is only where it is needed.
    pub async fn check_security(&self) -> anyhow::Result<()> {
        let plaintext = self.plaintext_client()?.query("SELECT 1").await.err();
        ensure!(format!("{plaintext:?}").contains("requires TLS"), "{plaintext:?}");
        let reply = self.http(0, 8090, "/v1/cluster").await?;
        ensure!(reply.contains("requires TLS"), "{reply}");
        let postgres = format!("postgresql://admin@{}:50432/ancho", self.address(0));
        let refusal = crate::postgres::harness::connect(&postgres).await.err();
        ensure!(format!("{refusal:?}").contains("requires TLS"), "{refusal:?}");
        let anonymous = self.anonymous_client()?;
        for client in [anonymous.with_password("admin", "admin"), anonymous] {
            let refusal = client.query("SELECT 1").await.err();
            ensure!(refusal.as_ref().map(Failure::kind) == Some(ErrorKind::Unauthenticated), "{refusal:?}");
        }
        let file = self.dir.path().join("outside.csv");
        fs::write(&file, "k\n1\n")?;
        let spec = format!("datasets: [{{name: outside, from: 'file://{}', acceleration: {{}}}}]", file.display());
        let applied = self.admin_client()?.apply(&spec).await;
        ensure!(format!("{applied:?}").contains("--local-files"), "{applied:?}");

        let password = self.password()?;
        ensure!(password.len() >= 32, "the password has {} characters", password.len());
        for (node, container) in self.containers.iter().enumerate() {
            let (host, is_scheduler) = (&container.host, container.args[0] == "scheduler");
            let internal =
                Client::new(&format!("grpc://{}:{}", self.address(node), if is_scheduler { 50052 } else { 50053 }))?;
            let refusal = internal.query("SELECT 1").await.err();
            ensure!(format!("{refusal:?}").contains("requires mutual TLS"), "{host}: {refusal:?}");
            let metrics = self.http(node, 9090, "/metrics").await?;
            ensure!(metrics.starts_with("HTTP/1.1 200") && metrics.contains("ancho_"), "{host}: {metrics}");
            let shown = format!("{:?} {:?} {}", container.args, container.env, fs::read_to_string(self.log(node))?);
            ensure!(!shown.contains(&password), "{host} shows the password");
            ensure!(self.file(node, PASSWORD)?.exists() == is_scheduler, "{host}: only schedulers need the password");
            for key in ["/etc/ancho/ca/ca.key", "/etc/ancho/tls/ca.key"] {
                ensure!(!self.file(node, key)?.exists(), "{host} has {key}");
            }
        }
        Ok(())
    }

    /// Three schedulers and three executors form a secure cluster, pass their probes, and keep their rows through the loss
    /// of a scheduler's volume and a rolling restart.
    pub async fn check(mut self) -> anyhow::Result<()> {
        self.containers.sort_by_key(|container| container.args[0] != "scheduler");
        let roles: Vec<&str> = self.containers.iter().map(|container| container.args[0].as_str()).collect();
        ensure!(roles == [["scheduler"; 3], ["executor"; 3]].concat(), "{roles:?}");

        // Schedulers come first: their readiness must not depend on executors.
        let mut children = Vec::new();
        for nodes in [0..3, 3..6] {
            for node in nodes.clone() {
                children.push(self.start(node)?);
            }
            for node in nodes {
                self.wait_healthy(node).await?;
            }
        }
        let client = self.admin_client()?;
        let all_up = || async { Ok((executors_up(&client.status().await?)? == 3).then_some(())) };
        wait_until("three executors", PATIENCE, all_up).await?;
        let log = fs::read_to_string(self.log(3))?;
        ensure!(logs_memory(&log, DefaultMemory::alone().executor), "{log}");
        self.check_security().await?;
        write_rows(&client).await?;
        self.replace_scheduler(&mut children[1]).await?;

        for (node, child) in children.iter_mut().enumerate().rev() {
            self.stop(node, child).await?;
            *child = self.start(node)?;
            self.wait_healthy(node).await?;
            wait_for_rows(&client).await?;
        }
        for child in &mut children {
            child.kill().await?;
        }
        Ok(())
    }
}

pub async fn write_rows(client: &Client) -> anyhow::Result<()> {
    let status = client.status().await?;
    let up = status["executors"].as_array().into_iter().flatten().filter(|executor| executor["state"] == "up").count();
    client.update("CREATE TABLE t (k BIGINT) PARTITION BY (bucket(6, k))").await?;
    let replicas = single_integer(&client.query("SELECT CAST(max(replicas) AS BIGINT) FROM system.tables").await?)?;
    ensure!(up < 2 || replicas == 2, "the deployment sets no default for replicas");
    client.update("INSERT INTO t SELECT value FROM generate_series(1, 100) AS g(value)").await?;
    Ok(())
}

pub async fn wait_for_rows(client: &Client) -> anyhow::Result<()> {
    let sum = || async { single_integer(&client.query("SELECT sum(k) FROM t").await?).map(Some) };
    ensure!(wait_until("the rows", PATIENCE, sum).await? == 5050);
    Ok(())
}
