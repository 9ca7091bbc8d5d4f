//! A client that queries without a pause beside whatever is measured.
use std::{cell::Cell, time::Instant};

use ancho_benchmarks::runner::FlightSqlEngine;

/// Runs whole rounds of the queries `0..round`, at least one, until `work` is over. Returns the time of each query in
/// milliseconds, and the result of `work`. The first failure ends both.
pub(super) async fn beside<T>(
    url: &str,
    round: usize,
    query: impl AsyncFn(&mut FlightSqlEngine, usize) -> anyhow::Result<()>,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<(Vec<f64>, T)> {
    let (mut sql, is_over) = (FlightSqlEngine::connect("ancho", url).await?, Cell::new(false));
    let querying = async {
        let mut times = Vec::new();
        while times.is_empty() || !is_over.get() {
            for number in 0..round {
                let begun = Instant::now();
                query(&mut sql, number).await?;
                times.push(begun.elapsed().as_secs_f64() * 1e3);
            }
        }
        anyhow::Ok(times)
    };
    tokio::try_join!(querying, async { work.await.inspect(|_| is_over.set(true)) })
}
