//! A table that follows a topic: whether it has each message once, and how late they arrive.

use std::time::Duration;

use anyhow::Context;
use arrow::{array::AsArray, datatypes::Int64Type};

use super::broker::{Broker, PARTITIONS, Produced};
use crate::{
    clients::expect_integers,
    findings::{Findings, percentile},
    runner::{FlightSqlEngine, SqlEngine, unix_seconds},
};

/// The messages that are in the topic before the stream begins. The columns are inferred from them.
pub const FIRST_MESSAGES: u32 = 1000;

/// Queries without a pause would take the cores from what they measure.
const QUERY_PAUSE: Duration = Duration::from_millis(50);
/// The producer connects in this many seconds.
const LEAD: f64 = 1.0;
/// The messages may take three times their duration, and this much more, to become visible.
const GRACE: Duration = Duration::from_secs(120);

/// Checks that `table` has the messages `0..messages`, each once.
///
/// # Errors
/// It has other rows.
pub async fn verify(
    ancho: &mut FlightSqlEngine,
    table: &str,
    messages: u32,
    produced: &[&Produced],
) -> anyhow::Result<()> {
    let sql = format!(
        "SELECT count(*), count(DISTINCT id), CAST(max(id) AS BIGINT), CAST(sum(cents + length(note)) AS BIGINT) \
         FROM {table}"
    );
    let (count, checksum) = (i64::from(messages), produced.iter().map(|part| part.checksum).sum::<i64>());
    expect_integers(ancho, &sql, &[count, count, count - 1, checksum]).await
}

/// A steady stream of messages into a topic, which a table of the same name follows.
pub struct Stream<'a> {
    pub topic: &'a str,
    pub rate: u32,
    pub duration: Duration,
}

impl Stream<'_> {
    /// Reports the lag of the messages that follow the topic's `first` ones.
    ///
    /// # Errors
    /// They do not arrive, or not each once.
    pub async fn measure(
        &self,
        broker: &mut Broker,
        first: &Produced,
        ancho: &mut FlightSqlEngine,
        findings: &mut Findings,
    ) -> anyhow::Result<()> {
        let messages = ((f64::from(self.rate) * self.duration.as_secs_f64()) as u32).max(1);
        let end = FIRST_MESSAGES.checked_add(messages).context("the stream has too many messages")?;
        let start = unix_seconds() + LEAD;
        let producing = broker.produce(self.topic, FIRST_MESSAGES..end, Some(self.rate), start);
        let both = futures::future::try_join(producing, self.observe(ancho, Arrivals::new(messages, self.rate), start));
        let limit = self.duration.saturating_mul(3).saturating_add(GRACE);
        let timed = tokio::time::timeout(limit, both).await;
        let (produced, (lags, queries)) =
            timed.with_context(|| format!("the messages are not visible after {limit:?}"))??;
        verify(ancho, self.topic, end, &[first, &produced]).await?;

        findings.rate("  the producer", f64::from(messages) / produced.seconds, ("--rate", f64::from(self.rate)), None);
        let (target, first_second) = (("the target", 1500.0), &lags[..lags.len().min(self.rate as usize)]);
        findings.cost("  lag in the first second, p99", "ms", percentile(first_second, 99), target, None);
        findings.cost("  the queries that look for messages, p99", "ms", percentile(&queries, 99), target, None);
        findings.cost("  lag, p50", "ms", percentile(&lags, 50), target, None);
        findings.cost("  lag, longest", "ms", percentile(&lags, 100), target, None);
        let name = format!("lag at {} messages a second, p99", self.rate);
        findings.cost(&name, "ms", percentile(&lags, 99), target, Some(1.0));
        Ok(())
    }

    /// Queries the table until it has all messages, and returns their lags and the times of the queries, in milliseconds.
    async fn observe(
        &self,
        ancho: &mut FlightSqlEngine,
        mut seen: Arrivals,
        start: f64,
    ) -> anyhow::Result<(Vec<f64>, Vec<f64>)> {
        let mut queries_ms = Vec::new();
        while let Some(unseen) = seen.first_unseen() {
            tokio::time::sleep(QUERY_PAUSE).await;
            let sql = format!(
                "SELECT CAST(max(id) - {FIRST_MESSAGES} AS BIGINT) FROM {} WHERE id >= {} GROUP BY _partition",
                self.topic,
                FIRST_MESSAGES as usize + unseen
            );
            let answer = ancho.run_timed(&sql).await?;
            let seconds = unix_seconds() - start;
            queries_ms.push(answer.elapsed.as_secs_f64() * 1e3);
            for batch in &answer.batches {
                let newest = batch.column(0).as_primitive_opt::<Int64Type>().context("an ID is no BIGINT")?;
                for number in newest.iter().flatten() {
                    seen.up_to(usize::try_from(number)?, seconds);
                }
            }
        }
        Ok((seen.lags_ms, queries_ms))
    }
}

/// When a query first saw each message of a stream. Its numbers start at 0.
struct Arrivals {
    rate: f64,
    /// From the time at which a message was due, so that a late producer cannot hide lag.
    lags_ms: Vec<f64>,
    /// The next message of each partition.
    next: [usize; PARTITIONS],
}

impl Arrivals {
    fn new(messages: u32, rate: u32) -> Self {
        Self { rate: f64::from(rate), lags_ms: vec![f64::NAN; messages as usize], next: std::array::from_fn(|n| n) }
    }

    fn first_unseen(&self) -> Option<usize> {
        self.next.into_iter().min().filter(|number| *number < self.lags_ms.len())
    }

    /// A message was visible `seconds` after the start, and so were those before it in its partition.
    fn up_to(&mut self, number: usize, seconds: f64) {
        let next = &mut self.next[number % PARTITIONS];
        while *next <= number
            && let Some(lag) = self.lags_ms.get_mut(*next)
        {
            *lag = (seconds - *next as f64 / self.rate) * 1e3;
            *next += PARTITIONS;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_counts_when_its_own_partition_first_shows_it() {
        let mut seen = Arrivals::new(6, 1);
        seen.up_to(4, 5.0);
        seen.up_to(1, 5.0);
        assert_eq!(seen.first_unseen(), Some(2));
        for number in 2..6 {
            seen.up_to(number, 7.0);
        }
        assert_eq!(seen.first_unseen(), None);
        assert_eq!(seen.lags_ms, [5000.0, 4000.0, 5000.0, 4000.0, 1000.0, 2000.0]);
    }
}
