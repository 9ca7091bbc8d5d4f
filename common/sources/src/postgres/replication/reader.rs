//! Reads one slot for its tables, with one replication connection and one that polls the catalog.
use std::{collections::HashMap, sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::remote::postgres::ConnectOptions,
};
use ancho_macros::async_trait;
use futures::future::{BoxFuture, OptionFuture};
use tokio::{task::JoinError, time::Instant};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Replication, Stop,
    connection::{Frame, OVERSIZED, ReplicationConnection, ServerError},
    decoder::{Columns, Decoder, Source},
    defaults,
    generated::{self, Evaluator},
    pgoutput,
    position::{Fingerprint, History, Token},
    publication,
    router::Router,
    server::Server,
    slot::Slot,
    versions::Versions,
    watch::{self, Watch},
    wire::Lsn,
};
use crate::{
    changes::{
        Event,
        shared_log::{Attached, Follower, LogReader},
    },
    postgres::{catalog::describe, connection::no_reply},
    unsupported::UnsupportedValues,
};

pub(super) const CATALOG_INTERVAL: Duration = Duration::from_secs(2);
/// Without event triggers, the least time between two looks for tables whose writes fail.
const UNBLOCK_INTERVAL: Duration = Duration::from_millis(200);
/// How long the server may leave our requests for a reply unanswered.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

type Verdicts = Result<Vec<(usize, Result<Fingerprint, Stop>)>>;

struct Reader {
    options: ConnectOptions,
    slot: Slot,
    server: Arc<Server>,
    history: History,
    /// `None` after a rewind.
    connection: Option<ReplicationConnection>,
    /// The slot's position at the start; `None` before it.
    confirmed: Option<Lsn>,
    heard: Instant,
    router: Router,
    versions: Versions,
    evaluator: Evaluator,
    watches: HashMap<usize, Watch>,
    /// The decoders of tables that wait for the next start.
    behind: HashMap<usize, Decoder>,
    poll: Option<AbortOnDropHandle<Verdicts>>,
    next_poll: Instant,
    /// If our publication has no event triggers: where the log was at the last look for failing writes, and when.
    unblocked: Option<(Lsn, Instant)>,
}

pub(super) fn open(follower: Follower) -> BoxFuture<'static, Result<Box<dyn LogReader>>> {
    Box::pin(async move {
        let options = ConnectOptions::resolve(&follower.remote)?;
        let slot =
            Slot::of(&Token::parse(&follower.position.token)?, &follower.subscriber, &follower.remote, &options)?;
        let server = Arc::new(Server::checked(&options).await?);
        let mut connection = Some(Box::pin(ReplicationConnection::open(&options)).await?);
        let history = history(&mut connection).await?;
        let versions = Versions::new(&server).await?;
        let lacks_triggers = slot.owns_publication && !publication::has_triggers(&server, &slot.publication).await?;
        let reader: Box<dyn LogReader> = Box::new(Reader {
            router: Router::default(),
            versions,
            evaluator: Evaluator::new(&options),
            options,
            slot,
            server,
            history,
            connection,
            confirmed: None,
            heard: Instant::now(),
            watches: HashMap::new(),
            behind: HashMap::new(),
            poll: None,
            unblocked: lacks_triggers.then(|| (Lsn(0), Instant::now())),
            next_poll: Instant::now() + CATALOG_INTERVAL,
        });
        Ok(reader)
    })
}

/// If the server has lost the file of its timeline, this uses up the connection, and no earlier timeline is known.
async fn history(connection: &mut Option<ReplicationConnection>) -> Result<History> {
    let open = connection.as_mut().ok_or_else(ended)?;
    let mut history = open.identify_system().await?;
    if history.timeline > 1 {
        match open.forks(history.timeline).await {
            Ok(forks) => history.forks = forks,
            Err(error) if error.kind == ErrorKind::Corrupt => *connection = None,
            Err(error) => return Err(error),
        }
    }
    Ok(history)
}

#[async_trait]
impl LogReader for Reader {
    async fn attach(&mut self, id: usize, follower: &Follower) -> Result<Attached> {
        let token = Token::parse(&follower.position.token)?;
        if let Some(table) = self.router.running(id)
            && table.decoder.rewind(token.lsn).is_ok()
        {
            return Ok(Attached::Yes);
        }
        let decoder = match self.behind.remove(&id) {
            Some(decoder) => decoder,
            None => match Box::pin(self.prepare(id, follower, token)).await {
                Ok(decoder) => decoder,
                Err(Stop::SchemaChanged(detail)) => return Ok(Attached::SchemaChanged(detail)),
                Err(Stop::Failed(error)) => return Err(error),
            },
        };
        if self.confirmed.is_some() && self.router.has_passed(decoder.columns.table, decoder.token.lsn) {
            self.behind.insert(id, decoder);
            return Ok(Attached::Behind);
        }
        self.router.add(id, decoder);
        Ok(Attached::Yes)
    }

