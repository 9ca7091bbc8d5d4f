//! Reads notices from the response headers, which the Flight SQL client discards.
use std::task::{Context, Poll};

use ancho_core::notice::Notices;
use futures::future::BoxFuture;
use tonic::{
    body::Body,
    codegen::http::{Request, Response},
    transport::{Channel, Error},
};
use tower::Service;

/// A channel that collects the notices of its responses.
#[derive(Clone)]
pub(super) struct Noticing {
    pub(super) channel: Channel,
    pub(super) notices: Notices,
}

impl Service<Request<Body>> for Noticing {
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Response<Body>, Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (response, notices) = (self.channel.call(request), self.notices.clone());
        Box::pin(async move { response.await.inspect(|response| notices.read_from(response.headers())) })
    }
}
