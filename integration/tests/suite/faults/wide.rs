//! A wide table `t` and its model, for updates of some columns, changes by key and the compaction between them. The updated
//! columns have a secondary index and a maintained aggregate.
use std::{collections::BTreeMap, ops::Range, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client, Failure,
    client::{first_column, sorted_rows},
    cluster::processes::Processes,
    wait_until,
};
use anyhow::{Context, Result, bail, ensure};
use tokio::time::sleep;
use uuid::Uuid;

use super::evicted::{Files, check_padding, widen};
use crate::optimizer::scan_metric;

pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// Tries to take a path. A write that falls back, as during a move or a compaction, must be right too.
const TRIES: usize = 3;
const COLUMNS: &str = "k BIGINT PRIMARY KEY, g BIGINT, v BIGINT, note TEXT, \
                       p1 TEXT, p2 TEXT, p3 TEXT, p4 TEXT, p5 TEXT, p6 TEXT, p7 TEXT";
/// A table of up to so many keys has noise in `p3` to `p7`, so that its files are large enough to share a base.
const FEW_KEYS: i64 = 6_000;
const CALLS: &str = "count(*), count(v), sum(v), min(v), max(v)";
/// Values that the index is asked for: rows have them, had them, or will.
const INDEXED: [i64; 5] = [-7, 7, 993, 1007, 2007];
pub(super) const RESTORED: &str = "ancho_executor_restored_bytes_total";
pub(super) const BY_KEY: [&str; 2] =
    [r#"ancho_short_path_statements_total{kind="update"}"#, r#"ancho_short_path_statements_total{kind="delete"}"#];

/// The first three change 30 % of the rows: enough to derive files, and too few for compaction to hide that they did not.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Change {
    /// Adds to `v`, so it shows if it is applied twice.
    Values,
    /// Sets `g` and `v`, and deletes a few rows.
    Merge,
    Notes,
    /// As `Values`, of most rows and in a transaction.
    Most,
    UpdateByKey,
    DeleteByKey,
    /// Deletes so many of every 53 rows.
    Delete(i64),
    Upsert,
    /// Writes 32 % of the rows again, in no order. That is too few for compaction to drop the former ones.
    Scatter,
    Optimize,
}

#[derive(Debug, Clone)]
struct Row {
    g: i64,
    v: Option<i64>,
    note: String,
}

/// What the table holds.
#[derive(Debug, Clone)]
pub(crate) struct Wide {
    rows: BTreeMap<i64, Row>,
    /// All keys are below this.
    keys: i64,
    /// Counts the writes, so that each picks other rows.
    turn: i64,
    files: Files,
}

/// A statement that the model has applied.
pub(crate) struct Write {
    sql: String,
    rows: u64,
}

impl Write {
    /// Makes one try, whatever comes of it.
    pub(crate) async fn send_once(&self, client: &Client) -> Result<i64, Failure> {
        client.update(&self.sql).await
    }

    /// Sends it until it is applied, once.
    pub(crate) async fn send(&self, client: &Client) -> Result<()> {
        let client = client.clone().with_header("x-ancho-request-id", &Uuid::new_v4().to_string())?;
        let outcome = wait_until(&self.sql, PATIENCE, || async { lasting(client.update(&self.sql).await) }).await?;
        let rows = outcome.with_context(|| self.sql.clone())?;
        ensure!(u64::try_from(rows)? == self.rows, "{} reports {rows} rows, not {}", self.sql, self.rows);
        Ok(())
    }
}

impl Wide {
    /// Two small partitions.
    pub(crate) async fn create(client: &Client, options: &str) -> Result<Self> {
        Self::load(client, FEW_KEYS, options, "PARTITION BY (bucket(2, k))").await
    }

    pub(super) async fn load(client: &Client, keys: i64, options: &str, layout: &str) -> Result<Self> {
        let options =
            format!("on_conflict = 'replace', indexes = 'v', maintained_aggregates = '{CALLS} GROUP BY g', {options}");
        client.update(&format!("CREATE TABLE t ({COLUMNS}) WITH ({options}) {layout}")).await?;
        let mut wide = Self { rows: BTreeMap::new(), keys, turn: 0, files: Files::Local };
        let write = wide.upsert(0..keys);
        write.send(client).await?;
        Ok(wide)
    }

    /// Pads all rows anew, so that their files are large enough to be evicted.
    pub(super) async fn widen(&mut self, client: &Client) -> Result<()> {
        self.files = Files::Evicted;
        widen(client, "k", self.keys).await
    }

    /// If it was widened: its files are evicted, and all rows have their padding.
    pub(super) async fn check_evicted(&self, cluster: &Processes, client: &Client) -> Result<()> {
        match self.files {
            Files::Local => Ok(()),
            Files::Evicted => check_padding(cluster, client, "t", i64::try_from(self.rows.len())?).await,
        }
    }

