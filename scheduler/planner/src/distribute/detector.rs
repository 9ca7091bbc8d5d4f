//! Decides from probes which executors are silent, or cut off from each other. No I/O, no clock.
use std::collections::BTreeMap;

use ancho_control::placement::failover::{Cause, Suspicion};
use ancho_core::{ids::ExecutorId, probe::SILENT_TICKS};

/// Ticks without an answer from which an executor seems to be going silent.
const LATE_TICKS: u32 = SILENT_TICKS / 2;
/// What a failed probe adds to its tick: two in a row make a suspect.
const FAILURE_TICKS: u32 = LATE_TICKS - 1;
/// The ticks for a first answer. After a start of the whole cluster, the state has executors up that are not yet.
const FIRST_TICKS: u32 = 25;
/// Each tick of an executor's recent delay gives it so many more, since overload announces itself by slow answers.
const DELAY_FACTOR: u32 = 3;
/// After so many ticks a delay counts half.
const DELAY_HALF_LIFE: u32 = 150;
/// For so many ticks an executor that went down stays a suspect. By then keep-alive has ended all calls to it.
const DOWN_TICKS: u32 = 100;

/// A caller, and a callee that does not answer it.
pub(super) type Link = (ExecutorId, ExecutorId);

#[derive(Debug, Default)]
struct Record {
    incarnation: String,
    has_answered: bool,
    /// Ticks since the oldest unanswered probe.
    missed: Option<u32>,
    /// It went silent while most others answered.
    is_suspect: bool,
    /// A probe has failed since its last answer.
    has_failed: bool,
    /// The most ticks that a recent answer took, and the ticks since.
    delay: u32,
    delay_age: u32,
    /// It was late since the links were last probed.
    was_late: bool,
    /// Ticks since it was last up.
    down: u32,
}

impl Record {
    fn is_late(&self) -> bool {
        self.missed >= Some(LATE_TICKS)
    }

    fn is_silent(&self) -> bool {
        let limit = match (self.has_answered, self.has_failed) {
            (false, _) => FIRST_TICKS,
            (true, true) => SILENT_TICKS,
            (true, false) => FIRST_TICKS.min(SILENT_TICKS + DELAY_FACTOR * self.delay),
        };
        self.missed >= Some(limit)
    }

    fn answered(&mut self) {
        // An outage says nothing about load.
        let was_running = self.has_answered && !self.has_failed && !self.is_silent();
        if let Some(delay) = self.missed.filter(|delay| was_running && *delay >= self.delay) {
            (self.delay, self.delay_age) = (delay, 0);
        }
        (self.has_answered, self.has_failed, self.missed) = (true, false, None);
    }

    fn age_delay(&mut self) {
        self.delay_age += 1;
        if self.delay_age >= DELAY_HALF_LIFE {
            (self.delay, self.delay_age) = (self.delay / 2, 0);
        }
    }
}

/// What one scheduler has observed.
#[derive(Debug, Default)]
pub(super) struct Detector {
    executors: BTreeMap<ExecutorId, Record>,
    broken: Vec<Link>,
    /// The links that failed in the last round. One with a slow end must fail twice.
    failed_links: Vec<Link>,
}

impl Detector {
    /// One tick, with the incarnations of the executors that are up. A late tick restarts the count.
    pub(super) fn tick(&mut self, live: &BTreeMap<&ExecutorId, &str>, is_on_time: bool) {
        self.executors.retain(|id, record| match live.get(id) {
            Some(incarnation) => *incarnation == record.incarnation && record.down == 0,
            None => {
                record.down += 1;
                record.is_suspect && record.down < DOWN_TICKS
            }
        });
        self.broken.retain(|(a, b)| self.executors.contains_key(a) && self.executors.contains_key(b));
        for (id, incarnation) in live {
            let new = || Record { incarnation: (*incarnation).to_owned(), was_late: true, ..Record::default() };
            let record = self.executors.entry((*id).clone()).or_insert_with(new);
            record.age_delay();
            let counts = is_on_time || record.is_suspect;
            record.missed = record.missed.map(|missed| if counts { missed.saturating_add(1) } else { 0 });
            record.was_late |= record.is_late() || !is_on_time;
        }
        let are_most_late = self.are_most_late();
        for record in self.executors.values_mut().filter(|record| !record.is_suspect) {
            record.is_suspect = record.is_silent() && !are_most_late;
            if are_most_late {
                // The last to recover from a common stall gets time too.
                record.missed = record.missed.min(Some(LATE_TICKS));
            }
        }
    }

