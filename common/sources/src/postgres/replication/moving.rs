//! A table with a slot of its own moves to the shared one, without a copy.
//!
//! It reads its own slot until it passes a place from which the shared one has its changes too. Its positions then name
//! the shared slot, and its own is dropped once one of those is durable.
use std::time::Duration;

use ancho_core::{
    error::{Error, Result},
    source::remote::postgres::ConnectOptions,
};
use ancho_macros::async_trait;
use futures::{FutureExt, future::BoxFuture};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::{
    Replication, definition::Definition, joining::Joining, position::Token, reader, slot::Slot, trading, wire::Lsn,
};
use crate::{
    changes::{
        ChangeStream, Event, Position,
        shared_log::{Follower, SharedLog},
    },
    postgres::pool,
};

const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// From where the shared slot has a table's changes.
struct Entry {
    lsn: Lsn,
    timeline: u32,
    definition: Definition,
    /// It holds the lock of the shared slot, if that has to take the place of the table's own.
    trade: Option<Joining>,
}

enum State {
    Entering(AbortOnDropHandle<Option<Entry>>),
    Passing(Box<Entry>),
    Switching(BoxFuture<'static, Result<Box<dyn ChangeStream>>>),
    Settled,
    Failed(Error),
}

struct Moving {
    log: SharedLog,
    /// With the last position that was delivered.
    follower: Follower,
    is_partial: bool,
    stream: Box<dyn ChangeStream>,
    state: State,
    release: Option<AbortOnDropHandle<()>>,
}

/// The stream from a durable position in either slot.
pub(super) async fn follow(source: &Replication, log: &SharedLog, follower: Follower) -> Result<Box<dyn ChangeStream>> {
    if Token::parse(&follower.position.token)?.is_shared() {
        // Its last scheduler may have ended between the move and this step.
        drop_own_slot(&follower).await?;
        return log.follow(reader::open, follower).await;
    }
    let stream = SharedLog::follow_alone(reader::open, follower.clone()).await?;
    let state = State::Entering(AbortOnDropHandle::new(tokio::spawn(enter(source.clone(), follower.clone()))));
    Ok(Box::new(Moving { log: log.clone(), follower, is_partial: false, stream, state, release: None }))
}

#[async_trait]
impl ChangeStream for Moving {
    async fn next(&mut self) -> Result<Event> {
        loop {
            let event = match &mut self.state {
                State::Entering(task) => tokio::select! {
                    entry = task => {
                        self.state = entry.ok().flatten().map_or(State::Settled, |entry| State::Passing(Box::new(entry)));
                        continue;
                    }
                    event = self.stream.next() => event?,
                },
                State::Passing(entry) if !self.is_partial && self.follower.position.order >= Some(entry.lsn.0) => {
                    let token = Token::parse(&self.follower.position.token)?;
                    let Some(fingerprint) = token.fingerprint.republished(&entry.definition, &self.follower.columns)
                    else {
                        self.state = State::Settled;
                        continue;
                    };
                    self.follower.position = Token { fingerprint, timeline: Some(entry.timeline), ..token }.position();
                    let (log, follower) = (self.log.clone(), self.follower.clone());
                    let trade = entry.trade.take().map(|joining| (joining, token.lsn));
                    self.state = State::Switching(switch(log, follower, trade).boxed());
                    continue;
                }
                State::Switching(opening) => match opening.await {
                    Ok(stream) => {
                        (self.stream, self.state) = (stream, State::Settled);
                        Event::Commit { position: self.follower.position.clone(), source_time_ms: None }
                    }
                    // Whatever the cause, the stored position decides whether changes are lost.
                    Err(error) => {
                        self.state = State::Failed(Error::unavailable(error.message));
                        continue;
                    }
                },
                State::Passing(_) => self.stream.next().await?,
                State::Settled => return self.stream.next().await,
                State::Failed(error) => return Err(error.clone()),
            };
            self.is_partial = !matches!(event, Event::Commit { .. });
            if let Event::Commit { position, .. } = &event {
                self.follower.position.clone_from(position);
            }
            return Ok(event);
        }
    }

    fn confirm(&mut self, position: &Position) {
        self.stream.confirm(position);
        if self.release.is_none() && Token::parse(&position.token).is_ok_and(|token| token.is_shared()) {
            self.release = Some(AbortOnDropHandle::new(tokio::spawn(release(self.follower.clone()))));
        }
    }
}

async fn switch(log: SharedLog, follower: Follower, trade: Option<(Joining, Lsn)>) -> Result<Box<dyn ChangeStream>> {
    if let Some((joining, position)) = &trade {
        trading::trade(joining, *position).await?;
    }
    log.follow(reader::open, follower).await
}

async fn enter(source: Replication, follower: Follower) -> Option<Entry> {
    loop {
        match Box::pin(try_enter(&source, &follower)).await {
            Ok(entry) => return entry,
            Err(error) => {
                tracing::warn!(table = source.table, %error, "the table keeps its own replication slot for now")
            }
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn try_enter(source: &Replication, follower: &Follower) -> Result<Option<Entry>> {
    let joining = Joining::new(source, &follower.subscriber, &follower.columns.primary_key).await?;
    joining.shared.lock(&joining.server).await?;
    // If the dataset is gone, nobody would drop a shared slot that this creates.
    joining.own.confirmed(&joining.server.client).await?;
    if trading::is_needed(&joining).await?
        && let Some(history) = joining.server.identify().await
    {
        let definition = trading::publish(&joining, &source.table).await?;
        let lsn = joining.server.durable_end().await?;
        return Ok(Some(Entry { lsn, timeline: history.timeline, definition, trade: Some(joining) }));
    }
    let Some((history, definition)) = joining.enter().await? else { return Ok(None) };
    joining.wait_for_writers(&definition).await?;
    Ok(Some(Entry { lsn: joining.server.durable_end().await?, timeline: history.timeline, definition, trade: None }))
}

async fn release(follower: Follower) {
    while let Err(error) = drop_own_slot(&follower).await {
        tracing::warn!(slot = follower.subscriber, %error, "cannot drop a replication slot that is no longer used");
        sleep(RETRY_PAUSE).await;
    }
}

async fn drop_own_slot(follower: &Follower) -> Result<()> {
    let options = ConnectOptions::resolve(&follower.remote)?;
    let client = pool::get(&options).await?;
    Slot::own(&follower.subscriber, &options)?.remove(&client).await
}
