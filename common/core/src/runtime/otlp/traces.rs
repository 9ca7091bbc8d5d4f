//! Queues finished spans and sends them in batches.
use std::{fmt, pin::pin, sync::Arc, time::Duration};

use metrics::counter;
use opentelemetry::{Context, trace::TracerProvider};
use opentelemetry_proto::tonic::{
    collector::trace::v1::ExportTraceServiceRequest,
    resource::v1::Resource,
    trace::v1::{ResourceSpans, ScopeSpans},
};
use opentelemetry_sdk::{
    error::OTelSdkResult,
    trace::{Sampler, SdkTracerProvider, Span, SpanData, SpanProcessor},
};
use tokio::{
    sync::{Mutex, mpsc},
    time::sleep,
};
use tokio_util::sync::CancellationToken;

use super::collector::{Collector, DROPPED_SPANS, Payload};
use crate::runtime::{error::Result, trace};

/// So many of the largest spans fit the 4 MiB that gRPC servers accept by default.
const MAX_BATCH: usize = 512;
/// Pauses before a batch is sent again.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(4)];

/// Makes the process record spans, and returns the queue that they arrive in.
pub(super) fn install(sampler: Sampler, size: usize, collector: Arc<Collector>) -> Result<mpsc::Receiver<SpanData>> {
    let (sender, receiver) = mpsc::channel(size);
    let provider = SdkTracerProvider::builder().with_sampler(sampler).with_span_processor(Queue { sender, collector });
    trace::install(provider.build().tracer("ancho"))?;
    Ok(receiver)
}

struct Queue {
    sender: mpsc::Sender<SpanData>,
    collector: Arc<Collector>,
}

impl fmt::Debug for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Queue")
    }
}

impl SpanProcessor for Queue {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        if let Err(mpsc::error::TrySendError::Full(_)) = self.sender.try_send(span) {
            counter!(DROPPED_SPANS).increment(1);
            self.collector.warn("the queue is full, so spans are dropped");
        }
    }

    // The SDK is never asked to flush or shut down: `export` empties the queue when it is stopped.
    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

/// Sends a batch when it is full or `delay` has passed. After `stop` it sends what is queued, and returns.
pub(super) async fn export(
    queue: Arc<Mutex<mpsc::Receiver<SpanData>>>,
    collector: Arc<Collector>,
    resource: Resource,
    delay: Duration,
    stop: CancellationToken,
) {
    let mut queue = queue.lock().await;
    // A small queue must not lead to a large buffer beside it.
    let batch_size = MAX_BATCH.min(queue.max_capacity());
    while !(queue.is_closed() && queue.is_empty()) {
        let mut batch: Vec<SpanData> = Vec::new();
        let mut due = pin!(sleep(delay));
        while batch.len() < batch_size {
            let (room, is_open) = (batch_size - batch.len(), !queue.is_closed());
            tokio::select! {
                biased;
                () = stop.cancelled(), if is_open => queue.close(),
                received = queue.recv_many(&mut batch, room) => if received == 0 { break },
                () = &mut due => break,
            }
        }
        if !batch.is_empty() {
            let count = batch.len() as u64;
            let dropped = send(&collector, &payload(batch, resource.clone()), &stop).await.unwrap_or(count);
            counter!(DROPPED_SPANS).increment(dropped.min(count));
        }
    }
}

/// How many spans the collector rejected; `None` if it got none.
async fn send(collector: &Collector, payload: &Payload, stop: &CancellationToken) -> Option<u64> {
    let mut pauses = RETRY_PAUSES.into_iter();
    loop {
        match collector.send(payload).await {
            Ok(rejected) => return Some(rejected),
            Err(failure) if failure.is_transient && !stop.is_cancelled() => {}
            Err(_) => return None,
        }
        stop.run_until_cancelled(sleep(pauses.next()?)).await;
    }
}

fn payload(batch: Vec<SpanData>, resource: Resource) -> Payload {
    let spans = batch.into_iter().map(Into::into).collect();
    let scope_spans = vec![ScopeSpans { scope: Some(super::scope()), spans, schema_url: String::new() }];
    let resource_spans = vec![ResourceSpans { resource: Some(resource), scope_spans, schema_url: String::new() }];
    Payload::Traces(ExportTraceServiceRequest { resource_spans })
}
