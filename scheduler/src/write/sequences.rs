//! Takes values from the counter of a sequence, for a column or for `nextval`.
use std::sync::Arc;

use ancho_control::{
    raft::submit::propose,
    state::{
        ClusterState, Command, CounterAction, CounterChange, CounterKey, Draw, FoundSequence, Outcome, Sequence, Table,
    },
};
use ancho_core::error::{Condition, Error, ErrorKind, Result};
use ancho_planner::{attempt::Attempt, catalog::table::AnchoTable, options::PlanOptions};
use arrow::{
    array::{ArrayRef, AsArray},
    compute::cast,
    datatypes::{DataType, Int64Type},
};
use datafusion::{
    datasource::provider_as_source,
    functions_aggregate::expr_fn::{max, min},
    logical_expr::{Expr, LogicalPlanBuilder, lit, try_cast},
    prelude::ident,
};
use futures::{FutureExt, future::BoxFuture};
use tokio_util::task::AbortOnDropHandle;

use super::Writer;

/// How often a draw is tried again after `setval` came between.
const RETRIES: usize = 3;

/// What a draw is for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Purpose<'a> {
    /// A column of this table.
    Rows(&'a Table),
    Client,
}

impl Writer {
    /// Moves a sequence of `view` beyond `past`, and takes `count` values from it. Returns the first, if any.
    pub(crate) fn draw<'a>(
        &'a self,
        (view, sequence): (&'a ClusterState, &'a FoundSequence),
        count: u32,
        past: Option<i64>,
        purpose: Purpose<'a>,
    ) -> BoxFuture<'a, Result<Option<i64>>> {
        Box::pin(async move {
            let (mut newest, mut retries) = (self.node.state(), 0);
            let has_passed = |value: i64| match (&sequence.counter, purpose) {
                (CounterKey::Column(_, column), Purpose::Rows(table)) => {
                    newest.has_sequence_passed(table, column, value)
                }
                _ => newest.has_counter_passed(sequence, value),
            };
            if count == 0 && past.is_none_or(has_passed) {
                return Ok(None);
            }
            loop {
                let command = self.draw_command((&newest, view), sequence, (count, past), purpose).await?;
                let is_of_table = matches!(command, Command::Draw(_));
                match propose(&self.node, command).await {
                    Ok(Outcome::Drawn { first }) => return Ok(Some(first)),
                    Ok(_) => return Ok(None),
                    Err(error) if error.kind == ErrorKind::Conflict && !is_of_table && retries < RETRIES => {
                        retries += 1
                    }
                    Err(error) => return Err(of_draw(error, sequence)),
                }
                newest = self.node.linearizable().await?;
            }
        })
    }

    async fn draw_command(
        &self,
        (newest, view): (&ClusterState, &ClusterState),
        sequence: &FoundSequence,
        (count, mut past): (u32, Option<i64>),
        purpose: Purpose<'_>,
    ) -> Result<Command> {
        let position = newest.sequence_position(&sequence.counter);
        let is_uncommitted = position.is_none() && view.sequence_position(&sequence.counter).is_some();
        let needs_stored = count > 0 || sequence.stored.is_none();
        let verifies = needs_stored && !position.map_or(is_uncommitted, |position| position.is_verified);
        if verifies {
            // In a task of its own, since `nextval` blocks the thread that polls it.
            let scan = AbortOnDropHandle::new(tokio::spawn(self.clone().farthest_stored(sequence.clone())));
            let stored =
                scan.await.map_err(|error| Error::internal(format!("reading the stored values: {error}")))??;
            past = sequence.options.farthest(past.into_iter().chain(stored));
        }
        if let (CounterKey::Column(_, column), Purpose::Rows(table)) = (&sequence.counter, purpose) {
            let (column, schema_version) = (column.clone(), table.schema_version);
            return Ok(Command::Draw(Draw { table: table.id, schema_version, column, count, past, verifies }));
        }
        let action = CounterAction::Draw { count, past, verifies, reserves: matches!(purpose, Purpose::Client) };
        Ok(Command::Counter(Box::new(CounterChange::of(sequence, is_uncommitted, action))))
    }

    /// Of the committed values in the columns that a sequence numbers, the one that it reaches last.
    fn farthest_stored(self, sequence: FoundSequence) -> BoxFuture<'static, Result<Option<i64>>> {
        Box::pin(async move {
            let (state, mut found) = (self.node.linearizable().await?, Vec::new());
            for (table, column) in state.columns_drawing(&sequence) {
                if table.rows() > 0 && table.generation()?.identities.contains_key(&column) {
                    found.extend(self.farthest_in(&state, table, &column, &sequence.options).boxed().await?);
                }
            }
            Ok(sequence.options.farthest(found.into_iter()))
        })
    }

    async fn farthest_in(
        &self,
        state: &Arc<ClusterState>,
        table: Arc<Table>,
        column: &str,
        sequence: &Sequence,
    ) -> Result<Option<i64>> {
        let value = try_cast(ident(column), DataType::Int64);
        let plan = LogicalPlanBuilder::scan("stored", provider_as_source(Arc::new(AnchoTable::new(table))), None)?
            .filter(value.clone().between(lit(sequence.min), lit(sequence.max)))?
            .aggregate(Vec::<Expr>::new(), [if sequence.increment > 0 { max(value) } else { min(value) }])?
            .build()?;
        let mut options = PlanOptions::default();
        let found = loop {
            let (session, running) = self.sessions()?.open(state, options)?;
            let attempt = Box::new(Attempt::new(session, running));
            let found = attempt.collect(plan.clone()).await;
            match found {
                Ok(found) => break found,
                Err(failure) => {
                    options = failure.replan.and_then(|replan| replan.next(options)).ok_or(failure.error)?
                }
            }
        };
        found.iter().find(|rows| rows.num_rows() > 0).map_or(Ok(None), |rows| farthest(sequence, rows.column(0)))
    }
}

/// The one of `values` that a sequence reaches last.
pub(super) fn farthest(sequence: &Sequence, values: &ArrayRef) -> Result<Option<i64>> {
    let values = cast(values, &DataType::Int64)?;
    Ok(sequence.farthest(values.as_primitive::<Int64Type>().iter().flatten()))
}

fn of_draw(error: Error, sequence: &FoundSequence) -> Error {
    let Sequence { increment, min, max, .. } = sequence.options;
    match (error.kind, &sequence.column) {
        // At worst values are skipped. No row is written yet, so the statement can run again.
        (ErrorKind::Unknown, _) => {
            Error::unavailable(format!("no value of sequence {} could be drawn: {}", sequence.name, error.message))
        }
        (ErrorKind::OutOfRange, column) => {
            let what = match column {
                Some(its) => format!("column {} of table {}", its.column, its.table_name.shown()),
                None => sequence.name.to_string(),
            };
            let end = if increment > 0 { max } else { min };
            Error::out_of_range(format!("{what} reached the end of its sequence ({end})"))
                .with(Condition::SequenceLimit)
        }
        _ => error,
    }
}
