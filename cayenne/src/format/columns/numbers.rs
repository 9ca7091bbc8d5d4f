//! Encodes a column of numbers or times block by block, with a dictionary where that is smaller.

use std::mem::take;

use ancho_kernels::encode::dictionary::{Dictionary, MAX_ENTRIES, NULL};
use ancho_kernels::encode::integers::{of_decimals, widen};
use vortex::array::arrays::extension::ExtensionArrayExt;
use vortex::array::arrays::{DecimalArray, DictArray, ExtensionArray, PrimitiveArray, TemporalArray};
use vortex::array::validity::Validity;
use vortex::array::{ArrayRef, IntoArray};
use vortex::buffer::Buffer;
use vortex::dtype::extension::Matcher;
use vortex::dtype::{DType, DecimalType, Nullability, PType};
use vortex::encodings::alp::{ALP, ALPArrayExt, ALPArraySlotsExt, alp_encode};
use vortex::encodings::datetime_parts::{DateTimeParts, split_temporal};
use vortex::encodings::decimal_byte_parts::DecimalByteParts;
use vortex::error::VortexResult;
use vortex::extension::datetime::{AnyTemporal, TemporalMetadata};
use vortex_btrblocks::compress_patches;

use super::integers::{self, Integers, MIN_ROWS, primitive};
use super::{BLOCK_ROWS, Encoder, Role, Work, ZONE_ROWS, is_below};

/// After a dictionary or a split of timestamps did not pay, so many blocks do not try it.
const SKIPPED_BLOCKS: usize = 7;
/// Those decode slower, so they must shrink a block to this share.
const WORTHWHILE_PERCENT: u64 = 92;
/// A trial that may fill a dictionary with so many entries first counts the values.
const COSTLY_ENTRIES: usize = 4096;

pub(super) struct Numbers {
    dtype: DType,
    zones: Vec<ArrayRef>,
    /// That of the last codes.
    dictionary: Option<Dictionary>,
    blocks_to_skip: usize,
    /// The plain size of the block of the last trial.
    tried_bytes: u64,
}

impl Encoder for Numbers {
    fn push(&mut self, zone: ArrayRef, work: &mut Work) -> VortexResult<()> {
        self.zones.push(zone);
        if self.zones.len() * ZONE_ROWS == BLOCK_ROWS { self.end_block(work) } else { Ok(()) }
    }

    fn finish(&mut self, work: &mut Work) -> VortexResult<()> {
        if !self.zones.is_empty() {
            self.end_block(work)?;
        }
        self.end_dictionary(MAX_ENTRIES, work)
    }
}

impl Numbers {
    pub(super) fn new(dtype: &DType) -> Self {
        Self { dtype: dtype.clone(), zones: Vec::new(), dictionary: None, blocks_to_skip: 0, tried_bytes: 0 }
    }

    fn end_block(&mut self, work: &mut Work) -> VortexResult<()> {
        let block = work.join(&take(&mut self.zones))?;
        let (role, encoded) = match self.dtype {
            DType::Decimal(..) => (Role::Values, self.decimals(&block, work)?),
            DType::Extension(_) => (Role::Values, self.times(&block, work)?),
            _ => self.primitives(&block, work)?,
        };
        work.emit(role, encoded);
        Ok(())
    }

    /// Runs a trial, unless a recent one has failed on a block that was not much smaller.
    fn attempt<T>(
        &mut self,
        plain: &ArrayRef,
        trial: impl FnOnce() -> VortexResult<Option<T>>,
    ) -> VortexResult<Option<T>> {
        if self.blocks_to_skip > 0 && is_below(plain.nbytes(), 125, self.tried_bytes) {
            self.blocks_to_skip -= 1;
            return Ok(None);
        }
        let found = trial()?;
        self.tried_bytes = plain.nbytes();
        self.blocks_to_skip = if found.is_some() { 0 } else { SKIPPED_BLOCKS };
        Ok(found)
    }

