//! An update with many bound rows. Those of an `INSERT … VALUES` become one write.
//!
//! The outcome is that of running the rows one by one. A write that is refused is tried in halves, so the rows before
//! a bad one stay, and the bad one gets its error from the ordinary path. Rows that need too many partitions are
//! refused as a whole.
//!
//! A write that begins at row *i* has the request ID of that row, and its count tells how many rows it covered. So a
//! repeated request skips what was applied, however that was divided.
use std::sync::Arc;

use ancho_control::state::ClusterState;
use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    spec::Writes,
    sql_text::Text,
};
use ancho_frontend::{caller::Caller, flight::TARGET_MESSAGE_BYTES, service::partly_applied, split::split_batch};
use ancho_planner::{attempt::Attempt, refusal::PlanResult};
use ancho_sql::redact::redacted_error;
use arrow::array::RecordBatch;
use datafusion::{
    error::Result as DfResult, execution::SendableRecordBatchStream, physical_plan::stream::RecordBatchStreamAdapter,
    sql::parser::Statement as DfStatement,
};
use futures::stream;

use super::{has_unique, replaces_unique_values};
use crate::{
    context::StatementContext,
    retry::surface,
    short::count,
    statements::{
        dml::{
            insert::{List, plan_apart},
            template::RowTemplate,
        },
        statement::Statement,
    },
    write::{WriteKind, draws::Draws, expressions::MAX_LISTED_ROWS},
};

/// The bound rows of one write.
struct Bound<'a> {
    rows: RecordBatch,
    /// With the first of several writes, those of all: their partitions are counted before any is created.
    all: Option<&'a RecordBatch>,
}

/// What came of trying bound rows together. Only the first changed anything.
enum Tried {
    /// So many of them were written, and changed so many rows.
    Written { bound: usize, changed: i64 },
    /// The first one is to run alone.
    FirstAlone,
    /// Fewer may succeed.
    Refused,
    /// They are to run one by one.
    Declined,
    /// They need more partitions than the table may have.
    TooManyPartitions(Error),
}

impl StatementContext {
    /// Runs an update for each row of `parameters`, and says how many rows they changed together.
    pub(crate) async fn update_many_rows(&self, sql: &Text, parameters: RecordBatch, caller: &Caller) -> Result<i64> {
        let total = parameters.num_rows();
        if total == 1 {
            return self.update_row(sql, Some(parameters), caller).await;
        }
        let list = match Statement::parse(sql) {
            Ok(Statement::Insert(insert)) => List::of(&insert),
            _ => None,
        };
        let is_in_transaction = self.transaction().is_some();
        let is_named = caller.may_repeat() && !is_in_transaction;
        // With a conflict clause a count does not tell how many rows it covers.
        let list = list.filter(|list| !(is_named && list.handles_conflicts));
        let mut step = match list.filter(|list| list.is_simple && caller.context().settings.short_paths()) {
            Some(list) if list.handles_conflicts => (MAX_LISTED_ROWS / list.rows).max(1),
            Some(_) => total,
            None => 1,
        };
        let (mut done, mut sum) = (0, 0);
        let mut unchecked = (step < total).then_some(&parameters);
        while done < total {
            let caller = if is_in_transaction { caller.unnamed() } else { caller.with_part(done) };
            let length = step.min(total - done);
            let tried = match list.filter(|_| length > 1) {
                None => Tried::FirstAlone,
                Some(list) => {
                    let engine = self.for_request(caller.context());
                    let rows = Bound { rows: parameters.slice(done, length), all: unchecked.take() };
                    let tried = Box::pin(engine.try_together(sql, list, &rows, &caller)).await;
                    tried.map_err(|error| self.failed_at(redacted_error(error, sql), done, length, total))?
                }
            };
            let (bound, changed) = match tried {
                Tried::Written { bound, changed } => {
                    count("insert");
                    (bound, changed)
                }
                Tried::FirstAlone => {
                    let changed = self.update_row(sql, Some(parameters.slice(done, 1)), &caller).await;
                    (1, changed.map_err(|error| self.failed_at(error, done, 1, total))?)
                }
                Tried::Refused => {
                    step = length / 2;
                    continue;
                }
                Tried::Declined => {
                    step = 1;
                    continue;
                }
                Tried::TooManyPartitions(error) if done == 0 => return Err(error),
                Tried::TooManyPartitions(error) => return Err(self.failed_at(error, done, 1, total)),
            };
            sum += changed;
            done += match list.filter(|_| is_named) {
                Some(list) => (usize::try_from(changed).unwrap_or(0) / list.rows).max(1),
                None => bound,
            };
        }
        Ok(sum)
    }

