//! `cluster.json`: which processes a local cluster has, and where they listen.
//!
//! ```json
//! {
//!   "format": 1,
//!   "version": "0.1.0",
//!   "flight_urls": ["grpc://127.0.0.1:20311"],
//!   "schedulers": [{
//!     "name": "scheduler-1", "node_id": 1, "pid": 4711, "started": 99120,
//!     "flight": "127.0.0.1:20311", "internal": "127.0.0.1:20312",
//!     "http": "127.0.0.1:20313", "metrics": "127.0.0.1:20314"
//!   }],
//!   "executors": [{
//!     "name": "executor-1", "pid": 4712, "started": 99121, "address": "127.0.0.1:20315"
//!   }]
//! }
//! ```
//!
//! * `format` – 1, or 2 for a cluster with TLS and authentication, which older binaries would start without them
//! * `version` – release that wrote the file
//! * `flight_urls` – where clients connect, one URL per scheduler
//! * `postgres_ports` – the PostgreSQL port that each scheduler got last, by name; optional
//! * `name` – also the name of the data directory, and with `.log` that of the log under `logs/`
//! * `pid` – process id; null while it is stopped
//! * `started` – the system's own mark of when that process started (clock ticks since boot), so that another process
//!   with a re-used id is not taken for it; null where the system does not tell
//!
//! The file is replaced as a whole, so a reader sees one state or another.
use std::{
    collections::BTreeMap,
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::Context;
use serde::{Deserialize, Serialize};

use super::{ports, process, secure::Secrets};
use crate::connection::{Access, Connection};

const PLAIN_FORMAT: u32 = 1;
const SECURE_FORMAT: u32 = 2;

/// The content of `cluster.json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ClusterFile {
    format: u32,
    version: String,
    /// Where clients connect.
    pub flight_urls: Vec<String>,
    /// Schedulers by number.
    pub schedulers: Vec<SchedulerEntry>,
    /// Executors.
    pub executors: Vec<ExecutorEntry>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) postgres_ports: BTreeMap<String, u16>,
    /// Present in a secure cluster.
    #[serde(skip)]
    secrets: Option<Secrets>,
}

/// A process that was started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessMark {
    /// Process id; `None` while it is stopped.
    pub pid: Option<u32>,
    /// When it started, in the system's own measure.
    pub started: Option<u64>,
}

/// A scheduler of the cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SchedulerEntry {
    /// `scheduler-1`
    pub name: String,
    /// Number in the group.
    pub node_id: u64,
    /// Its process.
    #[serde(flatten)]
    pub process: ProcessMark,
    /// Flight SQL.
    pub flight: SocketAddr,
    /// For schedulers and executors.
    pub internal: SocketAddr,
    /// HTTP.
    pub http: SocketAddr,
    /// Prometheus.
    pub metrics: SocketAddr,
}

/// An executor of the cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ExecutorEntry {
    /// `executor-1`
    pub name: String,
    /// Its process.
    #[serde(flatten)]
    pub process: ProcessMark,
    /// Where it listens.
    pub address: SocketAddr,
}

impl ProcessMark {
    /// Of no process.
    pub const STOPPED: Self = Self { pid: None, started: None };

    /// Whether that very process still runs.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.pid.is_some_and(|pid| process::is_alive(pid, self.started))
    }
}

impl ClusterFile {
    /// A cluster of which nothing runs.
    #[must_use]
    pub fn new(schedulers: Vec<SchedulerEntry>, executors: Vec<ExecutorEntry>) -> Self {
        let flight_urls = schedulers.iter().map(|s| format!("grpc://{}", s.flight)).collect();
        let version = env!("CARGO_PKG_VERSION").to_owned();
        Self {
            format: PLAIN_FORMAT,
            version,
            flight_urls,
            schedulers,
            executors,
            postgres_ports: BTreeMap::new(),
            secrets: None,
        }
    }

    /// The same cluster with TLS and authentication, if there are secrets.
    pub(super) fn with_secrets(mut self, secrets: Option<Secrets>) -> Self {
        self.format = if secrets.is_some() { SECURE_FORMAT } else { PLAIN_FORMAT };
        self.secrets = secrets;
        self.flight_urls = self.schedulers.iter().map(|s| self.flight_url(s)).collect();
        self
    }

    pub(crate) fn secrets(&self) -> Option<&Secrets> {
        self.secrets.as_ref()
    }

