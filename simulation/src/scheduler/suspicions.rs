//! Suspicions, true and false. Late heartbeats stand in for probes; the product's `failover` decides what follows.
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use ancho_control::placement::{
    PlacementPolicy,
    failover::{Cause, Quarantine, Suspicion, drop_replicas},
};
use ancho_core::ids::ExecutorId;
use rand::RngExt;

use super::{Scheduler, Then};
use crate::{context::Context, settings::OPERATOR_UNTIL};

/// A little more than the time between heartbeats.
const SILENCE: Duration = Duration::from_secs(2);

/// What a leader knows in its term.
#[derive(Debug, Default)]
pub(super) struct Suspicions {
    pub(super) heard: BTreeMap<ExecutorId, Instant>,
    pub(super) quarantine: Quarantine,
}

impl Scheduler {
    pub(super) fn suspect(&mut self, context: &mut Context<'_>) {
        let Suspicions { heard, quarantine } = &mut self.suspicions;
        if context.time > OPERATOR_UNTIL {
            // The longest back-off does not fit into a run.
            *quarantine = Quarantine::default();
            return;
        }
        let Some(term) = self.led.filter(|_| context.rng.random_ratio(1, 3)) else { return };
        let now = tokio::time::Instant::from_std(context.now);
        for executor in self.state.live_executors() {
            if context.now >= *heard.entry(executor.id.clone()).or_insert(context.now) + SILENCE {
                quarantine.report(&[Suspicion::of(executor, Cause::Silent)], now);
            } else if context.rng.random_ratio(1, 100) {
                let cause = [Cause::Silent, Cause::Partitioned, Cause::DiskFull][context.rng.random_range(0..3)];
                quarantine.report(&[Suspicion::of(executor, cause)], now);
            }
        }
        let suspicions = quarantine.suspicions(now);
        let Some(command) = drop_replicas(&self.state, &suspicions, &PlacementPolicy::default()) else { return };
        for Suspicion { executor, .. } in &suspicions {
            quarantine.dropped(executor, now);
            let is_silent = heard.get(executor).is_some_and(|at| context.now >= *at + SILENCE);
            context.oracle.reach(if is_silent { "true suspicion" } else { "false suspicion" });
        }
        self.propose_in_term(term, command, Then::Nothing, context);
    }
}
