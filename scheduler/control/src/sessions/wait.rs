//! Waiting for the replicated state to get somewhere.
use std::sync::Arc;

use ancho_core::{
    error::{Error, ErrorKind},
    ids::{PartitionId, TableId},
    partition::Partitioner,
};
use tokio::{sync::watch, time::Instant};

use crate::state::{ClusterState, Executor, Liveness, Partition, Table};

/// Why a wait ended without what it waited for.
#[derive(Debug, Clone, thiserror::Error)]
pub enum WaitError {
    /// The deadline passed; carries the state at that time.
    #[error("the cluster state did not get there in time")]
    Deadline(Arc<ClusterState>),
    /// This scheduler stops.
    #[error("this scheduler is stopping")]
    Closed,
}

/// Waits until the state satisfies `predicate`, the present one included, and returns that state.
///
/// # Errors
/// The deadline passed, or the scheduler stops.
pub async fn wait_until(
    mut watch: watch::Receiver<Arc<ClusterState>>,
    mut predicate: impl FnMut(&ClusterState) -> bool,
    deadline: Instant,
) -> Result<Arc<ClusterState>, WaitError> {
    loop {
        let state = Arc::clone(&watch.borrow_and_update());
        if predicate(&state) {
            return Ok(state);
        }
        match tokio::time::timeout_at(deadline, watch.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return Err(WaitError::Closed),
            // A change that came together with the deadline still counts.
            Err(_) => {
                let state = Arc::clone(&watch.borrow_and_update());
                return if predicate(&state) { Ok(state) } else { Err(WaitError::Deadline(state)) };
            }
        }
    }
}

/// Waits until each of the table's partitions for which `wanted` holds can be served by an owner.
///
/// # Errors
/// The table does not exist (any more), or at the deadline a partition, which the message names, is not served.
pub async fn wait_served(
    watch: watch::Receiver<Arc<ClusterState>>,
    table: TableId,
    wanted: impl Fn(&Partition) -> bool,
    deadline: Instant,
) -> Result<Arc<ClusterState>, Error> {
    let gone = || Error::not_found(format!("table with id {table} does not exist; it was dropped or replaced"));
    let settled = |state: &ClusterState| match state.tables.get(&table) {
        Some(table) => first_unserved(state, table, &wanted).is_none(),
        None => true,
    };
    let state = match wait_until(watch, settled, deadline).await {
        Ok(state) | Err(WaitError::Deadline(state)) => state,
        Err(e @ WaitError::Closed) => return Err(Error::unavailable(e.to_string())),
    };
    let table = state.tables.get(&table).ok_or_else(gone)?;
    match first_unserved(&state, table, &wanted) {
        Some(partition) => Err(unserved(&state, table, partition)),
        None => Ok(state),
    }
}

/// The primary of a partition, if it is up and has yet to report whether it can serve it. It takes the rows of a new
/// partition before that report, and they may even be committed.
#[must_use]
pub fn loading_primary<'a>(state: &'a ClusterState, partition: &Partition) -> Option<&'a Executor> {
    let primary = state.executors.get(partition.owners.first()?)?;
    let has_reported = state.serving_primary(partition).is_some() || primary.hindered.contains_key(&partition.id);
    (primary.liveness == Liveness::Up && !has_reported).then_some(primary)
}

/// Whether any of these partitions has a [`loading_primary`] in `seen`, and none has by the deadline.
pub async fn wait_loaded(
    watch: watch::Receiver<Arc<ClusterState>>,
    seen: &ClusterState,
    table: TableId,
    partitions: &[PartitionId],
    deadline: Instant,
) -> bool {
    let is_settled = |state: &ClusterState| {
        let Some(table) = state.tables.get(&table) else { return true };
        partitions.iter().filter_map(|id| table.partitions.get(id)).all(|p| loading_primary(state, p).is_none())
    };
    !is_settled(seen) && wait_until(watch, is_settled, deadline).await.is_ok()
}

fn first_unserved<'a>(
    state: &ClusterState,
    table: &'a Table,
    wanted: &impl Fn(&Partition) -> bool,
) -> Option<&'a Partition> {
    table.partitions.values().find(|p| wanted(p) && state.serving_owner(p).is_none())
}

