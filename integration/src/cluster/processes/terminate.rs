//! Stops nodes in steps, so that a test can work while one drains.
use std::process::ExitStatus;

use anyhow::{Context, ensure};
use nix::sys::signal::Signal;

use super::{Node, Processes, STOP_LIMIT, tail};

impl Node {
    async fn exit_status(&mut self) -> anyhow::Result<ExitStatus> {
        let deadline = tokio::time::Instant::now() + STOP_LIMIT;
        loop {
            let child = self.child.as_mut().with_context(|| format!("{} does not run", self.name))?;
            if let Some(status) = child.try_wait()? {
                self.child = None;
                return Ok(status);
            }
            ensure!(tokio::time::Instant::now() < deadline, "{} does not end:\n{}", self.name, tail(&self.log));
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    }
}

impl Processes {
    /// Sends SIGTERM to a scheduler (from 0) without waiting.
    ///
    /// # Errors
    /// It does not run.
    pub fn terminate_scheduler(&self, scheduler: usize) -> anyhow::Result<()> {
        self.schedulers[scheduler].node.signal(Signal::SIGTERM)
    }

    /// Sends SIGTERM to an executor (from 0) without waiting.
    ///
    /// # Errors
    /// It does not run.
    pub fn terminate_executor(&self, executor: usize) -> anyhow::Result<()> {
        self.executors[executor].signal(Signal::SIGTERM)
    }

    /// Waits until a scheduler (from 0) has exited.
    ///
    /// # Errors
    /// It was not running, or does not exit in time.
    pub async fn scheduler_exit(&mut self, scheduler: usize) -> anyhow::Result<ExitStatus> {
        self.schedulers[scheduler].node.exit_status().await
    }

    /// Waits until an executor (from 0) has exited.
    ///
    /// # Errors
    /// It was not running, or does not exit in time.
    pub async fn executor_exit(&mut self, executor: usize) -> anyhow::Result<ExitStatus> {
        self.executors[executor].exit_status().await
    }

    /// Whether a scheduler (from 0) says by HTTP that it is ready.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn scheduler_is_ready(&self, scheduler: usize) -> anyhow::Result<bool> {
        Ok(self.readiness(scheduler).await?.0 == 200)
    }
}
