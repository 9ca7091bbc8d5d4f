//! Look-ups per second over Flight SQL: beside DuckDB, and in their variants.

use std::time::Duration;

use anyhow::ensure;

use super::{
    ROUNDS, ShortBench,
    clients::Clients,
    line,
    statement::{LIST, Statement},
};
use crate::{
    clients::expect_integers,
    findings::percentile,
    storage::{
        peer::StoragePeer,
        tables::{self, CLIENTS, LOOKUPS_BY_SCAN},
    },
};

pub(super) const NAME: &str = "look-ups by key";
pub(super) const BY_KEY: Statement = Statement::Key("numbers");

/// Clients that insert beside the look-ups.
const WRITERS: usize = 2;

impl ShortBench {
    /// Look-ups by key from 16 clients and from one, in turns with DuckDB's.
    ///
    /// # Errors
    /// A statement fails or has a wrong answer.
    pub async fn lookups(&mut self) -> anyhow::Result<()> {
        self.ensure_numbers().await?;
        let rows = self.options.rows;
        let mut duckdb = self.duckdb().await;
        if let Some(peer) = &mut duckdb {
            let filled = peer.numbers(rows).await;
            if self.findings.check("DuckDB", filled).is_none() {
                duckdb = None;
            }
        }
        self.clients.run(BY_KEY, CLIENTS, self.round()).await?;
        let (mut many, mut one, mut theirs) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            many.push(self.clients.run(BY_KEY, CLIENTS, self.round()).await?.rate());
            one.push(self.clients.run(BY_KEY, 1, self.round()).await?.rate());
            if let Some(peer) = &mut duckdb {
                let rate = duckdb_rate(peer, rows).await;
                theirs.extend(self.findings.check("DuckDB", rate));
            }
        }
        for (clients, rates, aim) in [(CLIENTS, many, Some(3.0)), (1, one, None)] {
            let (name, rate) = (line(NAME, clients), percentile(&rates, 50));
            self.findings.rate(&name, rate, ("duckdb, no index", percentile(&theirs, 50)), aim);
            self.rates.insert(name, rate);
        }
        Ok(())
    }

    /// Look-ups by key list and by index, with the short paths and without, and look-ups beside writers. It adds rows
    /// to the look-up table, so it runs last.
    ///
    /// # Errors
    /// A statement fails or has a wrong answer.
    pub async fn variants(&mut self) -> anyhow::Result<()> {
        self.ensure_numbers().await?;
        let alone = self.against_ordinary_path(NAME, BY_KEY).await?;
        self.against_ordinary_path(&format!("look-ups of {LIST} keys"), Statement::KeyList("numbers")).await?;
        let clauses = "WITH (indexes = 'v') PARTITION BY (bucket(16, k))";
        tables::create_numbers(&mut self.ancho, "bucketed", clauses, self.options.rows).await?;
        self.against_ordinary_path("look-ups by key in 16 buckets", Statement::Key("bucketed")).await?;
        self.against_ordinary_path("look-ups by index in 16 buckets", Statement::Index("bucketed")).await?;

        let (reads, writes) = tokio::try_join!(
            self.clients.run(BY_KEY, CLIENTS, self.options.duration),
            self.clients.run(Statement::NewKey("numbers"), WRITERS, self.options.duration),
        )?;
        let rows = self.options.rows + writes.count();
        expect_integers(&mut self.ancho, "SELECT count(*) FROM numbers", &[rows]).await?;
        let name = line(&format!("look-ups beside {WRITERS} writers"), CLIENTS);
        self.findings.rate(&name, reads.rate(), ("without writers", alone), None);
        self.findings.rate("  their inserts", writes.rate(), ("the look-ups", reads.rate()), None);
        Ok(())
    }

    /// Gives the rate on the short path.
    async fn against_ordinary_path(&mut self, what: &str, statement: Statement) -> anyhow::Result<f64> {
        let short = warm_rate(&self.clients, statement, self.options.duration).await?;
        let ordinary = warm_rate(&self.clients.on_ordinary_path(), statement, self.options.duration).await?;
        self.findings.rate(&line(what, CLIENTS), short, ("short_paths off", ordinary), None);
        Ok(short)
    }
}

async fn warm_rate(clients: &Clients, statement: Statement, duration: Duration) -> anyhow::Result<f64> {
    clients.run(statement, CLIENTS, duration / 4).await?;
    Ok(clients.run(statement, CLIENTS, duration / 2).await?.rate())
}

async fn duckdb_rate(peer: &mut StoragePeer, rows: i64) -> anyhow::Result<f64> {
    let keys: Vec<i64> = (0..LOOKUPS_BY_SCAN).map(|number| tables::key(number, rows)).collect();
    let (seconds, sum) = peer.lookups("duckdb", &keys).await?;
    ensure!(sum == keys.iter().sum::<i64>() * 7, "its look-ups found other rows");
    Ok(keys.len() as f64 / seconds)
}
