//! Encodes one chunk of integers: as a sequence, in runs, or bit-packed above its minimum.

use ancho_kernels::encode::integers::{self as kernels, Survey};
use vortex::array::arrays::PrimitiveArray;
use vortex::array::validity::Validity;
use vortex::array::{ArrayRef, IntoArray};
use vortex::buffer::{Alignment, BufferMut};
use vortex::dtype::PType;
use vortex::encodings::fastlanes::FoR;
use vortex::encodings::fastlanes::bitpack_compress::bitpack_encode;
use vortex::encodings::runend::RunEnd;
use vortex::encodings::runend::compress::runend_encode;
use vortex::encodings::sequence::sequence_encode;
use vortex::error::VortexResult;

use super::{Work, is_below};

/// Bit-packing pads to 1,024 rows, which fewer rows than these would feel.
pub(super) const MIN_ROWS: usize = 4096;
/// Shorter runs take too long to decode for what they save.
const MIN_RUN_ROWS: usize = 3;
/// Of a position in a chunk.
const POSITION_BITS: usize = 16;

/// The bits of a chunk of numbers.
pub(super) struct Integers {
    /// A NULL has the value of a neighbor.
    pub(super) values: Vec<i64>,
    pub(super) valid: Vec<bool>,
    pub(super) survey: Survey,
    pub(super) ptype: PType,
    pub(super) validity: Validity,
}

impl Integers {
    pub(super) fn of(array: &ArrayRef, work: &mut Work) -> VortexResult<Self> {
        let primitive = array.clone().execute::<PrimitiveArray>(&mut work.context)?;
        let (ptype, bytes) = (array.dtype().as_ptype(), primitive.data().buffer_handle().as_host());
        Self::new(kernels::widen(bytes, ptype.byte_width(), ptype.is_signed_int()), ptype, array, work)
    }

    /// With the NULLs of `array`.
    pub(super) fn new(mut values: Vec<i64>, ptype: PType, array: &ArrayRef, work: &mut Work) -> VortexResult<Self> {
        let valid = work.valid_rows(array)?;
        kernels::fill_nulls(&mut values, &valid);
        let validity = if valid.is_empty() { array.dtype().nullability().into() } else { array.validity()? };
        Ok(Self { survey: Survey::of(&values, ptype.is_signed_int()), values, valid, ptype, validity })
    }

    /// In the smallest type of the same signedness.
    pub(super) fn narrowed(self) -> Self {
        let Survey { min, max, .. } = self.survey;
        let (types, bits) = match self.ptype.is_signed_int() {
            true => ([PType::I8, PType::I16, PType::I32], kernels::bits(max.max(!min)) + 1),
            false => ([PType::U8, PType::U16, PType::U32], kernels::bits(max)),
        };
        Self { ptype: types.into_iter().find(|ptype| ptype.bit_width() >= bits).unwrap_or(self.ptype), ..self }
    }

    pub(super) fn encode(&self, work: &mut Work) -> VortexResult<ArrayRef> {
        let (rows, runs, width) = (self.values.len(), self.survey.runs, self.survey.width());
        let has_runs = runs * MIN_RUN_ROWS <= rows;
        if rows < MIN_ROWS
            || (has_runs && kernels::has_dominant_value(&self.values))
            || self.valid.iter().filter(|valid| !**valid).count() * 8 > rows * 7
            || kernels::has_outliers(&self.values, &self.survey, self.ptype.bit_width() + POSITION_BITS)
        {
            let searched = work.search(&self.above(0).into_array())?;
            // Vortex tries runs only from four rows.
            return if has_runs && runs * 4 > rows { self.in_runs_or(searched, work) } else { Ok(searched) };
        }
        let step = |row: usize| self.values[row + 1].wrapping_sub(self.values[row]);
        if self.valid.is_empty()
            && (1..16).all(|part| step(rows / 16 * part + part) == step(0))
            && let Some(sequence) = sequence_encode(self.above(0).as_view(), &mut work.context)?
        {
            return Ok(sequence);
        }
        let packed = self.packed(work)?;
        if has_runs && runs * (width + POSITION_BITS) < rows * width {
            self.in_runs_or(packed, work)
        } else {
            Ok(packed)
        }
    }

    fn above(&self, base: i64) -> PrimitiveArray {
        primitive(&self.values, base, self.ptype, self.validity.clone())
    }

    fn packed(&self, work: &mut Work) -> VortexResult<ArrayRef> {
        let (Survey { min, max, .. }, width) = (self.survey, self.survey.width());
        if width >= self.ptype.bit_width() {
            return Ok(self.above(0).into_array());
        }
        if min >= 0 && kernels::bits(max) == width {
            return pack(&self.above(0), width, work);
        }
        let base = primitive(&[min], 0, self.ptype, Validity::NonNullable).execute_scalar(0, &mut work.context)?;
        Ok(FoR::try_new(pack(&self.above(min), width, work)?, base)?.into_array())
    }

    fn in_runs_or(&self, other: ArrayRef, work: &mut Work) -> VortexResult<ArrayRef> {
        let (ends, values) = runend_encode(self.above(0).as_view(), &mut work.context);
        // NULLs end runs too.
        if ends.len() * MIN_RUN_ROWS > self.values.len() {
            return Ok(other);
        }
        let percent = if ends.len() * 4 > self.values.len() { 75 } else { 92 };
        let (ends, values) = (encode(&ends.into_array(), work)?, encode(&values, work)?);
        if !is_below(ends.nbytes() + values.nbytes(), percent, other.nbytes()) {
            return Ok(other);
        }
        Ok(RunEnd::try_new(ends, values, &mut work.context)?.into_array())
    }
}

pub(super) fn encode(integers: &ArrayRef, work: &mut Work) -> VortexResult<ArrayRef> {
    Integers::of(integers, work)?.encode(work)
}

/// For the parts of other encodings, which may have any type.
pub(super) fn encode_narrowed(integers: &ArrayRef, work: &mut Work) -> VortexResult<ArrayRef> {
    Integers::of(integers, work)?.narrowed().encode(work)
}

/// All values must fit the width.
pub(super) fn pack(integers: &PrimitiveArray, width: usize, work: &mut Work) -> VortexResult<ArrayRef> {
    // The empty histogram says that there are no exceptions.
    Ok(bitpack_encode(integers, width as u8, Some(&[]), &mut work.context)?.into_array())
}

/// The distances of the values from `base`.
pub(super) fn primitive(values: &[i64], base: i64, ptype: PType, validity: Validity) -> PrimitiveArray {
    let width = ptype.byte_width();
    let mut bytes = BufferMut::<u8>::zeroed_aligned(values.len() * width, Alignment::new(width));
    kernels::narrow(values, base, width, &mut bytes);
    PrimitiveArray::from_byte_buffer(bytes.freeze(), ptype, validity)
}
