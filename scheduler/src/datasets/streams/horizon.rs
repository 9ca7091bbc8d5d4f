//! How far the datasets of a group commit together, so that a source transaction becomes visible in all of them at once.
//!
//! A dataset that holds the others up for too long falls out of step. It commits alone until it has caught up.
use std::time::Duration;

/// How long others wait for a dataset that is disconnected or cannot commit. It covers a reconnect.
const FAILING_PATIENCE: Duration = Duration::from_secs(10);
/// How long others wait for a dataset that is behind.
const BEHIND_PATIENCE: Duration = Duration::from_secs(60);

/// What is known of one dataset.
#[derive(Debug, Clone, Default)]
pub(super) struct Standing {
    pub(super) in_step: bool,
    /// It is connected and may commit now.
    pub(super) ready: bool,
    /// Its last attempt failed.
    pub(super) failed: bool,
    /// A large transaction is arriving, which may have changes for the others too.
    pub(super) receives_large: bool,
    /// Up to this order, it has all changes or can commit them now.
    pub(super) reached: u64,
    /// The order of each transaction that waits, and for how long it has waited.
    pub(super) waiting: Vec<(u64, Duration)>,
}

/// Updates who is in step, and returns the order up to which those commit. `committed` is that of their last commit.
pub(super) fn horizon(members: &mut [Standing], committed: u64) -> Option<u64> {
    for member in members.iter_mut() {
        member.in_step |= member.ready && !member.failed && member.reached >= committed;
    }
    let late: Vec<bool> = members.iter().map(|member| holds_up(member, members)).collect();
    for (member, late) in members.iter_mut().zip(late) {
        member.in_step &= !late;
    }
    members.iter().filter(|member| member.in_step).map(|member| member.reached).min()
}

fn holds_up(member: &Standing, all: &[Standing]) -> bool {
    if member.ready && member.receives_large {
        return false;
    }
    let patience = if member.ready { BEHIND_PATIENCE } else { FAILING_PATIENCE };
    all.iter().filter(|other| other.in_step && other.ready).any(|other| {
        let beyond = other.waiting.partition_point(|(order, _)| *order <= member.reached);
        other.waiting.get(beyond).is_some_and(|(_, waited)| *waited > patience)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(reached: u64) -> Standing {
        Standing { in_step: true, ready: true, reached, ..Standing::default() }
    }

    #[test]
    fn others_wait_for_a_dataset_only_so_long() {
        let failing = Standing { ready: false, ..at(10) };
        let large = Standing { receives_large: true, ..at(10) };
        for (slow, seconds, expected) in
            [(&at(10), 59, 10), (&at(10), 61, 30), (&failing, 9, 10), (&failing, 11, 30), (&large, 600, 10)]
        {
            let waiting = vec![(5, Duration::from_secs(1000)), (20, Duration::from_secs(seconds))];
            let mut members = [slow.clone(), Standing { waiting, ..at(30) }];
            assert_eq!(horizon(&mut members, 0), Some(expected), "{slow:?} after {seconds} s");
            assert_eq!((members[0].in_step, members[1].in_step), (expected == 10, true));
        }
    }

    #[test]
    fn a_dataset_is_back_in_step_once_it_works_and_has_caught_up() {
        for (reached, failed, expected) in [(19, false, 30), (20, true, 30), (20, false, 20)] {
            let mut members = [Standing { in_step: false, failed, ..at(reached) }, at(30)];
            assert_eq!(horizon(&mut members, 20), Some(expected));
        }
        assert_eq!(horizon(&mut [Standing { in_step: false, ..at(1) }], 20), None);
    }
}
