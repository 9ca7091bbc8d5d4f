//! Bernoulli samples in which a hash of its position decides about each row.
//!
//! A sample at one rate contains the sample at every lower rate. So files of any size can be thinned to one rate, which
//! gives a uniform sample of the table.

use ancho_types::sketch::mix;
use arrow::array::{Array, ArrayRef, BooleanArray, UInt64Array};
use arrow::compute::concat;
use arrow::error::ArrowError;
use uuid::Uuid;

use super::values;

/// Whether a row is in the sample at this rate. IDs are random in their lower half.
#[inline]
pub(crate) fn is_sampled(seed: Uuid, position: u64, rate: f64) -> bool {
    let priority = (mix(seed.as_u64_pair().1.wrapping_add(position)) >> 32) as u32;
    f64::from(priority) < rate * (f64::from(u32::MAX) + 1.0)
}

/// Samples rows as they pass.
pub(crate) struct Sampler {
    seed: Uuid,
    rows: u64,
    positions: Vec<u64>,
    /// For each column, a piece from each batch.
    pieces: Vec<Vec<ArrayRef>>,
}

impl Sampler {
    pub(crate) fn new(seed: Uuid, columns: usize) -> Self {
        Self { seed, rows: 0, positions: Vec::new(), pieces: vec![Vec::new(); columns] }
    }

    pub(crate) fn push(&mut self, arrays: &[ArrayRef], rate: f64) -> Result<(), ArrowError> {
        let (first, rows) = (self.rows, arrays.first().map_or(0, |array| array.len() as u64));
        self.rows += rows;
        let chosen = UInt64Array::from_iter_values((0..rows).filter(|row| is_sampled(self.seed, first + row, rate)));
        if chosen.is_empty() {
            return Ok(());
        }
        self.positions.extend(chosen.values().iter().map(|row| first + row));
        for (pieces, array) in self.pieces.iter_mut().zip(arrays) {
            pieces.push(values::sampled(array, &chosen)?);
        }
        Ok(())
    }

    pub(crate) fn positions(&self) -> &[u64] {
        &self.positions
    }

    /// The sampled rows by column; no column if there is no row.
    pub(crate) fn arrays(&self) -> Result<Vec<ArrayRef>, ArrowError> {
        let joined =
            |pieces: &Vec<ArrayRef>| concat(&pieces.iter().map(|piece| piece.as_ref()).collect::<Vec<&dyn Array>>());
        self.pieces.iter().filter(|pieces| !pieces.is_empty()).map(joined).collect()
    }

    /// The rows that are left at a lower rate, and a filter for them.
    pub(crate) fn thinned(&self, rate: f64) -> (SampledRows, BooleanArray) {
        let keep = |position: &u64| is_sampled(self.seed, *position, rate);
        let positions = self.positions.iter().copied().filter(keep).collect();
        (SampledRows { rate, positions }, self.positions.iter().map(|position| Some(keep(position))).collect())
    }
}

/// Which rows of a file its stored sample has.
pub(crate) struct SampledRows {
    pub(crate) rate: f64,
    pub(crate) positions: Vec<u64>,
}

impl SampledRows {
    /// Little-endian. Files end before their positions need more than 32 bits.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let positions = self.positions.iter().flat_map(|position| (*position as u32).to_le_bytes());
        self.rate.to_le_bytes().into_iter().chain(positions).collect()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (rate, positions) = bytes.split_first_chunk::<8>()?;
        let positions = positions.as_chunks::<4>().0.iter().map(|bytes| u64::from(u32::from_le_bytes(*bytes)));
        Some(Self { rate: f64::from_le_bytes(*rate), positions: positions.collect() })
    }
}
