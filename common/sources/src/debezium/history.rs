//! The versions of a table's columns in a topic. Finding them takes a pass of its own, so it is done only for an event
//! that lacks a column.
use std::{collections::HashMap, sync::Arc};

use ancho_core::error::{Error, Result};

use super::{
    cursor::{self, Cursor},
    kafka::{Content, Partition},
    lineage::{self, Origin},
    message::{Body, Rank},
    position::Offset,
    schema::Columns,
};

const MAX_VERSIONS: usize = 10_000;

/// The rank of a message, and its offset.
pub(super) type Place = (Rank, i64);

/// See the module.
#[derive(Default)]
pub(super) struct History {
    /// Each with the place of its first event.
    versions: Vec<(Place, Columns)>,
    last: Option<Place>,
}

impl History {
    /// Reads the partitions from these offsets to their ends.
    pub(super) async fn read(partitions: Vec<Arc<Partition>>, from: &[Offset], as_text: bool) -> Result<Self> {
        let (mut history, mut cursors) = (Self::default(), Vec::new());
        for (number, partition) in partitions.into_iter().enumerate() {
            cursors.push(Cursor::open(partition, Content::Changes, from.get(number).copied()).await?);
        }
        while let Some((offset, message)) =
            cursor::earliest(&mut cursors).await?.and_then(|index| cursors[index].take())
        {
            let place = (message.rank(), offset);
            history.last = history.last.max(Some(place));
            if let Body::Change(change) = message.body
                && change.tells_columns()
                && history.versions.last().is_none_or(|(_, columns)| !columns.describe(&change))
            {
                history.versions.push((place, Columns::of_change(&change, as_text)?));
            }
            if history.versions.len() > MAX_VERSIONS {
                return Err(Error::unsupported(format!("the topic's columns change more than {MAX_VERSIONS} times")));
            }
        }
        Ok(history)
    }

    pub(super) fn covers(&self, place: Place) -> bool {
        Some(place) <= self.last
    }

    /// For the event at `place`, which has `columns`.
    pub(super) fn origins(
        &self,
        place: Place,
        columns: &Columns,
        renamed: &[(String, String)],
    ) -> HashMap<String, Origin> {
        let later = self.versions.iter().filter(|(first, _)| *first > place).map(|(_, columns)| columns);
        lineage::origins(&[columns].into_iter().chain(later).collect::<Vec<_>>(), renamed)
    }
}
