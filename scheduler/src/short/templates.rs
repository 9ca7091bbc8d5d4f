//! What is known of the shapes that ran last.
use std::{
    collections::HashMap,
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use super::shape::Shape;

/// Beyond either limit the least recently used shapes are evicted. A template's size follows that of its text.
const MAX_SHAPES: usize = 1024;
const MAX_KEY_BYTES: usize = 1 << 20;
/// A shape may have been declined for a reason that passes, such as a timeout.
const MAX_AGE: Duration = Duration::from_secs(600);

/// Shared by all connections of a scheduler.
pub(crate) struct Templates<T> {
    entries: Mutex<Entries<T>>,
}

struct Entries<T> {
    by_key: HashMap<String, Entry<T>>,
    uses: u64,
}

struct Entry<T> {
    template: Arc<T>,
    made: Instant,
    last_use: u64,
}

impl<T> Default for Templates<T> {
    fn default() -> Self {
        Self { entries: Mutex::new(Entries { by_key: HashMap::new(), uses: 0 }) }
    }
}

impl<T> fmt::Debug for Templates<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Templates").field("kept", &self.entries.lock().by_key.len()).finish()
    }
}

impl<T> Templates<T> {
    /// The caller checks that it holds on the state at hand.
    pub(crate) fn get(&self, shape: &Shape<'_>) -> Option<Arc<T>> {
        let mut entries = self.entries.lock();
        let Entries { by_key, uses } = &mut *entries;
        let entry = by_key.get_mut(&shape.key).filter(|entry| entry.made.elapsed() < MAX_AGE)?;
        *uses += 1;
        entry.last_use = *uses;
        Some(Arc::clone(&entry.template))
    }

    pub(crate) fn put(&self, shape: &Shape<'_>, template: Arc<T>) {
        let mut entries = self.entries.lock();
        let Entries { by_key, uses } = &mut *entries;
        *uses += 1;
        by_key.insert(shape.key.clone(), Entry { template, made: Instant::now(), last_use: *uses });
        while by_key.len() > MAX_SHAPES || by_key.keys().map(String::len).sum::<usize>() > MAX_KEY_BYTES {
            let oldest = by_key.values().map(|entry| entry.last_use).min();
            by_key.retain(|_, entry| Some(entry.last_use) != oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use ancho_planner::catalog::scope::Scope;

    use super::*;

    #[test]
    fn the_least_recently_used_shapes_are_evicted_by_number_and_size() {
        for (width, count) in [(1, MAX_SHAPES + 1), (10_000, MAX_KEY_BYTES / 10_000 + 1)] {
            let text = |n: usize| format!("SELECT c{n:0width$} FROM t WHERE k = 1");
            let texts: Vec<String> = (0..count).map(text).collect();
            let shapes: Vec<_> = texts.iter().map(|sql| Shape::of(sql, &Scope::default()).unwrap()).collect();
            let templates = Templates::default();
            for (number, shape) in shapes.iter().enumerate() {
                templates.put(shape, Arc::new(number));
                assert_eq!(templates.get(&shapes[0]).as_deref(), Some(&0));
            }
            assert!(templates.get(&shapes[1]).is_none() && templates.get(&shapes[count - 1]).is_some());
        }
    }
}
