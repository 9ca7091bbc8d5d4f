//! Limits failed logins for each user at an address, and more loosely for each address.
//!
//! There is no limit for a user alone, since anyone could then lock that user out.
use std::{
    collections::HashMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::state::MAX_USER_NAME_BYTES;
use parking_lot::Mutex;

/// The time in which a bucket forgets all its failures.
const WINDOW: Duration = Duration::from_secs(60);
/// An address may fail so many times as often as one user there.
const ADDRESS_FACTOR: u32 = 10;
const MAX_BUCKETS: usize = 20_000;

/// A user at an address, or the whole address.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Client {
    address: IpAddr,
    user: Option<String>,
}

impl Client {
    pub(super) fn new(peer: Option<SocketAddr>, user: &str) -> Self {
        let address = match peer.map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |peer| peer.ip().to_canonical()) {
            // One host has a whole /64 network.
            IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64))),
            address => address,
        };
        Self { address, user: Some(user.chars().take(MAX_USER_NAME_BYTES).collect()) }
    }

    /// All tokens and API keys from an address. No user has a colon in their name.
    pub(super) fn of_bearer(peer: Option<SocketAddr>) -> Self {
        Self::new(peer, ":bearer")
    }

    fn whole_address(&self) -> Self {
        Self { address: self.address, user: None }
    }
}

/// An attempt that is not looked at.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Blocked {
    pub(super) wait: Duration,
    /// The attempt before it was not blocked.
    pub(super) is_first: bool,
}

/// A leaky bucket.
#[derive(Default)]
struct Bucket {
    /// When it has forgotten all failures. Each moves this on by a step.
    empty_at: Duration,
    is_blocking: bool,
    /// The user has logged in from this address, so the failures of others there do not count for them.
    has_logged_in: bool,
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Bucket {
    fn check(&mut self, step: Duration, now: Duration) -> Result<(), Blocked> {
        let wait = (self.empty_at + step).saturating_sub(now + WINDOW);
        let was_blocking = std::mem::replace(&mut self.is_blocking, !wait.is_zero());
        if wait.is_zero() { Ok(()) } else { Err(Blocked { wait, is_first: !was_blocking }) }
    }

    fn add(&mut self, step: Duration, now: Duration) {
        self.empty_at = self.empty_at.max(now) + step;
    }
}

/// The failed logins at one scheduler.
pub(super) struct Throttle {
    step: Duration,
    started: Instant,
    buckets: Mutex<HashMap<Client, Bucket>>,
}

impl Throttle {
    pub(super) fn new(failures_per_minute: u16) -> Self {
        Self {
            step: WINDOW / u32::from(failures_per_minute.max(1)),
            started: Instant::now(),
            buckets: Mutex::default(),
        }
    }

    /// The lock that orders the attempts of a client.
    pub(super) fn turn(&self, client: &Client) -> Arc<tokio::sync::Mutex<()>> {
        let mut buckets = self.buckets.lock();
        make_room(&mut buckets, self.started.elapsed());
        Arc::clone(&buckets.entry(client.clone()).or_default().turn)
    }

    /// Counts a failure, unless the client is at its limit.
    pub(super) fn count_failure(&self, client: &Client) -> Result<(), Blocked> {
        self.count_failure_at(client, self.started.elapsed())
    }

    fn count_failure_at(&self, client: &Client, now: Duration) -> Result<(), Blocked> {
        let mut buckets = self.buckets.lock();
        make_room(&mut buckets, now);
        let own = buckets.entry(client.clone()).or_default();
        own.check(self.step, now)?;
        if !own.has_logged_in {
            let shared = buckets.entry(client.whole_address()).or_default();
            shared.check(self.step / ADDRESS_FACTOR, now)?;
            shared.add(self.step / ADDRESS_FACTOR, now);
        }
        buckets.entry(client.clone()).or_default().add(self.step, now);
        Ok(())
    }

    /// Takes back the failure that was counted in advance. True for the user's first login from this address.
    pub(super) fn succeeded(&self, client: &Client) -> bool {
        let mut buckets = self.buckets.lock();
        let own = buckets.entry(client.clone()).or_default();
        own.empty_at = own.empty_at.saturating_sub(self.step);
        let is_first = !std::mem::replace(&mut own.has_logged_in, true);
        if is_first && let Some(shared) = buckets.get_mut(&client.whole_address()) {
            shared.empty_at = shared.empty_at.saturating_sub(self.step / ADDRESS_FACTOR);
        }
        is_first
    }
}

/// If the map is full, forgets the half with the fewest failures, so that flooding it frees no blocked client.
fn make_room(buckets: &mut HashMap<Client, Bucket>, now: Duration) {
    if buckets.len() < MAX_BUCKETS {
        return;
    }
    let mut all: Vec<(Client, Bucket)> = buckets.drain().collect();
    all.sort_unstable_by_key(|(_, bucket)| (bucket.empty_at.max(now), bucket.has_logged_in));
    buckets.extend(all.into_iter().skip(MAX_BUCKETS / 2));
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1000);

    fn client(host: u8, user: &str) -> Client {
        Client::new(Some(SocketAddr::from(([127, 0, 0, host], 1))), user)
    }

    #[test]
    fn a_client_is_blocked_alone_and_for_a_while() {
        let throttle = Throttle::new(3);
        let fail = |client: Client, now| throttle.count_failure_at(&client, now);
        (0..3).for_each(|_| fail(client(1, "ann"), NOW).unwrap());
        let wait = Duration::from_secs(20);
        assert_eq!(fail(client(1, "ann"), NOW), Err(Blocked { wait, is_first: true }));
        assert_eq!(fail(client(1, "ann"), NOW), Err(Blocked { wait, is_first: false }));
        assert_eq!((fail(client(2, "ann"), NOW), fail(client(1, "bob"), NOW)), (Ok(()), Ok(())));
        assert_eq!(fail(client(1, "ann"), NOW + wait), Ok(()));
        assert!(fail(client(1, "ann"), NOW + wait).is_err());
    }

    #[test]
    fn trying_many_names_blocks_the_address_but_not_its_known_users() {
        let throttle = Throttle::new(3);
        for attempt in 0..100 {
            throttle.count_failure_at(&client(1, "ann"), NOW).unwrap();
            assert_eq!(throttle.succeeded(&client(1, "ann")), attempt == 0);
        }
        let names = 0..3 * MAX_BUCKETS;
        let tried = names.filter(|name| throttle.count_failure_at(&client(1, &name.to_string()), NOW).is_ok()).count();
        assert_eq!(tried, 30);
        assert!(throttle.buckets.lock().len() <= MAX_BUCKETS);
        assert_eq!(throttle.count_failure_at(&client(1, "ann"), NOW), Ok(()));
    }
}
