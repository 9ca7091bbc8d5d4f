//! One run: a while of faults, then peace, then the question whether everything has settled.
use std::{collections::BTreeMap, time::Duration};

use ancho_control::{
    placement::{PlacementPolicy, plan},
    state::{Liveness, MovePhase, Partition},
};

use crate::{fence::Fence, oracle::Counts, world::World};

/// Things go wrong for so long.
const FAULTS: Duration = Duration::from_secs(60);
/// Peace before clients stop writing.
const PEACE: Duration = Duration::from_secs(20);
/// Then all executors start anew, and everything must settle within this: also what nobody assigns any more is gone.
/// That includes the moves that begin only when a suspect's back-off ends.
const SETTLING: Duration = Duration::from_secs(42);
/// In which clients read every table.
const READING: Duration = Duration::from_secs(10);

/// How a run went.
#[derive(Debug)]
pub struct Report {
    /// What must not have been, if anything.
    pub broken: Option<String>,
    /// What happened.
    pub counts: Counts,
    /// The last lines of the trace, if one was wanted.
    pub trace: Vec<String>,
}

/// Runs a seed with some checks removed. Also returns how often it reached each situation.
#[must_use]
pub fn run(fences: &[Fence], seed: u64, traced: bool) -> (Report, BTreeMap<&'static str, u64>) {
    let mut world = World::new(fences, seed, traced);
    world.run_with_faults_until(FAULTS);
    if world.oracle.broken.is_some() {
        return report(world);
    }
    world.heal();
    world.run_until(FAULTS + PEACE);
    world.only_reads();
    world.run_until(FAULTS + PEACE + Duration::from_secs(5));
    world.restart_executors();
    world.run_until(FAULTS + PEACE + SETTLING);
    if world.oracle.broken.is_none() {
        check_settled(&mut world);
    }
    let reads = world.oracle.counts.reads;
    world.run_until(FAULTS + PEACE + SETTLING + READING);
    // Clients cannot read outboxes, dropped tables or former layouts.
    let filled = world.oracle.state.listed().any(|table| table.name.schema == "public" && !table.partitions.is_empty());
    if world.oracle.counts.reads == reads && world.oracle.lost.is_empty() && filled {
        world.oracle.fail("SETTLE", "no table can be read");
    }
    report(world)
}

/// The trace of a failed run ends with the state and the disks.
fn report(world: World) -> (Report, BTreeMap<&'static str, u64>) {
    let (mut trace, state) = (world.trace().to_vec(), &world.oracle.state);
    if world.oracle.broken.is_some() && !trace.is_empty() {
        for table in state.tables.values() {
            trace.push(format!("table {} {}: {:?}", table.id, table.name, table.params));
            for Partition { id, epoch, version, owners, eligible, .. } in table.partitions.values() {
                trace.push(format!(
                    "  partition {id}: epoch {epoch}, version {version}, {owners:?}, eligible {eligible:?}"
                ));
                for (disk, held) in world.disks.iter().filter_map(|disk| Some((&disk.id, disk.partitions.get(id)?))) {
                    trace.push(format!("    on {disk}: version {}, staged {:?}", held.version(), held.staged.keys()));
                }
            }
        }
        trace.extend(state.executors.values().map(|executor| format!("{executor:?}")));
        trace.push(format!("moves: {:?}; lost with a disk: {:?}", state.moves, world.oracle.lost));
    }
    (Report { broken: world.oracle.broken, counts: world.oracle.counts, trace }, world.oracle.reached)
}

fn check_settled(world: &mut World) {
    if world.leader().is_none() {
        world.oracle.fail("SETTLE", "there is no leader");
    }
    let (state, lost) = (world.oracle.state.clone(), world.oracle.lost.clone());
    for disk in &world.disks {
        if !state.executors.get(&disk.id).is_some_and(|e| e.liveness == Liveness::Up) {
            world.oracle.fail("SETTLE", format!("executor {} is not up", disk.id));
        }
    }
    let todo = plan(&state, &PlacementPolicy::default());
    if !todo.is_empty() {
        world.oracle.fail("SETTLE", format!("there is still work: {todo}"));
    }
    // What there is of a partition that is lost stays until somebody accepts the loss.
    let unserved = |id| state.find_partition(id).is_some_and(|(_, p)| state.serving_owner(p).is_none());
    let holds = |p: &Partition| {
        world.disks.iter().any(|disk| disk.partitions.get(&p.id).is_some_and(|copy| copy.version() == p.version))
    };
    // The leader cannot know that the former owner's disk is gone for good, so it keeps that way back.
    let is_gone = |id| lost.contains(&id) && unserved(id) && state.find_partition(id).is_some_and(|(_, p)| !holds(p));
    if state.moves.iter().any(|(id, known)| known.phase != MovePhase::Leaving || !is_gone(*id)) {
        world.oracle.fail("SETTLE", format!("partitions still move: {:?}", state.moves));
    }
    for table in state.tables.values() {
        for partition in
            table.partitions.values().filter(|p| !lost.contains(&p.id) || state.is_restorable(table, p) || holds(p))
        {
            if state.serving_owner(partition).is_none() {
                world.oracle.fail(
                    "SETTLE",
                    format!(
                        "partition {} of table {} is not served; owners {:?}",
                        partition.id, table.name, partition.owners
                    ),
                );
            }
        }
    }
    for disk in &world.disks {
        let left: Vec<_> = disk.copies.keys().filter(|id| !(lost.contains(id) && unserved(**id))).collect();
        if !left.is_empty() {
            world.oracle.fail("SETTLE", format!("copies of {left:?} are left on {}", disk.id));
        }
        for (id, partition) in &disk.partitions {
            if !partition.staged.is_empty() {
                let staged = partition.staged.keys().collect::<Vec<_>>();
                world.oracle.fail("SETTLE", format!("partition {id} on {} still has {staged:?} staged", disk.id));
            }
            let known = state.find_partition(*id).map(|(_, partition)| partition);
            let Some(known) = known.filter(|partition| partition.owners.contains(&disk.id)) else {
                world.oracle.fail("SETTLE", format!("partition {id} is on {} and not assigned to it", disk.id));
                continue;
            };
            // After the loss of the only copy, a move may bring an older one, which must not be served.
            if known.version != partition.version() && !is_gone(*id) {
                world
                    .oracle
                    .fail("SETTLE", format!("partition {id} on {} is not at version {}", disk.id, known.version));
            }
        }
    }
}
