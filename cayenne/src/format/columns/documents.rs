//! Encodes the text of a `JSON` column that has path columns, with Zstd. Queries seldom read it, and what that saves pays for them.

use std::mem::take;

use vortex::array::arrays::VarBinViewArray;
use vortex::array::{ArrayRef, IntoArray};
use vortex::encodings::zstd::Zstd;
use vortex::error::VortexResult;

use super::strings::views;
use super::{BLOCK_ROWS, Encoder, Role, Work};

/// A chunk ends with the zone that reaches this size.
const CHUNK_BYTES: usize = 1 << 20;
/// What is decompressed to read one row.
const FRAME_BYTES: usize = 64 << 10;
const LEVEL: i32 = 1;

#[derive(Default)]
pub(super) struct Documents {
    position: usize,
    /// The zones of the open chunk, and the length of their text.
    zones: Vec<ArrayRef>,
    length: usize,
}

impl Encoder for Documents {
    fn push(&mut self, zone: ArrayRef, work: &mut Work) -> VortexResult<()> {
        let zone = zone.execute::<VarBinViewArray>(&mut work.context)?;
        self.position += zone.len();
        self.length += views(&zone, work)?.total_length();
        self.zones.push(zone.into_array());
        if self.length >= CHUNK_BYTES || self.position.is_multiple_of(BLOCK_ROWS) { self.finish(work) } else { Ok(()) }
    }

    fn finish(&mut self, work: &mut Work) -> VortexResult<()> {
        let (zones, length) = (take(&mut self.zones), take(&mut self.length));
        if zones.is_empty() {
            return Ok(());
        }
        let strings = work.join(&zones)?;
        let chunk = if let Some(frame_rows) = (strings.len() * FRAME_BYTES).checked_div(length) {
            let strings = strings.execute::<VarBinViewArray>(&mut work.context)?;
            Zstd::from_var_bin_view_without_dict(&strings, LEVEL, frame_rows.max(1), &mut work.context)?.into_array()
        } else {
            work.search(&strings)?
        };
        work.emit(Role::Values, chunk);
        Ok(())
    }
}
