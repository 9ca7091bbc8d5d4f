//! Tells a committing transaction whether the rows that it read have changed.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    ids::PartitionId,
};
use ancho_exec::plan::{host::ScanPartition, session::plan_key};
use ancho_proto::v1::{
    ValidatePartition, ValidateReply, ValidateRequest,
    reads_server::{Reads, ReadsServer},
};
use ancho_semantics::functions::row_filter;
use cayenne::{ScanRequest, same_rows};
use tonic::{Request, Response, Status};

use crate::{host::PartitionHost, ids::write_id, storage::from_storage};

/// Largest request: a predicate and all partitions of a table.
const MAX_MESSAGE: usize = 16 << 20;

/// See the module. Its calls must run on the compute runtime.
#[derive(Debug, Clone)]
pub(crate) struct ReadsService {
    host: Arc<PartitionHost>,
}

impl ReadsService {
    pub(crate) fn server(host: Arc<PartitionHost>) -> ReadsServer<Self> {
        ReadsServer::new(Self { host }).max_decoding_message_size(MAX_MESSAGE)
    }

    async fn is_unchanged(&self, request: &ValidateRequest, part: &ValidatePartition) -> Result<bool> {
        let failed = |error| from_storage(&format!("validating the reads of table {}", request.table), error);
        let made_by = if part.version_write_id.is_empty() { None } else { Some(write_id(&part.version_write_id)?) };
        let wanted = ScanPartition {
            partition: PartitionId(part.partition_id),
            epoch: part.epoch,
            version: part.version,
            write_id: made_by,
            staged: None,
        };
        let after = self.host.pin(&wanted).await?;
        let before = match part.read_version {
            0 => None,
            version => Some(after.partition().pin(Some(version)).map_err(failed)?),
        };
        let schema = after.schema();
        let column = |index: &u64| usize::try_from(*index).ok().filter(|index| *index < schema.fields().len());
        let columns = request.columns.iter().map(column).collect::<Option<Vec<usize>>>();
        let columns = columns.ok_or_else(|| Error::invalid(format!("table {} has no such column", request.table)))?;
        let all_rows =
            ScanRequest { projection: Some(columns), memory_pool: self.host.memory_pool(), ..ScanRequest::default() };
        let is_understood = !request.filter.is_empty() && request.plan_key == plan_key();
        let filter = if is_understood { row_filter::decode(&request.filter, &schema) } else { None };
        if let Some(filter) = filter {
            let matching = ScanRequest { predicates: vec![filter], ..all_rows.clone() };
            // The filter may fail on a row that the transaction never saw. Other failures come again without it.
            if let Ok(same) = same_rows(before.as_ref(), &after, &matching).await {
                return Ok(same);
            }
        }
        same_rows(before.as_ref(), &after, &all_rows).await.map_err(failed)
    }
}

#[ancho_macros::async_trait]
impl Reads for ReadsService {
    async fn validate(&self, request: Request<ValidateRequest>) -> Result<Response<ValidateReply>, Status> {
        let request = request.into_inner();
        for part in &request.partitions {
            if !self.is_unchanged(&request, part).await.map_err(|error| self.host.excuse(error))? {
                return Ok(Response::new(ValidateReply { changed: true }));
            }
        }
        Ok(Response::new(ValidateReply { changed: false }))
    }
}