    fn are_most_late(&self) -> bool {
        let live = self.executors.values().filter(|record| record.down == 0);
        2 * live.clone().filter(|record| record.is_late()).count() > live.count()
    }

    pub(super) fn sent(&mut self, id: &ExecutorId) {
        if let Some(record) = self.executors.get_mut(id) {
            record.missed.get_or_insert(0);
        }
    }

    /// Returns whether it was a suspect.
    pub(super) fn answered(&mut self, id: &ExecutorId) -> bool {
        self.executors.get_mut(id).is_some_and(|record| {
            record.answered();
            std::mem::take(&mut record.is_suspect)
        })
    }

    pub(super) fn failed(&mut self, id: &ExecutorId) {
        if let Some(record) = self.executors.get_mut(id).filter(|record| record.has_answered) {
            record.has_failed = true;
            record.missed = record.missed.map(|missed| missed.saturating_add(FAILURE_TICKS));
        }
    }

    /// Begins a round in which executors probe each other, and returns those that take part.
    pub(super) fn begin_links(&mut self) -> Vec<ExecutorId> {
        for record in self.executors.values_mut() {
            record.was_late = record.is_late();
        }
        self.executors.iter().filter(|(_, record)| !record.was_late).map(|(id, _)| id.clone()).collect()
    }

    /// Ends that round. A link is not to blame if one of its ends was late for this scheduler too.
    pub(super) fn end_links(&mut self, mut broken: Vec<Link>) {
        let is_prompt = |id: &ExecutorId| self.executors.get(id).is_some_and(|record| !record.was_late);
        broken.retain(|link| self.broken.contains(link) || (is_prompt(&link.0) && is_prompt(&link.1)));
        let is_fast = |id: &ExecutorId| self.executors.get(id).is_some_and(|record| record.delay == 0);
        let is_sure = |link: &&Link| self.failed_links.contains(link) || (is_fast(&link.0) && is_fast(&link.1));
        self.broken = broken.iter().filter(is_sure).cloned().collect();
        self.failed_links = broken;
    }

    pub(super) fn has_broken_links(&self) -> bool {
        !self.failed_links.is_empty()
    }

    /// The silent executors, and one end of each broken link.
    pub(super) fn suspicions(&self) -> Vec<Suspicion> {
        let silent = self.executors.iter().filter(|(_, record)| record.is_suspect);
        let mut causes: BTreeMap<&ExecutorId, Cause> = silent.map(|(id, _)| (id, Cause::Silent)).collect();
        loop {
            // All schedulers choose alike: the end of most links, then the callee, then the last ID.
            let mut counts: BTreeMap<&ExecutorId, (usize, usize)> = BTreeMap::new();
            for (caller, callee) in
                self.broken.iter().filter(|(a, b)| !causes.contains_key(a) && !causes.contains_key(b))
            {
                counts.entry(caller).or_default().0 += 1;
                let count = counts.entry(callee).or_default();
                *count = (count.0 + 1, count.1 + 1);
            }
            let Some((id, _)) = counts.into_iter().max_by_key(|(_, count)| *count) else { break };
            causes.insert(id, Cause::Partitioned);
        }
        let suspicion = |(id, cause): (&ExecutorId, Cause)| {
            Some(Suspicion { executor: id.clone(), incarnation: self.executors.get(id)?.incarnation.clone(), cause })
        };
        causes.into_iter().filter_map(suspicion).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: char) -> ExecutorId {
        ExecutorId(name.to_string())
    }