    fn primitives(&mut self, block: &ArrayRef, work: &mut Work) -> VortexResult<(Role, ArrayRef)> {
        let bits = Integers::of(block, work)?;
        if let Some(dictionary) = &mut self.dictionary {
            let (used, mut codes) = (dictionary.entries.len(), Vec::new());
            // Many new values mean that the data has changed, and the dictionary may not pay any more.
            if dictionary.add_integers(&bits.values, &bits.valid, 4 * used + 16, &mut codes) {
                return Ok((Role::Codes, integers::encode(&Buffer::from(codes).into_array(), work)?));
            }
            self.end_dictionary(used, work)?;
        }
        let plain = if bits.ptype.is_int() { bits.encode(work)? } else { floats(block, work)? };
        let found = self.attempt(&plain, || {
            let Some((dictionary, codes)) = coded(&bits, &bits.valid, &plain) else { return Ok(None) };
            let codes = integers::encode(&Buffer::from(codes).into_array(), work)?;
            let values = entries(&dictionary.entries, block.dtype(), work)?;
            let pays = is_below(codes.nbytes() + values.nbytes(), WORTHWHILE_PERCENT, plain.nbytes());
            Ok(pays.then_some((dictionary, codes)))
        })?;
        let Some((dictionary, codes)) = found else { return Ok((Role::Values, plain)) };
        self.dictionary = Some(dictionary);
        Ok((Role::Codes, codes))
    }

    /// Only its first `used` entries have codes in the file.
    fn end_dictionary(&mut self, used: usize, work: &mut Work) -> VortexResult<()> {
        if let Some(mut dictionary) = self.dictionary.take() {
            dictionary.entries.truncate(used);
            let values = entries(&dictionary.entries, &self.dtype, work)?;
            work.emit(Role::Dictionary, values);
        }
        Ok(())
    }

    /// The dictionary layout does not take decimals, so each block has its own dictionary.
    fn decimals(&mut self, block: &ArrayRef, work: &mut Work) -> VortexResult<ArrayRef> {
        let decimals = block.clone().execute::<DecimalArray>(&mut work.context)?;
        let data = decimals.data();
        let values = match data.values_type() {
            DecimalType::I256 => None,
            DecimalType::I128 => of_decimals(&data.buffer::<i128>()),
            narrow => Some(widen(data.buffer_handle().as_host(), narrow.byte_width(), true)),
        };
        let Some(values) = values else { return work.search(block) };
        let bits = Integers::new(values, PType::I64, block, work)?.narrowed();
        if bits.survey.runs == 1 {
            return work.search(block);
        }
        let plain = bits.encode(work)?;
        let found = self.attempt(&plain, || {
            let Some((dictionary, codes)) = coded(&bits, &[], &plain) else { return Ok(None) };
            let codes = PrimitiveArray::new(Buffer::from(codes), bits.validity.clone());
            let codes = integers::encode_narrowed(&codes.into_array(), work)?;
            let all = DictArray::try_new(codes, entries(&dictionary.entries, plain.dtype(), work)?)?.into_array();
            Ok(is_below(all.nbytes(), WORTHWHILE_PERCENT, plain.nbytes()).then_some(all))
        })?;
        Ok(DecimalByteParts::try_new(found.unwrap_or(plain), data.decimal_dtype())?.into_array())
    }

