//! The sections that write: scattered upserts and deletes beside queries, deletes by key, and updates of one column.

use std::{ffi::OsStr, path::Path, time::Duration};

use anyhow::Context;

use super::{
    AgedBench,
    queries::{OF_ORDERS, labels},
    script::{Commit, Runs, Step},
    tables::{Keys, Table},
};
use crate::{
    compare::{RowSet, Value},
    runner::{DuckDbEngine, stored_bytes, stored_files},
};

/// The rows of a small commit.
const FEW: u64 = 20;

const BETWEEN: &str = "between commits";
const DURING: &str = "during writes";
const AFTER: &str = "right after";

/// What [`AgedBench::scattered_writes`] has done.
#[derive(Debug)]
pub struct Changed {
    rows: u64,
    /// What the remaining rows took after the load.
    live_bytes: f64,
}

fn delete(keys: &mut Keys, count: u64) -> Commit {
    Commit::new(&delete_label(count), format!("DELETE FROM orders WHERE id IN ({})", keys.list(count)), count)
}

fn delete_label(count: u64) -> String {
    format!("delete of {count} keys")
}

fn upsert_label(count: u64) -> String {
    format!("upsert of {count} rows")
}

/// What the executors' directories hold beside data files.
const OTHER_KINDS: [&str; 4] = ["metastores", "logs of metastores", "secondary indexes", "other files"];

/// One of [`OTHER_KINDS`], or `None` for a data file.
fn kind_of(file: &Path) -> Option<&'static str> {
    let [metastores, logs, indexes, others] = OTHER_KINDS;
    match file.extension().and_then(OsStr::to_str) {
        Some("vortex" | "base" | "suffix") => None,
        Some("db") => Some(metastores),
        Some("db-wal" | "db-shm") => Some(logs),
        Some("idx") => Some(indexes),
        _ => Some(others),
    }
}

