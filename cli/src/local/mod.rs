//! Clusters of processes on this machine: what `ancho up`, `ancho down` and `ancho bench` work with.
//!
//! A cluster lives in one directory:
//!
//! ```text
//! D/cluster.json      what runs where (see [`file`])
//! D/launch.json       the binary and arguments of each process
//! D/tls/              the certificates of a secure cluster
//! D/admin-password    the password of its user admin
//! D/secrets/          the values of `${secrets:NAME}`, such as the passwords of `ancho follow`
//! D/bin/              copies of binaries that were replaced while they ran, for `upgrade` to go back to
//! D/scheduler-1/      data directory of a scheduler, one each
//! D/executor-1/       data directory of an executor, one each
//! D/logs/*.log        what each process wrote, appended over restarts
//! D/logs/*.log.1      what it wrote before its log was last full
//! D/run/*.ready       written by a process once others can connect to it
//! D/.lock             held while `up`, `down` or `upgrade` works on the directory
//! ```
//!
//! The processes are this same binary unless another was chosen, each in a process group of its own, so they outlive the terminal.
pub mod file;
mod health;
mod journals;
mod launch;
mod logs;
mod membership;
mod ports;
mod process;
mod ready;
mod rotation;
mod secure;
mod start;
mod stop;
mod upgrade;

use std::{fmt, fs, io, path::Path};

use anyhow::Context;

#[cfg(not(feature = "no-bench"))]
pub(crate) use self::start::{Host, up_on};
pub use self::{
    file::{ClusterFile, ExecutorEntry, SchedulerEntry},
    start::{Started, UpOptions, up},
    stop::{How, Stopped, down, down_some},
};
pub(crate) use self::{journals::wait_for_journals, rotation::rotate_own_log, start::RAISE_FLAG, upgrade::upgrade};

/// Why a cluster did not start: with the end of the log of the process that is to blame.
#[derive(Debug)]
pub struct StartFailure {
    /// What happened, in one line.
    pub summary: String,
    /// Path of the log and its last lines.
    pub log: Option<(String, String)>,
}

impl fmt::Display for StartFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary)?;
        if let Some((path, lines)) = &self.log {
            write!(f, "\n--- the last lines of {path}:\n{lines}")?;
        }
        Ok(())
    }
}

impl std::error::Error for StartFailure {}

/// Held while one command changes the directory.
struct DirectoryLock {
    /// The lock ends when the file is closed.
    _file: fs::File,
}

impl DirectoryLock {
    fn take(dir: &Path) -> anyhow::Result<Self> {
        let path = dir.join(".lock");
        let file = fs::File::create(&path).with_context(|| format!("create {}", path.display()))?;
        match file.try_lock() {
            Ok(()) => Ok(Self { _file: file }),
            Err(fs::TryLockError::WouldBlock) => {
                anyhow::bail!("another `ancho up`, `down` or `upgrade` works on {}: wait for it to end", dir.display())
            }
            Err(fs::TryLockError::Error(error)) if error.kind() == io::ErrorKind::Unsupported => {
                Ok(Self { _file: file })
            }
            Err(fs::TryLockError::Error(error)) => Err(error).with_context(|| format!("lock {}", path.display())),
        }
    }
}
