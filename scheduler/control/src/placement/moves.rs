//! Which partitions should move where: pure functions of the state.
//!
//! [`due`] is asked by the leader on its own: an executor that has joined gets its share, one that is being emptied loses what
//! it has. [`rebalance`] is asked by an operator. Both give the same plan: every family of tables is spread evenly by
//! bytes, then all bytes are, and what need not move stays. A plan that was carried out is followed by an empty one.
//! Replicas that share a zone are moved apart first, in plans of their own.
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use ancho_core::ids::{ExecutorId, PartitionId};

use super::{
    PlacementPolicy,
    groups::is_automatic,
    is_live,
    load::LEAST_WEIGHT,
    units::{Family, Unit, fix_moving_groups, is_draining, reunite, units},
    zones::{self, neighbours, zone_of},
};
use crate::state::{ClusterState, Command, MovePhase, NewMove, Relieves};

/// An executor has too little if it has less than this part of what all have on average.
const TOO_LITTLE: u64 = 4;

/// A partition that should move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedMove {
    /// Which.
    pub partition: PartitionId,
    /// The epoch the decision was made on.
    pub epoch: u64,
    /// Its owner.
    pub from: ExecutorId,
    /// Who should be.
    pub to: ExecutorId,
    /// Its bytes.
    pub bytes: u64,
}

/// Moves that make the cluster even, to be proposed as [`Command::StartMoves`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MovePlan {
    /// In order of families and keys.
    pub moves: Vec<PlannedMove>,
}

impl MovePlan {
    /// Nothing is to be moved.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.moves.is_empty()
    }

    /// Bytes of all that moves.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.moves.iter().map(|m| m.bytes).sum()
    }

    /// The command that begins the moves.
    #[must_use]
    pub fn into_command(self) -> Command {
        let moves = self.moves.into_iter().map(|m| NewMove {
            partition: m.partition,
            epoch: m.epoch,
            to: m.to,
            relieves: Relieves::Owner(m.from),
        });
        Command::StartMoves { moves: moves.collect() }
    }
}

impl fmt::Display for MovePlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return f.write_str("nothing to move");
        }
        let mut counts: BTreeMap<(&ExecutorId, &ExecutorId), usize> = BTreeMap::new();
        for planned in &self.moves {
            *counts.entry((&planned.from, &planned.to)).or_default() += 1;
        }
        write!(f, "move {} partitions of {} bytes:", self.moves.len(), self.bytes())?;
        for (position, ((from, to), count)) in counts.iter().enumerate() {
            write!(f, "{} {count} from {from} to {to}", if position == 0 { "" } else { "," })?;
        }
        Ok(())
    }
}

/// What is to be moved without being asked for. While copies or hand-overs go on, that is only what empties an executor.
#[must_use]
pub fn due(state: &ClusterState, policy: &PlacementPolicy) -> MovePlan {
    let is_full = state.live_executors().any(|executor| !state.has_room(&executor.id, 0));
    if is_busy(state) {
        drain_beside_moves(state, policy)
    } else if is_full || lacks(state) || leaves(state) || has_uneven_table(state) || has_strays(state) {
        rebalance(state, policy)
    } else {
        separate(state, policy)
    }
}

/// Whether balancing has to wait: for moves that have not switched yet, or for an executor that stops or gets its
/// partitions back.
pub(crate) fn is_busy(state: &ClusterState) -> bool {
    state.moves.values().any(|known| known.phase != MovePhase::Leaving)
        || state.hand_overs().keys().any(|id| is_live(state, id))
}

/// Gives other owners to the units of executors that may not take any.
pub(super) fn place_leaving(state: &ClusterState, units: &mut [Unit]) {
    Scales::of(state, units).empty_those_that_leave(units);
}

/// An executor is being emptied, and owns a partition that is not moving.
pub(crate) fn has_waiting_drain(state: &ClusterState) -> bool {
    let waits = |id: &ExecutorId| state.owned_by(id).any(|(_, partition)| !state.moves.contains_key(&partition.id));
    state.live_executors().any(|e| e.draining && waits(&e.id))
}

