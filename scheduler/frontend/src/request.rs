//! What every call of the service carries: who asks, with which settings, and until when.
use std::{net::SocketAddr, sync::Arc};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    identity::{Identity, Role},
    notice::Notices,
    tls::Connection,
    trace::TraceContext,
};
use http::{Extensions, HeaderMap};
use tokio::time::{Instant, timeout_at};

pub use crate::session::Settings;
use crate::{
    cache_control::CacheControl,
    parts::ResultPart,
    session::{Lease, Session, Sessions},
};

/// Header by which a client chooses the ID of its statement, to watch or cancel it.
pub const QUERY_ID_HEADER: &str = "x-ancho-query-id";
const MAX_QUERY_ID_BYTES: usize = 128;

/// Who makes a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Principal {
    /// Code in the scheduler's own process.
    #[default]
    Local,
    /// A client of a scheduler that asks for no credentials.
    Anonymous,
    /// A client that has authenticated.
    User(Arc<Identity>),
}

impl Principal {
    /// The name of who has logged in, which owns handles, sessions and queries.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Local => "system",
            Self::Anonymous => "anonymous",
            Self::User(user) => &user.name,
        }
    }

    /// What handles, transactions, request IDs, sessions and jobs are bound to; empty without authentication.
    #[must_use]
    pub fn owner(&self) -> &str {
        match self {
            Self::Local | Self::Anonymous => "",
            Self::User(user) => user.stable_id(),
        }
    }

    /// Without authentication, everybody is admin.
    #[must_use]
    pub fn is_admin(&self) -> bool {
        match self {
            Self::Local | Self::Anonymous => true,
            Self::User(user) => user.role == Some(Role::Admin),
        }
    }
}

/// How a request arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// Flight SQL: without a cookie, the session is that of the connection.
    Flight,
    /// HTTP: proxies share connections without saying so, so only the cookie names a session.
    Http,
}

/// The context of one request. The default is a local caller without a deadline.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RequestContext {
    /// Who asks.
    pub principal: Principal,
    /// The request's own settings.
    pub settings: Settings,
    /// When the caller stops waiting.
    pub deadline: Option<Instant>,
    /// The client's session, which `SET` changes.
    pub session: Option<Session>,
    /// Where the request comes from.
    pub peer: Option<SocketAddr>,
    /// The ID of the statement in `system.queries`, if the front end chose one.
    pub query_id: Option<Arc<str>>,
    /// The client's span, if this process exports traces.
    pub trace: TraceContext,
    /// What the response tells the client besides the result.
    pub notices: Notices,
    /// The part of a query's result that is asked for, if not all.
    pub part: Option<ResultPart>,
    /// The front end only tries whether a statement can be planned; the client does not learn of a failure.
    pub is_probe: bool,
    pub cache_control: CacheControl,
}

impl RequestContext {
    /// The context of a client's call.
    #[must_use]
    pub fn of_client(deadline: Option<Instant>) -> Self {
        Self { principal: Principal::Anonymous, deadline, ..Self::default() }
    }

    /// The context of a client's request, without a deadline, and its use of the session. The lease must be kept until
    /// the response is made, which gets its cookie.
    ///
    /// # Errors
    /// `Invalid` for a bad query ID.
    pub fn of_request(
        protocol: Protocol,
        headers: &HeaderMap,
        extensions: &Extensions,
        sessions: &Sessions,
    ) -> Result<(Self, Lease)> {
        let query_id = headers.get(QUERY_ID_HEADER).map(|id| query_id(id.as_bytes())).transpose()?;
        let principal = extensions.get::<Principal>().cloned().unwrap_or(Principal::Anonymous);
        let connection = extensions.get::<Connection>();
        let lease = sessions.lease(principal.owner(), headers, connection.filter(|_| protocol == Protocol::Flight));
        let context = Self {
            principal,
            settings: lease.session().settings(),
            session: Some(lease.session().clone()),
            peer: connection.map(Connection::peer),
            query_id,
            trace: TraceContext::from_headers(headers),
            cache_control: CacheControl::of(headers),
            ..Self::default()
        };
        Ok((context, lease))
    }

    /// The user who has logged in, or the one of `SET SESSION AUTHORIZATION`.
    #[must_use]
    pub fn session_user(&self) -> &str {
        self.settings.session_authorization.as_deref().unwrap_or(self.principal.name())
    }

    /// The role of `SET ROLE`, or else the session's user.
    #[must_use]
    pub fn current_user(&self) -> &str {
        self.settings.role.as_deref().unwrap_or(self.session_user())
    }

    /// The same with the session's settings as they are now, for the next statement of a request that has several.
    #[must_use]
    pub fn with_current_settings(&self) -> Self {
        let settings = self.session.as_ref().map_or_else(|| self.settings.clone(), Session::settings);
        Self { settings, ..self.clone() }
    }

    /// The outcome of `work`, which is dropped at the deadline.
    ///
    /// # Errors
    /// `Deadline`, or those of `work`.
    pub async fn before_deadline<T, E: From<Error>>(&self, work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let Some(deadline) = self.deadline else { return work.await };
        timeout_at(deadline, work).await.unwrap_or_else(|_| Err(deadline_passed().into()))
    }
}

/// A query ID that came from a client.
pub(crate) fn query_id(id: &[u8]) -> Result<Arc<str>> {
    let is_valid = (1..=MAX_QUERY_ID_BYTES).contains(&id.len()) && id.iter().all(u8::is_ascii_graphic);
    std::str::from_utf8(id).ok().filter(|_| is_valid).map(Arc::from).ok_or_else(|| {
        Error::invalid(format!("{QUERY_ID_HEADER} must be 1 to {MAX_QUERY_ID_BYTES} visible ASCII characters"))
    })
}

pub(crate) fn deadline_passed() -> Error {
    Error::new(ErrorKind::Deadline, "the call's deadline passed; give it more time, or ask for less")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn work_ends_at_the_deadline() {
        let context = RequestContext::of_client(Some(Instant::now() + Duration::from_millis(10)));
        assert_eq!(context.before_deadline(async { Ok::<_, Error>(1) }).await.unwrap(), 1);
        let late = context.before_deadline(std::future::pending::<Result<()>>()).await;
        assert_eq!(late.unwrap_err().kind, ErrorKind::Deadline);
    }
}
