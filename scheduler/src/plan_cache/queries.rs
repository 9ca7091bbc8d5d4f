//! Plans of the queries that ran last, by their text, parameters and scope.
use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::state::ClusterState;
use ancho_planner::{catalog::scope::Scope, reuse::ReusablePlan};
use arrow::{datatypes::SchemaRef, record_batch::RecordBatch};
use parking_lot::Mutex;

use super::{MAX_AGE, MAX_SQL_BYTES};

/// Beyond either limit the least recently used queries are evicted.
const MAX_QUERIES: usize = 256;
const MAX_BYTES: usize = 64 << 20;
/// Queries with larger parameters are not kept.
const MAX_PARAMETER_BYTES: usize = 64 << 10;
/// A plan holds on to the statistics that it was made with, so an unused one is let go.
const MAX_IDLE: Duration = Duration::from_secs(600);

/// A query with its parameters bound.
#[derive(Debug)]
pub(crate) struct CachedQuery {
    pub(crate) plan: ReusablePlan,
    /// Whom it was planned for.
    pub(crate) scope: Scope,
    /// Its columns.
    pub(crate) schema: SchemaRef,
    /// The types that it wants for its parameters, if it was prepared.
    pub(crate) wanted: Option<SchemaRef>,
    /// The notices from parsing it.
    pub(crate) notices: Vec<String>,
}

impl CachedQuery {
    /// Whether planning its text on `state` would give the same plan.
    pub(crate) fn is_valid_on(&self, state: &ClusterState) -> bool {
        self.plan.is_valid_on(state) && !self.plan.named().iter().any(|name| self.scope.shadows(state, name))
    }
}

struct Entry {
    sql: String,
    parameters: Option<RecordBatch>,
    key_bytes: usize,
    made: Instant,
    used: Instant,
    query: Arc<CachedQuery>,
}

impl Entry {
    fn is_of(&self, sql: &str, parameters: Option<&RecordBatch>, scope: &Scope) -> bool {
        self.sql == sql && self.parameters.as_ref() == parameters && self.query.scope == *scope
    }

    fn has_expired(&self, now: Instant) -> bool {
        // Column types can depend on folded constants, and so on the time.
        now > self.used + MAX_IDLE || (self.query.plan.reads_clock() && now > self.made + MAX_AGE)
    }

    fn bytes(&self) -> usize {
        self.key_bytes + self.query.plan.bytes()
    }
}

/// Shared by all connections of a scheduler.
#[derive(Default)]
pub(crate) struct QueryCache {
    /// The least recently used first.
    entries: Mutex<VecDeque<Entry>>,
}

impl std::fmt::Debug for QueryCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueryCache").field("kept", &self.entries.lock().len()).finish()
    }
}

impl QueryCache {
    /// The query, if it is known. The caller checks that its plan is valid on the state at hand.
    pub(crate) fn get(
        &self,
        sql: &str,
        parameters: Option<&RecordBatch>,
        scope: &Scope,
        now: Instant,
    ) -> Option<Arc<CachedQuery>> {
        let mut entries = self.entries.lock();
        // Here too, since plans grow when they first run.
        evict(&mut entries, now);
        let found = entries.iter().rposition(|entry| entry.is_of(sql, parameters, scope))?;
        let entry = Entry { used: now, ..entries.remove(found)? };
        let query = Arc::clone(&entry.query);
        entries.push_back(entry);
        Some(query)
    }

    /// Whether a query is small enough to be kept.
    pub(crate) fn admits(sql: &str, parameters: Option<&RecordBatch>) -> bool {
        sql.len() <= MAX_SQL_BYTES && parameters.is_none_or(|row| row.get_array_memory_size() <= MAX_PARAMETER_BYTES)
    }

