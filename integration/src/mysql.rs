//! A real MariaDB server on the loopback address: the system's, which `deploy/setup.sh tests` installs.
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use ancho_benchmarks::postgres::succeed;
use anyhow::{Context, ensure};
use mysql_async::{Conn, OptsBuilder, Row, prelude::Queryable};
use tempfile::TempDir;
use tokio::time::timeout;

use crate::{ports::free_port, turns::scratch_dir, wait::wait_until};

const SERVER: &str = "/usr/sbin/mariadbd";

/// Small and fast. Commits survive the end of the process, but not that of the machine.
const STORAGE: &str = "--innodb-log-file-size=4M --innodb-buffer-pool-size=16M --innodb-flush-log-at-trx-commit=2 \
    --innodb-use-native-aio=0 --skip-name-resolve";
/// The server needs `--user` to run as root, and ignores it otherwise.
const SERVING: &str = "--user=root --bind-address=127.0.0.1 --socket= --character-set-server=utf8mb4 --general-log";

/// Tests change the global settings, and store zero dates.
const SESSION: &str = "SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00', sql_select_limit = 1000000, \
    max_statement_time = 0";

/// A server with the empty database `test`. The user `root` needs no password. It ends when dropped.
#[derive(Debug)]
pub struct Mysql {
    port: u16,
    server: Option<Child>,
    dir: TempDir,
}

impl Mysql {
    /// Starts a server without TLS and waits until it takes connections.
    ///
    /// # Errors
    /// It cannot be installed, or does not come up within a minute.
    pub async fn start() -> anyhow::Result<Self> {
        let mut mysql = tokio::task::spawn_blocking(Self::create).await??;
        mysql.restart(&["--skip-ssl".to_owned()]).await?;
        Ok(mysql)
    }

    /// Its port, which stays the same over restarts.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The `params` of a dataset, as a YAML flow map.
    #[must_use]
    pub fn params(&self) -> String {
        let address = format!("mysql_host: 127.0.0.1, mysql_tcp_port: {}", self.port);
        format!("{{{address}, mysql_db: test, mysql_user: root, mysql_sslmode: disabled}}")
    }

    /// The general log: every statement that the server has received.
    #[must_use]
    pub fn statements(&self) -> String {
        self.read("general.log")
    }

    /// Runs statements on a new connection.
    ///
    /// # Errors
    /// One fails.
    pub async fn execute(&self, sql: &str) -> anyhow::Result<()> {
        self.first_column(sql).await.map(drop)
    }

    /// The first column of a query as text, without its NULLs.
    ///
    /// # Errors
    /// It fails.
    pub async fn first_column(&self, sql: &str) -> anyhow::Result<Vec<String>> {
        let rows = timeout(Duration::from_secs(120), self.query(sql.to_owned())).await?;
        let rows = rows.with_context(|| format!("run in MariaDB: {sql}"))?;
        Ok(rows.iter().filter_map(|row| row.get_opt::<String, usize>(0)?.ok()).collect())
    }

    /// Ends the server as in a crash.
    pub fn kill(&mut self) {
        if let Some(mut server) = self.server.take() {
            let _ = server.kill();
            let _ = server.wait();
        }
    }

    /// Restarts the server with a certificate for `localhost`, and returns the PEM file of the authority that signed it.
    ///
    /// # Errors
    /// It does not come up within a minute.
    pub async fn restart_with_tls(&mut self) -> anyhow::Result<PathBuf> {
        let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2";
        for subject in [
            "-subj /CN=authority -keyout ca.key -out ca.crt",
            "-subj /CN=localhost -keyout server.key -out server.crt -CA ca.crt -CAkey ca.key \
             -addext subjectAltName=DNS:localhost -addext basicConstraints=critical,CA:FALSE",
        ] {
            succeed(self.command("openssl").args(request.split(' ')).args(subject.split(' ')))?;
        }
        let options = [self.file_option("ssl-cert", "server.crt"), self.file_option("ssl-key", "server.key")];
        self.restart(&options).await?;
        Ok(self.dir.path().join("ca.crt"))
    }

    async fn restart(&mut self, options: &[String]) -> anyhow::Result<()> {
        self.kill();
        let log = File::options().create(true).append(true).open(self.dir.path().join("log"))?;
        let mut command = self.on_data(SERVER);
        command.args(SERVING.split(' ')).arg(format!("--port={}", self.port)).args(options);
        command.arg(self.file_option("pid-file", "pid")).arg(self.file_option("general-log-file", "general.log"));
        self.server = Some(command.stdout(log.try_clone()?).stderr(log).spawn().context("start MariaDB")?);
        let this = &*self;
        let ready = wait_until("MariaDB takes connections", Duration::from_secs(60), || async move {
            this.execute("SELECT 1").await.map(Some)
        });
        ready.await.with_context(|| this.read("log"))
    }

    async fn query(&self, sql: String) -> mysql_async::Result<Vec<Row>> {
        let address = OptsBuilder::default().ip_or_hostname("127.0.0.1").tcp_port(self.port).prefer_socket(false);
        let mut conn = Conn::new(address.user(Some("root"))).await?;
        conn.query::<Row, String>(format!("{SESSION}; CREATE DATABASE IF NOT EXISTS test; USE test")).await?;
        let rows = conn.query::<Row, String>(sql).await?;
        conn.disconnect().await?;
        Ok(rows)
    }

    /// Makes the data directory. Blocks.
    fn create() -> anyhow::Result<Self> {
        install()?;
        let dir = tempfile::Builder::new().prefix("ancho-mysql-").tempdir().context("make a folder")?;
        fs::create_dir(dir.path().join("tmp"))?;
        let mysql = Self { port: free_port()?, server: None, dir };
        let accounts = ["--auth-root-authentication-method=normal", "--skip-test-db"];
        succeed(mysql.on_data("mariadb-install-db").args(accounts))?;
        Ok(mysql)
    }

    /// A program that works on the data directory, and reads no option file.
    fn on_data(&self, program: &str) -> Command {
        let mut command = self.command(program);
        command.arg("--no-defaults").arg(self.file_option("datadir", "data")).arg(self.file_option("tmpdir", "tmp"));
        command.args(STORAGE.split(' '));
        command
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.dir.path()).env_clear().env("PATH", "/usr/sbin:/usr/bin:/bin").stdin(Stdio::null());
        command
    }

    fn file_option(&self, option: &str, file: &str) -> String {
        format!("--{option}={}", self.dir.path().join(file).display())
    }

    fn read(&self, file: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.dir.path().join(file)).unwrap_or_default()).into_owned()
    }
}

impl Drop for Mysql {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Installs the server if there is none. Blocks.
fn install() -> anyhow::Result<()> {
    let installed = || [SERVER, "/usr/bin/my_print_defaults"].iter().all(|program| Path::new(program).is_file());
    // PostgreSQL's lock, since one script installs both.
    let lock = File::create(scratch_dir()?.join("postgres.lock"))?;
    lock.lock().context("wait for the installation of MariaDB")?;
    if !installed() {
        let setup = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/setup.sh");
        succeed(Command::new("sh").arg(setup).arg("tests"))?;
    }
    ensure!(installed(), "MariaDB is missing: install Debian's `mariadb-server-core` and `mariadb-client-core`");
    Ok(())
}
