//! The one reader of the log that the tables of a server share.
use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::remote::mysql::ConnectOptions,
};
use ancho_macros::async_trait;
use futures::future::BoxFuture;

use super::{
    decoder::Decoder,
    definition::Definition,
    feed::Feed,
    follower::{End, Table},
    position::BinlogToken,
    purged::PurgedWatch,
    server::{Settings, gtids, logged},
};
use crate::{
    changes::{
        Event,
        shared_log::{Attached, Follower, LogReader},
    },
    mysql::connection::Connection,
};

const BATCH_BYTES: usize = 1 << 20;

struct Reader {
    server: ConnectOptions,
    settings: Settings,
    /// It becomes `feed`, so positions are checked against the very server that sends the log.
    connection: Option<Connection>,
    feed: Option<Feed>,
    decoder: Decoder,
    purged: PurgedWatch,
    bytes: usize,
}

pub(super) fn open(follower: Follower) -> BoxFuture<'static, Result<Box<dyn LogReader>>> {
    Box::pin(async move {
        let server = ConnectOptions::resolve(&follower.remote)?;
        let mut connection = Connection::open(&server).await?;
        let settings = Settings::read(&mut connection).await?;
        let (decoder, purged) = (Decoder::new(&settings), PurgedWatch::start(server.clone()));
        Ok(Box::new(Reader { server, settings, connection: Some(connection), feed: None, decoder, purged, bytes: 0 })
            as Box<dyn LogReader>)
    })
}

#[async_trait]
impl LogReader for Reader {
    async fn attach(&mut self, id: usize, follower: &Follower) -> Result<Attached> {
        let token = BinlogToken::of(&follower.position)?;
        let table = match &mut self.connection {
            Some(connection) => table(connection, &self.settings, follower, token).await,
            None if self.decoder.is_past(&token) => return Ok(Attached::Behind),
            None => table(&mut Connection::open(&self.server).await?, &self.settings, follower, token).await,
        };
        match table {
            Ok(table) => {
                self.decoder.tables.insert(id, table);
                Ok(Attached::Yes)
            }
            Err(End::Outdated(detail)) => Ok(Attached::SchemaChanged(detail)),
            Err(End::Failed(error)) if error.kind == ErrorKind::NotFound => Ok(Attached::SchemaChanged(error.message)),
            Err(End::Failed(error)) => Err(error),
        }
    }

    fn detach(&mut self, id: usize) {
        self.decoder.tables.remove(&id);
    }

    async fn start(&mut self) -> Result<()> {
        let connection = self.connection.take().ok_or_else(|| Error::internal("the binary log was started twice"))?;
        let known = self.decoder.start();
        self.feed = Some(Feed::start(self.server.clone(), connection, &known).await?);
        Ok(())
    }

    async fn read(&mut self) -> Result<bool> {
        let feed = self.feed.as_mut().ok_or_else(|| Error::internal("the binary log was not started"))?;
        let bytes = feed.step(&mut self.decoder).await?;
        self.bytes += bytes;
        Ok(self.bytes >= BATCH_BYTES)
    }

    async fn take(&mut self, idle: bool) -> Vec<(usize, Result<Vec<Event>>)> {
        self.bytes = 0;
        self.decoder.take(idle)
    }

    async fn tick(&mut self, _: u64, reading: bool) -> Result<()> {
        self.purged.check(self.decoder.executed(), reading)
    }
}

async fn table(
    connection: &mut Connection,
    settings: &Settings,
    follower: &Follower,
    token: BinlogToken,
) -> Result<Table, End> {
    if !logged(connection).await?.contains(&token.executed) {
        return Err(Error::corrupt(
            "the server lacks transactions that the table has; it was replaced, restored or reset",
        )
        .into());
    }
    if !token.executed.without(&token.prepared).contains(&gtids(connection, "gtid_purged").await?) {
        return Err(Error::corrupt(
            "the server has purged a binary log that was not read; see binlog_expire_logs_seconds. \
             Loading a dump that sets gtid_purged has the same effect",
        )
        .into());
    }
    let definition = Definition::read(connection, settings, &follower.remote).await?;
    Table::new(&follower.remote, definition, token, &follower.columns)
}
