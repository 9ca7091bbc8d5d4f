//! When a token or credential is renewed, and how long it outlasts a failed renewal. Times are milliseconds since 1970.
use ancho_core::error::{Error, Result};

/// Assumed if the catalog does not tell. No session of AWS is shorter.
const DEFAULT_LIFETIME_MS: u64 = 15 * 60_000;
const MIN_RENEWAL_MS: u64 = 1000;
/// With less time left, it could expire on the way to the server.
const MARGIN_MS: u64 = 10_000;

pub(super) struct Expiring<T> {
    value: T,
    renewal: u64,
    expiry: u64,
}

impl<T: Clone> Expiring<T> {
    pub(super) fn new(value: T, expiry: Option<u64>, now: u64) -> Self {
        let expiry = expiry.unwrap_or(now + DEFAULT_LIFETIME_MS);
        Self { value, renewal: halfway(now, expiry), expiry }
    }

    /// `None` if it is due for renewal.
    pub(super) fn fresh(&self, now: u64) -> Option<T> {
        (now < self.renewal).then(|| self.value.clone())
    }

    /// The value to go on with after a renewal failed. A denial takes effect at once, since access may be revoked.
    pub(super) fn despite(&mut self, error: Error, now: u64) -> Result<T> {
        if !error.kind.retryable() || now + MARGIN_MS > self.expiry {
            return Err(error);
        }
        tracing::warn!(%error, "a catalog's credential was not renewed; the current one stays in use");
        self.renewal = halfway(now, self.expiry);
        Ok(self.value.clone())
    }
}

/// That leaves time for retries and for clocks that differ.
fn halfway(now: u64, expiry: u64) -> u64 {
    now + (expiry.saturating_sub(now) / 2).max(MIN_RENEWAL_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_outlasts_an_outage_until_it_expires_but_not_a_denial() {
        let mut kept = Expiring::new('a', Some(100_000), 0);
        assert_eq!((kept.fresh(49_999), kept.fresh(50_000)), (Some('a'), None));
        assert_eq!(kept.despite(Error::invalid("denied"), 60_000).ok(), None);
        assert_eq!(kept.despite(Error::unavailable("down"), 60_000).ok(), Some('a'));
        assert_eq!((kept.fresh(79_999), kept.fresh(80_000)), (Some('a'), None));
        assert_eq!(kept.despite(Error::unavailable("down"), 95_000).ok(), None);
    }
}
