//! The columns for which Vortex's own choice of encodings wastes space, and what is chosen for them instead.
//!
//! All encodings here are light ones of the pinned edition (docs/decisions/0066-size-deletes-and-bootstrap.md).

use std::sync::atomic::{AtomicBool, Ordering};

use vortex::aggregate_fn::fns::uncompressed_size_in_bytes::{UncompressedSizeOpts, uncompressed_size_in_bytes};
use vortex::array::{ArrayRef, ExecutionCtx};
use vortex::compressor::{BtrBlocksCompressor, BtrBlocksCompressorBuilder};
use vortex::dtype::DType;
use vortex::error::VortexResult;
use vortex::file::WriteStrategyBuilder;
use vortex::layout::layouts::compressed::CompressorPlugin;
use vortex::session::VortexSession;
use vortex_btrblocks::SchemeExt;
use vortex_btrblocks::schemes::integer::IntDictScheme;
use vortex_btrblocks::schemes::string::FSSTScheme;

/// Uncompressed bytes of a block of text. Each block trains and stores a dictionary, so it is twice the usual size.
const TEXT_BLOCK_BYTES: u64 = 2 << 20;
/// A smaller block does not pay for OnPair's dictionary of up to 40 KB.
const MIN_TEXT_BYTES: u64 = 512 << 10;
/// Text that shrinks this many times consists of repeated words.
const GOOD_RATIO: u64 = 3;

/// The strategy for a top-level column, if it needs one of its own.
pub(super) fn strategy(
    session: &VortexSession,
    schemes: &BtrBlocksCompressorBuilder,
    column: &DType,
) -> Option<WriteStrategyBuilder> {
    let builder = || WriteStrategyBuilder::from_session(session);
    match column {
        DType::Utf8(_) => {
            let text = TextCompressor::new(schemes);
            Some(builder().with_compressor(text).with_data_block_target_bytes(Some(TEXT_BLOCK_BYTES)))
        }
        // Vortex leaves dictionaries of integers to a layout, which does not take decimals.
        DType::Decimal(..) => Some(builder().with_compressor(schemes.clone().build())),
        _ => None,
    }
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
        // As Vortex does: the codes of a column with a dictionary come here too, and need no second one.
        let usual = schemes.clone().exclude_schemes([IntDictScheme.id()]);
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
