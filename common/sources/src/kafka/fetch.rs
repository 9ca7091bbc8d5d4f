//! Fetches from a partition, and finds out why a fetch was empty: the client only logs errors and hides throttling.
use std::time::Duration;

use ancho_core::error::{Error, Result};
use futures::FutureExt;
use krafka::{ConsumerRecord, KrafkaError, consumer::Consumer, error::ErrorCode};

use super::{LATEST, Partition, call, call_within};

/// The timestamps that ask for the newest message, and for the first one that is not only in tiered storage. A broker
/// that does not know one finds its first message.
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
/// How long the broker may wait after an empty fetch. Before 3.8, a read from tiered storage is cancelled after that.
const SHORTEST_WAIT: Duration = Duration::from_secs(1);
pub(super) const LONGEST_WAIT: Duration = Duration::from_secs(8);
/// For the waits of all fetches that were empty and not throttled.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(15);
const TIERED_TIMEOUT: Duration = Duration::from_secs(300);
/// The client holds requests back for up to 5 minutes of throttling, and has its own timeout once they are sent.
const THROTTLED_TIMEOUT: Duration = Duration::from_secs(360);

/// Records, and the offset to go on from.
type Fetched = (Vec<ConsumerRecord>, i64);

impl Partition {
    /// Fetches until it gets past `from`.
    pub(super) async fn fetch(&self, from: i64) -> Result<Fetched> {
        let consumer: &Consumer = &self.consumer.0;
        let mut wait = *self.wait.lock();
        let mut waited = Duration::ZERO;
        loop {
            let throttled_ms = consumer.metrics().connections.throttle_delay_ms;
            if let Some(fetched) = self.fetch_once(consumer, from, wait).await? {
                // After a transaction's marker the client fetches again. At the end, that must not block the connection.
                let is_behind = consumer.lag().await.values().any(|own| own.lag > Some(0));
                *self.wait.lock() = if is_behind { wait } else { Duration::ZERO };
                return Ok(fetched);
            }
            // This waits until throttling ends, and fails with the cause if the broker is gone.
            let end = call_within(THROTTLED_TIMEOUT, || self.offset_at(LATEST).boxed()).await?;
            if end <= from {
                return Err(Error::unavailable("the partition now ends before this message"));
            }
            if consumer.metrics().connections.throttle_delay_ms > throttled_ms {
                wait = wait.max(SHORTEST_WAIT);
                continue;
            }
            let local = self.find(EARLIEST_LOCAL).await?;
            let is_tiered = local > Some(from);
            if !is_tiered
                && is_past_newest(from, self.find(MAX_TIMESTAMP).await?, local)
                && let Some(fetched) = self.fetch_tail(from, end).await?
            {
                return Ok(fetched);
            }
            waited += wait;
            if is_tiered && waited >= TIERED_TIMEOUT {
                return Err(Error::unavailable("the broker did not return the message from its tiered storage"));
            }
            if !is_tiered && waited >= LOCAL_TIMEOUT {
                return Err(Error::unavailable(
                    "the broker did not return the message; check that this user may read the topic, and see the log",
                ));
            }
            wait = (wait * 2).clamp(SHORTEST_WAIT, LONGEST_WAIT);
        }
    }

    /// Compaction can remove a partition's last batches (KAFKA-17076). They are gone if the broker's answer has the
    /// partition's end and no records. A throttled or failed fetch has no end, nor has a repeated one in a fetch session,
    /// so this takes a new consumer.
    async fn fetch_tail(&self, from: i64, end: i64) -> Result<Option<Fetched>> {
        let consumer = self.kafka.assigned(&self.topic, self.number).await?;
        if let Some(fetched) = self.fetch_once(&consumer.0, from, SHORTEST_WAIT).await? {
            return Ok(Some(fetched));
        }
        let is_answered = consumer.0.lag().await.values().any(|own| own.last_stable_offset >= Some(end));
        Ok(is_answered.then_some((Vec::new(), end)))
    }

    async fn fetch_once(&self, consumer: &Consumer, from: i64, wait: Duration) -> Result<Option<Fetched>> {
        call_within(THROTTLED_TIMEOUT, || self.poll(consumer, from, wait).boxed()).await
    }

    async fn poll(&self, consumer: &Consumer, from: i64, wait: Duration) -> Result<Option<Fetched>, KrafkaError> {
        if consumer.fetch_position(&self.topic, self.number).await != Some(from) {
            consumer.seek(&self.topic, self.number, from).await?;
        }
        let records = consumer.poll(wait).await?;
        Ok(match consumer.fetch_position(&self.topic, self.number).await {
            Some(next) if next != from || !records.is_empty() => Some((records, next)),
            _ => None,
        })
    }

    /// The offset for a special timestamp, if the broker has one.
    async fn find(&self, timestamp: i64) -> Result<Option<i64>> {
        call(|| self.find_once(timestamp).boxed()).await
    }

    async fn find_once(&self, timestamp: i64) -> Result<Option<i64>, KrafkaError> {
        match self.list_offset(timestamp).await {
            Err(KrafkaError::Broker { code: ErrorCode::UnsupportedVersion, .. }) => Ok(None),
            found => found,
        }
    }
}

/// Takes the answers for [`MAX_TIMESTAMP`] and [`EARLIEST_LOCAL`]. Equal ones may be from a broker that knows neither, and
/// whose slow read from tiered storage would then look like a removed tail.
fn is_past_newest(from: i64, newest: Option<i64>, local: Option<i64>) -> bool {
    newest != local && newest < Some(from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_broker_that_knows_its_newest_message_has_a_tail_skipped() {
        for (newest, local, is_past) in [
            (Some(4), Some(0), true),
            (None, Some(0), true),
            (Some(5), Some(0), false),
            (Some(0), Some(0), false),
            (None, None, false),
        ] {
            assert_eq!(is_past_newest(5, newest, local), is_past, "{newest:?} and {local:?}");
        }
    }
}
