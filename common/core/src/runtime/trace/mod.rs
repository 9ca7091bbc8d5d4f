//! Spans of distributed traces, and their W3C context. Nothing is recorded until the OTLP export starts.
//!
//! These spans are separate from those of the log: no log filter affects them, and no log message gets into them.
mod service;

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
    time::SystemTime,
};

use futures::future::{BoxFuture, Either};
use http::{HeaderMap, HeaderValue};
use opentelemetry::{
    Context, KeyValue,
    context::{FutureExt, WithContext},
    propagation::TextMapPropagator,
    trace::{Span as _, SpanBuilder, SpanContext, SpanKind, Status, TraceContextExt, Tracer},
};
use opentelemetry_sdk::{
    propagation::TraceContextPropagator,
    trace::{SdkTracer, Span as SdkSpan},
};
use parking_lot::Mutex;
use tonic::metadata::MetadataMap;

pub use self::service::Traced;
use crate::runtime::error::{Error, Result};

const HEADERS: [&str; 2] = ["traceparent", "tracestate"];
/// A longer header is ignored, since every span of the trace would hold a copy.
const MAX_HEADER_BYTES: usize = 512;

static TRACER: OnceLock<SdkTracer> = OnceLock::new();

pub(crate) fn install(tracer: SdkTracer) -> Result<()> {
    TRACER.set(tracer).map_err(|_| Error::internal("this process exports traces already"))
}

/// Identifies a span, so that others can be its children. The default is outside of any trace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TraceContext(Option<Arc<SpanContext>>);

impl TraceContext {
    /// That of the innermost [`scope`](Self::scope).
    #[must_use]
    pub fn current() -> Self {
        TRACER.get().map_or_else(Self::default, |_| Context::map_current(Self::of))
    }

    /// The caller's span. Invalid headers are ignored, as the standard asks.
    #[must_use]
    pub fn from_headers(headers: &HeaderMap) -> Self {
        TRACER.get().map_or_else(Self::default, |_| Self::parse(headers))
    }

    fn parse(headers: &HeaderMap) -> Self {
        let field = |name: &str| {
            let value = headers.get(name).filter(|value| value.len() <= MAX_HEADER_BYTES)?;
            Some((name.to_owned(), value.to_str().ok()?.to_owned()))
        };
        let fields: HashMap<String, String> = HEADERS.into_iter().filter_map(field).collect();
        Self::of(&TraceContextPropagator::new().extract_with_context(&Context::new(), &fields))
    }

    fn of(context: &Context) -> Self {
        let span = context.span().span_context().clone();
        Self(span.is_valid().then(|| Arc::new(span)))
    }

    fn to_context(&self) -> Context {
        match &self.0 {
            Some(span) => Context::new().with_remote_span_context(SpanContext::clone(span)),
            None => Context::new(),
        }
    }

    /// Whether the trace is recorded.
    #[must_use]
    pub fn is_sampled(&self) -> bool {
        self.0.as_ref().is_some_and(|span| span.is_sampled())
    }

    /// Lets the node that gets these headers continue the trace, if it is recorded.
    pub fn write_to(&self, headers: &mut HeaderMap) {
        if !self.is_sampled() {
            return;
        }
        let mut fields: HashMap<String, String> = HashMap::new();
        TraceContextPropagator::new().inject_context(&self.to_context(), &mut fields);
        for name in HEADERS {
            if let Some(Ok(value)) = fields.get(name).filter(|v| !v.is_empty()).map(|v| HeaderValue::from_str(v)) {
                headers.insert(name, value);
            }
        }
    }

    /// Makes it the current context while `future` is polled.
    pub fn scope<F: Future>(&self, future: F) -> Either<WithContext<F>, F> {
        match self.0 {
            Some(_) => Either::Left(FutureExt::with_context(future, self.to_context())),
            None => Either::Right(future),
        }
    }

    /// Starts a span for a step, if the trace is recorded.
    #[must_use]
    pub fn child(&self, name: &'static str) -> Span {
        if self.is_sampled() { self.start(name, SpanKind::Internal) } else { Span::default() }
    }

    /// Starts a span for a request. Without a parent, the sampler may start a new trace.
    #[must_use]
    pub fn server_span(&self, name: &str) -> Span {
        self.start(name, SpanKind::Server)
    }

