//! The registry of statements: seeing and stopping them from any scheduler.
//!
//! * `registry`, `entry` – the statements of this scheduler, in memory
//! * `jobs` – asynchronous queries over HTTP, from any scheduler
//! * `shapes` – their totals by shape
//! * `sessions` – the sessions that sent them
//! * `backends` – those sessions by PostgreSQL's process IDs
//! * `table` – the rows of the system tables
mod backends;
mod entry;
mod jobs;
mod registry;
mod sessions;
mod shapes;
pub(crate) mod span;
mod table;

use std::{sync::Arc, time::Duration};

use ancho_control::raft::RaftNode;
use ancho_core::{
    error::{Error, ErrorKind, Result},
    limits::memory::process_memory,
    node_calls::{NodeCalls, decode, encode},
    usage,
};
use ancho_exec::plan::{channels::Channels, profile::Profile, running::RunningQuery};
use ancho_frontend::request::{Principal, RequestContext};
use ancho_planner::catalog::{
    activity::{Activity, ActivityRows},
    queries::QueryRows,
};
use bytes::Bytes;
use futures::StreamExt;
use serde::Deserialize;
use uuid::Uuid;

pub(crate) use self::{
    backends::Signal,
    entry::{Entry, State, Viewer},
    sessions::{OpenTransaction, SessionTransaction},
};
use self::{
    entry::QueryInfo,
    registry::{Ask, KILL_WAIT, Registry},
    sessions::SessionInfo,
    shapes::{ShapeRow, Shapes},
};
use crate::peers::Peers;

const CALL: &str = "Queries";
const SESSIONS_CALL: &str = "Sessions";
const SHAPES_CALL: &str = "StatementShapes";
pub(crate) const KILL_ACTION: &str = "ancho.kill_query";
const MAX_ID_BYTES: usize = 128;
/// How long another scheduler may take to answer.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The statements of all schedulers, as seen from one.
#[derive(Debug, Clone)]
pub(crate) struct Queries {
    pub(crate) local: Arc<Registry>,
    peers: Peers,
}

impl Queries {
    pub(crate) fn new(node: RaftNode, channels: Channels) -> Self {
        Self { local: Arc::new(Registry::new(node.node_id(), channels.clone())), peers: Peers::new(node, channels) }
    }

    /// Answers the other schedulers.
    pub(crate) fn serve(&self, calls: &NodeCalls) {
        self.serve_signals(calls);
        let local = Arc::clone(&self.local);
        usage::serve(calls, process_memory, move || Some(local.totals()));
        let local = Arc::clone(&self.local);
        calls.serve(SHAPES_CALL, move |body| {
            Box::pin(std::future::ready(decode::<Viewer>(&body).and_then(|viewer| encode(&local.shapes(&viewer)))))
        });
        let local = Arc::clone(&self.local);
        calls.serve(SESSIONS_CALL, move |body| {
            let answer = decode::<Viewer>(&body).and_then(|viewer| encode(&local.list_sessions(&viewer)));
            Box::pin(std::future::ready(answer))
        });
        let local = Arc::clone(&self.local);
        calls.serve(CALL, move |body| {
            let local = Arc::clone(&local);
            Box::pin(async move {
                let (viewer, ask): (Viewer, Ask) = decode(&body)?;
                encode(&local.answer(&viewer, &ask).await)
            })
        });
    }

    /// Makes the plans of an attempt the profile of the request's statement.
    pub(crate) fn follow(&self, request: &RequestContext, attempt: &RunningQuery) {
        if let Some(entry) = self.local.of_request(request) {
            let profile = Arc::<Profile>::default();
            attempt.set_profile(Arc::clone(&profile));
            entry.set_profile(profile);
        }
    }

    /// Why the request's statement is to end, if it is.
    pub(crate) fn stop_reason(&self, request: &RequestContext) -> Option<Error> {
        self.local.of_request(request)?.stop_reason().cloned()
    }

    /// Where a session of this user gets the rows of `system.queries`.
    pub(crate) fn rows_for(&self, principal: &Principal) -> QueryRows {
        let (queries, principal) = (self.clone(), principal.clone());
        QueryRows::new(move || {
            let (queries, viewer) = (queries.clone(), Viewer::of(&principal));
            Box::pin(async move { table::batch(&queries.list(viewer).await?) })
        })
    }

    /// The same for the other tables of what schedulers do.
    pub(crate) fn activity_for(&self, principal: &Principal) -> ActivityRows {
        let (queries, principal) = (self.clone(), principal.clone());
        ActivityRows::new(move |activity| {
            let (queries, viewer) = (queries.clone(), Viewer::of(&principal));
            Box::pin(async move {
                match activity {
                    Activity::Sessions => {
                        let mut all = queries.sessions(&viewer).await?;
                        all.retain(|info| !info.last_query_id.is_empty());
                        table::sessions(&all)
                    }
                    Activity::Shapes => table::shapes(&queries.shapes(&viewer).await?),
                }
            })
        })
    }

    /// The sessions of the schedulers that answer.
    async fn sessions(&self, viewer: &Viewer) -> Result<Vec<SessionInfo>> {
        let mut all = self.local.list_sessions(viewer);
        for body in self.ask_others(SESSIONS_CALL, viewer).await? {
            all.extend(decode::<Vec<SessionInfo>>(&body)?);
        }
        Ok(all)
    }

