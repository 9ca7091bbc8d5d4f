//! Converts to and from the messages of the stable scan protocol.
use ancho_core::{
    error::{Error, Result},
    ids::{PartitionId, WriteId},
    ipc::string_views,
    schema,
};
use ancho_proto::v1;
use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    datatypes::SchemaRef,
    error::ArrowError,
    ipc::writer::StreamWriter,
};

use super::filter;
use crate::plan::{
    host::{LocalScan, ScanPartition, StoredScan},
    snapshot_scan::{SnapshotPart, SnapshotSource},
};

/// Largest request or reply: twice the largest row that can be written.
pub const MAX_MESSAGE: usize = 128 << 20;
/// Largest batch in a reply, which leaves room for the framing.
const MAX_BATCH: usize = MAX_MESSAGE - 1024;

pub(super) fn to_usize(number: u64) -> Result<usize> {
    usize::try_from(number).map_err(|_| Error::invalid(format!("a scan has the number {number}, which is too large")))
}

/// The table's schema and the columns to read of it.
pub(super) fn columns(request: &v1::StableScanRequest) -> Result<(SchemaRef, Vec<usize>)> {
    let schema = schema::from_ipc(&request.schema).map_err(|e| Error::invalid(e.message))?;
    let projection = request.projection.iter().map(|column| to_usize(*column)).collect::<Result<Vec<_>>>()?;
    if projection.iter().any(|column| *column >= schema.fields().len()) {
        return Err(Error::invalid(format!("a scan of table {} asks for a column that it lacks", request.table)));
    }
    Ok((schema, projection))
}

/// A partition as a request names it.
#[must_use]
pub fn encode_partition(scan: &ScanPartition) -> v1::StableScanPartition {
    v1::StableScanPartition {
        partition_id: scan.partition.0,
        epoch: scan.epoch,
        version: scan.version,
        write_id: scan.write_id.map(|id| id.to_string()).unwrap_or_default(),
        staged: scan.staged.map(|id| id.to_string()).unwrap_or_default(),
    }
}

fn decode_partition(partition: &v1::StableScanPartition) -> Result<ScanPartition> {
    let write = |text: &str| match text {
        "" => Ok(None),
        text => WriteId::parse(text).map(Some).map_err(|_| Error::invalid(format!("{text:?} is not a write ID"))),
    };
    Ok(ScanPartition {
        partition: PartitionId(partition.partition_id),
        epoch: partition.epoch,
        version: partition.version,
        write_id: write(&partition.write_id)?,
        staged: write(&partition.staged)?,
    })
}

pub(super) fn encode_snapshot(source: &SnapshotSource, part: &SnapshotPart) -> v1::StableScanSnapshot {
    v1::StableScanSnapshot {
        location: source.location.clone(),
        folder: source.folder.clone(),
        partition_id: part.partition.0,
        version: part.version,
        rows: part.rows,
        manifest: Some((&part.manifest).into()),
    }
}

/// What a request asks of an executor.
#[derive(Debug)]
pub enum Wanted {
    /// Partitions that it holds, as one stream.
    Partitions(LocalScan),
    /// A partition of a snapshot.
    Snapshot(StoredScan),
}

/// Reads a request.
///
/// # Errors
/// `Invalid` if it is malformed.
pub fn decode_request(request: &v1::StableScanRequest) -> Result<Wanted> {
    let (schema, projection) = columns(request)?;
    let table = request.table.clone();
    if let Some(snapshot) = &request.snapshot {
        let manifest = snapshot.manifest.as_ref().ok_or_else(|| Error::invalid("a snapshot scan has no manifest"))?;
        let part = SnapshotPart {
            partition: PartitionId(snapshot.partition_id),
            version: snapshot.version,
            rows: snapshot.rows,
            manifest: manifest.into(),
        };
        let (location, folder) = (snapshot.location.clone(), snapshot.folder.clone());
        return Ok(Wanted::Snapshot(StoredScan { table, location, folder, schema, projection, part }));
    }
    Ok(Wanted::Partitions(LocalScan {
        count_zones: false,
        table,
        partitions: request.partitions.iter().map(decode_partition).collect::<Result<_>>()?,
        projection: Some(projection),
        predicates: request.filters.iter().filter_map(|f| filter::decode(f, &schema)).collect(),
        limit: request.limit.filter(|_| request.filters.is_empty()).map(to_usize).transpose()?,
        streams: 1,
        stream_of: None,
        schema,
    }))
}

/// The replies that carry a batch: one, unless it is too large for a message.
///
/// # Errors
/// A single row is too large for a message.
pub fn encode_rows(batch: &RecordBatch) -> Result<Vec<v1::StableScanReply>> {
    let (mut pending, mut replies) = (vec![batch.clone()], Vec::new());
    while let Some(batch) = pending.pop() {
        let ipc = to_ipc(&batch).map_err(|e| Error::internal(format!("rows cannot be encoded: {e}")))?;
        let rows = batch.num_rows();
        if ipc.len() <= MAX_BATCH {
            replies.push(v1::StableScanReply { ipc: ipc.into(), total_rows: None });
        } else if rows > 1 {
            pending.extend([batch.slice(rows / 2, rows - rows / 2), batch.slice(0, rows / 2)]);
        } else {
            return Err(Error::unsupported(format!(
                "a row of more than {} MiB cannot be read across releases; finish the upgrade",
                MAX_MESSAGE >> 20
            )));
        }
    }
    Ok(replies)
}

/// An IPC stream of one batch.
pub(crate) fn to_ipc(batch: &RecordBatch) -> Result<Vec<u8>, ArrowError> {
    // Views keep the bytes of rows that were filtered out.
    let columns =
        batch.columns().iter().cloned().map(string_views::with_own_strings).collect::<Result<_, ArrowError>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows())).with_match_field_names(false);
    let batch = RecordBatch::try_new_with_options(batch.schema(), columns, &options)?;
    let mut writer = StreamWriter::try_new(Vec::new(), &batch.schema())?;
    writer.write(&batch)?;
    writer.into_inner()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ancho_core::{error::ErrorKind, ipc};
    use arrow::datatypes::{DataType, Field, Schema};

    use super::*;

    #[test]
    fn rows_without_columns_keep_their_count() {
        let options = RecordBatchOptions::new().with_row_count(Some(7));
        let batch = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &options).unwrap();
        assert_eq!(ipc::read_batch(&encode_rows(&batch).unwrap()[0].ipc).unwrap().num_rows(), 7);
    }

    #[test]
    fn an_unknown_filter_is_ignored_with_the_limit_and_an_unknown_column_is_refused() {
        let mut request = v1::StableScanRequest {
            schema: schema::to_ipc(&Schema::new(vec![Field::new("k", DataType::Int64, true)])).into(),
            filters: vec![v1::StableScanFilter { operator: "LIKE".into(), ..Default::default() }],
            limit: Some(1),
            ..Default::default()
        };
        let Wanted::Partitions(scan) = decode_request(&request).unwrap() else { panic!("no snapshot was asked for") };
        assert_eq!((scan.predicates.len(), scan.limit), (0, None));
        request.projection = vec![1];
        assert_eq!(decode_request(&request).unwrap_err().kind, ErrorKind::Invalid);
    }
}
