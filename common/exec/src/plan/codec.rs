//! Ancho's plan nodes as bytes. Exchanged only between processes with the same plan key.
use std::sync::Arc;

use ancho_core::{
    error::Error,
    ids::{PartitionId, TableId, WriteId},
    partition::{PartitionSpec, route::Route},
    schema,
};
use ancho_proto::v1;
use ancho_semantics::{
    sealed::SEALED,
    workarounds::barrier::{BarrierExec, Hides},
};
use datafusion::{
    error::{DataFusionError, Result},
    execution::TaskContext,
    physical_plan::ExecutionPlan,
};
use datafusion_proto::{
    physical_plan::{
        DefaultPhysicalExtensionCodec, PhysicalExtensionCodec, PhysicalPlanDecodeContext,
        PhysicalProtoConverterExtension,
    },
    protobuf::PhysicalExprNode,
};
use prost::Message;

use super::{
    aggregate_scan::AggregateScan,
    change_scan::ChangeScan,
    changes::{KeyRule, WriteForm},
    exchange::{ReceiveExec, SendExec, only_input},
    file_scan::FileScanExec,
    file_write::FileWriteExec,
    group_top_n::GroupTopNExec,
    host::{ScanBuckets, ScanHost, ScanPartition},
    join_filters::JoinKeysExec,
    pace::{Pace, PacedExec},
    row_checks::RowChecks,
    salt::SaltExec,
    scan::{CayenneScanExec, Slot, VariantParts},
    snapshot_scan::{SnapshotPart, SnapshotScanExec, SnapshotSource},
    source_scan::SourceScanExec,
    stable_scan::{StableScanExec, small_table::SmallTableExec},
    window_pieces::WindowPiecesExec,
    write::{PartitionWriteExec, WriteTarget},
};

const SCAN: u8 = 1;
const WRITE: u8 = 2;
const TURNS: u8 = 3;
const SLICES: u8 = 4;
const SNAPSHOT: u8 = 7;
const ORDER_BARRIER: u8 = 8;
const FULL_BARRIER: u8 = 9;
const POLLED: u8 = 11;
const FILES: u8 = 12;
const STABLE_SCAN: u8 = 13;
const JOIN_KEYS: u8 = 14;
const SMALL_TABLE: u8 = 15;
const SALT: u8 = 17;
const WINDOW_PIECES: u8 = 18;
const GROUP_TOP_N: u8 = 20;
const SOURCE: u8 = 21;
const AGGREGATE_SCAN: u8 = 24;
const FILE_WRITE: u8 = 40;
const SEND: u8 = 30;
const RECEIVE: u8 = 31;

/// What the first byte of a node says.
#[cfg(test)]
pub(super) const TAGS: [(&str, u8); 21] = [
    ("scan", SCAN),
    ("write", WRITE),
    ("turns", TURNS),
    ("slices", SLICES),
    ("snapshot", SNAPSHOT),
    ("order barrier", ORDER_BARRIER),
    ("full barrier", FULL_BARRIER),
    ("sealed", SEALED),
    ("polled", POLLED),
    ("files", FILES),
    ("stable scan", STABLE_SCAN),
    ("join keys", JOIN_KEYS),
    ("small table", SMALL_TABLE),
    ("salt", SALT),
    ("window pieces", WINDOW_PIECES),
    ("group top-n", GROUP_TOP_N),
    ("source", SOURCE),
    ("aggregate scan", AGGREGATE_SCAN),
    ("send", SEND),
    ("receive", RECEIVE),
    ("file write", FILE_WRITE),
];

/// Encodes and decodes [`CayenneScanExec`], [`SnapshotScanExec`], [`FileScanExec`], [`PartitionWriteExec`],
/// [`SourceScanExec`], [`StableScanExec`], [`PacedExec`], [`JoinKeysExec`] and scans of [`WholeCsvSource`].
#[derive(Debug, Default, Clone)]
pub struct AnchoCodec {
    host: Option<Arc<dyn ScanHost>>,
}

impl AnchoCodec {
    /// For a process without partitions.
    #[must_use]
    pub fn coordinator() -> Self {
        Self { host: None }
    }

