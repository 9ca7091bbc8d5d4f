//! A read-through cache of rows: lifetimes, one fetch for concurrent misses, and eviction of the least recently used.
use std::{collections::HashMap, fmt, panic::AssertUnwindSafe, sync::Arc, time::Instant};

use ancho_core::{
    error::{Error, ErrorKind, Result, panic_text},
    source::remote::http::Request,
    spec::Caching,
};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use futures::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use moka::policy::EvictionPolicy;
use parking_lot::Mutex;

/// What an entry costs besides its key and rows.
const ENTRY_BYTES: usize = 512;

/// The rows of one response.
#[derive(Debug)]
pub(super) struct Rows {
    pub(super) schema: SchemaRef,
    pub(super) batches: Vec<RecordBatch>,
}

impl Rows {
    pub(super) fn bytes(&self) -> usize {
        self.batches.iter().map(RecordBatch::get_array_memory_size).sum()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Key {
    /// Identifies the table and its declaration.
    pub(super) generation: Arc<str>,
    pub(super) request: Request,
}

pub(super) type Fetch = BoxFuture<'static, Result<Rows>>;

type Flight = Shared<BoxFuture<'static, Result<Arc<Rows>>>>;

#[derive(Default)]
struct State {
    flights: HashMap<Key, Flight>,
    /// The latest generation of each dataset, by name.
    generations: HashMap<String, Arc<str>>,
}

/// See the module. Clones share their entries.
#[derive(Clone)]
pub(super) struct Cache {
    /// With the time of each fetch.
    entries: moka::sync::Cache<Key, (Arc<Rows>, Instant)>,
    state: Arc<Mutex<State>>,
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache").finish_non_exhaustive()
    }
}

impl Cache {
    /// Of at most so many bytes.
    pub(super) fn new(capacity: usize) -> Self {
        let entries = moka::sync::Cache::builder().weigher(|key: &Key, (rows, _): &(Arc<Rows>, Instant)| {
            let Request { path, query, body } = &key.request;
            (ENTRY_BYTES + path.len() + query.len() + body.len() + rows.bytes()).try_into().unwrap_or(u32::MAX)
        });
        let entries = entries.max_capacity(capacity as u64).eviction_policy(EvictionPolicy::lru()).build();
        Self { entries, state: Arc::default() }
    }

    /// Frees the entries of the dataset's previous generation, which no query asks for any more.
    pub(super) fn advance(&self, dataset: &str, generation: &Arc<str>) {
        let mut state = self.state.lock();
        let previous = state.generations.insert(dataset.to_owned(), Arc::clone(generation));
        let Some(previous) = previous.filter(|previous| previous != generation) else { return };
        for (key, _) in self.entries.iter().filter(|(key, _)| key.generation == previous) {
            self.entries.invalidate(key.as_ref());
        }
        self.entries.run_pending_tasks();
    }

    /// The rows for a key at the time `now`. `fetch` is run only if they are missing or stale, and no other fetch of the key runs.
    pub(super) async fn get(&self, key: Key, policy: Caching, now: Instant, fetch: Fetch) -> Result<Arc<Rows>> {
        let (known, flight) = {
            let mut state = self.state.lock();
            let known = self.entries.get(&key).map(|(rows, fetched)| (rows, now.saturating_duration_since(fetched)));
            if let Some((rows, _)) = known.as_ref().filter(|(_, age)| *age < policy.ttl) {
                return Ok(Arc::clone(rows));
            }
            let flight = state.flights.entry(key.clone()).or_insert_with(|| self.start(key, now, fetch));
            (known, flight.clone())
        };
        match known {
            Some((rows, age)) if age < policy.ttl.saturating_add(policy.stale_while_revalidate) => Ok(rows),
            Some((rows, _)) if policy.stale_if_error => {
                flight.await.or_else(|error| if is_transient(&error) { Ok(rows) } else { Err(error) })
            }
            _ => flight.await,
        }
    }

    /// A task of its own, since the query that starts it may not wait for it.
    fn start(&self, key: Key, now: Instant, fetch: Fetch) -> Flight {
        let (cache, started) = (self.clone(), Instant::now());
        let task = tokio::spawn(async move {
            let result = match AssertUnwindSafe(fetch).catch_unwind().await {
                Ok(result) => result.map(Arc::new),
                Err(panic) => Err(Error::internal(format!("reading a response: {}", panic_text(&*panic)))),
            };
            cache.finish(key, &result, now + started.elapsed());
            result
        });
        task.map(|ended| ended.unwrap_or_else(|_| Err(Error::unavailable("the scheduler is stopping"))))
            .boxed()
            .shared()
    }

