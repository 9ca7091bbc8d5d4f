//! Runs many seeds of the simulation; see the crate's description.
use std::{
    collections::BTreeMap,
    panic::catch_unwind,
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::Instant,
};

use ancho_simulation::{Counts, Fence, run};

/// What even the quick sample must reach.
const SITUATIONS: &[&str] = &[
    "serializable commit",
    "outdated reads",
    "serialization failure",
    "group commit",
    "overlapping group",
    "commit with position",
    "outdated position",
    "commit with outbox",
    "delivery",
    "rebase",
    "column change",
    "held commit",
    "fenced commit",
    "swap",
    "refused swap",
    "true suspicion",
    "false suspicion",
    "live primary dropped",
    "live follower dropped",
    "commit with mixed releases",
    "command of a later version",
    "refused upgrade",
    "hand-over",
    "give-back",
    "eviction",
    "fill",
    "remote read",
    "swept file",
    "held file",
    "copy with remote files",
    "restore with remote files",
    "promotion with remote files",
    "lagging follower with remote files",
];

/// The checks that `ANCHO_SIM_WITHOUT` names, separated by commas.
fn removed() -> Vec<Fence> {
    let find = |name: &str| {
        let found = Fence::ALL.iter().find(|fence| format!("{fence:?}") == name);
        *found.unwrap_or_else(|| panic!("ANCHO_SIM_WITHOUT: {name} is none of {:?}", Fence::ALL))
    };
    std::env::var("ANCHO_SIM_WITHOUT").unwrap_or_default().split_terminator(',').map(find).collect()
}

/// Seeds of `make test`, and of `make test-full`.
fn default_runs() -> u64 {
    if std::env::var("ANCHO_GATE").is_ok_and(|gate| gate == "full") { 200 } else { 50 }
}

fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}

/// Broken seeds that are told before the rest is left out.
const MOST_BROKEN: usize = 8;

/// Shows the first broken run again, with its trace, and fails.
fn show(broken: &[(u64, String)]) -> ! {
    let seed = broken[0].0;
    let report = run(&removed(), seed, true).0;
    for line in &report.trace[report.trace.len().saturating_sub(300)..] {
        println!("{line}");
    }
    let all: Vec<String> = broken.iter().map(|(seed, what)| format!("seed {seed}: {what}")).collect();
    panic!(
        "{}\nreplay: ANCHO_SIM_SEED={seed} cargo nextest run --cargo-profile gate -p ancho-simulation \
         --no-capture",
        all.join("\n")
    );
}

fn add(total: &mut Counts, counts: Counts) {
    total.entries += counts.entries;
    total.commits += counts.commits;
    total.reads += counts.reads;
    total.acknowledged += counts.acknowledged;
    total.unknown += counts.unknown;
    total.failed += counts.failed;
    total.given_up += counts.given_up;
    total.placed += counts.placed;
    total.moved += counts.moved;
    total.snapshots += counts.snapshots;
    total.fenced += counts.fenced;
    total.answers_lost += counts.answers_lost;
    total.restored += counts.restored;
    total.replica_changes += counts.replica_changes;
    total.deltas += counts.deltas;
}

