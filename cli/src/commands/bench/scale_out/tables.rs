//! Loads TPC-H in each layout, without limits.
use std::path::PathBuf;

use ancho_benchmarks::tpch::{GeneratedData, Table};
use serde_json::{Value, json};

use super::Bench;
use crate::{
    apply,
    commands::bench::{
        import::import,
        suite::{LOADED, is_loaded, write_file},
    },
    connection::Connection,
    tpch,
};

#[derive(Clone, Copy)]
pub(super) enum Layout {
    Bucketed,
    Keyed,
    Imported,
}

impl Bench<'_> {
    /// Selects a cluster that holds the data, and returns its directory. The caller starts it anew.
    pub(super) async fn loaded(
        &mut self,
        data: &GeneratedData,
        layout: Layout,
        executors: usize,
    ) -> anyhow::Result<PathBuf> {
        self.clusters.end(false).await?;
        let name = match layout {
            Layout::Bucketed => format!("cluster-{executors}x{}", self.args.buckets),
            Layout::Keyed => format!("cluster-{executors}-keyed"),
            Layout::Imported => format!("cluster-{executors}-imported"),
        };
        let (tables, kept) = (data.dataset(), self.args.reuse.then(|| data.dir.with_added_extension(name)));
        let reused = kept.as_ref().map_or(Ok(false), |dir| is_loaded(dir, &tables))?;
        let dir = self.clusters.select(kept).await?;
        if reused {
            return Ok(dir);
        }
        self.clusters.start(executors, self.args.streams).await?;
        let url = self.clusters.url();
        let mut connection = Connection::open(url).await?;
        match layout {
            Layout::Bucketed => tpch::load_through(&mut connection, &tables, self.args.buckets).await?,
            Layout::Keyed => {
                let datasets = Table::ALL.map(|table| {
                    let mut dataset = dataset(table, &format!("file://{}/", data.table_dir(table).display()));
                    dataset["acceleration"]["primary_key"] = json!(table.primary_key());
                    dataset
                });
                apply(&mut connection, &datasets).await?;
            }
            Layout::Imported => {
                for table in Table::ALL {
                    import(&self.clusters.program, url, &data.dir, table.name(), &[]).await?;
                }
            }
        }
        self.clusters.settle().await?;
        tpch::check_rows(&mut connection, &tables).await?;
        write_file(&dir.join(LOADED), &tables.version)?;
        Ok(dir)
    }
}

/// A dataset that takes writes, and otherwise has default settings.
pub(super) fn dataset(table: Table, from: &str) -> Value {
    let acceleration = json!({"write_mode": "acceleration"});
    json!({"name": table.name(), "from": from, "params": {"file_format": "parquet"}, "acceleration": acceleration})
}

pub(super) async fn apply(connection: &mut Connection, datasets: &[Value]) -> anyhow::Result<()> {
    let reply = apply::send(connection, &json!({"datasets": datasets}).to_string()).await?;
    reply.failures().next().map_or(Ok(()), |failure| Err(failure.into()))
}