    fn detach(&mut self, id: usize) {
        self.router.remove(id);
        self.behind.remove(&id);
        self.watches.remove(&id);
    }

    async fn start(&mut self) -> Result<()> {
        let positions = self.router.positions();
        let oldest = positions.iter().map(|(_, lsn)| *lsn).min().ok_or_else(ended)?;
        self.slot.take_over(&self.server.client).await?;
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Box::pin(ReplicationConnection::open(&self.options)).await?,
        };
        let now = connection.identify_system().await?;
        if (now.system, now.timeline) != (self.history.system, self.history.timeline) {
            return Err(Error::unavailable("the server has changed its timeline"));
        }
        let started = self.slot.start(&mut connection, oldest).await;
        // The former holder may have advanced the slot meanwhile, and the server would skip ahead without a word.
        let confirmed = self.slot.confirmed(&self.server.client).await?;
        started?;
        self.router.start(oldest.max(confirmed));
        for (id, lsn) in positions {
            if let Err(error) = self.slot.check(confirmed, lsn) {
                self.router.stop(id, error.into());
            }
        }
        (self.connection, self.confirmed, self.heard) = (Some(connection), Some(confirmed), Instant::now());
        Ok(())
    }

    async fn read(&mut self) -> Result<bool> {
        if !self.decode_buffered()? && !self.router.is_full() {
            let connection = self.connection.as_mut().ok_or_else(ended)?;
            tokio::select! {
                filled = connection.fill() => {
                    filled?;
                    self.heard = Instant::now();
                    self.decode_buffered()?;
                }
                Some(verdicts) = OptionFuture::from(self.poll.as_mut()) => self.apply(verdicts)?,
            }
        }
        Ok(self.router.is_full())
    }

    async fn take(&mut self, idle: bool) -> Vec<(usize, Result<Vec<Event>>)> {
        if let Err(error) = Box::pin(self.validate()).await {
            for (id, _) in self.router.positions() {
                self.router.stop(id, Error::unavailable(error.message.clone()).into());
            }
        }
        let mut taken = Vec::new();
        for id in self.router.due(idle) {
            let Some(table) = self.router.table(id) else { continue };
            let computed = table.decoder.columns.compute(&mut self.evaluator).await;
            let (events, stop) = self.router.finish(id, computed);
            if !events.is_empty() {
                taken.push((id, Ok(events)));
            }
            match stop {
                Some(Stop::SchemaChanged(detail)) => taken.push((id, Ok(vec![Event::SchemaChanged { detail }]))),
                Some(Stop::Failed(error)) => taken.push((id, Err(error))),
                None => {}
            }
        }
        taken
    }

    /// A server that shuts down ends the connection to its catalog first. The failed poll then closes the other, for which
    /// the server would wait until all of its log is confirmed.
    async fn tick(&mut self, floor: u64, reading: bool) -> Result<()> {
        if let Some(poll) = self.poll.as_mut().filter(|poll| poll.is_finished()) {
            let verdicts = poll.await;
            self.apply(verdicts)?;
        }
        if self.poll.is_none() && Instant::now() >= self.next_poll {
            self.start_poll();
        }
        if !reading {
            self.heard = Instant::now();
        } else if self.heard.elapsed() > SILENCE_TIMEOUT {
            return Err(no_reply(SILENCE_TIMEOUT));
        }
        // Older servers would move the slot back, which hides a gap. They ignore zero.
        let (received, floor) = (self.router.received(), Lsn(floor).min(self.router.received()));
        let flushed = if Some(floor) >= self.confirmed { floor } else { Lsn(0) };
        self.confirmed = self.confirmed.max(Some(flushed));
        // The reply shows that the server is alive, and how far it has come through other tables' changes.
        let update = pgoutput::status_update(received, flushed, reading);
        self.connection.as_mut().ok_or_else(ended)?.send_copy_data(&update).await
    }

    fn rewind(&mut self) -> bool {
        (self.connection, self.confirmed) = (None, None);
        true
    }
}

