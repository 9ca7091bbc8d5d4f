//! Many tables of one database: changes that span them, and large transactions.

use std::time::{Duration, Instant};

use anyhow::Context;
use futures::future::try_join;
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    orders::{Orders, integers, verify_table},
    report::StreamFigures,
    workload::{Observed, Workload},
};
use crate::{findings::measure, measure::Measure, resident::peak_resident_bytes, runner::SqlEngine};

/// It has the markers, and takes the large transactions.
const FIRST: &str = "shop_1";
/// So that an insert finds a free key.
const FEWEST_KEYS: u64 = 400;
const POLL_PAUSE: Duration = Duration::from_millis(250);

/// Tables that together are as large as `orders`, in its database.
#[derive(Debug)]
pub struct Shops<'a> {
    orders: &'a Orders,
    count: u32,
}

/// One source transaction of inserts.
#[derive(Debug, Clone, Serialize)]
pub struct LargeTransaction {
    rows: u64,
    source_seconds: f64,
    /// From its commit until it is visible.
    seconds: f64,
    /// The most resident memory that each node has had so far.
    peak_mib: Vec<f64>,
}

/// How a cluster followed the shops.
#[derive(Debug, Clone, Serialize)]
pub struct DatabaseFigures {
    pub tables: u32,
    pub stream: StreamFigures,
    /// The first has a fifth of the rows of the second.
    pub transactions: [LargeTransaction; 2],
}

impl<'a> Shops<'a> {
    pub async fn create(orders: &'a Orders, count: u32) -> anyhow::Result<Self> {
        let keys = (orders.keys() / u64::from(count)).max(FEWEST_KEYS);
        let calls: Vec<String> = (1..=count).map(|number| format!("CALL create_shop({number}, {keys})")).collect();
        for sql in [include_str!("shops.sql"), &calls.join(";"), "VACUUM (FREEZE, ANALYZE)", "CHECKPOINT"] {
            orders.server.psql(sql).await?;
        }
        Ok(Self { orders, count })
    }

    fn names(&self) -> impl Iterator<Item = String> {
        (1..=self.count).map(|number| format!("shop_{number}"))
    }

    /// A cluster spec that follows them with default settings.
    pub fn spec(&self) -> String {
        let datasets = self.names().map(|name| self.orders.dataset(&name, &json!({ "refresh_mode": "changes" })));
        json!({ "datasets": datasets.collect::<Value>() }).to_string()
    }

    /// Runs a workload until all of it is visible, and gives the seconds that the source took.
    pub async fn change(
        &self,
        workload: &Workload,
        engine: &mut dyn SqlEngine,
        pids: &[u32],
    ) -> anyhow::Result<(f64, Observed)> {
        let calls = workload.call(&self.orders.server, "change_shops", self.count.into());
        try_join(calls, workload.observe_table(FIRST, engine, pids)).await
    }

    /// Inserts rows in one transaction, and waits until the last one is visible.
    pub async fn insert(
        &self,
        rows: u64,
        engine: &mut dyn SqlEngine,
        pids: &[u32],
    ) -> anyhow::Result<LargeTransaction> {
        let server = &self.orders.server;
        let newest: u64 = server.psql(&format!("SELECT greatest(max(id), 0) FROM {FIRST}")).await?.parse()?;
        let (start, last) = (Instant::now(), newest + rows);
        let keys = format!("generate_series({newest}::bigint + 1, {last}) AS n");
        server.psql(&format!("INSERT INTO {FIRST} SELECT o.* FROM {keys}, new_order(n, now()) AS o")).await?;
        let (source_seconds, committed) = (start.elapsed().as_secs_f64(), Instant::now());
        while integers(engine, &format!("SELECT count(*) FROM {FIRST} WHERE id = {last}")).await? == [0] {
            tokio::time::sleep(POLL_PAUSE).await;
        }
        let peaks = pids.iter().filter_map(|pid| peak_resident_bytes(*pid));
        let peak_mib = peaks.map(|bytes| bytes as f64 / 1_048_576.0).collect();
        Ok(LargeTransaction { rows, source_seconds, seconds: committed.elapsed().as_secs_f64(), peak_mib })
    }

    /// Checks that each dataset has the checksum of its table.
    pub async fn verify(&self, engine: &mut dyn SqlEngine) -> anyhow::Result<()> {
        for name in self.names() {
            verify_table(&name, engine, &self.orders.checksum_of(&name).await?).await.context(name)?;
        }
        Ok(())
    }
}

impl DatabaseFigures {
    /// The stream's measures, and the larger transaction against the source and against the smaller one.
    pub fn measures(&self) -> Vec<Measure> {
        let mut measures = self.stream.measures();
        for measure in &mut measures {
            measure.name = format!("{} tables: {}", self.tables, measure.name);
        }
        let [small, large] = &self.transactions;
        let name = format!("transaction of {} rows", large.rows);
        measures.push(measure(&name, "s", large.seconds, ("its INSERT", large.source_seconds), None));
        if !large.peak_mib.is_empty() {
            let other = ("a fifth of the rows", small.peak_mib.iter().sum());
            measures.push(measure("  peak memory, all nodes", "MiB", large.peak_mib.iter().sum(), other, Some(1.5)));
        }
        measures
    }
}
