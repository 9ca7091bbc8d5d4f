//! A real PostgreSQL server on the loopback address: the system's, which `deploy/setup.sh tests` installs.
use std::{
    fs::{self, File},
    os::unix::{
        fs::{MetadataExt, PermissionsExt, chown},
        process::CommandExt,
    },
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tempfile::TempDir;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use crate::{ports::free_port, turns::scratch_dir, wait::wait_until};

/// The server refuses to run as root, so it then runs as `nobody`.
const NOBODY: u32 = 65_534;

const SETTINGS: &str = "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\nfsync = off\n\
    full_page_writes = off\nwal_level = logical\nmax_replication_slots = 32\nmax_wal_senders = 32\njit = off\n\
    timezone = 'UTC'\ndynamic_shared_memory_type = mmap\n";

/// The superuser `postgres` needs no password; all other users do.
const ACCESS: &str = "host all postgres 127.0.0.1/32 trust\nhost replication postgres 127.0.0.1/32 trust\n\
    host all all 127.0.0.1/32 scram-sha-256\n";

/// How a server differs from the default.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Creates the superuser [`Postgres::PASSWORD_USER`] with this password.
    pub password: Option<String>,
    /// Offers TLS, with a certificate for `localhost` that [`Postgres::root_certificate`] signed.
    pub tls: bool,
}

/// A server with the empty database `postgres`. It ends when dropped.
#[derive(Debug)]
pub struct Postgres {
    port: u16,
    programs: PathBuf,
    as_root: bool,
    server: Option<Child>,
    dir: TempDir,
}

impl Postgres {
    /// The user of [`Options::password`].
    pub const PASSWORD_USER: &str = "ancho";

    /// Starts a server and waits until it takes connections.
    ///
    /// # Errors
    /// It cannot be installed, or does not come up within a minute.
    pub async fn start() -> anyhow::Result<Self> {
        Self::start_with(Options::default()).await
    }