    /// For an executor: decoded scans read from `host`.
    #[must_use]
    pub fn executor(host: Arc<dyn ScanHost>) -> Self {
        Self { host: Some(host) }
    }

    fn decode_scan(
        &self,
        bytes: &[u8],
        context: &TaskContext,
        converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<CayenneScanExec> {
        let node = v1::ScanNode::decode(bytes).map_err(malformed)?;
        let schema = schema::from_ipc(&node.schema)?;
        let projection = to_usize(&node.projection)?;
        let codec = DefaultPhysicalExtensionCodec {};
        let decode = PhysicalPlanDecodeContext::new(context, &codec);
        let predicates = node
            .predicates
            .iter()
            .map(|bytes| {
                let node = PhysicalExprNode::decode(bytes.as_ref()).map_err(malformed)?;
                converter.proto_to_physical_expr(&node, &schema, &decode)
            })
            .collect::<Result<_>>()?;
        let partitions = node.partitions.iter().map(decode_partition).collect::<Result<_>>()?;
        let parts = VariantParts {
            slot: Slot { executor: node.executor_id, url: node.executor_url },
            partitions,
            stream_of: node.by_bucket.then(|| to_usize(&node.stream_of)).transpose()?,
            projection,
            predicates,
            limit: node.limit.map(|n| to_usize(&[n]).map(|v| v[0])).transpose()?,
            streams: to_usize(&[node.streams])?[0],
            bucketed: node.by_bucket.then(|| to_usize(&node.hash_columns)).transpose()?,
        };
        let scan = CayenneScanExec::from_parts(TableId(node.table_id), node.table, schema, parts, self.host.clone())?;
        if node.is_change {
            let since = node.since.as_chunks().0.iter().map(|&[id, version]| (PartitionId(id), version)).collect();
            return Ok(scan.with_changes(ChangeScan { since, columns: to_usize(&node.netted_columns)? }));
        }
        let [column, buckets, hash_version] = node.layout[..] else { return Ok(scan) };
        Ok(scan.with_scan_buckets(ScanBuckets {
            column: column as usize,
            buckets: buckets as u32,
            hash_version: hash_version as u32,
            of_partitions: node.buckets.as_chunks().0.iter().map(|&[id, n]| (PartitionId(id), n as u32)).collect(),
        }))
    }
}

fn malformed(error: prost::DecodeError) -> DataFusionError {
    Error::internal(format!("a plan node cannot be decoded: {error}")).into()
}

fn to_usize(numbers: &[u64]) -> Result<Vec<usize>> {
    let convert = |n: &u64| usize::try_from(*n).map_err(|_| Error::internal("a number in a plan is too large").into());
    numbers.iter().map(convert).collect()
}

fn decode_partition(p: &v1::ScanPartition) -> Result<ScanPartition> {
    let write = |text: &str| match text {
        "" => Ok(None),
        text => WriteId::parse(text).map(Some).map_err(|e| DataFusionError::Internal(e.to_string())),
    };
    Ok(ScanPartition {
        partition: PartitionId(p.partition_id),
        epoch: p.epoch,
        version: p.version,
        write_id: write(&p.write_id)?,
        staged: write(&p.staged)?,
    })
}

fn encode_scan(scan: &CayenneScanExec, converter: &dyn PhysicalProtoConverterExtension) -> Result<Vec<u8>> {
    let parts = scan.encode_parts().ok_or_else(|| {
        DataFusionError::from(Error::internal(format!(
            "the scan of table {} was not routed to an owner before it was sent",
            scan.source().table
        )))
    })?;
    let codec = DefaultPhysicalExtensionCodec {};
    let predicates = parts
        .predicates
        .iter()
        .map(|e| Ok(converter.physical_expr_to_proto(e, &codec)?.encode_to_vec().into()))
        .collect::<Result<_>>()?;
    let mut node = v1::ScanNode {
        table_id: scan.source().table_id.0,
        table: scan.source().table.clone(),
        schema: schema::to_ipc(&scan.source().schema).into(),
        projection: parts.projection.iter().map(|i| *i as u64).collect(),
        predicates,
        limit: parts.limit.map(|n| n as u64),
        streams: parts.streams as u64,
        executor_id: parts.slot.executor,
        executor_url: parts.slot.url,
        partitions: parts
            .partitions
            .iter()
            .map(|p| v1::ScanPartition {
                partition_id: p.partition.0,
                epoch: p.epoch,
                version: p.version,
                write_id: p.write_id.map(|w| w.to_string()).unwrap_or_default(),
                staged: p.staged.map(|w| w.to_string()).unwrap_or_default(),
            })
            .collect(),
        by_bucket: parts.stream_of.is_some(),
        stream_of: parts.stream_of.unwrap_or_default().iter().map(|s| *s as u64).collect(),
        hash_columns: parts.bucketed.unwrap_or_default().iter().map(|c| *c as u64).collect(),
        ..v1::ScanNode::default()
    };
    if let Some(changes) = scan.changes() {
        let since = |p: &ScanPartition| Some([p.partition.0, *changes.since.get(&p.partition)?]);
        node.is_change = true;
        node.since = parts.partitions.iter().filter_map(since).flatten().collect();
        node.netted_columns = changes.columns.iter().map(|column| *column as u64).collect();
    }
    if let Some(known) = scan.scan_buckets() {
        node.layout = vec![known.column as u64, u64::from(known.buckets), u64::from(known.hash_version)];
        node.buckets = known.of_partitions.iter().flat_map(|(id, bucket)| [id.0, u64::from(*bucket)]).collect();
    }
    Ok(node.encode_to_vec())
}

fn encode_snapshot(scan: &SnapshotScanExec) -> Result<Vec<u8>> {
    let source = scan.source();
    if !scan.is_variant() {
        return Err(Error::internal(format!(
            "the snapshot of table {} was not spread before it was sent",
            source.table
        ))
        .into());
    }
    let part = |part: &SnapshotPart| v1::SnapshotScanPart {
        partition_id: part.partition.0,
        version: part.version,
        rows: part.rows,
        manifest: Some((&part.manifest).into()),
    };
    let node = v1::SnapshotScanNode {
        table: source.table.clone(),
        location: source.location.clone(),
        folder: source.folder.clone(),
        schema: schema::to_ipc(&source.schema).into(),
        projection: scan.projection().iter().map(|i| *i as u64).collect(),
        streams: scan.streams() as u64,
        parts: source.parts.iter().map(part).collect(),
        journals: source.parts.iter().filter_map(|part| scan.journal(part)).collect(),
        filters: scan.inner.filters.clone(),
    };
    Ok(node.encode_to_vec())
}

fn decode_snapshot(bytes: &[u8]) -> Result<Arc<dyn ExecutionPlan>> {
    let node = v1::SnapshotScanNode::decode(bytes).map_err(malformed)?;
    let part = |part: &v1::SnapshotScanPart| {
        let manifest =
            part.manifest.as_ref().ok_or_else(|| Error::internal("a part of a snapshot without a manifest"))?;
        Ok(SnapshotPart {
            partition: PartitionId(part.partition_id),
            version: part.version,
            rows: part.rows,
            manifest: manifest.into(),
        })
    };
    let parts = node.parts.iter().map(part).collect::<ancho_core::error::Result<Vec<_>>>()?;
    let source = SnapshotSource {
        table: node.table,
        location: node.location,
        folder: node.folder,
        schema: schema::from_ipc(&node.schema)?,
        parts: Vec::new(),
    };
    let (projection, streams) = (to_usize(&node.projection)?, to_usize(&[node.streams])?[0]);
    let journals = Arc::new(parts.iter().map(|part| part.partition).zip(node.journals).collect());
    let scan = SnapshotScanExec::try_new(Arc::new(source), Some(projection), streams)?;
    Ok(Arc::new(scan.with_journals(journals).with_filters(node.filters).variant_of(parts)))
}

pub(super) fn encode_target(target: &WriteTarget, checks: &RowChecks) -> Result<Vec<u8>> {
    let node = v1::WriteNode {
        write_id: target.write_id.to_string(),
        table_id: target.table_id.0,
        table: target.table.clone(),
        schema: schema::to_ipc(&target.schema).into(),
        partition_by: target.partition_spec.expressions.clone(),
        hash_version: target.partition_spec.hash_version,
        overwrite: target.overwrite,
        routes: target.routes.iter().map(Route::to_proto).collect(),
        form: target.form.number(),
        key_rule: target.key_rule.number(),
        schema_version: target.schema_version,
        ..checks.encode(&target.schema)?
    };
    Ok(node.encode_to_vec())
}

pub(super) fn decode_target(bytes: &[u8]) -> Result<(WriteTarget, RowChecks)> {
    let node = v1::WriteNode::decode(bytes).map_err(malformed)?;
    let schema = schema::from_ipc(&node.schema)?;
    let checks = RowChecks::decode(&node, &schema)?;
    let target = WriteTarget {
        write_id: WriteId::parse(&node.write_id).map_err(|e| DataFusionError::Internal(e.to_string()))?,
        table_id: TableId(node.table_id),
        table: node.table,
        schema,
        schema_version: node.schema_version,
        partition_spec: PartitionSpec { expressions: node.partition_by, hash_version: node.hash_version },
        overwrite: node.overwrite,
        form: WriteForm::from_number(node.form)?,
        key_rule: KeyRule::from_number(node.key_rule)?,
        routes: node.routes.iter().map(Route::from_proto).collect::<ancho_core::error::Result<_>>()?,
    };
    Ok((target, checks))
}

fn decode_write(bytes: &[u8], inputs: &[Arc<dyn ExecutionPlan>]) -> Result<Arc<dyn ExecutionPlan>> {
    let (target, checks) = decode_target(bytes)?;
    Ok(Arc::new(PartitionWriteExec::checked(only_input(inputs)?, Arc::new(target), Arc::new(checks))?))
}

/// Its indexes follow as JSON, if it has any.
fn decode_join_keys(bytes: &[u8], inputs: &[Arc<dyn ExecutionPlan>]) -> Result<Arc<dyn ExecutionPlan>> {
    let indexes = if bytes.is_empty() { Ok(Vec::new()) } else { serde_json::from_slice(bytes) };
    let indexes = indexes.map_err(|e| Error::internal(format!("the indexes of a join cannot be decoded: {e}")))?;
    Ok(Arc::new(JoinKeysExec::new(only_input(inputs)?).with_indexes(indexes)))
}

impl PhysicalExtensionCodec for AnchoCodec {
    fn try_decode(
        &self,
        bytes: &[u8],
        inputs: &[Arc<dyn ExecutionPlan>],
        context: &TaskContext,
        converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        match bytes.split_first() {
            Some((&SCAN, rest)) => Ok(Arc::new(self.decode_scan(rest, context, converter)?)),
            Some((&AGGREGATE_SCAN, rest)) => {
                let (aggregate, scan) = AggregateScan::decode(rest, context, converter)?;
                Ok(Arc::new(self.decode_scan(&scan, context, converter)?.with_aggregate(aggregate)))
            }
            Some((&SNAPSHOT, rest)) => decode_snapshot(rest),
            Some((&FILES, rest)) => Ok(Arc::new(FileScanExec::decode(rest)?)),
            Some((&SOURCE, rest)) => Ok(Arc::new(SourceScanExec::decode(rest)?)),
            Some((&STABLE_SCAN, rest)) => Ok(Arc::new(StableScanExec::decode(rest)?)),
            Some((&SMALL_TABLE, rest)) => Ok(Arc::new(SmallTableExec::decode(rest, context, converter)?)),
            Some((&SEALED, rest)) => super::task_functions::decode_plan(rest, context),
            Some((&WRITE, rest)) => decode_write(rest, inputs),
            Some((&FILE_WRITE, rest)) => Ok(Arc::new(FileWriteExec::decode(rest, inputs)?)),
            Some((&TURNS, _)) => Ok(Arc::new(PacedExec::new(only_input(inputs)?, Pace::Turns))),
            Some((&ORDER_BARRIER, _)) => Ok(Arc::new(BarrierExec::new(only_input(inputs)?, Hides::Order))),
            Some((&FULL_BARRIER, _)) => {
                Ok(Arc::new(BarrierExec::new(only_input(inputs)?, Hides::OrderAndPartitioning)))
            }
            Some((&JOIN_KEYS, rest)) => decode_join_keys(rest, inputs),
            Some((&GROUP_TOP_N, rest)) => GroupTopNExec::decode(rest, inputs, context, converter),
            Some((&SALT, rest)) => Ok(Arc::new(SaltExec::decode(rest, inputs)?)),
            Some((&WINDOW_PIECES, rest)) => Ok(Arc::new(WindowPiecesExec::decode(rest, inputs)?)),
            Some((&SEND, rest)) => Ok(Arc::new(SendExec::decode(rest, inputs)?)),
            Some((&RECEIVE, rest)) => Ok(Arc::new(ReceiveExec::decode(rest, inputs, context, converter)?)),
            Some((&POLLED, _)) => Ok(Arc::new(PacedExec::new(only_input(inputs)?, Pace::Polled))),
            Some((&SLICES, _)) => Ok(Arc::new(PacedExec::new(only_input(inputs)?, Pace::Slices))),
            _ => Err(Error::internal("an unknown plan node arrived; are all processes of one release?").into()),
        }
    }

