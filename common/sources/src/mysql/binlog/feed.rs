//! Gives a decoder the log, and the XA transactions that were prepared before the place where it began.
//!
//! The server does not tell the GTID of a prepared transaction. So when an unknown one commits, a second connection reads
//! what came before.
use std::time::Duration;

use ancho_core::{
    error::{Error, Result},
    source::remote::mysql::ConnectOptions,
};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::{
    decoder::{Decoder, UnknownXa},
    dump::Dump,
    gtid::GtidSet,
    server::{Settings, gtids, logged},
    xa::Prepared,
};
use crate::mysql::connection::Connection;

/// How many transactions each try goes back.
const DEPTHS: [u64; 3] = [1 << 8, 1 << 13, 1 << 18];
const SEARCH_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Feed {
    server: ConnectOptions,
    dump: Dump,
    search: Option<AbortOnDropHandle<Result<Prepared>>>,
}

impl Feed {
    /// Asks for all transactions but the `known` ones.
    pub(super) async fn start(server: ConnectOptions, connection: Connection, known: &GtidSet) -> Result<Self> {
        Ok(Self { server, dump: Dump::start(connection, known).await?, search: None })
    }

    /// Takes the decoder one step further, and returns how many bytes were read. Dropping the future loses nothing.
    pub(super) async fn step(&mut self, decoder: &mut Decoder) -> Result<usize> {
        if let Some(search) = &mut self.search {
            let ended = search.await;
            self.search = None;
            let found = ended.map_err(|error| Error::internal(format!("searching the binary log: {error}")))?;
            decoder.resume(found?)?;
            return Ok(0);
        }
        let event = self.dump.next().await?;
        decoder.push(&event)?;
        if let Some(unknown) = decoder.awaited() {
            self.search = Some(AbortOnDropHandle::new(tokio::spawn(search_in_time(self.server.clone(), unknown))));
        }
        Ok(event.data().len())
    }
}

async fn search_in_time(server: ConnectOptions, unknown: UnknownXa) -> Result<Prepared> {
    timeout(SEARCH_TIMEOUT, Box::pin(look_back(server, unknown))).await.unwrap_or_else(|_| Ok(Prepared::default()))
}

/// The transactions that are open just before the commit; none if the unknown one is not among them.
async fn look_back(server: ConnectOptions, unknown: UnknownXa) -> Result<Prepared> {
    let mut searched = GtidSet::default();
    for depth in DEPTHS {
        let mut connection = Connection::open(&server).await?;
        let settings = Settings::read(&mut connection).await?;
        if !logged(&mut connection).await?.contains(&unknown.commit) {
            return Err(Error::unavailable("the server lacks a transaction that its binary log has sent"));
        }
        let executed = gtids(&mut connection, "gtid_executed").await?;
        let purged = gtids(&mut connection, "gtid_purged").await?;
        // It reaches up to the commit, so it also has the outcomes of all that it prepares and that have ended.
        let window = unknown.commit.preceding(depth).common(&unknown.executed).without(&purged);
        if searched.contains(&window) {
            break;
        }
        let known = executed.without(&window);
        let mut dump = Dump::start(connection, &known).await?;
        let mut decoder = Decoder::new(&settings);
        while !decoder.executed().contains(&window) {
            let event = dump.next().await?;
            decoder.push(&event)?;
        }
        let found = decoder.into_prepared();
        if found.has(&unknown.xid) {
            return Ok(found);
        }
        searched = window;
    }
    Ok(Prepared::default())
}
