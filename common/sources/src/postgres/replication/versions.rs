//! A cheap look at the catalog before transactions are handed on.
//!
//! The log says nothing when a table is replaced or loses a partition. Its stream would go on reporting progress until the
//! next poll, and other tables would show their half of later transactions.
use std::{collections::HashMap, time::Duration};

use ancho_core::error::Result;
use tokio::time::{Instant, sleep_until};
use tokio_postgres::{Statement, types::Type};

use super::{server::Server, snapshot::Snapshot};
use crate::postgres::{catalog::get, connection::timed};

/// The longest wait for the server to rest, and for transactions to become visible.
const LONGEST_WAIT: Duration = Duration::from_millis(100);
/// The server rests so many times as long as it has worked.
const REST_FACTOR: u32 = 9;

pub(super) struct Versions {
    statement: Statement,
    known: HashMap<usize, i64>,
    next_look: Instant,
}

impl Versions {
    pub(super) async fn new(server: &Server) -> Result<Self> {
        // The planner would scan small catalogs once for each table.
        server.run("SET plan_cache_mode = force_generic_plan; SET enable_seqscan = off").await?;
        let statement =
            timed(server.client.prepare_typed(include_str!("versions.sql"), &[Type::OID_ARRAY, Type::TEXT])).await?;
        Ok(Self { statement, known: HashMap::new(), next_look: Instant::now() })
    }

    /// The IDs of the tables, given with their OIDs, that are new or have changed up to these transactions.
    pub(super) async fn changed(
        &mut self,
        server: &Server,
        publication: &str,
        tables: Vec<(usize, u32)>,
        transactions: &[u32],
    ) -> Result<Vec<usize>> {
        let (ids, oids): (Vec<usize>, Vec<u32>) = tables.into_iter().unzip();
        let deadline = self.next_look.max(Instant::now()) + LONGEST_WAIT;
        let versions: Vec<i64> = loop {
            if Instant::now() < self.next_look {
                sleep_until(self.next_look).await;
            }
            let row = timed(server.client.query_one(&self.statement, &[&oids, &publication])).await?;
            let worked = Duration::from_micros(u64::try_from(get::<i64>(&row, 2)?).unwrap_or(0));
            self.next_look = Instant::now() + LONGEST_WAIT.min(worked * REST_FACTOR);
            let snapshot = Snapshot::of_server(get::<&str>(&row, 1)?)?;
            if transactions.iter().all(|xid| snapshot.sees(*xid)) || Instant::now() >= deadline {
                break get(&row, 0)?;
            }
        };
        let former = std::mem::replace(&mut self.known, ids.iter().copied().zip(versions).collect());
        Ok(ids.into_iter().filter(|id| former.get(id) != self.known.get(id)).collect())
    }
}
