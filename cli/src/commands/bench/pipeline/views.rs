//! The section on materialized views: a cluster with `--rows` orders, and then one with ten times as many.
use ancho_benchmarks::{
    findings::Findings,
    outln,
    pipeline::views::{CHANGED_ROWS, Refreshes, Shop, View},
};
use anyhow::Context;

use super::Setup;
use crate::commands::bench::{engine::ClusterEngine, peers::empty_duckdb, settle::settle};

const VIEWS: [View; 2] = [View::Totals, View::Rows];

pub(super) async fn refreshes(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let rows = setup.args.rows;
    outln!("refreshes after an update of {CHANGED_ROWS} rows, with {rows} orders and with ten times as many");
    let small = measure(setup, rows, true, findings).await?;
    let large = measure(setup, rows * 10, false, findings).await?;
    for ((view, small), large) in VIEWS.into_iter().zip(&small).zip(&large) {
        let (name, peer) = (format!("{}, 10 × the rows", view.title()), "a tenth of the rows");
        findings.runs(&name, &large.of_orders, (peer, small.of_orders.as_slice()), Some(2.0));
        findings.runs("  after changes of customers", &large.of_customers, (peer, small.of_customers.as_slice()), None);
    }
    Ok(())
}

/// The times of each of [`VIEWS`]. With `beside_full`, they are also reported against full refreshes.
async fn measure(
    setup: &Setup<'_>,
    rows: u64,
    beside_full: bool,
    findings: &mut Findings,
) -> anyhow::Result<Vec<Refreshes>> {
    let on_tables = async |mut ancho: ClusterEngine, url: String| -> anyhow::Result<Vec<Refreshes>> {
        let scratch = tempfile::tempdir_in(&setup.dir).context("create a directory for DuckDB")?;
        let (mut duckdb, pids) = (empty_duckdb(scratch.path(), None).await?, ancho.pids());
        let mut shop = Shop::load(&mut ancho, &mut duckdb, rows, setup.args.repeat).await?;
        let mut all = Vec::new();
        for view in VIEWS {
            // A table that is repartitioned later would cause a full refresh.
            settle(&url, &pids).await?;
            shop.create(view, false).await?;
            settle(&url, &pids).await?;
            let times = shop.incremental(view, findings).await?;
            if beside_full {
                shop.create(view, true).await?;
                settle(&url, &pids).await?;
                let full = shop.full(view).await?;
                let peer = ("a full refresh", full.as_slice());
                findings.runs(&format!("refresh of the {}", view.title()), &times.of_orders, peer, Some(0.1));
                findings.runs("  after changes of customers", &times.of_customers, peer, None);
            }
            all.push(times);
        }
        Ok(all)
    };
    setup.on_cluster(&setup.program, on_tables).await
}
