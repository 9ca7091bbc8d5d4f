//! Loads a file from memory the way a scan does.
use std::sync::Arc;

use ancho_core::{error::Result, object_stores::SourceFile, source::ReadOptions};
use arrow::{
    datatypes::{DataType, Field, Schema},
    util::display::{ArrayFormatter, FormatOptions},
};
use futures::TryStreamExt;
use object_store::{ObjectStoreExt, memory::InMemory, path::Path};

use crate::{Inspect, Inspection, ReadTask, inspect, read};

/// What a dataset asks for.
pub const INFER: Inspect = Inspect { types: true, is_copy: false, columns: None, names: None };

pub async fn file(bytes: &[u8]) -> SourceFile {
    let (store, path) = (Arc::new(InMemory::new()), Path::from("t"));
    store.put(&path, bytes.to_vec().into()).await.unwrap();
    let meta = store.head(&path).await.unwrap();
    SourceFile::new(store, meta, "t".to_owned())
}

pub async fn inspected(bytes: &[u8], options: &ReadOptions) -> Result<Inspection> {
    inspect(&file(bytes).await, options, &INFER).await
}

/// The names and rows as `a|b / 1|NULL`. Columns beyond `types` are read as strings.
pub async fn load(bytes: &[u8], options: &ReadOptions, wanted: &Inspect, types: &[DataType]) -> Result<String> {
    let file = file(bytes).await;
    let Inspection { columns, splits, layout } = inspect(&file, options, wanted).await?;
    let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    let types = types.iter().cloned().chain(std::iter::repeat(DataType::Utf8));
    let fields: Vec<Field> = names.iter().zip(types).map(|(name, to)| Field::new(*name, to, true)).collect();
    let schema = Arc::new(Schema::new(fields));
    let mut lines = vec![names.join("|")];
    let format = FormatOptions::new().with_null("NULL");
    for split in splits {
        let (counted, before) = (split.rows, lines.len());
        let columns = (0..names.len()).collect();
        let task = ReadTask { split, layout: layout.clone(), schema: Arc::clone(&schema), columns, batch_size: 2 };
        let mut batches = read(file.clone(), Arc::new(options.clone()), task);
        while let Some(batch) = batches.try_next().await? {
            assert!(batch.num_rows() <= 2);
            for row in 0..batch.num_rows() {
                let values = batch
                    .columns()
                    .iter()
                    .map(|column| ArrayFormatter::try_new(column.as_ref(), &format).unwrap().value(row).to_string());
                lines.push(values.collect::<Vec<_>>().join("|"));
            }
        }
        assert!(counted.is_none_or(|rows| rows == (lines.len() - before) as u64));
    }
    Ok(lines.join(" / "))
}
