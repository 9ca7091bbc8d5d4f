//! The plan cache: look-ups, inserts and the plans of queries, by statement, scope, dialect and reader.
//!
//! An entry may be used on every state on which its [`Basis`] holds. It has no rows and grants no privilege.
use std::{
    any::{Any, TypeId},
    fmt,
    hash::{Hash, Hasher},
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::state::ClusterState;
use ancho_core::{dialect::SqlDialect, identity::Role};
use ancho_frontend::request::{Principal, RequestContext};
use ancho_planner::{catalog::scope::Scope, reuse::basis::Basis};
use arrow::{array::RecordBatch, util::display::array_value_to_string};
use moka::{Expiry, policy::EvictionPolicy, sync::Cache};

/// Beyond this size the least recently used entries are evicted.
const CAPACITY: u64 = 128 << 20;
/// The least that an entry counts, which bounds their number.
const MIN_BYTES: usize = 128 << 10;
/// What the plan of an announced query counts: it may hold a system table.
pub(crate) const ANNOUNCED_BYTES: usize = 512 << 10;
/// Longer statements are not cached: the plan of a long list of values takes many times the list's size.
const MAX_SQL_BYTES: usize = 32 << 10;
const MAX_PARAMETER_BYTES: usize = 64 << 10;
/// A plan keeps the metadata that it was made with in memory, so an unused one is dropped.
pub(crate) const MAX_IDLE: Duration = Duration::from_secs(600);
/// Longest time between the call that announces a query and the one that runs it.
pub(crate) const BETWEEN_CALLS: Duration = Duration::from_secs(10);

#[derive(Clone, PartialEq)]
pub(crate) struct Key {
    scope: Scope,
    dialect: SqlDialect,
    /// The statement's shape, or its text if the plan depends on its literals.
    text: String,
    /// The parameters, if the plan depends on them.
    values: Option<RecordBatch>,
    /// Set once the cluster has row policies or column grants.
    reader: Option<Box<Reader>>,
}

/// What decides the rules of a protected table, besides the scope's user and the state.
#[derive(Clone, PartialEq, Hash)]
struct Reader {
    session_user: String,
    /// The ID has the roles that a JWT claims.
    login: Option<(String, Option<Role>)>,
    row_security: bool,
    /// Those that policies read. The plan has their values as literals.
    settings: Vec<(String, Option<String>)>,
}

impl Key {
    /// Adds what decides the rules of protected tables for a request.
    pub(crate) fn read_by(self, request: &RequestContext, state: &ClusterState) -> Self {
        let settings = &request.settings;
        let reader = state.has_protection().then(|| {
            Box::new(Reader {
                session_user: request.session_user().to_owned(),
                login: if let Principal::User(user) = &request.principal {
                    Some((user.id.clone(), user.role))
                } else {
                    None
                },
                row_security: settings.row_security(),
                settings: state.policy_settings().iter().map(|name| (name.clone(), settings.get(name).ok())).collect(),
            })
        });
        Self { reader, ..self }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.text.len() + self.values.as_ref().map_or(0, RecordBatch::get_array_memory_size)
    }

    /// `None` if the statement is too large to be cached.
    pub(crate) fn of(scope: Scope, dialect: SqlDialect, text: &str, values: Option<&RecordBatch>) -> Option<Self> {
        let is_small = |row: &RecordBatch| row.num_rows() == 1 && row.get_array_memory_size() <= MAX_PARAMETER_BYTES;
        (text.len() <= MAX_SQL_BYTES && values.is_none_or(is_small)).then(|| Self {
            scope,
            dialect,
            text: text.to_owned(),
            values: values.cloned(),
            reader: None,
        })
    }
}

// Arrow compares floats by their bits.
impl Eq for Key {}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.scope.user, &self.scope.temporary, &self.text, &self.reader).hash(state);
        for column in self.values.iter().flat_map(RecordBatch::columns) {
            array_value_to_string(column, 0).ok().hash(state);
        }
    }
}

/// A statement has at most one entry for each type of plan.
pub(crate) struct Entry<T> {
    pub(crate) basis: Arc<Basis>,
    /// From parsing the statement.
    pub(crate) notices: Vec<String>,
    pub(crate) plan: T,
}

#[derive(Clone)]
struct Stored {
    entry: Arc<dyn Any + Send + Sync>,
    bytes: u32,
    lifetime: Option<Duration>,
}

struct Lifetimes;

impl<K> Expiry<K, Stored> for Lifetimes {
    fn expire_after_create(&self, _: &K, stored: &Stored, _: Instant) -> Option<Duration> {
        stored.lifetime
    }

    fn expire_after_update(&self, _: &K, stored: &Stored, _: Instant, _: Option<Duration>) -> Option<Duration> {
        stored.lifetime
    }
}

/// Shared by all connections of a scheduler.
#[derive(Clone)]
pub(crate) struct PlanCache(Cache<(TypeId, Key), Stored>);

