//! Encodes a column of strings: with dictionaries while its values repeat, and otherwise in chunks of whole zones.

use std::mem::take;
use std::sync::Arc;

use ancho_kernels::encode::dictionary::{Dictionary, KnownViews, MAX_ENTRIES, NULL};
use ancho_kernels::encode::strings::Views;
use vortex::array::arrays::{DictArray, VarBinViewArray};
use vortex::array::{ArrayRef, IntoArray};
use vortex::buffer::{Buffer, ByteBuffer};
use vortex::dtype::DType;
use vortex::error::VortexResult;

use super::numbers::entry_validity;
use super::symbols::{MAX_BYTES, Symbols, VIEW_BYTES};
use super::{BLOCK_ROWS, Encoder, Role, Work, ZONE_ROWS, integers};

/// A chunk ends soon after this size, and a dictionary after twice as much. Readers decode either as a whole.
const CHUNK_BYTES: usize = 1 << 20;
/// After a dictionary did not pay, the next one begins so many blocks later.
const SKIPPED_BLOCKS: usize = 4;

pub(super) struct Strings {
    dtype: DType,
    /// Rows so far.
    position: usize,
    /// The position from which a dictionary is tried again.
    next_trial: usize,
    dictionary: Dictionary,
    /// The codes of the open block, and the total length of their strings.
    codes: Vec<u16>,
    coded_length: usize,
    /// Codes of the dictionary were written, so it must be too.
    is_in_use: bool,
    /// The zones of the open chunk, and their size.
    zones: Vec<VarBinViewArray>,
    bytes: usize,
    symbols: Symbols,
}

impl Encoder for Strings {
    fn push(&mut self, zone: ArrayRef, work: &mut Work) -> VortexResult<()> {
        let zone = zone.execute::<VarBinViewArray>(&mut work.context)?;
        if self.position < self.next_trial {
            return self.push_plain(zone, work);
        }
        let strings = views(&zone, work)?;
        let length = strings.total_length();
        if length > MAX_BYTES {
            self.end_dictionary(work)?;
            self.skip_dictionaries();
            return self.push_plain(zone, work);
        }
        self.dictionary.add_strings(&strings, &mut KnownViews::default(), &mut self.codes);
        self.coded_length += length;
        self.position += zone.len();
        let entries = self.dictionary.entries.len();
        let is_full =
            entries + ZONE_ROWS > MAX_ENTRIES || entries * VIEW_BYTES + self.dictionary.bytes.len() >= 2 * CHUNK_BYTES;
        // The first zone shows some repeats of as many values as a dictionary holds.
        let is_hopeless = !self.is_in_use && entries * 100 > self.codes.len() * 96;
        if is_full || is_hopeless {
            self.end_dictionary(work)
        } else if self.position.is_multiple_of(BLOCK_ROWS) {
            self.end_codes(work)
        } else {
            Ok(())
        }
    }

    fn finish(&mut self, work: &mut Work) -> VortexResult<()> {
        self.end_dictionary(work)?;
        self.end_chunk(work)
    }
}

impl Strings {
    pub(super) fn new(dtype: &DType) -> Self {
        Self {
            dtype: dtype.clone(),
            position: 0,
            next_trial: 0,
            dictionary: Dictionary::default(),
            codes: Vec::new(),
            coded_length: 0,
            is_in_use: false,
            zones: Vec::new(),
            bytes: 0,
            symbols: Symbols::default(),
        }
    }

    /// Up to the start of a block, where no chunk is open.
    fn skip_dictionaries(&mut self) {
        self.next_trial = (self.position / BLOCK_ROWS + SKIPPED_BLOCKS) * BLOCK_ROWS;
    }

    fn push_plain(&mut self, zone: VarBinViewArray, work: &mut Work) -> VortexResult<()> {
        self.position += zone.len();
        self.bytes += zone.len() * VIEW_BYTES + views(&zone, work)?.total_length();
        self.zones.push(zone);
        // Chunks of 1, 2, 4 or 8 zones leave no small one at the end of a block.
        let is_aligned = self.position.is_multiple_of(self.zones.len().next_power_of_two() * ZONE_ROWS);
        let enough = if is_aligned { CHUNK_BYTES } else { 2 * CHUNK_BYTES };
        if self.bytes >= enough || self.position.is_multiple_of(BLOCK_ROWS) { self.end_chunk(work) } else { Ok(()) }
    }

    fn end_chunk(&mut self, work: &mut Work) -> VortexResult<()> {
        if take(&mut self.bytes) > 0 {
            let chunk = self.symbols.encode(&take(&mut self.zones), work)?;
            work.emit(Role::Values, chunk);
        }
        Ok(())
    }

    /// Writes the waiting codes. If they are the dictionary's first and it does not pay, their rows go on without it.
    fn end_codes(&mut self, work: &mut Work) -> VortexResult<()> {
        let (codes, length) = (Buffer::from(take(&mut self.codes)).into_array(), take(&mut self.coded_length));
        if codes.is_empty() {
            return Ok(());
        }
        // A string shrinks to about a quarter, and has 3 bytes of offset and length. A code has up to 2 bytes.
        let size = |strings: usize, length: usize| 3 * strings + length / 4;
        let (rows, entries) = (codes.len(), &self.dictionary.entries);
        let distinct_length = || entries.iter().map(|entry| *entry as u32 as usize).sum::<usize>();
        if self.is_in_use || size(entries.len(), distinct_length()) + 2 * rows < size(rows, length) {
            self.is_in_use = true;
            let codes = integers::encode(&codes, work)?;
            work.emit(Role::Codes, codes);
            return Ok(());
        }
        let strings = DictArray::try_new(codes, self.take_entries(work)?.into_array())?.into_array();
        let strings = work.join(&[strings])?;
        self.skip_dictionaries();
        self.position -= rows;
        for start in (0..rows).step_by(ZONE_ROWS) {
            let zone = strings.slice(start..rows.min(start + ZONE_ROWS))?;
            self.push_plain(zone.execute::<VarBinViewArray>(&mut work.context)?, work)?;
        }
        Ok(())
    }

    fn end_dictionary(&mut self, work: &mut Work) -> VortexResult<()> {
        self.end_codes(work)?;
        if take(&mut self.is_in_use) {
            let entries = self.take_entries(work)?;
            // A symbol table would be larger than a few strings.
            let values =
                if entries.nbytes() < 1024 { entries.into_array() } else { self.symbols.encode(&[entries], work)? };
            work.emit(Role::Dictionary, values);
        }
        Ok(())
    }

    fn take_entries(&mut self, work: &mut Work) -> VortexResult<VarBinViewArray> {
        let Dictionary { entries, bytes, .. } = take(&mut self.dictionary);
        let validity = entry_validity(&entries, self.dtype.nullability());
        let views: Buffer<u128> = entries.iter().map(|entry| if *entry == NULL { 0 } else { *entry }).collect();
        let (views, buffers) =
            (Buffer::from_byte_buffer(views.into_byte_buffer()), Arc::from([ByteBuffer::from(bytes)]));
        VarBinViewArray::try_new(views, buffers, self.dtype.clone(), validity, &mut work.context)
    }
}

pub(super) fn views<'a>(strings: &'a VarBinViewArray, work: &mut Work) -> VortexResult<Views<'a>> {
    Ok(Views {
        views: strings.data().views_handle().as_host().as_slice().as_chunks().0,
        buffers: strings.data().data_buffers().iter().map(|buffer| buffer.as_host().as_slice()).collect(),
        valid: work.valid_rows(strings.as_array())?,
    })
}