/// The moves off executors that are being emptied, for a state that has other moves. These count as done.
fn drain_beside_moves(state: &ClusterState, policy: &PlacementPolicy) -> MovePlan {
    if !has_waiting_drain(state) {
        return MovePlan::default();
    }
    let mut units = units(state);
    fix_moving_groups(state, &mut units);
    let mut received = reunite(state, &mut units);
    for (id, known) in state.moves.iter().filter(|(_, known)| known.phase != MovePhase::Leaving) {
        let bytes = state.find_partition(*id).map_or(0, |(table, partition)| state.local_bytes(table, partition));
        let taken = received.entry(known.to.clone()).or_default();
        *taken = taken.saturating_add(bytes.saturating_sub(known.copied_bytes));
    }
    let mut scales = Scales { received, ..Scales::of(state, &units) };
    scales.empty_those_that_leave(&mut units);
    let under_way = state.moves.values().filter(|known| is_draining(state, &known.from)).count();
    let mut moves = Vec::new();
    for unit in &units {
        let own: Vec<PlannedMove> = moves_of(unit).filter(|planned| is_draining(state, &planned.from)).collect();
        if under_way + moves.len() + own.len() <= policy.max_placements {
            moves.extend(own);
        }
    }
    MovePlan { moves }
}

fn separate(state: &ClusterState, policy: &PlacementPolicy) -> MovePlan {
    MovePlan { moves: zones::separate(state).into_iter().take(policy.max_placements).collect() }
}

/// An executor has far too little of a table with enough partitions, or too much of an automatic layout. Totals hide that
/// once a new executor has got partitions of another table.
fn has_uneven_table(state: &ClusterState) -> bool {
    let takers: Vec<&ExecutorId> = state.executors.values().filter(|e| e.may_take()).map(|e| &e.id).collect();
    let mut tables = state.tables.values().filter(|t| !t.is_hidden() && t.partitions.len() >= 2 * takers.len());
    tables.any(|table| {
        let weight = |id: &ExecutorId| {
            table.partitions.owned_by(id).map(|p| p.bytes.max(LEAST_WEIGHT)).fold(0, u64::saturating_add)
        };
        let weights: Vec<u64> = takers.iter().copied().map(weight).collect();
        let mean = weights.iter().copied().fold(0, u64::saturating_add) / takers.len().max(1) as u64;
        let most = if is_automatic(table) { mean.saturating_add(mean / 5 * 2) } else { u64::MAX };
        weights.iter().any(|weight| !(mean / TOO_LITTLE..=most).contains(weight))
    })
}

/// A group of automatic layouts is on several executors.
fn has_strays(state: &ClusterState) -> bool {
    state.tables.values().filter(|table| is_automatic(table)).count() > 1
        && !reunite(state, &mut units(state)).is_empty()
}

/// An executor is being emptied and owns something.
fn leaves(state: &ClusterState) -> bool {
    let owns = |id: &ExecutorId| state.tables.values().any(|table| table.partitions.count_owned_by(id) > 0);
    state.live_executors().any(|e| e.draining && owns(&e.id))
}

/// An executor has far less than the others.
fn lacks(state: &ClusterState) -> bool {
    let weight =
        |id: &ExecutorId| state.owned_by(id).map(|(_, p)| p.bytes.max(LEAST_WEIGHT)).fold(0, u64::saturating_add);
    let weights: Vec<u64> = state.executors.values().filter(|e| e.may_take()).map(|e| weight(&e.id)).collect();
    let (least, all) = (weights.iter().min().copied().unwrap_or_default(), weights.iter().sum::<u64>());
    let count = weights.len() as u64;
    count > 1 && least.saturating_mul(TOO_LITTLE).saturating_mul(count) < all
}