/// The error for a partition that no owner can serve now, for readers and writers alike.
pub fn unserved(state: &ClusterState, table: &Table, partition: &Partition) -> Error {
    let described = Partitioner::try_new(Arc::clone(&table.schema.0), &table.partition_spec)
        .map_or_else(|_| partition.key.display(), |partitioner| partitioner.describe(&partition.key));
    let place = format!("table {}: partition {} ({described})", table.name.shown(), partition.id);
    if let Some(waiting) = partition.owners.iter().find_map(|owner| state.waiting().get(owner)) {
        return super::recovery::ahead(&waiting.url).context(&place);
    }
    let (damaged, why) = hindrance(state, partition);
    let trouble = state.troubles.get(&table.name.to_string());
    if (damaged || trouble.is_some()) && table.is_reloadable() {
        return match trouble {
            None => Error::unavailable(format!("{place} is being loaded from its source again: {why}; try again")),
            Some(trouble) => Error::unavailable(format!("{place} waits for its source ({trouble}): {why}; try again")),
        };
    }
    let way_out = format!("`ancho partition recover {} --accept-loss`", partition.id);
    if damaged {
        // Waiting mends nothing.
        let help = format!("; put it back and run `ancho partition verify`, or {way_out}");
        return Error::corrupt(format!("{place} is damaged: {why}{help}"));
    }
    let help = if partition.journal.is_some() && partition.owners.iter().all(|id| state.reports_damage(id, partition)) {
        format!(" when the store is mended, or {way_out}")
    } else if state.live_executors().any(|e| partition.owners.contains(&e.id)) {
        String::new()
    } else if partition.version > 0 && !state.is_restorable(table, partition) && !table.is_reloadable() {
        format!(" when that is back, since nothing else has all its rows; if it is gone for good, {way_out}")
    } else if !state.executors.values().any(Executor::may_take) {
        " when an executor is up that is not drained".to_owned()
    } else {
        String::new()
    };
    Error::unavailable(format!("{place} cannot be served now: {why}; try again{help}"))
}

