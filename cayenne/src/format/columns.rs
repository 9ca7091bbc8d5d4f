//! The columns for which Vortex's own choice of encodings wastes space, and what is chosen for them instead.
//!
//! All encodings here are light ones of the pinned edition ("Data files" in OVERVIEW.md).

use std::sync::atomic::{AtomicBool, Ordering};

use vortex::aggregate_fn::fns::uncompressed_size_in_bytes::{UncompressedSizeOpts, uncompressed_size_in_bytes};
use vortex::array::arrays::PrimitiveArray;
use vortex::array::{ArrayRef, ExecutionCtx, IntoArray};
use vortex::compressor::{BtrBlocksCompressor, BtrBlocksCompressorBuilder};
use vortex::dtype::DType;
use vortex::encodings::runend::RunEnd;
use vortex::encodings::runend::compress::runend_encode;
use vortex::error::VortexResult;
use vortex::file::WriteStrategyBuilder;
use vortex::layout::layouts::compressed::CompressorPlugin;
use vortex::session::VortexSession;
use vortex_btrblocks::SchemeExt;
use vortex_btrblocks::schemes::integer::IntDictScheme;
use vortex_btrblocks::schemes::string::FSSTScheme;

/// A smaller block does not pay for OnPair's dictionary of up to 40 KB.
const MIN_TEXT_BYTES: u64 = 512 << 10;
/// Text that shrinks this many times consists of repeated words.
const GOOD_RATIO: u64 = 3;
/// The first rows of a block of integers, which show whether it has runs.
const PROBED_ROWS: usize = 1024;
/// Shorter runs take too long to decode for what they save.
const MIN_RUN_ROWS: usize = 3;

/// The strategy for a top-level column, if it needs one of its own.
pub(super) fn strategy(
    session: &VortexSession,
    schemes: &BtrBlocksCompressorBuilder,
    column: &DType,
) -> Option<WriteStrategyBuilder> {
    let builder = || WriteStrategyBuilder::from_session(session);
    match column {
        DType::Utf8(_) => Some(builder().with_compressor(TextCompressor::new(schemes))),
        // Vortex leaves dictionaries of integers to a layout, which does not take decimals.
        DType::Decimal(..) => Some(builder().with_compressor(schemes.clone().build())),
        DType::Primitive(..) if column.is_int() => {
            Some(builder().with_compressor(IntegerCompressor(without_dictionaries(schemes).build())))
        }
        _ => None,
    }
}

/// As Vortex does for data: a layout has made the column's dictionary, whose codes need no second one.
fn without_dictionaries(schemes: &BtrBlocksCompressorBuilder) -> BtrBlocksCompressorBuilder {
    schemes.clone().exclude_schemes([IntDictScheme.id()])
}

/// Also encodes short runs of wide integers, as in a foreign key. Vortex tries that only from four rows a run.
struct IntegerCompressor(BtrBlocksCompressor);

impl CompressorPlugin for IntegerCompressor {
    fn compress_chunk(&self, chunk: &ArrayRef, context: &mut ExecutionCtx) -> VortexResult<ArrayRef> {
        let usual = self.0.compress(chunk, context)?;
        let is_wide = chunk.dtype().is_int() && chunk.len() > PROBED_ROWS && usual.nbytes() > chunk.len() as u64;
        if !is_wide || usual.is::<RunEnd>() {
            return Ok(usual);
        }
        if runs(&chunk.slice(0..PROBED_ROWS)?, context)?.0.len() * MIN_RUN_ROWS > PROBED_ROWS {
            return Ok(usual);
        }
        let (ends, values) = runs(chunk, context)?;
        let (ends, values) = (self.0.compress(&ends, context)?, self.0.compress(&values, context)?);
        // It must save a quarter.
        if (ends.nbytes() + values.nbytes()) * 4 > usual.nbytes() * 3 {
            return Ok(usual);
        }
        Ok(RunEnd::try_new(ends, values, context)?.into_array())
    }
}

/// Where each run of equal integers ends, and its value.
fn runs(integers: &ArrayRef, context: &mut ExecutionCtx) -> VortexResult<(ArrayRef, ArrayRef)> {
    let integers = integers.clone().execute::<PrimitiveArray>(context)?;
    let (ends, values) = runend_encode(integers.as_view(), context);
    Ok((ends.into_array(), values))
}

/// Prefers OnPair to FSST for the large blocks of one column. Vortex compares the two on a sample of about 1,000 rows,
/// where OnPair's dictionary outweighs its gain; on the whole block it is a third smaller and decodes as fast.
struct TextCompressor {
    usual: BtrBlocksCompressor,
    without_fsst: BtrBlocksCompressor,
    /// A block did not shrink well, so the others are not compressed twice.
    gave_up: AtomicBool,
}

impl TextCompressor {
    fn new(schemes: &BtrBlocksCompressorBuilder) -> Self {
        let usual = without_dictionaries(schemes);
        let without_fsst = usual.clone().exclude_schemes([FSSTScheme.id()]).build();
        Self { usual: usual.build(), without_fsst, gave_up: AtomicBool::new(false) }
    }
}

impl CompressorPlugin for TextCompressor {
    fn compress_chunk(&self, chunk: &ArrayRef, context: &mut ExecutionCtx) -> VortexResult<ArrayRef> {
        if !chunk.dtype().is_utf8() || self.gave_up.load(Ordering::Relaxed) {
            return self.usual.compress(chunk, context);
        }
        let bytes = uncompressed_size_in_bytes(chunk, UncompressedSizeOpts::exact(), context)? as u64;
        if bytes < MIN_TEXT_BYTES {
            return self.usual.compress(chunk, context);
        }
        let preferred = self.without_fsst.compress(chunk, context)?;
        if preferred.nbytes() * GOOD_RATIO <= bytes {
            return Ok(preferred);
        }
        self.gave_up.store(true, Ordering::Relaxed);
        let usual = self.usual.compress(chunk, context)?;
        Ok(if preferred.nbytes() < usual.nbytes() { preferred } else { usual })
    }
}
