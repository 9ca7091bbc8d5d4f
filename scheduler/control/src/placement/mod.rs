//! Who should hold which partition: pure functions of the state, asked by the leader before it proposes.
//!
//! * [`assign`] chooses owners for partitions that are about to be made;
//! * [`plan`] finds owners for partitions whose owner is gone, where no row is left behind;
//! * [`stamp`] puts the choices of [`assign`] into a request on its way into the log;
//! * [`replicas`] keeps partitions at their number of replicas, [`readers`] says which of them a query reads;
//! * [`moves`] says which partitions should go from one executor to another.
//!
//! The order of wishes: partitions of one table are spread evenly over the live executors; tables with nesting
//! buckets line up, so that joins on the bucketed column find both sides on one executor; executors hold the same
//! weight of data, then the same number of partitions. The same state always gives the same answer.
pub mod compute_groups;
mod default_replicas;
pub mod departures;
pub mod failover;
pub mod groups;
pub mod growth;
pub mod keyless;
mod load;
pub mod moves;
pub mod primaries;
pub mod readers;
pub mod replicas;
mod shape;
mod spread;
mod units;
pub mod zones;

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use ancho_core::{
    durability::{self, DURABILITY, Durability},
    ids::{ExecutorId, PartitionId, TableId},
    partition::{PartitionKey, PartitionSpec},
};

pub(crate) use self::units::moving_units;
use self::{
    groups::{Bucketing, Groups, future_owners},
    load::Load,
    shape::Shape,
    spread::Spread,
};
use crate::state::{
    ClusterState, Command, Liveness, NewPartition, Partition, Placement, Request, Table, relayout::RelayoutChange,
};

/// Limits of one round of placement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementPolicy {
    /// Most partitions that one plan places or moves; the next round goes on.
    pub max_placements: usize,
    /// Executors whose bytes differ by no more than so many per cent of the average count as even.
    pub tolerance: u8,
    /// Executors that have been down for so long that others may take over what can be restored.
    pub given_up: BTreeSet<ExecutorId>,
}

impl Default for PlacementPolicy {
    fn default() -> Self {
        Self { max_placements: 10_000, tolerance: 5, given_up: BTreeSet::new() }
    }
}

/// Decisions of one round, to be proposed as [`Command::Place`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PlacementPlan {
    /// In order of table and partition.
    pub placements: Vec<Placement>,
}

impl PlacementPlan {
    /// Nothing is to be done.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.placements.is_empty()
    }
}

impl fmt::Display for PlacementPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return f.write_str("nothing to place");
        }
        let mut counts: BTreeMap<&ExecutorId, usize> = BTreeMap::new();
        for owner in self.placements.iter().filter_map(|p| p.owners.first()) {
            *counts.entry(owner).or_default() += 1;
        }
        write!(f, "place {} partitions:", self.placements.len())?;
        for (position, (executor, count)) in counts.iter().enumerate() {
            write!(f, "{} {count} on {executor}", if position == 0 { "" } else { "," })?;
        }
        Ok(())
    }
}

/// Owners for new partitions, one list per key in the order of `keys`; the lists are empty while no executor is live.
///
/// `table` is the table that the keys are added to, if it exists already. `spec` is its partition spec.
#[must_use]
pub fn assign(
    state: &ClusterState,
    table: Option<TableId>,
    spec: &PartitionSpec,
    keys: &[PartitionKey],
) -> Vec<Vec<ExecutorId>> {
    let mut load = Load::of(state);
    let table = table.and_then(|id| state.tables.get(&id));
    if let Some(table) = table {
        load.start_table(table);
    }
    let layout = layout_to_follow(state, table.map(|t| t.id), spec, keys.iter(), &load, &BTreeMap::new());
    choose(&mut load, Shape::of(spec).is_some(), layout.as_ref(), keys.iter())
}

/// Finds owners for partitions that have none that is up. Partitions that never held rows are given away at once. The rows of the
/// others are on the executor that is down, and are served again when it is back; if it stays away, those are given away
/// whose rows are all in a snapshot.
#[must_use]
pub fn plan(state: &ClusterState, policy: &PlacementPolicy) -> PlacementPlan {
    let mut load: Option<Load> = None;
    let mut decided: BTreeMap<PartitionId, ExecutorId> = BTreeMap::new();
    let mut placements = Vec::new();
    for table in state.tables.values() {
        let homeless = by_key(orphans(state, table).filter(|p| is_homeless(state, table, p, policy)));
        if homeless.is_empty() {
            continue;
        }
        let load = load.get_or_insert_with(|| Load::of(state));
        load.start_table(table);
        let keys = || homeless.iter().map(|p| &p.key);
        let layout = layout_to_follow(state, Some(table.id), &table.partition_spec, keys(), load, &decided);
        let owners = choose(load, Shape::of(&table.partition_spec).is_some(), layout.as_ref(), keys());
        for (partition, owners) in homeless.into_iter().zip(owners) {
            let Some(owner) = owners.first() else { continue };
            decided.insert(partition.id, owner.clone());
            placements.push(Placement { partition: partition.id, epoch: partition.epoch, owners });
        }
        if placements.len() >= policy.max_placements {
            break;
        }
    }
    placements.truncate(policy.max_placements);
    PlacementPlan { placements }
}

