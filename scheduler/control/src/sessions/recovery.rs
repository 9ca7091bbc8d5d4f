//! The leader's side of detecting a state that went back in time: it begins a timeline, tells executors the history,
//! and keeps those out that have seen a newer state until `ancho cluster restore` has run.
use std::{sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, Result},
    ids::ExecutorId,
    recovery::Lineage,
};
use ancho_proto::v1::Hello;

use super::{Inner, claims::Claims};
use crate::state::{ClusterState, Command, Waiting};

/// How often a leader without a timeline tries to begin one.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Begins a timeline as soon as this scheduler leads.
pub(super) async fn begin_timeline(inner: Arc<Inner>, term: u64) {
    while let Err(error) = inner.raft.begin_timeline(term).await {
        tracing::debug!(%error, "a timeline could not be begun yet");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Keeps out an executor that waits for a restore. One of another cluster waits too while this one is blank, since it
/// may have survived the cluster that is to be restored here.
pub(super) async fn check_admission(inner: &Inner, state: &ClusterState, hello: &Hello) -> Result<()> {
    let id = ExecutorId(hello.executor_id.clone());
    let own = state.is_own_cluster(&hello.cluster_id);
    let waits = match own {
        true => state.waiting().get(&id).is_some_and(|waiting| state.is_own_cluster(&waiting.cluster_id)),
        false => state.is_blank(),
    };
    if !waits {
        return Ok(());
    }
    let waiting = Waiting { url: hello.url.clone(), cluster_id: hello.cluster_id.clone() };
    if let Some(term) = inner.term_led().filter(|_| state.waiting().get(&id) != Some(&waiting)) {
        let adopted_from = state.lineage(&id).adopted_from;
        inner.propose(term, Command::AwaitRestore { executor: id, waiting, adopted_from }).await?;
    }
    Err(match own {
        true => ahead(&hello.url),
        false => Error::unavailable(format!(
            "executor {} belongs to cluster {}, this scheduler to the empty cluster {}; run `ancho cluster restore` if \
             that cluster was lost, or point the executor at one of its schedulers",
            hello.url, hello.cluster_id, state.cluster_id
        )),
    })
}

/// Records that an executor has refused its assignments, and returns the error that ends its session.
pub(super) async fn note_stale(inner: &Inner, term: u64, claims: &Claims, told: &Lineage) -> Error {
    let waiting = Waiting { url: claims.hello.url.clone(), cluster_id: claims.hello.cluster_id.clone() };
    let command = Command::AwaitRestore { executor: claims.id.clone(), waiting, adopted_from: told.adopted_from };
    inner.propose(term, command).await.err().unwrap_or_else(|| ahead(&claims.hello.url))
}

/// What users are told about an executor that waits for a restore.
pub(super) fn ahead(url: &str) -> Error {
    Error::unavailable(format!(
        "executor {url} has seen a cluster state that these schedulers do not have, and keeps its data untouched; run \
         `ancho cluster restore`"
    ))
}