/// All moves that make the cluster even, and empty executors that are being emptied.
#[must_use]
pub fn rebalance(state: &ClusterState, policy: &PlacementPolicy) -> MovePlan {
    let apart = separate(state, policy);
    if !apart.is_empty() {
        return apart;
    }
    let mut units = units(state);
    fix_moving_groups(state, &mut units);
    let received = reunite(state, &mut units);
    let mut scales = Scales { received, ..Scales::of(state, &units) };
    if scales.total.is_empty() {
        return MovePlan::default();
    }
    scales.empty_those_that_leave(&mut units);
    // Each round takes something off an uneven family, or leaves them and takes something off uneven executors: it ends.
    while scales.even_families(&mut units, policy.tolerance) | scales.even_executors(&mut units, policy.tolerance) {}
    MovePlan { moves: units.iter().flat_map(moves_of).take(policy.max_placements).collect() }
}

/// What brings the partitions of a unit to its owner.
pub(super) fn moves_of(unit: &Unit) -> impl Iterator<Item = PlannedMove> {
    unit.parts.iter().filter(move |part| part.from != unit.owner).map(move |part| PlannedMove {
        partition: part.partition,
        epoch: part.epoch,
        from: part.from.clone(),
        to: unit.owner.clone(),
        bytes: part.bytes,
    })
}

/// Positions of units by weight; of those that weigh the same, the first one comes last.
type ByWeight = BTreeSet<(u64, Reverse<usize>)>;

/// What each executor that may be given something has: in all, and of each family.
struct Scales<'a> {
    state: &'a ClusterState,
    total: BTreeMap<ExecutorId, u64>,
    families: BTreeMap<Family, BTreeMap<ExecutorId, u64>>,
    /// The units that are not fixed, by owner and family.
    movable: BTreeMap<ExecutorId, BTreeMap<Family, ByWeight>>,
    /// The units with the replicas of each partition that has several.
    replicas: BTreeMap<PartitionId, Vec<usize>>,
    /// The disk space that the plan takes on each executor. What it frees comes too late to count.
    received: BTreeMap<ExecutorId, u64>,
}

impl<'a> Scales<'a> {
    fn of(state: &'a ClusterState, units: &[Unit]) -> Self {
        let takers = state.executors.values().filter(|e| e.may_take() && !state.is_stopping(&e.id));
        let total: BTreeMap<ExecutorId, u64> = takers.map(|e| (e.id.clone(), 0)).collect();
        let families: BTreeSet<&Family> = units.iter().map(|unit| &unit.family).collect();
        let families = families.into_iter().map(|family| (family.clone(), total.clone())).collect();
        let mut scales = Self {
            state,
            total,
            families,
            movable: BTreeMap::new(),
            replicas: BTreeMap::new(),
            received: BTreeMap::new(),
        };
        for (position, unit) in units.iter().enumerate() {
            scales.put(position, unit);
            if !unit.peers.is_empty() {
                for part in &unit.parts {
                    scales.replicas.entry(part.partition).or_default().push(position);
                }
            }
        }
        scales
    }

    fn of_family(&self, family: &Family, executor: &ExecutorId) -> u64 {
        self.families.get(family).and_then(|weights| weights.get(executor)).copied().unwrap_or_default()
    }

    fn put(&mut self, position: usize, unit: &Unit) {
        if !unit.fixed {
            let of_owner = self.movable.entry(unit.owner.clone()).or_default();
            of_owner.entry(unit.family.clone()).or_default().insert((unit.weight, Reverse(position)));
        }
        let of_family = self.families.get_mut(&unit.family).and_then(|weights| weights.get_mut(&unit.owner));
        for weight in [self.total.get_mut(&unit.owner), of_family].into_iter().flatten() {
            *weight = weight.saturating_add(unit.weight);
        }
    }

    /// Whether a unit can go to an executor without bringing replicas together, there or in its zone.
    fn keeps_apart(&self, unit: &Unit, to: &ExecutorId) -> bool {
        let state = self.state;
        !unit.peers.contains(to)
            && unit.peer_sets.iter().all(|peers| neighbours(state, to, peers) <= neighbours(state, &unit.owner, peers))
    }

