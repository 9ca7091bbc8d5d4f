//! The pauses between the tries of one request.
use std::time::Duration;

use ancho_core::{
    clock::now_ms,
    error::{Error, ErrorKind, Result},
    source::remote::http::Retries,
};
use chrono::DateTime;
use reqwest::header::{HeaderMap, RETRY_AFTER};
use tokio::time::{Instant, sleep};

pub(crate) struct Failure {
    error: Error,
    retry_after: Duration,
}

impl Failure {
    /// Of a response with these headers.
    pub(crate) fn new(error: Error, headers: &HeaderMap) -> Self {
        let asked = headers.get(RETRY_AFTER).and_then(|value| retry_after(value.to_str().ok()?, now_ms()));
        Self { error, retry_after: asked.unwrap_or_default() }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { error, retry_after: Duration::ZERO }
    }
}

pub(crate) struct Tries {
    retries: Retries,
    started: Instant,
    repeated: usize,
}

impl Tries {
    pub(crate) fn new(retries: Retries) -> Self {
        Self { retries, started: Instant::now(), repeated: 0 }
    }

    /// Waits until the next try, or returns the error if there is none.
    pub(crate) async fn pause(&mut self, failure: Failure) -> Result<()> {
        let Failure { error, retry_after } = failure;
        let delay = self.retries.delay(self.repeated, self.started.elapsed(), retry_after, rand::random());
        let Some(delay) = delay.filter(|_| error.kind == ErrorKind::Unavailable) else { return Err(error) };
        sleep(delay).await;
        self.repeated += 1;
        Ok(())
    }
}

/// The header has seconds, or a date.
fn retry_after(text: &str, now: u64) -> Option<Duration> {
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let due = u64::try_from(DateTime::parse_from_rfc2822(text).ok()?.timestamp_millis()).ok()?;
    Some(Duration::from_millis(due.saturating_sub(now)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_has_seconds_or_a_date() {
        let seconds = |text: &str| retry_after(text, 5000).map(|delay| delay.as_secs());
        assert_eq!(seconds("2"), Some(2));
        assert_eq!(seconds("Thu, 01 Jan 1970 00:00:08 GMT"), Some(3));
        assert_eq!(seconds("Thu, 01 Jan 1970 00:00:01 GMT"), Some(0));
        assert_eq!(seconds("soon"), None);
    }
}
