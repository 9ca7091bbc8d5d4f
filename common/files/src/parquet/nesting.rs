//! Finds what the library cannot take in a footer: a schema so deep that it overflows the stack, and Dremio's own field.
//!
//! The footer is in Thrift's compact protocol. Its schema is a flat list of elements, each with its number of children.

const STOP: u8 = 0;
const I32: u8 = 5;
const LIST: u8 = 9;
const STRUCT: u8 = 12;
/// Field IDs from `FileMetaData` to `ColumnMetaData.bloom_filter_length`.
const BLOOM_FILTER_LENGTH: [i64; 4] = [4, 1, 3, 15];
/// Field IDs of `FileMetaData.schema` and `SchemaElement.num_children`.
const SCHEMA: i64 = 2;
const CHILDREN: i64 = 5;
/// Structs and lists inside each other that are skipped.
const MAX_SKIPPED_DEPTH: u8 = 32;

/// Whether more than `limit` groups lie inside each other. A malformed footer is left for the library to report.
pub(super) fn exceeds(footer: &[u8], limit: usize) -> bool {
    Thrift(footer).exceeds(limit).unwrap_or(false)
}

/// Dremio wrote a list under the ID that later became `bloom_filter_length`. This gives it an ID that the library skips.
pub(super) fn without_dremio_lists(footer: &[u8]) -> Option<Vec<u8>> {
    let mut found = Vec::new();
    Thrift(footer).find_lists(&BLOOM_FILTER_LENGTH, &mut found)?;
    let mut repaired = (!found.is_empty()).then(|| footer.to_vec())?;
    for from_end in found {
        repaired[footer.len() - from_end] = 0xf0 | LIST;
    }
    Some(repaired)
}

struct Thrift<'a>(&'a [u8]);

impl Thrift<'_> {
    fn exceeds(&mut self, limit: usize) -> Option<bool> {
        let mut id = 0;
        loop {
            match self.field(&mut id)? {
                STOP => return Some(false),
                LIST if id == SCHEMA => break,
                kind => self.skip(kind, 0)?,
            }
        }
        // For each open group, the children still to come.
        let mut open: Vec<i64> = Vec::new();
        for _ in 0..self.list()?.1 {
            while open.last() == Some(&0) {
                open.pop();
            }
            if let Some(left) = open.last_mut() {
                *left -= 1;
            }
            let children = self.children()?;
            if children > 0 {
                open.push(children);
            }
            if open.len() > limit {
                return Some(true);
            }
        }
        Some(false)
    }

    /// Reads a struct, and notes how far from the end the one-byte headers of the lists at `path` are.
    fn find_lists(&mut self, path: &[i64], found: &mut Vec<usize>) -> Option<()> {
        let ((wanted, below), mut id) = (path.split_first()?, 0);
        loop {
            let before = self.0.len();
            match self.field(&mut id)? {
                STOP => return Some(()),
                LIST if id == *wanted && below.is_empty() && before == self.0.len() + 1 => {
                    found.push(before);
                    self.skip(LIST, 0)?;
                }
                LIST if id == *wanted => (0..self.list()?.1).try_for_each(|_| self.find_lists(below, found))?,
                STRUCT if id == *wanted => self.find_lists(below, found)?,
                kind => self.skip(kind, 0)?,
            }
        }
    }

    /// Reads a schema element.
    fn children(&mut self) -> Option<i64> {
        let (mut id, mut children) = (0, 0);
        loop {
            match self.field(&mut id)? {
                STOP => return Some(children),
                I32 if id == CHILDREN => children = self.signed()?,
                kind => self.skip(kind, 0)?,
            }
        }
    }

    /// Reads a field's header: returns its type and advances `id`.
    fn field(&mut self, id: &mut i64) -> Option<u8> {
        let header = self.byte()?;
        if header != STOP {
            *id = if header >> 4 == 0 { self.signed()? } else { id.checked_add(i64::from(header >> 4))? };
        }
        Some(header & 0x0f)
    }

    /// Reads a list's header: the type and number of its elements.
    fn list(&mut self) -> Option<(u8, u64)> {
        let header = self.byte()?;
        Some((header & 0x0f, if header >> 4 == 0x0f { self.unsigned()? } else { u64::from(header >> 4) }))
    }

    fn skip(&mut self, kind: u8, depth: u8) -> Option<()> {
        match kind {
            _ if depth > MAX_SKIPPED_DEPTH => None,
            // A boolean field's value is in its header.
            1 | 2 => Some(()),
            3 => self.advance(1),
            4..=6 => self.unsigned().map(drop),
            7 => self.advance(8),
            8 => self.unsigned().and_then(|length| self.advance(length)),
            9 | 10 => match self.list()? {
                (1 | 2, count) => self.advance(count),
                (element, count) => (0..count).try_for_each(|_| self.skip(element, depth + 1)),
            },
            12 => loop {
                match self.field(&mut 0)? {
                    STOP => return Some(()),
                    inner => self.skip(inner, depth + 1)?,
                }
            },
            _ => None,
        }
    }

    fn advance(&mut self, bytes: u64) -> Option<()> {
        self.0 = self.0.get(usize::try_from(bytes).ok()?..)?;
        Some(())
    }

    fn byte(&mut self) -> Option<u8> {
        let (first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*first)
    }

    fn unsigned(&mut self) -> Option<u64> {
        let mut value = 0_u64;
        for shift in (0..64_u32).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn signed(&mut self) -> Option<i64> {
        self.unsigned().map(|zigzag| ((zigzag >> 1) as i64) ^ -((zigzag & 1) as i64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Version 1, and elements named `a` with these numbers of children.
    fn footer(children: &[u8]) -> Vec<u8> {
        let elements = children.iter().flat_map(|count| [0x48, 1, b'a', 0x15, count * 2, STOP]);
        [0x15, 2, 0x19, 0xfc, children.len() as u8].into_iter().chain(elements).collect()
    }

    #[test]
    fn only_a_list_in_place_of_the_bloom_filter_length_is_renamed() {
        let footer = |header: u8| vec![0x49, 0x1c, 0x19, 0x1c, 0x3c, 0xd9, 0x0c, header, 0x0c, 0, 0, 0, 0];
        assert_eq!(without_dremio_lists(&footer(0x29)), Some(footer(0xf9)));
        assert_eq!(without_dremio_lists(&footer(0x25)), None);
    }

    #[test]
    fn depth_counts_and_width_does_not() {
        for (children, depth) in [(&[1_u8, 1, 1, 0][..], 3), (&[3, 1, 0, 1, 0, 1, 0], 2), (&[2, 0, 1, 1, 1, 0], 4)] {
            assert!(exceeds(&footer(children), depth - 1), "{children:?}");
            assert!(!exceeds(&footer(children), depth), "{children:?}");
        }
        assert!(!exceeds(&[0xff; 40], 0));
    }
}
