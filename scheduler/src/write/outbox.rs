//! The entries that a write adds to the outbox of a dataset with write-back: one for each row that it writes or deletes.
//!
//! An entry has a key and no values. Entries are only appended, so writers of different keys never wait for each other.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_control::{
    raft::submit::propose,
    sessions::wait_until,
    state::{ClusterState, Command, DeliveryReport, NewTable, Table, TableName},
};
use ancho_core::{
    durability::{DURABILITY, REPLICAS},
    error::{Condition, Error, ErrorKind, Result},
    ids::TableId,
    spec::Writes,
    table_options::SNAPSHOTS_LOCATION,
};
use ancho_exec::plan::changes::WriteForm;
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::definition::new_table;
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch},
    compute::filter_record_batch,
    datatypes::{DataType, Field, Schema, SchemaRef},
    error::ArrowError,
};
use datafusion::{error::Result as DfResult, physical_plan::stream::RecordBatchStreamAdapter};
use futures::FutureExt;
use serde::{Deserialize, de::IgnoredAny};
use tokio::time::Instant;

use super::{
    WriteKind, Writer,
    calls::Calls,
    send::{Delivery, Sent},
    staged::Staged,
    target::target,
    transaction::OwnWrite,
};

/// The columns of an outbox before those of the key: the entry's random ID, and whether its write deleted the row.
pub(crate) const ID_COLUMN: usize = 0;
pub(crate) const DELETED_COLUMN: usize = 1;
pub(crate) const FIRST_KEY_COLUMN: usize = 2;

/// How long a write waits for room in a backlog that is being delivered.
const ROOM_WAIT: Duration = Duration::from_secs(5);

/// The entries of one write or transaction for one dataset.
#[derive(Debug, Clone)]
pub(crate) struct Entries {
    table: TableId,
    name: String,
    key: Vec<usize>,
    schema: SchemaRef,
    limit: u64,
    batches: Vec<RecordBatch>,
    count: u64,
}

impl Entries {
    /// None yet; `None` for a write that no source gets later.
    pub(super) fn of(table: &Table, kind: WriteKind<'_>) -> Result<Option<Self>> {
        let is_statement =
            matches!(kind, WriteKind::Append | WriteKind::Replace | WriteKind::Change(WriteForm::Changes));
        let Some(dataset) = table.dataset.as_ref().filter(|_| is_statement && table.writes() == Writes::Back) else {
            return Ok(None);
        };
        Ok(Some(Self {
            table: table.id,
            name: table.name.to_string(),
            key: key_columns(table)?,
            schema: schema(table)?,
            limit: dataset.spec()?.max_pending_writes(),
            batches: Vec::new(),
            count: 0,
        }))
    }

    pub(super) fn table(&self) -> TableId {
        self.table
    }

    /// Adds the entries of rows that begin with the table's columns.
    pub(super) fn add(&mut self, rows: &RecordBatch, deleted: bool) -> Result<()> {
        let count = rows.num_rows();
        let ids = Int64Array::from_iter_values((0..count).map(|_| rand::random::<i64>()));
        let mut columns: Vec<ArrayRef> = vec![Arc::new(ids), Arc::new(BooleanArray::from(vec![deleted; count]))];
        columns.extend(self.key.iter().map(|column| Arc::clone(rows.column(*column))));
        self.batches.push(RecordBatch::try_new(Arc::clone(&self.schema), columns).map_err(failed)?);
        self.count += count as u64;
        self.check_size()
    }

    /// Adds those of a later statement of the same transaction.
    pub(super) fn merge(&mut self, later: Self) {
        self.batches.extend(later.batches);
        self.count += later.count;
    }

    fn check_size(&self) -> Result<()> {
        if self.count <= self.limit {
            return Ok(());
        }
        let text = format!(
            "one commit may change {} rows of dataset {} (`replication.max_pending_writes`); nothing was changed: \
             change fewer rows at a time",
            self.limit, self.name
        );
        Err(Error::invalid(text).with(Condition::LimitExceeded))
    }

    fn has_room(&self, state: &ClusterState) -> bool {
        state.pending_writes(self.table) + self.count <= self.limit
    }
}

/// Of a batch in the form `Changes`, the rows that are deleted and not replaced. They have their stored values.
pub(crate) fn deleted_rows(table: &Schema, changes: &RecordBatch) -> Result<RecordBatch> {
    let is_new = changes.columns().last().and_then(|column| column.as_boolean_opt());
    let is_new = is_new.ok_or_else(|| Error::internal("changes of rows do not say which rows are new"))?;
    let stored = changes.column(table.fields().len());
    let deleted: Vec<bool> = (0..changes.num_rows()).map(|row| stored.is_valid(row) && !is_new.value(row)).collect();
    filter_record_batch(changes, &BooleanArray::from(deleted)).map_err(failed)
}

/// The positions of a table's key columns.
pub(crate) fn key_columns(table: &Table) -> Result<Vec<usize>> {
    table.primary_key.iter().map(|name| table.schema.0.index_of(name).map_err(failed)).collect()
}