    /// Keeps a query that was planned on `state`, and drops those whose tables have changed.
    pub(crate) fn put(
        &self,
        (sql, parameters): (&str, Option<&RecordBatch>),
        query: Arc<CachedQuery>,
        state: &ClusterState,
        now: Instant,
    ) {
        let key_bytes = sql.len() + parameters.map_or(0, RecordBatch::get_array_memory_size);
        let mut entries = self.entries.lock();
        entries.retain(|entry| !entry.is_of(sql, parameters, &query.scope) && !entry.query.plan.is_outdated_by(state));
        let (sql, parameters) = (sql.to_owned(), parameters.cloned());
        entries.push_back(Entry { sql, parameters, key_bytes, made: now, used: now, query });
        evict(&mut entries, now);
    }
}

fn evict(entries: &mut VecDeque<Entry>, now: Instant) {
    entries.retain(|entry| !entry.has_expired(now));
    let mut bytes: usize = entries.iter().map(Entry::bytes).sum();
    while (bytes > MAX_BYTES || entries.len() > MAX_QUERIES)
        && let Some(oldest) = entries.pop_front()
    {
        bytes = bytes.saturating_sub(oldest.bytes());
    }
}

#[cfg(test)]
mod tests {
    use ancho_sql::{parse::parse_query, passes::of_query};
    use arrow::{array::Int64Array, datatypes::Schema};
    use datafusion::prelude::SessionContext;

    use super::*;

    async fn query(sql: &str) -> Arc<CachedQuery> {
        let session = SessionContext::new().state();
        let statement = of_query(parse_query(sql).unwrap()).unwrap();
        let plan = session.create_logical_plan(sql).await.unwrap();
        let plan = ReusablePlan::of(&session, &ClusterState::default(), &statement, &plan).unwrap();
        Arc::new(CachedQuery {
            plan,
            scope: Scope::default(),
            schema: Arc::new(Schema::empty()),
            wanted: None,
            notices: Vec::new(),
        })
    }

    fn row(values: impl IntoIterator<Item = i64>) -> RecordBatch {
        RecordBatch::try_from_iter([("1", Arc::new(Int64Array::from_iter_values(values)) as _)]).unwrap()
    }

    #[tokio::test]
    async fn a_query_is_found_by_its_text_and_parameters_until_it_expires() {
        let (cache, state, now) = (QueryCache::default(), ClusterState::default(), Instant::now());
        cache.put(("a", Some(&row([1]))), query("SELECT 1").await, &state, now);
        cache.put(("b", None), query("SELECT now()").await, &state, now);
        assert!(
            cache.get("a", None, &Scope::default(), now).is_none()
                && cache.get("a", Some(&row([2])), &Scope::default(), now).is_none()
        );
        assert!(cache.get("b", None, &Scope::default(), now + MAX_AGE).is_some());
        assert!(cache.get("b", None, &Scope::default(), now + 2 * MAX_AGE).is_none());
        let other = Scope { time_zone: Some("Asia/Tokyo".into()), ..Scope::default() };
        assert!(cache.get("a", Some(&row([1])), &other, now).is_none());
        for turn in 1..=2 {
            assert!(cache.get("a", Some(&row([1])), &Scope::default(), now + turn * MAX_IDLE).is_some());
        }
        assert!(cache.get("a", Some(&row([1])), &Scope::default(), now + 4 * MAX_IDLE).is_none());
    }

    #[tokio::test]
    async fn the_least_recently_used_query_is_evicted() {
        let (cache, state, now) = (QueryCache::default(), ClusterState::default(), Instant::now());
        let one = query("SELECT 1").await;
        for n in 0..=MAX_QUERIES {
            cache.put((&n.to_string(), None), Arc::clone(&one), &state, now);
            assert!(cache.get("0", None, &Scope::default(), now).is_some());
        }
        assert!(
            cache.get("1", None, &Scope::default(), now).is_none()
                && cache.get("2", None, &Scope::default(), now).is_some()
        );
    }

    #[test]
    fn large_texts_and_parameters_are_not_admitted() {
        assert!(QueryCache::admits("a", Some(&row([1]))));
        assert!(!QueryCache::admits("a", Some(&row(0..10_000))));
        assert!(!QueryCache::admits(&"a".repeat(MAX_SQL_BYTES + 1), None));
    }
}
