//! Authentication of Flight calls, and the handshake that exchanges a password for a token.
use std::{
    convert::Infallible,
    mem,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use ancho_core::{identity::Secret, origins::OriginCheck};
use arrow_flight::HandshakeRequest;
use futures::future::BoxFuture;
use http::request::Parts;
use tonic::{Streaming, body::Body, codegen::Service, server::NamedService};

use super::{
    Authenticator, Rejection, SharedAuthenticator,
    credentials::{Credentials, missing},
    peer,
    rules::{self, Rule},
};
use crate::{request::Principal, status::to_status};

/// How long a handshake waits for the client's side of the stream.
const HANDSHAKE_WAIT: Duration = Duration::from_secs(1);

/// The Flight service behind authentication. Without an authenticator, every call passes that no foreign page makes.
#[derive(Debug, Clone)]
pub struct ProtectedFlight<S> {
    inner: S,
    authenticator: Option<SharedAuthenticator>,
    origins: OriginCheck,
}

impl<S> ProtectedFlight<S> {
    /// Wraps a service.
    pub fn new(inner: S, authenticator: Option<SharedAuthenticator>, origins: OriginCheck) -> Self {
        Self { inner, authenticator, origins }
    }
}

impl<S: NamedService> NamedService for ProtectedFlight<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> Service<http::Request<B>> for ProtectedFlight<S>
where
    S: Service<http::Request<B>, Response = http::Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send + 'static,
    B: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        // With TLS a browser speaks HTTP/2, and so can send a call.
        if let Err(error) = self.origins.check(&request) {
            return Box::pin(std::future::ready(Ok(to_status(error).into_http::<Body>())));
        }
        let Some(authenticator) = self.authenticator.clone() else { return Box::pin(self.inner.call(request)) };
        // The one that was polled ready is the one to call.
        let other = self.inner.clone();
        let mut ready = mem::replace(&mut self.inner, other);
        Box::pin(async move {
            let (mut parts, body) = request.into_parts();
            if let Err(rejection) = admit(authenticator.as_ref(), &mut parts).await {
                let mut response = to_status(rejection.error.clone()).into_http::<Body>();
                rejection.add_retry_after(response.headers_mut());
                return Ok(response);
            }
            ready.call(http::Request::from_parts(parts, body)).await
        })
    }
}

/// The token that the handshake's handler sends back.
#[derive(Clone)]
struct IssuedToken(Secret);

async fn admit(authenticator: &dyn Authenticator, request: &mut Parts) -> Result<(), Rejection> {
    let rpc = request.uri.path().rsplit('/').next().unwrap_or_default();
    let peer = peer(&request.extensions);
    let credentials = Credentials::of_headers(&request.headers)?.ok_or_else(missing)?;
    let user = if rpc == "Handshake" {
        let login = authenticator.log_in(&credentials, peer).await?;
        request.extensions.insert(IssuedToken(login.token));
        login.user
    } else {
        authenticator.authenticate(&credentials, peer).await?
    };
    if let Rule::Role(role) = rules::of_rpc(rpc) {
        authenticator.require(&user, role, rpc, peer).await?;
    }
    request.extensions.insert(Principal::User(Arc::new(user)));
    Ok(())
}

/// The token that answers a handshake. Without authentication it is arbitrary: drivers that are given a user expect one.
pub async fn handshake_token(request: tonic::Request<Streaming<HandshakeRequest>>) -> String {
    let issued = request.extensions().get::<IssuedToken>().map(|token| token.0.expose().to_owned());
    // The C++ client fails if the call ends before it has closed its side.
    let mut messages = request.into_inner();
    let _ = tokio::time::timeout(HANDSHAKE_WAIT, messages.message()).await;
    issued.unwrap_or_else(|| uuid::Uuid::new_v4().simple().to_string())
}
