//! Keeps the series of tables outside the Prometheus recorder, which cannot remove one when its table is gone.
use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Level, Metadata, Recorder, SharedString, Unit};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle, PrometheusRecorder};
use parking_lot::{Mutex, RwLock};

/// The labels whose value is the name of a table.
const LABELS: [&str; 2] = ["table", "dataset"];
/// How long a series outlives its table. A node that starts, or hands a partition over, may soon list it again.
const KEEP_UNLISTED: Duration = Duration::from_secs(600);
const SHARDS: usize = 32;

/// Lists the tables that a node knows now.
pub type TableNames = dyn Fn() -> Vec<String> + Send + Sync;

/// One for each node of the process.
static NODES: Mutex<Vec<Weak<TableNames>>> = Mutex::new(Vec::new());

/// Shows the series of the tables that `names` lists, until the result is dropped.
#[must_use]
pub fn show_tables(names: Box<TableNames>) -> Arc<TableNames> {
    let names: Arc<TableNames> = Arc::from(names);
    let mut nodes = NODES.lock();
    nodes.retain(|node| node.strong_count() > 0);
    nodes.push(Arc::downgrade(&names));
    names
}

/// The tables of all nodes of the process.
pub(super) fn listed() -> HashSet<String> {
    let nodes: Vec<Arc<TableNames>> = NODES.lock().iter().filter_map(Weak::upgrade).collect();
    nodes.iter().flat_map(|names| names()).collect()
}

/// The counter or gauge of a table.
struct Series {
    table: String,
    is_gauge: bool,
    /// Of a gauge, the bits of its value.
    value: Arc<AtomicU64>,
    /// When it was last used, or its table listed.
    seen: Instant,
    /// It was used again since the last maintenance, which then advances `seen`.
    is_used: AtomicBool,
}

impl Series {
    fn copy_to(&self, key: &Key, recorder: &PrometheusRecorder) {
        let (value, metadata) = (self.value.load(Ordering::Acquire), Metadata::new(module_path!(), Level::INFO, None));
        if self.is_gauge {
            recorder.register_gauge(key, &metadata).set(f64::from_bits(value));
        } else {
            recorder.register_counter(key, &metadata).increment(value);
        }
    }
}

/// Passes everything on to a Prometheus recorder, except the counters and gauges of tables.
pub(super) struct TableRecorder {
    others: PrometheusRecorder,
    /// By the hash of the key. `None` once they are passed on too.
    shards: [RwLock<Option<HashMap<Key, Series>>>; SHARDS],
    help: Mutex<HashMap<KeyName, SharedString>>,
}

impl TableRecorder {
    pub(super) fn new(others: PrometheusRecorder) -> Self {
        Self { others, shards: std::array::from_fn(|_| RwLock::new(Some(HashMap::new()))), help: Mutex::default() }
    }

    /// A handle that renders all series. From now on none is removed or hidden.
    pub(super) fn complete_handle(&self) -> PrometheusHandle {
        for shard in &self.shards {
            let mut all = shard.write();
            for (key, series) in all.take().unwrap_or_default() {
                series.copy_to(&key, &self.others);
            }
        }
        self.others.handle()
    }

    /// The Prometheus text. With `tables`, it leaves out the series of other tables.
    pub(super) fn render(&self, tables: Option<&HashSet<String>>) -> String {
        let shown = PrometheusBuilder::new().build_recorder();
        for shard in &self.shards {
            for (key, series) in shard.read().iter().flatten() {
                if tables.is_none_or(|tables| tables.contains(&series.table)) {
                    series.copy_to(key, &shown);
                }
            }
        }
        // A help text goes by the name alone, and is rendered only with a series.
        for (name, help) in self.help.lock().iter() {
            shown.describe_gauge(name.clone(), None, help.clone());
        }
        let mut text = self.others.handle().render();
        text.push_str(&shown.handle().render());
        text
    }

    /// Folds histograms, and removes the series whose tables have long been missing from `tables`.
    pub(super) fn maintain(&self, tables: &HashSet<String>, now: Instant) {
        self.others.handle().run_upkeep();
        for shard in &self.shards {
            let mut shard = shard.write();
            let Some(all) = shard.as_mut() else { continue };
            all.retain(|_, series| {
                if std::mem::take(series.is_used.get_mut()) || tables.contains(&series.table) {
                    series.seen = now;
                }
                now.saturating_duration_since(series.seen) < KEEP_UNLISTED
            });
        }
    }

    /// `None` unless the series is kept here.
    fn value_of(&self, key: &Key, is_gauge: bool) -> Option<Arc<AtomicU64>> {
        let table = key.labels().find(|label| LABELS.contains(&label.key()))?.value();
        let shard = &self.shards[key.get_hash() as usize % SHARDS];
        if let Some(series) = shard.read().as_ref()?.get(key) {
            series.is_used.store(true, Ordering::Relaxed);
            return Some(Arc::clone(&series.value));
        }
        let (mut all, seen) = (shard.write(), Instant::now());
        let new = || Series { table: table.to_owned(), is_gauge, value: Arc::default(), seen, is_used: false.into() };
        Some(Arc::clone(&all.as_mut()?.entry(key.clone()).or_insert_with(new).value))
    }
}

