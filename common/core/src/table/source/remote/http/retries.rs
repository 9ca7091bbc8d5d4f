//! When a request that failed transiently is sent again.
use std::time::Duration;

const FIRST_DELAY: Duration = Duration::from_millis(100);
const LONGEST_DELAY: Duration = Duration::from_secs(10);

/// How delays grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backoff {
    Fibonacci,
    Linear,
    Exponential,
}

impl Backoff {
    pub(super) fn named(name: &str) -> Result<Self, String> {
        match name {
            "fibonacci" => Ok(Self::Fibonacci),
            "linear" => Ok(Self::Linear),
            "exponential" => Ok(Self::Exponential),
            _ => Err("write `fibonacci`, `linear` or `exponential`".to_owned()),
        }
    }
}

/// The retries of one request.
#[derive(Debug, Clone, Copy)]
pub struct Retries {
    pub(super) max: usize,
    pub(super) backoff: Backoff,
    pub(super) max_duration: Option<Duration>,
    pub(super) jitter: f64,
}

impl Default for Retries {
    fn default() -> Self {
        Self { max: 3, backoff: Backoff::Fibonacci, max_duration: None, jitter: 0.3 }
    }
}

impl Retries {
    /// Up to `max` retries within `max_duration`, with delays that double.
    #[must_use]
    pub fn exponential(max: usize, max_duration: Duration) -> Self {
        Self { max, backoff: Backoff::Exponential, max_duration: Some(max_duration), ..Self::default() }
    }

    /// The delay before the next try, after `retries` retries and `elapsed`; `None` to give up. `asked` is the server's
    /// `Retry-After`, and `random` is from 0 to 1.
    #[must_use]
    pub fn delay(&self, retries: usize, elapsed: Duration, asked: Duration, random: f64) -> Option<Duration> {
        let step = retries.min(100) as u32;
        let factor = match self.backoff {
            Backoff::Fibonacci => (0..step).fold((1_u32, 1_u32), |(a, b), _| (b, a.saturating_add(b))).0,
            Backoff::Linear => step + 1,
            Backoff::Exponential => 2_u32.saturating_pow(step),
        };
        let delay = FIRST_DELAY.saturating_mul(factor).min(LONGEST_DELAY);
        let delay = delay.mul_f64(1.0 + self.jitter * (2.0 * random - 1.0)).max(asked);
        let goes_on =
            retries < self.max && asked <= LONGEST_DELAY && self.max_duration.is_none_or(|max| elapsed + delay <= max);
        goes_on.then_some(delay)
    }
}
