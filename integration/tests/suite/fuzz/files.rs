//! Detects the layout and types of CSV and JSON files, and reads them as detected.
use std::sync::Arc;

use ancho_core::{
    object_stores::SourceFile,
    source::{Format, ReadOptions},
};
use ancho_files::{Inspect, ReadTask, Values, inspect, read};
use arrow::datatypes::{DataType, Field, Schema};
use futures::TryStreamExt;
use object_store::{ObjectStoreExt, memory::InMemory, path::Path};

use super::runner::fuzz_bytes;

const CSV: &[&[u8]] = &[
    b"k,x,d,t\n1,2.5,2024-01-01,2024-01-02 03:04:05.678+01:00\n2,-1e3,2024-02-29,2024-01-02T00:00:00Z\n",
    b"\xef\xbb\xbfsep=;\r\nname;price;day\r\n\"Doe; \"\"J\"\"\r\n\";1.200,50;31.12.2024\r\nx;950,00;1.2.2024\r\n",
    b"Sales report,,,\n\nshop,q1,q2,q3\na,\"1,200.50\",  90,NA\n,,,\nb,950.00,1200,7\n",
    b"# note\nid\tok\tat\tclock\n007\ttrue\t2 Jan 2024 1:00:30 PM\t09:30:00\n8\tfalse\t9/30/2023\t23:59\n",
    b"a|2023|2024\nx|1|NaN\ny|12345678901234567.89|\n",
    b"\xff\xfek\0,\0x\0\n\x001\0,\0\xe4\0\n\0",
];

const JSON: &[&[u8]] = &[
    b"{\"a\":1,\"b\":{\"c\":[1.5,null,12E3]},\"d\":\"2024-01-01\"}\n{\"A\":NaN,\"s\":\"\\u00e9\\\"}\",\"b\":{}}\n",
    b"[{\"k\":[[{\"x\":true}]],\"t\":\"2024-01-02T03:04:05Z\"},\r\n {\"k\":[], \"\":-Infinity}]",
    b"{\n  \"type\": \"FeatureCollection\",\n  \"features\": [\n    {\"at\": [[1, 2], 3]}\n  ]\n}\n{\n}\n",
];

async fn load(bytes: &[u8], format: Format) -> anyhow::Result<()> {
    let (store, path, options) = (Arc::new(InMemory::new()), Path::from("t"), Arc::new(ReadOptions::new(format)));
    store.put(&path, bytes.to_vec().into()).await?;
    let meta = store.head(&path).await?;
    let file = SourceFile::new(store, meta, "t".to_owned());
    let found = inspect(&file, &options, &Inspect { types: true, ..Inspect::default() }).await?;
    let fields = found.columns.iter().map(|column| {
        let data_type = match &column.values {
            Values::Json => DataType::Utf8,
            Values::Typed { data_type, .. } | Values::Nested { data_type, .. } => data_type.clone(),
            Values::Text(guess) => guess.data_type().unwrap_or(DataType::Utf8),
        };
        Field::new(&column.name, ancho_core::convert::without_null_types(&data_type), true)
    });
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    for split in found.splits {
        let (counted, columns) = (split.rows, (0..schema.fields().len()).collect());
        let task =
            ReadTask { split, layout: found.layout.clone(), schema: Arc::clone(&schema), columns, batch_size: 3 };
        let batches: Vec<_> = read(file.clone(), Arc::clone(&options), task).try_collect().await?;
        let rows: u64 = batches.iter().map(|batch| batch.num_rows() as u64).sum();
        assert!(counted.is_none_or(|counted| counted == rows), "{counted:?} rows were counted, and {rows} read");
    }
    Ok(())
}

fn fuzz(name: &str, seeds: &[&[u8]], format: Format) {
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_all().build().unwrap();
    let seeds: Vec<Vec<u8>> = seeds.iter().map(|seed| seed.to_vec()).collect();
    fuzz_bytes(name, &seeds, |_, bytes| {
        let Err(error) = runtime.block_on(load(bytes, format)) else { return true };
        // The panic of a task arrives as an internal error.
        let kind = error.downcast_ref::<ancho_core::error::Error>().map(|error| error.kind);
        assert_ne!(kind, Some(ancho_core::error::ErrorKind::Internal), "{error}");
        false
    });
}

#[test]
fn csv_detection() {
    fuzz("csv", CSV, Format::Csv);
}

#[test]
fn json_detection() {
    fuzz("json", JSON, Format::Jsonl);
}