/// What the leader proposes next: owners for partitions that have none, then what [`replicas::repair`] finds.
/// The `barred` executors get a replica only where writes would otherwise wait.
#[must_use]
pub fn next(state: &ClusterState, policy: &PlacementPolicy, barred: &BTreeSet<ExecutorId>) -> Option<Command> {
    let plan = plan(state, policy);
    if plan.is_empty() {
        replicas::repair(state, policy, barred)
    } else {
        Some(Command::Place { placements: plan.placements })
    }
}

/// Chooses owners for the new partitions of a request that names none. Owners that are given stay.
///
/// A new table that has neither a source nor replicas to fall back on gets its durability from the cluster's object store, if
/// there is one.
pub fn stamp(state: &ClusterState, request: &mut Request, default_replicas: usize) {
    stamp_command(state, &mut request.command, default_replicas);
}

fn stamp_command(state: &ClusterState, command: &mut Command, default_replicas: usize) {
    default_replicas::fill(state, command, default_replicas);
    match command {
        Command::CreateTable(new) => {
            let spec = new.partition_spec.clone();
            let is_kept = new.dataset.as_ref().is_none_or(|dataset| !dataset.has_source()) && !new.name.is_temporary();
            let replicas = durability::replicas(&new.params);
            if is_kept && replicas == 1 && state.snapshots.location.is_some() {
                new.params.entry(DURABILITY.to_owned()).or_insert_with(|| Durability::ObjectStore.as_str().to_owned());
            }
            stamp_partitions(state, None, &spec, replicas, &mut new.partitions);
        }
        Command::EnsurePartitions { table, partitions } => {
            if let Some(existing) = state.tables.get(table) {
                stamp_partitions(state, Some(existing.id), &existing.partition_spec, existing.replicas(), partitions);
            }
        }
        Command::Relayout(change) => stamp_relayout(state, change),
        Command::LayOutEmpty { table, spec, partitions, .. } => {
            if let Some(existing) = state.tables.get(table) {
                stamp_partitions(state, None, spec, existing.replicas(), partitions);
            }
        }
        Command::AcceptLoss { partition, owners, .. } if owners.is_empty() => {
            if let Some((table, lost)) = state.find_partition(*partition) {
                let keys = [lost.key.clone()];
                let assigned = assign(state, Some(table.id), &table.partition_spec, &keys);
                *owners = assigned.into_iter().next().unwrap_or_default();
            }
        }
        Command::Named { command, .. }
        | Command::InRefresh { command, .. }
        | Command::Owned { command, .. }
        | Command::WithLocks { command, .. } => {
            stamp_command(state, command, default_replicas);
        }
        Command::CommitDefinitions { definitions, .. } => {
            for step in &mut definitions.steps {
                if let crate::state::definitions::Step::Alter { command, .. } = step {
                    default_replicas::fill(state, command, default_replicas);
                }
            }
        }
        _ => {}
    }
}

fn stamp_relayout(state: &ClusterState, change: &mut RelayoutChange) {
    match change {
        RelayoutChange::Begin { table, partitions, .. } => {
            if let Some((source, job)) = state.tables.get(table).zip(state.relayout(*table)) {
                stamp_partitions(state, None, &job.spec, source.replicas(), partitions);
            }
        }
        RelayoutChange::AddPartitions { table, schema_version, partitions } => {
            if let Some(known) = state.tables.get(table).filter(|known| known.schema_version == *schema_version) {
                stamp_partitions(state, Some(known.id), &known.partition_spec, known.replicas(), partitions);
            }
        }
        RelayoutChange::Grow { table, spec, partitions, .. } => {
            if let Some(known) = state.tables.get(table) {
                stamp_partitions(state, Some(known.id), spec, known.replicas(), partitions);
            }
        }
        _ => {}
    }
}

fn stamp_partitions(
    state: &ClusterState,
    table: Option<TableId>,
    spec: &PartitionSpec,
    replicas: usize,
    partitions: &mut [NewPartition],
) {
    let existing = table.and_then(|id| state.tables.get(&id));
    let is_new = |key: &PartitionKey| existing.is_none_or(|table| table.partition(key).is_none());
    let mut open: Vec<&mut NewPartition> =
        partitions.iter_mut().filter(|p| p.owners.is_empty() && is_new(&p.key)).collect();
    if open.is_empty() {
        return;
    }
    let keys: Vec<PartitionKey> = open.iter().map(|p| p.key.clone()).collect();
    for (partition, owners) in open.iter_mut().zip(assign(state, table, spec, &keys)) {
        partition.owners = owners;
    }
    if replicas > 1 {
        let held = existing.into_iter().flat_map(|table| table.partitions.owners());
        let owners = held.chain(open.iter().flat_map(|p| &p.owners).map(|owner| (owner, 1)));
        let mut spread = Spread::new(state, spec, owners);
        for partition in open {
            spread.fill(&partition.key, &mut partition.owners, replicas);
        }
    }
}

