//! Authentication of HTTP requests, and the routes `/v1/login`, `/v1/logout` and `/v1/whoami`.
use std::{sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    identity::{Role, Secret},
    origins::OriginCheck,
    tls::Connection,
};
use axum::{
    Extension, Json, Router,
    body::{Body, to_bytes},
    extract::{MatchedPath, Request, State},
    middleware::{Next, from_fn_with_state, map_request_with_state},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use http::{HeaderMap, HeaderValue, StatusCode, header, request::Parts};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    Authenticator, Rejection, SharedAuthenticator,
    credentials::{Credentials, TOKEN_COOKIE, missing},
    peer,
    rules::{self, Rule},
};
use crate::request::Principal;

const MAX_LOGIN_BYTES: usize = 16 * 1024;
const LOGIN_BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The routes behind authentication, with those for logging in. Without an authenticator, every request passes.
pub fn protect_http(routes: Router, authenticator: Option<SharedAuthenticator>) -> Router {
    let routes = routes
        .route("/v1/login", post(log_in).with_state(authenticator.clone()))
        .route("/v1/logout", post(log_out).with_state(authenticator.clone()))
        .route("/v1/whoami", get(whoami));
    match authenticator {
        Some(authenticator) => routes.layer(from_fn_with_state(authenticator, guard)),
        None => routes,
    }
}

/// The routes, closed to the pages of other sites. Browsers add cookies and passwords to their requests too.
pub(crate) fn check_origins(routes: Router, origins: OriginCheck) -> Router {
    routes.layer(map_request_with_state(origins, check_origin))
}

async fn check_origin(State(origins): State<OriginCheck>, request: Request) -> Result<Request, Rejection> {
    origins.check(&request)?;
    Ok(request)
}

async fn guard(State(authenticator): State<SharedAuthenticator>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    match admit(authenticator.as_ref(), &mut parts).await {
        Ok(()) => next.run(Request::from_parts(parts, body)).await,
        Err(rejection) => rejection.into_response(),
    }
}

async fn admit(authenticator: &dyn Authenticator, request: &mut Parts) -> Result<(), Rejection> {
    let route = request.extensions.get::<MatchedPath>().map(MatchedPath::as_str);
    // Without a route the answer is 404.
    let rule = route.map_or(Rule::Authenticated, |route| rules::of_route(request.method.as_str(), route));
    if rule == Rule::Public {
        return Ok(());
    }
    let peer = peer(&request.extensions);
    let user = authenticator.authenticate(&presented(request)?.ok_or_else(missing)?, peer).await?;
    if let Rule::Role(role) = rule {
        let route = format!("{} {}", request.method, route.unwrap_or_default());
        authenticator.require(&user, role, &route, peer).await?;
    }
    request.extensions.insert(Principal::User(Arc::new(user)));
    Ok(())
}

/// The credentials of a request, in its headers or else in its cookie.
fn presented(request: &Parts) -> Result<Option<Credentials>> {
    Ok(Credentials::of_headers(&request.headers)?.or_else(|| Credentials::of_cookie(&request.headers)))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LoginBody {
    #[serde(alias = "username")]
    user: String,
    password: Secret,
}

/// The credentials in the body, or else in the headers.
async fn login_credentials(headers: &HeaderMap, body: Body) -> Result<Credentials> {
    // Serde's errors quote values.
    let malformed = || Error::invalid(r#"send {"user": name, "password": text}, or an authorization header"#);
    let body = tokio::time::timeout(LOGIN_BODY_TIMEOUT, to_bytes(body, MAX_LOGIN_BYTES)).await;
    let body = body.ok().and_then(|read| read.ok()).ok_or_else(malformed)?;
    if body.is_empty() {
        return Credentials::of_headers(headers)?.ok_or_else(missing);
    }
    let LoginBody { user, password } = serde_json::from_slice(&body).map_err(|_| malformed())?;
    Ok(Credentials::Password { user, password })
}

async fn log_in(
    State(authenticator): State<Option<SharedAuthenticator>>,
    request: Request,
) -> Result<Response, Rejection> {
    let Some(authenticator) = authenticator else { return Ok(Json(describe(&Principal::Anonymous)).into_response()) };
    let (request, body) = request.into_parts();
    let credentials = login_credentials(&request.headers, body).await?;
    let login = authenticator.log_in(&credentials, peer(&request.extensions)).await?;
    let mut answer = describe(&Principal::User(Arc::new(login.user)));
    answer["token"] = json!(login.token.expose());
    answer["expires_in"] = json!(login.lifetime.map(|lifetime| lifetime.as_secs()));
    let cookie = cookie(&request, login.token.expose(), login.lifetime);
    Ok(([(header::SET_COOKIE, cookie), (header::CACHE_CONTROL, "no-store".to_owned())], Json(answer)).into_response())
}

/// Succeeds without valid credentials too, so that a browser can always drop its cookie.
async fn log_out(
    State(authenticator): State<Option<SharedAuthenticator>>,
    request: Request,
) -> Result<Response, Rejection> {
    let (request, _) = request.into_parts();
    if let Some(authenticator) = authenticator
        && let Some(credentials) = presented(&request)?
    {
        let peer = peer(&request.extensions);
        match authenticator.authenticate(&credentials, peer).await {
            Ok(user) => authenticator.log_out(&user, peer).await?,
            Err(rejection) if rejection.error.kind == ErrorKind::Unauthenticated => {}
            Err(rejection) => return Err(rejection),
        }
    }
    Ok((StatusCode::NO_CONTENT, [(header::SET_COOKIE, cookie(&request, "", Some(Duration::ZERO)))]).into_response())
}

async fn whoami(principal: Option<Extension<Principal>>) -> Json<Value> {
    Json(describe(&principal.map_or(Principal::Anonymous, |Extension(principal)| principal)))
}

fn describe(principal: &Principal) -> Value {
    let (role, authenticated) = match principal {
        Principal::User(user) => (user.role, true),
        Principal::Local | Principal::Anonymous => (Some(Role::Admin), false),
    };
    json!({ "user": principal.name(), "role": role, "authenticated": authenticated })
}

fn cookie(request: &Parts, token: &str, lifetime: Option<Duration>) -> String {
    let is_https = request.extensions.get::<Connection>().is_some_and(Connection::is_tls)
        || request.headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
    let secure = if is_https { "; Secure" } else { "" };
    let max_age = lifetime.map(|lifetime| format!("; Max-Age={}", lifetime.as_secs())).unwrap_or_default();
    format!("{TOKEN_COOKIE}={token}; Path=/; HttpOnly; SameSite=Strict{secure}{max_age}")
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        let Error { kind, message, .. } = &self.error;
        let status = StatusCode::from_u16(kind.http()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = json!({
            "code": kind.code(), "sqlstate": self.error.sqlstate(), "message": message, "retryable": kind.retryable(),
        });
        let mut response = (status, Json(body)).into_response();
        self.add_retry_after(response.headers_mut());
        if *kind == ErrorKind::Unauthenticated {
            // A Basic challenge would make browsers open their own dialog and keep the password.
            response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"ancho\""));
        }
        response
    }
}
