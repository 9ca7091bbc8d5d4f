//! Changes that a client sends, instead of a source that Ancho reads.
use ancho_core::{error::Result, source::remote::cdc::Push};
use ancho_macros::async_trait;

use crate::changes::{Changes, Position};

/// The event that a change comes from.
#[derive(Debug, Clone, Copy)]
pub struct Sent {
    /// Its number in the request, from 1.
    pub number: usize,
    /// It is not newer than all events before it, so it may have been applied already.
    pub may_be_repeat: bool,
}

/// What one request does.
#[derive(Debug, Default)]
pub struct Pushed {
    /// The number of its change events for the dataset.
    pub events: usize,
    /// All rows are deleted before the changes.
    pub truncates: bool,
    pub changes: Option<Changes>,
    /// One for each change.
    pub sent: Vec<Sent>,
    /// `None` if there is nothing to commit.
    pub position: Option<Position>,
}

/// Decodes the requests of one dataset.
#[async_trait]
pub trait Decoder: Send + Sync {
    /// `position` is the stored one. An error names the event.
    async fn decode(&self, push: &Push, position: Option<&Position>) -> Result<Pushed>;
}
