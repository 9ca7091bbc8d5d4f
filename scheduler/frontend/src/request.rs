//! What every call of the service carries: who asks, with which settings, and until when.
use std::{net::SocketAddr, sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    identity::{Identity, Role},
};
use tokio::time::{Instant, timeout_at};

use crate::session::Session;

/// Who makes a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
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
    /// The name that `current_user` returns, and that owns handles, sessions and queries.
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
            Self::User(user) => &user.id,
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

/// What a request wants to differ from the scheduler's flags.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// A limit on planning time. It cannot exceed `--planning-timeout`.
    pub planning_timeout: Option<Duration>,
    /// The session's `statement_timeout`; zero for none. Without it the scheduler's default applies.
    pub statement_timeout: Option<Duration>,
    /// The schemas in which unqualified names are looked up; `public` if empty.
    pub search_path: Vec<String>,
    /// The session's time zone; UTC if unset.
    pub time_zone: Option<String>,
    /// What the client calls itself.
    pub application_name: Option<String>,
}

/// The context of one request. The default is a local caller without a deadline.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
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
}

impl RequestContext {
    /// The context of a client's call.
    #[must_use]
    pub fn of_client(deadline: Option<Instant>) -> Self {
        Self { principal: Principal::Anonymous, deadline, ..Self::default() }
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

pub(crate) fn deadline_passed() -> Error {
    Error::new(ErrorKind::Deadline, "the call's deadline passed; give it more time, or ask for less")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_ends_at_the_deadline() {
        let context = RequestContext::of_client(Some(Instant::now() + Duration::from_millis(10)));
        assert_eq!(context.before_deadline(async { Ok::<_, Error>(1) }).await.unwrap(), 1);
        let late = context.before_deadline(std::future::pending::<Result<()>>()).await;
        assert_eq!(late.unwrap_err().kind, ErrorKind::Deadline);
    }
}