    fn has_room(&self, executor: &ExecutorId, bytes: u64) -> bool {
        let received = self.received.get(executor).copied().unwrap_or_default();
        self.state.has_room(executor, received.saturating_add(bytes))
    }

    /// The gaps in the cluster, then those in each zone, since a replica may be unable to leave its zone.
    fn gaps(&self, weights: &BTreeMap<ExecutorId, u64>, tolerance: u8) -> Vec<Gap> {
        let mut by_zone: BTreeMap<&str, BTreeMap<ExecutorId, u64>> = BTreeMap::new();
        for (id, weight) in weights {
            if let Some(zone) = zone_of(self.state, id) {
                by_zone.entry(zone).or_default().insert(id.clone(), *weight);
            }
        }
        [weights].into_iter().chain(by_zone.values()).flat_map(|among| self.gaps_among(among, tolerance)).collect()
    }

    /// The gaps to the lightest executor. If that is short of disk space, those to the next one follow, and so on.
    fn gaps_among(&self, weights: &BTreeMap<ExecutorId, u64>, tolerance: u8) -> Vec<Gap> {
        let mut gaps = Gap::all(weights, &self.total, tolerance);
        if let Some(short) = gaps.first().map(|gap| &gap.to).filter(|to| !self.has_room(to, u64::MAX)) {
            let mut others = weights.clone();
            others.remove(short);
            gaps.extend(self.gaps_among(&others, tolerance));
        }
        gaps.retain(|gap| self.has_room(&gap.to, 0));
        gaps
    }

    /// Takes a unit out of those that may move.
    fn withdraw(&mut self, position: usize, unit: &Unit) {
        if let Some(movable) = self.movable.get_mut(&unit.owner).and_then(|families| families.get_mut(&unit.family)) {
            movable.remove(&(unit.weight, Reverse(position)));
        }
    }

    /// The heaviest unit that takes neither end of a gap past the average, otherwise the lightest that brings them closer
    /// together; the first of several that weigh the same. Each of `sets` comes with the most that its units may weigh.
    fn choose(&self, units: &[Unit], gap: &Gap, sets: &[(&ByWeight, u64)]) -> Option<usize> {
        let up_to = |weight: u64, most: u64| ..=(weight.min(most).min(gap.most), Reverse(0_usize));
        let fits = |(_, Reverse(position)): &(u64, Reverse<usize>)| {
            self.has_room(&gap.to, units[*position].disk_bytes) && self.keeps_apart(&units[*position], &gap.to)
        };
        let heaviest = |weight: u64| {
            sets.iter().filter_map(|(set, most)| set.range(up_to(weight, *most)).copied().rfind(fits)).max()
        };
        let lightest =
            || sets.iter().filter_map(|(set, most)| set.range(up_to(u64::MAX, *most)).copied().find(fits)).min();
        let (_, Reverse(position)) = heaviest(gap.room).or_else(|| heaviest(lightest()?.0))?;
        Some(position)
    }

    fn hand_over(&mut self, units: &mut [Unit], chosen: usize, to: &ExecutorId) {
        // A partition has one move at a time.
        let sharing = units[chosen].parts.iter().filter_map(|part| self.replicas.get(&part.partition));
        let sharing: BTreeSet<usize> = sharing.flatten().copied().filter(|position| *position != chosen).collect();
        for position in sharing {
            self.withdraw(position, &units[position]);
            units[position].fixed = true;
        }
        self.withdraw(chosen, &units[chosen]);
        let unit = &mut units[chosen];
        let of_family = self.families.get_mut(&unit.family).and_then(|weights| weights.get_mut(&unit.owner));
        for weight in [self.total.get_mut(&unit.owner), of_family].into_iter().flatten() {
            *weight = weight.saturating_sub(unit.weight);
        }
        unit.owner = to.clone();
        let received = self.received.entry(to.clone()).or_default();
        *received = received.saturating_add(unit.disk_bytes);
        self.put(chosen, unit);
    }

