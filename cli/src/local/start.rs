//! Starts the processes of a cluster that do not run.
use std::{
    collections::BTreeMap,
    fs,
    net::IpAddr,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use ancho_core::{machine::DefaultMemory, private, source::secret};
use anyhow::{Context, bail, ensure};

use super::{
    DirectoryLock, StartFailure,
    file::{ClusterFile, ExecutorEntry, ProcessMark, SchedulerEntry},
    launch::{Binary, Launch, Launches},
    membership::{self, NeedsRestore},
    ports::{self, Ports},
    process, ready, rotation,
    secure::{self, Secrets},
    stop,
};
use crate::output::counted;

/// The flag with which a scheduler raises an outdated cluster that has an object store.
pub(crate) const RAISE_FLAG: &str = "--raise-cluster-version";

/// What cluster to have.
#[derive(Debug, Clone)]
pub struct UpOptions {
    /// Holds everything; made if it is missing.
    pub data_dir: PathBuf,
    /// 1, 3 or 5.
    pub schedulers: usize,
    /// At least 1.
    pub executors: usize,
    /// First port to use; by default free ones are taken. Only for a cluster that is new.
    pub base_port: Option<u16>,
    /// Streams per task of each executor; its default if `None`.
    pub streams: Option<u32>,
    /// Longest time until everything is ready.
    pub timeout: Duration,
    /// The binary, which the directory then remembers. If `None`, the remembered one, or else this process's own.
    pub program: Option<PathBuf>,
}

/// A cluster that is up.
#[derive(Debug)]
pub struct Started {
    /// Where everything is.
    pub cluster: ClusterFile,
    /// Names of the processes that were started; empty if all ran already.
    pub started: Vec<String>,
}

/// A network namespace for one node.
pub(crate) struct Host {
    pub(crate) address: IpAddr,
    /// The command that executes the node's binary there.
    pub(crate) command: Vec<String>,
}

/// A process that was just started.
pub(super) struct Spawned {
    pub(super) name: String,
    pub(super) process: ProcessMark,
    pub(super) log: PathBuf,
    /// Length of the log before.
    pub(super) log_from: u64,
    pub(super) ready_file: PathBuf,
}

/// Starts what does not run and waits until the cluster serves. On failure, what was started is stopped again,
/// unless the cluster only waits for `ancho cluster restore`. `secure` turns on TLS and authentication for good.
///
/// # Errors
/// A [`StartFailure`] with the end of a log when a process does not come up; other errors when the options contradict
/// the directory, or files cannot be written.
pub async fn up(
    options: &UpOptions,
    secure: bool,
    scheduler_flags: &[String],
    executor_flags: &[String],
    tell: &(dyn Fn(&str) + Sync),
) -> anyhow::Result<Started> {
    up_on(&BTreeMap::new(), options, secure, scheduler_flags, executor_flags, tell).await
}

/// [`up`], where the nodes named in `hosts` run there instead of on the loopback address.
pub(crate) async fn up_on(
    hosts: &BTreeMap<String, Host>,
    options: &UpOptions,
    secure: bool,
    scheduler_flags: &[String],
    executor_flags: &[String],
    tell: &(dyn Fn(&str) + Sync),
) -> anyhow::Result<Started> {
    ensure!(matches!(options.schedulers, 1 | 3 | 5), "a group has 1, 3 or 5 schedulers, not {}", options.schedulers);
    ensure!(options.executors > 0, "a cluster needs at least one executor");
    let dir = &options.data_dir;
    private::directory(dir).with_context(|| format!("create {}", dir.display()))?;
    let dir = &fs::canonicalize(dir).with_context(|| format!("find {}", dir.display()))?;
    let _lock = DirectoryLock::take(dir)?;
    let mut cluster = on_hosts(plan(dir, options)?, hosts);
    stop::wait_for_ending(&mut cluster).await?;
    let mut cluster = secured(dir, cluster, secure)?;
    let before = Launches::read(dir)?;
    let mut launches = before.clone();
    launches.pinned |= options.program.is_some();
    let own = std::env::current_exe().context("find the program file of this process")?;
    let mut arguments = arguments(dir, options, scheduler_flags, executor_flags, &cluster);
    let running = cluster.running();
    arguments.retain(|name, _| !running.contains(&name.as_str()));
    let missing: Vec<String> = arguments.keys().cloned().collect();
    for (name, arguments) in arguments {
        let remembered = before.pinned_binary(&name).filter(|path| options.program.is_none() && *path != own);
        match remembered {
            Some(path) if path.is_file() => tell(&format!("{name} runs {}; --binary chooses another", path.display())),
            Some(path) => bail!("{name} ran {}, which is gone: choose a binary with --binary", path.display()),
            None => {}
        }
        let binary = Binary::at(options.program.as_deref().or(remembered).unwrap_or(&own));
        let command = hosts.get(&name).map(|host| host.command.clone()).unwrap_or_default();
        launches
            .nodes
            .insert(name, Launch { binary, arguments, process: ProcessMark::STOPPED, on_trial: false, command });
    }
    let mut spawned = Vec::new();
    let outcome = start_members(dir, missing, &mut cluster, &mut launches, &mut spawned, options.timeout, tell).await;
    let removed = match outcome {
        Ok(removed) => removed,
        Err(error) if error.is::<NeedsRestore>() => return Err(error),
        Err(error) => {
            let names: Vec<&str> = spawned.iter().map(|s| s.name.as_str()).collect();
            stop::stop(&mut cluster, Some(&names), false).await;
            cluster.write(dir)?;
            before.write(dir)?;
            return Err(error);
        }
    };
    // It has done its work, and release 0.3.0, to which `ancho upgrade` can go back, would refuse it.
    launches.nodes.values_mut().for_each(|launch| launch.arguments.retain(|argument| argument != RAISE_FLAG));
    launches.write(dir)?;
    let started = spawned.into_iter().map(|s| s.name).filter(|name| !removed.contains(name)).collect();
    Ok(Started { cluster: membership::without(&cluster, &removed), started })
}

/// Starts the named processes and waits until the cluster serves. Returns the names of the nodes that were removed from it.
async fn start_members(
    dir: &Path,
    names: Vec<String>,
    cluster: &mut ClusterFile,
    launches: &mut Launches,
    spawned: &mut Vec<Spawned>,
    timeout: Duration,
    tell: &(dyn Fn(&str) + Sync),
) -> anyhow::Result<Vec<String>> {
    let (schedulers, mut executors): (Vec<_>, Vec<_>) =
        names.into_iter().partition(|name| cluster.schedulers.iter().any(|s| s.name == *name));
    spawn_all(dir, &schedulers, cluster, launches, spawned)?;
    // A removed executor would join again as soon as it runs.
    let mut removed = ready::removed_executors(dir, cluster, timeout).await;
    for name in &removed {
        tell(&format!("skipping {name}: it was removed from the cluster; delete its directory to add it again"));
    }
    executors.retain(|name| !removed.contains(name));
    spawn_all(dir, &executors, cluster, launches, spawned)?;
    if !spawned.is_empty() {
        let number = spawned.len();
        tell(&format!("started {number} process{}", if number == 1 { "" } else { "es" }));
    }
    let members = membership::without(cluster, &removed);
    removed.extend(ready::wait(&members, spawned, timeout, tell).await?);
    Ok(removed)
}

/// The cluster with its secrets in place, if it is secure or `wanted` to be.
fn secured(dir: &Path, cluster: ClusterFile, wanted: bool) -> anyhow::Result<ClusterFile> {
    if cluster.secrets().is_none() && !wanted {
        secure::check_environment_is_plain()?;
        return Ok(cluster);
    }
    let secrets = Secrets::of(dir);
    if cluster.running().is_empty() {
        secrets.create()?;
    } else {
        ensure!(
            cluster.secrets().is_some(),
            "the cluster in {} runs without TLS and authentication: stop it with `ancho down` first",
            dir.display()
        );
    }
    // A password that cannot be read would otherwise show only when the wait for the nodes ends.
    secrets.admin()?;
    Ok(cluster.with_secrets(Some(secrets)))
}

/// The cluster of the directory, with the executors that the options add; or a new one.
fn plan(dir: &Path, options: &UpOptions) -> anyhow::Result<ClusterFile> {
    let mut cluster = match ClusterFile::read(dir)? {
        None => return plan_new(options),
        Some(cluster) => cluster,
    };
    ensure!(
        cluster.schedulers.len() == options.schedulers,
        "the cluster in {} has {}, not {}: those of a local cluster are fixed when it forms; give --schedulers {} or \
         another directory",
        dir.display(),
        counted(cluster.schedulers.len() as u64, "scheduler"),
        options.schedulers,
        cluster.schedulers.len(),
    );
    ensure!(
        cluster.executors.len() <= options.executors,
        "the cluster in {} has {}: with fewer, partitions would have no owner; give --executors {} or more",
        dir.display(),
        counted(cluster.executors.len() as u64, "executor"),
        cluster.executors.len(),
    );
    if let (Some(base), Some(first)) = (options.base_port, cluster.schedulers.first()) {
        ensure!(
            first.flight.port() == base,
            "the cluster in {} has its ports already, from {}: leave out --base-port, or use another directory",
            dir.display(),
            first.flight.port(),
        );
    }
    let taken = cluster.schedulers.iter().flat_map(|s| [s.flight, s.internal, s.http, s.metrics]);
    let taken: Vec<u16> = taken.chain(cluster.executors.iter().map(|e| e.address)).map(|a| a.port()).collect();
    let above = taken.iter().max().and_then(|port| port.checked_add(1));
    let mut ports = Ports::new(above, taken);
    for number in cluster.executors.len() + 1..=options.executors {
        cluster.executors.push(executor(number, &mut ports)?);
    }
    Ok(cluster)
}

fn on_hosts(mut cluster: ClusterFile, hosts: &BTreeMap<String, Host>) -> ClusterFile {
    for s in &mut cluster.schedulers {
        let Some(host) = hosts.get(&s.name) else { continue };
        for address in [&mut s.flight, &mut s.internal, &mut s.http, &mut s.metrics] {
            address.set_ip(host.address);
        }
    }
    for e in &mut cluster.executors {
        let Some(host) = hosts.get(&e.name) else { continue };
        e.address.set_ip(host.address);
    }
    cluster.flight_urls = cluster.schedulers.iter().map(|s| cluster.flight_url(s)).collect();
    cluster
}

fn plan_new(options: &UpOptions) -> anyhow::Result<ClusterFile> {
    let mut ports = Ports::new(options.base_port, []);
    let mut schedulers = Vec::with_capacity(options.schedulers);
    for node_id in 1..=options.schedulers as u64 {
        schedulers.push(SchedulerEntry {
            name: format!("scheduler-{node_id}"),
            node_id,
            process: ProcessMark::STOPPED,
            flight: ports.take()?,
            internal: ports.take()?,
            http: ports.take()?,
            metrics: ports.take()?,
        });
    }
    let executors =
        (1..=options.executors).map(|number| executor(number, &mut ports)).collect::<anyhow::Result<_>>()?;
    let mut cluster = ClusterFile::new(schedulers, executors);
    if options.base_port.is_some() {
        let ports = cluster.schedulers.iter().map(|s| (s.name.clone(), super::ports::postgres_beside(s.flight.port())));
        cluster.postgres_ports = ports.collect();
    }
    Ok(cluster)
}

fn executor(number: usize, ports: &mut Ports) -> anyhow::Result<ExecutorEntry> {
    Ok(ExecutorEntry { name: format!("executor-{number}"), process: ProcessMark::STOPPED, address: ports.take()? })
}

/// Starts the named processes on their recorded binaries, schedulers first.
pub(super) fn spawn_all(
    dir: &Path,
    names: &[String],
    cluster: &mut ClusterFile,
    launches: &mut Launches,
    spawned: &mut Vec<Spawned>,
) -> anyhow::Result<()> {
    // A released binary does not close its own directory.
    for folder in names.iter().map(String::as_str).chain(["logs", "run"]) {
        private::directory(&dir.join(folder)).with_context(|| format!("create {}", dir.join(folder).display()))?;
    }
    check_ports(cluster)?;
    let all = cluster.schedulers.iter().map(|s| &s.name).chain(cluster.executors.iter().map(|e| &e.name));
    let ordered: Vec<String> = all.filter(|name| names.contains(name)).cloned().collect();
    for name in &ordered {
        spawned.push(spawn_one(dir, name, None, cluster, launches)?);
    }
    Ok(())
}

/// Starts a process on its recorded binary, or on `trial`. The files are written at once, so that `down` finds it.
pub(super) fn spawn_one(
    dir: &Path,
    name: &str,
    trial: Option<&Path>,
    cluster: &mut ClusterFile,
    launches: &mut Launches,
) -> anyhow::Result<Spawned> {
    let launch = launches.nodes.get_mut(name).with_context(|| format!("launch.json does not list {name}"))?;
    let postgres_port = cluster.assign_postgres_port(name);
    let started = match launch.command.split_first() {
        Some((program, first)) => {
            spawn(dir, Path::new(program), name, &[first, launch.arguments.as_slice()].concat(), postgres_port)?
        }
        None => spawn(dir, trial.unwrap_or(&launch.binary.path), name, &launch.arguments, postgres_port)?,
    };
    launch.process = started.process;
    launch.on_trial = trial.is_some();
    if let Some((_, mark)) = cluster.processes_mut().find(|(known, _)| *known == name) {
        *mark = started.process;
    }
    cluster.write(dir)?;
    launches.write(dir)?;
    Ok(started)
}

fn check_ports(cluster: &ClusterFile) -> anyhow::Result<()> {
    let schedulers = cluster.schedulers.iter().filter(|s| !s.process.is_alive());
    let addresses = schedulers.flat_map(|s| [s.flight, s.internal, s.http, s.metrics].map(|a| (&s.name, a)));
    let executors = cluster.executors.iter().filter(|e| !e.process.is_alive()).map(|e| (&e.name, e.address));
    for (name, address) in addresses.chain(executors) {
        // An address of another namespace cannot be tried from here.
        if address.ip().is_loopback() && !ports::is_free(address) {
            bail!("{name} cannot listen on {address}: another process does; stop it and run `ancho up` again");
        }
    }
    Ok(())
}

/// The command line of each process, by name.
fn arguments(
    dir: &Path,
    options: &UpOptions,
    scheduler_flags: &[String],
    executor_flags: &[String],
    cluster: &ClusterFile,
) -> BTreeMap<String, Vec<String>> {
    let data_dir = |name: &str| dir.join(name).display().to_string();
    let memory = DefaultMemory::shared_by(cluster.schedulers.len(), cluster.executors.len());
    let memory_flag =
        |flags: &[String], bytes: u64| flags.iter().all(|flag| flag != "--memory").then(|| format!("--memory={bytes}"));
    let tls_flag = cluster.secrets().map(|secrets| format!("--tls-dir={}", secrets.tls_dir().display()));
    let password_file = cluster.secrets().map(Secrets::password_file);
    let mut all = BTreeMap::new();
    for s in &cluster.schedulers {
        let mut line: Vec<String> = vec!["scheduler".into()];
        for (option, value) in [
            ("--data-dir", data_dir(&s.name)),
            ("--node-id", s.node_id.to_string()),
            ("--peers", cluster.peers()),
            ("--bind", s.flight.ip().to_string()),
            ("--flight-port", s.flight.port().to_string()),
            ("--internal-port", s.internal.port().to_string()),
            ("--http-port", s.http.port().to_string()),
            ("--metrics-port", s.metrics.port().to_string()),
            ("--advertise-url", format!("http://{}", s.internal)),
        ] {
            line.extend([option.to_owned(), value]);
        }
        line.extend(memory_flag(scheduler_flags, memory.scheduler));
        line.extend(tls_flag.clone());
        line.extend(password_file.as_ref().map(|file| format!("--admin-password-file={}", file.display())));
        line.extend_from_slice(scheduler_flags);
        all.insert(s.name.clone(), line);
    }
    for e in &cluster.executors {
        let mut line: Vec<String> = vec!["executor".into()];
        for (option, value) in [
            ("--scheduler-address", cluster.scheduler_addresses()),
            ("--data-dir", data_dir(&e.name)),
            ("--bind", e.address.ip().to_string()),
            ("--port", e.address.port().to_string()),
            ("--advertise-url", format!("http://{}", e.address)),
        ] {
            line.extend([option.to_owned(), value]);
        }
        if let Some(streams) = options.streams {
            line.extend(["--streams".to_owned(), streams.to_string()]);
        }
        line.extend(memory_flag(executor_flags, memory.executor));
        line.extend(tls_flag.clone());
        line.extend_from_slice(executor_flags);
        all.insert(e.name.clone(), line);
    }
    all
}

fn spawn(
    dir: &Path,
    program: &Path,
    name: &str,
    arguments: &[String],
    postgres_port: Option<u16>,
) -> anyhow::Result<Spawned> {
    let log = dir.join("logs").join(format!("{name}.log"));
    let ready_file = dir.join("run").join(format!("{name}.ready"));
    match fs::remove_file(&ready_file) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(error).with_context(|| format!("remove {}", ready_file.display()));
        }
        _ => {}
    }
    let file = fs::File::options().create(true).append(true).open(&log);
    let file = file.with_context(|| format!("open {}", log.display()))?;
    let log_from = file.metadata().map(|m| m.len()).unwrap_or(0);
    let errors = file.try_clone().with_context(|| format!("open {}", log.display()))?;
    let secrets = std::env::var_os(secret::DIRECTORY_VARIABLE).filter(|path| !path.is_empty());
    let secrets = secrets.unwrap_or_else(|| dir.join("secrets").into_os_string());
    let child = Command::new(program)
        .args(arguments)
        .args(["--detached", "--ready-file"])
        .arg(&ready_file)
        .args(postgres_port.map(|port| format!("--postgres-port={port}")))
        .env(secret::DIRECTORY_VARIABLE, std::path::absolute(secrets)?)
        .env(secret::SHARED_VARIABLE, "true")
        .env(rotation::LOG_VARIABLE, std::path::absolute(&log)?)
        // A relative path in an option would mean another place after this.
        .current_dir(dir)
        .stdin(Stdio::null())
        .stdout(file)
        .stderr(errors)
        .spawn()
        .with_context(|| format!("start {} as {name}", program.display()))?;
    let process = ProcessMark { pid: Some(child.id()), started: process::started(child.id()) };
    Ok(Spawned { name: name.to_owned(), process, log, log_from, ready_file })
}

impl Spawned {
    /// An error about this process, with what it wrote last.
    pub(super) fn failure(&self, summary: String) -> StartFailure {
        let lines = super::logs::tail(&self.log, self.log_from, 20);
        StartFailure { summary, log: Some((self.log.display().to_string(), lines)) }
    }
}
