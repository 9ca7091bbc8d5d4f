//! Whether an existing table keeps the digits of a typed file. Columns of a finer type are read once more to tell.
use std::sync::Arc;

use ancho_common::{
    convert::{convert, match_names, without_null_types},
    error::Result,
    files::{self, Inspection, ReadTask, Values},
    object_stores::SourceFile,
    source::ReadOptions,
};
use arrow::{
    array::{Array, ArrayRef},
    datatypes::{DataType, Field, FieldRef, Fields, Schema},
};
use futures::TryStreamExt;

use super::exact::inexact;

const BATCH_ROWS: usize = 8192;

/// Fails at the first value of the file's column `index` that would lose digits in `field`.
pub(in crate::file) async fn check_digits(
    file: &SourceFile,
    options: &Arc<ReadOptions>,
    inspection: &Inspection,
    index: usize,
    field: &Field,
) -> Result<()> {
    let Values::Typed { data_type, .. } = &inspection.columns[index].values else { return Ok(()) };
    let own = without_null_types(data_type);
    let coarse = coarsened(&own, field.data_type());
    if coarse == own {
        return Ok(());
    }
    let schema = Arc::new(Schema::new(vec![Field::new(field.name(), own, true)]));
    for split in &inspection.splits {
        let task = ReadTask {
            split: split.clone(),
            layout: inspection.layout.clone(),
            schema: Arc::clone(&schema),
            columns: vec![index],
            batch_size: BATCH_ROWS,
        };
        let (mut batches, mut first) = (files::read(file.clone(), Arc::clone(options), task), split.first);
        while let Some(batch) = batches.try_next().await? {
            if let Some(row) = first_changed(batch.column(0), &coarse) {
                return Err(inexact(file.name(), &format!("row {}, column", first + row as u64), field));
            }
            first += batch.num_rows() as u64;
        }
    }
    Ok(())
}

/// `own` with the precision of `to` wherever that is lower.
fn coarsened(own: &DataType, to: &DataType) -> DataType {
    use DataType::*;
    let inner = |own: &FieldRef, to: &FieldRef| {
        Arc::new(own.as_ref().clone().with_data_type(coarsened(own.data_type(), to.data_type())))
    };
    match (own, to) {
        (Timestamp(fine, zone), Timestamp(unit, _)) if unit < fine => Timestamp(*unit, zone.clone()),
        (Time32(fine) | Time64(fine), Time32(unit) | Time64(unit)) if unit < fine => to.clone(),
        (List(item) | LargeList(item), List(wanted) | LargeList(wanted) | FixedSizeList(wanted, _)) => match own {
            List(_) => List(inner(item, wanted)),
            _ => LargeList(inner(item, wanted)),
        },
        (FixedSizeList(item, length), List(wanted) | LargeList(wanted) | FixedSizeList(wanted, _)) => {
            FixedSizeList(inner(item, wanted), *length)
        }
        (Struct(fields), Struct(wanted)) => {
            let mut coarse = fields.to_vec();
            for (target, index) in wanted.iter().zip(match_names(&names(fields), &names(wanted))) {
                if let Some(index) = index {
                    coarse[index] = inner(&fields[index], target);
                }
            }
            Struct(coarse.into())
        }
        _ if scale(to).is_some() && (own.is_floating() || scale(own) > scale(to)) => to.clone(),
        _ => own.clone(),
    }
}

fn names(fields: &Fields) -> Vec<&str> {
    fields.iter().map(|field| field.name().as_str()).collect()
}

fn scale(data_type: &DataType) -> Option<i8> {
    use DataType::*;
    match data_type {
        Decimal32(_, scale) | Decimal64(_, scale) | Decimal128(_, scale) | Decimal256(_, scale) => Some(*scale),
        _ => None,
    }
}

/// The first row that converting to `coarse` and back does not restore. A value that does not convert at all is left
/// to the load, which fails with a better error.
fn first_changed(array: &ArrayRef, coarse: &DataType) -> Option<usize> {
    let cast = |array: &ArrayRef, to: &DataType| convert(array, &Field::new("", array.data_type().clone(), true), to);
    match cast(&cast(array, coarse).ok()?, array.data_type()) {
        Err(bad) => Some(bad.row),
        Ok(back) if back.to_data() == array.to_data() => None,
        Ok(back) => (0..array.len()).find(|row| back.slice(*row, 1).to_data() != array.slice(*row, 1).to_data()),
    }
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{Decimal128Array, Float64Array, ListArray, StructArray, TimestampNanosecondArray},
        buffer::OffsetBuffer,
        datatypes::TimeUnit,
    };

    use super::*;

    #[test]
    fn only_a_value_that_loses_digits_is_found_at_any_depth() {
        let decimals = Decimal128Array::from(vec![1_250, 1_255]).with_precision_and_scale(10, 3).unwrap();
        let cases: [(ArrayRef, DataType); 3] = [
            (
                Arc::new(TimestampNanosecondArray::from(vec![1_000, 1_001])),
                DataType::Timestamp(TimeUnit::Microsecond, Some("+02:00".into())),
            ),
            (Arc::new(decimals), DataType::Decimal128(10, 2)),
            (Arc::new(Float64Array::from(vec![0.1, 0.125])), DataType::Decimal128(10, 2)),
        ];
        for (plain, to) in cases {
            let item = Arc::new(Field::new("x", plain.data_type().clone(), true));
            let offsets = OffsetBuffer::from_lengths([1, 1]);
            let list: ArrayRef = Arc::new(ListArray::new(Arc::clone(&item), offsets, Arc::clone(&plain), None));
            let object: ArrayRef = Arc::new(StructArray::from(vec![(item, Arc::clone(&plain))]));
            for (array, to) in [
                (list, DataType::new_list(to.clone(), true)),
                (object, DataType::Struct(vec![Field::new("X", to.clone(), true)].into())),
                (plain, to),
            ] {
                let coarse = coarsened(array.data_type(), &to);
                assert_eq!(first_changed(&array.slice(0, 1), &coarse), None, "{to}");
                assert_eq!(first_changed(&array, &coarse), Some(1), "{to}");
            }
        }
    }
}
