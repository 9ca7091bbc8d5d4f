//! Statements on a dataset with write-through. Their row changes are computed from the stored rows, and the source applies
//! them only if it still has the rows that they change.
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use ancho_control::state::{Table, TableName};
use ancho_core::{
    convert::match_names,
    error::{Condition, Error, Result},
    spec::Writes,
};
use ancho_exec::plan::changes::WriteForm;
use ancho_frontend::{caller::Caller, split::encoded_bytes};
use ancho_planner::{attempt::Attempt, options::PlanOptions, refusal::PlanResult};
use ancho_sources::writes::RowChanges;
use arrow::{
    array::{Array, AsArray, RecordBatch},
    compute::concat_batches,
    datatypes::FieldRef,
};
use datafusion::{execution::SendableRecordBatchStream, logical_expr::LogicalPlan};
use futures::TryStreamExt;

use super::{
    constraints::defaults::names,
    dml::run::{MAX_HELD_BYTES, hold},
};
use crate::{
    context::StatementContext,
    datasets::streams::{
        keyed::{Keys, failed, filtered, listed},
        through::Through,
    },
    write::{WriteKind, check_takes_writes, expressions::nullable, fitting::Fitting, in_columns, outbox::deleted_rows},
};

impl StatementContext {
    /// Lets a statement that changes rows of a dataset with write-through see all that its source has committed.
    pub(super) async fn catch_up_with_source(&self, name: &TableName, caller: &Caller) -> Result<()> {
        let writes_through = |table: &&Arc<Table>| table.writes() == Writes::Through;
        if self.transaction().is_some() || self.node().state().table(name).filter(writes_through).is_none() {
            return Ok(());
        }
        // This checks the user's privileges.
        let state = self.state().await?;
        let Some(table) = state.table(name).filter(writes_through) else { return Ok(()) };
        caller.unless_gone(async { Through::connect(self, table).await?.catch_up().await }).await
    }

    /// Refuses what cannot be written through.
    pub(super) fn check_through(&self, table: &Table, kind: WriteKind<'_>) -> Result<()> {
        let name = &table.name;
        if self.transaction().is_some() {
            return Err(Error::unsupported(format!(
                "dataset {name} writes through to its source, which is not supported inside a transaction; use \
                 autocommit, or `write_mode: write_back`"
            )));
        }
        match kind {
            WriteKind::Append => Ok(()),
            WriteKind::Change(WriteForm::Changes) if table.primary_key.is_empty() => {
                Err(Error::unsupported(format!("dataset {name} needs a `primary_key` to change rows in its source")))
            }
            WriteKind::Change(WriteForm::Changes) => Ok(()),
            _ => check_takes_writes(&self.node().state(), table, kind),
        }
    }

    /// Writes rows in the columns of the kind's form. If columns are `named`, new rows get the source's defaults in the others.
    pub(super) async fn write_through(
        &self,
        table: &Arc<Table>,
        (rows, named): (&RecordBatch, &[String]),
        kind: WriteKind<'_>,
        caller: &Caller,
    ) -> PlanResult<u64> {
        let changes = match kind.form() {
            WriteForm::Rows => inserts(table, rows, named)?,
            _ => Box::pin(self.row_changes(table, rows, named)).await?,
        };
        let written = Box::pin(self.send_through(table, &changes, caller)).await;
        Ok(written.map_err(|error| self.hide_values(error, &table.name, matches!(kind, WriteKind::Change(_))))?)
    }

    /// Inserts the rows of a plan that has the table's columns.
    pub(super) async fn copy_through(
        &self,
        attempt: &Attempt,
        table: &Arc<Table>,
        (plan, named): (LogicalPlan, &[String]),
        caller: &Caller,
    ) -> PlanResult<u64> {
        self.check_through(table, WriteKind::Append)?;
        let fields = table.schema.0.fields();
        let plan = in_columns(plan, &table.name.to_string(), fields)?;
        let (rows, _memory) = caller.unless_gone(Box::pin(hold(attempt, plan, fields))).await?;
        self.write_through(table, (&rows, named), WriteKind::Append, caller).await
    }

    /// Inserts rows that a client sends, whose columns are matched by name.
    pub(super) async fn ingest_through(
        &self,
        table: &Arc<Table>,
        mut rows: SendableRecordBatchStream,
        caller: &Caller,
    ) -> Result<u64> {
        self.check_through(table, WriteKind::Append)?;
        let (sent, own) = (rows.schema(), table.schema.0.fields());
        let sources = match_names(&names(&sent), &names(&table.schema.0));
        let named: Vec<String> = own
            .iter()
            .zip(sources)
            .filter(|(_, source)| source.is_some())
            .map(|(field, _)| field.name().clone())
            .collect();
        let schema = nullable(own);
        let fitting = Fitting::new(&table.name.to_string(), &sent, &schema)?;
        let (mut batches, mut bytes) = (Vec::new(), 0);
        while let Some(batch) = caller.unless_gone(async { Ok::<_, Error>(rows.try_next().await?) }).await? {
            bytes += encoded_bytes(&batch);
            if bytes > MAX_HELD_BYTES {
                let limit = MAX_HELD_BYTES >> 20;
                let text = format!("one write through to a source may have {limit} MiB of rows; nothing was changed");
                return Err(Error::invalid(text).with(Condition::LimitExceeded));
            }
            batches.push(fitting.fit(&batch)?);
        }
        let changes = inserts(table, &concat_batches(&schema, &batches).map_err(failed)?, &named)?;
        Box::pin(self.send_through(table, &changes, caller)).await
    }

