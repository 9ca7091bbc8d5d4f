//! Positions of a data file whose rows are deleted.
//!
//! A vector is stored with a SHA-256 over the name of its file and its bytes, so that one that was changed, cut or
//! attached to another file is noticed. It is never treated as empty: without it deleted rows would come back.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use roaring::RoaringTreemap;

use super::hash::Sha256;

/// The deleted positions of one file, at least one. Immutable; more deletes make a new vector.
#[derive(Debug)]
pub(crate) struct DeletionVector {
    positions: RoaringTreemap,
    /// The bit masks that scans have made of it, by their first row.
    masks: Mutex<BTreeMap<u64, Arc<[u64]>>>,
}

impl Clone for DeletionVector {
    fn clone(&self) -> Self {
        Self::new(self.positions.clone())
    }
}

impl PartialEq for DeletionVector {
    fn eq(&self, other: &Self) -> bool {
        self.positions == other.positions
    }
}

/// A vector as it is stored.
#[derive(Debug, Clone)]
pub(crate) struct EncodedVector {
    pub(crate) bytes: Vec<u8>,
    pub(crate) sha256: [u8; 32],
}

impl DeletionVector {
    pub(crate) fn new(positions: RoaringTreemap) -> Self {
        Self { positions, masks: Mutex::default() }
    }

    /// The vector that also deletes `more`. It shares the masks of the blocks that stay as they are.
    pub(crate) fn with(&self, more: &RoaringTreemap) -> Self {
        let mut positions = self.positions.clone();
        positions |= more;
        let mut masks = self.masks.lock().clone();
        masks.retain(|&first, mask| more.range_cardinality(first..first + 64 * mask.len() as u64) == 0);
        Self { positions, masks: Mutex::new(masks) }
    }

    /// How many rows are deleted.
    pub(crate) fn rows(&self) -> u64 {
        self.positions.len()
    }

    pub(crate) fn positions(&self) -> &RoaringTreemap {
        &self.positions
    }

    /// The bit mask of the block that begins at row `first`. What `make` gives is kept for later scans.
    pub(crate) fn mask(&self, first: u64, make: impl FnOnce() -> Option<Arc<[u64]>>) -> Option<Arc<[u64]>> {
        let known = self.masks.lock().get(&first).cloned();
        known.or_else(|| {
            let mask = make()?;
            self.masks.lock().insert(first, Arc::clone(&mask));
            Some(mask)
        })
    }

    /// `file` is the file's name, which the checksum covers.
    pub(crate) fn encode(&self, file: &str) -> std::io::Result<EncodedVector> {
        let mut bytes = Vec::with_capacity(self.positions.serialized_size());
        self.positions.serialize_into(&mut bytes)?;
        let sha256 = checksum(file, &bytes);
        Ok(EncodedVector { bytes, sha256 })
    }

    /// The inverse of [`encode`](Self::encode) for a file of `file_rows` rows; the message says what is wrong.
    pub(crate) fn decode(file: &str, file_rows: u64, bytes: &[u8], sha256: &[u8]) -> Result<Self, String> {
        if checksum(file, bytes) != sha256 {
            return Err("its SHA-256 differs from the recorded one".to_owned());
        }
        let positions = RoaringTreemap::deserialize_from(bytes).map_err(|error| error.to_string())?;
        match positions.max() {
            None => Err("it is empty".to_owned()),
            Some(last) if last >= file_rows => {
                Err(format!("it names position {last} and the file has {file_rows} rows"))
            }
            Some(_) => Ok(Self::new(positions)),
        }
    }
}

fn checksum(file: &str, bytes: &[u8]) -> [u8; 32] {
    let mut hasher = Sha256::default();
    hasher.update(file.as_bytes());
    hasher.update(&[0]);
    hasher.update(bytes);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vector(positions: &[u64]) -> DeletionVector {
        DeletionVector::new(positions.iter().copied().collect())
    }

    #[test]
    fn comes_back_as_it_was() {
        let vector = vector(&[0, 7, 8, 1 << 33]);
        let EncodedVector { bytes, sha256 } = vector.encode("files/a.vortex").unwrap();
        let back = DeletionVector::decode("files/a.vortex", (1 << 33) + 1, &bytes, &sha256).unwrap();
        assert_eq!(back, vector);
        assert_eq!(back.rows(), 4);
    }

    #[test]
    fn more_deletes_drop_only_the_masks_of_their_blocks() {
        let before = vector(&[5]);
        let blocks = [0, 128, 256, 384];
        for first in blocks {
            before.mask(first, || Some(Arc::from([0_u64; 2])));
        }
        let after = before.with(vector(&[127, 256]).positions());
        assert_eq!(after, vector(&[5, 127, 256]));
        assert_eq!(blocks.map(|first| after.mask(first, || None).is_some()), [false, true, false, true]);
    }

    #[test]
    fn is_refused_when_it_is_not_whole_or_not_of_this_file() {
        let EncodedVector { bytes, sha256 } = vector(&[3, 99]).encode("files/a.vortex").unwrap();
        let decode = |file: &str, rows, bytes: &[u8]| DeletionVector::decode(file, rows, bytes, &sha256);
        assert!(decode("files/a.vortex", 100, &bytes).is_ok());
        assert!(decode("files/b.vortex", 100, &bytes).is_err());
        assert!(decode("files/a.vortex", 99, &bytes).unwrap_err().contains("position 99"));
        assert!(decode("files/a.vortex", 100, &bytes[..bytes.len() - 1]).is_err());
        for index in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[index] ^= 1;
            assert!(decode("files/a.vortex", 100, &flipped).is_err());
        }
        let empty = DeletionVector::new(RoaringTreemap::new()).encode("files/a.vortex").unwrap();
        assert!(DeletionVector::decode("files/a.vortex", 100, &empty.bytes, &empty.sha256).is_err());
    }
}
