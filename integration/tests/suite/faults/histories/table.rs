//! The table of a history: the SQL of each statement, and the lists that its rows stand for.
//!
//! A row's list is `items` and then `newest`. So an append assigns a plain literal, and can take the short path.
use std::ops::Range;

use ancho_integration::{
    Client,
    client::{Answer, sorted_rows},
    history::{Key, lists::Lists},
};
use anyhow::ensure;

/// Loaded rows that each sweep updates. They are most of each file, so it derives files even if it cannot carry the other rows.
pub(super) const SWEPT: Range<Key> = 1_000_000_000..1_000_006_000;
/// Loaded rows in the same files, for one delete each. Their list is empty, and `[DELETED]` once the row is gone.
pub(super) const DELETABLE: Range<Key> = SWEPT.end..SWEPT.end + 3_000;
pub(super) const DELETED: u64 = 0;
/// The list of the sweeps. Each swept row counts them too.
pub(super) const SWEEPS: Key = SWEPT.start;

#[derive(Clone, Copy)]
pub(super) struct Table(pub(super) &'static str);

impl Table {
    pub(super) async fn create(self, client: &Client) -> anyhow::Result<()> {
        let columns = "k BIGINT PRIMARY KEY, items TEXT, newest TEXT, sweeps BIGINT, a TEXT, b TEXT, c TEXT, d TEXT";
        let layout = "WITH (replicas = 3) PARTITION BY (bucket(3, k))";
        client.update(&format!("CREATE TABLE {} ({columns}) {layout}", self.0)).await?;
        Ok(())
    }

    /// Adds the swept and the deletable rows, with enough noise for their files to share a base.
    pub(super) async fn load(self, client: &Client) -> anyhow::Result<()> {
        let noise = ['a', 'b', 'c', 'd'].map(|column| format!("md5(concat(value, '{column}'))")).join(", ");
        let rows = format!("SELECT value, '', '', 0, {noise} FROM range({}, {})", SWEPT.start, DELETABLE.end);
        client.update(&format!("INSERT INTO {} {rows}", self.0)).await?;
        Ok(())
    }

    pub(super) fn upsert(self, key: Key, value: u64) -> String {
        let table = self.0;
        format!(
            "INSERT INTO {table} (k, items, newest, sweeps) VALUES ({key}, '', ' {value}', 0) \
             ON CONFLICT (k) DO UPDATE SET items = {table}.items || {table}.newest, newest = ' {value}'"
        )
    }

    pub(super) fn update(self, key: Key, value: u64) -> String {
        format!("UPDATE {} SET items = items || newest, newest = ' {value}' WHERE k = {key}", self.0)
    }

    pub(super) fn delete(self, key: Key) -> String {
        format!("DELETE FROM {} WHERE k = {key}", self.0)
    }

    pub(super) fn sweep(self, value: u64) -> String {
        let items = format!("CASE WHEN k = {SWEEPS} THEN items || ' {value}' ELSE items END");
        let filter = format!("k >= {} AND k < {}", SWEPT.start, SWEPT.end);
        format!("UPDATE {} SET items = {items}, sweeps = sweeps + 1 WHERE {filter}", self.0)
    }

    /// The list of a key, by a look-up.
    pub(super) async fn read(self, client: &Client, key: Key) -> anyhow::Result<Vec<u64>> {
        let (keys, filter) = if key == SWEEPS {
            // With rows of other partitions, which must agree.
            let keys = key..key + 6;
            let listed: Vec<String> = keys.clone().map(|key| key.to_string()).collect();
            (keys, format!("WHERE k IN ({})", listed.join(", ")))
        } else {
            (key..key + 1, format!("WHERE k = {key}"))
        };
        let mut found = lists(&client.query(&self.select(&filter)).await?, keys)?;
        let list = found.remove(&key).unwrap_or_default();
        ensure!(found.is_empty(), "a read of list {key} returned {found:?}");
        Ok(list)
    }

    /// All lists, by a scan.
    pub(super) async fn read_all(self, client: &Client, is_loaded: bool) -> anyhow::Result<Lists> {
        let end = if is_loaded { DELETABLE.end } else { SWEPT.start };
        lists(&client.query(&self.select("")).await?, SWEPT.start..end)
    }

    fn select(self, filter: &str) -> String {
        format!("SELECT k, items, newest, sweeps FROM {} {filter}", self.0)
    }
}

/// The lists that are not empty. Of the keys that were `asked` for, a loaded one without a row has been deleted.
fn lists(answer: &Answer, asked: Range<Key>) -> anyhow::Result<Lists> {
    let (mut found, rows) = (Lists::new(), sorted_rows(answer)?);
    for row in &rows {
        let list = row[1..3].concat().split_whitespace().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        ensure!(found.insert(row[0].parse()?, list).is_none(), "a key has two rows: {row:?}");
    }
    let sweeps = found.get(&SWEEPS).map_or(0, Vec::len);
    for row in &rows {
        let expected = if SWEPT.contains(&row[0].parse::<Key>()?) { sweeps } else { 0 };
        ensure!(row[3].parse::<usize>()? == expected, "{row:?} does not count {expected} sweeps");
    }
    for key in asked {
        ensure!(!SWEPT.contains(&key) || found.contains_key(&key), "the swept row {key} is lost");
        if DELETABLE.contains(&key) {
            found.entry(key).or_insert_with(|| vec![DELETED]);
        }
    }
    found.retain(|_, list| !list.is_empty());
    Ok(found)
}
