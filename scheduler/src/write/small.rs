//! The writes of short paths, without a plan: one call per owner, one entry of the log, and the answer before the owners
//! are told. Small inserts of several requests are one write.
use ancho_control::state::{ClusterState, Table, WriteRequest, lookup::still_loading};
use ancho_core::error::{Error, ErrorKind, Result};
use ancho_frontend::caller::Caller;
use arrow::array::RecordBatch;
use datafusion::execution::SendableRecordBatchStream;

use super::{
    Commit, WriteKind, Writer, asked_by,
    send::{Delivery, stream_of},
    target::target,
    unknown_outcome,
};

/// Why a group was not acknowledged.
#[derive(Debug)]
pub(crate) enum GroupError {
    /// This write changed nothing. Run singly, each member gets its own outcome.
    NotCommitted(Error),
    /// It may have been committed; see [`unknown_outcome`](super::unknown_outcome).
    Unknown(Error),
}

impl Writer {
    /// Appends batches that have the table's columns, in their order, as one write that records all `requests`. `state` may be
    /// stale: the commit checks epochs and columns. `caller` can only end it before the commit. Several requests are published
    /// by the table's next write; call [`publish_deferred`](Self::publish_deferred) unless that is about to begin.
    ///
    /// # Errors
    /// `NotCommitted` also if a request was applied before.
    pub(crate) async fn write_group(
        &self,
        state: &ClusterState,
        table: &Table,
        batches: &[RecordBatch],
        requests: Vec<WriteRequest>,
        caller: &Caller,
    ) -> Result<(), GroupError> {
        match self.append_group(state, table, batches, requests, caller).await {
            Ok(()) => Ok(()),
            Err(error) if error.kind == ErrorKind::Unknown => Err(GroupError::Unknown(error)),
            Err(error) => Err(GroupError::NotCommitted(error)),
        }
    }

    /// Writes changes that have the columns of the kind's form, as a group of one request. Says how many rows they concerned.
    ///
    /// # Errors
    /// Nothing was changed, except for kind `Unknown`. `Conflict` also if the request was applied before.
    pub(crate) async fn write_changes(
        &self,
        (state, table): (&ClusterState, &Table),
        kind: WriteKind<'_>,
        rows: SendableRecordBatchStream,
        caller: &Caller,
    ) -> Result<u64> {
        let target = target(state, table, kind)?;
        let sent = self.stage_stream((table, kind), target, rows, Delivery::default(), caller).await?;
        let request = asked_by(caller, sent.affected_rows());
        let commit = Commit { group: vec![request.clone()], ..Commit::new(kind, request.clone()) };
        match self.end(table, sent, commit, caller).await {
            Err(error) if error.kind == ErrorKind::Unknown => Err(unknown_outcome(&request, &error)),
            ended => ended,
        }
    }

    async fn append_group(
        &self,
        state: &ClusterState,
        table: &Table,
        batches: &[RecordBatch],
        requests: Vec<WriteRequest>,
        caller: &Caller,
    ) -> Result<()> {
        if table.load.is_some() {
            return Err(still_loading(table));
        }
        let (Some(first), Some(request)) = (batches.first(), requests.first().cloned()) else {
            return Err(Error::internal("a group of inserts is empty"));
        };
        // Splitting and encoding cost the same for one row as for all of them.
        let rows = arrow::compute::concat_batches(first.schema_ref(), batches)
            .map_err(|e| Error::invalid(format!("the rows of a group cannot be joined: {e}")))?;
        if rows.num_rows() == 0 {
            return Err(Error::invalid("a group of inserts has no rows"));
        }
        let kind = WriteKind::Append;
        let target = target(state, table, kind)?;
        let sent = self.stage_stream((table, kind), target, stream_of(rows), Delivery::default(), caller).await?;
        let commit = Commit { group: requests, ..Commit::new(kind, request) };
        self.end(table, sent, commit, caller).await.map(drop)
    }
}
