//! The ticket of a statement.
use std::collections::BTreeMap;

use ancho_core::error::{Error, Result};
use arrow_flight::sql::{Any, ProstMessageExt, TicketStatementQuery};
use bytes::Bytes;
use prost::Message;

use crate::{
    parts::ResultPart,
    request::{RequestContext, query_id},
    session::Settings,
};

/// A `TicketStatementQuery` with more fields, which older schedulers skip.
#[derive(Clone, PartialEq, Message)]
pub(super) struct StatementTicket {
    /// Empty for the job of an update, which must never run again.
    #[prost(bytes = "bytes", tag = "1")]
    pub handle: Bytes,
    /// Unique; the ID of the job if there is one. Empty in the tickets of older schedulers.
    #[prost(string, tag = "100")]
    pub id: String,
    /// The query ID, if the client chose one.
    #[prost(string, optional, tag = "101")]
    pub query_id: Option<String>,
    /// The settings that the statement was planned with. They apply wherever and whenever it is fetched.
    #[prost(btree_map = "string, string", tag = "102")]
    pub settings: BTreeMap<String, String>,
    #[prost(bool, tag = "103")]
    pub is_job: bool,
    /// The announced schema, in the descriptor that a client polls with.
    #[prost(bytes = "bytes", tag = "104")]
    pub schema: Bytes,
    /// A [`ResultPart`] as JSON.
    #[prost(string, optional, tag = "105")]
    pub part: Option<String>,
}

impl StatementTicket {
    pub(super) fn new(handle: Bytes, context: &RequestContext) -> Self {
        Self {
            handle,
            id: uuid::Uuid::now_v7().to_string(),
            query_id: context.query_id.as_deref().map(str::to_owned),
            settings: context.settings.changed(),
            ..Self::default()
        }
    }

    /// `None` for bytes that are another kind of ticket, or none.
    pub(super) fn read(bytes: &Bytes) -> Result<Option<Self>> {
        let any = Any::decode(bytes.clone()).ok().filter(|any| any.type_url == TicketStatementQuery::type_url());
        let ticket = any.map(|any| Self::decode(any.value)).transpose();
        let ticket = ticket.map_err(|e| Error::invalid(format!("the ticket cannot be decoded: {e}")))?;
        if let Some(ticket) = ticket.as_ref().filter(|ticket| !ticket.id.is_empty()) {
            for id in [ticket.id.as_str(), ticket.effective_query_id()] {
                query_id(id.as_bytes()).map_err(|_| Error::invalid("the ticket has an invalid query ID"))?;
            }
        }
        Ok(ticket)
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        let any = Any { type_url: TicketStatementQuery::type_url().to_owned(), value: self.encode_to_vec().into() };
        any.encode_to_vec().into()
    }

    /// The statement's ID in `system.queries`.
    pub(super) fn effective_query_id(&self) -> &str {
        self.query_id.as_deref().unwrap_or(&self.id)
    }

    /// The context in which a call runs the ticket's statement.
    pub(super) fn context(&self, call: &RequestContext) -> Result<RequestContext> {
        if self.id.is_empty() {
            return Ok(call.clone());
        }
        let query_id = call.query_id.clone().or_else(|| Some(self.effective_query_id().into()));
        let part = self.part.as_deref().map(serde_json::from_str::<ResultPart>).transpose();
        let part = part.map_err(|e| Error::invalid(format!("the ticket's part cannot be decoded: {e}")))?;
        Ok(RequestContext { settings: Settings::restored(&self.settings)?, query_id, part, ..call.clone() })
    }
}
