//! An OTLP receiver on loopback, for gRPC and HTTP on one port.
use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    sync::{Arc, Mutex, MutexGuard},
};

use ancho_core::tls::{CERTIFICATE_FILE, KEY_FILE};
use axum::{http::HeaderMap, routing::post};
use bytes::Bytes;
use opentelemetry_proto::tonic::{
    collector::{
        metrics::v1::{
            ExportMetricsServiceRequest, ExportMetricsServiceResponse,
            metrics_service_server::{MetricsService, MetricsServiceServer},
        },
        trace::v1::{
            ExportTraceServiceRequest, ExportTraceServiceResponse,
            trace_service_server::{TraceService, TraceServiceServer},
        },
    },
    common::v1::{KeyValue, any_value::Value},
    metrics::v1::{Metric, metric::Data, number_data_point},
    trace::v1::Span,
};
use prost::Message;
use tokio::net::TcpListener;
use tonic::{
    Request, Response, Status,
    service::Routes,
    transport::{Identity, Server, ServerTlsConfig, server::TcpIncoming},
};

pub type Attributes = BTreeMap<String, String>;

/// A span, with the resource of its node.
#[derive(Debug, Clone)]
pub struct Exported {
    pub name: String,
    pub trace: String,
    pub id: String,
    pub parent: String,
    pub has_failed: bool,
    pub attributes: Attributes,
    pub node: Attributes,
}

impl Exported {
    fn new(span: Span, node: &Attributes) -> Self {
        let hex = |id: &[u8]| id.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
        Self {
            trace: hex(&span.trace_id),
            id: hex(&span.span_id),
            parent: hex(&span.parent_span_id),
            has_failed: span.status.is_some_and(|status| status.code == 2),
            attributes: attributes(span.attributes),
            node: node.clone(),
            name: span.name,
        }
    }
}

fn attributes(pairs: Vec<KeyValue>) -> Attributes {
    let text = |pair: KeyValue| match pair.value?.value? {
        Value::StringValue(text) => Some((pair.key, text)),
        Value::IntValue(number) => Some((pair.key, number.to_string())),
        _ => None,
    };
    pairs.into_iter().filter_map(text).collect()
}

#[derive(Default)]
pub struct Received {
    pub spans: Vec<Exported>,
    /// The last metrics of each process.
    pub metrics: BTreeMap<String, Vec<Metric>>,
    /// Those of each request.
    pub headers: Vec<HeaderMap>,
    /// All messages, as text.
    pub text: String,
}

impl Received {
    /// The sum of a counter or gauge, or the count of a histogram, over all labels and processes.
    pub fn total(&self, name: &str) -> f64 {
        let mut total = 0.0;
        for metric in self.metrics.values().flatten().filter(|metric| metric.name == name) {
            let points = match &metric.data {
                Some(Data::Sum(sum)) if sum.is_monotonic && sum.aggregation_temporality == 2 => &sum.data_points,
                Some(Data::Gauge(gauge)) => &gauge.data_points,
                Some(Data::Histogram(histogram)) => {
                    total += histogram.data_points.iter().flat_map(|point| &point.bucket_counts).sum::<u64>() as f64;
                    continue;
                }
                _ => continue,
            };
            for point in points {
                total += match point.value {
                    Some(number_data_point::Value::AsInt(value)) => value as f64,
                    Some(number_data_point::Value::AsDouble(value)) => value,
                    None => f64::NAN,
                };
            }
        }
        total
    }
}

/// It serves until the test's runtime ends.
#[derive(Clone)]
pub struct Receiver {
    pub url: String,
    received: Arc<Mutex<Received>>,
}

impl Receiver {
    /// With the certificate of this directory, if there is one.
    pub async fn start(tls: Option<&Path>) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("{}://{}", if tls.is_some() { "https" } else { "http" }, listener.local_addr()?);
        let receiver = Self { url, received: Arc::default() };
        let (for_traces, for_metrics) = (receiver.clone(), receiver.clone());
        let traces = move |headers: HeaderMap, body: Bytes| async move {
            for_traces.add_traces(headers, ExportTraceServiceRequest::decode(body).unwrap());
        };
        let metrics = move |headers: HeaderMap, body: Bytes| async move {
            for_metrics.add_metrics(headers, ExportMetricsServiceRequest::decode(body).unwrap());
        };
        let router = Routes::new(TraceServiceServer::new(receiver.clone()))
            .add_service(MetricsServiceServer::new(receiver.clone()))
            .into_axum_router()
            .route("/v1/traces", post(traces))
            .route("/v1/metrics", post(metrics));
        let mut server = Server::builder().accept_http1(true);
        if let Some(dir) = tls {
            // Another test may have installed it.
            let _ = ancho_core::tls::crypto_provider().install_default();
            let identity = Identity::from_pem(fs::read(dir.join(CERTIFICATE_FILE))?, fs::read(dir.join(KEY_FILE))?);
            server = server.tls_config(ServerTlsConfig::new().identity(identity))?;
        }
        tokio::spawn(server.add_routes(Routes::from(router)).serve_with_incoming(TcpIncoming::from(listener)));
        Ok(receiver)
    }

    pub fn received(&self) -> MutexGuard<'_, Received> {
        self.received.lock().unwrap()
    }

    fn add_traces(&self, headers: HeaderMap, request: ExportTraceServiceRequest) {
        let mut received = self.received();
        received.headers.push(headers);
        received.text.push_str(&String::from_utf8_lossy(&request.encode_to_vec()));
        for group in request.resource_spans {
            let node = attributes(group.resource.unwrap_or_default().attributes);
            let spans = group.scope_spans.into_iter().flat_map(|scope| scope.spans);
            received.spans.extend(spans.map(|span| Exported::new(span, &node)));
        }
    }

    fn add_metrics(&self, headers: HeaderMap, request: ExportMetricsServiceRequest) {
        let mut received = self.received();
        received.headers.push(headers);
        received.text.push_str(&String::from_utf8_lossy(&request.encode_to_vec()));
        for group in request.resource_metrics {
            let node = attributes(group.resource.unwrap_or_default().attributes);
            let metrics = group.scope_metrics.into_iter().flat_map(|scope| scope.metrics).collect();
            received.metrics.insert(node["service.instance.id"].clone(), metrics);
        }
    }
}

#[ancho_macros::async_trait]
impl TraceService for Receiver {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let (metadata, _, message) = request.into_parts();
        self.add_traces(metadata.into_headers(), message);
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

#[ancho_macros::async_trait]
impl MetricsService for Receiver {
    async fn export(
        &self,
        request: Request<ExportMetricsServiceRequest>,
    ) -> Result<Response<ExportMetricsServiceResponse>, Status> {
        let (metadata, _, message) = request.into_parts();
        self.add_metrics(metadata.into_headers(), message);
        Ok(Response::new(ExportMetricsServiceResponse::default()))
    }
}