impl Default for PlanCache {
    fn default() -> Self {
        let cache = Cache::builder().max_capacity(CAPACITY).weigher(|_, stored: &Stored| stored.bytes);
        Self(cache.eviction_policy(EvictionPolicy::lru()).time_to_idle(MAX_IDLE).expire_after(Lifetimes).build())
    }
}

impl fmt::Debug for PlanCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PlanCache").finish_non_exhaustive()
    }
}

impl PlanCache {
    /// The caller checks the basis on the state that it reads.
    pub(crate) fn get<T: Any + Send + Sync>(&self, key: Key) -> Option<Arc<Entry<T>>> {
        self.0.get(&(TypeId::of::<T>(), key))?.entry.downcast().ok()
    }

    /// The same, once.
    pub(crate) fn take<T: Any + Send + Sync>(&self, key: Key) -> Option<Arc<Entry<T>>> {
        let key = (TypeId::of::<T>(), key);
        // `remove` alone also returns an expired entry.
        self.0.get(&key).and_then(|_| self.0.remove(&key))?.entry.downcast().ok()
    }

    /// Adds or replaces an entry whose plan has about so many bytes.
    pub(crate) fn put<T: Any + Send + Sync>(
        &self,
        key: Key,
        entry: Arc<Entry<T>>,
        bytes: usize,
        lifetime: Option<Duration>,
    ) {
        let bytes = (bytes + key.bytes()).max(MIN_BYTES).try_into().unwrap_or(u32::MAX);
        self.0.insert((TypeId::of::<T>(), key), Stored { entry, bytes, lifetime });
        self.0.run_pending_tasks();
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{Array, Float64Array, StringArray, TimestampSecondArray};

    use super::*;

    fn key(text: &str) -> Key {
        Key::of(Scope::default(), SqlDialect::Ancho, text, None).unwrap()
    }

    fn bound(value: impl Array + 'static) -> Option<Key> {
        let row = RecordBatch::try_from_iter([("$1", Arc::new(value) as _)]).unwrap();
        Key::of(Scope::default(), SqlDialect::Ancho, "a", Some(&row))
    }

    fn entry(plan: usize) -> Arc<Entry<usize>> {
        Arc::new(Entry { basis: Arc::default(), notices: Vec::new(), plan })
    }

    #[test]
    fn an_entry_is_found_by_its_type_text_scope_and_values() {
        let (cache, instant) = (PlanCache::default(), TimestampSecondArray::from(vec![1]));
        let tokyo = Scope { time_zone: Some("Asia/Tokyo".into()), ..Scope::default() };
        let mut keys = vec![key("a"), key("b"), Key { scope: tokyo, ..key("a") }];
        keys.push(Key { dialect: SqlDialect::PostgreSql, ..key("a") });
        keys.extend([0.0, -0.0, f64::NAN].map(|value| bound(Float64Array::from(vec![value])).unwrap()));
        keys.extend([instant.clone(), instant.with_timezone("+09:00")].map(|value| bound(value).unwrap()));
        keys.extend([None, Some("")].map(|value| bound(StringArray::from(vec![value])).unwrap()));
        for (number, key) in keys.iter().enumerate() {
            cache.put(key.clone(), entry(number), 0, None);
        }
        for (number, key) in keys.into_iter().enumerate() {
            assert!(cache.get::<bool>(key.clone()).is_none());
            assert_eq!(cache.get::<usize>(key).unwrap().plan, number);
        }
    }

    #[test]
    fn the_least_recently_used_entries_are_evicted_by_number_and_size() {
        for (bytes, fitting) in [(0, 1024), (20 << 20, 6)] {
            let cache = PlanCache::default();
            let has = |number: usize| cache.get::<usize>(key(&number.to_string())).is_some();
            for number in 0..=fitting {
                cache.put(key(&number.to_string()), entry(number), bytes, None);
                assert!(has(0));
            }
            assert!(!has(1) && has(2) && has(fitting));
        }
    }

    #[test]
    fn an_entry_has_the_lifetime_that_it_was_last_given() {
        let cache = PlanCache::default();
        for lifetime in [Some(Duration::ZERO), None, Some(Duration::ZERO), Some(MAX_IDLE), Some(Duration::ZERO)] {
            cache.put(key("a"), entry(1), 0, lifetime);
            assert_eq!(cache.get::<usize>(key("a")).is_none(), lifetime == Some(Duration::ZERO));
        }
        assert!(cache.take::<usize>(key("a")).is_none());
    }

    #[test]
    fn large_texts_and_parameters_have_no_key() {
        assert!(bound(StringArray::from(vec!["a".repeat(MAX_PARAMETER_BYTES)])).is_none());
        assert!(Key::of(Scope::default(), SqlDialect::Ancho, &"a".repeat(MAX_SQL_BYTES + 1), None).is_none());
    }
}
