//! Whether an existing table keeps the digits of a file. Columns that leave a doubt are read once more to tell.
use std::sync::Arc;

use ancho_core::{
    convert::{can_change, convert, match_names, without_null_types},
    error::{ErrorKind, Result},
    object_stores::SourceFile,
    source::ReadOptions,
    storable::value_type,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
    datatypes::{DataType, Field, FieldRef, Fields, Schema},
};
use futures::{TryStreamExt, stream::BoxStream};

use super::exact::{advice, first_unkept, inexact, surely_keeps};
use crate::{Inspection, ReadTask, Split, Values, is_text};

const BATCH_ROWS: usize = 8192;

/// Fails at the first value of the file's column `index` that would lose digits in `field`.
pub(crate) async fn check_digits(
    file: &SourceFile,
    options: &Arc<ReadOptions>,
    inspection: &Inspection,
    index: usize,
    field: &Field,
) -> Result<()> {
    let read = |split: &Split, options: &Arc<ReadOptions>, data_type: &DataType| {
        let task = ReadTask {
            split: split.clone(),
            layout: inspection.layout.clone(),
            schema: Arc::new(Schema::new(vec![Field::new(field.name(), data_type.clone(), true)])),
            columns: vec![index],
            batch_size: BATCH_ROWS,
        };
        crate::read(file.clone(), Arc::clone(options), task)
    };
    let (values, to) = (&inspection.columns[index].values, value_type(field.data_type()));
    if is_text(options) {
        if surely_keeps(to, values) {
            return Ok(());
        }
        let mut lossless = ReadOptions::clone(options);
        lossless.text.lossless = true;
        let lossless = Arc::new(lossless);
        for split in &inspection.splits {
            let Err(mut error) = drain(read(split, &lossless, to)).await else { continue };
            if error.kind == ErrorKind::Invalid {
                // The advice is of no use for a value that does not convert at all.
                drain(read(split, options, to)).await?;
                error.message = format!("{}; {}", error.message, advice(field));
            }
            return Err(error);
        }
        return Ok(());
    }

    let Values::Typed { data_type, .. } = values else { return Ok(()) };
    let is_parsed = value_type(data_type).is_string() && can_change(to);
    let own = if is_parsed { DataType::Utf8View } else { without_null_types(value_type(data_type)) };
    let coarse = coarsened(&own, to);
    if coarse == own && !is_parsed {
        return Ok(());
    }
    for split in &inspection.splits {
        let (mut batches, mut first) = (read(split, options, &own), split.first);
        while let Some(batch) = batches.try_next().await? {
            let array = batch.column(0);
            let changed =
                if is_parsed { first_unkept(array.as_string_view().iter(), to) } else { first_changed(array, &coarse) };
            if let Some(row) = changed {
                // A value that does not convert at all has a better error.
                drain(read(split, options, to)).await?;
                return Err(inexact(file.name(), &format!("row {}, column", first + row as u64), field));
            }
            first += batch.num_rows() as u64;
        }
    }
    Ok(())
}

async fn drain(mut batches: BoxStream<'static, Result<RecordBatch>>) -> Result<()> {
    while batches.try_next().await?.is_some() {}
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
        (Float64, Float32) => Float32,
        (_, Float32) if scale(own).is_some() => Float32,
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
pub fn first_changed(array: &ArrayRef, coarse: &DataType) -> Option<usize> {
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
        let long = Decimal128Array::from(vec![100_000_000, 123_456_789]).with_precision_and_scale(10, 9).unwrap();
        let cases: [(ArrayRef, DataType); 5] = [
            (Arc::new(Float64Array::from(vec![0.5, 0.1])), DataType::Float32),
            (Arc::new(long), DataType::Float32),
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
