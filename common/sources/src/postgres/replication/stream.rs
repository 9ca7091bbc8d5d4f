//! An open change stream. Its task reads and decodes, sends status updates and polls the catalog, whether or not the
//! consumer takes events.
use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
    vec,
};

use ancho_common::error::{Error, Result};
use async_trait::async_trait;
use futures::{StreamExt, stream};
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval, sleep, sleep_until},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Stop,
    connection::{Frame, ReplicationConnection, ServerError},
    decoder::Decoder,
    definition::Lookup,
    pgoutput,
    position::Fingerprint,
    slot::Slot,
    wire::Lsn,
};
use crate::{
    changes::{ChangeStream, Event, Followed, Position},
    postgres::connection::{Connection, no_reply},
};

const STATUS_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const CATALOG_INTERVAL: Duration = Duration::from_secs(2);
/// How long the server may leave our requests for a reply unanswered.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// The least time between batches that are not full, so that small transactions share one.
const BATCH_INTERVAL: Duration = Duration::from_millis(5);
/// The batches that wait for the consumer. Beyond them, TCP holds the server back.
const QUEUED_BATCHES: usize = 4;

type Sender = mpsc::Sender<Result<Vec<Event>>>;

/// Looks for the changes of a table that the log does not carry.
pub(super) struct Watch {
    pub client: Connection,
    pub slot: Slot,
    pub lookup: Lookup,
    pub followed: Followed,
    pub fingerprint: Fingerprint,
}

impl Watch {
    /// The table's fingerprint, if it can still be followed.
    pub(super) async fn check(&mut self) -> Result<Fingerprint, Stop> {
        let Lookup { table, publication, .. } = &self.lookup;
        let Some(definition) = self.lookup.read(&self.client).await? else {
            return Err(Stop::SchemaChanged(format!("{table} was dropped or renamed")));
        };
        if let Some(cause) = self.slot.unblock_writes(&self.client, &definition).await? {
            return Err(Stop::SchemaChanged(cause));
        }
        self.fingerprint = self.fingerprint.advance(&definition, &self.followed).map_err(Stop::SchemaChanged)?;
        definition
            .check_table(table, &self.followed.primary_key)
            .and_then(|()| definition.check_publication(table, publication))
            .map_err(|error| Stop::SchemaChanged(error.message))?;
        Ok(self.fingerprint)
    }
}

pub(super) struct Stream {
    events: vec::IntoIter<Event>,
    batches: mpsc::Receiver<Result<Vec<Event>>>,
    /// The last confirmed position; zero, which the server ignores, before the first.
    confirmed: Arc<AtomicU64>,
    _task: Option<AbortOnDropHandle<()>>,
}

impl Stream {
    /// Takes over a connection on which replication has started.
    pub(super) fn start(connection: ReplicationConnection, decoder: Decoder, watch: Watch) -> Self {
        let (sender, batches) = mpsc::channel(QUEUED_BATCHES);
        let confirmed = Arc::new(AtomicU64::new(0));
        let receiver = Receiver { connection, decoder, confirmed: confirmed.clone() };
        let task = tokio::spawn(async move {
            let Err(stop) = Box::pin(receiver.run(watch, &sender)).await;
            let last = match stop {
                Stop::SchemaChanged(detail) => Ok(vec![Event::SchemaChanged { detail }]),
                Stop::Failed(error) => Err(error),
            };
            // It fails only if the stream was dropped.
            let _ = sender.send(last).await;
        });
        Self { events: Vec::new().into_iter(), batches, confirmed, _task: Some(AbortOnDropHandle::new(task)) }
    }

    /// A stream whose table changed while it was not followed.
    pub(super) fn schema_changed(detail: String) -> Self {
        let events = vec![Event::SchemaChanged { detail }].into_iter();
        Self { events, batches: mpsc::channel(1).1, confirmed: Arc::default(), _task: None }
    }
}

#[async_trait]
impl ChangeStream for Stream {
    async fn next(&mut self) -> Result<Event> {
        loop {
            if let Some(event) = self.events.next() {
                return Ok(event);
            }
            let batch = self.batches.recv().await.ok_or_else(ended)?;
            self.events = batch?.into_iter();
        }
    }

    fn confirm(&mut self, position: &Position) {
        self.confirmed.fetch_max(position.order.unwrap_or(0), Ordering::Relaxed);
    }
}

struct Receiver {
    connection: ReplicationConnection,
    decoder: Decoder,
    confirmed: Arc<AtomicU64>,
}

impl Receiver {
    /// Closes both connections when it returns. A server that shuts down ends the one to its catalog first, and would
    /// otherwise wait for all of its log to be confirmed.
    async fn run(mut self, watch: Watch, sender: &Sender) -> Result<Infallible, Stop> {
        let mut checks = stream::unfold(watch, |mut watch| async move {
            sleep(CATALOG_INTERVAL).await;
            let checked = watch.check().await;
            Some((checked, watch))
        })
        .boxed();
        let mut status = interval(STATUS_INTERVAL);
        status.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut heard, mut next_batch) = (Instant::now(), Instant::now());
        loop {
            self.decode_buffered()?;
            let reading = !self.decoder.is_full();
            let room = async move {
                if reading && Instant::now() < next_batch {
                    sleep_until(next_batch).await;
                }
                sender.reserve().await
            };
            tokio::select! {
                permit = room, if self.decoder.has_events() => {
                    permit.map_err(|_| ended())?.send(Ok(self.decoder.finish()?));
                    next_batch = Instant::now() + BATCH_INTERVAL;
                }
                filled = self.connection.fill(), if reading => {
                    filled?;
                    heard = Instant::now();
                }
                _ = status.tick() => {
                    if !reading {
                        heard = Instant::now();
                    } else if heard.elapsed() > SILENCE_TIMEOUT {
                        return Err(no_reply(SILENCE_TIMEOUT).into());
                    }
                    // The reply shows that the server is alive, and how far it has come through other tables' changes.
                    let confirmed = Lsn(self.confirmed.load(Ordering::Relaxed));
                    let update = pgoutput::status_update(self.decoder.received(), confirmed, reading);
                    self.connection.send_copy_data(&update).await?;
                }
                Some(checked) = checks.next() => self.decoder.set_fingerprint(checked?),
            }
        }
    }

    fn decode_buffered(&mut self) -> Result<(), Stop> {
        while !self.decoder.is_full() {
            let Some(Frame { tag, body }) = self.connection.buffered()? else { break };
            match tag {
                b'd' => self.decoder.push(pgoutput::parse(&body)?)?,
                b'E' => {
                    let error = ServerError::parse(&body)?;
                    return Err(match error.sqlstate.as_str() {
                        "42704" => Stop::SchemaChanged("the publication was dropped or renamed".to_owned()),
                        _ => Stop::Failed(error.into()),
                    });
                }
                b'c' | b'C' => return Err(ended().into()),
                _ => {}
            }
        }
        Ok(())
    }
}

fn ended() -> Error {
    Error::unavailable("the replication stream has ended")
}
