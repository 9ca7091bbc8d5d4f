//! The requests that one small insert a second causes, those of the background included.
use std::time::Duration;

use ancho_benchmarks::findings::Findings;

use super::{
    Setup, at_most,
    cluster::{Running, Store, check_all},
};

const COMMITS: i64 = 20;
const EVERY: Duration = Duration::from_secs(1);
/// So many rows meet all of 16 buckets.
const ROWS: i64 = 200;
const PUTS_TARGET: f64 = 4.0;

pub(super) async fn measure(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let measure = async |cluster: &mut Running| {
        for (buckets, replicas) in [(1, 1), (16, 1), (16, 2)] {
            let table = format!("t_{buckets}_{replicas}");
            let layout = format!("WITH (replicas = {replicas}) PARTITION BY (bucket({buckets}, k))");
            cluster.sql.update(&format!("CREATE TABLE {table} (k BIGINT PRIMARY KEY, v BIGINT) {layout}")).await?;
            let (mut ticks, mut before) = (tokio::time::interval(EVERY), setup.proxy.traffic());
            ticks.tick().await;
            // The first commit is not counted: it also uploads each partition's first checkpoint.
            for from in (0..=COMMITS).map(|number| number * ROWS) {
                let rows = format!("SELECT value, 2 * value FROM range({from}, {})", from + ROWS);
                cluster.sql.update(&format!("INSERT INTO {table} {rows}")).await?;
                ticks.tick().await;
                if from == 0 {
                    before = setup.proxy.traffic();
                }
            }
            let traffic = setup.proxy.traffic() - before;
            check_all(&mut cluster.sql, &table, (COMMITS + 1) * ROWS).await?;
            let [puts, reads] = [traffic.writes, traffic.reads].map(|count| count as f64 / COMMITS as f64);
            let name = format!("a commit: bucket({buckets}), replicas = {replicas}");
            at_most(findings, &name, "PUT", puts, PUTS_TARGET);
            findings.note(format!("and {reads:.1} GET or HEAD, {} bytes sent", traffic.uploaded / COMMITS as u64));
            cluster.sql.update(&format!("DROP TABLE {table} PURGE")).await?;
        }
        Ok(())
    };
    setup.with_cluster(Store::With, measure).await
}