    /// The totals of the schedulers that answer, added up.
    async fn shapes(&self, viewer: &Viewer) -> Result<Vec<ShapeRow>> {
        let mut all = Shapes::default();
        for body in self.ask_others(SHAPES_CALL, viewer).await? {
            decode::<Vec<ShapeRow>>(&body)?.into_iter().for_each(|row| all.add(row));
        }
        self.local.shapes(viewer).into_iter().for_each(|row| all.add(row));
        Ok(all.into_rows())
    }

    /// The answers that arrive in time.
    async fn ask_others(&self, call: &'static str, viewer: &Viewer) -> Result<Vec<Bytes>> {
        let answers: Vec<_> = self.peers.call_others(call, &encode(viewer)?, PEER_TIMEOUT).collect().await;
        Ok(answers.into_iter().filter_map(|(_, answer)| answer.ok()).collect())
    }

    /// Stops a statement. False if it had ended before, or ended by itself.
    ///
    /// # Errors
    /// `NotFound` if the user can see no such statement; `Deadline` if it has not ended yet.
    pub(crate) async fn kill(&self, principal: &Principal, id: &str) -> Result<bool> {
        Ok(self.stop(principal, id).await?.killed == Some(true))
    }

    async fn stop(&self, principal: &Principal, id: &str) -> Result<QueryInfo> {
        let info = self.find(Viewer::of(principal), Ask::Kill(id.to_owned())).await?;
        if info.state.is_active() {
            let text =
                format!("query {id} was told to stop, but is in a step that cannot be cancelled; see system.queries");
            return Err(Error::new(ErrorKind::Deadline, text));
        }
        Ok(info)
    }

    /// Runs an action, if it is one of the registry's.
    pub(crate) async fn action(&self, principal: &Principal, name: &str, body: &[u8]) -> Result<Option<Bytes>> {
        #[derive(Deserialize)]
        struct Named {
            id: String,
        }
        let wrong = |e: serde_json::Error| Error::invalid(format!("{name} takes {{\"id\": the query's ID}}: {e}"));
        let id = || serde_json::from_slice::<Named>(body).map(|named| named.id).map_err(wrong);
        let ask = match name {
            "ancho.query_status" => Ask::Status(id()?),
            "ancho.query_profile" => Ask::Profile(id()?),
            KILL_ACTION => return encode(&self.stop(principal, &id()?).await?).map(Some),
            _ => return Ok(None),
        };
        encode(&self.find(Viewer::of(principal), ask).await?).map(Some)
    }

    /// The statements of the schedulers that answer, oldest first.
    async fn list(&self, viewer: Viewer) -> Result<Vec<QueryInfo>> {
        let ask = Ask::List;
        let others = self.peers.call_others(CALL, &encode(&(&viewer, &ask))?, PEER_TIMEOUT).collect::<Vec<_>>();
        let (mut all, others) = tokio::join!(self.local.answer(&viewer, &ask), others);
        for (scheduler, answer) in others {
            match answer.and_then(|body| decode::<Vec<QueryInfo>>(&body)) {
                Ok(theirs) => all.extend(theirs),
                Err(error) => tracing::debug!(scheduler, %error, "a scheduler does not list its statements"),
            }
        }
        all.sort_by_key(|info| info.started_ms);
        Ok(all)
    }

    /// The statement with an ID: an active one if there is one, otherwise the last.
    async fn find(&self, viewer: Viewer, ask: Ask) -> Result<QueryInfo> {
        let id = ask.id().unwrap_or_default();
        if id.len() > MAX_ID_BYTES {
            return Err(Error::invalid(format!("a query ID has at most {MAX_ID_BYTES} characters")));
        }
        let mut found = self.local.answer(&viewer, &ask).await.pop();
        let timeout = if matches!(ask, Ask::Kill(_)) { PEER_TIMEOUT + KILL_WAIT } else { PEER_TIMEOUT };
        let mut others = self.peers.call_others(CALL, &encode(&(&viewer, &ask))?, timeout);
        let mut silent = None;
        while !found.as_ref().is_some_and(is_final)
            && let Some((scheduler, answer)) = others.next().await
        {
            match answer.and_then(|body| decode::<Vec<QueryInfo>>(&body)) {
                Ok(theirs) => found = found.into_iter().chain(theirs).max_by_key(rank),
                Err(_) => silent = Some(scheduler),
            }
        }
        found.ok_or_else(|| match silent {
            None => Error::not_found(format!("query {id} does not exist, or is another user's")),
            Some(scheduler) => {
                Error::unavailable(format!("query {id} was not found, but scheduler {scheduler} does not answer"))
            }
        })
    }
}

/// Whether no other scheduler can have a better answer. A client may use one ID many times, but hardly a UUID.
fn is_final(info: &QueryInfo) -> bool {
    rank(info).0 || Uuid::try_parse(&info.id).is_ok()
}

fn rank(info: &QueryInfo) -> (bool, u64) {
    (info.state.is_active() || info.killed == Some(true), info.started_ms)
}