    /// Applies a change to the model alone.
    pub(crate) fn prepare(&mut self, change: Change) -> Write {
        self.turn += 1;
        let (keys, turn) = (self.keys, self.turn);
        let tenths = if matches!(change, Change::Most) { 7 } else { 3 };
        let (picked, is_picked) = (format!("(k + {turn}) % 10 < {tenths}"), |k: i64| (k + turn) % 10 < tenths);
        let by_key = self.listed();
        let (listed, is_listed) = (list(&by_key), |k: i64| by_key.contains(&k));
        match change {
            Change::Values | Change::Most => Write {
                sql: format!("UPDATE t SET v = v + 1000 WHERE {picked}"),
                rows: self.update(is_picked, |_, row| row.v = row.v.map(|v| v + 1000)),
            },
            Change::Merge => {
                let rows = self.update(is_picked, |k, row| {
                    row.g += 1;
                    row.v = (k % 13 != 0).then_some(-(k % 499));
                });
                self.delete(|k| is_picked(k) && k % 101 == 0);
                let sql = format!(
                    "MERGE INTO t USING (SELECT k FROM range(0, {keys}) AS r (k) WHERE {picked}) AS s ON t.k = s.k \
                     WHEN MATCHED AND s.k % 101 = 0 THEN DELETE WHEN MATCHED THEN UPDATE \
                     SET g = t.g + 1, v = CASE WHEN s.k % 13 = 0 THEN NULL ELSE -(s.k % 499) END"
                );
                Write { sql, rows }
            }
            Change::Notes => Write {
                sql: format!("UPDATE t SET note = concat(p1, '-{turn}') WHERE {picked}"),
                rows: self.update(is_picked, |k, row| row.note = format!("a{}-{turn}", k % 97)),
            },
            Change::UpdateByKey => Write {
                sql: format!("UPDATE t SET v = 7, note = 'key' WHERE k IN ({listed})"),
                rows: self.update(is_listed, |_, row| (row.v, row.note) = (Some(7), "key".to_owned())),
            },
            Change::DeleteByKey => {
                Write { sql: format!("DELETE FROM t WHERE k IN ({listed})"), rows: self.delete(is_listed) }
            }
            Change::Delete(share) => Write {
                sql: format!("DELETE FROM t WHERE (k + {turn}) % 53 < {share}"),
                rows: self.delete(|k| (k + turn) % 53 < share),
            },
            Change::Upsert => {
                let first = turn * 331 % (keys - 100);
                self.upsert(first..first + 100)
            }
            Change::Scatter => {
                let rows = keys * 32 / 100;
                let source = format!("(SELECT value * 7919 % {keys} AS value FROM range(0, {rows})) AS r");
                self.upsert_from(&source, (0..rows).map(|n| n * 7919 % keys).collect())
            }
            Change::Optimize => Write { sql: "OPTIMIZE TABLE t".to_owned(), rows: 0 },
        }
    }

    /// The keys that this turn changes by key.
    fn listed(&self) -> Vec<i64> {
        (0..8).map(|n| (self.turn * 37 + n * 701) % self.keys).collect()
    }

    fn noisy_columns(&self) -> Range<i64> {
        if self.keys <= FEW_KEYS { 3..8 } else { 0..0 }
    }

    fn upsert(&mut self, keys: Range<i64>) -> Write {
        let source = format!("range({}, {})", keys.start, keys.end);
        self.upsert_from(&source, keys.collect())
    }

    /// `source` has these keys as `value`.
    fn upsert_from(&mut self, source: &str, keys: Vec<i64>) -> Write {
        let (mut columns, mut values) = (String::new(), String::new());
        for n in self.noisy_columns() {
            columns.push_str(&format!(", p{n}"));
            values.push_str(&format!(", CAST((value * 2654435761 + {n}) * (value + {n}) % 1099511627689 AS TEXT)"));
        }
        let sql = format!(
            "INSERT INTO t (k, g, v, note, p1, p2{columns}) SELECT value, value % 100, value % 499, 'new', \
             'a' || value % 97, 'b' || value % 7{values} FROM {source}"
        );
        let rows = keys.len() as u64;
        self.rows.extend(keys.into_iter().map(|k| (k, Row { g: k % 100, v: Some(k % 499), note: "new".to_owned() })));
        Write { sql, rows }
    }

    fn update(&mut self, is_picked: impl Fn(i64) -> bool, assign: impl Fn(i64, &mut Row)) -> u64 {
        let mut updated = 0;
        for (k, row) in self.rows.iter_mut().filter(|(k, _)| is_picked(**k)) {
            assign(*k, row);
            updated += 1;
        }
        updated
    }

