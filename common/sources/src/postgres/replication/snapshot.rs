//! Which transactions a snapshot of a primary sees.
use std::fmt;

use ancho_core::error::Result;
use tokio_postgres::Client;

use super::wire::malformed;
use crate::postgres::{catalog::get, connection::timed};

/// Its transaction IDs have 32 bits and wrap around, like those in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Snapshot {
    /// This transaction and later ones had not ended.
    xmax: u32,
    running: Vec<u32>,
}

impl Snapshot {
    /// That of the connection's transaction, or of the present.
    pub(super) async fn current(client: &Client) -> Result<Self> {
        let row = timed(client.query_typed_one("SELECT pg_current_snapshot()::text", &[])).await?;
        Self::of_server(get::<&str>(&row, 0)?)
    }

    /// From the text of a `pg_snapshot`.
    pub(super) fn of_server(text: &str) -> Result<Self> {
        let parsed = text.split_once(':').and_then(|(_xmin, rest)| Self::parse(rest));
        parsed.ok_or_else(|| malformed("a snapshot has an unknown form"))
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let xid = |text: &str| text.parse::<u64>().ok().map(|full| full as u32);
        let (xmax, running) = text.split_once(':')?;
        Some(Self { xmax: xid(xmax)?, running: running.split_terminator(',').map(xid).collect::<Option<_>>()? })
    }

    /// For a committed transaction of about the snapshot's time.
    pub(super) fn sees(&self, xid: u32) -> bool {
        xid.wrapping_sub(self.xmax).cast_signed() < 0 && !self.running.contains(&xid)
    }
}

impl fmt::Display for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.xmax, self.running.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
    }
}
