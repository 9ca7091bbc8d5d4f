//! Position deletes: which delete files apply to a data file, and which rows they name.
use std::{collections::HashMap, sync::Arc};

use ancho_common::error::{Error, Result};
use arrow::{
    array::AsArray,
    datatypes::{DataType, Field, Int64Type, Schema},
};
use futures::TryStreamExt;
use roaring::RoaringTreemap;

use super::manifest::{Entry, FILE_PATH_ID};
use crate::lake::{mapping::Mapping, reader, split::FilePart, storage::Storage, value::Value};

/// The field ID of `pos`.
const POSITION_ID: i64 = 2_147_483_545;
const BATCH_ROWS: usize = 8192;

#[derive(Default)]
pub(super) struct DeleteIndex {
    by_file: HashMap<String, Vec<Entry>>,
    by_partition: HashMap<(i64, Vec<Option<Value>>), Vec<Entry>>,
}

impl DeleteIndex {
    pub(super) fn new(deletes: Vec<Entry>) -> Self {
        let mut index = Self::default();
        for entry in deletes {
            let group = match &entry.referenced {
                Some(file) => index.by_file.entry(file.clone()).or_default(),
                None => index.by_partition.entry((entry.spec, entry.partition.clone())).or_default(),
            };
            group.push(entry);
        }
        index
    }

    /// The locations of the delete files that may name rows of `file`. One commit can add a row and delete it.
    pub(super) fn of(&self, file: &Entry) -> Vec<String> {
        let groups = [self.by_file.get(&file.location), self.by_partition.get(&(file.spec, file.partition.clone()))];
        let applying = groups.into_iter().flatten().flatten().filter(|delete| delete.sequence >= file.sequence);
        applying.map(|delete| delete.location.clone()).collect()
    }
}

/// The positions in `data_file` that the delete files name.
pub(super) async fn positions(storage: &Storage, deletes: Vec<String>, data_file: &str) -> Result<RoaringTreemap> {
    let fields = vec![Field::new("file_path", DataType::Utf8View, true), Field::new("pos", DataType::Int64, true)];
    let schema = Arc::new(Schema::new(fields));
    let mut deleted = RoaringTreemap::new();
    for location in deletes {
        let part = FilePart {
            root: storage.root.clone(),
            location: location.clone(),
            bytes: 0..u64::MAX,
            columns: vec![reserved(FILE_PATH_ID, "file_path"), reserved(POSITION_ID, "pos")],
            condition: None,
        };
        let mut batches = reader::read(storage, part, RoaringTreemap::new(), Arc::clone(&schema), BATCH_ROWS).await?;
        while let Some(batch) = batches.try_next().await? {
            let (paths, rows) = (batch.column(0).as_string_view(), batch.column(1).as_primitive::<Int64Type>());
            for (path, row) in paths.iter().zip(rows.iter()) {
                let (Some(path), Some(Ok(row))) = (path, row.map(u64::try_from)) else {
                    return Err(Error::invalid(format!(
                        "the delete file {location} has a row without a valid position"
                    )));
                };
                if path == data_file {
                    deleted.insert(row);
                }
            }
        }
    }
    Ok(deleted)
}

fn reserved(id: i64, name: &str) -> Mapping {
    Mapping { id: Some(id), names: Some(vec![name.to_owned()]), ..Mapping::default() }
}

#[cfg(test)]
mod tests {
    use super::{super::manifest::Content, *};

    #[test]
    fn deletes_apply_to_files_of_their_partition_that_are_not_newer() {
        let entry = |location: &str, partition: i128, sequence: i64, referenced: Option<&str>| Entry {
            content: Content::PositionDeletes,
            location: location.to_owned(),
            format: "PARQUET".to_owned(),
            size: 1,
            spec: 0,
            partition: vec![Some(Value::Number(partition))],
            sequence,
            referenced: referenced.map(str::to_owned),
        };
        let index = DeleteIndex::new(vec![
            entry("older", 1, 4, None),
            entry("same commit", 1, 5, None),
            entry("other partition", 2, 6, None),
            entry("this file", 1, 6, Some("data")),
            entry("other file", 1, 6, Some("other")),
        ]);
        assert_eq!(index.of(&entry("data", 1, 5, None)), ["this file", "same commit"]);
    }
}