impl AgedBench<'_> {
    /// The rows of a large commit.
    fn many(&self) -> u64 {
        (self.rows / 100).min(10_000)
    }

    fn check(&self, table: Table) -> Step {
        Step::query("checksum", &table.checksum(self.rows))
    }

    /// Queries `orders` when it is fresh, while a fifth of its rows change, and right after. Each of the first commits is
    /// followed by one query. The others come from a second connection, one in each `interval`.
    ///
    /// # Errors
    /// A statement fails, or the answers differ.
    pub async fn scattered_writes(&mut self, interval: Duration) -> anyhow::Result<Changed> {
        let loaded_bytes = self.table_bytes().await?;
        self.at_rest("fresh", None).await?;

        let (rows, many) = (self.rows, self.many());
        // Whether a commit deletes, and its rows. With 8 commits and 9 queries, each query follows each commit.
        let kinds = [
            (false, many),
            (false, FEW),
            (false, many),
            (true, FEW),
            (false, many),
            (false, FEW),
            (true, many),
            (true, FEW),
        ];
        let (mut keys, mut deleted, mut commits) = (Keys::new(rows), 0, Vec::new());
        for (deletes, count) in kinds.into_iter().cycle() {
            if keys.taken >= rows / 5 {
                break;
            }
            if deletes {
                deleted += count;
                commits.push(delete(&mut keys, count));
            } else {
                let query = Table::Orders.rows_of(rows, &keys.query(count), 1);
                commits.push(Commit::upsert(&upsert_label(count), Table::Orders.name(), &query, count));
            }
        }
        let concurrent = commits.split_off((commits.len() / 4).max(OF_ORDERS.len()).min(commits.len()));
        let (between, mut steps) = (labels(BETWEEN), Vec::new());
        for (commit, (label, (_, sql))) in commits.into_iter().zip(between.iter().zip(OF_ORDERS).cycle()) {
            steps.extend([Step::commit(commit), Step::query(label, sql)]);
        }
        steps.push(Step::mixed(DURING, &OF_ORDERS, concurrent, interval));
        steps.extend(self.passes(AFTER));
        steps.push(self.check(Table::Orders));
        self.run(&steps).await?;

        self.report_phase(BETWEEN, Runs::All, None);
        self.report_phase(DURING, Runs::All, Some(1.0));
        let writes = [upsert_label(FEW), upsert_label(many), delete_label(FEW), delete_label(many)]
            .map(|label| format!("{DURING}: {label}"));
        for label in &writes {
            self.report(label, label, Runs::All, None);
        }
        // An engine that falls behind leaves more time to its queries.
        self.report_rate(&format!("{DURING}: commits"), &writes, 0.95);
        self.report_passes(AFTER, Some(0.8));
        let changed = Changed { rows: keys.taken, live_bytes: loaded_bytes * (rows - deleted) as f64 / rows as f64 };
        self.report_disk(AFTER, &changed).await?;
        Ok(changed)
    }

    /// Queries `orders` after compaction, which has written again or dropped `compacted` rows.
    ///
    /// # Errors
    /// A statement fails, or the answers differ.
    pub async fn settled(&mut self, changed: &Changed, compacted: u64) -> anyhow::Result<()> {
        self.duckdb.run_update("CHECKPOINT").await?;
        self.at_rest("settled", Some(0.7)).await?;
        self.run(&[self.check(Table::Orders)]).await?;
        let of_writes = ("changed rows", changed.rows as f64);
        self.findings.cost("rows that compaction rewrote", "rows", compacted as f64, of_writes, Some(3.0));
        let ours = self.report_disk("settled", changed).await?;
        let theirs = stored_bytes(self.duckdb)? as f64 / 1e6;
        self.findings.cost("disk in use, settled, beside DuckDB", "MB", ours, (DuckDbEngine::NAME, theirs), None);
        Ok(())
    }

    /// Deletes few and many keys of `orders`.
    ///
    /// # Errors
    /// A statement fails, or the answers differ.
    pub async fn deletes(&mut self) -> anyhow::Result<()> {
        let (mut keys, mut steps, counts) = (Keys::new(self.rows), Vec::new(), [FEW, self.many()]);
        for count in counts {
            steps.extend((0..=self.repeat).map(|_| Step::commit(delete(&mut keys, count))));
        }
        steps.push(self.check(Table::Orders));
        self.run(&steps).await?;
        for count in counts {
            self.report_with_first(&delete_label(count), 2.0);
        }
        Ok(())
    }

    /// Changes one column of `wide`.
    ///
    /// # Errors
    /// A statement fails, or the answers differ.
    pub async fn updates(&mut self) -> anyhow::Result<()> {
        let labels = ["UPDATE of 1 %", "MERGE of 5 %", "UPDATE of all rows"];
        let (rows, mut steps) = (Table::Wide.rows(self.rows), Vec::new());
        for run in 0..=self.repeat {
            let sql = format!("UPDATE wide SET c1 = c1 + 1 WHERE id % 100 = {run}");
            steps.push(Step::write(labels[0], sql, (rows - run).div_ceil(100)));
        }
        for run in 0..=self.repeat {
            let sql = format!(
                "MERGE INTO wide USING (SELECT n * 20 + {} AS id, n % 977 + {run} AS v FROM range({}) r(n)) AS s \
                 ON wide.id = s.id WHEN MATCHED THEN UPDATE SET c1 = s.v",
                19 - run % 20,
                rows / 20
            );
            steps.push(Step::write(labels[1], sql, rows / 20));
        }
        // Last, since it leaves no loaded file as it was.
        for _ in 0..=self.repeat {
            steps.push(Step::write(labels[2], "UPDATE wide SET c1 = c1 + 1".to_owned(), rows));
        }
        steps.push(self.check(Table::Wide));
        self.run(&steps).await?;
        for label in labels {
            self.report_with_first(label, 4.0);
        }
        Ok(())
    }

    async fn table_bytes(&mut self) -> anyhow::Result<f64> {
        let batches = self.ancho.run("SELECT bytes FROM system.tables WHERE table_name = 'orders'").await?;
        let found = RowSet::from_batches(&batches)?;
        found.rows.iter().flatten().find_map(Value::as_f64).context("system.tables has no size of orders")
    }

    /// Returns the megabytes in the executors' directories.
    async fn report_disk(&mut self, phase: &str, changed: &Changed) -> anyhow::Result<f64> {
        let files = stored_files(self.ancho)?;
        let megabytes = |kind: Option<&str>| {
            files.iter().filter(|(file, _)| kind_of(file) == kind).map(|(_, bytes)| bytes).sum::<u64>() as f64 / 1e6
        };
        let (data, others) = (megabytes(None), OTHER_KINDS.map(|kind| (kind, megabytes(Some(kind)))));
        let current = data.min(self.table_bytes().await? / 1e6);
        let kinds =
            [[("current data files", current), ("former data files", data - current)].as_slice(), others.as_slice()]
                .concat();
        let used: f64 = kinds.iter().map(|(_, size)| size).sum();
        let live = ("live bytes", changed.live_bytes / 1e6);
        self.findings.cost(&format!("disk in use, {phase}"), "MB", used, live, Some(2.0));
        for (kind, size) in kinds {
            self.findings.cost(&format!("disk in use, {phase}: {kind}"), "MB", size, live, None);
        }
        Ok(used)
    }
}
