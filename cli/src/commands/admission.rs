//! The flags of `ancho scheduler` that limit statements.
use std::time::Duration;

use ancho_scheduler::SchedulerOptions;

use crate::values::duration;

#[derive(Debug, clap::Args)]
pub struct AdmissionArgs {
    /// Longest time for a statement, queueing and reading its result included, unless the session sets statement_timeout; none by default
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    statement_timeout: Option<Duration>,
    /// Statements that run at a time on this scheduler, plus a quarter as many short ones; 0 for no limit; by default two for each core of the executors, and at least 32
    #[arg(long, value_name = "N")]
    max_concurrent_statements: Option<usize>,
    /// Statements of one workload class that may wait to run; further ones are refused
    #[arg(long, value_name = "N", default_value_t = 512)]
    max_queued_statements: usize,
    /// Longest time that a statement waits to run before it is refused
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration)]
    queue_timeout: Duration,
}

impl AdmissionArgs {
    pub fn apply(&self, options: &mut SchedulerOptions) {
        options.statement_timeout = self.statement_timeout.unwrap_or_default();
        options.admission.max_concurrent = self.max_concurrent_statements.unwrap_or(options.admission.max_concurrent);
        options.admission.follows_cores = self.max_concurrent_statements.is_none();
        options.admission.max_queued = self.max_queued_statements;
        options.admission.queue_timeout = self.queue_timeout;
    }
}

/// As in `SET statement_timeout`, 0 means none.
fn timeout(text: &str) -> Result<Duration, String> {
    if text == "0" { Ok(Duration::ZERO) } else { duration(text) }
}
