//! The memory, CPU and statements of all nodes: now, and over the last hour. Each scheduler keeps its own history.
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::raft::RaftNode;
use ancho_core::{
    clock::now_ms,
    node_calls::decode,
    usage::{USAGE_CALL, Usage},
};
use ancho_exec::plan::channels::Channels;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::survey::{self, Node};

const INTERVAL: Duration = Duration::from_secs(15);
/// An hour of intervals.
const MAX_SAMPLES: usize = 241;

/// What the nodes answered at one time.
#[derive(Debug)]
pub(crate) struct Sample {
    at: Instant,
    nodes: BTreeMap<Node, Usage>,
}

impl Sample {
    pub(crate) async fn take(node: &RaftNode, channels: &Channels) -> Self {
        let at = Instant::now();
        let answers = survey::ask(node, channels, USAGE_CALL).await;
        let nodes = answers.into_iter().filter_map(|(node, body)| Some((node, decode::<Usage>(&body?).ok()?)));
        Self { at, nodes: nodes.collect() }
    }

    /// Gives each node of the cluster status its `memory`, if it has answered.
    pub(crate) fn add_to_status(&self, status: &mut Value) {
        for (node, usage) in &self.nodes {
            if let Some(entry) = survey::in_status(status, node.role, &node.id, &node.url) {
                entry["memory"] = json!({"resident_bytes": usage.resident_bytes, "budget_bytes": usage.budget_bytes});
            }
        }
    }
}

/// Oldest first.
#[derive(Debug, Default)]
pub(crate) struct History(Mutex<VecDeque<Sample>>);

impl History {
    /// The duty that takes the samples.
    pub(crate) async fn record(self: Arc<Self>, node: RaftNode, channels: Channels) {
        loop {
            // Not at once: the other nodes may still be starting.
            tokio::time::sleep(INTERVAL).await;
            let sample = Sample::take(&node, &channels).await;
            self.add(sample);
        }
    }

    fn add(&self, sample: Sample) {
        let mut samples = self.0.lock();
        if samples.len() == MAX_SAMPLES {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    /// The answer of `ancho.cluster_usage`: for each node, series with a value for each interval.
    pub(crate) fn to_json(&self) -> Value {
        let mut samples = self.0.lock();
        let samples = &*samples.make_contiguous();
        let nodes: BTreeSet<&Node> = samples.iter().flat_map(|sample| sample.nodes.keys()).collect();
        let ends = samples.iter().skip(1).map(|sample| now_ms().saturating_sub(sample.at.elapsed().as_millis() as u64));
        json!({
            "at_ms": ends.collect::<Vec<_>>(),
            "nodes": nodes.into_iter().map(|node| series(samples, node)).collect::<Vec<_>>(),
        })
    }
}

fn series(samples: &[Sample], node: &Node) -> Value {
    // A counter that has fallen belongs to a new process.
    let rates = |counter: fn(&Usage) -> Option<u64>, unit: f64| -> Vec<Option<f64>> {
        let rate = |pair: &[Sample]| {
            let growth = counter(pair[1].nodes.get(node)?)?.checked_sub(counter(pair[0].nodes.get(node)?)?)?;
            Some(growth as f64 / unit / (pair[1].at - pair[0].at).as_secs_f64())
        };
        samples.windows(2).map(rate).collect()
    };
    let resident: Vec<Option<u64>> =
        samples.iter().skip(1).map(|sample| sample.nodes.get(node)?.resident_bytes).collect();
    let cores = rates(|usage| usage.cpu_ms, 1e3);
    let mut all =
        json!({"role": node.role, "id": node.id, "url": node.url, "resident_bytes": resident, "cpu_cores": cores});
    if node.role == survey::SCHEDULER {
        let ended = rates(|usage| Some(usage.statements?.ended), 1.0);
        let failed = rates(|usage| Some(usage.statements?.failed), 1.0);
        let millis = rates(|usage| Some(usage.statements?.elapsed_micros), 1e3);
        let means =
            millis.into_iter().zip(&ended).map(|(millis, ended)| Some(millis? / ended.filter(|rate| *rate > 0.0)?));
        all["mean_statement_ms"] = json!(means.collect::<Vec<_>>());
        all["statements_per_second"] = json!(ended);
        all["failures_per_second"] = json!(failed);
    }
    all
}

#[cfg(test)]
mod tests {
    use ancho_core::usage::StatementTotals;

    use super::*;

    #[test]
    fn counters_become_rates_with_gaps_for_restarts_and_the_history_is_bounded() {
        let (history, start) = (History::default(), Instant::now());
        let node = Node { role: survey::SCHEDULER, url: "a".into(), id: "1".into() };
        for (number, ended) in (0_u32..).zip([0_u64, 30, 30, 15]) {
            let statements = Some(StatementTotals { ended, failed: 0, elapsed_micros: ended * 4000 });
            let nodes = BTreeMap::from([(node.clone(), Usage { statements, ..Usage::default() })]);
            history.add(Sample { at: start + INTERVAL * number, nodes });
        }
        let answer = history.to_json();
        assert_eq!(answer["nodes"][0]["statements_per_second"], json!([2.0, 0.0, null]));
        assert_eq!(answer["nodes"][0]["mean_statement_ms"], json!([4.0, null, null]));
        for _ in 0..MAX_SAMPLES {
            history.add(Sample { at: start, nodes: BTreeMap::new() });
        }
        assert_eq!(history.to_json()["nodes"], json!([]));
    }
}
