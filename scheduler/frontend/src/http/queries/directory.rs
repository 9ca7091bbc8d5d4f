//! Finds an asynchronous query: here, or else at one of the other schedulers.
use std::{fmt, sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, Result},
    node_calls::{decode, encode},
};
use bytes::Bytes;
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use uuid::Uuid;

use super::local::{self, Ask, Call, Reply, Status};
use crate::jobs::Jobs;

/// How long another scheduler may take for a status, and for a page.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// The other schedulers of the cluster.
pub trait QueryPeers: fmt::Debug + Send + Sync + 'static {
    /// Sends `body` to [`answer_peer`](super::answer_peer) of each, and yields their answers as they arrive.
    fn ask(&self, body: &Bytes, timeout: Duration) -> BoxStream<'static, Result<Bytes>>;
}

/// The other schedulers, as the front ends hold them.
pub type SharedPeers = Arc<dyn QueryPeers>;

/// The asynchronous queries of all schedulers.
#[derive(Clone)]
pub(in crate::http) struct Directory {
    jobs: Jobs,
    peers: Option<SharedPeers>,
}

impl Directory {
    pub(in crate::http) fn new(jobs: Jobs, peers: Option<SharedPeers>) -> Self {
        Self { jobs, peers }
    }

    pub(super) fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    /// The owner's queries, oldest first, and whether all schedulers answered.
    pub(super) async fn list(&self, owner: &str) -> Result<(Vec<Status>, bool)> {
        let mut others = self.others(&Call::List { owner: owner.to_owned() }, STATUS_TIMEOUT)?;
        let (mut all, mut complete) = (local::list(&self.jobs, owner), true);
        while let Some(answer) = others.next().await {
            match answer.and_then(|body| decode::<Vec<Status>>(&body)) {
                Ok(theirs) => all.extend(theirs),
                Err(_) => complete = false,
            }
        }
        // IDs begin with their time.
        all.sort_by(|a, b| a.id.cmp(&b.id));
        Ok((all, complete))
    }

    pub(super) async fn ask(&self, owner: &str, id: &str, ask: Ask) -> Result<Reply> {
        let unknown = || Error::not_found("the query does not exist, has expired, or is another user's");
        Uuid::try_parse(id).map_err(|_| unknown())?;
        if let Some(reply) = local::answer(&self.jobs, owner, id, ask).await {
            return Ok(reply);
        }
        let timeout = match ask {
            Ask::Status { wait_ms } => STATUS_TIMEOUT + Duration::from_millis(wait_ms),
            Ask::Page(_) => PAGE_TIMEOUT,
            Ask::Cancel | Ask::Remove => STATUS_TIMEOUT,
        };
        let mut others = self.others(&Call::One { owner: owner.to_owned(), id: id.to_owned(), ask }, timeout)?;
        let mut failure = None;
        while let Some(answer) = others.next().await {
            match answer.and_then(|body| Reply::from_bytes(&body)) {
                Ok(Some(reply)) => return Ok(reply),
                Ok(None) => {}
                Err(error) => failure = Some(error),
            }
        }
        Err(failure.map_or_else(unknown, |error| {
            Error::unavailable(format!("query {id} may be at a scheduler that does not answer: {}", error.message))
        }))
    }

    fn others(&self, call: &Call, timeout: Duration) -> Result<BoxStream<'static, Result<Bytes>>> {
        let Some(peers) = &self.peers else { return Ok(stream::empty().boxed()) };
        Ok(peers.ask(&encode(call)?, timeout))
    }
}
