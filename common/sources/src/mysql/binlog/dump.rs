//! The connection on which the server sends its log.
use std::time::Duration;

use ancho_core::error::{Error, Result};
use futures::StreamExt;
use mysql_async::{BinlogStream, BinlogStreamRequest, Sid, binlog::events::Event};
use tokio::time::{Instant, timeout_at};

use super::gtid::GtidSet;
use crate::mysql::{
    connection::{Connection, within},
    error::of_client,
};

/// A heartbeat each second. It also makes the server notice soon that a reader is gone.
const SESSION: &str = "SET @source_heartbeat_period = 1000000000, @source_binlog_checksum = 'NONE'";
const SILENCE: Duration = Duration::from_secs(30);

pub(super) struct Dump {
    stream: BinlogStream,
    heard_at: Instant,
}

impl Dump {
    /// Asks for all transactions but the `known` ones.
    pub(super) async fn start(mut connection: Connection, known: &GtidSet) -> Result<Self> {
        let known = known.entries().map(|entry| entry.parse::<Sid<'static>>()).collect::<Result<Vec<_>, _>>();
        let known = known.map_err(|error| Error::corrupt(format!("the position is no GTID set: {error}")))?;
        // The server disconnects a replica when another connects with its ID. Configured IDs are mostly small.
        let request = BinlogStreamRequest::new(rand::random::<u32>() | (1 << 31)).with_gtid().with_gtid_set(known);
        connection.rows(SESSION.to_owned()).await?;
        let stream = within(SILENCE, connection.into_conn()?.get_binlog_stream(request)).await?;
        Ok(Self { stream, heard_at: Instant::now() })
    }

    /// Dropping the future loses nothing.
    pub(super) async fn next(&mut self) -> Result<Event> {
        let next = timeout_at(self.heard_at + SILENCE, self.stream.next()).await;
        self.heard_at = Instant::now();
        next.ok()
            .flatten()
            .ok_or_else(|| Error::unavailable("MySQL has stopped sending its binary log"))?
            .map_err(of_client)
    }
}
