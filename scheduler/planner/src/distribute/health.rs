//! Decides from probes and failed calls which executors have a problem although they hold their lease. No I/O, no clock.
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use url::Url;

/// Longest wait for the answer to a probe.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// A faster answer is never slow.
const SLOW: Duration = Duration::from_millis(500);
/// A slow answer also takes this many times the median, so that a saturated machine flags nobody.
const SLOW_FACTOR: u32 = 4;
/// Consecutive rounds that flag an executor, or clear it.
const ROUNDS: u8 = 3;
/// How long a failed call counts.
const FAILED_CALL_COUNTS: Duration = Duration::from_secs(30);

/// One probe of an executor that is up.
#[derive(Debug, Clone)]
pub(super) struct Probe {
    pub(super) url: String,
    pub(super) incarnation: String,
    /// The time it took, at most [`PROBE_TIMEOUT`], or why it failed.
    pub(super) outcome: Result<Duration, String>,
}

/// Why an executor is avoided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Problem {
    /// It may still answer.
    pub(super) slow: bool,
    pub(super) text: String,
}

#[derive(Debug, Default)]
struct Record {
    incarnation: String,
    problem: Option<Problem>,
    /// Consecutive rounds that contradict `problem`.
    streak: u8,
}

/// What one scheduler has experienced.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// By URL.
    executors: BTreeMap<String, Record>,
    /// By caller and callee.
    failed_calls: BTreeMap<(String, String), Instant>,
}

impl Health {
    /// Takes in one round: a probe of every executor that is up.
    pub(super) fn probed(&mut self, round: &[Probe]) {
        // Nothing is held against an executor that has restarted.
        self.executors.retain(|url, record| round.iter().any(|p| p.url == *url && p.incarnation == record.incarnation));
        let mut times: Vec<Duration> = round.iter().filter_map(|probe| probe.outcome.clone().ok()).collect();
        times.sort_unstable();
        let slow_from = match times.len() {
            0 | 1 => PROBE_TIMEOUT,
            answers => SLOW.max(times[(answers - 1) / 2] * SLOW_FACTOR),
        };
        for probe in round {
            if !self.executors.contains_key(&probe.url) {
                self.failed_calls.retain(|(caller, callee), _| *caller != probe.url && *callee != probe.url);
            }
            let record = self.executors.entry(probe.url.clone()).or_default();
            record.incarnation.clone_from(&probe.incarnation);
            let found = problem_of(probe, slow_from);
            record.streak = if found.is_some() == record.problem.is_some() { 0 } else { record.streak + 1 };
            // Three probes that time out would take almost as long as the lease.
            let hangs = found.is_some() && slow_from < PROBE_TIMEOUT && probe.outcome == Ok(PROBE_TIMEOUT);
            if record.streak == 0 || record.streak == ROUNDS || hangs {
                (record.problem, record.streak) = (found, 0);
            }
        }
    }

    /// An executor answers again after a silence, which explains its failed calls.
    pub(super) fn forget(&mut self, url: &str) {
        self.executors.remove(url);
        self.failed_calls.retain(|(caller, callee), _| caller != url && callee != url);
    }

    /// A call has failed in transport.
    pub(super) fn call_failed(&mut self, caller: &str, callee: &str, now: Instant) {
        self.failed_calls.insert((self.as_registered(caller), self.as_registered(callee)), now);
    }

    /// Tasks know URLs in their normal form only.
    fn as_registered(&self, name: &str) -> String {
        let normal = Url::parse(name).ok();
        let known = self.executors.keys().find(|url| normal.is_some() && Url::parse(url).ok() == normal);
        known.map_or(name, String::as_str).to_owned()
    }