    async fn send_through(&self, table: &Arc<Table>, changes: &RowChanges, caller: &Caller) -> Result<u64> {
        // A request that may come again is recorded even so, or it could find rows the second time.
        if changes.rows == 0 && !caller.may_repeat() {
            return Ok(0);
        }
        let through = caller.unless_gone(Box::pin(Through::connect(self, table))).await?;
        Box::pin(through.write(changes, caller)).await
    }

    /// Takes rows in the form `Changes` apart, and adds the stored rows that they change.
    async fn row_changes(&self, table: &Arc<Table>, rows: &RecordBatch, named: &[String]) -> PlanResult<RowChanges> {
        let (keys, own) = (Keys::of(table)?, Vec::from_iter(0..table.schema.0.fields().len()));
        let (stored, is_new) = (rows.column(own.len()), rows.column(rows.num_columns() - 1).as_boolean());
        let new_rows = |is_stored: bool| {
            let is_kept = (0..rows.num_rows()).map(|row| is_new.value(row) && stored.is_valid(row) == is_stored);
            filtered(rows, is_kept.collect())?.project(&own).map_err(failed)
        };
        let (updated, inserted, deleted) = (new_rows(true)?, new_rows(false)?, deleted_rows(&table.schema.0, rows)?);
        let (updated_keys, deleted_keys) = (keys.of_rows(&updated)?, keys.of_rows(&deleted)?);
        let changed = [listed(&updated_keys), listed(&deleted_keys)].concat();
        // The user need not be allowed to read all columns. `table` has the versions that the statement read.
        let attempt = Box::new(self.as_cluster().attempt(&self.node().state(), PlanOptions::default())?);
        let expected = keys.look_up(&attempt, table, &changed).await?.project(&own).map_err(failed)?;
        if expected.num_rows() != changed.len() {
            let text = format!("the statement changes a row of {} more than once; nothing was changed", table.name);
            return Err(Error::invalid(text).into());
        }
        // The source would report these as a conflict, which no retry resolves. Where a key is NULL, it gives its default.
        let has_key = |row: usize| keys.columns().iter().all(|column| inserted.column(*column).is_valid(row));
        let new_keys = keys.of_rows(&filtered(&inserted, (0..inserted.num_rows()).map(has_key).collect())?)?;
        let freed: HashSet<&[u8]> = listed(&deleted_keys).into_iter().collect();
        let mut new_keys = listed(&new_keys);
        let is_repeated = new_keys.iter().collect::<HashSet<_>>().len() < new_keys.len();
        new_keys.retain(|key| !freed.contains(key));
        if is_repeated || keys.look_up(&attempt, table, &new_keys).await?.num_rows() > 0 {
            let text = format!("two rows of {} would have the same key; nothing was changed", table.name);
            return Err(Error::invalid(text).with(Condition::DuplicateKey).into());
        }
        let updates = updated.project(&differing(&keys, &updated, &expected)?).map_err(failed)?;
        Ok(RowChanges {
            expected: Some(expected),
            deletes: Some(deleted.project(keys.columns()).map_err(failed)?),
            updates: Some(updates).filter(|updates| updates.num_columns() > keys.columns().len()),
            expects_new_keys: true,
            rows: (changed.len() + inserted.num_rows()) as u64,
            ..inserts(table, &inserted, named)?
        })
    }
}

fn inserts(table: &Table, rows: &RecordBatch, named: &[String]) -> Result<RowChanges> {
    let is_given = |field: &FieldRef| named.is_empty() || named.contains(field.name());
    let fields = table.schema.0.fields().iter().enumerate();
    let given: Vec<usize> = fields.filter(|(_, field)| is_given(field)).map(|(column, _)| column).collect();
    Ok(RowChanges {
        key: table.primary_key.clone(),
        inserts: Some(rows.project(&given).map_err(failed)?),
        rows: rows.num_rows() as u64,
        ..RowChanges::default()
    })
}

/// The key columns, and those in which an updated row differs from the stored one. The source may not allow setting others.
fn differing(keys: &Keys, updated: &RecordBatch, stored: &RecordBatch) -> Result<Vec<usize>> {
    let (updated_keys, stored_keys) = (keys.of_rows(updated)?, keys.of_rows(stored)?);
    let places: HashMap<&[u8], usize> = listed(&stored_keys).into_iter().zip(0..).collect();
    let places: Vec<usize> = listed(&updated_keys).into_iter().filter_map(|key| places.get(key).copied()).collect();
    let differs = |column: usize| {
        let (new, old) = (updated.column(column), stored.column(column));
        places.iter().enumerate().any(|(row, place)| new.slice(row, 1).to_data() != old.slice(*place, 1).to_data())
    };
    Ok((0..updated.num_columns()).filter(|column| keys.columns().contains(column) || differs(*column)).collect())
}