    fn delete(&mut self, is_picked: impl Fn(i64) -> bool) -> u64 {
        let before = self.rows.len();
        self.rows.retain(|k, _| !is_picked(*k));
        (before - self.rows.len()) as u64
    }

    /// Applies a change to the model and the table, on whatever path.
    pub(crate) async fn apply(&mut self, client: &Client, change: Change) -> Result<()> {
        let write = self.prepare(change);
        write.send(client).await
    }

    /// Applies changes, and fails unless the updates of many rows derive files. From evicted files, none is derived.
    pub(crate) async fn change(&mut self, client: &Client, changes: &[Change]) -> Result<()> {
        for &change in changes {
            match change {
                _ if self.files == Files::Evicted => self.apply(client, change).await?,
                Change::Values | Change::Merge | Change::Notes => self.derive(client, change).await?,
                Change::Most => {
                    let open = client.begin().await?;
                    ensure!(self.try_to_derive(&open, change).await?, "a transaction derives no file");
                    self.check(&open, "t").await.context("own writes")?;
                    open.commit().await?;
                }
                _ => self.apply(client, change).await?,
            }
        }
        Ok(())
    }

    async fn derive(&mut self, client: &Client, change: Change) -> Result<()> {
        for _ in 0..TRIES {
            if self.try_to_derive(client, change).await? {
                return Ok(());
            }
            self.check(client, "t").await?;
            self.apply(client, Change::Optimize).await?;
        }
        bail!("{change:?} derives no file")
    }

    /// An update that derives no file stores each changed row again. One that does adds no row, or all of them.
    async fn try_to_derive(&mut self, client: &Client, change: Change) -> Result<bool> {
        let before = stored_rows(client).await?;
        let write = self.prepare(change);
        write.send(client).await?;
        let added = stored_rows(client).await?.saturating_sub(before);
        Ok(added < write.rows / 4 || added > write.rows * 5 / 4)
    }

    /// Updates and deletes rows by key, and fails unless both take the short path or files are evicted.
    pub(crate) async fn change_by_key(&mut self, cluster: &Processes, client: &Client) -> Result<()> {
        let before = cluster.scheduler_metrics(BY_KEY).await?;
        for _ in 0..TRIES {
            self.change(client, &[Change::UpdateByKey, Change::DeleteByKey]).await?;
            let after = cluster.scheduler_metrics(BY_KEY).await?;
            // The short path needs the key index, which is built from local files.
            if self.files == Files::Evicted || (after[0] > before[0] && after[1] > before[1]) {
                return Ok(());
            }
            // A new owner may still be reading its keys.
            sleep(Duration::from_secs(2)).await;
        }
        bail!("changes by key take no short path")
    }

    /// Deletes over a third of the rows, and waits until compaction has dropped them by itself.
    pub(super) async fn thin_out(&mut self, client: &Client) -> Result<()> {
        self.apply(client, Change::Delete(22)).await?;
        if self.files == Files::Evicted {
            // By itself, it leaves an evicted file until half of it is deleted.
            self.apply(client, Change::Optimize).await?;
        }
        let most = self.rows.len() as u64 * 11 / 10;
        wait_until("deleted rows are dropped", PATIENCE, || async {
            Ok((stored_rows(client).await? <= most).then_some(()))
        })
        .await
    }

    /// Every way of reading `from`, which is the table or a former state of it, gives the model's rows.
    pub(crate) async fn check(&self, client: &Client, from: &str) -> Result<()> {
        for (sql, mut expected) in self.answers(from) {
            let found = rows(client, &sql).await?;
            expected.sort();
            ensure!(
                found == expected,
                "{sql}, after {} writes: {} rows for {}; found and expected: {:?}",
                self.turn,
                found.len(),
                expected.len(),
                found.iter().zip(&expected).find(|(found, expected)| found != expected)
            );
        }
        Ok(())
    }

    /// Checks the table once its index and its maintained aggregate serve the queries.
    pub(crate) async fn check_all(&self, client: &Client) -> Result<()> {
        // Without a row that has the value, statistics may leave the index no file.
        let value = self.rows.values().find_map(|row| row.v).context("no row has a value")?;
        let by_index = &format!("SELECT count(*) FROM t WHERE v = {value}");
        wait_until("the index serves all files", PATIENCE, || async {
            let is_used = scan_metric(client, by_index, "lookup_index(v)").await? > 0;
            Ok((is_used && scan_metric(client, by_index, "uncovered_files").await? == 0).then_some(()))
        })
        .await?;
        let plan = rows(client, &format!("EXPLAIN {}", by_group("t"))).await?.concat().join("\n");
        ensure!(plan.contains("maintained_aggregate=["), "{plan}");
        self.check(client, "t").await
    }