    fn finish(&self, key: Key, result: &Result<Arc<Rows>>, now: Instant) {
        let mut state = self.state.lock();
        state.flights.remove(&key);
        match result {
            Ok(rows) => self.entries.insert(key, (Arc::clone(rows), now)),
            Err(error) if is_transient(error) => {
                tracing::warn!(%error, "a response could not be fetched for the cache")
            }
            // The server no longer has these rows, or no longer allows them.
            Err(_) => self.entries.invalidate(&key),
        }
        self.entries.run_pending_tasks();
    }
}

/// `Conflict` is a file that changed while it was read.
fn is_transient(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Conflict)
}

#[cfg(test)]
mod tests {
    use std::{future::ready, time::Duration};

    use arrow::datatypes::Schema;
    use tokio::sync::oneshot;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const POLICY: Caching = Caching { ttl: HOUR, stale_while_revalidate: Duration::ZERO, stale_if_error: false };

    fn key(path: &str) -> Key {
        Key { generation: "1".into(), request: Request { path: path.to_owned(), ..Request::default() } }
    }

    /// The number of batches tells responses apart.
    fn rows(version: usize) -> Rows {
        let schema = Arc::new(Schema::empty());
        Rows { batches: vec![RecordBatch::new_empty(Arc::clone(&schema)); version], schema }
    }

    async fn get(cache: &Cache, path: &str, policy: Caching, now: Instant, answer: Result<usize>) -> Result<usize> {
        Ok(cache.get(key(path), policy, now, ready(answer.map(rows)).boxed()).await?.batches.len())
    }

    #[tokio::test]
    async fn rows_are_fresh_then_stale_then_expired() {
        let (cache, now) = (Cache::new(1 << 20), Instant::now());
        let policy = Caching { stale_while_revalidate: 2 * HOUR, ..POLICY };
        assert_eq!(get(&cache, "/", policy, now, Ok(1)).await, Ok(1));
        assert_eq!(get(&cache, "/", policy, now + HOUR / 2, Ok(2)).await, Ok(1));
        assert_eq!(get(&cache, "/", policy, now + 2 * HOUR, Ok(3)).await, Ok(1));
        // Without a stale period, this waits for the revalidation.
        assert_eq!(get(&cache, "/", POLICY, now + 2 * HOUR, Ok(4)).await, Ok(3));
        assert_eq!(get(&cache, "/", policy, now + 6 * HOUR, Ok(5)).await, Ok(5));
    }

    #[tokio::test]
    async fn failures_are_not_cached_and_only_transient_ones_allow_stale_rows() {
        let (cache, now) = (Cache::new(1 << 20), Instant::now());
        let (lenient, later) = (Caching { stale_if_error: true, ..POLICY }, now + 9 * HOUR);
        let (down, gone) = (Err(Error::unavailable("down")), Err(Error::not_found("gone")));
        assert_eq!(get(&cache, "/", lenient, now, down.clone()).await, down);
        assert_eq!(get(&cache, "/", lenient, now, Ok(1)).await, Ok(1));
        assert_eq!(get(&cache, "/", POLICY, later, down.clone()).await, down);
        assert_eq!(get(&cache, "/", lenient, later, down.clone()).await, Ok(1));
        assert_eq!(get(&cache, "/", lenient, later, gone.clone()).await, gone);
        assert_eq!(get(&cache, "/", lenient, later, down.clone()).await, down);
    }

    #[tokio::test]
    async fn concurrent_misses_share_a_fetch_that_outlives_its_query() {
        let (cache, now) = (Cache::new(1 << 20), Instant::now());
        let (answer, answered) = oneshot::channel::<usize>();
        let slow: Fetch = async move { Ok(rows(answered.await.unwrap())) }.boxed();
        assert!(cache.get(key("/"), POLICY, now, slow).now_or_never().is_none());
        let (second, ()) = futures::join!(get(&cache, "/", POLICY, now, Ok(2)), async { answer.send(1).unwrap() });
        assert_eq!(second, Ok(1));
    }

    #[tokio::test]
    async fn the_least_recently_used_rows_and_old_generations_are_dropped() {
        let (cache, now) = (Cache::new(2 * ENTRY_BYTES + 100), Instant::now());
        cache.advance("d", &"1".into());
        for (path, answer, expected) in
            [("/a", 1, 1), ("/b", 2, 2), ("/a", 3, 1), ("/c", 4, 4), ("/a", 5, 1), ("/b", 6, 6)]
        {
            assert_eq!(get(&cache, path, POLICY, now, Ok(answer)).await, Ok(expected), "{path}");
        }
        cache.advance("d", &"2".into());
        assert_eq!(cache.entries.weighted_size(), 0);
    }
}
