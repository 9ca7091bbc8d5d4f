//! The change source of PostgreSQL against a real server, without a cluster.
mod full;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, ErrorKind},
    source::{
        Secret,
        remote::{Remote, RemoteKind},
    },
};
use ancho_integration::{postgres::Postgres, wait::wait_until};
use ancho_sources::{
    changes::{ChangeSource, ChangeStream, Event, Followed, InitialCopy, Position},
    table::ScanRequest,
};
use arrow::{array::RecordBatch, util::display::array_value_to_string};
use futures::TryStreamExt;
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(60);

/// How many slots and publications the server has.
const LEFT: &str = "SELECT (SELECT count(*) FROM pg_replication_slots) + (SELECT count(*) FROM pg_publication)";

fn remote(postgres: &Postgres, table: &str, params: &[(&str, &str)]) -> Remote {
    let port = postgres.port().to_string();
    let defaults =
        [("pg_host", "127.0.0.1"), ("pg_port", port.as_str()), ("pg_db", "postgres"), ("pg_sslmode", "disable")];
    let mut all = BTreeMap::new();
    for (key, value) in defaults.iter().chain(params) {
        all.insert((*key).to_owned(), Secret::new(*value));
    }
    Remote { kind: RemoteKind::Postgres, from: format!("postgres:{table}"), params: all }
}

async fn value(postgres: &Postgres, sql: &str) -> String {
    postgres.rows(sql).await.unwrap()[0][0].clone().unwrap()
}

async fn wait_for(postgres: &Postgres, condition: &str) {
    let probe = || async move { Ok((postgres.rows(condition).await? == [[Some("t".to_owned())]]).then_some(())) };
    wait_until(condition, DEADLINE, probe).await.unwrap();
}

/// The cells of a row, with NULL as nothing and the length of a long value.
fn line(batch: &RecordBatch, row: usize) -> String {
    let cells = batch.columns().iter().map(|column| array_value_to_string(column, row).unwrap());
    cells.map(|cell| if cell.len() > 40 { format!("#{}", cell.len()) } else { cell }).collect::<Vec<_>>().join(",")
}

/// A subscription to a table with the key `id`, under the table's name.
struct Subscription {
    source: Arc<dyn ChangeSource>,
    name: String,
    followed: Followed,
    /// That of the initial copy, then of the last commit that was read.
    position: Position,
    copied: Vec<String>,
}

impl Subscription {
    async fn new(remote: &Remote) -> Result<Self, Error> {
        let (source, name) = (ancho_sources::changes(remote)?, remote.target().to_owned());
        let primary_key = vec!["id".to_owned()];
        let copy = source.subscribe(&name, &primary_key).await?;
        Self::of(remote, name, primary_key, copy).await
    }

    async fn of(remote: &Remote, name: String, primary_key: Vec<String>, copy: InitialCopy) -> Result<Self, Error> {
        let (source, schema) = (ancho_sources::changes(remote)?, copy.table.schema());
        let projection: Vec<usize> = (0..schema.fields().len()).collect();
        let request = ScanRequest { projection: &projection, filters: &[], limit: None, parallelism: 1 };
        let mut copied = Vec::new();
        for split in copy.table.splits(request).await? {
            let mut batches = ancho_sources::read(remote, split, schema.clone(), 1024).await?;
            while let Some(batch) = batches.try_next().await? {
                copied.extend((0..batch.num_rows()).map(|row| line(&batch, row)));
            }
        }
        let followed = Followed { schema, primary_key, all_columns: true };
        Ok(Self { source, name, followed, position: copy.position, copied })
    }

    async fn follow(&self) -> Result<Box<dyn ChangeStream>, Error> {
        self.source.follow(&self.name, &self.position, &self.followed).await
    }

