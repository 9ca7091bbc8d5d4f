//! Clients that send the [`Statement`]s of this benchmark.

use std::time::Duration;

use super::statement::Statement;
use crate::{
    clients::{self, Timings},
    runner::FlightSqlEngine,
};

/// Clients of a table that was filled with `rows` rows.
#[derive(Debug, Clone)]
pub(super) struct Clients {
    clients: clients::Clients,
    rows: i64,
}

impl Clients {
    pub(super) fn new(url: &str, rows: i64) -> Self {
        Self { clients: clients::Clients::new(url), rows }
    }

    /// Clients whose sessions turn the short paths off.
    pub(super) fn on_ordinary_path(&self) -> Self {
        Self { clients: self.clients.with_setup("SET short_paths = off"), rows: self.rows }
    }

    /// Runs `count` clients for `duration`.
    pub(super) async fn run(&self, statement: Statement, count: usize, duration: Duration) -> anyhow::Result<Timings> {
        let rows = self.rows;
        let step = async move |ancho: &mut FlightSqlEngine, client: usize, number: i64| {
            statement.run(ancho, client, number, rows).await
        };
        self.clients.run(count, duration, step).await
    }
}
