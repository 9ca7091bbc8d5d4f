//! A PostgreSQL server on the loopback address, run from Debian's programs in a temporary directory.

use std::{
    fs::{self, File},
    os::unix::{
        fs::{MetadataExt, chown},
        process::CommandExt,
    },
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tempfile::TempDir;

/// The server refuses to run as root, so it then runs as `nobody`.
const NOBODY: u32 = 65_534;
const START_LIMIT: Duration = Duration::from_secs(60);

const SETTINGS: &str = "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\nfsync = off\n\
    full_page_writes = off\nwal_level = logical\nmax_replication_slots = 32\nmax_wal_senders = 32\njit = off\n\
    timezone = 'UTC'\ndynamic_shared_memory_type = mmap\n";

/// The superuser `postgres` needs no password. All other users do: by SCRAM, unless their name says otherwise.
const ACCESS: &str = "host all postgres 127.0.0.1/32 trust\nhost replication postgres 127.0.0.1/32 trust\n\
    host all by_md5 127.0.0.1/32 md5\nhost all by_password 127.0.0.1/32 password\n\
    host all all 127.0.0.1/32 scram-sha-256\n";

/// A server with the database `postgres`. Dropping it ends it and removes its data.
#[derive(Debug)]
pub struct Server {
    port: u16,
    programs: PathBuf,
    as_root: bool,
    process: Option<Child>,
    dir: TempDir,
}

impl Server {
    /// Makes the data directory, with further lines for `postgresql.conf`; [`restart`](Self::restart) starts it. Blocks.
    ///
    /// # Errors
    /// `initdb` fails.
    pub fn create(programs: PathBuf, port: u16, settings: &str) -> anyhow::Result<Self> {
        Self::create_from(None, programs, port, settings)
    }

    /// The same from a tar `archive` of another server's `data`, if there is one. Both then have one system identifier.
    ///
    /// # Errors
    /// `initdb` or `tar` fails.
    pub fn create_from(archive: Option<File>, programs: PathBuf, port: u16, settings: &str) -> anyhow::Result<Self> {
        let dir = tempfile::Builder::new().prefix("ancho-postgres-").tempdir().context("make a folder")?;
        let as_root = dir.path().metadata()?.uid() == 0;
        if as_root {
            chown(dir.path(), Some(NOBODY), Some(NOBODY))?;
        }
        let server = Self { port, programs, as_root, process: None, dir };
        let initdb = "-D data -U postgres -A trust -E UTF8 --no-locale --no-sync";
        match archive {
            Some(archive) => succeed(server.as_owner(Path::new("tar")).args(["-xf", "-"]).stdin(archive))?,
            None => succeed(server.as_owner(&server.programs.join("initdb")).args(initdb.split(' ')))?,
        }
        let data = server.dir().join("data");
        fs::write(data.join("postgresql.conf"), format!("{SETTINGS}{settings}"))?;
        fs::write(data.join("pg_hba.conf"), ACCESS)?;
        Ok(server)
    }

    /// Its port, which stays the same over restarts.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Its folder, with the data directory `data`.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// What the server has logged.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.dir().join("log")).unwrap_or_default()).into_owned()
    }

    /// A client program, such as `psql` or `pgbench`, that connects to this server.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command.env_clear().env("PGHOST", "127.0.0.1").env("PGPORT", self.port.to_string());
        command.env("PGUSER", "postgres").env("PGDATABASE", "postgres").env("PGSSLMODE", "disable");
        command.env("PGPASSFILE", self.dir().join("no-passwords")).stdin(Stdio::null());
        command
    }

    /// A program that runs in the server's folder, as its owner.
    pub fn as_owner(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.dir()).env_clear().env("PATH", "/usr/bin:/bin").stdin(Stdio::null());
        if self.as_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }

    /// Runs SQL or one of psql's own commands, and gives the output: a line per row, with `|` between the values.
    ///
    /// # Errors
    /// It fails.
    pub async fn psql(&self, command: &str) -> anyhow::Result<String> {
        let mut psql = self.command("psql");
        psql.args(["--no-psqlrc", "--no-align", "--tuples-only", "--command", command]);
        output_of(psql).await
    }

    /// Ends all of the server's processes without a checkpoint, so that the next start recovers as after a crash.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // SIGKILL would leave backends behind, which block the next start.
            let _ = kill(Pid::from_raw(process.id().cast_signed()), Signal::SIGQUIT);
            let _ = process.wait();
        }
    }

    /// Kills the server if it runs, starts it, and waits until it takes connections.
    ///
    /// # Errors
    /// It does not come up within a minute.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.kill();
        let log = File::options().create(true).append(true).open(self.dir().join("log"))?;
        let mut command = self.as_owner(&self.programs.join("postgres"));
        command.args(["-D", "data", "-p", &self.port.to_string()]).stdout(log.try_clone()?).stderr(log);
        self.process = Some(command.spawn().context("start PostgreSQL")?);
        let started = Instant::now();
        // Each attempt gives up after 3 seconds.
        while output_of(self.command("pg_isready")).await.is_err() {
            let runs = self.process.as_mut().is_some_and(|process| matches!(process.try_wait(), Ok(None)));
            if !runs {
                // Its process ID is free again, and must not be signalled.
                self.process = None;
            }
            ensure!(runs && started.elapsed() < START_LIMIT, "PostgreSQL takes no connections:\n{}", self.log());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The folder with the programs of the newest installed version.
///
/// # Errors
/// None is installed.
pub fn programs() -> anyhow::Result<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let installed = versions.filter(|version| version.path().join("bin/initdb").is_file());
    let newest = installed.max_by_key(|version| version.file_name().to_string_lossy().parse::<u32>().ok());
    let newest = newest.context("PostgreSQL is not in /usr/lib/postgresql: install Debian's package `postgresql`")?;
    Ok(newest.path().join("bin"))
}

/// Runs a program to its end. Blocks.
///
/// # Errors
/// It fails; the error has what it printed.
pub fn succeed(command: &mut Command) -> anyhow::Result<()> {
    let output = command.output().with_context(|| format!("run {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// What a program prints. Dropping the future kills it.
pub(crate) async fn output_of(command: Command) -> anyhow::Result<String> {
    let program = Path::new(command.get_program()).display().to_string();
    let output = tokio::process::Command::from(command).kill_on_drop(true).output().await;
    let output = output.with_context(|| format!("run {program}"))?;
    ensure!(output.status.success(), "{program} failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
}
