//! The statistics of a derived file: those of its copied columns are copied, and the others are sampled at the same positions.

use ancho_types::sketch::Sketch;
use arrow::array::{Array, ArrayRef, RecordBatch, UInt64Array};
use arrow::compute::concat;
use arrow::datatypes::FieldRef;
use arrow::error::ArrowError;

use super::sample::SampledRows;
use super::{Entry, SAMPLED_ROWS, covered_columns, encode_array, sample_name, sketch_name, values};
use crate::schema::TableSchema;

/// The entries to copy from the former file, if these columns are encoded anew.
pub(crate) fn copied_names(schema: &TableSchema, encoded: &[usize]) -> Vec<String> {
    let mut names = vec![SAMPLED_ROWS.to_owned()];
    for column in covered_columns(schema).into_iter().filter(|column| !encoded.contains(column)) {
        names.extend([sketch_name(schema.stored.field(column)), sample_name(schema.stored.field(column))]);
    }
    names
}

pub(crate) struct DerivedStatistics {
    copied: Vec<Entry>,
    positions: Vec<u64>,
    columns: Vec<Column>,
    rows: u64,
}

struct Column {
    /// Among the encoded ones.
    index: usize,
    stored: FieldRef,
    sketch: Sketch,
    sample: Vec<ArrayRef>,
}

impl DerivedStatistics {
    /// `copied` are the entries of [`copied_names`]; `encoded` has the other columns. `None` without such entries.
    pub(crate) fn new(copied: Vec<Entry>, encoded: &TableSchema) -> Option<Self> {
        let positions = SampledRows::decode(&copied.first()?.content)?.positions;
        let column = |index: usize| {
            let stored = encoded.stored.fields()[index].clone();
            Column { index, stored, sketch: Sketch::default(), sample: Vec::new() }
        };
        Some(Self { copied, positions, columns: covered_columns(encoded).into_iter().map(column).collect(), rows: 0 })
    }

    /// Takes in the next rows of the encoded columns.
    pub(crate) fn push(&mut self, batch: &RecordBatch) -> Result<(), ArrowError> {
        let (first, end) = (self.rows, self.rows + batch.num_rows() as u64);
        self.rows = end;
        let [from, to] = [first, end].map(|row| self.positions.partition_point(|position| *position < row));
        let chosen = UInt64Array::from_iter_values(self.positions[from..to].iter().map(|position| position - first));
        for column in &mut self.columns {
            let array = batch.column(column.index);
            values::count(&mut column.sketch, array)?;
            column.sample.push(values::sampled(array, &chosen)?);
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<Vec<Entry>, ArrowError> {
        let mut entries = self.copied;
        for Column { stored, sketch, sample, .. } in self.columns {
            let sample = concat(&sample.iter().map(|piece| piece.as_ref()).collect::<Vec<&dyn Array>>())?;
            entries.push(Entry { name: sketch_name(&stored), content: sketch.encode() });
            entries.push(Entry { name: sample_name(&stored), content: encode_array(sample)? });
        }
        Ok(entries)
    }
}