    /// Reads up to the end of the log: a line for each changed row, truncation and commit of changes.
    async fn read(&mut self, stream: &mut Box<dyn ChangeStream>) -> Vec<String> {
        let end = self.source.end_order().await.unwrap();
        let (mut lines, mut open) = (Vec::new(), false);
        while self.position.order < end {
            match timeout(DEADLINE, stream.next()).await.unwrap().unwrap() {
                Event::Changes(changes) => {
                    open = true;
                    for (row, operation) in changes.operations.iter().enumerate() {
                        let mut text = format!("{operation:?} {}", line(&changes.rows, row));
                        if let Some(kept) = changes.unchanged.iter().find(|unchanged| unchanged.row == row) {
                            let from = kept.old_key_row.map(|old| line(&changes.rows, old));
                            text =
                                format!("{text} keeps {:?} of {}", kept.columns, from.as_deref().unwrap_or("itself"));
                        }
                        lines.push(text);
                    }
                }
                Event::Truncate => {
                    open = true;
                    lines.push("Truncate".to_owned());
                }
                Event::Commit { position, source_time_ms } => {
                    assert!(position.order > self.position.order);
                    assert_eq!(source_time_ms.is_some(), open);
                    lines.extend(std::mem::take(&mut open).then(|| "Commit".to_owned()));
                    self.position = position;
                }
                own @ (Event::Receipt(_) | Event::Kept { .. }) => panic!("{}: {own:?}", self.name),
                Event::SchemaChanged { detail } => panic!("{}: {detail}", self.name),
            }
        }
        lines
    }

    /// Confirms the position, and waits until the slot has it.
    async fn confirm(&self, postgres: &Postgres, stream: &mut Box<dyn ChangeStream>) {
        stream.confirm(&self.position);
        let (order, name) = (self.position.order.unwrap(), &self.name);
        let sql = format!(
            "SELECT confirmed_flush_lsn - '0/0' = {order} FROM pg_replication_slots WHERE slot_name = '{name}'"
        );
        wait_for(postgres, &sql).await;
    }

    async fn assert_corrupt(&self, cause: &str) {
        let error = self.follow().await.err().expect("an error");
        assert!(error.kind == ErrorKind::Corrupt && error.message.contains(cause), "{error}");
    }
}

#[tokio::test]
async fn changes_follow_the_copy_and_resume_from_a_position() {
    let postgres = Postgres::start().await.unwrap();
    let create = "CREATE TABLE t (id int PRIMARY KEY, n numeric(5, 2), big text); \
        ALTER TABLE t ALTER big SET STORAGE EXTERNAL; INSERT INTO t VALUES (1, 1.5, repeat('x', 9000))";
    postgres.execute(create).await.unwrap();
    let mut subscription = Subscription::new(&remote(&postgres, "t", &[])).await.unwrap();
    assert_eq!(subscription.copied, ["1,1.50,#9000"]);
    let first = subscription.position.clone();

    for sql in ["UPDATE t SET n = 2; INSERT INTO t VALUES (2, NULL, 'é')", "UPDATE t SET id = 3 WHERE id = 1"] {
        postgres.execute(sql).await.unwrap();
    }
    let mut stale = subscription.follow().await.unwrap();
    let expected = [
        "Upsert 1,2.00, keeps [2] of itself",
        "Upsert 2,,é",
        "Commit",
        "Delete 1,,",
        "Upsert 3,2.00, keeps [2] of 1,,",
        "Commit",
    ];
    assert_eq!(subscription.read(&mut stale).await, expected);

    // Nothing was confirmed, and the first stream still holds the slot.
    postgres.execute("DELETE FROM t WHERE id = 2; TRUNCATE t").await.unwrap();
    let mut stream = subscription.follow().await.unwrap();
    assert_eq!(subscription.read(&mut stream).await, ["Delete 2,,", "Truncate", "Commit"]);
    postgres.execute("CREATE TABLE other AS SELECT 1 AS id").await.unwrap();
    assert!(subscription.read(&mut stream).await.is_empty());

    subscription.confirm(&postgres, &mut stream).await;
    subscription.position = first;
    subscription.assert_corrupt("has advanced").await;
    assert_eq!(value(&postgres, LEFT).await, "2");
    for _ in 0..2 {
        subscription.source.unsubscribe("t").await.unwrap();
    }
    assert_eq!(value(&postgres, LEFT).await, "0");
    subscription.assert_corrupt("no longer exists").await;
}
