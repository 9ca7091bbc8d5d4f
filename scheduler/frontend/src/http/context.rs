//! Gives each request its context: user, session and query ID.
use std::sync::Arc;

use ancho_core::tls::Connection;
use axum::{
    extract::{Request, State},
    middleware::Next,
    response::Response,
};
use http::{HeaderValue, header};

use super::{SLICE_BYTES, error::HttpError};
use crate::{
    request::{Protocol, RequestContext},
    service::Service,
    session::Sessions,
    statements::Statements,
};

const NO_COOKIES: &str = "this client has returned no cookie. Keep cookies (curl -b jar -c jar) and send the statement \
                          again, or send it before those that need it, between BEGIN and COMMIT in one request";

/// Adds the extension `Arc<Statements>` to the request, and the notices and the session cookie to the response.
pub(super) async fn with_context(
    State((service, sessions)): State<(Arc<dyn Service>, Sessions)>,
    mut request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    let (context, lease) =
        RequestContext::of_request(Protocol::Http, request.headers(), request.extensions(), &sessions)?;
    lease.session().set_obstacle((!lease.returns_cookies()).then_some(NO_COOKIES));
    let secure = request.extensions().get::<Connection>().is_some_and(Connection::is_tls);
    let notices = context.notices.clone();
    request.extensions_mut().insert(Arc::new(Statements::over(service, SLICE_BYTES, context)));
    let mut response = next.run(request).await;
    if response.status().is_success() {
        notices.write_to(response.headers_mut());
    }
    if let Some(cookie) = lease.set_cookie_or_probe(secure).and_then(|cookie| HeaderValue::try_from(cookie).ok()) {
        response.headers_mut().append(header::SET_COOKIE, cookie);
    }
    Ok(response)
}
