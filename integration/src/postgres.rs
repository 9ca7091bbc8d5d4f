//! A real PostgreSQL server on the loopback address: the system's, which `deploy/setup.sh tests` installs.
use std::{
    fs::{self, File},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use ancho_benchmarks::postgres::{Server, programs, succeed};
use anyhow::Context;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use crate::{conda, ports::free_port, turns::scratch_dir};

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
    server: Server,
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

    /// Starts PostgreSQL 18, from conda-forge.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_18() -> anyhow::Result<Self> {
        Self::start_from("postgresql=18.6").await
    }

    /// The same, with the extension `vector` available.
    pub async fn start_with_pgvector() -> anyhow::Result<Self> {
        Self::start_from("postgresql=18.6 pgvector=0.8.1").await
    }

    async fn start_from(packages: &'static str) -> anyhow::Result<Self> {
        let create = move || Server::create(conda::install(packages)?.join("bin"), free_port()?, "");
        let mut postgres = Self { server: tokio::task::spawn_blocking(create).await?? };
        postgres.restart().await?;
        Ok(postgres)
    }

    /// Starts PostgreSQL 18 on the directory `data` of a `.tar.gz` file.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn restore_18(archive: PathBuf) -> anyhow::Result<Self> {
        let create = move || {
            let server = Server::create(conda::install("postgresql=18.6")?.join("bin"), free_port()?, "")?;
            fs::remove_dir_all(server.dir().join("data"))?;
            // The server's owner may not be allowed to open the file.
            succeed(server.as_owner(Path::new("tar")).args(["-xzf", "-"]).stdin(File::open(archive)?))?;
            anyhow::Ok(server)
        };
        let mut postgres = Self { server: tokio::task::spawn_blocking(create).await?? };
        postgres.restart().await?;
        Ok(postgres)
    }

    /// Starts a standby of this PostgreSQL 18, which streams through the physical slot `standby`.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn standby_18(&self) -> anyhow::Result<Self> {
        let primary = format!("host=127.0.0.1 port={} user=postgres dbname=postgres", self.port());
        let create = move || {
            let programs = conda::install("postgresql=18.6")?.join("bin");
            let server = Server::create(programs.clone(), free_port()?, "")?;
            fs::remove_dir_all(server.dir().join("data"))?;
            let backup = "-D data -R -C -S standby -c fast --no-sync -d";
            succeed(server.as_owner(&programs.join("pg_basebackup")).args(backup.split(' ')).arg(primary))?;
            let settings = server.dir().join("data/postgresql.conf");
            fs::write(&settings, fs::read_to_string(&settings)? + "hot_standby_feedback = on\n")?;
            anyhow::Ok(server)
        };
        let mut standby = Self { server: tokio::task::spawn_blocking(create).await?? };
        standby.restart().await?;
        Ok(standby)
    }

    /// Kills the server, and has a promoted standby take its address.
    ///
    /// # Errors
    /// As [`restart`](Self::restart).
    pub async fn fail_over(&mut self, mut standby: Self) -> anyhow::Result<()> {
        self.kill();
        standby.restart().await?;
        standby.execute("SELECT pg_promote()").await?;
        standby.execute("CHECKPOINT").await?;
        standby.kill();
        fs::remove_dir_all(self.server.dir().join("data"))?;
        fs::rename(standby.server.dir().join("data"), self.server.dir().join("data"))?;
        self.restart().await
    }

    /// Its port, which stays the same over restarts.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.server.port()
    }

    /// The `params` of a dataset, as a YAML flow map.
    #[must_use]
    pub fn params(&self) -> String {
        let port = self.port();
        format!("{{pg_host: 127.0.0.1, pg_port: '{port}', pg_db: postgres, pg_user: postgres, pg_sslmode: disable}}")
    }

    /// The PEM file of the authority that signed its certificate.
    #[must_use]
    pub fn root_certificate(&self) -> PathBuf {
        self.server.dir().join("ca.crt")
    }

    /// What the server has logged.
    #[must_use]
    pub fn log(&self) -> String {
        self.server.log()
    }

    /// A new connection, for transactions that stay open.
    ///
    /// # Errors
    /// The server is down.
    pub async fn connect(&self) -> anyhow::Result<Client> {
        let mut config = Config::new();
        config.host("127.0.0.1").port(self.port()).user("postgres").connect_timeout(Duration::from_secs(10));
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
        self.server.command(program)
    }

    /// Ends all of the server's processes without a checkpoint, so that the next start recovers as after a crash.
    pub fn kill(&mut self) {
        self.server.kill();
    }

    /// Kills the server if it runs, starts it, and waits until it takes connections.
    ///
    /// # Errors
    /// It does not come up within a minute.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.server.restart().await
    }

    /// Makes the data directory. Blocks.
    fn create(tls: bool) -> anyhow::Result<Self> {
        static HAS_COPY: AtomicBool = AtomicBool::new(false);
        let settings = if tls { "ssl = on\n" } else { "" };
        let programs = install()?;
        // Only the first server of a process is a copy, since a test's servers must differ in their system identifiers.
        let archive = (!HAS_COPY.swap(true, Ordering::Relaxed)).then(|| empty_data(&programs)).transpose()?;
        let postgres = Self { server: Server::create_from(archive, programs, free_port()?, settings)? };
        if tls {
            postgres.make_certificates()?;
        }
        Ok(postgres)
    }

    fn make_certificates(&self) -> anyhow::Result<()> {
        let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2";
        for subject in [
            "-subj /CN=authority -keyout ca.key -out ca.crt",
            "-subj /CN=localhost -keyout data/server.key -out data/server.crt -CA ca.crt -CAkey ca.key \
             -addext subjectAltName=DNS:localhost -addext basicConstraints=critical,CA:FALSE",
        ] {
            succeed(self.server.as_owner(Path::new("openssl")).args(request.split(' ')).args(subject.split(' ')))?;
        }
        Ok(fs::set_permissions(self.server.dir().join("data/server.key"), fs::Permissions::from_mode(0o600))?)
    }
}

/// The folder of the newest server's programs, which are installed if there are none. Blocks.
fn install() -> anyhow::Result<PathBuf> {
    let lock = File::create(scratch_dir()?.join("postgres.lock"))?;
    lock.lock().context("wait for the installation of PostgreSQL")?;
    if programs().is_err() {
        let setup = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/setup.sh");
        succeed(Command::new("sh").arg(setup).arg("tests"))?;
    }
    programs()
}

/// An archive of a new data directory, made once for each installation: `initdb` takes a second of CPU time.
fn empty_data(programs: &Path) -> anyhow::Result<File> {
    let installed = programs.join("postgres").metadata()?.ctime();
    let archive = scratch_dir()?.join(format!("postgres-{installed}.tar"));
    let lock = File::create(archive.with_extension("lock"))?;
    lock.lock().context("wait for the archive of a data directory")?;
    if !archive.exists() {
        let (server, partial) = (Server::create(programs.to_owned(), 0, "")?, archive.with_extension("partial"));
        succeed(Command::new("tar").current_dir(server.dir()).arg("-cf").arg(&partial).arg("data"))?;
        fs::rename(&partial, &archive)?;
    }
    Ok(File::open(archive)?)
}
