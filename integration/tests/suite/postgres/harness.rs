//! Clients of the PostgreSQL port, and their comparison with PostgreSQL itself.
use std::collections::{BTreeMap, btree_map::Entry};

use ancho_benchmarks::python::PythonEnv;
use ancho_integration::{cluster::in_process::ClusterBuilder, postgres::Postgres, turns};
use anyhow::{Result, ensure};
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use crate::python::python_in;

/// The name of a Python environment, and its pinned packages.
pub(crate) type Packages = (&'static str, &'static str);

pub(crate) const CLIENTS: Packages =
    ("postgres-clients", include_str!("../../../python/postgres-client-requirements.txt"));
const ADBC: Packages = ("postgres-adbc", include_str!("../../../python/postgres-adbc-requirements.txt"));

pub(crate) async fn connect(url: &str) -> Result<Client, tokio_postgres::Error> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// The rows of a simple query, such as `1|a|NULL`.
pub(crate) async fn rows(client: &Client, sql: &str) -> Result<Vec<String>, tokio_postgres::Error> {
    let messages = client.simple_query(sql).await?;
    let rows = messages.iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => {
            Some((0..row.len()).map(|at| row.get(at).unwrap_or("NULL")).collect::<Vec<_>>().join("|"))
        }
        _ => None,
    });
    Ok(rows.collect())
}

/// The SQLSTATE of a simple query; `00000` if it succeeds.
pub(crate) async fn sqlstate(client: &Client, sql: &str) -> String {
    match client.simple_query(sql).await {
        Ok(_) => "00000".to_owned(),
        Err(error) => error.code().map_or_else(|| format!("{error:?}"), |state| state.code().to_owned()),
    }
}

/// Runs the lines of a script on Ancho and on PostgreSQL, after `name> ` as that user. Only Ancho runs what follows `--+`.
/// `urls` gives both URLs for a user.
pub(crate) async fn compare_lines(script: &str, urls: impl Fn(Option<&str>) -> [String; 2]) -> Result<()> {
    let (mut connections, mut differences) = (BTreeMap::new(), Vec::new());
    for line in script.lines() {
        let named = line.split_once("> ").filter(|(user, _)| !user.contains(' '));
        let (user, sql) = named.map_or((None, line), |(user, sql)| (Some(user), sql));
        if let Entry::Vacant(entry) = connections.entry(user) {
            let [ours, theirs] = urls(user);
            entry.insert((connect(&ours).await?, connect(&theirs).await?));
        }
        let (ours, theirs) = &connections[&user];
        let (found, wanted) = (rows(ours, &sql.replace("--+", "")).await, rows(theirs, sql).await);
        if found.as_ref().map_err(|error| error.code()) != wanted.as_ref().map_err(|error| error.code()) {
            differences.push(format!("{line}\n  {found:?}\n  PostgreSQL: {wanted:?}"));
        }
    }
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    Ok(())
}

/// Runs a module of `python/postgres_clients/` against a new cluster and a new PostgreSQL, and compares.
pub(crate) async fn compare_client(module: &str) -> Result<()> {
    compare_client_in(if module == "adbc" { ADBC } else { CLIENTS }, module, &[]).await
}

/// The same with other packages, and with further arguments for the module.
pub(crate) async fn compare_client_in((name, packages): Packages, module: &str, arguments: &[&str]) -> Result<()> {
    let _turn = turns::shared().await?;
    let python = tokio::task::spawn_blocking(move || PythonEnv::ensure_cached(name, packages)).await??;
    let (cluster, postgres) = tokio::try_join!(ClusterBuilder::default().start(), Postgres::start())?;
    postgres.execute("CREATE DATABASE ancho").await?;
    let reference = format!("postgresql://postgres@127.0.0.1:{}/ancho", postgres.port());
    let url = cluster.postgres_url();
    python_in(&python, &[&["postgres_clients", module, &url, &reference], arguments].concat()).await?;
    cluster.stop().await
}