impl Reader {
    async fn prepare(&mut self, id: usize, follower: &Follower, mut token: Token) -> Result<Decoder, Stop> {
        self.detach(id);
        let (server, slot) = (&self.server, &self.slot);
        token.check_server(&self.history, server.flushed().await?)?;
        slot.check(slot.confirmed(&server.client).await?, token.lsn)?;
        // First, so that the check below covers it.
        let described = Box::pin(describe(&server.client, &follower.remote)).await;
        let mut watch = Replication::new(&follower.remote)?.watch(&token, &follower.columns);
        let definition = watch.check(server, slot).await?;
        (token.fingerprint, token.timeline) =
            (watch.fingerprint.clone(), token.timeline.and(Some(self.history.timeline)));

        let expressions = generated::expressions(server, &definition).await?;
        let copied = token.fingerprint.layout.as_ref().map_or(i16::MAX, |layout| layout.copied);
        let (described, mut added) = (described?, Vec::new());
        for column in &definition.columns {
            if column.number > copied && follower.columns.schema.index_of(&column.name).is_ok() {
                let is_filled = definition
                    .heaps
                    .iter()
                    .any(|heap| heap.oid == definition.oid && heap.filled.contains(&column.name));
                let value =
                    if is_filled { Some(defaults::text(server, definition.oid, &column.name).await?) } else { None };
                added.push((column.name.clone(), value));
            }
        }
        let values = UnsupportedValues::of(&follower.remote);
        let columns =
            Columns::new(Source { table: &described, expressions: &expressions, added, values }, &follower.columns)?;
        self.watches.insert(id, watch);
        Ok(Decoder::new(columns, token, &follower.subscriber))
    }

    /// Returns whether there was a message.
    fn decode_buffered(&mut self) -> Result<bool> {
        let (connection, mut has_read) = (self.connection.as_mut().ok_or_else(ended)?, false);
        while !self.router.is_full() {
            let Some(Frame { tag, body }) = connection.buffered()? else { break };
            has_read = true;
            match tag {
                b'd' => self.router.push(pgoutput::parse(&body)?, body.len())?,
                OVERSIZED => self.router.push(pgoutput::parse_oversized(&body)?, 0)?,
                b'E' => {
                    let error = ServerError::parse(&body)?;
                    if error.sqlstate != "42704" {
                        return Err(error.into());
                    }
                    for (id, _) in self.router.positions() {
                        self.router.stop(id, Stop::SchemaChanged("the publication was dropped or renamed".to_owned()));
                    }
                }
                b'c' | b'C' => return Err(ended()),
                _ => {}
            }
        }
        Ok(has_read)
    }

    /// Any progress of the log may be DDL that took a replica identity, and the application cannot wait for the poll.
    async fn unblock_writes(&mut self) -> Result<()> {
        let received = self.router.received();
        if self.unblocked.is_some_and(|(lsn, at)| lsn != received && at.elapsed() >= UNBLOCK_INTERVAL) {
            publication::unblock_writes(&self.server, &self.slot.publication).await?;
            self.unblocked = Some((received, Instant::now()));
        }
        Ok(())
    }

    /// Stops the tables that DDL has outdated, before they report progress past the transactions of this batch.
    async fn validate(&mut self) -> Result<()> {
        let committed = self.router.take_committed();
        self.unblock_writes().await?;
        if committed.is_empty() {
            return Ok(());
        }
        let changed =
            self.versions.changed(&self.server, &self.slot.publication, self.router.oids(), &committed).await?;
        if changed.is_empty() {
            return Ok(());
        }
        // The verdicts of a running poll are older than these.
        if let Some(poll) = self.poll.take() {
            self.apply(poll.await)?;
        }
        let watches = self.watches_of(changed);
        let verdicts = watch::check_all(&self.server, &self.slot, watches).await;
        self.apply(Ok(verdicts))
    }

    fn watches_of(&mut self, ids: Vec<usize>) -> Vec<(usize, Watch)> {
        let mut watches = Vec::with_capacity(ids.len());
        for id in ids {
            if let Some((table, watch)) = self.router.running(id).zip(self.watches.get(&id)) {
                let fingerprint = table.decoder.token.fingerprint.clone();
                let changed_partitions = std::mem::take(&mut table.changed_partitions);
                watches.push((id, Watch { fingerprint, changed_partitions, ..watch.clone() }));
            }
        }
        watches
    }

    fn start_poll(&mut self) {
        let watches = self.watches_of(self.watches.keys().copied().collect());
        let (server, slot) = (Arc::clone(&self.server), self.slot.clone());
        self.poll =
            Some(AbortOnDropHandle::new(tokio::spawn(async move { watch::check_all(&server, &slot, watches).await })));
        // A little early, so that it does not miss its tick.
        self.next_poll = Instant::now() + CATALOG_INTERVAL.mul_f32(0.9);
    }

    fn apply(&mut self, verdicts: Result<Verdicts, JoinError>) -> Result<()> {
        self.poll = None;
        let verdicts = verdicts.map_err(|error| Error::internal(format!("the poll of the catalog ended: {error}")))?;
        for (id, verdict) in verdicts.map_err(|error| Error::unavailable(error.message))? {
            match verdict {
                Ok(fingerprint) => {
                    if let Some(table) = self.router.running(id) {
                        table.decoder.token.fingerprint = fingerprint;
                    }
                }
                Err(stop) => self.router.stop(id, stop),
            }
        }
        Ok(())
    }
}

fn ended() -> Error {
    Error::unavailable("the replication stream has ended")
}
