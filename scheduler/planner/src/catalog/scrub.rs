//! `system.scrubs` and `system.scrub_findings`. Only the executors know their rows, so a scan gets them from its session.
use std::{fmt, sync::Arc};

use ancho_common::scrub::{Finding, ScrubStatus};
use arrow::array::{ArrayRef, RecordBatch, StringArray, TimestampMillisecondArray, UInt64Array};
use datafusion::{datasource::TableProvider, error::Result};
use futures::future::BoxFuture;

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
pub(super) fn rows(name: &str, reports: &[ScrubReport]) -> Result<RecordBatch> {
    let columns = if name == SCRUBS { scrubs(reports) } else { findings(reports) };
    Ok(RecordBatch::try_from_iter_with_nullable(columns.into_iter().map(|(name, values)| (name, values, true)))?)
}

fn scrubs(reports: &[ScrubReport]) -> Vec<(&'static str, ArrayRef)> {
    let values = |of: fn(&ScrubStatus) -> Option<u64>| -> Vec<Option<u64>> {
        reports.iter().map(|report| report.status.as_ref().and_then(of)).collect()
    };
    let numbers = |of: fn(&ScrubStatus) -> Option<u64>| Arc::new(UInt64Array::from(values(of))) as ArrayRef;
    let state = |report: &ScrubReport| match &report.status {
        None => "unknown",
        Some(status) if !status.enabled => "disabled",
        Some(status) if status.running => "running",
        Some(_) => "idle",
    };
    vec![
        ("executor_id", texts(reports.iter().map(|report| &report.executor))),
        ("state", texts(reports.iter().map(state))),
        ("passes", numbers(|status| Some(status.passes))),
        ("started_at", times(values(|status| status.started_ms))),
        ("completed_at", times(values(|status| status.completed_ms))),
        ("files", numbers(|status| Some(status.files))),
        ("bytes", numbers(|status| Some(status.bytes))),
        ("open_findings", numbers(|status| Some(status.findings.iter().filter(|f| f.state.is_open()).count() as u64))),
    ]
}

fn findings(reports: &[ScrubReport]) -> Vec<(&'static str, ArrayRef)> {
    let mut all: Vec<(&str, &Finding)> = Vec::new();
    for report in reports {
        let findings = report.status.iter().flat_map(|status| &status.findings);
        all.extend(findings.map(|finding| (report.executor.as_str(), finding)));
    }
    vec![
        ("executor_id", texts(all.iter().map(|(executor, _)| executor))),
        ("table_name", texts(all.iter().map(|(_, f)| &f.table))),
        ("partition_id", Arc::new(UInt64Array::from_iter_values(all.iter().map(|(_, f)| f.partition.0)))),
        ("file", texts(all.iter().map(|(_, f)| format!("{}.vortex", f.file.simple())))),
        ("kind", texts(all.iter().map(|(_, f)| f.kind.name()))),
        ("state", texts(all.iter().map(|(_, f)| f.state.name()))),
        ("found_at", times(all.iter().map(|(_, f)| Some(f.found_ms)).collect())),
        ("problem", texts(all.iter().map(|(_, f)| &f.problem))),
        ("detail", texts(all.iter().map(|(_, f)| &f.detail))),
    ]
}

fn texts(values: impl Iterator<Item = impl AsRef<str>>) -> ArrayRef {
    Arc::new(StringArray::from_iter_values(values))
}

fn times(milliseconds: Vec<Option<u64>>) -> ArrayRef {
    let signed = milliseconds.into_iter().map(|ms| ms.and_then(|ms| i64::try_from(ms).ok()));
    Arc::new(signed.collect::<TimestampMillisecondArray>().with_timezone("UTC"))
}

pub(super) fn table(name: &str) -> Result<Arc<dyn TableProvider>> {
    let (schema, name) = (rows(name, &[])?.schema(), name.to_owned());
    Ok(super::live::table(schema, |fetch: &ScrubReports| (fetch.0)(), move |all: Vec<ScrubReport>| rows(&name, &all)))
}
