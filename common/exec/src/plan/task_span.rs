//! Continues the trace of a statement in its tasks.
use std::{
    sync::Arc,
    task::{Poll, ready},
    time::SystemTime,
};

use ancho_core::trace::{Span, TraceContext};
use arrow::array::RecordBatch;
use datafusion::{
    error::Result, execution::SendableRecordBatchStream, physical_plan::stream::RecordBatchStreamAdapter,
    prelude::SessionConfig,
};
use datafusion_distributed::TaskKey;
use futures::{StreamExt, stream};
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

const STAGE_HEADER: &str = "x-ancho-trace-stage";
const NUMBER_HEADER: &str = "x-ancho-trace-task";

/// The span that the plans of a session run in.
pub(super) fn parent(config: &SessionConfig) -> TraceContext {
    config.get_extension::<TraceContext>().map_or_else(TraceContext::current, Arc::unwrap_or_clone)
}

/// Makes a task a child of the span of its plan.
pub(super) fn write_headers(config: &SessionConfig, key: &TaskKey, headers: &mut HeaderMap) {
    let parent = parent(config);
    if parent.is_sampled() {
        parent.write_to(headers);
        headers.insert(STAGE_HEADER, HeaderValue::from(key.stage_id));
        headers.insert(NUMBER_HEADER, HeaderValue::from(key.task_number));
    }
}

/// Starts the span of a task, if its trace is sampled. It is exported at `end`.
pub(super) fn start(config: &mut SessionConfig, headers: &HeaderMap, end: &CancellationToken) {
    let span = TraceContext::from_headers(headers).child("task");
    if !span.is_recording() {
        return;
    }
    for (header, key) in [(STAGE_HEADER, "ancho.stage"), (NUMBER_HEADER, "ancho.task")] {
        if let Some(number) = headers.get(header).and_then(|value| value.to_str().ok()?.parse::<u64>().ok()) {
            span.set_number(key, number);
        }
    }
    let (streams, end) = (Arc::new(Streams::default()), end.clone());
    config.set_extension(Arc::new(span.context().clone()));
    config.set_extension(Arc::clone(&streams));
    tokio::spawn(async move {
        end.cancelled().await;
        streams.finish(span);
    });
}

/// An output stream of a task, counted for its span.
pub(super) fn observe(config: &SessionConfig, mut rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let Some(streams) = config.get_extension::<Streams>() else { return rows };
    streams.0.lock().open += 1;
    let schema = rows.schema();
    let observed = stream::poll_fn(move |context| {
        let next = ready!(rows.poll_next_unpin(context));
        streams.note(next.as_ref());
        Poll::Ready(next)
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, observed.fuse()))
}

#[derive(Default)]
struct Streams(Mutex<Totals>);

#[derive(Default)]
struct Totals {
    open: usize,
    rows: u64,
    has_failed: bool,
    last_end: Option<SystemTime>,
}

impl Streams {
    fn note(&self, next: Option<&Result<RecordBatch>>) {
        let mut totals = self.0.lock();
        match next {
            Some(Ok(batch)) => totals.rows += batch.num_rows() as u64,
            Some(Err(_)) => totals.has_failed = true,
            None => {
                totals.open -= 1;
                totals.last_end = Some(SystemTime::now());
            }
        }
    }

    /// A task lives as long as its whole plan, but its span ends with its last row.
    fn finish(&self, span: Span) {
        let totals = self.0.lock();
        // There is none under `EXPLAIN ANALYZE`, which observes no streams.
        if totals.open > 0 || totals.last_end.is_some() {
            span.set_number("ancho.rows", totals.rows);
        }
        if totals.has_failed {
            span.fail("_OTHER", "");
        }
        span.end_at(totals.last_end.filter(|_| totals.open == 0).unwrap_or_else(SystemTime::now));
    }
}
