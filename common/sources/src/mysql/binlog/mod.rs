//! MySQL's binary log as a change stream. A position is a GTID set, and the server keeps nothing for a subscriber.
mod cascades;
mod charset;
pub(super) mod copy;
mod decoder;
mod definition;
mod dump;
mod feed;
mod follower;
mod gtid;
mod images;
mod json;
mod labels;
mod position;
mod purged;
mod reader;
pub(super) mod server;
mod statement;
mod undo;
mod widening;
mod xa;

use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, mysql::ConnectOptions},
};
use ancho_macros::async_trait;

use self::{
    copy::{CopiedTable, Split},
    definition::{Definition, name_of},
    gtid::GtidSet,
    position::BinlogToken,
    server::{Settings, gtids, obstacles},
};
use super::{connection::Connection, table::MysqlTable};
use crate::{
    changes::{
        ChangeSource, ChangeStream, Evolution, Followed, InitialCopy, Position,
        shared_log::{Follower, SharedLog},
    },
    table::SourceTableRef,
};

pub(crate) fn changes(remote: &Remote) -> Result<Arc<dyn ChangeSource>> {
    Ok(Arc::new(Binlog { remote: remote.clone() }))
}

#[derive(Debug)]
struct Binlog {
    remote: Remote,
}

impl Binlog {
    async fn connect(&self) -> Result<Connection> {
        Connection::open(&ConnectOptions::resolve(&self.remote)?).await
    }

    async fn definition(&self, connection: &mut Connection) -> Result<Definition> {
        let settings = Settings::read(connection).await?;
        Definition::read(connection, &settings, &self.remote).await
    }
}

#[async_trait]
impl ChangeSource for Binlog {
    fn group(&self) -> Option<String> {
        ConnectOptions::resolve(&self.remote).ok().map(|server| format!("mysql://{}:{}", server.host, server.port))
    }

    fn log(&self, _: &str) -> Option<String> {
        let server = ConnectOptions::resolve(&self.remote).ok()?;
        Some(format!("mysql://{}@{}:{}/{:?}", server.user, server.host, server.port, server.ssl_mode))
    }

    fn follows_without_key(&self) -> bool {
        true
    }

    async fn describe(&self) -> Result<SourceTableRef> {
        Ok(Arc::new(MysqlTable::open(&self.remote).await?))
    }

    async fn missed_changes(&self) -> Result<Option<String>> {
        let mut connection = self.connect().await?;
        let settings = Settings::read(&mut connection).await?;
        if settings.logs_cascades() {
            return Ok(None);
        }
        let name = name_of(&self.remote)?.folded(settings.ignores_case());
        cascades::unseen(&mut connection, &name).await
    }

    async fn subscribe(&self, _: &str, primary_key: &[String]) -> Result<InitialCopy> {
        let mut connection = self.connect().await?;
        let obstacles = obstacles(&mut connection, Some(&name_of(&self.remote)?.database)).await?;
        if !obstacles.is_empty() {
            let listed: Vec<_> =
                obstacles.iter().map(|found| format!("{} ({})", found.problem, found.remedy)).collect();
            return Err(Error::invalid(format!("cannot follow {}: {}", self.remote.from, listed.join("; "))));
        }
        // In this order, DDL that the definition may have missed is in the log after the position.
        let executed = gtids(&mut connection, "gtid_executed").await?;
        let definition = self.definition(&mut connection).await?;
        // Only if rows keep their keys may a cascade come again that the copy has already.
        let has_cascades = !primary_key.is_empty()
            && !definition
                .parents
                .iter()
                .filter_map(|parent| parent.link.as_ref())
                .any(|link| link.sets_null && primary_key.contains(&link.column));
        let token = BinlogToken {
            executed,
            prepared: GtidSet::default(),
            definition: definition.hash(),
            columns: definition.columns.len(),
            cascades: cascades::hash(&definition.parents).filter(|_| has_cascades),
        };
        let position = token.position();
        let table = CopiedTable { table: self.describe().await?, split: Split { token, key: primary_key.to_vec() } };
        Ok(InitialCopy { table: Arc::new(table), position })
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

    /// The stream checks the statements that added the columns once it gets to them.
    async fn evolve(&self, _: &str, position: &Position, columns: &Followed) -> Result<Option<Evolution>> {
        let (token, definition) = (BinlogToken::of(position)?, self.definition(&mut self.connect().await?).await?);
        let mut readable = definition.columns.iter().filter(|column| column.mysql_type.is_some());
        let is_current = !columns.all_columns || readable.all(|column| columns.schema.index_of(&column.name).is_ok());
        let evolves = is_current && definition.extends(token.definition);
        Ok(evolves.then(|| BinlogToken { definition: definition.hash(), ..token }.position().into()))
    }

    async fn end_order(&self) -> Result<Option<u64>> {
        Ok(Some(gtids(&mut self.connect().await?, "gtid_executed").await?.count()))
    }

    /// The copy cannot take cascades back out.
    async fn copy_settles_at(&self, position: &Position) -> Result<Option<u64>> {
        if BinlogToken::of(position)?.cascades.is_none() {
            return Ok(None);
        }
        self.end_order().await
    }

    /// The order of another server's log says nothing about this position.
    async fn is_outdated(&self, _: &str, position: &Position, _: &Followed) -> Result<bool> {
        Ok(!server::logged(&mut self.connect().await?).await?.contains(&BinlogToken::of(position)?.executed))
    }

    async fn unsubscribe(&self, _: &str) -> Result<()> {
        Ok(())
    }
}
