//! Progress bars of loads and statements. They are drawn on standard error, and only if that is a terminal.
use std::{
    convert::Infallible,
    io::{self, IsTerminal},
    time::Duration,
};

use arrow::{
    array::{Array, AsArray, RecordBatch},
    datatypes::UInt64Type,
};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use serde::Deserialize;

use crate::{
    connection::Connection,
    output::{counted, escaped},
};

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// A statement that ends sooner shows no progress.
const STATEMENT_DELAY: Duration = Duration::from_millis(500);
/// The length of the bar of a statement.
const STEPS: u64 = 1000;
const LOADS: &str = "SELECT table_name, phase, \"rows\", total_rows FROM system.loads";

/// The progress of one load. It is erased when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Progress(ProgressBar);

impl Progress {
    /// A spinner, until the amount of work is known.
    pub(crate) fn new() -> Self {
        let bar =
            ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr()).with_finish(ProgressFinish::AndClear);
        bar.set_style(style(false));
        if !bar.is_hidden() {
            bar.enable_steady_tick(Duration::from_millis(120));
        }
        Self(bar)
    }

    /// Names the table and what happens to it. With a `total` the spinner becomes a bar.
    pub(crate) fn phase(&self, phase: &str, table: &str, total: Option<u64>) {
        self.0.set_prefix(escaped(&format!("{phase} {table}")).into_owned());
        self.0.set_style(style(total.is_some()));
        match total {
            Some(total) => self.0.set_length(total),
            None => self.0.unset_length(),
        }
    }

    /// `done` is in the unit of the total, which may be an estimate.
    pub(crate) fn advance(&self, done: u64, rows: u64) {
        self.0.set_position(self.0.length().map_or(done, |total| done.min(total)));
        self.0.set_message(if rows == 0 { String::new() } else { counted(rows, "row") });
    }

    /// Erases it now.
    pub(crate) fn clear(&self) {
        self.0.finish_and_clear();
    }
}

fn style(has_total: bool) -> ProgressStyle {
    let template = if has_total {
        "{prefix} {bar:30.cyan/dim} {percent:>3}%  {elapsed}  {msg}"
    } else {
        "{prefix} {spinner}  {elapsed}  {msg}"
    };
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_spinner())
}

/// Shows how far the scheduler behind `connection` is with these datasets while `work` runs.
pub(crate) async fn of_datasets<T>(connection: Connection, names: &[String], work: impl Future<Output = T>) -> T {
    let progress = Progress::new();
    if progress.0.is_hidden() {
        return work.await;
    }
    let done = tokio::select! {
        done = work => done,
        never = watch(connection, names, &progress) => match never {},
    };
    progress.clear();
    done
}

async fn watch(mut connection: Connection, names: &[String], progress: &Progress) -> Infallible {
    // The load reports its own errors, so after one here only the spinner remains.
    while let Ok(batches) = connection.query_all(LOADS).await {
        if let Some(load) = batches.iter().find_map(|batch| first_of(batch, names)) {
            progress.phase(load.phase, load.table, load.total_rows);
            progress.advance(load.rows, load.rows);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    std::future::pending().await
}

/// Shows the state and progress of the statement with this ID while `work` runs.
pub(crate) async fn of_statement<T>(connection: Connection, id: &str, work: impl Future<Output = T>) -> T {
    if !io::stderr().is_terminal() {
        return work.await;
    }
    tokio::select! {
        done = work => done,
        never = watch_statement(connection, id) => match never {},
    }
}

/// The part of the reply to `ancho.query_status` that is shown.
#[derive(Deserialize)]
struct StatementStatus {
    state: String,
    progress: Option<f64>,
}

async fn watch_statement(mut connection: Connection, id: &str) -> Infallible {
    tokio::time::sleep(STATEMENT_DELAY).await;
    let progress = Progress(Progress::new().0.with_elapsed(STATEMENT_DELAY));
    let request = serde_json::json!({ "id": id }).to_string();
    loop {
        // A statement is unknown while it is prepared; it reports its own errors.
        let reply = connection.act("ancho.query_status", request.clone()).await.unwrap_or_default();
        if let Ok(status) = serde_json::from_slice::<StatementStatus>(&reply) {
            progress.phase(&status.state, id, status.progress.map(|_| STEPS));
            progress.advance((status.progress.unwrap_or(0.0) * STEPS as f64) as u64, 0);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Load<'a> {
    table: &'a str,
    phase: &'a str,
    rows: u64,
    total_rows: Option<u64>,
}

/// The first load of one of these tables; the others belong to other clients.
fn first_of<'a>(batch: &'a RecordBatch, names: &[String]) -> Option<Load<'a>> {
    let [tables, phases, rows, totals] = batch.columns() else { return None };
    let (tables, phases) = (tables.as_string_opt::<i32>()?, phases.as_string_opt::<i32>()?);
    let (rows, totals) = (rows.as_primitive_opt::<UInt64Type>()?, totals.as_primitive_opt::<UInt64Type>()?);
    let row = (0..batch.num_rows()).find(|row| names.iter().any(|name| name == tables.value(*row)))?;
    Some(Load {
        table: tables.value(row),
        phase: phases.value(row),
        rows: rows.value(row),
        total_rows: totals.is_valid(row).then(|| totals.value(row)),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, StringArray, UInt64Array};

    use super::*;

    #[test]
    fn only_our_own_loads_are_shown() {
        let batch = RecordBatch::try_from_iter([
            ("table_name", Arc::new(StringArray::from(vec!["a", "b"])) as ArrayRef),
            ("phase", Arc::new(StringArray::from(vec!["inspecting", "loading"])) as ArrayRef),
            ("rows", Arc::new(UInt64Array::from(vec![0, 5])) as ArrayRef),
            ("total_rows", Arc::new(UInt64Array::from(vec![None, Some(9)])) as ArrayRef),
        ])
        .expect("a batch");
        let of = |name: &str| first_of(&batch, &[name.to_owned()]);
        assert_eq!(of("a"), Some(Load { table: "a", phase: "inspecting", rows: 0, total_rows: None }));
        assert_eq!(of("b"), Some(Load { table: "b", phase: "loading", rows: 5, total_rows: Some(9) }));
        assert_eq!(of("c"), None);
    }
}
