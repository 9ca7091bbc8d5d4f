//! The memory and CPU time of a node's process, as the node reports them.
use std::fs;

use serde::{Deserialize, Serialize};

use super::{
    machine,
    node_calls::{NodeCalls, encode},
};

/// The node call that executors and schedulers answer with a [`Usage`].
pub const USAGE_CALL: &str = "Usage";
/// The unit of the times in `/proc`.
const TICK_MS: u64 = 10;

/// Counters start with the process. What the system does not report is `None`.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Usage {
    pub resident_bytes: Option<u64>,
    /// Its `--memory`.
    pub budget_bytes: u64,
    pub cpu_ms: Option<u64>,
    /// Only of a scheduler.
    pub statements: Option<StatementTotals>,
}

/// The statements that have ended.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct StatementTotals {
    pub ended: u64,
    pub failed: u64,
    pub elapsed_micros: u64,
}

/// Answers [`USAGE_CALL`].
pub fn serve(
    calls: &NodeCalls,
    budget_bytes: fn() -> u64,
    statements: impl Fn() -> Option<StatementTotals> + Send + Sync + 'static,
) {
    calls.serve(USAGE_CALL, move |_| {
        let usage = Usage {
            resident_bytes: machine::resident_bytes(),
            budget_bytes: budget_bytes(),
            cpu_ms: cpu_ms(),
            statements: statements(),
        };
        Box::pin(std::future::ready(encode(&usage)))
    });
}

fn cpu_ms() -> Option<u64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // User and system time are the 12th and 13th fields after the program's name, which may have spaces.
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    times.map(|ticks| ticks.parse::<u64>().ok().map(|ticks| ticks * TICK_MS)).sum()
}
