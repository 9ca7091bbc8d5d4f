//! `system.scrubs` and `system.scrub_findings`. Only the executors know their rows, so a scan gets them from its session.
use std::{fmt, sync::Arc};

use ancho_core::scrub::{Finding, ScrubStatus};
use arrow::array::RecordBatch;
use datafusion::{datasource::TableProvider, error::Result};
use futures::future::BoxFuture;

use super::arrays::{Columns, batch, numbers, optional_times, texts};

pub(super) const SCRUBS: &str = "scrubs";
pub(super) const FINDINGS: &str = "scrub_findings";

/// What an executor says of its scrub.
#[derive(Debug)]
pub struct ScrubReport {
    /// Its ID.
    pub executor: String,
    /// `None` if it does not answer.
    pub status: Option<ScrubStatus>,
}

/// In a session: asks the executors that are up.
pub struct ScrubReports(Box<dyn Fn() -> BoxFuture<'static, Vec<ScrubReport>> + Send + Sync>);

impl ScrubReports {
    /// `fetch` is called once for each scan.
    pub fn new(fetch: impl Fn() -> BoxFuture<'static, Vec<ScrubReport>> + Send + Sync + 'static) -> Self {
        Self(Box::new(fetch))
    }
}

impl fmt::Debug for ScrubReports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ScrubReports")
    }
}

/// The rows of one of the two tables.
fn rows(name: &str, reports: &[ScrubReport]) -> Result<RecordBatch> {
    batch(if name == SCRUBS { scrubs(reports) } else { findings(reports) })
}

fn scrubs(reports: &[ScrubReport]) -> Columns {
    let count = |of: fn(&ScrubStatus) -> u64| numbers(reports, |report| report.status.as_ref().map(of));
    let state = |report: &ScrubReport| match &report.status {
        None => "unknown",
        Some(status) if !status.enabled => "disabled",
        Some(status) if status.running => "running",
        Some(_) => "idle",
    };
    vec![
        ("executor_id", texts(reports, |report| &report.executor)),
        ("state", texts(reports, state)),
        ("passes", count(|status| status.passes)),
        ("started_at", optional_times(reports, |report| report.status.as_ref()?.started_ms)),
        ("completed_at", optional_times(reports, |report| report.status.as_ref()?.completed_ms)),
        ("files", count(|status| status.files)),
        ("bytes", count(|status| status.bytes)),
        ("open_findings", count(|status| status.findings.iter().filter(|f| f.state.is_open()).count() as u64)),
    ]
}

fn findings(reports: &[ScrubReport]) -> Columns {
    let mut all: Vec<(&str, &Finding)> = Vec::new();
    for report in reports {
        let findings = report.status.iter().flat_map(|status| &status.findings);
        all.extend(findings.map(|finding| (report.executor.as_str(), finding)));
    }
    vec![
        ("executor_id", texts(&all, |(executor, _)| *executor)),
        ("table_name", texts(&all, |(_, f)| &f.table)),
        ("partition_id", numbers(&all, |(_, f)| f.partition.0)),
        ("file", texts(&all, |(_, f)| format!("{}.vortex", f.file.simple()))),
        ("kind", texts(&all, |(_, f)| f.kind.name())),
        ("state", texts(&all, |(_, f)| f.state.name())),
        ("found_at", optional_times(&all, |(_, f)| Some(f.found_ms))),
        ("problem", texts(&all, |(_, f)| &f.problem)),
        ("detail", texts(&all, |(_, f)| &f.detail)),
    ]
}

pub(super) fn table(name: &str) -> Result<Arc<dyn TableProvider>> {
    let (schema, name) = (rows(name, &[])?.schema(), name.to_owned());
    Ok(super::live::table(schema, |fetch: &ScrubReports| (fetch.0)(), move |all: Vec<ScrubReport>| rows(&name, &all)))
}
