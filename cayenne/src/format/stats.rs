//! Statistics as metastores and manifests store them.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Int8Array, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema};
use arrow::ipc::MetadataVersion;
use arrow::ipc::writer::{IpcWriteOptions, StreamWriter};
use datafusion::common::ScalarValue;

use crate::error::{Error, Result};
use crate::stats::{ColumnSummary, KeyCounts, has_bounds};

const NULL_COUNTS: &str = "null_counts";
/// Enough for every type. Arrow's default of 64 pads even a narrow table's row of `writes` into an overflow page, which
/// SQLite reads for each comparison of its key.
const ALIGNMENT: usize = 16;

/// Column summaries as bytes: an Arrow IPC stream with one batch of two rows (minimum, maximum), so
/// that every value keeps its exact type, and the NULL counts in the schema's metadata.
pub(crate) fn encode_columns(columns: &[ColumnSummary], schema: &Schema) -> Result<Vec<u8>> {
    let failed = |source| Error::Arrow { action: "cannot encode column statistics", source };
    // The first field is there so that a batch without any bounds still has a column.
    let mut fields = vec![Field::new("_", DataType::Int8, false)];
    let mut arrays: Vec<ArrayRef> = vec![Arc::new(Int8Array::from(vec![0, 0]))];
    for (index, (column, field)) in columns.iter().zip(schema.fields()).enumerate() {
        if !has_bounds(field.data_type()) {
            continue;
        }
        let null = ScalarValue::try_from(field.data_type())?;
        let pair = [&column.min, &column.max].map(|bound| bound.clone().unwrap_or_else(|| null.clone()));
        arrays.push(ScalarValue::iter_to_array(pair)?);
        fields.push(Field::new(index.to_string(), field.data_type().clone(), true));
    }
    let nulls: Vec<u64> = columns.iter().map(|column| column.null_count).collect();
    let nulls = serde_json::to_string(&nulls).map_err(|e| failed(arrow::error::ArrowError::ExternalError(e.into())))?;
    let schema = Arc::new(Schema::new_with_metadata(fields, HashMap::from([(NULL_COUNTS.to_owned(), nulls)])));
    let batch = RecordBatch::try_new(Arc::clone(&schema), arrays).map_err(failed)?;
    let mut bytes = Vec::new();
    let options = IpcWriteOptions::try_new(ALIGNMENT, false, MetadataVersion::V5).map_err(failed)?;
    let mut writer = StreamWriter::try_new_with_options(&mut bytes, &schema, options).map_err(failed)?;
    writer.write(&batch).map_err(failed)?;
    writer.finish().map_err(failed)?;
    drop(writer);
    Ok(bytes)
}

/// The inverse of [`encode_columns`]; the message says what is wrong with the bytes.
pub(crate) fn decode_columns(bytes: &[u8], columns: usize) -> std::result::Result<Vec<ColumnSummary>, String> {
    let (schema, batches) = super::ipc::read(bytes)?;
    let nulls = schema.metadata().get(NULL_COUNTS).cloned().ok_or("no NULL counts")?;
    let nulls: Vec<u64> = serde_json::from_str(&nulls).map_err(|e| e.to_string())?;
    if nulls.len() != columns {
        return Err(format!("statistics of {} columns instead of {columns}", nulls.len()));
    }
    let mut result: Vec<ColumnSummary> =
        nulls.into_iter().map(|null_count| ColumnSummary { null_count, min: None, max: None }).collect();
    for batch in batches {
        for (field, array) in batch.schema().fields().iter().zip(batch.columns()).skip(1) {
            let index: usize = field.name().parse().map_err(|_| format!("unknown column '{}'", field.name()))?;
            let column = result.get_mut(index).ok_or_else(|| format!("unknown column {index}"))?;
            if array.len() != 2 {
                return Err(format!("column {index} has {} bounds", array.len()));
            }
            let bound = |row| ScalarValue::try_from_array(array, row).map_err(|e| e.to_string());
            column.min = Some(bound(0)?).filter(|value| !value.is_null());
            column.max = Some(bound(1)?).filter(|value| !value.is_null());
        }
    }
    Ok(result)
}

/// The counts as they are stored.
pub(crate) fn key_counts_text(counts: &KeyCounts) -> String {
    let KeyCounts { inserted, replaced, superseded, deleted } = counts;
    format!("{inserted} {replaced} {superseded} {deleted}")
}

/// The inverse of [`key_counts_text`].
pub(crate) fn parse_key_counts(text: &str) -> Option<KeyCounts> {
    let numbers: Vec<u64> = text.split(' ').map(str::parse).collect::<std::result::Result<_, _>>().ok()?;
    let [inserted, replaced, superseded, deleted] = numbers[..] else { return None };
    Some(KeyCounts { inserted, replaced, superseded, deleted })
}

#[cfg(test)]
mod tests {
    use arrow::array::{Float64Array, StringViewArray};

    use super::*;
    use crate::stats::SummaryBuilder;

    #[test]
    fn nan_and_long_text_have_no_bounds() {
        let schema = Schema::new(vec![
            Field::new("f", DataType::Float64, true),
            Field::new("s", DataType::Utf8View, true),
            Field::new("l", DataType::new_list(DataType::Int32, true), true),
        ]);
        let mut builder = SummaryBuilder::new(&schema);
        let long = "x".repeat(2000);
        let batch = RecordBatch::try_new(
            Arc::new(schema.clone()),
            vec![
                Arc::new(Float64Array::from(vec![1.0, f64::NAN])),
                Arc::new(StringViewArray::from(vec!["a", long.as_str()])),
                arrow::array::new_null_array(schema.field(2).data_type(), 2),
            ],
        )
        .unwrap();
        builder.update(&batch);
        let summary = builder.finish(1);
        assert_eq!(summary.columns[0].max, None);
        assert_eq!(summary.columns[1].min, Some(ScalarValue::Utf8View(Some("a".into()))));
        assert_eq!(summary.columns[1].max, None);
        assert_eq!(summary.columns[2].null_count, 2);
        let bytes = encode_columns(&summary.columns, &schema).unwrap();
        assert_eq!(decode_columns(&bytes, 3).unwrap(), summary.columns);
        assert!(decode_columns(&bytes, 2).is_err());
    }
}
