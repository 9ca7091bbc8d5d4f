//! Automatic layouts: how a table without `PARTITION BY` is partitioned once it is large.
//!
//! A layout is stored as the only expression of the table's spec. Reading it takes no SQL engine, so `apply` may do it.
use serde::{Deserialize, Serialize};

use super::{PartitionKey, PartitionSpec, hash::MAX_BUCKETS};
use crate::table::alter::VIEW_HASH;

const HASH: &str = "auto_bucket";
const RUNS: &str = "auto_number";
/// The buckets of a view's hidden hash. Catalogs, plans and errors show the expression, so it does not name that column.
const VIEW: &str = "auto_hash";

/// Partitions with the keys 0 to `count - 1`. In a table that grew from one partition, its empty key stands for 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AutoLayout {
    pub count: u32,
    pub by: SpreadBy,
}

/// What decides the partition of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SpreadBy {
    /// The hash of these columns. For one column that is `bucket(count, column)`.
    Hash(Vec<String>),
    /// None of its values: a sender fills the partitions in turn, with runs of at least so many rows.
    Runs(u32),
}

/// How the senders of one write fill numbered partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// The partitions that take rows, in turn. Never empty.
    pub keys: Vec<PartitionKey>,
    /// Those that are ahead of the others. They join once a sender has sent `join_after` rows.
    pub later: Vec<PartitionKey>,
    pub join_after: u64,
    pub window: Option<Window>,
}

/// A sender begins with so many partitions at a time. It goes on to the next when each has its share of the table, and
/// at the latest at so many rows or bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    pub partitions: usize,
    pub rows: u64,
    pub bytes: u64,
    /// The rows of the table after the write, as far as they are known.
    pub table_rows: u64,
}

impl Rotation {
    /// The spec for the target of a write to numbered partitions. It is never stored.
    #[must_use]
    pub fn spec(&self, count: u32, run_rows: u32) -> PartitionSpec {
        let json = serde_json::to_string(self).unwrap_or_default();
        PartitionSpec::new(vec![format!("{RUNS}({count}, {run_rows}, {json})")])
    }

    /// That of a write's spec, if it has one.
    #[must_use]
    pub fn of(spec: &PartitionSpec) -> Option<Self> {
        let arguments = spec.expressions.first()?.strip_prefix(RUNS)?.strip_suffix(')')?;
        serde_json::from_str::<Self>(arguments.splitn(3, ", ").nth(2)?).ok().filter(|found| !found.keys.is_empty())
    }
}

impl AutoLayout {
    /// Its stored form.
    #[must_use]
    pub fn spec(&self) -> PartitionSpec {
        let count = self.count;
        PartitionSpec::new(vec![match &self.by {
            SpreadBy::Runs(rows) => format!("{RUNS}({count}, {rows})"),
            SpreadBy::Hash(columns) if *columns == [VIEW_HASH] => format!("{VIEW}({count})"),
            SpreadBy::Hash(columns) => {
                let quoted: Vec<_> =
                    columns.iter().map(|name| serde_json::Value::from(name.as_str()).to_string()).collect();
                format!("{HASH}({count}, {})", quoted.join(", "))
            }
        }])
    }

    /// The keys of all partitions.
    #[must_use]
    pub fn keys(&self) -> Vec<PartitionKey> {
        (0..self.count).map(Self::key).collect()
    }

    /// The key of one partition.
    #[must_use]
    pub fn key(number: u32) -> PartitionKey {
        PartitionKey(vec![Some(number.to_string())])
    }

    fn parse(text: &str) -> Option<Self> {
        let (name, arguments) = text.strip_suffix(')')?.split_once('(')?;
        let (count, rest) = arguments.split_once(", ").unwrap_or((arguments, ""));
        let by = match name {
            VIEW if rest.is_empty() => SpreadBy::Hash(vec![VIEW_HASH.to_owned()]),
            RUNS => SpreadBy::Runs(rest.split(", ").next()?.parse().ok().filter(|rows| *rows > 0)?),
            HASH if rest.starts_with('"') => SpreadBy::Hash(serde_json::from_str(&format!("[{rest}]")).ok()?),
            _ => return None,
        };
        Some(Self { count: count.parse().ok().filter(|count| (1..=MAX_BUCKETS).contains(count))?, by })
    }
}