    /// Gives away what executors have that are not on the scales, the heaviest first.
    fn empty_those_that_leave(&mut self, units: &mut [Unit]) {
        let mut leaving: Vec<usize> =
            (0..units.len()).filter(|at| !self.total.contains_key(&units[*at].owner)).collect();
        leaving.sort_by_key(|at| (&units[*at].family, Reverse(units[*at].weight)));
        for position in leaving {
            let unit = &units[position];
            let lightest = self
                .total
                .iter()
                .filter(|(id, _)| !unit.fixed && !unit.peers.contains(id) && self.state.has_room(id, 0))
                .min_by_key(|(id, total)| {
                    let is_tight = !self.has_room(id, unit.disk_bytes);
                    let near: usize = unit.peer_sets.iter().map(|peers| neighbours(self.state, id, peers)).sum();
                    (near, is_tight, self.of_family(&unit.family, id), **total)
                })
                .map(|(id, _)| id.clone());
            if let Some(to) = lightest {
                self.hand_over(units, position, &to);
            }
        }
    }

    /// Makes each family even. Answers whether anything was moved.
    fn even_families(&mut self, units: &mut [Unit], tolerance: u8) -> bool {
        let families: Vec<Family> = self.families.keys().cloned().collect();
        let mut moved = false;
        for family in families {
            while let Some(weights) = self.families.get(&family) {
                let step = self.gaps(weights, tolerance).into_iter().find_map(|gap| {
                    let movable = self.movable.get(&gap.from)?.get(&family)?;
                    let unit = self.choose(units, &gap, &[(movable, u64::MAX)])?;
                    Some((unit, gap.to))
                });
                let Some((unit, to)) = step else { break };
                self.hand_over(units, unit, &to);
                moved = true;
            }
        }
        moved
    }

    /// Makes executors even over all families, as far as no family suffers. Answers whether anything was moved.
    fn even_executors(&mut self, units: &mut [Unit], tolerance: u8) -> bool {
        let mut moved = false;
        loop {
            let step = self.gaps(&self.total, tolerance).into_iter().find_map(|gap| {
                let surplus =
                    |family: &Family| self.of_family(family, &gap.from).saturating_sub(self.of_family(family, &gap.to));
                let sets: Vec<(&ByWeight, u64)> =
                    self.movable.get(&gap.from)?.iter().map(|(family, set)| (set, surplus(family))).collect();
                Some((self.choose(units, &gap, &sets)?, gap.to.clone()))
            });
            let Some((unit, to)) = step else { break };
            self.hand_over(units, unit, &to);
            moved = true;
        }
        moved
    }
}

/// An executor that has more than the one with the least.
struct Gap {
    from: ExecutorId,
    to: ExecutorId,
    /// What the one has more than the other.
    width: u64,
    /// What may go from the one to the other without taking either past the average.
    room: u64,
    /// The most that may go at all. A heavier unit would narrow the gap by too little for what it copies.
    most: u64,
}

impl Gap {
    /// Those that are worth a move, the widest first. Among equals the total decides, then the id.
    fn all(weights: &BTreeMap<ExecutorId, u64>, total: &BTreeMap<ExecutorId, u64>, tolerance: u8) -> Vec<Self> {
        let all = |id: &ExecutorId| total.get(id).copied().unwrap_or_default();
        let Some((to, least)) = weights.iter().min_by_key(|&(id, weight)| (*weight, all(id))) else {
            return Vec::new();
        };
        let average = weights.values().sum::<u64>() / weights.len().max(1) as u64;
        let mut gaps: Vec<Self> = weights
            .iter()
            .map(|(from, weight)| {
                let room = weight.saturating_sub(average).min(average.saturating_sub(*least));
                let width = weight - least;
                let most = (width.saturating_mul(100) / (100 + u64::from(tolerance))).min(width.saturating_sub(1));
                Self { from: from.clone(), to: to.clone(), width, room, most }
            })
            .filter(|gap| gap.width > 0 && gap.width.saturating_mul(100) > average.saturating_mul(tolerance.into()))
            .collect();
        gaps.sort_by_cached_key(|gap| Reverse((gap.width, all(&gap.from))));
        gaps
    }
}