    /// The problems by URL. A failed call counts against the callee, unless the caller is part of more of them.
    pub(super) fn problems(&mut self, now: Instant) -> BTreeMap<String, Problem> {
        self.failed_calls.retain(|_, at| now.saturating_duration_since(*at) < FAILED_CALL_COUNTS);
        let probed = self.executors.iter().filter_map(|(url, record)| record.problem.clone().map(|p| (url.clone(), p)));
        let mut problems: BTreeMap<String, Problem> = probed.collect();
        let failures = |node: &String| self.failed_calls.keys().filter(|(a, b)| a == node || b == node).count();
        for (caller, callee) in self.failed_calls.keys() {
            let at_fault = self.executors.contains_key(caller) && failures(caller) > failures(callee);
            let problem =
                Problem { slow: false, text: format!("unreachable: a call from {caller} to {callee} failed") };
            problems.insert(if at_fault { caller.clone() } else { callee.clone() }, problem);
        }
        problems
    }
}

fn problem_of(probe: &Probe, slow_from: Duration) -> Option<Problem> {
    let (slow, text) = match &probe.outcome {
        Ok(took) if *took < slow_from => return None,
        Ok(took) if *took < PROBE_TIMEOUT => (true, format!("slow: it answers after {} ms", took.as_millis())),
        Ok(_) => (true, format!("slow: it does not answer within {PROBE_TIMEOUT:?}")),
        Err(why) => (false, format!("unreachable: {why}")),
    };
    Some(Problem { slow, text })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Executors `a`, `b`, … answer after so many milliseconds; 0 is a failure.
    fn rounds(health: &mut Health, count: u8, incarnation: &str, millis: &[u64]) {
        let probe = |(name, millis): (char, &u64)| Probe {
            url: name.to_string(),
            incarnation: incarnation.to_owned(),
            outcome: if *millis == 0 { Err("refused".to_owned()) } else { Ok(Duration::from_millis(*millis)) },
        };
        let round: Vec<Probe> = ('a'..).zip(millis).map(probe).collect();
        (0..count).for_each(|_| health.probed(&round));
    }

    fn flagged(health: &mut Health, now: Instant) -> String {
        health.problems(now).into_keys().collect()
    }

    #[test]
    fn only_outliers_and_failures_are_flagged() {
        for (millis, expected) in [
            (&[1_u64, 2, 900][..], "c"),
            (&[2000, 3], "a"),
            (&[0, 5, 0], "ac"),
            (&[2000], "a"),
            (&[900], ""),
            (&[1, 1, 400], ""),
            (&[700, 900, 2000], ""),
            (&[2000, 2000, 2000], ""),
            (&[1, 900, 900], ""),
        ] {
            let mut health = Health::default();
            rounds(&mut health, ROUNDS, "1", millis);
            assert_eq!(flagged(&mut health, Instant::now()), expected, "{millis:?}");
        }
    }

    #[test]
    fn a_flag_changes_after_consecutive_rounds_only() {
        let mut health = Health::default();
        for (count, b, expected) in [(2, 900, ""), (1, 1, ""), (2, 900, ""), (1, 900, "b"), (2, 1, "b"), (1, 1, "")] {
            rounds(&mut health, count, "1", &[1, b]);
            assert_eq!(flagged(&mut health, Instant::now()), expected);
        }
    }

    #[test]
    fn one_timeout_flags_an_executor_only_if_the_others_are_quick() {
        for (millis, expected) in [(&[1_u64, 2000, 3][..], "b"), (&[700, 2000, 900], ""), (&[2000], "")] {
            let mut health = Health::default();
            rounds(&mut health, 1, "1", millis);
            assert_eq!(flagged(&mut health, Instant::now()), expected, "{millis:?}");
        }
    }

    #[test]
    fn failed_calls_flag_their_common_end_until_they_expire_or_it_restarts() {
        let (mut health, now) = (Health::default(), Instant::now());
        rounds(&mut health, 1, "1", &[1, 1, 1]);
        health.call_failed("a", "b", now);
        rounds(&mut health, ROUNDS, "1", &[1, 1, 1]);
        assert_eq!(flagged(&mut health, now), "b");
        health.call_failed("a", "c", now);
        assert_eq!(flagged(&mut health, now), "a");
        assert_eq!(flagged(&mut health, now + FAILED_CALL_COUNTS), "");
        health.call_failed("scheduler 1", "c", now);
        assert_eq!(flagged(&mut health, now), "c");
        rounds(&mut health, 1, "2", &[1, 1, 1]);
        assert_eq!(flagged(&mut health, now), "");
    }
}
