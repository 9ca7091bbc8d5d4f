//! The connection to the collector of one signal, over gRPC or HTTP.
use std::{
    error::Error as StdError,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use http::{HeaderValue, header::CONTENT_TYPE};
use metrics::{counter, describe_counter};
use opentelemetry_proto::tonic::collector::{
    metrics::v1::{
        ExportMetricsServiceRequest, ExportMetricsServiceResponse, metrics_service_client::MetricsServiceClient,
    },
    trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse, trace_service_client::TraceServiceClient},
};
use parking_lot::Mutex;
use prost::Message;
use rustls::RootCertStore;
use tonic::{Code, Extensions, Request, Status, metadata::MetadataMap, transport::Channel};

use super::options::Target;
use crate::runtime::{
    error::{Error, Result, causes},
    rpc, tls,
};

const FAILURES: &str = "ancho_otlp_export_failures_total";
pub(super) const DROPPED_SPANS: &str = "ancho_otlp_dropped_spans_total";

const WARNING_INTERVAL: Duration = Duration::from_secs(60);
const MAX_RESPONSE_BYTES: usize = 64 << 10;

pub(super) fn describe_metrics() {
    describe_counter!(FAILURES, "Requests to the OTLP collector that failed");
    describe_counter!(DROPPED_SPANS, "Spans that found the queue full, or that the collector did not accept");
}

pub(super) enum Payload {
    Traces(ExportTraceServiceRequest),
    Metrics(ExportMetricsServiceRequest),
}

enum Transport {
    Grpc(Channel),
    Http(reqwest::Client),
}

pub(super) struct Collector {
    target: Target,
    transport: Transport,
    is_failing: AtomicBool,
    warned: Mutex<Option<Instant>>,
}

/// Why a request failed. The cause has no text from the collector, which might repeat a credential.
pub(super) struct Failure {
    cause: String,
    pub(super) is_transient: bool,
}

impl Failure {
    fn of_transport(error: &(dyn StdError + 'static)) -> Self {
        let root = causes(error).last().unwrap_or(error);
        Self { cause: tls::explain(error).unwrap_or_else(|| root.to_string()), is_transient: true }
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        if let Some(source) = status.source() {
            return Self::of_transport(source);
        }
        let code = status.code();
        let is_transient = matches!(code, Code::Unavailable | Code::DeadlineExceeded | Code::Aborted | Code::Cancelled);
        Self { cause: format!("the collector answered with gRPC status {code:?}"), is_transient }
    }
}

impl From<reqwest::Error> for Failure {
    fn from(error: reqwest::Error) -> Self {
        Self::of_transport(&error.without_url())
    }
}

impl Collector {
    /// It connects with its first request.
    pub(super) fn new(target: Target) -> Result<Self> {
        let transport =
            if target.is_grpc { Transport::Grpc(channel(&target)?) } else { Transport::Http(client(&target)?) };
        Ok(Self { target, transport, is_failing: AtomicBool::new(false), warned: Mutex::new(None) })
    }

    /// Whether the last request failed.
    pub(super) fn is_failing(&self) -> bool {
        self.is_failing.load(Ordering::Relaxed)
    }

    /// Logs a problem, unless another was logged recently.
    pub(super) fn warn(&self, problem: &str) {
        let mut warned = self.warned.lock();
        if warned.is_some_and(|at| at.elapsed() < WARNING_INTERVAL) {
            return;
        }
        *warned = Some(Instant::now());
        drop(warned);
        let (signal, origin) = (self.target.signal, self.target.url.origin().ascii_serialization());
        tracing::warn!("cannot export {signal} to {origin}: {problem}");
    }

    /// Makes one request, and returns how many spans or data points the collector rejected.
    pub(super) async fn send(&self, payload: &Payload) -> Result<u64, Failure> {
        let request = async {
            match &self.transport {
                Transport::Grpc(channel) => self.call(channel.clone(), payload).await,
                Transport::Http(client) => self.post(client, payload).await,
            }
        };
        let limit = self.target.timeout;
        let outcome = tokio::time::timeout(limit, request).await;
        let outcome =
            outcome.unwrap_or_else(|_| Err(Failure { cause: format!("no answer in {limit:?}"), is_transient: true }));
        self.is_failing.store(outcome.is_err(), Ordering::Relaxed);
        match &outcome {
            Ok(0) => {}
            Ok(rejected) => self.warn(&format!("the collector rejected {rejected} items")),
            Err(failure) => {
                counter!(FAILURES, "signal" => self.target.signal).increment(1);
                self.warn(&failure.cause);
            }
        }
        outcome
    }

    async fn call(&self, channel: Channel, payload: &Payload) -> Result<u64, Failure> {
        let metadata = MetadataMap::from_headers(self.target.headers.clone());
        Ok(match payload {
            Payload::Traces(message) => {
                let request = Request::from_parts(metadata, Extensions::new(), message.clone());
                rejected_spans(TraceServiceClient::new(channel).export(request).await?.into_inner())
            }
            Payload::Metrics(message) => {
                let request = Request::from_parts(metadata, Extensions::new(), message.clone());
                rejected_points(MetricsServiceClient::new(channel).export(request).await?.into_inner())
            }
        })
    }

    async fn post(&self, client: &reqwest::Client, payload: &Payload) -> Result<u64, Failure> {
        let body = match payload {
            Payload::Traces(message) => message.encode_to_vec(),
            Payload::Metrics(message) => message.encode_to_vec(),
        };
        let mut headers = self.target.headers.clone();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        let mut response = client.post(self.target.url.clone()).headers(headers).body(body).send().await?;
        let status = response.status();
        if !status.is_success() {
            let is_transient = matches!(status.as_u16(), 429 | 502..=504);
            return Err(Failure { cause: format!("the collector answered with HTTP status {status}"), is_transient });
        }
        let mut answer = Vec::new();
        while answer.len() < MAX_RESPONSE_BYTES
            && let Some(chunk) = response.chunk().await?
        {
            answer.extend_from_slice(&chunk);
        }
        // Some backends acknowledge with a body of their own.
        Ok(match payload {
            Payload::Traces(_) => ExportTraceServiceResponse::decode(answer.as_slice()).map_or(0, rejected_spans),
            Payload::Metrics(_) => ExportMetricsServiceResponse::decode(answer.as_slice()).map_or(0, rejected_points),
        })
    }
}

fn rejected_spans(response: ExportTraceServiceResponse) -> u64 {
    response.partial_success.map_or(0, |partial| partial.rejected_spans.unsigned_abs())
}

fn rejected_points(response: ExportMetricsServiceResponse) -> u64 {
    response.partial_success.map_or(0, |partial| partial.rejected_data_points.unsigned_abs())
}

fn channel(target: &Target) -> Result<Channel> {
    let endpoint = rpc::plain_endpoint(&target.url.origin().ascii_serialization())?.connect_timeout(target.timeout);
    let is_tls = target.url.scheme() == "https";
    Ok(rpc::connect_external(if is_tls { tls::client_endpoint(endpoint, target.ca.as_deref())? } else { endpoint }))
}

fn client(target: &Target) -> Result<reqwest::Client> {
    let is_tls = target.url.scheme() == "https";
    let roots = if is_tls { tls::trusted_roots(target.ca.as_deref())? } else { RootCertStore::empty() };
    // The headers are credentials for this host only.
    let builder = tls::http_client_builder(Some(roots))?.redirect(reqwest::redirect::Policy::none()).no_proxy();
    builder.build().map_err(|e| Error::invalid(format!("cannot set up the OTLP client: {}", Failure::from(e).cause)))
}
