//! The sessions of all schedulers as PostgreSQL's backends: listed in `pg_stat_activity`, and stopped by process ID.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    node_calls::{NodeCalls, decode, encode},
};
use ancho_planner::catalog::postgres::connection::{Backend, BackendDetails};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{PEER_TIMEOUT, Queries, entry::Viewer, sessions::SessionInfo};

const SIGNAL_CALL: &str = "SignalSession";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Signal {
    /// Stops the running statement.
    Cancel,
    /// Ends the session too.
    Terminate,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SessionSignal {
    pub(super) session: String,
    pub(super) signal: Signal,
    /// The name of the user who sends it.
    pub(super) sender: String,
}

impl Queries {
    pub(super) fn serve_signals(&self, calls: &NodeCalls) {
        let local = Arc::clone(&self.local);
        calls.serve(SIGNAL_CALL, move |body| {
            let answer = decode::<SessionSignal>(&body).and_then(|signal| encode(&local.sessions.signal(&signal)));
            Box::pin(std::future::ready(answer))
        });
    }

    /// Those of all users. An older release gives no process IDs.
    pub(crate) async fn all_sessions(&self) -> Result<Vec<SessionInfo>> {
        Ok(self.sessions(&Viewer::cluster()).await?.into_iter().filter(|info| info.backend.is_some()).collect())
    }

    /// Everybody sees who is connected. Only a session's user and admins see what it does.
    pub(crate) async fn backends(&self, viewer: &Viewer) -> Result<Vec<Backend>> {
        let backends = self.all_sessions().await?.into_iter().filter_map(|info| {
            let backend = info.backend?;
            let details = viewer.sees_owner(&backend.owner).then(|| BackendDetails {
                client: info.client.and_then(|client| client.parse().ok()),
                state: backend.state,
                query: backend.query,
                started_ms: backend.connected_ms,
                transaction_ms: backend.transaction_ms,
                query_ms: backend.query_ms,
                changed_ms: backend.changed_ms,
            });
            Some(Backend { process_id: backend.process_id, user: info.user, application: info.application, details })
        });
        Ok(backends.collect())
    }

    /// Signals the one of `sessions` that has a process ID, and returns its ID. `None` if it is not there.
    pub(crate) async fn signal(
        &self,
        viewer: &Viewer,
        sessions: &[SessionInfo],
        process_id: i32,
        signal: Signal,
    ) -> Result<Option<Uuid>> {
        let found = sessions.iter().filter_map(|info| Some((info, info.backend.as_ref()?)));
        let found: Vec<_> = found.filter(|(_, backend)| backend.process_id == process_id).collect();
        let mut allowed = found.iter().filter(|(_, backend)| viewer.sees_owner(&backend.owner));
        let info = match (allowed.next(), allowed.next()) {
            (Some((info, _)), None) => *info,
            (Some(_), Some(_)) => {
                return Err(Error::invalid(format!("two sessions have the process ID {process_id}; use KILL QUERY")));
            }
            (None, _) if found.is_empty() => return Ok(None),
            (None, _) => return Err(Error::permission_denied("permission denied: the session is another user's")),
        };
        let signal = SessionSignal { session: info.id.clone(), signal, sender: viewer.name.clone() };
        let was_there = if self.local.sessions.signal(&signal) {
            true
        } else {
            decode::<bool>(&self.peers.call(info.scheduler, SIGNAL_CALL, encode(&signal)?, PEER_TIMEOUT).await?)?
        };
        Ok(Uuid::try_parse(&info.id).ok().filter(|_| was_there))
    }
}
