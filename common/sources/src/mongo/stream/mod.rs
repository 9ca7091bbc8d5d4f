//! MongoDB's change streams. A position is a cluster time, and the server keeps nothing for a subscriber.
mod added;
mod feed;
mod follower;
mod position;
mod reader;

use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, mongodb::Options},
};
use ancho_macros::async_trait;
use arrow::datatypes::{Schema, SchemaRef};
use parking_lot::Mutex;

use self::position::OplogToken;
use super::{
    scan::Split,
    server::{Source, last_write, names, order, refusal},
    table::{MongoTable, Purpose},
    values::{ID, Ids},
};
use crate::{
    changes::{
        ChangeSource, ChangeStream, Evolution, Followed, InitialCopy, Position,
        shared_log::{Follower, SharedLog},
    },
    table::SourceTableRef,
};

pub(crate) fn changes(remote: &Remote) -> Result<Arc<dyn ChangeSource>> {
    Ok(Arc::new(Oplog { remote: remote.clone(), described: Mutex::new(None) }))
}

#[derive(Debug)]
struct Oplog {
    remote: Remote,
    /// The next copy is of this state, which has exactly the described columns.
    described: Mutex<Option<Arc<MongoTable>>>,
}

#[async_trait]
impl ChangeSource for Oplog {
    fn group(&self) -> Option<String> {
        Options::resolve(&self.remote).ok().map(|options| format!("mongodb://{}", options.address()))
    }

    fn log(&self, _: &str) -> Option<String> {
        let options = Options::resolve(&self.remote).ok()?;
        Some(format!("mongodb://{}@{}/{}", options.user, options.address(), names(&self.remote, &options).ok()?.0))
    }

    async fn describe(&self) -> Result<SourceTableRef> {
        let table = Arc::new(MongoTable::open(&self.remote, Purpose::Copy).await?);
        *self.described.lock() = Some(Arc::clone(&table));
        Ok(table)
    }

    async fn describe_at(&self, position: &Position, stored: &SchemaRef) -> Result<SourceTableRef> {
        let added = added::get(&self.remote, &OplogToken::of(position)?)
            .into_iter()
            .filter(|field| stored.index_of(field.name()).is_err());
        let schema = Arc::new(Schema::new(stored.fields().iter().cloned().chain(added).collect::<Vec<_>>()));
        Ok(Arc::new(MongoTable { schema, uuid: None, split: Split::default(), rows: None }))
    }

    async fn subscribe(&self, _: &str, primary_key: &[String]) -> Result<InitialCopy> {
        if primary_key != [ID] {
            return Err(Error::invalid(
                "MongoDB names a deleted document only by `_id`; set `primary_key: _id`, or remove the key",
            ));
        }
        let described = self.described.lock().take();
        let table = match described {
            Some(table) => table,
            None => Arc::new(MongoTable::open(&self.remote, Purpose::Copy).await?),
        };
        let (time, ids) = (table.split.at.map_or(0, order), table.split.ids.unwrap_or(Ids::MIXED));
        let position =
            OplogToken { time, collection: table.uuid.clone().unwrap_or_default(), ids, alterations: 0 }.position();
        Ok(InitialCopy { table, position })
    }

    async fn follow(&self, subscriber: &str, position: &Position, columns: &Followed) -> Result<Box<dyn ChangeStream>> {
        SharedLog::follow_alone(reader::open, Follower::new(&self.remote, subscriber, position, columns)).await
    }

    async fn follow_shared(
        &self,
        log: &SharedLog,
        subscriber: &str,
        position: &Position,
        columns: &Followed,
    ) -> Result<Box<dyn ChangeStream>> {
        log.follow(reader::open, Follower::new(&self.remote, subscriber, position, columns)).await
    }

    async fn evolve(&self, _: &str, position: &Position, columns: &Followed) -> Result<Option<Evolution>> {
        let token = OplogToken::of(position)?;
        let evolves = columns.all_columns && added::forget(&self.remote, &token);
        Ok(evolves.then(|| OplogToken { alterations: token.alterations + 1, ..token }.position().into()))
    }

    async fn end_order(&self) -> Result<Option<u64>> {
        last_write(&Source::open(&self.remote).await?.database).await?.map(Some).map_err(refusal)
    }

    async fn unsubscribe(&self, _: &str) -> Result<()> {
        Ok(())
    }
}
