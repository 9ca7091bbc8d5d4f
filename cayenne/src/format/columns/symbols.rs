//! Compresses chunks of strings with OnPair or FSST. A trained table serves later chunks while they shrink as well.

use ancho_kernels::encode::integers::bits;
use ancho_kernels::encode::tokens::{Tokenizer, WINDOW};
use onpair::{DEFAULT_CONFIG, Parser};
use vortex::array::arrays::varbin::VarBinArraySlotsExt;
use vortex::array::arrays::{PrimitiveArray, VarBinArray, VarBinViewArray};
use vortex::array::buffer::BufferHandle;
use vortex::array::validity::Validity;
use vortex::array::{ArrayRef, IntoArray};
use vortex::buffer::{Alignment, Buffer, ByteBuffer};
use vortex::encodings::fsst::{FSST, FSSTArrayExt, FSSTArraySlotsExt, fsst_compress, fsst_train_compressor};
use vortex::error::{VortexResult, vortex_err};
use vortex_onpair::OnPair;

use super::integers::{encode_narrowed, pack};
use super::strings::views;
use super::{Work, is_below};

pub(super) const VIEW_BYTES: usize = 16;
/// A smaller chunk does not pay for OnPair's dictionary of up to 40 KB.
const MIN_BYTES: usize = 512 << 10;
/// Larger chunks are not copied, as training and dictionaries would.
pub(super) const MAX_BYTES: usize = 16 << 20;
/// Text that shrinks to this share consists of repeated words, where FSST is no match for OnPair.
const GOOD_PERCENT: u64 = 33;
/// A table is trained again after so many chunks, or when it does this much worse than at first.
const MAX_USES: usize = 16;
const TOLERANCE: f64 = 1.03;

/// A trained table, as the function that compresses with it.
type Table = Box<dyn Fn(&Chunk, &mut Work) -> VortexResult<ArrayRef> + Send>;

#[derive(Default)]
pub(super) struct Symbols {
    table: Option<Table>,
    /// The share to which it shrank its own chunk.
    share: f64,
    uses: usize,
}

impl Symbols {
    pub(super) fn encode(&mut self, zones: &[VarBinViewArray], work: &mut Work) -> VortexResult<ArrayRef> {
        let parts: Vec<ArrayRef> = zones.iter().map(|zone| zone.as_array().clone()).collect();
        let strings = work.join(&parts)?.execute::<VarBinViewArray>(&mut work.context)?;
        let (rows, length) = (strings.len(), views(&strings, work)?.total_length());
        let bytes = rows * VIEW_BYTES + length;
        // Mostly empty strings have better encodings.
        if !(MIN_BYTES..=MAX_BYTES).contains(&bytes) || length < rows {
            return work.search(strings.as_array());
        }
        let chunk = Chunk { strings, length };
        let share = |encoded: &ArrayRef| encoded.nbytes() as f64 / bytes as f64;
        if let Some(table) = self.table.as_ref().filter(|_| self.uses < MAX_USES) {
            let encoded = table(&chunk, work)?;
            if share(&encoded) <= self.share * TOLERANCE {
                self.uses += 1;
                return Ok(encoded);
            }
        }
        let mut table = train_onpair(&chunk, work)?;
        let mut encoded = table(&chunk, work)?;
        if !is_below(encoded.nbytes(), GOOD_PERCENT, bytes as u64) {
            let fsst = train_fsst(&chunk, work)?;
            let other = fsst(&chunk, work)?;
            // FSST is faster with short symbols.
            if is_below(other.nbytes(), 103, encoded.nbytes()) {
                (table, encoded) = (fsst, other);
            }
        }
        if share(&encoded) >= 1.0 {
            return work.search(chunk.strings.as_array());
        }
        *self = Self { table: Some(table), share: share(&encoded), uses: 0 };
        Ok(encoded)
    }
}

struct Chunk {
    strings: VarBinViewArray,
    length: usize,
}

impl Chunk {
    /// The strings in one padded buffer, and their offsets.
    fn flat(&self, work: &mut Work) -> VortexResult<(Vec<u8>, Vec<u32>)> {
        let (mut bytes, mut offsets) = (Vec::with_capacity(self.length + WINDOW), vec![0]);
        views(&self.strings, work)?.flatten(&mut bytes, &mut offsets);
        bytes.extend([0; WINDOW]);
        Ok((bytes, offsets))
    }
}

fn train_onpair(chunk: &Chunk, work: &mut Work) -> VortexResult<Table> {
    let (bytes, offsets) = chunk.flat(work)?;
    let parser = Parser::train(&bytes, &offsets, DEFAULT_CONFIG).map_err(|error| vortex_err!("{error}"))?;
    let (tokens, starts) = parser.dict.into_raw();
    let tokenizer =
        Tokenizer::new(&tokens, &starts).ok_or_else(|| vortex_err!("OnPair trained an invalid dictionary"))?;
    let code_bits = bits(starts.len() as i64 - 2);
    let tokens = BufferHandle::new_host(ByteBuffer::copy_from_aligned(tokens, Alignment::new(8)));
    let starts = encode_narrowed(&Buffer::from(starts).into_array(), work)?;
    Ok(Box::new(move |chunk: &Chunk, work: &mut Work| {
        let (bytes, offsets) = chunk.flat(work)?;
        let (codes, ends) = tokenizer.tokenize(&bytes, &offsets);
        let lengths: Vec<u32> = offsets.windows(2).map(|ends| ends[1] - ends[0]).collect();
        let encoded = OnPair::try_new(
            chunk.strings.dtype().clone(),
            tokens.clone(),
            starts.clone(),
            pack(&PrimitiveArray::new(Buffer::from(codes), Validity::NonNullable), code_bits, work)?,
            encode_narrowed(&Buffer::from(ends).into_array(), work)?,
            encode_narrowed(&Buffer::from(lengths).into_array(), work)?,
            chunk.strings.validity()?,
        );
        Ok(encoded?.into_array())
    }))
}

fn train_fsst(chunk: &Chunk, work: &mut Work) -> VortexResult<Table> {
    let compressor = fsst_train_compressor(chunk.strings.as_array(), &mut work.context)?;
    Ok(Box::new(move |chunk: &Chunk, work: &mut Work| {
        let fsst = fsst_compress(chunk.strings.as_array(), &compressor, &mut work.context)?;
        let (lengths, codes) = (encode_narrowed(fsst.uncompressed_lengths(), work)?, fsst.codes());
        let (offsets, context) = (encode_narrowed(codes.offsets(), work)?, &mut work.context);
        let codes =
            VarBinArray::try_new(offsets, codes.bytes().clone(), codes.dtype().clone(), codes.validity()?, context)?;
        Ok(FSST::try_new_with_symbol_table(fsst.dtype().clone(), fsst.symbol_table(), codes, lengths, context)?
            .into_array())
    }))
}