    /// The error of `length` bound rows from `first` on.
    fn failed_at(&self, error: Error, first: usize, length: usize, total: usize) -> Error {
        let rows = match length {
            1 => format!("parameter row {} of {total}", first + 1),
            _ => format!("parameter rows {} to {} of {total}", first + 1, first + length),
        };
        match self.transaction() {
            Some(_) => error.context(&rows),
            None if length > 1 && error.kind == ErrorKind::Unknown => {
                error.context(&format!("{rows} (one write; the {first} before them are applied, the rest is not)"))
            }
            None => partly_applied(error, first, total),
        }
    }

    async fn try_together(&self, sql: &Text, list: List, bound: &Bound<'_>, caller: &Caller) -> Result<Tried> {
        let Ok(engine) = self.hinted(sql) else { return Ok(Tried::Declined) };
        let engine: &Self = &engine;
        let Ok(Statement::Insert(insert)) = engine.parsed(sql).await else { return Ok(Tried::Declined) };
        let insert = &insert;
        engine.prepare_for_insert(insert).await?;
        let written = engine.statement_attempts(caller, |state, attempt| async move {
            engine.write_together(&attempt, &state, (insert, list), bound, caller).await
        });
        let error = match written.await {
            Ok(tried) => return Ok(tried),
            Err(error) => surface(error),
        };
        match error.kind {
            ErrorKind::PermissionDenied | ErrorKind::Unauthenticated => Ok(Tried::Declined),
            _ if matches!(error.condition, Some(Condition::NotNull | Condition::CheckViolation)) => Ok(Tried::Refused),
            // Any other failure may have come after owners merged the rows with the transaction's earlier ones.
            _ if self.transaction().is_some() => Err(error),
            ErrorKind::Invalid | ErrorKind::OutOfRange | ErrorKind::Unsupported | ErrorKind::Exhausted => {
                Ok(Tried::Refused)
            }
            _ => Err(error),
        }
    }

    async fn write_together(
        &self,
        attempt: &Attempt,
        state: &ClusterState,
        (insert, list): (&DfStatement, List),
        Bound { rows: parameters, all }: &Bound<'_>,
        caller: &Caller,
    ) -> PlanResult<Tried> {
        if caller.may_repeat() && state.written.find(caller.request()).is_some() {
            return Ok(Tried::FirstAlone);
        }
        let Ok(apart) = Box::pin(plan_apart(attempt, state, insert, None)).await else { return Ok(Tried::Declined) };
        let table = Arc::clone(&apart.plain.table);
        // A duplicate ends a transaction, so the row that has it could not be searched for.
        if replaces_unique_values(state, &table, self.dialect())?
            || (self.transaction().is_some() && has_unique(&table)?)
        {
            return Ok(Tried::Declined);
        }
        let template = RowTemplate::of(attempt.session(), &apart.plain)
            .filter(|template| template.parameters.fields().len() == parameters.num_columns())
            .filter(|template| template.takes(parameters));
        let Some(template) = template else { return Ok(Tried::Declined) };
        let stored =
            |bound: &RecordBatch| template.rows(bound.columns(), bound.num_rows(), Some(attempt.session())).ok();
        let Some(rows) = stored(parameters) else { return Ok(Tried::Refused) };
        if let Some(error) = self.writer().partition_limit_error(&table, all.and_then(stored).as_ref().unwrap_or(&rows))
        {
            return Ok(Tried::TooManyPartitions(error));
        }
        let bound = apart.independent_rows(attempt, &rows).unwrap_or(0) / list.rows;
        match bound {
            0 => return Ok(Tried::Declined),
            // The next row repeats its key. Those after it may still share writes.
            1 => return Ok(Tried::FirstAlone),
            _ => {}
        }
        let changed = if list.handles_conflicts || table.writes() == Writes::Through {
            let Ok(write) = Box::pin(apart.with_rows(attempt, rows.slice(0, bound * list.rows))).await else {
                return Ok(Tried::Declined);
            };
            Box::pin(self.run_write(attempt, state, write, None, caller)).await?
        } else {
            let schema = rows.schema();
            let slices: Vec<DfResult<RecordBatch>> =
                split_batch(rows, TARGET_MESSAGE_BYTES).into_iter().map(Ok).collect();
            let rows: SendableRecordBatchStream = Box::pin(RecordBatchStreamAdapter::new(schema, stream::iter(slices)));
            let appended = Box::pin(self.append_stream((state, &table), rows, Draws::of(attempt), caller)).await;
            appended.map_err(|error| self.write_error(error, (state, &table), WriteKind::Append, false))?
        };
        Ok(Tried::Written { bound, changed: i64::try_from(changed).unwrap_or(i64::MAX) })
    }
}