    /// Queries with their rows: by a scan, zone maps, the key, the index, metadata and the maintained aggregate.
    fn answers(&self, from: &str) -> Vec<(String, Vec<Vec<String>>)> {
        let select = |filter: &str, is_wanted: &dyn Fn(i64, &Row) -> bool| {
            let sql = format!("SELECT k, g, v, note, concat(p1, p2, p3, p4, p5, p6, p7) FROM {from} {filter}");
            let wanted = self.rows.iter().filter(|(k, row)| is_wanted(**k, row));
            (sql, wanted.map(|(k, row)| row.texts(*k, self.noisy_columns())).collect::<Vec<_>>())
        };
        let mut groups: BTreeMap<i64, Vec<Option<i64>>> = BTreeMap::new();
        for row in self.rows.values() {
            groups.entry(row.g).or_default().push(row.v);
        }
        let totals = |(group, all): (i64, Vec<Option<i64>>)| {
            let values = || all.iter().flatten().copied();
            let counts = [group, all.len() as i64, values().count() as i64].map(Some);
            let others = [values().reduce(|a, b| a + b), values().min(), values().max()];
            counts.into_iter().chain(others).map(shown).collect::<Vec<String>>()
        };
        let values = || self.rows.values().filter_map(|row| row.v);
        let bounds = [Some(self.rows.len() as i64), values().min(), values().max()].map(shown).to_vec();
        let listed = self.listed();
        vec![
            select("", &|_, _| true),
            select("WHERE g = 7", &|_, row| row.g == 7),
            select(&format!("WHERE k IN ({})", list(&listed)), &|k, _| listed.contains(&k)),
            select(&format!("WHERE v IN ({})", list(&INDEXED)), &|_, row| row.v.is_some_and(|v| INDEXED.contains(&v))),
            (format!("SELECT count(*), min(v), max(v) FROM {from}"), vec![bounds]),
            (by_group(from), groups.into_iter().map(totals).collect()),
        ]
    }
}

impl Row {
    fn texts(&self, k: i64, noisy_columns: Range<i64>) -> Vec<String> {
        let mut others = format!("a{}b{}", k % 97, k % 7);
        others.extend(noisy_columns.map(|n| ((k * 2_654_435_761 + n) * (k + n) % 1_099_511_627_689).to_string()));
        vec![k.to_string(), self.g.to_string(), shown(self.v), self.note.clone(), others]
    }
}

fn shown(value: Option<i64>) -> String {
    value.map_or_else(|| "NULL".to_owned(), |value| value.to_string())
}

fn list(values: &[i64]) -> String {
    values.iter().map(i64::to_string).collect::<Vec<_>>().join(", ")
}

fn by_group(from: &str) -> String {
    format!("SELECT g, {CALLS} FROM {from} GROUP BY g")
}

/// For [`wait_until`]: asks again only after an error that a fault explains.
fn lasting<T>(outcome: Result<T, Failure>) -> Result<Option<Result<T, Failure>>> {
    match outcome {
        Err(f) if !f.from_server || f.kind().retryable() || f.kind() == ErrorKind::Unknown => Err(f.into()),
        outcome => Ok(Some(outcome)),
    }
}

async fn rows(client: &Client, sql: &str) -> Result<Vec<Vec<String>>> {
    let outcome = wait_until(sql, PATIENCE, || async { lasting(client.query(sql).await) }).await?;
    sorted_rows(&outcome.with_context(|| sql.to_owned())?)
}

/// The rows of the table's files, with the deleted ones.
async fn stored_rows(client: &Client) -> Result<u64> {
    wait_until("a scan counts the stored rows", PATIENCE, || async {
        let rows = scan_metric(client, "SELECT max(k + g) FROM t", "rows_total").await?;
        Ok((rows > 0).then_some(rows))
    })
    .await
}

/// The table's newest version.
pub(crate) async fn version(client: &Client) -> Result<i64> {
    let found = rows(client, "SELECT max(version) FROM system.versions WHERE table_name = 't'").await?;
    Ok(found.concat().concat().parse()?)
}

/// Takes a snapshot, and returns its ID.
pub(super) async fn snapshot(client: &Client) -> Result<String> {
    client.update("CREATE SNAPSHOT OF t").await?;
    let ids = client.query("SELECT snapshot_id FROM system.snapshots ORDER BY version").await?;
    first_column(&ids)?.pop().context("no snapshot")
}

/// What to read the table from as it was.
pub(crate) fn as_of(version: i64) -> String {
    format!("t FOR VERSION AS OF {version}")
}
