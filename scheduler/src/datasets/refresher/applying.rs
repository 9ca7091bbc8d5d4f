//! What applying a spec means for the refreshes of a dataset.
use std::time::Duration;

use ancho_control::{
    raft::{RaftNode, submit::propose},
    refresh::Policy,
    state::{Awaited, ClusterState, Command, RefreshEnd, RefreshStep, TableName, Trigger},
};
use ancho_core::{
    error::{ErrorKind, Result},
    spec::DatasetSpec,
};
use futures::future::BoxFuture;
use serde_json::Value;
use tokio::time::Instant;
use uuid::Uuid;

use super::{claim::Claim, metrics, millis, step, succeeded};
use crate::{context::StatementContext, datasets};

/// The actions of `apply` that load no rows from a source.
const WITHOUT_LOAD: [&str; 4] = ["unchanged", "adjusted", "blocked", "waiting"];

/// Runs the apply of a dataset and records how it ended. A remote dataset whose source did not answer is retried from
/// then on.
///
/// # Errors
/// Those of `work`, and of the log.
pub(crate) async fn apply(
    engine: &StatementContext,
    spec: &DatasetSpec,
    mut work: BoxFuture<'_, Result<Value>>,
) -> Result<Value> {
    let (node, started) = (engine.node(), Instant::now());
    let mut claim = match competes_with_refreshes(&*node.linearizable().await?, spec) {
        true => Some(Claim::begin(node, &spec.name, Trigger::Apply).await?),
        false => None,
    };
    let mut ended = None;
    if claim.is_none() && spec.appends() {
        // Without a claim, the leader would take the first append for abandoned and run it too.
        tokio::select! {
            biased;
            result = &mut work => ended = Some(result),
            () = bootstrapped(node, &spec.name) => claim = Some(Claim::begin(node, &spec.name, Trigger::Apply).await?),
        }
    }
    let result = match (ended, &claim) {
        (Some(result), _) => result,
        (None, Some(claim)) => claim.keep_during(engine.load_renewal(), work).await,
        (None, None) => work.await,
    };
    if let Err(error) = &result {
        metrics::failed(&spec.name, error);
    }
    let claimed = claim.map(Claim::release);
    if let Err(error) = Box::pin(record(node, spec, claimed, started.elapsed(), &result)).await {
        tracing::warn!(dataset = spec.name, %error, "an apply could not be added to the history of refreshes");
    }
    result
}

/// Returns once the dataset has only the rows of a snapshot.
async fn bootstrapped(node: &RaftNode, name: &str) {
    let mut states = node.watch();
    loop {
        let has_snapshot = states.borrow_and_update().refresh_state(name).is_some_and(|known| known.bootstrapped);
        if has_snapshot || states.changed().await.is_err() {
            return;
        }
    }
}

/// Whether the apply must take the place of refreshes while it runs. One that has nothing to do leaves them running.
fn competes_with_refreshes(state: &ClusterState, spec: &DatasetSpec) -> bool {
    let Some(stored) = stored(state, spec) else { return false };
    let may_load = spec.appends() || stored.definition() != spec.definition();
    // The leader starts a child as soon as this apply has changed its parent.
    let follows =
        stored.follows_inputs() && (may_load || datasets::queries::graph::unseen_versions(state, spec).is_some());
    follows
        || stored.is_topic()
        || state.refresh_sql_override(&spec.name).is_some()
        || (may_load && Policy::of(&stored).is_scheduled())
}

fn stored(state: &ClusterState, spec: &DatasetSpec) -> Option<DatasetSpec> {
    DatasetSpec::from_definition(state.definition_of(&spec.name)?).ok()
}

async fn record(
    node: &RaftNode,
    spec: &DatasetSpec,
    claimed: Option<Uuid>,
    took: Duration,
    result: &Result<Value>,
) -> Result<()> {
    let (state, name) = (node.state(), TableName::of_dataset(&spec.name));
    if spec.source.is_published() && claimed.is_none() {
        return Ok(());
    }
    let end = match result {
        Ok(done) if WITHOUT_LOAD.iter().any(|action| done["action"] == *action) => None,
        Ok(done) => Some(succeeded(done)),
        Err(error) => {
            let unreached =
                spec.source.remote().is_some() && matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Deadline);
            let stored = stored(&state, spec);
            let is_view = spec.is_materialized_view() || (spec.is_query() && !spec.refresh().accelerated);
            let awaits = unreached && !is_view && state.table(&name).is_none();
            if awaits {
                let dataset = Awaited { definition: spec.definition(), from: spec.source.from.to_string() };
                propose(node, Command::AwaitDataset { name, dataset }).await?;
                datasets::note(node, &spec.name, Some(error)).await;
            } else if stored.is_none() {
                return Ok(());
            }
            // A retry loads the stored definition, which says nothing about another source.
            let transient = awaits || (unreached && stored.is_some_and(|stored| stored.source == spec.source));
            Some(RefreshEnd::Failed { kind: error.kind, message: error.message.clone(), transient })
        }
    };
    let is_failing = state.refresh_state(&spec.name).is_some_and(|known| known.unfinished.is_some());
    if end.is_none() && claimed.is_none() && !is_failing {
        return Ok(());
    }
    let id = claimed.unwrap_or_else(Uuid::new_v4);
    step(node, &spec.name, RefreshStep::Applied { id, took_ms: millis(took), end }).await
}
