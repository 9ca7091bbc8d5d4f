//! Changes of layout. Unlike the product, the leader also tries the swap after a round without a hold, so only the state machine's checks
//! keep an outdated copy out.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{
    Command, Outcome as Applied, Response,
    relayout::{RelayoutChange, RelayoutStep},
};
use ancho_core::{ids::TableId, partition::PartitionSpec};
use rand::{RngExt, seq::IteratorRandom};

use super::{
    Scheduler, Then,
    propose::Outcome,
    statement::{routes, unplaced},
    write::Job,
};
use crate::{context::Context, message::Told, settings::OPERATOR_UNTIL};

const MAX_BUCKETS: u32 = 4;

/// This scheduler's attempt at a relayout.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    /// The copy that it made, and that nobody else writes to.
    copy: Option<TableId>,
    is_busy: bool,
}

impl Scheduler {
    pub(super) fn tend_layouts(&mut self, context: &mut Context<'_>) {
        if self.led.is_none() || self.relayout.is_busy || !context.rng.random_ratio(1, 3) {
            return;
        }
        let (state, is_late) = (Arc::clone(&self.state), context.time > OPERATOR_UNTIL);
        let tables: Vec<TableId> = state.held_layouts().map(|(id, _)| id).collect();
        if !tables.is_empty() && (is_late || context.rng.random_ratio(1, 8)) {
            return self.change_layout(RelayoutChange::Release { tables }, context);
        }
        let Some((table, job)) = state.relayouts().find(|(_, job)| job.is_active()) else {
            let is_due = !is_late && context.rng.random_ratio(1, 40);
            if let Some(table) =
                state.listed().filter(|table| is_due && table.name.schema == "public").choose(context.rng)
            {
                let (spec, schema_version) = (spec(context.rng.random_range(1..=MAX_BUCKETS)), table.schema_version);
                self.change_layout(
                    RelayoutChange::Request { table: table.id, schema_version, spec, automatic: false },
                    context,
                );
            }
            return;
        };
        if is_late || context.rng.random_ratio(1, 60) {
            return self.change_layout(RelayoutChange::Cancel { table }, context);
        }
        let Some(copy) = job.copy.filter(|_| job.copy == self.relayout.copy) else {
            let buckets = (1..MAX_BUCKETS).find(|buckets| spec(*buckets) == job.spec).unwrap_or(MAX_BUCKETS);
            let (partitions, schema_version) =
                ((0..buckets).map(unplaced).collect(), state.tables[&table].schema_version);
            return self
                .change_layout(RelayoutChange::Begin { table, job: job.id, schema_version, partitions }, context);
        };
        let is_served = state.tables.get(&copy).is_some_and(|copy| routes(&state, copy).is_some());
        if is_served && !state.is_publishing(table, context.wall_ms) {
            self.relayout.is_busy = true;
            self.begin_job(Job::Copy(table), copy, context);
        }
    }

    /// A round has ended, which copied this version of the table if it got so far.
    pub(super) fn round_ended(&mut self, version: Option<u64>, told: &Told, context: &mut Context<'_>) {
        self.relayout.is_busy = false;
        match (told, self.relayout.copy.zip(version)) {
            (Told::Done, Some((copy, version))) => {
                let close = RelayoutChange::Advance { copy, step: RelayoutStep::Close };
                self.propose(Command::Relayout(Box::new(close)), Then::Nothing, context);
                if context.rng.random_bool(0.5) {
                    return;
                }
                let step = RelayoutStep::Swap { version, uploaded: BTreeMap::new() };
                self.change_layout(RelayoutChange::Advance { copy, step }, context);
            }
            // The write may still reach the copy.
            (Told::Unknown, _) => self.relayout.copy = None,
            _ => {}
        }
    }

    fn change_layout(&mut self, change: RelayoutChange, context: &mut Context<'_>) {
        self.relayout.is_busy = true;
        self.propose(Command::Relayout(Box::new(change)), Then::Relayout, context);
    }

    pub(super) fn layout_changed(&mut self, outcome: Option<Outcome>) {
        self.relayout.is_busy = false;
        if let Some(Outcome::Applied(Response { outcome: Ok(Applied::Table { id, .. }), .. })) = outcome {
            self.relayout.copy = Some(id);
        }
    }
}

fn spec(buckets: u32) -> PartitionSpec {
    PartitionSpec::new(vec![format!("bucket({buckets}, k)")])
}
