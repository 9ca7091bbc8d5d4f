//! CancelFlightInfo, and CancelQuery which it replaces.
use std::time::Duration;

use ancho_core::error::{Error, ErrorKind, Result};
use arrow_flight::{CancelStatus, FlightInfo};
use bytes::Bytes;

use super::{call::Call, decode_command, ticket::StatementTicket};
use crate::{
    jobs::{JobState, kill_query},
    parts::MAX_PARTS,
    service::StatementKind,
};

/// Cancelled tickets that are remembered, so that they cannot be fetched.
const REMEMBERED: usize = 1024;
/// How long to wait for an update to stop before saying that it is still stopping.
const STOP_WAIT: Duration = Duration::from_secs(1);

impl Call {
    /// Cancels the statement of an info, whether or not it has begun. Cancelling twice is fine.
    pub(super) async fn cancel(&self, info: &FlightInfo) -> Result<CancelStatus> {
        let tickets: Vec<&Bytes> =
            info.endpoint.iter().filter_map(|e| Some(&e.ticket.as_ref()?.ticket)).take(MAX_PARTS).collect();
        let mut status = self.cancel_ticket(tickets.first().copied().unwrap_or(&info.app_metadata)).await?;
        for part in tickets.into_iter().skip(1) {
            if self.cancel_ticket(part).await? == CancelStatus::Cancelling {
                status = CancelStatus::Cancelling;
            }
        }
        Ok(status)
    }

    async fn cancel_ticket(&self, bytes: &Bytes) -> Result<CancelStatus> {
        let Some(ticket) = StatementTicket::read(bytes)? else {
            // Metadata is made at once.
            let command = decode_command(bytes).map_err(|_| Error::not_found("the info names no query of this server"));
            return command.map(|_| CancelStatus::NotCancellable);
        };
        let kind = self.ticket_handle(&ticket)?.map(|handle| handle.kind);
        if let Some(job) = self.job(&ticket)? {
            job.cancel(&self.statements).await?;
            match job.wait(STOP_WAIT).await {
                JobState::Running => return Ok(CancelStatus::Cancelling),
                JobState::Failed(_) => {}
                _ => return Ok(CancelStatus::NotCancellable),
            }
        } else if kind == Some(StatementKind::Update) || ticket.id.is_empty() {
            // GetFlightInfo has applied the update.
            return Ok(CancelStatus::NotCancellable);
        }
        self.remember_cancelled(&ticket);
        let has_stopped = kill_query(&self.statements, ticket.effective_query_id()).await?;
        Ok(if has_stopped { CancelStatus::Cancelled } else { CancelStatus::Cancelling })
    }

    fn remember_cancelled(&self, ticket: &StatementTicket) {
        let mut cancelled = self.shared.cancelled.lock();
        if cancelled.len() >= REMEMBERED {
            cancelled.pop_front();
        }
        cancelled.push_back((ticket.id.clone(), self.owner().to_owned()));
    }

    pub(super) fn check_not_cancelled(&self, ticket: &StatementTicket) -> Result<()> {
        if self.shared.cancelled.lock().iter().any(|(id, owner)| *id == ticket.id && owner == self.owner()) {
            return Err(Error::new(ErrorKind::Cancelled, "the query was cancelled"));
        }
        Ok(())
    }
}
