//! Single-row inserts per second, each a durable commit, beside DuckDB's.

use super::{ROUNDS, ShortBench, line, statement::Statement};
use crate::{
    clients::expect_integers,
    findings::percentile,
    storage::{
        peer::Done,
        tables::{self, CLIENTS},
    },
};

pub(super) const NAME: &str = "single-row inserts";

impl ShortBench {
    /// Inserts from 16 clients and from one, in turns with as many threads of DuckDB.
    ///
    /// # Errors
    /// An insert fails, or the table does not hold each acknowledged row once.
    pub async fn inserts(&mut self) -> anyhow::Result<()> {
        self.ancho.update(tables::CREATE_SINGLES).await?;
        let mut duckdb = self.duckdb().await;
        let round = self.round();
        let mut inserted = self.clients.run(Statement::Single, CLIENTS, round / 4).await?.count();
        for (clients, aim) in [(CLIENTS, Some(1.5)), (1, None)] {
            let (mut ours, mut theirs) = (Vec::new(), Vec::new());
            for _ in 0..ROUNDS {
                let timings = self.clients.run(Statement::Single, clients, round).await?;
                inserted += timings.count();
                ours.push(timings.rate());
                let stored = "SELECT count(*), count(DISTINCT number) FROM singles";
                expect_integers(&mut self.ancho, stored, &[inserted, inserted]).await?;
                if let Some(peer) = &mut duckdb {
                    let rate = peer.inserts(clients, round.as_secs_f64()).await.map(Done::rate);
                    theirs.extend(self.findings.check("DuckDB", rate));
                }
            }
            let (name, rate) = (line(NAME, clients), percentile(&ours, 50));
            self.findings.rate(&name, rate, ("duckdb", percentile(&theirs, 50)), aim);
            self.rates.insert(name, rate);
        }
        Ok(())
    }
}
