//! What a connection to the PostgreSQL port is doing, for `pg_stat_activity`.
use ancho_core::clock::now_ms;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// From the first message of a request to its answer.
    Active,
    Idle,
    InTransaction,
    InFailedTransaction,
}

/// Times are milliseconds since the epoch.
#[derive(Debug, Clone, Copy)]
pub struct Activity {
    pub phase: Phase,
    pub since_ms: u64,
    pub connected_ms: u64,
    pub transaction_ms: Option<u64>,
    /// The last statement and its start, if the connection ran it without the scheduler, as it does `BEGIN`.
    pub control: Option<(&'static str, u64)>,
}

impl Activity {
    pub(super) fn new() -> Self {
        let now = now_ms();
        Self { phase: Phase::Idle, since_ms: now, connected_ms: now, transaction_ms: None, control: None }
    }

    pub(crate) fn enter(&mut self, phase: Phase) {
        let (now, is_open) = (now_ms(), matches!(phase, Phase::Active | Phase::InTransaction));
        self.transaction_ms = self.transaction_ms.or(Some(now)).filter(|_| is_open);
        (self.phase, self.since_ms) = (phase, now);
    }
}