impl PartitionSpec {
    /// The layout, if the cluster chose it.
    #[must_use]
    pub fn auto_layout(&self) -> Option<AutoLayout> {
        let [only] = self.expressions.as_slice() else { return None };
        AutoLayout::parse(only)
    }

    /// Whether any partition may hold any row.
    #[must_use]
    pub fn is_numbered(&self) -> bool {
        matches!(self.auto_layout(), Some(AutoLayout { by: SpreadBy::Runs(_), .. }))
    }

    /// Whether a partition can have this key.
    #[must_use]
    pub fn allows(&self, key: &PartitionKey) -> bool {
        key.0.len() == self.expressions.len() || (key.0.is_empty() && self.is_numbered())
    }

    /// The expressions that the user wrote: none for an automatic layout.
    #[must_use]
    pub fn declared(&self) -> &[String] {
        if self.auto_layout().is_some() { &[] } else { &self.expressions }
    }

    /// Follows the renaming of a column. A column of a declared expression cannot be renamed.
    pub fn rename_column(&mut self, name: &str, to: &str) {
        if let Some(AutoLayout { count, by: SpreadBy::Hash(mut columns) }) = self.auto_layout() {
            columns.iter_mut().filter(|column| *column == name).for_each(|column| to.clone_into(column));
            self.expressions = AutoLayout { count, by: SpreadBy::Hash(columns) }.spec().expressions;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, Int64Array, RecordBatch};

    use super::{super::Partitioner, *};

    fn hashed(columns: &[&str]) -> AutoLayout {
        AutoLayout { count: 16, by: SpreadBy::Hash(columns.iter().map(ToString::to_string).collect()) }
    }

    #[test]
    fn stored_forms_are_read_back() {
        for (layout, text) in [
            (hashed(&["k"]), r#"auto_bucket(16, "k")"#),
            (hashed(&["a\", (b)", "é"]), r#"auto_bucket(16, "a\", (b)", "é")"#),
            (AutoLayout { count: 64, by: SpreadBy::Runs(8192) }, "auto_number(64, 8192)"),
            (hashed(&["hash__ancho_view_state"]), "auto_hash(16)"),
        ] {
            assert_eq!(layout.spec().expressions, [text]);
            assert!(layout.spec().declared().is_empty());
            assert_eq!(layout.spec().auto_layout(), Some(layout));
        }
        for text in [
            "bucket(16, k)",
            "auto_number(0, 1)",
            "auto_number(4, 0)",
            "auto_bucket(4, )",
            "auto_number(4)",
            "auto_hash(k)",
        ] {
            assert_eq!(PartitionSpec::new(vec![text.into()]).declared(), [text]);
        }
    }

    #[test]
    fn the_spec_of_a_write_carries_its_rotation() {
        let layout = AutoLayout { count: 16, by: SpreadBy::Runs(64) };
        let window = Some(Window { partitions: 2, rows: 3, bytes: 4, table_rows: 5 });
        let rotation = Rotation { keys: layout.keys(), later: vec![PartitionKey::default()], join_after: 7, window };
        let spec = rotation.spec(16, 64);
        assert_eq!((Rotation::of(&spec), Rotation::of(&layout.spec())), (Some(rotation), None));
        assert_eq!(spec.auto_layout(), Some(layout));
        assert!(spec.allows(&PartitionKey::default()) && !hashed(&["k"]).spec().allows(&PartitionKey::default()));
    }

    #[test]
    fn one_column_hashes_as_bucket_and_a_whole_key_by_all_its_columns() {
        let column = |of: fn(i64) -> i64| Arc::new(Int64Array::from_iter_values((0..1600).map(of))) as ArrayRef;
        let rows = RecordBatch::try_from_iter([("a", column(|i| i % 40)), ("b", column(|i| i / 40))]).unwrap();
        let split = |spec: PartitionSpec| Partitioner::try_new(rows.schema(), &spec).unwrap().split(&rows).unwrap();
        assert_eq!(split(hashed(&["b"]).spec()), split(PartitionSpec::new(vec!["bucket(16, b)".into()])));
        // The stored format, computed with another implementation of XXH64.
        let sizes: Vec<usize> = split(hashed(&["a", "b"]).spec()).iter().map(|(_, rows)| rows.num_rows()).collect();
        assert_eq!(sizes, [107, 93, 100, 82, 93, 100, 116, 100, 117, 97, 110, 93, 97, 111, 99, 85]);
    }
}
