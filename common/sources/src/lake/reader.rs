//! Reads a part of a Parquet file as rows of the table.
use std::sync::Arc;

use ancho_core::error::{Error, Result};
use ancho_files::{ReadTask, Split, parquet::ParquetFile};
use arrow::{
    array::{BooleanArray, RecordBatch, RecordBatchOptions},
    compute::filter_record_batch,
    datatypes::{DataType, Fields, Schema, SchemaRef},
};
use futures::{StreamExt, stream};
use roaring::RoaringTreemap;

use super::{filter::Bounds, mapping::Mapping, split::FilePart, storage::Storage, value::Value};
use crate::Batches;

#[cfg_attr(not(feature = "iceberg"), expect(dead_code))]
pub struct Opened {
    pub batches: Batches,
    /// In the file, of the first row that is not skipped.
    pub position: u64,
    pub has_all_columns: bool,
}

/// The rows of `part` whose positions in the file are not in `deleted`.
pub async fn open(
    storage: &Storage,
    part: FilePart,
    deleted: RoaringTreemap,
    schema: SchemaRef,
    batch_rows: usize,
) -> Result<Opened> {
    if part.columns.len() != schema.fields().len() {
        return Err(Error::internal("a split was made for other columns"));
    }
    let file = ParquetFile::open(storage.file(&part.location).await?, part.condition.is_some()).await?;
    let stored = Fields::from(file.fields());
    let mut found = Vec::new();
    for (mapping, field) in part.columns.iter().zip(schema.fields()) {
        found
            .push(mapping.find(field.name(), &stored).map_err(|error| in_column(error, &part.location, field.name()))?);
    }
    let bounds = |group: usize, name: &str| {
        let (index, field) = schema.column_with_name(name)?;
        let (at, data_type) = (found[index]?, field.data_type());
        let is_integer =
            data_type.is_signed_integer() || matches!(data_type, DataType::Date32 | DataType::Timestamp(..));
        let (min, max) =
            file.integer_bounds(group, at).filter(|_| is_integer && stored[at].data_type() == data_type)?;
        let (lower, upper) = (Some(Value::Number(min.into())), Some(Value::Number(max.into())));
        Some(Bounds { lower, upper, ..Bounds::default() })
    };
    let may_match = |group: usize| {
        let condition = part.condition.as_ref();
        condition.is_none_or(|condition| condition.may_match(&|name| bounds(group, name).unwrap_or_default()))
    };
    let has_all_columns = found.iter().all(Option::is_some);
    let Some(split) = select(&file.row_groups(), &part.bytes, &may_match) else {
        return Ok(Opened { batches: stream::empty().boxed(), position: 0, has_all_columns });
    };

    let mut columns: Vec<usize> = found.iter().flatten().copied().collect();
    columns.sort_unstable();
    columns.dedup();
    let in_batch = found.iter().map(|at| at.and_then(|at| columns.binary_search(&at).ok()));
    let position = split.first - 1;
    let fields: Fields = columns.iter().map(|at| Arc::clone(&stored[*at])).collect();
    let mut rows = Rows {
        location: part.location,
        columns: part.columns.into_iter().zip(in_batch).collect(),
        schema,
        deleted,
        position,
    };
    let schema = Arc::new(Schema::new(fields));
    let task = ReadTask { split, layout: String::new(), schema, columns, batch_size: batch_rows };
    Ok(Opened { batches: file.read(task).map(move |batch| rows.convert(batch?)).boxed(), position, has_all_columns })
}

/// The row groups of a part from the first to the last that may match, as one run.
fn select(groups: &[Split], bytes: &std::ops::Range<u64>, may_match: &dyn Fn(usize) -> bool) -> Option<Split> {
    let mut wanted = Vec::new();
    let mut offset = 0_u64;
    for (index, group) in groups.iter().enumerate() {
        if bytes.contains(&offset) && may_match(index) {
            wanted.push(index);
        }
        offset = offset.saturating_add(group.bytes).min(u64::MAX - 1);
    }
    let (first, last) = (*wanted.first()?, *wanted.last()?);
    let rows = groups[first..=last].iter().map(|group| group.rows).sum();
    Some(Split { range: first as u64..last as u64 + 1, first: groups[first].first, rows, bytes: 0 })
}

fn in_column(error: Error, location: &str, column: &str) -> Error {
    error.context(&format!("file {location}, column `{column}`"))
}

struct Rows {
    location: String,
    /// For each column of `schema`, its mapping and its place in the file's batches.
    columns: Vec<(Mapping, Option<usize>)>,
    schema: SchemaRef,
    deleted: RoaringTreemap,
    /// In the file, of the next batch's first row.
    position: u64,
}

impl Rows {
    fn convert(&mut self, batch: RecordBatch) -> Result<RecordBatch> {
        let positions = self.position..self.position + batch.num_rows() as u64;
        self.position = positions.end;
        let batch = if self.deleted.is_empty() {
            batch
        } else {
            let kept: Vec<bool> = positions.map(|position| !self.deleted.contains(position)).collect();
            filter_record_batch(&batch, &BooleanArray::from(kept))?
        };
        let mut arrays = Vec::with_capacity(self.columns.len());
        for ((mapping, at), field) in self.columns.iter().zip(self.schema.fields()) {
            let found = at.map(|at| (batch.schema_ref().field(at), batch.column(at)));
            let values = mapping.values(found, field.data_type(), batch.num_rows());
            arrays.push(values.map_err(|error| in_column(error, &self.location, field.name()))?);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.schema), arrays, &options)?)
    }
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{ArrayRef, AsArray, Int64Array},
        datatypes::Int64Type,
    };
    use futures::TryStreamExt;
    use object_store::{ObjectStoreExt, memory::InMemory};
    use parquet::{arrow::ArrowWriter, file::properties::WriterProperties};

    use super::*;
    use crate::lake::filter::{Comparison, Condition};

    #[tokio::test]
    async fn positions_count_from_the_start_of_the_file() {
        let ids: ArrayRef = Arc::new(Int64Array::from_iter_values(0..9));
        let batch = RecordBatch::try_from_iter([("id", ids)]).unwrap();
        let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(WriterProperties::default())).unwrap();
        for start in [0, 3, 6] {
            writer.write(&batch.slice(start, 3)).unwrap();
            writer.flush().unwrap();
        }
        let storage = Storage { store: Arc::new(InMemory::new()), root: "s3://lake/".to_owned(), scope: None };
        storage.store.put(&"f".into(), writer.into_inner().unwrap().into()).await.unwrap();

        let after = |id: i128| Some(Condition::Compare("id".to_owned(), Comparison::Greater, Value::Number(id)));
        for (bytes, condition, expected) in [
            (0..1, None, vec![0, 2]),
            (1..u64::MAX, None, vec![3, 5, 6, 7]),
            (0..u64::MAX, after(5), vec![6, 7]),
            (0..u64::MAX, after(8), Vec::new()),
        ] {
            let (root, location) = (storage.root.clone(), "s3://lake/f".to_owned());
            let part = FilePart { root, location, bytes, columns: vec![Mapping::default()], condition };
            let opened = open(&storage, part, [1_u64, 4, 8].into_iter().collect(), batch.schema(), 2).await.unwrap();
            let batches: Vec<RecordBatch> = opened.batches.try_collect().await.unwrap();
            let ids = batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec());
            assert_eq!(ids.collect::<Vec<i64>>(), expected);
        }
    }
}