/// What keeps a partition from being served that no owner can serve now, and whether that is damage, which does not pass.
pub fn hindrance(state: &ClusterState, partition: &Partition) -> (bool, String) {
    let mut damaged = !partition.owners.is_empty() && partition.journal.is_none();
    let mut holders = Vec::with_capacity(partition.owners.len());
    for id in &partition.owners {
        let executor = state.executors.get(id);
        let hindrance = executor
            .filter(|e| e.liveness == Liveness::Up)
            .and_then(|e| e.hindered.get(&partition.id))
            .map(|reason| Error::from_text(reason, ErrorKind::Unavailable));
        damaged &= state.reports_damage(id, partition);
        holders.push(match (executor, hindrance) {
            (Some(e), Some(hindrance)) => format!("executor {} cannot serve it: {}", e.url, hindrance.message),
            (Some(e), None) if state.serving(id, partition).is_some() => format!("executor {} has a replica", e.url),
            (Some(e), None) if e.liveness == Liveness::Up => format!("executor {} is still loading it", e.url),
            (Some(e), None) if state.waiting().contains_key(id) => super::recovery::ahead(&e.url).message,
            (Some(e), None) => format!("executor {} is down", e.url),
            (None, _) => format!("executor {id} is gone"),
        });
    }
    let why = if holders.is_empty() { "no executor holds it".to_owned() } else { holders.join(", ") };
    (damaged, why)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, time::Duration};

    use ancho_core::ids::RequestId;

    use super::*;
    use crate::state::{
        Command, Request,
        testing::{id, new_table, register},
    };

    fn apply(sender: &watch::Sender<Arc<ClusterState>>, command: Command) {
        sender.send_modify(|state| {
            let request = Request { id: RequestId::new(), now_ms: 0, command };
            Arc::make_mut(state).apply(request).outcome.unwrap();
        });
    }

    #[tokio::test]
    async fn only_a_primary_that_is_up_and_has_not_reported_is_waited_for() {
        let (sender, receiver) = watch::channel(Arc::new(ClusterState::default()));
        apply(&sender, register("a", "1"));
        apply(&sender, Command::CreateTable(Box::new(new_table("t", 1, &["a"]))));
        let loading = Arc::clone(&sender.borrow());
        let partitions = [*loading.tables[&TableId(1)].partitions.keys().next().unwrap()];
        let later = Instant::now() + Duration::from_secs(20);
        assert!(!wait_loaded(receiver.clone(), &loading, TableId(1), &partitions, Instant::now()).await);
        let report =
            |loaded, hindered| Command::ReportLoaded { executor: id("a"), incarnation: "1".into(), loaded, hindered };
        for end in [
            report(BTreeMap::from([(partitions[0], 1)]), BTreeMap::new()),
            report(BTreeMap::new(), BTreeMap::from([(partitions[0], "no room".into())])),
            Command::ExecutorDown { executor: id("a"), incarnation: "1".into() },
        ] {
            sender.send_replace(Arc::clone(&loading));
            let waiting = wait_loaded(receiver.clone(), &loading, TableId(1), &partitions, later);
            let (has_waited, ()) = tokio::join!(waiting, async { apply(&sender, end) });
            assert!(has_waited);
            let ended = Arc::clone(&sender.borrow());
            assert!(!wait_loaded(receiver.clone(), &ended, TableId(1), &partitions, later).await);
        }
    }

    #[tokio::test]
    async fn a_table_is_waited_for_and_what_is_missing_is_named() {
        let (sender, receiver) = watch::channel(Arc::new(ClusterState::default()));
        let soon = || Instant::now() + Duration::from_millis(20);
        let later = || Instant::now() + Duration::from_secs(20);
        let missing = wait_served(receiver.clone(), TableId(1), |_| true, soon()).await.unwrap_err();
        assert_eq!(missing.kind, ErrorKind::NotFound);

        apply(&sender, Command::CreateTable(Box::new(new_table("t", 1, &[]))));
        let served = |deadline| wait_served(receiver.clone(), TableId(1), |_| true, deadline);
        assert!(
            served(soon()).await.unwrap_err().message.contains("(bucket(1, k)=0) cannot be served now: no executor")
        );
        apply(&sender, register("a", "1"));
        let table =
            Command::CreateTable(Box::new(crate::state::NewTable { or_replace: true, ..new_table("t", 1, &["a"]) }));
        apply(&sender, table);
        let served = |deadline| wait_served(receiver.clone(), TableId(2), |_| true, deadline);
        let loading = served(soon()).await.unwrap_err();
        assert!(
            loading.kind.retryable() && loading.message.contains("executor http://a is still loading it"),
            "{loading}"
        );
        let partition = *sender.borrow().tables[&TableId(2)].partitions.keys().next().unwrap();
        let report =
            |loaded, hindered| Command::ReportLoaded { executor: id("a"), incarnation: "1".into(), loaded, hindered };
        let hindered = BTreeMap::from([(partition, "no room".repeat(80)), (PartitionId(99), "not owned".into())]);
        apply(&sender, report(BTreeMap::new(), hindered));
        let hindered = served(soon()).await.unwrap_err();
        assert!(hindered.message.contains("executor http://a cannot serve it: no room"), "{hindered}");
        let kept = sender.borrow().executors[&id("a")].hindered.clone();
        assert_eq!((kept.len(), kept[&partition].len()), (1, 400), "only what it owns, and short");

        let waiting = tokio::spawn(wait_served(receiver.clone(), TableId(2), |_| true, later()));
        tokio::task::yield_now().await;
        let loaded = BTreeMap::from([(partition, 1)]);
        apply(&sender, report(loaded, BTreeMap::new()));
        assert!(waiting.await.unwrap().is_ok());
        apply(&sender, Command::ExecutorDown { executor: id("a"), incarnation: "1".into() });
        assert!(served(soon()).await.unwrap_err().message.contains("executor http://a is down"));
        assert!(wait_served(receiver.clone(), TableId(2), |_| false, soon()).await.is_ok());
        drop(sender);
        assert!(matches!(wait_until(receiver, |_| false, later()).await, Err(WaitError::Closed)));
    }
}