fn schema(table: &Table) -> Result<SchemaRef> {
    let mut fields = vec![Field::new("entry", DataType::Int64, false), Field::new("deleted", DataType::Boolean, false)];
    for (number, column) in key_columns(table)?.into_iter().enumerate() {
        fields.push(table.schema.0.field(column).clone().with_name(format!("key_{number}")).with_nullable(true));
    }
    Ok(Arc::new(Schema::new(fields)))
}

/// The options of a table's outbox, which is as durable as the rows.
pub(crate) fn params(table: &Table) -> BTreeMap<String, String> {
    let mut params = table.params.clone();
    params.retain(|name, _| [REPLICAS, SNAPSHOTS_LOCATION, "cayenne_tail_max_bytes"].contains(&name.as_str()));
    params.insert(DURABILITY.to_owned(), table.durability().as_str().to_owned());
    params
}

/// Whether a table's change stream has ended for good, so that the table is going to be copied again.
pub(crate) fn is_halted(state: &ClusterState, table: TableId) -> bool {
    #[derive(Deserialize)]
    struct Position {
        halt: Option<IgnoredAny>,
    }
    let position = state.position(table).and_then(|text| serde_json::from_str::<Position>(text).ok());
    position.is_none_or(|position| position.halt.is_some())
}

impl Writer {
    /// Creates the outbox of a table, unless it has one.
    pub(crate) async fn provide_outbox(&self, table: TableId) -> Result<Arc<ClusterState>> {
        let state = self.node.state();
        if state.outbox(table).is_some() {
            return Ok(state);
        }
        let owner = state.tables.get(&table).ok_or_else(replaced)?;
        let outbox = new_table(TableName::outbox_of(table), schema(owner)?, Vec::new(), Vec::new(), params(owner))?;
        let create = Command::CreateTable(Box::new(NewTable { if_not_exists: true, ..outbox }));
        // An unknown outcome here is not that of the write.
        Box::pin(propose(&self.node, create)).await.map_err(|error| match error.kind {
            ErrorKind::Unknown => Error::unavailable(error.message),
            _ => error,
        })?;
        self.node.linearizable().await
    }

    /// Seals entries as a write of their outbox, which the guard discards unless it is settled.
    pub(super) async fn seal_entries(&self, entries: Entries) -> Result<(OwnWrite, Staged)> {
        entries.check_size()?;
        self.check_backlog(&entries).await?;
        let state = self.provide_outbox(entries.table).await?;
        let (outbox, kind) = (state.outbox(entries.table).ok_or_else(replaced)?.as_ref(), WriteKind::Replace);
        let batches: Vec<DfResult<RecordBatch>> = entries.batches.into_iter().map(Ok).collect();
        let rows = Box::pin(RecordBatchStreamAdapter::new(entries.schema, futures::stream::iter(batches)));
        let (delivery, caller) = (Delivery { ahead: false, wait: self.partition_wait }, Caller::default());
        let staging = self.stage_stream((outbox, kind), target(&state, outbox, kind)?, rows, delivery, &caller);
        let Sent { target, mut staged, rows: sent, unsent, .. } = staging.boxed().await?;
        staged.touch(sent.values().flat_map(|sent| self.holders(&target, &sent.route)));
        let parts = self.seal(&target, &sent, unsent, None).await?;
        Ok((OwnWrite { target, sent, parts, keys: None, entries: None }, staged))
    }

    /// The same for a write that commits alone, if it has entries. They are replicated too.
    pub(super) async fn prepare_entries(
        &self,
        entries: Option<Entries>,
        caller: &Caller,
    ) -> Result<Option<(OwnWrite, Staged)>> {
        let Some(entries) = entries else { return Ok(None) };
        let (mut write, staged) = Box::pin(self.seal_entries(entries)).await?;
        Box::pin(self.protect(&Calls::default(), &write.target, &mut write.parts, caller)).await?;
        Ok(Some((write, staged)))
    }

    async fn check_backlog(&self, entries: &Entries) -> Result<()> {
        let (table, name) = (entries.table, &entries.name);
        let mut state = self.node.state();
        if is_halted(&state, table) {
            state = self.node.linearizable().await?;
        }
        state.check_owns_source(&state.tables.get(&table).ok_or_else(replaced)?.name.table)?;
        // The copy waits for an empty backlog, which new writes would keep it from.
        if is_halted(&state, table) {
            return Err(Error::unavailable(format!(
                "dataset {name} takes no writes until it is copied from its source again; `ancho datasets` says why"
            )));
        }
        let is_stuck = |state: &ClusterState| state.delivery_report(table) != DeliveryReport::default();
        let is_decided = |state: &ClusterState| entries.has_room(state) || is_stuck(state);
        let _ = wait_until(self.node.watch(), is_decided, Instant::now() + ROOM_WAIT).await;
        let state = self.node.state();
        if entries.has_room(&state) {
            return Ok(());
        }
        let text = format!(
            "dataset {name} has {} pending writes, and `replication.max_pending_writes` is {}; nothing was changed: try \
             again later, or see in system.write_back what holds them up",
            state.pending_writes(table),
            entries.limit
        );
        Err(Error::new(ErrorKind::Exhausted, text))
    }
}

fn replaced() -> Error {
    Error::conflict("the dataset was changed or replaced meanwhile; nothing was written")
}

fn failed(error: ArrowError) -> Error {
    Error::internal(format!("the keys of a write-back: {error}"))
}
