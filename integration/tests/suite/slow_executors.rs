//! Executors that keep their lease while they answer late, or cannot be reached by another executor.
use std::{sync::Arc, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    cluster::{executors_up, network::Network, processes::ProcessBuilder, relays::Relays},
    run, turns, wait_until,
};
use anyhow::{Context, bail, ensure};

use crate::mixed_releases::{holds, plan};

const LIMIT: Duration = Duration::from_secs(90);

/// URL and problem of each executor that the status flags.
async fn flagged(client: &Client) -> anyhow::Result<Vec<(String, String)>> {
    let status = client.status().await?;
    ensure!(executors_up(&status)? == 3, "{status}");
    let executors = status["executors"].as_array().into_iter().flatten();
    Ok(executors.filter_map(|e| Some((e["url"].as_str()?.to_owned(), e["problem"].as_str()?.to_owned()))).collect())
}

#[test]
fn a_slow_or_half_reachable_executor_is_flagged_and_avoided() {
    run(async {
        let _turn = turns::shared().await?;
        let network = Arc::new(Network::Relays(Relays::default()));
        let Network::Relays(relays) = network.as_ref() else { bail!("the network has no relays") };
        let builder = ProcessBuilder::default().executors(3).network(Some(Arc::clone(&network)));
        let cluster = builder.partition_wait(Duration::from_secs(6)).start().await?;
        let client = cluster.client(0)?;
        for (table, replicas) in [("single", 1), ("replicated", 2)] {
            let options = format!("WITH (replicas = {replicas}) PARTITION BY (bucket(6, k))");
            client.update(&format!("CREATE TABLE {table} (k BIGINT) {options}")).await?;
            client.update(&format!("INSERT INTO {table} SELECT value FROM range(0, 1000)")).await?;
        }
        let shuffle = |table: &str| format!("SELECT k % 2 AS odd, sum(k) FROM {table} GROUP BY 1 ORDER BY 1");
        let sums = "0 249500, 1 250000";
        // Host 0 is the scheduler.
        let url_of = |host: usize| anyhow::Ok(format!("http://{}", relays.address(host).context("no relay")?));
        let (first, second) = (url_of(1)?, url_of(2)?);

        relays.delay_answers(1, Duration::from_millis(700));
        wait_until("the slow executor alone is flagged", LIMIT, || async {
            let found = flagged(&client).await?;
            Ok(matches!(&found[..], [(url, problem)] if *url == first && problem.starts_with("slow")).then_some(()))
        })
        .await?;
        let text = plan(&client, &shuffle("replicated")).await?;
        ensure!(text.contains(&second) && !text.contains(&first), "{text}");
        holds(&client, &shuffle("replicated"), sums).await?;
        holds(&client, "SELECT count(*) FROM single", "1000").await?;
        relays.delay_answers(1, Duration::ZERO);
        wait_until("the flag is cleared", LIMIT, || async { Ok(flagged(&client).await?.is_empty().then_some(())) })
            .await?;

        // An error that quotes a long value is the statement's fault, and no failed call.
        let bad_cast = "SELECT CAST(repeat('x', 400000 + k) AS BIGINT) FROM single WHERE k = 1";
        let failure = client.query(bad_cast).await.err().context("text was cast to a number")?;
        ensure!(failure.kind() == ErrorKind::Invalid, "{failure:?}");
        let found = flagged(&client).await?;
        ensure!(found.iter().all(|(_, problem)| problem.starts_with("slow")), "{found:?}");

        // The scheduler still reaches both, and would merge so few groups itself.
        let shuffle = |table: &str| format!("/*+ disable_rules(ancho_size_stages) */ {}", shuffle(table));
        relays.break_calls(1, 2);
        holds(&client, &shuffle("replicated"), sums).await?;
        let ends = format!("call from {first} to {second} failed");
        let found = flagged(&client).await?;
        ensure!(found.iter().any(|(url, problem)| *url == second && problem.contains(&ends)), "{found:?}");
        let failure = client.query(&shuffle("single")).await.err().context("rows came over a broken link")?;
        ensure!(failure.kind() == ErrorKind::Unavailable && failure.error.message.contains(&ends), "{failure:?}");
        cluster.stop().await
    });
}
