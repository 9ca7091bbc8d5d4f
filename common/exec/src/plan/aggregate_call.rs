//! The node call that reads the groups of an unfiltered maintained aggregate from an owner, without a plan.
//!
//! Both ends have the same plan key.
use ancho_core::{
    error::{Error, Result},
    ipc, schema,
};
use ancho_proto::v1::StableScanRequest;
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use bytes::Bytes;
use prost::Message;

use super::{
    aggregate_scan::{AggregateScan, decode_measures, encode_measures},
    host::{LocalAggregate, LocalScan, ScanPartition},
    stable_scan::wire::{self, Wanted},
};

/// The call's name.
pub const CALL: &str = "GetAggregate";

#[derive(Clone, PartialEq, Message)]
struct Request {
    #[prost(message, optional, tag = "1")]
    scan: Option<StableScanRequest>,
    #[prost(uint32, repeated, tag = "2")]
    group_by: Vec<u32>,
    #[prost(uint32, repeated, tag = "3")]
    measures: Vec<u32>,
    #[prost(uint64, tag = "4")]
    max_bytes: u64,
}

/// A request as its owner reads it.
#[derive(Debug)]
pub struct AggregateCall {
    /// Whom it is meant for.
    pub executor_id: String,
    /// The partitions, and the table's columns.
    pub scan: LocalScan,
    /// What is wanted of their rows.
    pub aggregate: LocalAggregate,
    /// The owner declines if the groups take more.
    pub max_bytes: usize,
}

impl AggregateCall {
    /// The request for these partitions of a table.
    #[must_use]
    pub fn encode(
        aggregate: &AggregateScan,
        table: &str,
        executor_id: &str,
        partitions: &[ScanPartition],
        max_bytes: usize,
    ) -> Bytes {
        let scan = StableScanRequest {
            executor_id: executor_id.to_owned(),
            table: table.to_owned(),
            schema: schema::to_ipc(&aggregate.schema).into(),
            partitions: partitions.iter().map(wire::encode_partition).collect(),
            ..StableScanRequest::default()
        };
        let request = Request {
            scan: Some(scan),
            group_by: aggregate.group_by.iter().map(|column| *column as u32).collect(),
            measures: encode_measures(&aggregate.measures),
            max_bytes: max_bytes as u64,
        };
        request.encode_to_vec().into()
    }

    /// The inverse of [`encode`](Self::encode).
    ///
    /// # Errors
    /// The request is malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let malformed = || Error::invalid("a request for a maintained aggregate is malformed");
        let request = Request::decode(bytes).map_err(|_| malformed())?;
        let given = request.scan.ok_or_else(malformed)?;
        let Wanted::Partitions(scan) = wire::decode_request(&given)? else { return Err(malformed()) };
        let group_by: Vec<usize> = request.group_by.iter().map(|column| *column as usize).collect();
        let measures = decode_measures(&request.measures)?;
        let mut columns = measures.iter().filter_map(|measure| measure.column()).chain(group_by.iter().copied());
        if !scan.predicates.is_empty() || columns.any(|column| column >= scan.schema.fields().len()) {
            return Err(malformed());
        }
        Ok(Self {
            executor_id: given.executor_id,
            scan,
            aggregate: LocalAggregate { group_by, measures, filter_id: Vec::new() },
            max_bytes: usize::try_from(request.max_bytes).unwrap_or(usize::MAX),
        })
    }
}

/// The reply with the storage engine's groups. Without groups, the owner declines.
///
/// # Errors
/// They cannot be encoded.
pub fn encode_reply(groups: Option<&RecordBatch>) -> Result<Bytes> {
    let encoded = groups.map(wire::to_ipc).transpose();
    Ok(encoded.map_err(|e| Error::internal(format!("groups cannot be encoded: {e}")))?.unwrap_or_default().into())
}

/// The partial states in a reply, with the columns of `states`. `None` if the owner has declined.
///
/// # Errors
/// The reply is malformed, or a total does not fit its type.
pub fn decode_reply(reply: &[u8], aggregate: &AggregateScan, states: &SchemaRef) -> Result<Option<RecordBatch>> {
    if reply.is_empty() {
        return Ok(None);
    }
    let groups = ipc::read_batch(reply).map_err(|e| Error::internal(format!("groups cannot be decoded: {e}")))?;
    Ok(Some(aggregate.states(&groups, &Vec::from_iter(0..states.fields().len()), states)?))
}