    fn start(&self, name: &str, kind: SpanKind) -> Span {
        let Some(tracer) = TRACER.get() else { return Span::default() };
        let builder = SpanBuilder::from_name(name.to_owned()).with_kind(kind);
        let span = tracer.build_with_context(builder, &self.to_context());
        let context = Self(Some(Arc::new(span.span_context().clone())));
        Span { context, recording: span.is_recording().then(|| Box::new(Mutex::new(span))) }
    }
}

/// A gRPC request that continues the current trace.
pub fn request<T>(message: T) -> tonic::Request<T> {
    let (mut request, mut headers) = (tonic::Request::new(message), HeaderMap::new());
    TraceContext::current().write_to(&mut headers);
    *request.metadata_mut() = MetadataMap::from_headers(headers);
    request
}

/// A span, which ends when it is dropped. The default records nothing.
#[derive(Debug, Default)]
pub struct Span {
    context: TraceContext,
    recording: Option<Box<Mutex<SdkSpan>>>,
}

impl Span {
    /// Starts a span for a step of the current trace, if that is recorded.
    #[must_use]
    pub fn child(name: &'static str) -> Self {
        TraceContext::current().child(name)
    }

    /// Starts a span for work that may also run in the background, as a trace of its own.
    #[must_use]
    pub fn child_or_root(name: &'static str) -> Self {
        TraceContext::current().start(name, SpanKind::Internal)
    }

    /// The parent of its children.
    #[must_use]
    pub fn context(&self) -> &TraceContext {
        &self.context
    }

    /// Whether attributes are worth computing.
    #[must_use]
    pub fn is_recording(&self) -> bool {
        self.recording.is_some()
    }

    fn update(&self, change: impl FnOnce(&mut SdkSpan)) {
        if let Some(span) = &self.recording {
            change(&mut span.lock());
        }
    }

    /// Replaces its name.
    pub fn rename(&self, name: &'static str) {
        self.update(|span| span.update_name(name));
    }

    /// Sets an attribute, which must hold no secret.
    pub fn set_text(&self, key: &'static str, value: &str) {
        self.update(|span| span.set_attribute(KeyValue::new(key, value.to_owned())));
    }

    /// Sets an integer attribute.
    pub fn set_number(&self, key: &'static str, value: u64) {
        self.update(|span| span.set_attribute(KeyValue::new(key, i64::try_from(value).unwrap_or(i64::MAX))));
    }

    /// Marks it as failed, with an error's code and a description that holds no secret. Call it once.
    pub fn fail(&self, code: &str, description: &str) {
        self.set_text("error.type", code);
        self.update(|span| span.set_status(Status::error(description.to_owned())));
    }

    /// Marks it as failed by an error whose message must not leave the process.
    pub fn fail_with(&self, error: &Error) {
        self.fail(error.kind.code(), "");
    }

    /// Ends it at an earlier time.
    pub fn end_at(self, time: SystemTime) {
        self.update(|span| span.end_with_timestamp(time));
    }

    /// Runs `work` inside it, and ends with the outcome.
    pub fn run<'a, T: 'a>(self, work: BoxFuture<'a, Result<T>>) -> BoxFuture<'a, Result<T>> {
        if self.context.0.is_none() {
            return work;
        }
        Box::pin(async move {
            let outcome = self.context.scope(work).await;
            outcome.inspect_err(|error| self.fail_with(error))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARENT: &str = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01";

    /// The headers that the next node gets.
    fn passed_on(parent: &str, state: &str) -> Vec<String> {
        let (mut received, mut sent) = (HeaderMap::new(), HeaderMap::new());
        received.insert("traceparent", parent.parse().unwrap());
        received.insert("tracestate", state.parse().unwrap());
        TraceContext::parse(&received).write_to(&mut sent);
        HEADERS.into_iter().filter_map(|name| Some(sent.get(name)?.to_str().unwrap().to_owned())).collect()
    }

    #[test]
    fn only_a_valid_and_sampled_context_is_passed_on() {
        assert_eq!(passed_on(PARENT, "a=1"), [PARENT, "a=1"]);
        assert_eq!(passed_on(PARENT, &vec![format!("a={}", "x".repeat(200)); 3].join(",")), [PARENT]);
        let unsampled = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-00";
        for parent in ["", "nonsense", "00-00000000000000000000000000000000-0123456789abcdef-01", unsampled] {
            assert!(passed_on(parent, "a=1").is_empty(), "{parent}");
        }
    }
}
