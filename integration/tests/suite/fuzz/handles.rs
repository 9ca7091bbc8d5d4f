//! Statement handles, which clients send back, and the Arrow IPC messages in them.
use std::sync::Arc;

use ancho_core::{error::ErrorKind, ipc, schema};
use ancho_frontend::{StatementKind, handle::StatementHandle};
use arrow::{
    array::{ArrayRef, Int64Array, ListArray, NullArray, RecordBatch, StringArray, StructArray},
    compute::cast,
    datatypes::{DataType, Int32Type, TimeUnit},
    ipc::{
        CompressionType, root_as_message,
        writer::{IpcWriteOptions, StreamWriter},
    },
};

use super::runner::{fuzz_bytes, within_limits};

fn batches() -> Vec<RecordBatch> {
    let numbers: ArrayRef = Arc::new(Int64Array::from(vec![Some(1), None, Some(3)]));
    let strings: ArrayRef = Arc::new(StringArray::from(vec![Some("é"), Some("longer than twelve bytes"), None]));
    let lists = ListArray::from_iter_primitive::<Int32Type, _, _>([Some(vec![Some(1), None]), None, Some(vec![])]);
    let columns: [ArrayRef; 9] = [
        cast(&numbers, &DataType::Decimal128(10, 2)).unwrap(),
        cast(&numbers, &DataType::Timestamp(TimeUnit::Microsecond, Some("+01:00".into()))).unwrap(),
        cast(&strings, &DataType::Utf8View).unwrap(),
        cast(&strings, &DataType::Dictionary(Box::new(DataType::Int8), Box::new(DataType::Utf8))).unwrap(),
        Arc::new(StructArray::try_from(vec![("n", numbers.clone())]).unwrap()),
        Arc::new(lists),
        Arc::new(NullArray::new(3)),
        strings,
        numbers,
    ];
    let batch = |columns: &[ArrayRef]| RecordBatch::try_from_iter(columns.iter().map(|column| ("p", column.clone())));
    columns.chunks(3).map(|columns| batch(columns).unwrap()).collect()
}

fn handle(batch: &RecordBatch) -> Vec<u8> {
    let handle = StatementHandle {
        wanted: batch.schema(),
        parameters: Some(batch.clone()),
        changed: Some(3),
        transaction: Some("t".to_owned()),
        ..StatementHandle::plain("INSERT INTO t VALUES ($1, $2, $3)".to_owned(), StatementKind::Update)
    };
    handle.encode_for("", usize::MAX).unwrap().to_vec()
}

fn stream(batch: &RecordBatch, compression: Option<CompressionType>) -> Vec<u8> {
    let options = IpcWriteOptions::default().try_with_compression(compression).unwrap();
    let mut writer = StreamWriter::try_new_with_options(Vec::new(), &batch.schema(), options).unwrap();
    writer.write(batch).unwrap();
    writer.into_inner().unwrap()
}

/// Copies of `bytes` with `length` written at each position in turn.
pub fn with_length_everywhere<'a>(bytes: &'a [u8], length: &'a [u8]) -> impl Iterator<Item = Vec<u8>> + 'a {
    (0..=bytes.len() - length.len()).map(move |at| [&bytes[..at], length, &bytes[at + length.len()..]].concat())
}

#[test]
fn statement_handles() {
    let seeds: Vec<_> = batches().iter().map(handle).collect();
    fuzz_bytes("handles", &seeds, |_, bytes| {
        StatementHandle::decode_for("", bytes).inspect_err(|error| assert_eq!(error.kind, ErrorKind::NotFound)).is_ok()
    });
}

#[test]
fn stored_schemas() {
    let seeds: Vec<_> = batches().iter().map(|batch| schema::to_ipc(&batch.schema())).collect();
    fuzz_bytes("schemas", &seeds, |_, bytes| schema::from_ipc(bytes).is_ok());
}

#[test]
fn a_length_in_a_handle_allocates_nothing() {
    let valid = handle(&batches()[2]);
    for length in [&i32::MAX.to_le_bytes()[..], &(1_u64 << 50).to_le_bytes()] {
        let refused =
            with_length_everywhere(&valid, length).filter(|bytes| StatementHandle::decode_for("", bytes).is_err());
        assert!(within_limits(|| refused.count()) > 0);
    }
}

#[test]
fn an_unknown_type_in_a_stored_schema_is_an_error() {
    let valid = schema::to_ipc(&batches()[0].schema());
    let errors = with_length_everywhere(&valid, &[99]).filter_map(|bytes| schema::from_ipc(&bytes).err());
    let errors: Vec<_> = within_limits(|| errors.collect());
    assert!(errors.iter().all(|error| error.kind == ErrorKind::Corrupt));
    assert!(errors.iter().any(|error| error.message.contains("invalid type")));
}

#[test]
fn compressed_buffers_are_measured_before_they_are_expanded() {
    let zeros = RecordBatch::try_from_iter([("p", Arc::new(Int64Array::from(vec![0; 100_000])) as ArrayRef)]).unwrap();
    let claimed = |stream: &[u8]| {
        let message = |bytes: &[u8]| 8 + u32::from_le_bytes(bytes[4..8].try_into().unwrap()) as usize;
        let batch = &stream[message(stream)..];
        let (header, body) = batch.split_at(message(batch));
        assert!(root_as_message(&header[8..]).unwrap().header_as_record_batch().is_some());
        ipc::decompressed_bytes(&header[8..], body)
    };
    let (plain, compressed) = (stream(&zeros, None), stream(&zeros, Some(CompressionType::ZSTD)));
    assert_eq!(claimed(&plain), 0);
    assert!((800_000..820_000).contains(&claimed(&compressed)));
    assert_eq!(ipc::read_batch(&plain).unwrap(), zeros);
    assert!(ipc::read_batch(&compressed).unwrap_err().to_string().contains("compressed"));
}
