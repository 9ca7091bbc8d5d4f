//! Chooses the workload class, the compute group and the timeout of a statement.
use std::time::Duration;

use ancho_control::state::{ClusterState, workload_classes::DEFAULT_CLASS};

use super::SchedulerSql;
use crate::{admission::Quota, context::StatementContext};

impl SchedulerSql {
    /// Puts them into the statement's settings, and sizes the slots for the executors that are up. `is_control`: the
    /// statement may be meant to raise the class's timeout.
    ///
    /// The session's choice is checked again each time: it may come from a cookie, or have been revoked.
    pub(super) fn classify(&self, statement: &mut StatementContext, is_control: bool) -> Quota {
        let state = statement.node().state();
        let cores: usize = state.live_executors().map(|executor| executor.streams as usize).sum();
        self.admission.follow_cores(cores);
        self.prepares.follow_cores(cores);
        let chosen = statement.request.settings.workload_class.take();
        // A user who is gone is refused when the statement is authorized.
        let name = statement.login_access(&state).map_or_else(
            |_| DEFAULT_CLASS.to_owned(),
            |access| {
                let own = state.workload_class_of(&access);
                let Some(chosen) = chosen else { return own.to_owned() };
                let Err(error) = state.check_workload_class(&access, &chosen) else { return chosen };
                statement.request.notices.warn(format!("{}; the statement runs in class {own}", error.message));
                own.to_owned()
            },
        );
        let group = chosen_group(statement, &state).or_else(|| state.compute_group_of(&name).map(str::to_owned));
        statement.request.settings.compute_group = group;
        let class = state.workload_class(&name).unwrap_or_default();
        let quota = Quota::new(&name, class.workload.weight, class.slots);
        let (settings, limit) = (&mut statement.request.settings, class.timeout.filter(|_| !is_control));
        settings.statement_timeout = Some(timeout(settings.statement_timeout, limit, self.statement_timeout));
        settings.workload_class = Some(name);
        quota
    }
}

/// The session's compute group, if its user may choose it.
fn chosen_group(statement: &StatementContext, state: &ClusterState) -> Option<String> {
    let chosen = statement.request.settings.compute_group.as_ref()?;
    let Err(error) = state.check_compute_group(&statement.login_access(state).ok()?, chosen) else {
        return Some(chosen.clone());
    };
    statement.request.notices.warn(format!("{}; the statement runs where its workload class does", error.message));
    None
}

/// That of the class replaces the scheduler's, and a session can only lower it. Zero stands for none.
fn timeout(session: Option<Duration>, class: Option<Duration>, scheduler: Duration) -> Duration {
    match class {
        Some(limit) => session.filter(|own| !own.is_zero()).map_or(limit, |own| own.min(limit)),
        None => session.unwrap_or(scheduler),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_can_only_lower_the_timeout_of_its_class() {
        let seconds = Duration::from_secs;
        for (session, class, expected) in [
            (None, None, 5),
            (Some(0), None, 0),
            (None, Some(9), 9),
            (Some(0), Some(9), 9),
            (Some(20), Some(9), 9),
            (Some(2), Some(9), 2),
        ] {
            assert_eq!(timeout(session.map(seconds), class.map(seconds), seconds(5)), seconds(expected));
        }
    }
}
