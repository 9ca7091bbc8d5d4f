//! The latency of look-ups while TPC-H runs.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::anyhow;

use super::{ROUNDS, ShortBench, lookups::BY_KEY};
use crate::{
    compare::{RowSet, diff_with},
    findings::percentile,
    runner::SqlEngine,
    tpch::QUERIES,
};

impl ShortBench {
    /// One client's look-ups, in turns alone and beside another client that runs TPC-H back to back. The cluster must
    /// have the TPC-H tables.
    ///
    /// # Errors
    /// A statement fails, a look-up is wrong, or a query has another answer than it had alone.
    pub async fn beside_analytics(&mut self) -> anyhow::Result<()> {
        self.ensure_numbers().await?;
        let mut expected = Vec::new();
        for query in QUERIES.iter() {
            expected.push(RowSet::from_batches(&self.ancho.run(query.sql).await?)?);
        }
        // A percentile needs more samples than a rate.
        let round = self.round() * 2;
        self.clients.run(BY_KEY, 1, round / 2).await?;
        let (mut alone, mut beside, mut answers) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            alone.extend(self.clients.run(BY_KEY, 1, round).await?.latencies);
            let over = AtomicBool::new(false);
            let lookups = async {
                let timings = self.clients.run(BY_KEY, 1, round).await;
                over.store(true, Ordering::Relaxed);
                timings
            };
            let queries = async {
                while !over.load(Ordering::Relaxed) {
                    let sql = QUERIES[answers.len() % QUERIES.len()].sql;
                    answers.push(self.ancho.run(sql).await?);
                }
                anyhow::Ok(())
            };
            let (timings, queried) = tokio::join!(lookups, queries);
            queried?;
            beside.extend(timings?.latencies);
        }
        // Only now, so that comparing takes no time from the cluster.
        for (answer, (query, expected)) in answers.iter().zip(QUERIES.iter().zip(&expected).cycle()) {
            diff_with(expected, &RowSet::from_batches(answer)?, &query.diff_options())
                .map_err(|mismatch| anyhow!("{} differs beside look-ups: {}", query.label(), mismatch.reason))?;
        }
        let figures =
            [("look-ups beside TPC-H, p99", 99, Some(10.0)), ("  median", 50, None), ("  longest", 100, None)];
        for (name, percent, aim) in figures {
            self.findings.cost(name, "µs", percentile(&beside, percent), ("alone", percentile(&alone, percent)), aim);
        }
        let seconds = (round * ROUNDS).as_secs_f64();
        let name = format!("  look-ups, during {} queries", answers.len());
        self.findings.rate(&name, beside.len() as f64 / seconds, ("alone", alone.len() as f64 / seconds), None);
        Ok(())
    }
}