    fn times(&mut self, block: &ArrayRef, work: &mut Work) -> VortexResult<ArrayRef> {
        let times = block.clone().execute::<ExtensionArray>(&mut work.context)?;
        let ticks = Integers::of(times.storage_array(), work)?;
        if block.len() < MIN_ROWS || ticks.survey.runs == 1 {
            return work.search(block);
        }
        let typed = |ticks: ArrayRef| ExtensionArray::new(times.ext_dtype().clone(), ticks).into_array();
        let plain = typed(ticks.encode(work)?);
        if !matches!(AnyTemporal::try_match(times.ext_dtype()), Some(TemporalMetadata::Timestamp(..))) {
            return Ok(plain);
        }
        let split = self.attempt(&plain, || {
            let filled = typed(primitive(&ticks.values, 0, ticks.ptype, ticks.validity.clone()).into_array());
            let parts = split_temporal(TemporalArray::try_from(filled)?, &mut work.context)?;
            let [days, seconds, rest] =
                [parts.days, parts.seconds, parts.subseconds].map(|part| integers::encode_narrowed(&part, work));
            let split = DateTimeParts::try_new(block.dtype().clone(), days?, seconds?, rest?)?.into_array();
            Ok(is_below(split.nbytes(), WORTHWHILE_PERCENT, plain.nbytes()).then_some(split))
        })?;
        Ok(split.unwrap_or(plain))
    }
}

/// The block's dictionary and codes, unless it has too many values for them to beat `plain`.
fn coded(bits: &Integers, valid: &[bool], plain: &ArrayRef) -> Option<(Dictionary, Vec<u16>)> {
    // Another segment costs more than a small block can gain.
    if plain.nbytes() < 1024 {
        return None;
    }
    let limit = (bits.values.len() / 2).min(1 << bits.survey.width().saturating_sub(1).min(16));
    if limit >= COSTLY_ENTRIES && is_more_distinct(&bits.values, limit) {
        return None;
    }
    let (mut dictionary, mut codes) = (Dictionary::default(), Vec::new());
    dictionary.add_integers(&bits.values, valid, limit, &mut codes).then_some((dictionary, codes))
}

/// Whether more than `limit` values are certainly distinct. It counts their hashes, which is much faster than a dictionary.
pub(super) fn is_more_distinct(values: &[i64], limit: usize) -> bool {
    const HASH_BITS: usize = 18;
    let (mut seen, mut count) = (vec![0_u64; (1 << HASH_BITS) / 64], 0_usize);
    values.iter().any(|value| {
        let hash = ((*value as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - HASH_BITS)) as usize;
        let (word, bit) = (&mut seen[hash / 64], 1_u64 << (hash % 64));
        count += usize::from(*word & bit == 0);
        *word |= bit;
        count > limit
    })
}

fn entries(entries: &[u128], dtype: &DType, work: &mut Work) -> VortexResult<ArrayRef> {
    let values: Vec<i64> = entries.iter().map(|entry| *entry as i64).collect();
    let values = primitive(&values, 0, dtype.as_ptype(), entry_validity(entries, dtype.nullability())).into_array();
    if dtype.is_int() { integers::encode(&values, work) } else { floats(&values, work) }
}

pub(super) fn entry_validity(entries: &[u128], nullability: Nullability) -> Validity {
    if entries.contains(&NULL) { entries.iter().map(|entry| *entry != NULL).collect() } else { nullability.into() }
}

/// Floats that are short decimal numbers become integers.
fn floats(block: &ArrayRef, work: &mut Work) -> VortexResult<ArrayRef> {
    if block.valid_count(&mut work.context)? < MIN_ROWS {
        return work.search(block);
    }
    let floats = block.clone().execute::<PrimitiveArray>(&mut work.context)?;
    let scaled = alp_encode(floats.as_view(), None, &mut work.context)?;
    let digits = Integers::of(scaled.encoded(), work)?;
    let exceptions = scaled.patches().map_or(0, |patches| patches.num_patches());
    if exceptions * 32 > block.len()
        || digits.survey.runs == 1
        || digits.survey.width() * 4 > digits.ptype.bit_width() * 3
    {
        return work.search(block);
    }
    let patches = scaled.patches().map(|patches| compress_patches(patches, &mut work.context)).transpose()?;
    Ok(ALP::new(digits.encode(work)?, scaled.exponents(), patches).into_array())
}
