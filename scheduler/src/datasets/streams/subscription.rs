//! What a source keeps for a table, such as a replication slot.
//!
//! A subscription is recorded after its table is created and before the source knows of it. So one whose table is gone
//! can be released, and none is forgotten.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{ClusterState, Command, Subscription, Table, TableName},
};
use ancho_core::{
    error::{Error, Result},
    ids::TableId,
    source::remote::{Remote, RemoteKind, postgres::wants_event_triggers},
    spec::{CatalogSpec, DISABLED_MODE, DatasetSpec},
};
use ancho_sources::changes::ChangeSource;
use tokio::{sync::Semaphore, time::sleep};

use super::{Streamed, checkpoint::Checkpoint, pauses, remote_of};
use crate::context::StatementContext;

/// Characters of the cluster's ID in a name. With the longest table ID, a name then has 47.
const CLUSTER_CHARACTERS: usize = 20;
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// The name of a table's subscription. It has the end of the cluster's ID, which is random.
pub(super) fn name(cluster_id: &str, table: TableId) -> String {
    let id: String = cluster_id.chars().filter(char::is_ascii_alphanumeric).collect();
    format!("ancho_{}_{table}", id[id.len().saturating_sub(CLUSTER_CHARACTERS)..].to_ascii_lowercase())
}

/// Whether the table of a subscription is gone or no longer followed. A table that is still loading is in the state.
pub(super) fn is_abandoned(state: &ClusterState, subscriber: &str) -> bool {
    let is_stopped =
        |table: &Table| table.dataset.as_ref().is_some_and(|dataset| dataset.refresh_mode == DISABLED_MODE);
    table_of(subscriber).is_some_and(|id| state.tables.get(&id).is_none_or(|table| is_stopped(table)))
}

fn table_of(subscriber: &str) -> Option<TableId> {
    subscriber.rsplit_once('_')?.1.parse().ok().map(TableId)
}

/// The subscriptions that share a log.
pub(super) struct Subscribers {
    log: String,
    /// All subscribers, with the sources of those that are of this log.
    known: BTreeMap<String, Option<Remote>>,
}

impl Subscribers {
    pub(super) fn of(log: String) -> Self {
        Self { log, known: BTreeMap::new() }
    }

    /// Those that have a table.
    fn live<'a>(&'a mut self, state: &'a ClusterState) -> Vec<(&'a Table, &'a Remote)> {
        self.known.retain(|subscriber, _| state.subscriptions().contains_key(subscriber));
        for (subscriber, subscription) in state.subscriptions() {
            if !self.known.contains_key(subscriber) {
                let log = |remote: &Remote| ancho_sources::changes(remote).ok()?.log(subscriber);
                let remote = source_of(subscription).ok().filter(|remote| log(remote).as_ref() == Some(&self.log));
                self.known.insert(subscriber.clone(), remote);
            }
        }
        let all = self.known.iter().filter(|(subscriber, _)| !is_abandoned(state, subscriber));
        all.filter_map(|(name, remote)| Some((state.tables.get(&table_of(name)?)?.as_ref(), remote.as_ref()?)))
            .collect()
    }

    /// The order up to which none needs the log.
    pub(super) fn floor(&mut self, state: &ClusterState) -> Option<u64> {
        self.live(state).into_iter().filter_map(|(table, _)| needed_from(state, table)).min().filter(|floor| *floor > 0)
    }
}

/// From which order on a table needs its log; `None` if it waits for a new copy.
fn needed_from(state: &ClusterState, table: &Table) -> Option<u64> {
    match Checkpoint::stored(state, table.id) {
        Some(stored) => stored.halt.is_none().then_some(stored.order.unwrap_or(0)),
        None => table.load.and(Some(0)),
    }
}

/// The sources of those tables of a log that `counts` selects.
fn sources(node: &RaftNode, log: Option<&String>, counts: fn(&ClusterState, &Table) -> bool) -> Vec<Remote> {
    let Some(log) = log else { return Vec::new() };
    let (state, mut subscribers) = (node.state(), Subscribers::of(log.clone()));
    let live = subscribers.live(&state).into_iter();
    live.filter(|(table, _)| counts(&state, table)).map(|(_, remote)| remote.clone()).collect()
}

/// Frees what the source keeps for a subscriber whose table is gone, and the shared log with the last one.
pub(super) async fn leave(node: &RaftNode, source: &dyn ChangeSource, subscriber: &str) -> Result<()> {
    // A deposed leader must not decide on its own state.
    node.linearizable().await?;
    let log = source.log(subscriber);
    source.leave(subscriber, &|| sources(node, log.as_ref(), |_, _| true)).await
}