impl Recorder for TableRecorder {
    fn describe_counter(&self, name: KeyName, unit: Option<Unit>, help: SharedString) {
        self.help.lock().insert(name.clone(), help.clone());
        self.others.describe_counter(name, unit, help);
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, help: SharedString) {
        self.help.lock().insert(name.clone(), help.clone());
        self.others.describe_gauge(name, unit, help);
    }

    fn describe_histogram(&self, name: KeyName, unit: Option<Unit>, help: SharedString) {
        self.others.describe_histogram(name, unit, help);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        self.value_of(key, false).map_or_else(|| self.others.register_counter(key, metadata), Counter::from_arc)
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        self.value_of(key, true).map_or_else(|| self.others.register_gauge(key, metadata), Gauge::from_arc)
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        self.others.register_histogram(key, metadata)
    }
}

#[cfg(test)]
#[path = "../../../../../benchmarks/micro/contention.rs"]
mod contention;

#[cfg(test)]
mod tests {
    use metrics::{counter, describe_gauge, gauge, with_local_recorder};

    use super::*;

    const ODD: &str = "a \"b\",c\\";

    fn recorder() -> TableRecorder {
        let recorder = TableRecorder::new(PrometheusBuilder::new().build_recorder());
        with_local_recorder(&recorder, || {
            describe_gauge!("tier_bytes", "Stored bytes");
            gauge!("tier_bytes", "executor" => ODD, "table" => ODD).set(1.5);
            gauge!("tier_bytes", "executor" => ODD, "table" => "dropped").set(0.0);
            counter!("errors", "dataset" => "dropped").increment(2);
            counter!("statements", "kind" => "dropped").increment(1);
        });
        recorder
    }

    /// The values of each metric.
    fn samples(text: &str) -> [Vec<&str>; 3] {
        ["tier_bytes", "errors", "statements"].map(|name| {
            text.lines().filter(|line| line.starts_with(name)).filter_map(|line| line.rsplit(' ').next()).collect()
        })
    }

    #[test]
    fn a_series_is_shown_while_a_node_lists_its_table() {
        let (recorder, node) = (recorder(), show_tables(Box::new(|| vec![ODD.to_owned()])));
        let text = recorder.render(Some(&listed()));
        assert_eq!(samples(&text), [vec!["1.5"], vec![], vec!["1"]], "{text}");
        assert!(text.contains("# HELP tier_bytes Stored bytes") && !text.contains("errors"), "{text}");

        drop(node);
        assert!(!recorder.render(Some(&listed())).contains("tier_bytes"));
    }

    #[test]
    fn a_series_is_removed_once_its_table_has_long_been_gone() {
        let (before, tables) = (Instant::now(), HashSet::from([ODD.to_owned()]));
        let recorder = recorder();
        recorder.maintain(&tables, before + KEEP_UNLISTED / 2);
        assert_eq!(samples(&recorder.render(None)).map(|values| values.len()), [2, 1, 1]);
        recorder.maintain(&tables, Instant::now() + KEEP_UNLISTED);
        assert_eq!(samples(&recorder.render(None)), [vec!["1.5"], vec![], vec!["1"]]);
    }

    #[test]
    fn a_complete_handle_has_earlier_and_later_values() {
        let recorder = recorder();
        let handle = recorder.complete_handle();
        with_local_recorder(&recorder, || counter!("errors", "dataset" => "dropped").increment(1));
        for text in [handle.render(), recorder.render(None)] {
            assert_eq!(samples(&text)[1], ["3"], "{text}");
        }
    }

    #[test]
    fn a_series_that_is_still_used_outlives_its_table() {
        let (recorder, later) = (recorder(), Instant::now() + KEEP_UNLISTED);
        with_local_recorder(&recorder, || counter!("errors", "dataset" => "dropped").increment(1));
        recorder.maintain(&HashSet::new(), later);
        assert_eq!(samples(&recorder.render(None)), [vec![], vec!["3"], vec!["1"]]);
        recorder.maintain(&HashSet::new(), later + KEEP_UNLISTED);
        assert_eq!(samples(&recorder.render(None)), [vec![], vec![], vec!["1"]]);
    }

    #[test]
    #[ignore = "a measurement"]
    fn contention_of_the_metrics_of_tables() {
        let key = |table: usize| Key::from_parts("rows", vec![metrics::Label::new("table", table.to_string())]);
        let (recorder, keys) = (recorder(), (0..256).map(key).collect::<Vec<_>>());
        contention::compare("look-ups of a table's counter", &|number| {
            assert!(recorder.value_of(&keys[number % keys.len()], false).is_some());
        });
    }
}