    /// Probes `a`, `b` and `c` for so many ticks, and returns the suspects.
    fn run(detector: &mut Detector, ticks: u32, answering: &str, is_on_time: bool) -> String {
        let all = ['a', 'b', 'c'].map(id);
        for _ in 0..ticks {
            all.iter().for_each(|executor| detector.sent(executor));
            for name in answering.chars() {
                detector.answered(&id(name));
            }
            detector.tick(&all.iter().map(|executor| (executor, "1")).collect(), is_on_time);
        }
        detector.suspicions().into_iter().map(|suspicion| suspicion.executor.0).collect()
    }

    fn healthy() -> Detector {
        let mut detector = Detector::default();
        run(&mut detector, 2, "abc", true);
        detector
    }

    #[test]
    fn silence_counts_only_while_the_observer_runs_and_most_answer() {
        let mut detector = healthy();
        for (ticks, answering, is_on_time, expected) in [
            (SILENT_TICKS - 1, "ab", true, ""),
            (50, "ab", false, ""),
            (SILENT_TICKS - 1, "ab", true, ""),
            (1, "ab", true, "c"),
            (1, "ab", false, "c"),
            (50, "a", true, "c"),
            (1, "abc", true, ""),
            (50, "a", true, ""),
            (1, "ab", true, ""),
        ] {
            assert_eq!(run(&mut detector, ticks, answering, is_on_time), expected, "{ticks} {answering}");
        }
    }

    /// `c` has answered after two ticks.
    fn overloaded() -> Detector {
        let mut detector = healthy();
        run(&mut detector, 2, "ab", true);
        run(&mut detector, 1, "abc", true);
        detector
    }

    #[test]
    fn slow_answers_extend_the_timeout_for_a_while() {
        let mut detector = overloaded();
        for limit in [12, 9, 6] {
            assert_eq!(run(&mut detector, limit - 1, "ab", true), "", "{limit}");
            assert_eq!(run(&mut detector, 1, "ab", true), "c", "{limit}");
            run(&mut detector, DELAY_HALF_LIFE, "abc", true);
        }
    }

    #[test]
    fn a_link_with_a_slow_end_must_fail_twice() {
        let mut detector = overloaded();
        for expected in ["", "c"] {
            detector.begin_links();
            detector.end_links(vec![(id('a'), id('c'))]);
            assert_eq!(run(&mut detector, 1, "abc", true), expected);
        }
    }

    #[test]
    fn two_failed_probes_make_a_suspect_unless_it_never_answered() {
        for (mut detector, suspect) in [(healthy(), "c"), (overloaded(), "c"), (Detector::default(), "")] {
            for expected in ["", suspect] {
                detector.sent(&id('c'));
                detector.failed(&id('c'));
                assert_eq!(run(&mut detector, 1, "ab", true), expected);
            }
            assert_eq!(run(&mut detector, FIRST_TICKS, "ab", true), "c");
        }
    }

    #[test]
    fn one_end_of_a_broken_link_is_suspected_if_both_answered() {
        for (links, answering, expected) in [
            (&[('b', 'a')][..], "abc", "a"),
            (&[('a', 'b'), ('b', 'a')], "abc", "b"),
            (&[('a', 'b'), ('a', 'c')], "abc", "a"),
            (&[('a', 'b')], "bc", ""),
        ] {
            let mut detector = healthy();
            assert_eq!(detector.begin_links().len(), 3);
            run(&mut detector, LATE_TICKS, answering, true);
            detector.end_links(links.iter().map(|(a, b)| (id(*a), id(*b))).collect());
            assert_eq!(run(&mut detector, 1, "abc", true), expected, "{links:?}");
        }
    }
}
