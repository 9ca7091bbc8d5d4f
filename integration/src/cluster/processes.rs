//! A cluster of real processes of the `ancho` binary, which can be killed, paused and started again.
mod reconfigure;
mod secure;
mod terminate;

use std::{
    env,
    fmt::Write as _,
    fs::{self, File},
    io::{Read, Write},
    net::{Ipv4Addr, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, bail, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

pub use self::secure::ADMIN_PASSWORD;
use super::{leader, metrics, network::Network, options::ClusterOptions, wait_serving};
use crate::{client::Client, object_store::S3Server, ports::free_port, wait::wait_until};

/// Longest time for one node to be ready after its start.
const READY_LIMIT: Duration = Duration::from_secs(60);

/// Longest time for a node to end after it was asked to.
const STOP_LIMIT: Duration = Duration::from_secs(40);

/// Lines of each log that a failed test shows.
const LOG_TAIL: usize = 60;

/// What a cluster is made of.
#[derive(Debug, Clone, Default)]
pub struct ProcessBuilder {
    options: ClusterOptions,
    network: Option<Arc<Network>>,
    scheduler_flags: Vec<String>,
    executor_flags: Vec<String>,
    clock_library: Option<PathBuf>,
    environment: Vec<(String, String)>,
    secure: bool,
    open_files: Option<(u64, u64)>,
    in_memory: bool,
    binary: Option<PathBuf>,
}

impl ProcessBuilder {
    /// Number of schedulers: 1, 3 or 5.
    #[must_use]
    pub fn schedulers(mut self, n: usize) -> Self {
        self.options.schedulers = n;
        self
    }

    /// The binary that the nodes start on, instead of today's.
    #[must_use]
    pub fn binary(mut self, binary: &Path) -> Self {
        self.binary = Some(binary.to_owned());
        self
    }

    /// Number of executors.
    #[must_use]
    pub fn executors(mut self, n: usize) -> Self {
        self.options.executors = n;
        self
    }

    /// Streams per task of every query.
    #[must_use]
    pub fn streams(mut self, n: usize) -> Self {
        self.options.streams = n;
        self
    }

    /// How long a query waits for a partition that nobody serves.
    #[must_use]
    pub fn partition_wait(mut self, wait: Duration) -> Self {
        self.options.partition_wait = wait;
        self
    }

    /// After how long a silent executor counts as down.
    #[must_use]
    pub fn session_ttl(mut self, ttl: Duration) -> Self {
        self.options.session_ttl = ttl;
        self
    }

    /// After how long others take over what a snapshot has of an executor that is down.
    #[must_use]
    pub fn failover_after(mut self, time: Duration) -> Self {
        self.options.failover_after = time;
        self
    }

    /// Each process on a host of this network: the schedulers first, then the executors.
    #[must_use]
    pub fn network(mut self, network: Option<Arc<Network>>) -> Self {
        self.network = network;
        self
    }

    /// More of the command line of each scheduler.
    #[must_use]
    pub fn scheduler_flags(mut self, flags: &str) -> Self {
        self.scheduler_flags.extend(flags.split_whitespace().map(str::to_owned));
        self
    }

    /// More of the command line of each executor.
    #[must_use]
    pub fn executor_flags(mut self, flags: &str) -> Self {
        self.executor_flags.extend(flags.split_whitespace().map(str::to_owned));
        self
    }

    /// All nodes find this S3 server, at this URL: its own or that of a proxy.
    #[must_use]
    pub fn s3(self, server: &S3Server, endpoint: &str) -> Self {
        server
            .environment()
            .iter()
            .fold(self, |builder, (name, value)| builder.env(name, value))
            .env("AWS_ENDPOINT", endpoint)
    }

    /// Each node has a wall clock of its own: see [`Processes::set_clock`].
    ///
    /// # Errors
    /// libfaketime is not installed.
    pub fn own_clocks(mut self) -> anyhow::Result<Self> {
        self.clock_library = Some(clock_library()?);
        Ok(self.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("FAKETIME_CACHE_DURATION", "1"))
    }

    /// The URL at which other nodes reach a port of a host.
    fn advertise(&self, host: usize, port: u16) -> anyhow::Result<String> {
        let direct = (Ipv4Addr::LOCALHOST, port).into();
        Ok(format!("http://{}", self.network.as_ref().map_or(Ok(direct), |network| network.advertise(host, port))?))
    }

    fn address(&self, host: usize) -> Ipv4Addr {
        self.network.as_ref().map_or(Ipv4Addr::LOCALHOST, |network| network.address(host))
    }

    /// The same node on its host.
    fn hosted(&self, host: usize, mut node: Node) -> Node {
        node.address = self.address(host);
        node.arguments.extend(["--bind".to_owned(), node.address.to_string()]);
        if !node.address.is_loopback() {
            // A released binary would refuse the flag.
            node.environment.extend([("ANCHO_ALLOW_INSECURE".to_owned(), "true".to_owned())]);
        }
        node.host = self.network.clone().map(|network| (network, host));
        if let Some(library) = &self.clock_library {
            let clock = [("LD_PRELOAD", library.clone()), ("FAKETIME_TIMESTAMP_FILE", node.clock_file())];
            node.environment.extend(clock.map(|(name, path)| (name.to_owned(), path.display().to_string())));
        }
        if let Some(Network::Namespaces(network)) = self.network.as_deref() {
            node.arguments.splice(..0, network.launching(host, &node.binary));
            node.binary = "ip".into();
        }
        node
    }

    /// The soft and the hard limit of open files that every node starts with.
    #[must_use]
    pub fn open_files(mut self, soft: u64, hard: u64) -> Self {
        self.open_files = Some((soft, hard));
        self
    }

    /// The folders of the nodes are on a file system in memory, if there is one with 8 GiB free.
    #[must_use]
    pub fn in_memory(mut self) -> Self {
        self.in_memory = true;
        self
    }

    fn home(&self) -> PathBuf {
        let memory = Path::new("/dev/shm");
        let free = nix::sys::statvfs::statvfs(memory).map_or(0, |disk| disk.blocks_available() * disk.fragment_size());
        if self.in_memory && free >= 8 << 30 { memory.to_owned() } else { env::temp_dir() }
    }

    /// An environment variable of every node.
    #[must_use]
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Starts it and waits until every scheduler sees every executor.
    ///
    /// # Errors
    /// The binary is not built, or a node is not ready in time; its log is shown.
    pub async fn start(mut self) -> anyhow::Result<Processes> {
        let binary = self.binary.clone().map_or_else(binary, Ok)?;
        let dir = tempfile::Builder::new().prefix("ancho-").tempdir_in(self.home());
        let dir = dir.context("make a folder for the cluster")?;
        let logs = dir.path().join("logs");
        fs::create_dir_all(&logs).with_context(|| format!("create {}", logs.display()))?;
        if self.secure {
            self.write_secrets(dir.path())?;
        }
        let builder = self.clone();
        let mut cluster = Processes {
            schedulers: Vec::new(),
            executors: Vec::new(),
            builder,
            admin_token: None,
            logs,
            finished: false,
            dir,
        };
        let ports = (0..self.options.schedulers).map(|_| SchedulerPorts::take()).collect::<anyhow::Result<Vec<_>>>()?;
        let internal: Vec<String> = ports
            .iter()
            .enumerate()
            .map(|(host, p)| self.advertise(host, p.internal))
            .collect::<anyhow::Result<_>>()?;
        for (index, ports) in ports.into_iter().enumerate() {
            let node = cluster.node(&binary, &format!("scheduler-{}", index + 1), &self.environment);
            let arguments = self.scheduler_arguments(index, &ports, &internal, &node.data_dir);
            let node = self.hosted(index, Node { arguments, metrics_port: ports.metrics, ..node });
            cluster.schedulers.push(SchedulerNode { node, ports });
        }
        for scheduler in &mut cluster.schedulers {
            scheduler.node.spawn()?;
        }
        for _ in 0..self.options.executors {
            cluster.add_executor()?;
        }
        cluster.wait_ready().await?;
        if self.secure {
            cluster.log_in().await?;
        }
        Ok(cluster)
    }

    fn scheduler_arguments(
        &self,
        index: usize,
        ports: &SchedulerPorts,
        internal: &[String],
        data_dir: &Path,
    ) -> Vec<String> {
        let mut arguments = command_line("scheduler", &self.scheduler_flags, "2GiB");
        let mut flag = |name: &str, value: String| arguments.extend([format!("--{name}"), value]);
        flag("data-dir", data_dir.display().to_string());
        flag("advertise-url", internal[index].clone());
        flag("node-id", (index + 1).to_string());
        flag("flight-port", ports.flight.to_string());
        flag("http-port", ports.http.to_string());
        flag("metrics-port", ports.metrics.to_string());
        flag("internal-port", ports.internal.to_string());
        flag("partition-wait", format!("{}ms", self.options.partition_wait.as_millis()));
        flag("session-ttl", format!("{}ms", self.options.session_ttl.as_millis()));
        flag("failover-after", format!("{}ms", self.options.failover_after.as_millis()));
        flag("streams", self.options.streams.to_string());
        if internal.len() > 1 {
            let peers = (1..).zip(internal).map(|(id, url): (usize, _)| format!("{id}={url}"));
            flag("peers", peers.collect::<Vec<_>>().join(","));
        }
        arguments
    }

    fn executor_arguments(&self, port: u16, metrics_port: u16, internal: &[String], data_dir: &Path) -> Vec<String> {
        let mut arguments = command_line("executor", &self.executor_flags, "4GiB");
        let mut flag = |name: &str, value: String| arguments.extend([format!("--{name}"), value]);
        flag("scheduler-address", internal.join(","));
        flag("data-dir", data_dir.display().to_string());
        flag("port", port.to_string());
        flag("metrics-port", metrics_port.to_string());
        flag("streams", self.options.streams.to_string());
        arguments
    }
}

/// A role and its flags. Limits follow from `--memory`, whose default would make tests depend on the machine.
fn command_line(role: &str, flags: &[String], memory: &str) -> Vec<String> {
    let mut line = [vec![role.to_owned()], flags.to_vec()].concat();
    if !flags.iter().any(|flag| flag.starts_with("--memory")) {
        line.extend(["--memory".to_owned(), memory.to_owned()]);
    }
    line
}

/// libfaketime, which sets the wall clock of a process that preloads it.
///
/// # Errors
/// It is not installed.
pub fn clock_library() -> anyhow::Result<PathBuf> {
    let folders = [
        format!("/usr/lib/{}-linux-gnu", env::consts::ARCH),
        "/usr/lib64".into(),
        "/usr/lib".into(),
        "/usr/local/lib".into(),
    ];
    let library =
        folders.iter().map(|folder| Path::new(folder).join("faketime/libfaketimeMT.so.1")).find(|path| path.exists());
    library.context("clocks are set with libfaketime: install that package")
}

/// The `ancho` binary of the profile that the tests were built with.
///
/// # Errors
/// It is not there; the message says how to build it.
pub fn binary() -> anyhow::Result<PathBuf> {
    let test = env::current_exe().context("find the test's own executable")?;
    // Cargo puts it somewhere below `PROFILE/build`.
    let build = test.ancestors().find(|folder| folder.ends_with("build"));
    let profile = build.and_then(Path::parent).context("the test's executable lies in no profile folder")?;
    let binary = profile.join("ancho");
    let name = profile.file_name().unwrap_or_default().to_string_lossy();
    let name = if name == "debug" { "dev".into() } else { name };
    ensure!(
        binary.is_file(),
        "{} is missing: build it with `cargo build --profile {name} -p ancho-cli`",
        binary.display()
    );
    Ok(binary)
}

/// The binary of a later release, with another plan key and one more cluster version: `cli/examples/ancho-next.rs`, or the
/// file that `ANCHO_NEXT_BINARY` names.
///
/// # Errors
/// It is not there; the message says how to build it.
pub fn next_binary() -> anyhow::Result<PathBuf> {
    let path = match env::var_os("ANCHO_NEXT_BINARY") {
        Some(path) => PathBuf::from(path),
        None => binary()?.with_file_name("examples").join("ancho-next"),
    };
    fs::canonicalize(&path).with_context(|| {
        format!("{} is missing: build it with `make build-tests`, or set ANCHO_NEXT_BINARY", path.display())
    })
}

/// The binary of the last release, which `ANCHO_RELEASED_BINARY` names.
///
/// # Errors
/// The variable is not set.
pub fn released_binary() -> anyhow::Result<PathBuf> {
    let path = env::var_os("ANCHO_RELEASED_BINARY").context("set ANCHO_RELEASED_BINARY, or run `make test-full`")?;
    Ok(path.into())
}

#[derive(Debug, Clone, Copy)]
struct SchedulerPorts {
    flight: u16,
    http: u16,
    metrics: u16,
    internal: u16,
}

impl SchedulerPorts {
    fn take() -> anyhow::Result<Self> {
        Ok(Self { flight: free_port()?, http: free_port()?, metrics: free_port()?, internal: free_port()? })
    }
}

#[derive(Debug)]
struct SchedulerNode {
    node: Node,
    ports: SchedulerPorts,
}

/// One process and how to start it.
#[derive(Debug)]
struct Node {
    name: String,
    binary: PathBuf,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    data_dir: PathBuf,
    address: Ipv4Addr,
    metrics_port: u16,
    log: PathBuf,
    host: Option<(Arc<Network>, usize)>,
    /// Soft and hard limit.
    open_files: Option<(u64, u64)>,
    child: Option<Child>,
}

impl Node {
    /// Says how far its wall clock is off, if it has one of its own.
    fn clock_file(&self) -> PathBuf {
        self.data_dir.with_extension("clock")
    }

    fn set_clock(&self, seconds: i64) -> anyhow::Result<()> {
        let whole = self.data_dir.with_extension("next");
        fs::write(&whole, format!("{seconds:+}\n"))?;
        Ok(fs::rename(whole, self.clock_file())?)
    }

    fn spawn(&mut self) -> anyhow::Result<()> {
        ensure!(self.child.is_none(), "{} runs already", self.name);
        let mut log = File::options().create(true).append(true).open(&self.log);
        let log = log.as_mut().map_err(|e| anyhow::anyhow!("open {}: {e}", self.log.display()))?;
        writeln!(log, "==== started: ancho {}", self.arguments.join(" "))?;
        self.set_clock(0)?;
        let mut command = Command::new(&self.binary);
        if let Some((soft, hard)) = self.open_files {
            command = Command::new("sh");
            let script = format!(r#"ulimit -S -n {soft} && ulimit -H -n {hard} && exec "$0" "$@""#);
            command.arg("-c").arg(script).arg(&self.binary);
        }
        let child = command
            .args(&self.arguments)
            .envs(self.environment.iter().map(|(k, v)| (k, v)))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log.try_clone()?)
            .spawn()
            .with_context(|| format!("start {}", self.name))?;
        if let Some((network, host)) = &self.host {
            network.started(*host, child.id());
        }
        self.child = Some(child);
        Ok(())
    }

    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let child = self.child.as_ref().with_context(|| format!("{} does not run", self.name))?;
        let pid = Pid::from_raw(i32::try_from(child.id())?);
        kill(pid, signal).with_context(|| format!("send {signal} to {}", self.name))
    }

    fn kill(&mut self) -> anyhow::Result<()> {
        self.signal(Signal::SIGKILL)?;
        if let Some(mut child) = self.child.take() {
            child.wait()?;
        }
        Ok(())
    }

    async fn stop(&mut self) -> anyhow::Result<()> {
        self.signal(Signal::SIGTERM)?;
        ensure!(self.ends_within(STOP_LIMIT).await?, "{} does not end:\n{}", self.name, tail(&self.log));
        Ok(())
    }

    async fn ends_within(&mut self, limit: Duration) -> anyhow::Result<bool> {
        let deadline = Instant::now() + limit;
        while let Some(child) = &mut self.child {
            if child.try_wait()?.is_some() {
                self.child = None;
            } else if Instant::now() > deadline {
                return Ok(false);
            } else {
                sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(true)
    }

    /// An error with the end of its log if the process has ended by itself.
    fn check_alive(&mut self) -> anyhow::Result<()> {
        let ended: Option<ExitStatus> = match &mut self.child {
            Some(child) => child.try_wait()?,
            None => return Ok(()),
        };
        match ended {
            Some(status) => bail!("{} ended by itself ({status}):\n{}", self.name, tail(&self.log)),
            None => Ok(()),
        }
    }
}

/// A running cluster. Dropped without [`Processes::stop`], as a failing test does, it prints the end of every log.
#[derive(Debug)]
pub struct Processes {
    schedulers: Vec<SchedulerNode>,
    executors: Vec<Node>,
    /// For nodes that are added later.
    builder: ProcessBuilder,
    admin_token: Option<String>,
    logs: PathBuf,
    finished: bool,
    dir: TempDir,
}

impl Processes {
    fn node(&self, binary: &Path, name: &str, environment: &[(String, String)]) -> Node {
        Node {
            name: name.to_owned(),
            binary: binary.to_owned(),
            arguments: Vec::new(),
            environment: environment.to_vec(),
            data_dir: self.dir.path().join(name),
            address: Ipv4Addr::LOCALHOST,
            metrics_port: 0,
            log: self.logs.join(format!("{name}.log")),
            host: None,
            open_files: self.builder.open_files,
            child: None,
        }
    }

    /// Number of schedulers.
    #[must_use]
    pub fn scheduler_count(&self) -> usize {
        self.schedulers.len()
    }

    /// Where a scheduler (from 0) serves Flight SQL.
    #[must_use]
    pub fn flight_url(&self, scheduler: usize) -> String {
        let SchedulerNode { node, ports } = &self.schedulers[scheduler];
        format!("{}://{}:{}", if self.builder.secure { "grpc+tls" } else { "grpc" }, node.address, ports.flight)
    }

    /// Where a scheduler (from 0) serves HTTP.
    #[must_use]
    pub fn http_address(&self, scheduler: usize) -> (Ipv4Addr, u16) {
        (self.schedulers[scheduler].node.address, self.schedulers[scheduler].ports.http)
    }

    /// `host:port` of the metrics of each node, the schedulers' first.
    #[must_use]
    pub fn metrics_addresses(&self) -> Vec<String> {
        let nodes = self.schedulers.iter().map(|s| &s.node).chain(&self.executors);
        nodes.map(|node| format!("{}:{}", node.address, node.metrics_port)).collect()
    }

    /// The ids of the running processes, the schedulers' first.
    #[must_use]
    pub fn pids(&self) -> Vec<u32> {
        let nodes = self.schedulers.iter().map(|s| &s.node).chain(&self.executors);
        nodes.filter_map(|node| node.child.as_ref().map(Child::id)).collect()
    }

    /// A client of a scheduler (from 0); in a secure cluster, as `admin`.
    ///
    /// # Errors
    /// Never, with the URLs of a cluster.
    pub fn client(&self, scheduler: usize) -> anyhow::Result<Client> {
        Ok(self.with_admin(self.anonymous_client(scheduler)?))
    }

    /// The folder of an executor (from 0).
    #[must_use]
    pub fn executor_dir(&self, executor: usize) -> &Path {
        &self.executors[executor].data_dir
    }

    /// What a node has logged; they are named `scheduler-1`, `executor-1` and so on.
    ///
    /// # Errors
    /// There is no such node.
    pub fn log(&self, name: &str) -> anyhow::Result<String> {
        Ok(fs::read_to_string(self.logs.join(format!("{name}.log")))?)
    }

    /// Whether an executor (from 0) says by HTTP that it is ready.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn executor_is_ready(&self, executor: usize) -> anyhow::Result<bool> {
        let Node { address, metrics_port, .. } = self.executors[executor];
        Ok(tokio::task::spawn_blocking(move || http_get(address, metrics_port, "/v1/ready")).await??.0 == 200)
    }

    /// Within two seconds the wall clock of a host is off by so many seconds, in a cluster with [`ProcessBuilder::own_clocks`].
    ///
    /// # Errors
    /// There is no such host.
    pub fn set_clock(&self, host: usize, seconds: i64) -> anyhow::Result<()> {
        self.schedulers
            .iter()
            .map(|s| &s.node)
            .chain(&self.executors)
            .nth(host)
            .context("no such host")?
            .set_clock(seconds)
    }

    /// Adds to the command line of an executor (from 0) from its next start on. `--memory` replaces the earlier one.
    pub fn add_executor_flags(&mut self, executor: usize, flags: &str) {
        let arguments = &mut self.executors[executor].arguments;
        if flags.contains("--memory ")
            && let Some(earlier) = arguments.iter().position(|argument| argument == "--memory")
        {
            arguments.drain(earlier..earlier + 2);
        }
        arguments.extend(flags.split_whitespace().map(str::to_owned));
    }

    /// Asks a scheduler (from 0) to end (SIGTERM) and waits until it has.
    ///
    /// # Errors
    /// It does not run, or does not end in time.
    pub async fn stop_scheduler(&mut self, scheduler: usize) -> anyhow::Result<()> {
        self.schedulers[scheduler].node.stop().await
    }

    /// The sum of a metric over all running nodes.
    ///
    /// # Errors
    /// A node does not answer.
    pub async fn metric(&self, name: &str) -> anyhow::Result<f64> {
        Ok(self.metric_by_node(name).await?.iter().sum())
    }

    /// The same for each running node, the schedulers first.
    pub async fn metric_by_node(&self, name: &str) -> anyhow::Result<Vec<f64>> {
        let nodes = self.schedulers.iter().map(|s| &s.node).chain(&self.executors);
        let mut values = Vec::new();
        for (address, port) in nodes.filter(|n| n.child.is_some()).map(|n| (n.address, n.metrics_port)) {
            values.push(metrics::sum(&scrape(address, port).await?, name));
        }
        Ok(values)
    }

    /// The sums of metrics over the running schedulers, each of which is scraped once.
    pub async fn scheduler_metrics<const N: usize>(&self, names: [&str; N]) -> anyhow::Result<[f64; N]> {
        let mut text = String::new();
        for SchedulerNode { node, .. } in &self.schedulers {
            if node.child.is_some() {
                text.push_str(&scrape(node.address, node.metrics_port).await?);
            }
        }
        Ok(names.map(|name| metrics::sum(&text, name)))
    }

    /// Asks an executor (from 0) to end (SIGTERM) and waits until it has.
    ///
    /// # Errors
    /// It does not run, or does not end in time.
    pub async fn stop_executor(&mut self, executor: usize) -> anyhow::Result<()> {
        self.executors[executor].stop().await
    }

    /// Kills a scheduler (from 0) with SIGKILL.
    ///
    /// # Errors
    /// It does not run.
    pub fn kill_scheduler(&mut self, scheduler: usize) -> anyhow::Result<()> {
        self.schedulers[scheduler].node.kill()
    }

    /// Starts a killed scheduler with its folder and ports; it may not be ready yet.
    ///
    /// # Errors
    /// It runs, or cannot be started.
    pub fn start_scheduler(&mut self, scheduler: usize) -> anyhow::Result<()> {
        self.schedulers[scheduler].node.spawn()
    }

    /// Kills an executor (from 0) with SIGKILL.
    ///
    /// # Errors
    /// It does not run.
    pub fn kill_executor(&mut self, executor: usize) -> anyhow::Result<()> {
        self.executors[executor].kill()
    }

    /// Starts a killed executor with its folder and port; it may not be ready yet.
    ///
    /// # Errors
    /// It runs, or cannot be started.
    pub fn start_executor(&mut self, executor: usize) -> anyhow::Result<()> {
        self.executors[executor].spawn()
    }

    /// Sets a variable in the environment of an executor (from 0) from its next start on, or removes it.
    pub fn set_executor_env(&mut self, executor: usize, name: &str, value: Option<&str>) {
        let environment = &mut self.executors[executor].environment;
        environment.retain(|(known, _)| known != name);
        environment.extend(value.map(|value| (name.to_owned(), value.to_owned())));
    }

    /// Whether an executor (from 0) has ended, by itself or by a signal.
    ///
    /// # Errors
    /// The system does not say.
    pub fn executor_ended(&mut self, executor: usize) -> anyhow::Result<bool> {
        let node = &mut self.executors[executor];
        let ended = match &mut node.child {
            Some(child) => child.try_wait()?.is_some(),
            None => true,
        };
        if ended {
            node.child = None;
        }
        Ok(ended)
    }

    /// Stops an executor's execution without ending it (SIGSTOP), or lets it go on (SIGCONT).
    ///
    /// # Errors
    /// It does not run.
    pub fn pause_executor(&self, executor: usize, pause: bool) -> anyhow::Result<()> {
        self.executors[executor].signal(if pause { Signal::SIGSTOP } else { Signal::SIGCONT })
    }

    /// Stops a scheduler's execution without ending it (SIGSTOP), or lets it go on (SIGCONT).
    ///
    /// # Errors
    /// It does not run.
    pub fn pause_scheduler(&self, scheduler: usize, pause: bool) -> anyhow::Result<()> {
        self.schedulers[scheduler].node.signal(if pause { Signal::SIGSTOP } else { Signal::SIGCONT })
    }

    /// Waits until a scheduler says by HTTP that it is ready.
    ///
    /// # Errors
    /// It is not within a minute, or has ended.
    pub async fn wait_scheduler_ready(&mut self, scheduler: usize) -> anyhow::Result<()> {
        let what = format!("{} ready", self.schedulers[scheduler].node.name);
        let cluster = &*self;
        let waited = wait_until(&what, READY_LIMIT, || async move {
            let (status, body) = cluster.readiness(scheduler).await?;
            ensure!(status == 200, "it says {status} {body}");
            Ok(Some(()))
        });
        let result = waited.await;
        self.schedulers[scheduler].node.check_alive()?;
        result.with_context(|| tail(&self.schedulers[scheduler].node.log))
    }

    /// Waits until every running node is ready and every running scheduler sees every running executor.
    ///
    /// # Errors
    /// They are not in time, or one has ended.
    pub async fn wait_ready(&mut self) -> anyhow::Result<()> {
        let running: Vec<usize> =
            (0..self.schedulers.len()).filter(|i| self.schedulers[*i].node.child.is_some()).collect();
        for &scheduler in &running {
            self.wait_scheduler_ready(scheduler).await?;
        }
        let executors = self.executors.iter().filter(|e| e.child.is_some()).count();
        for &scheduler in &running {
            let waited = wait_serving(&self.client(scheduler)?, executors).await;
            self.check_alive()?;
            waited?;
        }
        Ok(())
    }

    /// As [`wait_ready`](Self::wait_ready), and until every running executor says so itself: one that is restarted within
    /// its session counts as up for the schedulers all the time.
    ///
    /// # Errors
    /// As [`wait_ready`](Self::wait_ready).
    pub async fn wait_executors_ready(&mut self) -> anyhow::Result<()> {
        for executor in 0..self.executors.len() {
            if self.executors[executor].child.is_some() {
                let what = format!("{} ready", self.executors[executor].name);
                let ready = || async { Ok(self.executor_is_ready(executor).await?.then_some(())) };
                let waited = wait_until(&what, READY_LIMIT, ready).await;
                self.check_alive()?;
                waited?;
            }
        }
        self.wait_ready().await
    }

    /// Fails with the end of its log if a node has ended that was not killed.
    ///
    /// # Errors
    /// As said.
    pub fn check_alive(&mut self) -> anyhow::Result<()> {
        let schedulers = self.schedulers.iter_mut().map(|s| &mut s.node);
        schedulers.chain(&mut self.executors).try_for_each(Node::check_alive)
    }

    /// Waits until a running scheduler names a leader that runs too; its number (from 0).
    ///
    /// # Errors
    /// None within `limit`.
    pub async fn wait_leader(&self, limit: Duration) -> anyhow::Result<usize> {
        let clients = self.schedulers.iter().enumerate().filter(|(_, s)| s.node.child.is_some());
        let clients = clients.map(|(i, _)| self.client(i)).collect::<anyhow::Result<Vec<_>>>()?;
        wait_until("a leader among the running schedulers", limit, || async {
            let mut last = None;
            for client in &clients {
                let asked = tokio::time::timeout(Duration::from_secs(2), client.status()).await;
                match asked.map_err(anyhow::Error::from).and_then(|r| r.map_err(anyhow::Error::from)) {
                    Ok(status) => {
                        let index = leader(&status)?.and_then(|id| usize::try_from(id).ok()?.checked_sub(1));
                        if let Some(index) = index.filter(|i| self.schedulers[*i].node.child.is_some()) {
                            return Ok(Some(index));
                        }
                    }
                    Err(error) => last = Some(error),
                }
            }
            last.map_or(Ok(None), Err)
        })
        .await
    }

    /// Ends all nodes, politely at first, and forgets the logs.
    ///
    /// # Errors
    /// A node had ended by itself before, or does not end within 40 s.
    pub async fn stop(mut self) -> anyhow::Result<()> {
        self.check_alive()?;
        let executors = std::mem::take(&mut self.executors);
        let schedulers = std::mem::take(&mut self.schedulers);
        // Together, or each would hand its partitions to the next.
        for executor in executors.iter().filter(|executor| executor.child.is_some()) {
            executor.signal(Signal::SIGTERM)?;
        }
        let signalled = executors.into_iter().map(|executor| (executor, true));
        let nodes: Vec<(Node, bool)> = signalled.chain(schedulers.into_iter().map(|s| (s.node, false))).collect();
        let mut stubborn = String::new();
        for (mut node, is_signalled) in nodes {
            if node.child.is_none() {
                continue;
            }
            if !is_signalled {
                node.signal(Signal::SIGTERM)?;
            }
            if !node.ends_within(STOP_LIMIT).await? {
                let _ = writeln!(stubborn, "{} does not end:\n{}", node.name, tail(&node.log));
                node.kill()?;
            }
        }
        ensure!(stubborn.is_empty(), "{stubborn}");
        self.finished = true;
        Ok(())
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        let nodes = self.schedulers.iter_mut().map(|s| &mut s.node).chain(&mut self.executors);
        for child in nodes.filter_map(|node| node.child.as_mut()) {
            // It may have ended; what matters is that it does not go on.
            let _ = child.kill();
            let _ = child.wait();
        }
        if self.finished {
            return;
        }
        let Ok(entries) = fs::read_dir(&self.logs) else { return };
        let mut paths: Vec<PathBuf> = entries.filter_map(|e| Some(e.ok()?.path())).collect();
        paths.sort();
        for path in paths {
            eprintln!("---- {}\n{}", path.display(), tail(&path));
        }
    }
}

/// The last lines of a log.
fn tail(path: &Path) -> String {
    let text = fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let text = text.unwrap_or_else(|e| format!("(no log: {e})"));
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LOG_TAIL)..].join("\n")
}

/// All metrics of a node, as lines of text.
async fn scrape(address: Ipv4Addr, port: u16) -> anyhow::Result<String> {
    let (status, text) = tokio::task::spawn_blocking(move || http_get(address, port, "/metrics")).await??;
    ensure!(status == 200, "the metrics at port {port} answer {status}");
    Ok(text)
}

/// One request to a node on the loopback address: status and body.
fn http_get(address: Ipv4Addr, port: u16, path: &str) -> anyhow::Result<(u16, String)> {
    let mut stream = TcpStream::connect((address, port))?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
    let mut reply = String::new();
    stream.read_to_string(&mut reply)?;
    let status = reply.split(' ').nth(1).and_then(|s| s.parse().ok()).context("the reply is not HTTP")?;
    let body = reply.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    Ok((status, body.to_owned()))
}
