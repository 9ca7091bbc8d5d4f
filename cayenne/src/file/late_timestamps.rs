//! Timestamps after 9999-12-30 22:00 and infinite ones, which Vortex's timestamp type refuses.
//!
//! In a file that has one, its column is stored as 64-bit integers that count microseconds, whatever the unit of the
//! table's column. Scans convert them back (`schema/adapt.rs`). All other files are written as they always were.

use std::collections::BTreeSet;
use std::sync::Arc;

use ancho_types::INTERVAL;
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef, TimeUnit};
use arrow::record_batch::RecordBatch;

use crate::error::{Error, Result};
use crate::format::intervals;
use crate::format::value_range::beyond_vortex;
use crate::schema::adapt::adapt;
use crate::schema::table_schema::relabel;
use crate::stats::DataSummary;

/// The columns of a file whose timestamps are stored as integers. Intervals always are: see [`intervals`].
#[derive(Debug, Clone, Default)]
pub(crate) struct IntegerColumns(BTreeSet<usize>);

impl IntegerColumns {
    /// Adds the columns in which `batch` has such a timestamp, and says whether one of them is new.
    pub(crate) fn cover(&mut self, batch: &RecordBatch) -> bool {
        let before = self.0.len();
        for (index, column) in batch.columns().iter().enumerate() {
            self.cover_column(index, column);
        }
        self.0.len() > before
    }

    /// Adds a column if these values of it have such a timestamp.
    pub(crate) fn cover_column(&mut self, index: usize, values: &ArrayRef) {
        if !self.0.contains(&index) && beyond_vortex(values) {
            self.0.insert(index);
        }
    }

    /// Adds the columns whose least or greatest value is such a timestamp.
    pub(crate) fn cover_bounds(&mut self, summary: &DataSummary) {
        for (index, column) in summary.columns.iter().enumerate() {
            if column.min.iter().chain(&column.max).any(|end| end.to_array().is_ok_and(|end| beyond_vortex(&end))) {
                self.0.insert(index);
            }
        }
    }

    /// The schema of the file.
    pub(crate) fn schema(&self, stored: &Schema) -> SchemaRef {
        let fields = stored.fields().iter().enumerate().map(|(index, field)| match self.0.contains(&index) {
            true => with_timestamps(field, &|_| DataType::Int64),
            false if *field.data_type() == INTERVAL => {
                Arc::new(field.as_ref().clone().with_data_type(DataType::Struct(intervals::fields())))
            }
            false => Arc::clone(field),
        });
        Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), stored.metadata().clone()))
    }

    /// Rows under their stored names, as the file holds them.
    pub(crate) fn convert(&self, batch: RecordBatch) -> Result<RecordBatch> {
        if self.0.is_empty() && batch.columns().iter().all(|column| *column.data_type() != INTERVAL) {
            return Ok(batch);
        }
        let failed = |source| Error::Arrow { action: "cannot convert timestamps or intervals", source };
        let schema = self.schema(batch.schema_ref());
        let mut columns = batch.columns().to_vec();
        for column in columns.iter_mut().filter(|column| *column.data_type() == INTERVAL) {
            *column = intervals::to_structs(column.as_primitive());
        }
        for &index in &self.0 {
            let microseconds = |zone| DataType::Timestamp(TimeUnit::Microsecond, zone);
            let scaled = with_timestamps(&batch.schema_ref().fields()[index], &microseconds);
            let scaled = adapt(&columns[index], &scaled).map_err(failed)?;
            columns[index] = relabel(&scaled, schema.field(index).data_type()).map_err(failed)?;
        }
        RecordBatch::try_new(schema, columns).map_err(failed)
    }
}

/// The field with another type for each timestamp in it that is coarser than nanoseconds.
fn with_timestamps(field: &FieldRef, of_zone: &dyn Fn(Option<Arc<str>>) -> DataType) -> FieldRef {
    let inner = |field: &FieldRef| with_timestamps(field, of_zone);
    let data_type = match field.data_type() {
        DataType::Timestamp(unit, zone) if *unit != TimeUnit::Nanosecond => of_zone(zone.clone()),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
        DataType::List(item) => DataType::List(inner(item)),
        DataType::LargeList(item) => DataType::LargeList(inner(item)),
        DataType::FixedSizeList(item, size) => DataType::FixedSizeList(inner(item), *size),
        other => other.clone(),
    };
    Arc::new(field.as_ref().clone().with_data_type(data_type))
}

#[cfg(test)]
mod tests {
    use arrow::array::TimestampSecondArray;
    use arrow::datatypes::{Field, Int64Type};
    use vortex::arrow::ArrowSessionExt;
    use vortex::scalar::{PValue, Scalar, ScalarValue};

    use super::*;
    use crate::format::session::write_session;

    #[test]
    fn only_a_column_with_the_last_day_becomes_microseconds() {
        // 0001-01-01 00:00:00 and 9999-12-31 23:59:59.
        let (first, last) = (-62_135_596_800_i64, 253_402_300_799_i64);
        let seconds = |values: Vec<i64>| -> ArrayRef { Arc::new(TimestampSecondArray::from(values)) };
        let rows =
            RecordBatch::try_from_iter([("a", seconds(vec![first, 0])), ("b", seconds(vec![first, last]))]).unwrap();
        let mut columns = IntegerColumns::default();
        assert!(columns.cover(&rows));
        assert!(!columns.cover(&rows));
        let stored = columns.convert(rows.clone()).unwrap();
        assert_eq!(stored.column(0), rows.column(0));
        assert_eq!(stored.column(1).as_primitive::<Int64Type>().values()[..], [first * 1_000_000, last * 1_000_000]);
    }

    /// When this fails, new files need no integers. Those that have them must stay readable.
    #[test]
    fn vortex_refuses_the_last_day_of_9999() {
        let schema = Schema::new(vec![Field::new("at", DataType::Timestamp(TimeUnit::Second, None), true)]);
        let dtype = write_session().arrow().from_arrow_schema(&schema).unwrap();
        let column = dtype.as_struct_fields().field_by_index(0).unwrap();
        let at = |second| Scalar::try_new(column.clone(), Some(ScalarValue::Primitive(PValue::I64(second))));
        assert!(at(253_402_207_200).is_ok());
        assert!(at(253_402_214_400).is_err());
    }
}
