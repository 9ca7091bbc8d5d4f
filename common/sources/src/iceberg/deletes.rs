//! Which delete files apply to a data file, and which rows position deletes name.
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use ancho_core::error::{Error, Result};
use arrow::{
    array::AsArray,
    datatypes::{DataType, Field, Int64Type, Schema},
};
use futures::TryStreamExt;
use roaring::RoaringTreemap;

use super::{
    manifest::{Content, Entry, FILE_PATH_ID},
    metadata::PartitionField,
    puffin::DeletionVector,
};
use crate::lake::{mapping::Mapping, reader, split::FilePart, storage::Storage, value::Value};

/// The field ID of `pos`.
const POSITION_ID: i64 = 2_147_483_545;
const BATCH_ROWS: usize = 8192;

#[derive(Default)]
pub(super) struct DeleteIndex {
    by_file: HashMap<String, Vec<Entry>>,
    by_partition: HashMap<(i64, Vec<Option<Value>>), Vec<Entry>>,
    /// Equality deletes without a partition apply to all partitions of all specs.
    global: Vec<Entry>,
}

/// What may delete rows of one data file.
#[derive(Default)]
pub(super) struct Deletes<'a> {
    /// The locations of position delete files.
    pub positions: Vec<String>,
    pub vectors: Vec<DeletionVector>,
    /// The locations of equality delete files, by the field IDs that they compare.
    pub equality: BTreeMap<&'a [i64], Vec<String>>,
}

impl DeleteIndex {
    /// `spec` is the entry's.
    pub(super) fn add(&mut self, entry: Entry, spec: &[PartitionField]) {
        let is_equality = matches!(entry.content, Content::EqualityDeletes(_));
        let group = match &entry.referenced {
            Some(file) if !is_equality => self.by_file.entry(file.clone()).or_default(),
            _ if is_equality && spec.iter().all(|field| field.transform == "void") => &mut self.global,
            _ => self.by_partition.entry((entry.spec, entry.partition.clone())).or_default(),
        };
        group.push(entry);
    }

    /// One commit can add a row and delete it by its position, but not by its values.
    pub(super) fn of(&self, file: &Entry) -> Deletes<'_> {
        let groups = [self.by_file.get(&file.location), self.by_partition.get(&(file.spec, file.partition.clone()))];
        let mut deletes = Deletes::default();
        for delete in groups.into_iter().flatten().flatten().chain(&self.global) {
            match &delete.content {
                _ if delete.sequence < file.sequence => {}
                Content::PositionDeletes => deletes.positions.push(delete.location.clone()),
                Content::DeletionVector(vector) => deletes.vectors.push(vector.clone()),
                Content::EqualityDeletes(ids) if delete.sequence > file.sequence => {
                    deletes.equality.entry(ids.as_slice()).or_default().push(delete.location.clone());
                }
                Content::EqualityDeletes(_) | Content::Data => {}
            }
        }
        // A vector replaces the position deletes of its file.
        if !deletes.vectors.is_empty() {
            deletes.positions.clear();
        }
        deletes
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
        let mut file = reader::open(storage, part, RoaringTreemap::new(), Arc::clone(&schema), BATCH_ROWS).await?;
        while let Some(batch) = file.batches.try_next().await? {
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
    use super::*;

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
        let mut index = DeleteIndex::default();
        for delete in [
            entry("older", 1, 4, None),
            entry("same commit", 1, 5, None),
            entry("other partition", 2, 6, None),
            entry("this file", 1, 6, Some("data")),
            entry("other file", 1, 6, Some("other")),
        ] {
            index.add(delete, &[]);
        }
        assert_eq!(index.of(&entry("data", 1, 5, None)).positions, ["this file", "same commit"]);
    }
}
