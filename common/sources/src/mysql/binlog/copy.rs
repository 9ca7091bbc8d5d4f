//! The rows of a table at a GTID set, without a lock.
//!
//! The server cannot tell which transactions a snapshot has. So the copy takes a later snapshot, reads the log from its
//! position to beyond that, and [undoes](super::undo) these few changes. Cascades remain, so a table that has them is
//! shown only once its stream has passed the snapshot.
use std::time::Duration;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, mysql::ConnectOptions},
};
use ancho_macros::async_trait;
use arrow::{compute::concat_batches, datatypes::SchemaRef};
use bytes::Bytes;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::{
    decoder::Decoder,
    definition::Definition,
    feed::Feed,
    follower::{End, Table},
    gtid::GtidSet,
    position::BinlogToken,
    server::{Settings, gtids, logged},
    statement::Name,
    undo::Undo,
};
use crate::{
    Batches,
    changes::{Event, Followed},
    mysql::{connection::Connection, scan},
    table::{ScanRequest, SourceTable, SourceTableRef, UnsupportedColumn},
};

/// How often a table without a key is tried for an instant without a commit, before it is locked for one.
const UNLOCKED_ATTEMPTS: usize = 200;
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Split {
    pub(super) token: BinlogToken,
    pub(super) key: Vec<String>,
}

#[derive(Debug)]
pub(super) struct CopiedTable {
    pub(super) table: SourceTableRef,
    pub(super) split: Split,
}

#[async_trait]
impl SourceTable for CopiedTable {
    fn schema(&self) -> SchemaRef {
        self.table.schema()
    }

    fn unsupported_columns(&self) -> Vec<UnsupportedColumn> {
        self.table.unsupported_columns()
    }

    fn primary_key(&self) -> Vec<String> {
        self.table.primary_key()
    }

    fn estimated_rows(&self) -> Option<u64> {
        self.table.estimated_rows()
    }

    fn pushdown(&self, _: &Expr) -> TableProviderFilterPushDown {
        TableProviderFilterPushDown::Unsupported
    }

    async fn splits(&self, _: ScanRequest<'_>) -> Result<Vec<Bytes>> {
        Ok(vec![serde_json::to_vec(&self.split).map_err(|error| Error::internal(error.to_string()))?.into()])
    }
}

pub(in crate::mysql) async fn read(
    remote: &Remote,
    split: Bytes,
    schema: SchemaRef,
    batch_rows: usize,
) -> Result<Batches> {
    let Split { token, key } = serde_json::from_slice(&split).map_err(|error| Error::internal(error.to_string()))?;
    let server = ConnectOptions::resolve(remote)?;
    let mut connection = Connection::open(&server).await?;
    let settings = Settings::read(&mut connection).await?;
    let definition = Definition::read(&mut connection, &settings, remote).await?;
    // Without a key, deletes have the whole row.
    let followed = Followed { schema: schema.clone(), primary_key: Vec::new(), all_columns: false };
    let table = Table::new(remote, definition, token, &followed).map_err(|end| match end {
        End::Outdated(detail) => changed(&detail),
        End::Failed(error) => error,
    })?;
    let (select, name, mut decoder) = (table.select(), table.definition.name.clone(), Decoder::new(&settings));
    decoder.tables.insert(0, table);
    decoder.start();
    let mut window = Window {
        server: server.clone(),
        decoder,
        feed: None,
        undo: Undo::new(&schema, &key)?,
        changed: GtidSet::default(),
    };
    let begun = timeout(SNAPSHOT_TIMEOUT, window.begin(&mut connection, &name, key.is_empty())).await;
    begun.map_err(|_| Error::unavailable("the binary log did not reach the snapshot of the copy"))??;

    let mut undo = window.undo;
    let restored = concat_batches(&schema, &undo.restored()?)?;
    let scanned = scan::run(connection, remote, select.into(), schema, batch_rows).await?;
    let rows = stream::iter([Ok(restored)]).chain(scanned.map(move |rows| undo.filter(rows?))).boxed();
    let guarded = stream::try_unfold((rows, Box::pin(blocks_ddl(server, name))), |(mut rows, mut blocks)| async move {
        let next = tokio::select! {
            biased;
            error = &mut blocks => Err(error),
            next = rows.try_next() => next,
        };
        next.map(|batch| batch.map(|batch| (batch, (rows, blocks))))
    });
    Ok(guarded.boxed())
}

/// The log between the position and the snapshot.
struct Window {
    server: ConnectOptions,
    decoder: Decoder,
    /// Not needed if the server is idle.
    feed: Option<Feed>,
    undo: Undo,
    /// The transactions up to the table's last change.
    changed: GtidSet,
}

impl Window {
    /// Gives the connection a snapshot from which `undo` leads back to the position.
    async fn begin(&mut self, connection: &mut Connection, name: &Name, is_keyless: bool) -> Result<()> {
        for attempt in 0..=UNLOCKED_ATTEMPTS {
            let mut lock = None;
            if attempt == UNLOCKED_ATTEMPTS {
                let locked = lock.insert(impatient(&self.server).await?).rows(format!("LOCK TABLES {name} READ")).await;
                locked.map_err(|error| {
                    error.context("a table without a key that is written all the time needs LOCK TABLES")
                })?;
            }
            let at_least = gtids(connection, "gtid_executed").await?;
            connection.rows("START TRANSACTION WITH CONSISTENT SNAPSHOT".to_owned()).await?;
            let at_most = logged(connection).await?;
            drop(lock);
            if !at_most.contains(self.decoder.executed()) {
                return Err(changed("the server lacks transactions that it had"));
            }
            self.read_to(&at_most).await?;
            if !is_keyless || at_least.contains(&self.changed) {
                return Ok(());
            }
        }
        Err(changed("it has no key, and was written all the time"))
    }

    async fn read_to(&mut self, end: &GtidSet) -> Result<()> {
        while !self.decoder.executed().contains(end) {
            let Some(feed) = &mut self.feed else {
                let connection = Connection::open(&self.server).await?;
                self.feed = Some(Feed::start(self.server.clone(), connection, self.decoder.executed()).await?);
                continue;
            };
            feed.step(&mut self.decoder).await?;
            for (_, events) in self.decoder.take(false) {
                for event in events? {
                    match event {
                        Event::Changes(changes) => self.undo.add(&changes)?,
                        Event::Commit { .. } => self.changed = self.decoder.executed().clone(),
                        Event::SchemaChanged { detail } => return Err(changed(&detail)),
                        _ => return Err(changed("it was truncated")),
                    }
                }
            }
        }
        Ok(())
    }
}

/// Ends once DDL waits for the scan. All statements on the table then wait behind that, also this one.
async fn blocks_ddl(server: ConnectOptions, name: Name) -> Error {
    loop {
        sleep(Duration::from_secs(1)).await;
        if let Ok(mut connection) = impatient(&server).await
            && connection.times_out_on_lock(format!("SELECT 1 FROM {name} LIMIT 0")).await
        {
            return Error::unavailable(format!(
                "the copy of {name} gave way to a statement that needs the table alone"
            ));
        }
    }
}

async fn impatient(server: &ConnectOptions) -> Result<Connection> {
    let mut connection = Connection::open(server).await?;
    connection.rows("SET lock_wait_timeout = 1".to_owned()).await?;
    Ok(connection)
}

fn changed(detail: &str) -> Error {
    Error::unavailable(format!("the table changed while its copy began: {detail}"))
}
