//! Hand-overs of executors that were asked to stop, and their end, as the leader carries them out.
use std::{collections::BTreeSet, time::Duration};

use ancho_control::{
    placement::{PlacementPolicy, departures},
    state::{Command, DepartureChange},
};
use ancho_core::ids::ExecutorId;

use super::{Scheduler, Then};
use crate::context::Context;

/// How long the others get to say that they stop too.
const GATHERING: Duration = Duration::from_millis(500);

impl Scheduler {
    /// Takes the next step for each executor that waits to stop.
    pub(super) fn hand_over(&mut self, context: &mut Context<'_>) {
        let Some(term) = self.led else { return };
        for (executor, (incarnation, since)) in context.oracle.stopping.clone() {
            let state = &self.state;
            let command = if self.moving {
                return;
            } else if !departures::stop_matters(state, &executor) {
                None
            } else if !state.is_stopping(&executor) {
                Some(Command::Departures(DepartureChange::Stop { executor: executor.clone(), incarnation }))
            } else if !departures::may_hand_over(state, &executor) {
                None
            } else if context.time < since + GATHERING {
                continue;
            } else {
                let plan = departures::hand_over(state, &executor, &PlacementPolicy::default());
                if !plan.is_empty() {
                    context.oracle.reach("hand-over");
                    Some(plan.into_command())
                } else if departures::is_handing_over(state, &executor) {
                    continue;
                } else {
                    None
                }
            };
            if let Some(command) = command {
                self.moving = true;
                self.propose_in_term(term, command, Then::Moved, context);
            } else {
                context.oracle.stopping.remove(&executor);
            }
        }
    }

    /// Ends the hand-overs of executors that are back or `given_up`.
    pub(super) fn give_back(&mut self, term: u64, given_up: &BTreeSet<ExecutorId>, context: &mut Context<'_>) {
        for change in departures::give_back(&self.state, given_up) {
            if matches!(&change, DepartureChange::GiveBack { moves, .. } if !moves.is_empty()) {
                context.oracle.reach("give-back");
            }
            self.propose_in_term(term, Command::Departures(change), Then::Nothing, context);
        }
    }
}