    fn try_encode(
        &self,
        node: Arc<dyn ExecutionPlan>,
        out: &mut Vec<u8>,
        converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<()> {
        let (tag, bytes) = if let Some(scan) = node.downcast_ref::<CayenneScanExec>() {
            let bytes = encode_scan(scan, converter)?;
            match scan.aggregate() {
                Some(aggregate) => (AGGREGATE_SCAN, aggregate.encode(bytes, converter)?),
                None => (SCAN, bytes),
            }
        } else if let Some(scan) = node.downcast_ref::<SnapshotScanExec>() {
            (SNAPSHOT, encode_snapshot(scan)?)
        } else if let Some(scan) = node.downcast_ref::<FileScanExec>() {
            (FILES, scan.encode()?)
        } else if let Some(scan) = node.downcast_ref::<SourceScanExec>() {
            (SOURCE, scan.encode()?)
        } else if let Some(scan) = node.downcast_ref::<StableScanExec>() {
            (STABLE_SCAN, scan.encode())
        } else if let Some(table) = node.downcast_ref::<SmallTableExec>() {
            (SMALL_TABLE, table.encode(converter)?)
        } else if let Some(write) = node.downcast_ref::<PartitionWriteExec>() {
            (WRITE, encode_target(write.target(), &write.checks)?)
        } else if let Some(write) = node.downcast_ref::<FileWriteExec>() {
            (FILE_WRITE, write.encode()?)
        } else if let Some(paced) = node.downcast_ref::<PacedExec>() {
            match paced.pace() {
                Pace::Turns => (TURNS, Vec::new()),
                Pace::Slices => (SLICES, Vec::new()),
                Pace::Polled => (POLLED, Vec::new()),
            }
        } else if let Some(send) = node.downcast_ref::<SendExec>() {
            (SEND, send.encode())
        } else if let Some(receive) = node.downcast_ref::<ReceiveExec>() {
            (RECEIVE, receive.encode(converter)?)
        } else if let Some(salt) = node.downcast_ref::<SaltExec>() {
            (SALT, salt.encode())
        } else if let Some(pieces) = node.downcast_ref::<WindowPiecesExec>() {
            (WINDOW_PIECES, pieces.encode())
        } else if let Some(keys) = node.downcast_ref::<JoinKeysExec>() {
            let indexes = if keys.indexes().is_empty() { Ok(Vec::new()) } else { serde_json::to_vec(keys.indexes()) };
            (JOIN_KEYS, indexes.map_err(|e| Error::internal(format!("the indexes of a join: {e}")))?)
        } else if let Some(top) = node.downcast_ref::<GroupTopNExec>() {
            (GROUP_TOP_N, top.encode(converter)?)
        } else if let Some(barrier) = node.downcast_ref::<BarrierExec>() {
            match barrier.hides() {
                Hides::Order => (ORDER_BARRIER, Vec::new()),
                Hides::OrderAndPartitioning => (FULL_BARRIER, Vec::new()),
            }
        } else {
            // The list of codecs is tried in order; this one knows only its own nodes.
            return Err(DataFusionError::NotImplemented(format!("{} cannot be sent to another process", node.name())));
        };
        out.push(tag);
        out.extend(bytes);
        Ok(())
    }
}