/// No owner is up, and no row would be left behind: it never held any, or its owners are given up and a snapshot has them all.
fn is_homeless(state: &ClusterState, table: &Table, partition: &Partition, policy: &PlacementPolicy) -> bool {
    let away = |owner: &ExecutorId| !is_live(state, owner);
    let given_up = |owner: &ExecutorId| policy.given_up.contains(owner);
    partition.owners.iter().all(away)
        && (partition.version == 0 || partition.owners.iter().all(given_up) && state.is_restorable(table, partition))
}

/// Whether nobody will serve a partition again by waiting: each owner says that it is damaged, or is given up while the store
/// cannot stand in for it.
#[must_use]
pub fn is_lost(state: &ClusterState, table: &Table, partition: &Partition, given_up: &BTreeSet<ExecutorId>) -> bool {
    let hopeless = |owner: &ExecutorId| {
        state.reports_damage(owner, partition) || (given_up.contains(owner) && !state.is_restorable(table, partition))
    };
    partition.version > 0
        && partition.owners.iter().all(hopeless)
        && !partition.eligible.iter().any(|id| is_live(state, id))
}

fn is_live(state: &ClusterState, executor: &ExecutorId) -> bool {
    state.executors.get(executor).is_some_and(|e| e.liveness == Liveness::Up)
}

/// The partitions that have no owner, or whose primary is not up.
fn orphans<'a>(state: &'a ClusterState, table: &'a Table) -> impl Iterator<Item = &'a Partition> {
    let away = table.partitions.owners().map(|(owner, _)| owner).filter(move |owner| !is_live(state, owner));
    let left =
        away.flat_map(move |owner| table.partitions.owned_by(owner).filter(move |p| p.owners.first() == Some(owner)));
    left.chain(table.partitions.unowned())
}

fn in_key_order(table: &Table) -> impl Iterator<Item = &Partition> {
    by_key(table.partitions.values()).into_iter()
}

/// Buckets by number, not by the order of their texts.
fn by_key<'a>(partitions: impl Iterator<Item = &'a Partition>) -> Vec<&'a Partition> {
    let mut partitions: Vec<&Partition> = partitions.collect();
    partitions.sort_by_cached_key(|p| shape::sort_key(&p.key));
    partitions
}

/// Owner by key of the oldest other table with the same buckets, or else with nesting ones, if every wanted key has a live
/// owner there.
fn layout_to_follow<'a>(
    state: &'a ClusterState,
    table: Option<TableId>,
    spec: &PartitionSpec,
    keys: impl Iterator<Item = &'a PartitionKey> + Clone,
    load: &Load,
    decided: &BTreeMap<PartitionId, ExecutorId>,
) -> Option<BTreeMap<PartitionKey, ExecutorId>> {
    let owner = |partition: &Partition| {
        let owner = decided.get(&partition.id).or_else(|| future_owners(state, partition).next())?;
        load.is_live(owner).then(|| owner.clone())
    };
    let layout = |owner_of: &dyn Fn(&PartitionKey) -> Option<ExecutorId>| {
        keys.clone().map(|key| Some((key.clone(), owner_of(key)?))).collect::<Option<BTreeMap<_, _>>>()
    };
    let mut alike: Vec<&Table> = Shape::tables_like(state, spec).filter(|other| table != Some(other.id)).collect();
    alike.sort_by_key(|other| other.is_hidden());
    if let Some(found) = alike.iter().find_map(|other| layout(&|key| owner(other.partition(key)?))) {
        return Some(found);
    }
    let bucketing = Bucketing::of(state, spec)?;
    let mut others = Groups::all(state, bucketing).filter(|other| table != Some(other.table));
    if !bucketing.is_composite {
        return others.find_map(|other| layout(&|key| owner(other.member(key)?)));
    }
    // Its partitions come one by one, and follow its earlier ones unless those are scattered.
    let mut known = Vec::new();
    if let Some(own) = table.and_then(|id| state.tables.get(&id)) {
        known.push(Groups::of(state, own, bucketing, bucketing)?);
    }
    known.extend(others.next());
    layout(&|key| {
        known.iter().find_map(|groups| owner(groups.member(key)?)).or_else(|| load.in_turn(bucketing.group(key)))
    })
}

fn choose<'a>(
    load: &mut Load,
    buckets: bool,
    layout: Option<&BTreeMap<PartitionKey, ExecutorId>>,
    keys: impl Iterator<Item = &'a PartitionKey>,
) -> Vec<Vec<ExecutorId>> {
    keys.map(|key| {
        let followed = layout.and_then(|layout| layout.get(key)).cloned();
        // Buckets look at nothing but their own table, so that the next table with the same buckets comes out alike.
        let chosen = followed.or_else(|| if buckets { load.least_of_table() } else { load.least() });
        if let Some(owner) = &chosen {
            load.add_new(owner);
        }
        chosen.into_iter().collect()
    })
    .collect()
}