    pub(crate) fn flight_url(&self, scheduler: &SchedulerEntry) -> String {
        format!("{}://{}", if self.secrets.is_some() { "grpc+tls" } else { "grpc" }, scheduler.flight)
    }

    pub(crate) fn http_url(&self, scheduler: &SchedulerEntry) -> String {
        format!("{}://{}", if self.secrets.is_some() { "https" } else { "http" }, scheduler.http)
    }

    /// `None` if the scheduler runs a binary without that port.
    pub(crate) fn postgres_url(&self, scheduler: &SchedulerEntry) -> Option<String> {
        let address = SocketAddr::new(scheduler.flight.ip(), *self.postgres_ports.get(&scheduler.name)?);
        (!ports::is_free(address)).then(|| match &self.secrets {
            Some(secrets) => {
                let ca: String =
                    url::form_urlencoded::byte_serialize(secrets.ca().as_os_str().as_encoded_bytes()).collect();
                let ca = ca.replace('+', "%20").replace("%2F", "/");
                format!("postgresql://admin@{address}/ancho?sslmode=verify-full&sslrootcert={ca}")
            }
            None => format!("postgresql://ancho@{address}/ancho"),
        })
    }

    /// The PostgreSQL port of a scheduler that is about to start: its last one, unless that is taken.
    pub(super) fn assign_postgres_port(&mut self, name: &str) -> Option<u16> {
        self.schedulers.iter().find(|s| s.name == name)?;
        let last = self.postgres_ports.remove(name);
        let fixed = self.schedulers.iter().flat_map(|s| [s.flight, s.internal, s.http, s.metrics]);
        let fixed = fixed.chain(self.executors.iter().map(|e| e.address)).map(|address| address.port());
        let port = ports::for_postgres(last, &fixed.chain(self.postgres_ports.values().copied()).collect())?;
        self.postgres_ports.insert(name.to_owned(), port);
        Some(port)
    }

    /// The flags that lead a client command to the cluster; `url` is one of its schedulers.
    pub(crate) fn client_flags(&self, url: &str) -> String {
        match &self.secrets {
            Some(secrets) => format!("--data-dir {}", secrets.dir().display()),
            None => format!("--url {url}"),
        }
    }

    /// The access to the running schedulers, without credentials.
    pub(crate) fn anonymous_access(&self) -> Access {
        let urls = self.schedulers.iter().filter(|s| s.process.is_alive()).map(|s| self.flight_url(s)).collect();
        Access { urls, ca: self.secrets().map(Secrets::ca), ..Access::default() }
    }

    /// The same as admin.
    pub(crate) fn access(&self) -> anyhow::Result<Access> {
        let credentials = self.secrets().map(Secrets::admin).transpose()?.unwrap_or_default();
        Ok(Access { credentials, ..self.anonymous_access() })
    }

    /// A connection as admin to the scheduler at `url`, and no other.
    pub(super) async fn connect(&self, url: &str) -> anyhow::Result<Connection> {
        let access = Access { urls: vec![url.to_owned()], ..self.access()? };
        Ok(Connection::open_with(access.without_login()).await?)
    }

    /// Where it lies.
    #[must_use]
    pub fn path(dir: &Path) -> PathBuf {
        dir.join("cluster.json")
    }

