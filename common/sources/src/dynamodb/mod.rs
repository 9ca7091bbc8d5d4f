//! DynamoDB tables and their streams, through the JSON API.
mod client;
mod item;
mod keys;
mod scan;
mod shards;
mod stream;
mod table;

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use ancho_core::{
    clock::now_ms,
    error::{Error, Result},
    source::remote::{Remote, mapping::sets_null},
};
use ancho_macros::async_trait;
use arrow::datatypes::{Fields, Schema, SchemaRef};
use parking_lot::Mutex;

pub(crate) use self::scan::read;
use self::{
    client::Client,
    shards::Shards,
    stream::Reader,
    table::{Description, DynamoTable},
};
use crate::{
    changes::{ChangeSource, ChangeStream, Followed, InitialCopy, Position},
    documents::Rows,
    table::{SourceTable, SourceTableRef},
};

pub(crate) async fn open(remote: &Remote) -> Result<SourceTableRef> {
    Ok(Arc::new(DynamoTable::open(remote, &Client::new(remote)?, None).await?))
}

pub(crate) fn changes(remote: &Remote) -> Result<Arc<dyn ChangeSource>> {
    Ok(Arc::new(TableStream { remote: remote.clone(), described: Mutex::default(), reads_all: AtomicBool::new(false) }))
}

#[derive(Debug)]
struct TableStream {
    remote: Remote,
    /// The columns of the last sample. A copy has them, whatever another sample would show.
    described: Mutex<Option<SchemaRef>>,
    /// Whether all items decide the types. That takes a scan, so it is off until a sample has proved too small.
    reads_all: AtomicBool,
}

#[async_trait]
impl ChangeSource for TableStream {
    /// Records do not tell their transaction.
    fn group(&self) -> Option<String> {
        None
    }

    async fn describe(&self) -> Result<SourceTableRef> {
        let client = Client::new(&self.remote)?;
        let mut table = DynamoTable::open(&self.remote, &client, None).await?;
        table.description.stream_arn()?;
        if self.reads_all.load(Ordering::Relaxed) {
            table.widen(&self.remote, &client).await?;
        }
        *self.described.lock() = Some(table.schema());
        Ok(Arc::new(table))
    }

    async fn describe_at(&self, _position: &Position, stored: &SchemaRef) -> Result<SourceTableRef> {
        Ok(Arc::new(DynamoTable::open(&self.remote, &Client::new(&self.remote)?, Some(Arc::clone(stored))).await?))
    }

    fn infer_from_all_rows(&self) -> bool {
        self.reads_all.store(true, Ordering::Relaxed);
        true
    }

    /// A scan is no snapshot. Each record has a whole item, so applying those from before the scan on makes up for that.
    async fn subscribe(&self, _subscriber: &str, primary_key: &[String]) -> Result<InitialCopy> {
        let client = Client::new(&self.remote)?;
        let described = self.described.lock().take();
        let table = DynamoTable::open(&self.remote, &client, described).await?;
        let key = table.description.key_names();
        if key.len() != primary_key.len() || !key.iter().all(|name| primary_key.contains(name)) {
            return Err(Error::invalid(format!("changes name items by ({}): remove `primary_key`", key.join(", "))));
        }
        let position = Reader::end(client, table.description.stream_arn()?, table.column_names()).await?;
        Ok(InitialCopy { table: Arc::new(table), position })
    }

    async fn follow(
        &self,
        _subscriber: &str,
        position: &Position,
        columns: &Followed,
    ) -> Result<Box<dyn ChangeStream>> {
        let (client, shards) = (Client::new(&self.remote)?, Shards::parse(&position.token)?);
        if Description::fetch(&client).await?.stream_arn()? != shards.stream_arn {
            return Err(Error::corrupt("the table has another stream than the one that was followed"));
        }
        let fields: Fields =
            columns.schema.fields().iter().map(|field| field.as_ref().clone().with_nullable(true)).collect();
        let rows = Rows::new(Arc::new(Schema::new(fields)), &shards.columns)
            .misfits_as_null(sets_null(&self.remote), columns.primary_key.clone());
        // If changes of columns are blocked, a new copy would scan the table in vain, again and again.
        let widens = columns.all_columns.then(|| self.remote.clone());
        Ok(Reader::new(client, shards, position.order.unwrap_or(0)).follow(rows, widens))
    }

    async fn end_order(&self) -> Result<Option<u64>> {
        Ok(Some(now_ms()))
    }

    async fn unsubscribe(&self, _subscriber: &str) -> Result<()> {
        Ok(())
    }
}
