//! A gRPC service whose calls continue their callers' traces.
use std::{
    convert::Infallible,
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use tonic::{body::Body, codegen::Service, server::NamedService};

use super::TraceContext;

/// Records a span for each call of a sampled trace. It ends when the response starts, so it suits calls with one reply.
#[derive(Debug, Clone)]
pub struct Traced<S>(pub S);

impl<S: NamedService> NamedService for Traced<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> Service<http::Request<B>> for Traced<S>
where
    S: Service<
            http::Request<B>,
            Response = http::Response<Body>,
            Error = Infallible,
            Future = BoxFuture<'static, Result<http::Response<Body>, Infallible>>,
        >,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let parent = TraceContext::from_headers(request.headers());
        if !parent.is_sampled() {
            return self.0.call(request);
        }
        let span = parent.server_span(request.uri().path().trim_start_matches('/'));
        span.set_text("rpc.system", "grpc");
        let call = self.0.call(request);
        Box::pin(async move {
            let Ok(response) = call.await;
            let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
            if let Some(status) = header("grpc-status").filter(|status| *status != "0") {
                span.fail(header("x-ancho-code").unwrap_or(status), "");
            }
            Ok(response)
        })
    }
}