    /// The same, with options.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_with(options: Options) -> anyhow::Result<Self> {
        let tls = options.tls;
        let mut postgres = tokio::task::spawn_blocking(move || Self::create(tls)).await??;
        postgres.restart().await?;
        if let Some(password) = options.password {
            let (user, password) = (Self::PASSWORD_USER, password.replace('\'', "''"));
            postgres.execute(&format!("CREATE USER {user} SUPERUSER PASSWORD '{password}'")).await?;
        }
        Ok(postgres)
    }

    /// Its port, which stays the same over restarts.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The `params` of a dataset, as a YAML flow map.
    #[must_use]
    pub fn params(&self) -> String {
        let port = self.port;
        format!("{{pg_host: 127.0.0.1, pg_port: '{port}', pg_db: postgres, pg_user: postgres, pg_sslmode: disable}}")
    }

    /// The PEM file of the authority that signed its certificate.
    #[must_use]
    pub fn root_certificate(&self) -> PathBuf {
        self.dir.path().join("ca.crt")
    }

    /// What the server has logged.
    #[must_use]
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.dir.path().join("log")).unwrap_or_default()).into_owned()
    }

    /// A new connection, for transactions that stay open.
    ///
    /// # Errors
    /// The server is down.
    pub async fn connect(&self) -> anyhow::Result<Client> {
        let mut config = Config::new();
        config.host("127.0.0.1").port(self.port).user("postgres").connect_timeout(Duration::from_secs(10));
        let (client, connection) = config.connect(NoTls).await.context("connect to PostgreSQL")?;
        tokio::spawn(connection);
        Ok(client)
    }

    /// Runs statements on a new connection, as one transaction unless they say otherwise.
    ///
    /// # Errors
    /// One fails.
    pub async fn execute(&self, sql: &str) -> anyhow::Result<()> {
        self.rows(sql).await.map(drop)
    }

    /// The rows of a query, as text.
    ///
    /// # Errors
    /// It fails.
    pub async fn rows(&self, sql: &str) -> anyhow::Result<Vec<Vec<Option<String>>>> {
        let client = self.connect().await?;
        let messages = client.simple_query(sql).await.with_context(|| format!("run in PostgreSQL: {sql}"))?;
        let rows = messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some((0..row.len()).map(|at| row.get(at).map(str::to_owned)).collect()),
            _ => None,
        });
        Ok(rows.collect())
    }

    /// A client program, such as `psql` or `pgbench`, that connects to this server.
    #[must_use]
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command.env_clear().env("PGHOST", "127.0.0.1").env("PGPORT", self.port.to_string());
        command.env("PGUSER", "postgres").env("PGDATABASE", "postgres").env("PGSSLMODE", "disable");
        command.env("PGPASSFILE", self.dir.path().join("no-passwords")).stdin(Stdio::null());
        command
    }

    /// Ends all of the server's processes without a checkpoint, so that the next start recovers as after a crash.
    pub fn kill(&mut self) {
        if let Some(mut server) = self.server.take() {
            // SIGKILL would leave backends behind, which block the next start.
            let _ = kill(Pid::from_raw(server.id().cast_signed()), Signal::SIGQUIT);
            let _ = server.wait();
        }
    }

    /// Kills the server if it runs, starts it, and waits until it takes connections.
    ///
    /// # Errors
    /// It does not come up within a minute.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.kill();
        let log = File::options().create(true).append(true).open(self.dir.path().join("log"))?;
        let mut command = self.as_owner(&self.programs.join("postgres"));
        command.args(["-D", "data", "-p", &self.port.to_string()]).stdout(log.try_clone()?).stderr(log);
        self.server = Some(command.spawn().context("start PostgreSQL")?);
        let this = &*self;
        let ready = wait_until("PostgreSQL takes connections", Duration::from_secs(60), || async move {
            this.execute("SELECT 1").await.map(Some)
        });
        ready.await.with_context(|| this.log())
    }

    /// Makes the data directory. Blocks.
    fn create(tls: bool) -> anyhow::Result<Self> {
        let dir = tempfile::Builder::new().prefix("ancho-postgres-").tempdir().context("make a folder")?;
        let as_root = dir.path().metadata()?.uid() == 0;
        if as_root {
            chown(dir.path(), Some(NOBODY), Some(NOBODY))?;
        }
        let postgres = Self { port: free_port()?, programs: install()?, as_root, server: None, dir };
        let initdb = "-D data -U postgres -A trust -E UTF8 --no-locale --no-sync";
        succeed(postgres.as_owner(&postgres.programs.join("initdb")).args(initdb.split(' ')))?;
        let mut settings = SETTINGS.to_owned();
        if tls {
            postgres.make_certificates()?;
            settings.push_str("ssl = on\n");
        }
        let data = postgres.dir.path().join("data");
        fs::write(data.join("postgresql.conf"), settings)?;
        fs::write(data.join("pg_hba.conf"), ACCESS)?;
        Ok(postgres)
    }

    fn make_certificates(&self) -> anyhow::Result<()> {
        let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2";
        for subject in [
            "-subj /CN=authority -keyout ca.key -out ca.crt",
            "-subj /CN=localhost -keyout data/server.key -out data/server.crt -CA ca.crt -CAkey ca.key \
             -addext subjectAltName=DNS:localhost -addext basicConstraints=critical,CA:FALSE",
        ] {
            succeed(self.as_owner(Path::new("openssl")).args(request.split(' ')).args(subject.split(' ')))?;
        }
        Ok(fs::set_permissions(self.dir.path().join("data/server.key"), fs::Permissions::from_mode(0o600))?)
    }

    /// A program that runs in the server's folder, as its owner.
    fn as_owner(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.dir.path()).env_clear().env("PATH", "/usr/bin:/bin").stdin(Stdio::null());
        if self.as_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The folder of the newest server's programs, which are installed if there are none. Blocks.
fn install() -> anyhow::Result<PathBuf> {
    let newest = || {
        let versions = fs::read_dir("/usr/lib/postgresql").ok()?.flatten().map(|version| version.path().join("bin"));
        versions.filter(|programs| programs.join("initdb").is_file()).max()
    };
    let lock = File::create(scratch_dir()?.join("postgres.lock"))?;
    lock.lock().context("wait for the installation of PostgreSQL")?;
    if newest().is_none() {
        let setup = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/setup.sh");
        succeed(Command::new("sh").arg(setup).arg("tests"))?;
    }
    newest().context("PostgreSQL is not in /usr/lib/postgresql: install Debian's package `postgresql`")
}

pub(crate) fn succeed(command: &mut Command) -> anyhow::Result<()> {
    let output = command.output().with_context(|| format!("run {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
