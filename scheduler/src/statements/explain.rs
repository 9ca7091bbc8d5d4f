//! What `EXPLAIN` explains: queries, and how the rows of a write come to be.
use std::{sync::Arc, time::Instant};

use ancho_control::state::{ClusterState, lookup::existing};
use ancho_core::error::{Error, Result};
use ancho_frontend::service::QueryStream;
use ancho_planner::{attempt::Attempt, explain};
use ancho_sql::logical::result_types;
use arrow::{
    array::{ArrayRef, RecordBatch, StringArray},
    compute::concat_batches,
};
use datafusion::{logical_expr::LogicalPlan, physical_plan::stream::RecordBatchStreamAdapter};
use futures::{FutureExt, StreamExt};

use super::{
    dml::{Planned, ctid, insert, with_typed_parameters},
    explain_postgresql::{Explained, Format, Measured},
    query::single,
    statement::Statement,
};
use crate::{
    context::StatementContext,
    write::{WriteKind, planned},
};

impl StatementContext {
    pub(super) async fn explained(
        &self,
        inner: &Statement,
        [analyze, verbose, tree, json]: [bool; 4],
        parameters: Option<&RecordBatch>,
    ) -> Result<QueryStream> {
        if analyze && !matches!(inner, Statement::Query(_)) {
            return Err(Error::unsupported(
                "EXPLAIN ANALYZE of a statement that changes something would change it; leave ANALYZE out",
            ));
        }
        let started = Instant::now();
        let mut context = self.only_reading(matches!(inner, Statement::Query(_))).into_owned();
        if let Some(format) = self.postgresql_format(tree, json) {
            let explained = context.explained_as_postgresql(inner, analyze, parameters).boxed().await?;
            return format.batch(&explained).map(single);
        }
        context.only_explains = !analyze;
        let batch = context
            .attempts(|state, attempt| async move {
                let Some(plan) = logical(&attempt, &state, inner, parameters).await? else {
                    return Ok(explain::without_plan("all rows of the table go at once, and none is read")?);
                };
                if analyze {
                    explain::analyze(&attempt, plan, verbose, started).await
                } else {
                    explain::explain(&attempt, plan, tree).await
                }
            })
            .await?;
        Ok(single(batch))
    }

    /// `None` for Ancho's own format.
    pub(super) fn postgresql_format(&self, tree: bool, json: bool) -> Option<Format> {
        let is_text = !tree && self.request.settings.explains_as_postgresql();
        if json { Some(Format::Json) } else { is_text.then_some(Format::Text) }
    }

    async fn explained_as_postgresql(
        mut self,
        inner: &Statement,
        analyze: bool,
        parameters: Option<&RecordBatch>,
    ) -> Result<Explained> {
        self.only_explains = true;
        let planned = self.attempts(|state, attempt| async move {
            Explained::of(&attempt, logical(&attempt, &state, inner, parameters).await?).await
        });
        let mut explained = planned.await?;
        if !analyze {
            return Ok(explained);
        }
        self.only_explains = false;
        let analyzed = self.attempts(|state, attempt| async move {
            let plan = logical(&attempt, &state, inner, parameters).await?;
            let plan = plan.ok_or_else(|| Error::internal("a query has no plan"))?;
            Measured::of(&attempt, plan).await
        });
        explained.measured = Some(analyzed.await?);
        Ok(explained)
    }
}

/// The rows of an `EXPLAIN`, which are one batch, with the query's short path before its distributed plan.
pub(crate) fn with_short_path(explained: QueryStream, path: String) -> QueryStream {
    // PostgreSQL's formats have no place for it.
    if explained.schema.fields().len() == 1 {
        return explained;
    }
    let QueryStream { schema, stream } = explained;
    let rows = stream.map(move |plans| -> datafusion::error::Result<RecordBatch> {
        let plans = plans?;
        let texts = ["short_path", path.as_str()].map(|text| Arc::new(StringArray::from(vec![text])) as ArrayRef);
        let row = RecordBatch::try_new(plans.schema(), texts.to_vec())?;
        let last = plans.num_rows().saturating_sub(1);
        let parts = [plans.slice(0, last), row, plans.slice(last, plans.num_rows() - last)];
        Ok(concat_batches(plans.schema_ref(), &parts)?)
    });
    QueryStream { schema: Arc::clone(&schema), stream: Box::pin(RecordBatchStreamAdapter::new(schema, rows)) }
}

/// The plan of the statement; none if nothing is to be planned.
///
/// # Errors
/// `Unsupported` for statements without rows.
pub(super) async fn logical(
    attempt: &Attempt,
    state: &ClusterState,
    statement: &Statement,
    parameters: Option<&RecordBatch>,
) -> Result<Option<LogicalPlan>> {
    Ok(Some(match statement {
        Statement::Query(statement) => {
            let statement = Box::pin(super::show_create::resolved(statement, state, attempt.session())).await?;
            attempt.logical(ctid::selected(statement, attempt.session())?, parameters).await?
        }
        Statement::Insert(statement) => {
            let write = Box::pin(insert::plan(attempt, state, statement, parameters, false)).await?;
            planned(state, &write.table, write.rows, write.kind)?
        }
        Statement::Change(change) => {
            let table = existing(state, &change.table()?)?;
            match change.plan_in(attempt, &table)? {
                Planned::Clear => return Ok(None),
                Planned::Changes(form, query) => {
                    let plan = change.bind(attempt, query, parameters).await?;
                    let plan = with_typed_parameters(plan, &table)?;
                    let mut changes = result_types::resolve(plan, attempt.session())?;
                    if let Some(narrow) = change.narrow(attempt, &table)? {
                        changes = narrow.project(&table, changes, true)?;
                    }
                    planned(state, &table, changes, WriteKind::Change(form))?
                }
            }
        }
        _ => return Err(Error::unsupported("EXPLAIN is offered for queries, INSERT, UPDATE, DELETE and MERGE")),
    }))
}