/// Frees a shared log if all its tables wait for new copies, since no stream then confirms anything.
pub(super) async fn free_unread(node: &RaftNode, source: &dyn ChangeSource, subscriber: &str) -> Result<()> {
    let Some(log) = source.log(subscriber) else { return Ok(()) };
    node.linearizable().await?;
    let readers = || sources(node, Some(&log), |state, table| needed_from(state, table).is_some());
    if readers().is_empty() { source.leave(subscriber, &readers).await } else { Ok(()) }
}

fn source_of(subscription: &Subscription) -> Result<Remote> {
    serde_json::from_str(&subscription.source).map_err(|e| Error::internal(e.to_string()))
}

/// What `apply` and `follow` say if Ancho will publish the tables of new datasets or catalogs.
pub(crate) fn triggers_notice(
    state: &ClusterState,
    datasets: &[DatasetSpec],
    catalogs: &[CatalogSpec],
) -> Option<String> {
    let wants_triggers = |spec: &DatasetSpec| {
        let remote = spec.source.remote().filter(|remote| spec.is_streamed() && remote.kind == RemoteKind::Postgres);
        remote.filter(|remote| !remote.params.contains_key("pg_publication")).map(wants_event_triggers)
    };
    let datasets = datasets.iter().filter(|spec| state.table(&TableName::of_dataset(&spec.name)).is_none());
    let catalogs = catalogs.iter().filter(|spec| state.datasets_of_catalog(&spec.name).is_empty());
    let of_catalogs = catalogs.filter_map(|spec| wants_triggers(&spec.template().ok()?));
    let triggers = match datasets.filter_map(wants_triggers).chain(of_catalogs).max()? {
        true => {
            "if its user may, Ancho creates event triggers in PostgreSQL, unless `pg_event_triggers` is `disabled`; \
             without them"
        }
        false => "without event triggers",
    };
    Some(format!(
        "{triggers}, set REPLICA IDENTITY FULL before you drop a primary key, or PostgreSQL rejects that table's \
             updates and deletes until Ancho notices"
    ))
}

/// Records a subscription in the cluster state.
pub(super) async fn record(node: &RaftNode, subscriber: &str, spec: &DatasetSpec) -> Result<()> {
    let source = serde_json::to_string(remote_of(spec)?).map_err(|e| Error::internal(e.to_string()))?;
    let command = Command::Subscribe { subscriber: subscriber.to_owned(), dataset: spec.name.clone(), source };
    propose(node, command).await.map(drop)
}

/// Records the subscription of a table that a cluster restore found on the executors alone, so that it is released too.
pub(super) async fn adopt(node: &RaftNode, table: &Table) -> Result<()> {
    let Some(dataset) = table.dataset.as_ref().filter(|_| table.version > 0 && table.is_streamed()) else {
        return Ok(());
    };
    let subscriber = name(&node.state().cluster_id, table.id);
    if node.state().subscriptions().contains_key(&subscriber) {
        return Ok(());
    }
    record(node, &subscriber, &dataset.spec()?).await
}

/// Keeps the subscription of a halted or failing stream from making the source's own writes fail.
pub(super) async fn guard(dataset: Arc<Streamed>, subscriber: String) {
    let source = &dataset.source;
    let mut backoff = pauses(FIRST_PAUSE, LONGEST_PAUSE);
    while let Err(error) = source.guard_log(&subscriber).await {
        tracing::warn!(dataset = dataset.spec.name, subscriber, %error, "cannot check the subscription of a stopped stream");
        sleep(backoff.next().unwrap_or(LONGEST_PAUSE)).await;
    }
}

/// Releases a subscription, and tries until that works.
pub(super) async fn release(
    engine: Arc<StatementContext>,
    subscriber: String,
    subscription: Subscription,
    turns: Arc<Semaphore>,
) {
    let mut backoff = pauses(FIRST_PAUSE, LONGEST_PAUSE);
    while let Err(error) = try_release(engine.node(), &subscriber, &subscription, &turns).await {
        tracing::warn!(dataset = subscription.dataset, subscriber, %error, "the source still keeps changes for a dropped table");
        sleep(backoff.next().unwrap_or(LONGEST_PAUSE)).await;
    }
}

async fn try_release(node: &RaftNode, subscriber: &str, subscription: &Subscription, turns: &Semaphore) -> Result<()> {
    let _turn = turns.acquire().await;
    let source = ancho_sources::changes(&source_of(subscription)?)?;
    leave(node, source.as_ref(), subscriber).await?;
    propose(node, Command::Unsubscribe { subscriber: subscriber.to_owned() }).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_tells_cluster_and_table() {
        let cluster = "0199C5D2-7A10-7B3E-8F21-5D6E7F809A1B";
        assert_eq!(name(cluster, TableId(7)), "ancho_7b3e8f215d6e7f809a1b_7");
        let longest = name(cluster, TableId(u64::MAX));
        assert_eq!((longest.len(), table_of(&longest)), (47, Some(TableId(u64::MAX))));
        assert!(is_abandoned(&ClusterState::default(), &longest));
    }
}
