//! An append with nothing new, over files that cannot be read.
use std::path::PathBuf;

use ancho_benchmarks::{load::FileFormat, refresh::AppendFiles, runner::FlightSqlEngine};
use anyhow::{Context, ensure};

use super::apply_timed;
use crate::{
    commands::bench::{Cluster, with_cluster},
    connection::Connection,
};

/// Gives the formats that it checked.
pub(super) async fn check(cluster: &Cluster<'_>) -> anyhow::Result<Vec<FileFormat>> {
    with_cluster(cluster, async |url: String, _: Vec<PathBuf>| {
        let formats = vec![FileFormat::Parquet, FileFormat::Csv];
        for format in &formats {
            let files = AppendFiles::write(cluster.dir, *format)?;
            reads_nothing(&url, &files).await.with_context(|| format!("append of {} files", format.name()))?;
        }
        Ok(formats)
    })
    .await
}

async fn reads_nothing(url: &str, files: &AppendFiles) -> anyhow::Result<()> {
    let mut connection = Connection::open(url).await?;
    apply_timed(&mut connection, &files.spec()).await?;
    let body = serde_json::json!({ "table": files.dataset() }).to_string();

    files.garble()?;
    let idle = connection.act("ancho.refresh", body.clone()).await;
    idle.context("a refresh with nothing new must not read the files, which are unreadable")?;

    // The success above counts only if a read would have been noticed.
    files.touch()?;
    ensure!(connection.act("ancho.refresh", body).await.is_err(), "a refresh has accepted unreadable files");
    files.verify(&mut FlightSqlEngine::connect("ancho", url).await?).await
}
