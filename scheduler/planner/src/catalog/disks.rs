//! `system.disks`. Only the nodes know its rows, so a scan gets them from its session.
use std::sync::Arc;

use ancho_core::disk::Disk;
use arrow::array::RecordBatch;
use datafusion::{datasource::TableProvider, error::Result};
use futures::future::BoxFuture;

use super::arrays::{batch, numbers, texts};

pub(super) const NAME: &str = "disks";

/// What a node says of its disk.
#[derive(Debug)]
pub struct DiskReport {
    /// `scheduler` or `executor`.
    pub role: &'static str,
    pub id: String,
    pub url: String,
    /// `None` if it does not answer.
    pub disk: Option<Disk>,
}

/// In a session: asks the nodes, once for each scan.
pub struct DiskReports(pub Box<dyn Fn() -> BoxFuture<'static, Vec<DiskReport>> + Send + Sync>);

fn rows(reports: &[DiskReport]) -> Result<RecordBatch> {
    let bytes = |of: fn(Disk) -> u64| numbers(reports, |report| report.disk.map(of));
    batch(vec![
        ("role", texts(reports, |report| report.role)),
        ("node_id", texts(reports, |report| &report.id)),
        ("url", texts(reports, |report| &report.url)),
        ("state", texts(reports, |report| report.disk.as_ref().map_or("unknown", Disk::state))),
        ("total_bytes", bytes(|disk| disk.total_bytes)),
        ("free_bytes", bytes(|disk| disk.free_bytes)),
        ("reserve_bytes", bytes(|disk| disk.reserve_bytes)),
    ])
}

pub(super) fn table() -> Result<Arc<dyn TableProvider>> {
    Ok(super::live::table(rows(&[])?.schema(), |fetch: &DiskReports| (fetch.0)(), |all: Vec<DiskReport>| rows(&all)))
}
