//! Cayenne's own writer for columns of numbers, times and strings ("Data files" in OVERVIEW.md).
//!
//! It writes light encodings and layouts of the pinned edition. Vortex's writer computes a dozen statistics for each
//! chunk and tries every scheme on it. Here common data is encoded directly, and the rest is left to that search.
//!
//! * `strategy` cuts a column into zones and writes the layouts; `zones` builds the zone map.
//! * `numbers` and `strings` cut chunks, and decide on dictionaries. `documents` takes JSON that has path columns.
//! * `integers` encodes one chunk of integers, and `symbols` one of strings.

mod documents;
mod integers;
mod numbers;
mod strategy;
mod strings;
mod symbols;
#[cfg(test)]
mod tests;
mod zones;

use std::sync::Arc;

use vortex::array::arrays::ChunkedArray;
use vortex::array::{ArrayRef, Canonical, ExecutionCtx, IntoArray};
use vortex::compressor::BtrBlocksCompressor;
use vortex::error::VortexResult;

pub(super) use self::strategy::ColumnStrategy;

const ZONE_ROWS: usize = 8192;
/// No chunk crosses a multiple of these rows, which scans read at a time.
const BLOCK_ROWS: usize = 8 * ZONE_ROWS;

/// One segment of a column.
struct Piece {
    role: Role,
    array: ArrayRef,
}

enum Role {
    Values,
    /// Of the next dictionary, as 16 bits. They are never NULL, but an entry may be.
    Codes,
    Dictionary,
}

/// Turns the zones of one column into pieces.
trait Encoder: Send {
    /// Only the last zone is shorter than [`ZONE_ROWS`].
    fn push(&mut self, zone: ArrayRef, work: &mut Work) -> VortexResult<()>;
    fn finish(&mut self, work: &mut Work) -> VortexResult<()>;
}

/// What encoders work with.
struct Work {
    context: ExecutionCtx,
    schemes: Arc<BtrBlocksCompressor>,
    pieces: Vec<Piece>,
}

impl Work {
    fn emit(&mut self, role: Role, array: ArrayRef) {
        self.pieces.push(Piece { role, array });
    }

    /// The encoding that Vortex finds.
    fn search(&mut self, array: &ArrayRef) -> VortexResult<ArrayRef> {
        self.schemes.compress(array, &mut self.context)
    }

    /// One or more arrays as a single canonical one.
    fn join(&mut self, parts: &[ArrayRef]) -> VortexResult<ArrayRef> {
        let all = match parts {
            [single] => single.clone(),
            _ => ChunkedArray::try_new(parts.to_vec(), parts[0].dtype().clone())?.into_array(),
        };
        Ok(all.execute::<Canonical>(&mut self.context)?.into_array())
    }

    /// Which rows are not NULL; empty if that is all of them.
    fn valid_rows(&mut self, array: &ArrayRef) -> VortexResult<Vec<bool>> {
        let mask = array.validity()?.execute_mask(array.len(), &mut self.context)?;
        Ok(if mask.all_true() { Vec::new() } else { mask.to_bit_buffer().iter().collect() })
    }
}

/// Whether `bytes` are less than `percent` of `other`.
fn is_below(bytes: u64, percent: u64, other: u64) -> bool {
    bytes * 100 < other * percent
}
