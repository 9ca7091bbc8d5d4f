//! The first field of a stored head: the same head with only its current snapshot. A mirror reads
//! just this, however long the list is. It is no object of its own, so that one conditional write changes both. Pure.
use serde::Serialize;

use super::head::Head;
use crate::runtime::error::{Error, Result};

/// So much of the start of a stored head has room for its summary.
pub const SUMMARY_BYTES: usize = 4 << 10;

/// Older mirrors skip the field.
#[derive(Serialize)]
pub(super) struct HeadWithSummary<'a> {
    summary: Head,
    #[serde(flatten)]
    head: &'a Head,
}

impl<'a> HeadWithSummary<'a> {
    pub(super) fn of(head: &'a Head) -> Self {
        let summary = Head {
            dataset: head.dataset.clone(),
            cluster_id: head.cluster_id.clone(),
            snapshots: head.current.and_then(|id| head.entry(id)).into_iter().cloned().collect(),
            retired: Vec::new(),
            ..*head
        };
        Self { summary, head }
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>> {
        serde_json::to_vec_pretty(self).map_err(|e| Error::internal(format!("writing a head of snapshots: {e}")))
    }
}

/// The summary at the start of a stored head, if there is one that this release can read.
#[must_use]
pub fn decode(start: &[u8]) -> Option<Head> {
    let value = start.strip_prefix(b"{")?.trim_ascii_start().strip_prefix(b"\"summary\":")?;
    let mut values = serde_json::Deserializer::from_slice(value).into_iter::<serde::de::IgnoredAny>();
    values.next()?.ok()?;
    Head::decode(&value[..values.byte_offset()]).ok()
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::{super::head::tests::entry, *};

    #[test]
    fn the_stored_summary_is_read_from_a_part_of_its_head() {
        let stored = include_str!("../../../../../integration/fixtures/snapshot_head_4/metadata.json").trim_end();
        let head = Head::decode_complete(stored.as_bytes()).unwrap();
        assert_eq!(HeadWithSummary::of(&head).encode().unwrap(), stored.as_bytes());
        let summary = decode(&stored.as_bytes()[..stored.len() / 2]).unwrap();
        assert_eq!(summary, Head { snapshots: head.snapshots[1..].to_vec(), retired: Vec::new(), ..head.clone() });

        assert_eq!(decode(&stored.as_bytes()[..200]), None);
        assert_eq!(decode(&head.encode().unwrap()), None);
        assert_eq!(decode(stored.replace("\"format\": 1", "\"format\": 2").as_bytes()), None);
    }

    #[test]
    fn a_summary_has_the_pinned_one_of_many_snapshots() {
        let mut head = Head::new("t", "c");
        (1..=1000).for_each(|n| head.publish(entry(n)));
        head.pin(Uuid::from_u128(500)).unwrap();
        let summary = decode(&HeadWithSummary::of(&head).encode().unwrap()[..SUMMARY_BYTES]).unwrap();
        assert_eq!((summary.snapshots, summary.pinned), (vec![entry(500)], head.pinned));
    }
}