    /// Reads it; `None` where there is none.
    ///
    /// # Errors
    /// It cannot be read, or was written in another format.
    pub fn read(dir: &Path) -> anyhow::Result<Option<Self>> {
        let path = Self::path(dir);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).with_context(|| format!("read {}", path.display())),
        };
        let mut file: Self = serde_json::from_str(&text).with_context(|| format!("read {}", path.display()))?;
        anyhow::ensure!(
            matches!(file.format, PLAIN_FORMAT | SECURE_FORMAT),
            "{} has format {}, this binary understands {PLAIN_FORMAT} and {SECURE_FORMAT}: use the one that started the cluster",
            path.display(),
            file.format
        );
        file.secrets = (file.format == SECURE_FORMAT).then(|| Secrets::of(dir));
        Ok(Some(file))
    }

    /// Replaces it.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn write(&self, dir: &Path) -> anyhow::Result<()> {
        replace(&Self::path(dir), self)
    }

    /// Names and processes, executors first: the order in which they are stopped.
    pub fn processes_mut(&mut self) -> impl Iterator<Item = (&str, &mut ProcessMark)> {
        let executors = self.executors.iter_mut().map(|e| (e.name.as_str(), &mut e.process));
        let schedulers = self.schedulers.iter_mut().map(|s| (s.name.as_str(), &mut s.process));
        executors.chain(schedulers)
    }

    /// Names of the processes that run.
    #[must_use]
    pub fn running(&self) -> Vec<&str> {
        let executors = self.executors.iter().filter(|e| e.process.is_alive()).map(|e| e.name.as_str());
        let schedulers = self.schedulers.iter().filter(|s| s.process.is_alive()).map(|s| s.name.as_str());
        schedulers.chain(executors).collect()
    }

    /// The schedulers' peers as the option `--peers` takes them.
    #[must_use]
    pub fn peers(&self) -> String {
        let peers = self.schedulers.iter().map(|s| format!("{}=http://{}", s.node_id, s.internal));
        peers.collect::<Vec<_>>().join(",")
    }

    /// The schedulers' internal URLs as the option `--scheduler-address` takes them.
    #[must_use]
    pub fn scheduler_addresses(&self) -> String {
        self.schedulers.iter().map(|s| format!("http://{}", s.internal)).collect::<Vec<_>>().join(",")
    }
}

/// Replaces a JSON file atomically.
pub(super) fn replace(path: &Path, content: &impl Serialize) -> anyhow::Result<()> {
    let staged = path.with_extension("json.tmp");
    let text = serde_json::to_string_pretty(content)?;
    fs::write(&staged, text + "\n")
        .and_then(|()| fs::File::open(&staged)?.sync_all())
        .and_then(|()| fs::rename(&staged, path))
        .with_context(|| format!("write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> ClusterFile {
        let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let scheduler = SchedulerEntry {
            name: "scheduler-1".into(),
            node_id: 1,
            process: ProcessMark { pid: Some(std::process::id()), started: None },
            flight: at(1),
            internal: at(2),
            http: at(3),
            metrics: at(4),
        };
        let executor = ExecutorEntry { name: "executor-1".into(), process: ProcessMark::STOPPED, address: at(5) };
        ClusterFile::new(vec![scheduler], vec![executor])
    }

    #[test]
    fn the_file_is_read_back_and_names_what_runs() {
        let dir = tempfile::tempdir().expect("a folder");
        assert_eq!(ClusterFile::read(dir.path()).expect("read"), None);
        let file = sample();
        file.write(dir.path()).expect("written");
        assert_eq!(ClusterFile::read(dir.path()).expect("read"), Some(file.clone()));
        assert_eq!(file.running(), ["scheduler-1"]);
        assert_eq!(file.flight_urls, ["grpc://127.0.0.1:1"]);
        assert_eq!(
            (file.peers().as_str(), file.scheduler_addresses().as_str()),
            ("1=http://127.0.0.1:2", "http://127.0.0.1:2")
        );
    }

    #[test]
    fn a_secure_cluster_stays_secure() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = sample().with_secrets(Some(Secrets::of(dir.path())));
        file.write(dir.path()).expect("written");
        assert_eq!(ClusterFile::read(dir.path()).expect("read"), Some(file.clone()));
        assert_eq!((file.format, file.flight_urls[0].as_str()), (2, "grpc+tls://127.0.0.1:1"));
    }

    #[test]
    fn a_stored_file_of_format_2_is_secure_and_written_alike() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../integration/fixtures/local_cluster_2");
        let file = ClusterFile::read(&dir).expect("read").expect("the fixture");
        let secrets = file.secrets().expect("it is secure");
        assert_eq!((secrets.ca(), secrets.password_file()), (dir.join("tls/ca.crt"), dir.join("admin-password")));
        assert_eq!(file.flight_url(&file.schedulers[0]), "grpc+tls://127.0.0.1:20311");
        let stored = fs::read_to_string(ClusterFile::path(&dir)).expect("its text");
        let rewritten = file.with_secrets(Some(Secrets::of(&dir)));
        assert_eq!(serde_json::to_string_pretty(&rewritten).expect("JSON"), stored.trim_end());
    }

    #[test]
    fn another_format_is_refused() {
        let dir = tempfile::tempdir().expect("a folder");
        let mut file = sample();
        file.format = 3;
        file.write(dir.path()).expect("written");
        let error = ClusterFile::read(dir.path()).expect_err("format 3");
        assert!(error.to_string().contains("format 3"), "{error}");
    }
}