#[test]
fn no_seed_breaks_an_invariant() {
    if let Some(seed) = setting("ANCHO_SIM_SEED") {
        let (report, reached) = run(&removed(), seed, true);
        for line in &report.trace {
            println!("{line}");
        }
        println!("{:?} {reached:?}", report.counts);
        assert_eq!(report.broken, None, "seed {seed}");
        return;
    }
    let runs = setting("ANCHO_SIM_RUNS").unwrap_or_else(default_runs);
    // Few seeds reach a give-back; 64 and 80 do.
    let first = setting("ANCHO_SIM_FIRST").unwrap_or(41);
    let began = Instant::now();
    let next = AtomicU64::new(first);
    let workers = thread::available_parallelism().map_or(1, usize::from);
    let work = || {
        let (mut total, mut broken, mut reached) = (Counts::default(), Vec::new(), Vec::new());
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= first + runs || broken.len() >= MOST_BROKEN {
                return (total, broken, reached);
            }
            let Ok((report, situations)) = catch_unwind(|| run(&removed(), seed, false)) else {
                panic!("seed {seed} panicked");
            };
            reached.extend(situations);
            add(&mut total, report.counts);
            if let Some(what) = &report.broken {
                println!("seed {seed}: {what}");
            } else if seed.is_multiple_of(500) {
                println!("at seed {seed} after {:.0?}", began.elapsed());
            }
            broken.extend(report.broken.map(|what| (seed, what)));
        }
    };
    let outcomes: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let (mut total, mut broken) = (Counts::default(), Vec::new());
    let mut reached: BTreeMap<&str, u64> = BTreeMap::new();
    for (counts, found, situations) in outcomes {
        for (situation, count) in situations {
            *reached.entry(situation).or_default() += count;
        }
        add(&mut total, counts);
        broken.extend(found);
    }
    println!("{runs} seeds in {:.1?}: {total:?} {reached:?}", began.elapsed());
    broken.sort();
    if !broken.is_empty() {
        show(&broken);
    }
    // A simulation in which nothing happens shows nothing.
    for situation in SITUATIONS {
        assert!(reached.contains_key(situation), "no seed reached: {situation}");
    }
    assert!(total.commits > 20 * runs && total.reads > 10 * runs && total.given_up > runs / 2, "{total:?}");
    let rare = [total.fenced, total.answers_lost, total.restored, total.replica_changes];
    assert!(total.snapshots > 5 * runs && rare.iter().all(|count| *count >= runs / 20), "{total:?}");
    assert!(total.moved > runs / 2 && total.deltas > 5 * runs, "{total:?}");
    for situation in ["eviction", "fill", "remote read", "swept file"] {
        assert!(reached[situation] > 5 * runs, "{situation}: {reached:?}");
    }
    assert!(total.placed > 0 && total.unknown > 0 && total.failed > 0, "{total:?}");
}

#[test]
fn a_seed_decides_everything() {
    for seed in [3, 8] {
        let (one, other) = (run(&[], seed, true).0, run(&[], seed, true).0);
        assert_eq!(one.trace, other.trace, "seed {seed}");
        assert!(one.trace.len() > 100);
    }
}

mod fences {
    mod full {
        use crate::*;

        /// Any change of a run's course gives the seeds other meanings. The failure then names new ones for the README.
        #[test]
        fn removed_fences_are_noticed() {
            let readme = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/README.md")).unwrap();
            let (chosen, mut outdated) = (removed(), Vec::new());
            for fence in if chosen.is_empty() { Fence::ALL } else { chosen.as_slice() } {
                let row = readme.lines().find(|line| line.starts_with(&format!("| `{fence:?}` |")));
                let row = row.unwrap_or_else(|| panic!("the README has no row for {fence:?}"));
                let named: Option<u64> = row.split('|').find_map(|cell| cell.trim().parse().ok());
                let others = (setting("ANCHO_SIM_FIRST").unwrap_or(1)..)
                    .take(setting("ANCHO_SIM_RUNS").unwrap_or(1000) as usize);
                let found = named.into_iter().chain(others).find_map(|seed| {
                    let broken = run(&[*fence], seed, false).0.broken?;
                    run(&[], seed, false).0.broken.is_none().then_some((seed, broken))
                });
                let Some((seed, broken)) = found else {
                    outdated.push(format!("{fence:?}: no seed fails"));
                    continue;
                };
                println!("{fence:?}: seed {seed}: {broken}");
                let cells = format!("| {seed} | `{}` |", broken.split(':').next().unwrap());
                if !row.ends_with(&cells) {
                    outdated.push(format!("{fence:?}: {cells}"));
                }
            }
            assert!(outdated.is_empty(), "the README's table is outdated: {outdated:#?}");
        }
    }
}
