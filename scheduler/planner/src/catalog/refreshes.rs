//! `system.refreshes`: the latest refreshes of each dataset, the one that runs, and the next one.
use ancho_control::{
    refresh::{self, Declared, Policy},
    state::{Access, ClusterState, Privilege, RefreshEnd, RefreshReport, TableName, Trigger},
};
use ancho_core::{clock::now_ms, spec::DatasetSpec};

use super::{
    arrays::{Columns, numbers, optional_texts, optional_times, texts},
    guard::shown_cause,
};

struct Row<'a> {
    dataset: &'a str,
    status: &'static str,
    trigger: Trigger,
    attempt: u32,
    start_ms: u64,
    end_ms: Option<u64>,
    end: Option<&'a RefreshEnd>,
    report: Option<&'a RefreshReport>,
}

/// The columns of the table, with their names.
pub(super) fn columns(state: &ClusterState, access: &Access) -> Columns {
    let all: Vec<Row<'_>> = refresh::datasets(state).into_iter().flat_map(|declared| rows(state, declared)).collect();
    let loaded = numbers(&all, |row| match row.end {
        Some(RefreshEnd::Succeeded { rows, .. }) if !state.hides_part(access, &TableName::of_dataset(row.dataset)) => {
            *rows
        }
        _ => None,
    });
    let failures = all.iter().map(|row| match row.end {
        Some(RefreshEnd::Failed { kind, message, .. }) => {
            Some((kind.code(), shown_cause((state, access), &TableName::of_dataset(row.dataset), message)))
        }
        _ => None,
    });
    let failures: Vec<Option<(&str, &str)>> = failures.collect();
    let details = all.iter().map(|row| row.report.filter(|report| may_see(state, access, row.dataset, report)));
    let details: Vec<Option<&RefreshReport>> = details.collect();
    vec![
        ("table_name", texts(&all, |row| row.dataset)),
        ("status", texts(&all, |row| row.status)),
        ("triggered_by", texts(&all, |row| row.trigger.as_str())),
        ("attempt", numbers(&all, |row| u64::from(row.attempt))),
        ("start_time", optional_times(&all, |row| Some(row.start_ms))),
        ("end_time", optional_times(&all, |row| row.end_ms)),
        ("rows", loaded),
        ("error_code", optional_texts(&failures, |failure| failure.map(|(code, _)| code))),
        ("error_message", optional_texts(&failures, |failure| failure.map(|(_, message)| message))),
        ("mode", optional_texts(&details, |report| report.map(RefreshReport::mode))),
        ("reason", optional_texts(&details, |report| report.and_then(|report| report.reason.as_deref()))),
        ("rows_changed", numbers(&details, |report| report.and_then(|report| report.rows_changed))),
        ("rows_read", numbers(&details, |report| report.and_then(|report| report.rows_read))),
        ("input_versions", optional_texts(&details, |report| report.and_then(RefreshReport::versions_as_json))),
    ]
}

/// A report counts and may quote rows of the inputs that the view does not have. Even its mode tells whether one failed.
fn may_see(state: &ClusterState, access: &Access, dataset: &str, report: &RefreshReport) -> bool {
    let inputs = report.input_versions.iter().flatten().map(|(name, _)| name.as_str());
    let mut tables = inputs.chain([dataset]).map(TableName::of_dataset);
    tables.all(|name| access.holds(Privilege::Select, &name) && !state.hides_part(access, &name))
}

fn rows<'a>(state: &'a ClusterState, declared: Declared<'a>) -> Vec<Row<'a>> {
    let dataset = declared.name;
    let open = |status, trigger, attempt, start_ms| Row {
        dataset,
        status,
        trigger,
        attempt,
        start_ms,
        end_ms: None,
        end: None,
        report: None,
    };
    let history = declared.refreshes.into_iter().flat_map(|known| &known.history);
    let mut rows: Vec<Row<'_>> = history
        .map(|record| Row {
            end_ms: Some(record.ended_ms),
            end: Some(&record.end),
            report: state.refresh_report(dataset, record.attempt.id),
            ..open(record.end.as_str(), record.attempt.trigger, record.attempt.number, record.started_ms)
        })
        .collect();
    if let Some(run) = declared.refreshes.and_then(|known| known.run.as_ref()) {
        rows.push(open("running", run.attempt.trigger, run.attempt.number, run.started_ms));
    } else if !declared.is_loading
        && let Ok(spec) = DatasetSpec::from_definition(declared.definition)
        && let Some(next) = declared.next(&Policy::of(&spec), now_ms())
    {
        rows.push(open("scheduled", next.trigger, next.number, next.start_ms));
    }
    rows
}
