//! Reads one partition message by message, up to the end that it had when it was last polled.
use std::{collections::VecDeque, sync::Arc};

use ancho_core::error::{Error, Result};
use krafka::ConsumerRecord;

use super::{
    kafka::{Content, Partition},
    message::Message,
    position::Offset,
};

/// See the module.
pub(super) struct Cursor {
    pub(super) partition: Arc<Partition>,
    pub(super) content: Content,
    /// After the messages that were taken.
    pub(super) offset: Offset,
    /// The next message and its offset.
    head: Option<(i64, Message)>,
    /// They may go beyond `end`.
    fetched: VecDeque<ConsumerRecord>,
    fetch_from: i64,
    end: i64,
    /// The end at the poll before the last. What was sent before these messages has had time to arrive in other partitions.
    settled: i64,
    /// The end at the first poll.
    first_end: i64,
}

impl Cursor {
    /// Starts at a stored offset, or at the beginning of a partition that has none.
    pub(super) async fn open(partition: Arc<Partition>, content: Content, stored: Option<Offset>) -> Result<Self> {
        let mut offset = stored.unwrap_or(Offset::at(0));
        let start = partition.start().await?;
        if content == Content::Transactions {
            // Lost metadata loses no rows.
            let is_kept = (start..=partition.end().await?).contains(&offset.next);
            offset = Offset::at(if is_kept { offset.next } else { start });
        } else if offset.next < start {
            let cause = format!("retention has removed the messages from here to offset {start}");
            return Err(partition.at(offset.next, Error::corrupt(cause)));
        }
        let next = offset.next;
        let mut cursor = Self {
            partition,
            content,
            offset,
            head: None,
            fetched: VecDeque::new(),
            fetch_from: next,
            end: next,
            settled: next,
            first_end: next,
        };
        cursor.poll().await?;
        cursor.first_end = cursor.end;
        if let Some(last_ms) = offset.last_ms.filter(|_| next > start) {
            let (records, fetch_from) = cursor.partition.read(next - 1).await?;
            (cursor.fetched, cursor.fetch_from) = (records.into(), fetch_from);
            // Compaction may have removed that message.
            if cursor.fetched.pop_front_if(|last| last.offset < next).is_some_and(|last| last.timestamp != last_ms) {
                return Err(cursor.recreated());
            }
        }
        Ok(cursor)
    }

    /// Asks how far the partition goes now.
    pub(super) async fn poll(&mut self) -> Result<()> {
        let end = self.partition.end().await?;
        if end < self.end {
            return Err(self.recreated());
        }
        (self.settled, self.end) = (self.end, end);
        Ok(())
    }

    /// Reads the next message, if there is one.
    pub(super) async fn fill(&mut self) -> Result<()> {
        while self.head.is_none() {
            if let Some(record) = self.fetched.pop_front_if(|record| record.offset < self.end) {
                self.head = Some((record.offset, self.partition.message(record, self.content).await?));
            } else if self.fetch_from < self.end {
                let read = self.partition.read(self.fetch_from).await;
                let (records, next) = read.map_err(|error| self.of_topic(error))?;
                (self.fetched, self.fetch_from) = (records.into(), next);
            } else {
                if self.offset.next < self.end {
                    self.offset = Offset::at(self.end);
                }
                break;
            }
        }
        Ok(())
    }

    pub(super) fn head(&self) -> Option<&Message> {
        self.head.as_ref().map(|(_, message)| message)
    }

    pub(super) fn has_settled_head(&self) -> bool {
        self.head.as_ref().is_some_and(|(offset, _)| *offset < self.settled)
    }

    /// Whether messages are left that the partition had when it was opened.
    pub(super) fn is_catching_up(&self) -> bool {
        self.offset.next < self.first_end
    }

    /// Takes the head, with its offset.
    pub(super) fn take(&mut self) -> Option<(i64, Message)> {
        let (offset, message) = self.head.take()?;
        self.offset = Offset { next: offset + 1, last_ms: Some(message.time_ms) };
        Some((offset, message))
    }

    fn recreated(&self) -> Error {
        let cause = "the topic was created anew, or has lost messages that were read";
        self.of_topic(self.partition.at(self.offset.next, Error::corrupt(cause)))
    }

    /// Trouble with the metadata topic is no gap in the changes: the stream just starts again.
    fn of_topic(&self, error: Error) -> Error {
        match self.content {
            Content::Changes => error,
            Content::Transactions => Error::unavailable(error.message),
        }
    }
}

/// The cursor whose head is the earliest message.
pub(super) async fn earliest(cursors: &mut [Cursor]) -> Result<Option<usize>> {
    for cursor in cursors.iter_mut() {
        cursor.fill().await?;
    }
    let heads = cursors.iter().enumerate().filter_map(|(index, cursor)| Some((cursor.head()?.rank(), index)));
    Ok(heads.min().map(|(_, index)| index))
}
