//! Row IDs as they travel to their owner: 8 bytes each, where the scan's columns take 56.
//!
//! Owners of every release cast the two columns to the types that they want, so this is no new wire format.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    row_ids::{FILE_COLUMN, ROW_COLUMN},
};
use arrow::{
    array::{Array, ArrayRef, AsArray, DictionaryArray, Int32Array, RecordBatch, StringArray, UInt32Array},
    datatypes::UInt64Type,
    error::ArrowError,
};

/// The files of these row IDs as a dictionary, and their positions in 32 bits, which no data file exceeds.
pub(super) fn packed(ids: &RecordBatch) -> Result<RecordBatch> {
    let malformed = || Error::internal("rows to delete come without their files or positions");
    let column = |name: &str| ids.column_by_name(name).filter(|column| column.null_count() == 0);
    let files = column(FILE_COLUMN).and_then(|files| files.as_string_view_opt()).ok_or_else(malformed)?;
    let positions = column(ROW_COLUMN).and_then(|rows| rows.as_primitive_opt::<UInt64Type>()).ok_or_else(malformed)?;
    let positions = positions.values();
    if positions.iter().fold(0, |bits, position| bits | position) > u64::from(u32::MAX) {
        return Err(Error::internal("a row to delete lies beyond the end of every data file"));
    }
    let positions = UInt32Array::from_iter_values(positions.iter().map(|position| *position as u32));

    let mut codes: Vec<i32> = Vec::with_capacity(files.len());
    let (mut known, mut texts) = (HashMap::new(), Vec::new());
    // Rows of one file mostly stand together, with the very same view.
    for run in files.views().chunk_by(|a, b| a == b) {
        let text = files.value(codes.len());
        let code = *known.entry(text).or_insert_with(|| {
            texts.push(text);
            texts.len() as i32 - 1
        });
        codes.resize(codes.len() + run.len(), code);
    }
    let failed = |error: ArrowError| Error::internal(format!("rows to delete cannot be encoded: {error}"));
    let files =
        DictionaryArray::try_new(Int32Array::from(codes), Arc::new(StringArray::from(texts))).map_err(failed)?;
    let columns: [(&str, ArrayRef); 2] = [(FILE_COLUMN, Arc::new(files)), (ROW_COLUMN, Arc::new(positions))];
    RecordBatch::try_from_iter(columns).map_err(failed)
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{StringViewArray, UInt64Array},
        compute::{cast, concat_batches, take},
    };

    use super::*;

    fn ids(files: &[u32], positions: Vec<u64>) -> RecordBatch {
        let texts = StringViewArray::from(vec![Some("a".repeat(32)), Some("b".repeat(32)), Some("a".repeat(32)), None]);
        let files = take(&texts, &UInt32Array::from(files.to_vec()), None).unwrap();
        RecordBatch::try_from_iter([(FILE_COLUMN, files), (ROW_COLUMN, Arc::new(UInt64Array::from(positions)) as _)])
            .unwrap()
    }

    #[test]
    fn a_cast_as_in_the_first_release_gives_the_ids_back() {
        let all = ids(&[0, 0, 1, 2, 1, 1, 0], vec![9, 3, 0, u32::MAX.into(), 1, 2, 4]);
        let parts = [packed(&all.slice(0, 4)).unwrap(), packed(&all.slice(4, 3)).unwrap()];
        assert_eq!(parts[0].column(0).as_any_dictionary().values().len(), 2);
        let sent = concat_batches(parts[0].schema_ref(), &parts).unwrap();
        for (sent, given) in sent.columns().iter().zip(all.columns()) {
            assert_eq!(&cast(sent, given.data_type()).unwrap(), given);
        }
    }

    #[test]
    fn what_is_no_row_id_is_refused() {
        assert!(packed(&ids(&[0], vec![1 << 32])).is_err());
        assert!(packed(&ids(&[0, 3], vec![1, 2])).is_err());
    }
}
