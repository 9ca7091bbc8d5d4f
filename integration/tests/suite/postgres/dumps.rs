//! `pg_dump`, `psql` and `pg_restore` take a database from PostgreSQL to Ancho and back.
use ancho_integration::{
    cluster::in_process::{Cluster, ClusterBuilder},
    postgres::Postgres,
    run, turns,
};
use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::harness::{connect, rows};

/// Without PostgreSQL's casts, with names that need the search path, and with a list of columns.
const NATIVE: &str = "CREATE SCHEMA s; CREATE TABLE s.t (k SERIAL PRIMARY KEY, v TEXT DEFAULT 'it''s' CHECK (v <> '')); \
    CREATE TABLE u (k INT REFERENCES s.t); INSERT INTO s.t DEFAULT VALUES; INSERT INTO u VALUES (1); \
    CREATE FUNCTION twice(a INT) RETURNS INT LANGUAGE sql AS 'SELECT a * 2'; SET search_path = public, s; \
    CREATE VIEW z (a, b) AS WITH w AS (SELECT * FROM u) SELECT twice(w.k), v FROM w JOIN t USING (k); \
    CREATE VIEW a AS SELECT * FROM z";

struct Systems {
    cluster: Cluster,
    postgres: Postgres,
    files: TempDir,
}

impl Systems {
    async fn start() -> Result<Self> {
        let (cluster, postgres) = tokio::try_join!(ClusterBuilder::default().start(), Postgres::start())?;
        Ok(Self { cluster, postgres, files: TempDir::new()? })
    }

    /// Creates the original, and a reference that was restored from it: that alone changes the text of some checks.
    async fn fill(&self) -> Result<()> {
        self.postgres.execute(include_str!("dumps.sql")).await?;
        self.postgres.execute("CREATE DATABASE reference").await?;
        self.copy("postgres", "reference", "", "").await
    }

    /// As the user who owns the objects of a dump.
    fn ancho(&self) -> String {
        self.cluster.postgres_url().replace("ancho@", "postgres@")
    }

    /// What a program prints. It must succeed.
    async fn output(&self, program: &str, database: &str, arguments: &str) -> Result<String> {
        let mut command = self.postgres.command(program);
        command.current_dir(self.files.path()).args(["--dbname", database]).args(arguments.split_whitespace());
        let output = tokio::task::spawn_blocking(move || command.output()).await?.context("run a client")?;
        ensure!(output.status.success(), "{program} {arguments}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Dumps one database and restores it in another.
    async fn copy(&self, from: &str, to: &str, dumping: &str, restoring: &str) -> Result<()> {
        self.output("pg_dump", from, &format!("--file dump {dumping}")).await?;
        match dumping.contains("-Fc") {
            true => self.output("pg_restore", to, &format!("--exit-on-error {restoring} dump")).await?,
            false => self.output("psql", to, &format!("-X -v ON_ERROR_STOP=1 {restoring} --file dump")).await?,
        };
        Ok(())
    }

    /// Copies from Ancho into a new database, which must then be dumped as the reference is.
    async fn check_way_back(&self, name: &str, format: &str, selection: &str) -> Result<()> {
        self.postgres.execute(&format!("CREATE DATABASE {name}")).await?;
        self.copy(&self.ancho(), name, &format!("{format} {selection}"), "").await?;
        let original = self.output("pg_dump", "reference", selection).await?;
        let (wanted, found) = (comparable(&original), comparable(&self.output("pg_dump", name, selection).await?));
        let lacking = |one: &[String], other: &[String]| {
            Vec::from_iter(one.iter().filter(|line| !other.contains(line)).cloned()).join("\n")
        };
        ensure!(found == wanted, "{name} lacks\n{}\nand has\n{}", lacking(&wanted, &found), lacking(&found, &wanted));
        Ok(())
    }
}

/// The lines of a dump without its random key, in an order that does not depend on that of the rows.
fn comparable(dump: &str) -> Vec<String> {
    let is_key = |line: &str| line.starts_with("\\restrict") || line.starts_with("\\unrestrict");
    let mut lines = Vec::from_iter(dump.lines().filter(|line| !is_key(line)).map(str::to_owned));
    lines.sort();
    lines
}

#[test]
fn a_database_is_equal_after_the_way_there_and_back() {
    run(async {
        let _turn = turns::shared().await?;
        let systems = Systems::start().await?;
        systems.fill().await?;
        systems.copy("postgres", &systems.ancho(), "", "").await?;
        systems.check_way_back("plain", "", "").await?;
        let client = connect(&systems.ancho()).await?;
        ensure!(rows(&client, "INSERT INTO customers (email) VALUES ('c@x') RETURNING id, mood").await? == ["3|ok"]);
        ensure!(rows(&client, "INSERT INTO sales.orders (customer) VALUES (3) RETURNING id").await? == ["102"]);
        drop(client);
        systems.cluster.stop().await
    });
}

#[test]
fn what_was_made_here_is_restored_in_postgresql() {
    run(async {
        let _turn = turns::shared().await?;
        let systems = Systems::start().await?;
        let client = connect(&systems.ancho()).await?;
        for statement in NATIVE.split("; ") {
            rows(&client, statement).await.with_context(|| statement.to_owned())?;
        }
        systems.copy(&systems.ancho(), "postgres", "--no-owner", "--single-transaction").await?;
        let restored = systems.postgres.connect().await?;
        ensure!(rows(&restored, "SELECT a, b FROM a").await? == ["2|it's"]);
        ensure!(rows(&restored, "INSERT INTO s.t DEFAULT VALUES RETURNING k > 1").await? == ["t"]);
        drop(client);
        systems.cluster.stop().await
    });
}

mod full {
    use super::*;

    #[test]
    fn archives_and_parts_of_a_database_are_equal_too() {
        run(async {
            let _turn = turns::shared().await?;
            let systems = Systems::start().await?;
            systems.fill().await?;
            systems.copy("postgres", &systems.ancho(), "--schema-only", "--single-transaction").await?;
            systems.check_way_back("definitions", "", "--schema-only").await?;
            systems.copy("postgres", &systems.ancho(), "-Fc", "--clean --if-exists --single-transaction").await?;
            systems.check_way_back("custom", "-Fc", "").await?;
            systems.copy("postgres", &systems.ancho(), "-Fc", "--clean --if-exists --jobs 2").await?;
            systems.check_way_back("parallel", "", "").await?;
            systems.check_way_back("one_table", "-Fc", "-t notes").await?;
            systems.cluster.stop().await
        });
    }
}
