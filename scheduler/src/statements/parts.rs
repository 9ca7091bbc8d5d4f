//! Divides the result of a plain scan among the schedulers, and runs one part of it.
//!
//! Nothing is kept between the two. Each part is authorized and planned from the query's text, outside the plan cache.
use std::{sync::Arc, time::Duration};

use ancho_control::state::ClusterState;
use ancho_core::{
    error::{Error, ErrorKind, Result},
    sql_text::Text,
};
use ancho_frontend::{
    parts::{LocatedPart, ResultPart},
    service::QueryStream,
};
use ancho_planner::attempt::Attempt;
use arrow::array::RecordBatch;
use datafusion::logical_expr::LogicalPlan;

use super::{caching::Call, inspect::resolved, query::delivered, statement::Statement};
use crate::context::StatementContext;

/// A scheduler that takes longer to answer gets no part.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

impl StatementContext {
    /// At most `most` parts; `None` if the result is fetched whole.
    pub(crate) async fn split_query(
        &self,
        sql: &Text,
        row: Option<&RecordBatch>,
        most: usize,
    ) -> Result<Option<Vec<LocatedPart>>> {
        let state = self.state().await?;
        let attempt = self.announcing(&state)?;
        let Some(plan) = Box::pin(self.authorized_plan((&attempt, &state), sql, row)).await? else { return Ok(None) };
        let query = match Box::pin(attempt.divisible(plan.clone(), None)).await {
            Ok(Some(query)) => query,
            Err(error) if !matches!(error.kind, ErrorKind::PermissionDenied | ErrorKind::NotFound) => {
                return Err(error);
            }
            _ => return Ok(None),
        };
        let count = most.min(query.partitions.len());
        // Types can depend on the bounds of columns, which a fixed version lacks.
        if count < 2 || attempt.announced(&query.plan)? != attempt.announced(&plan)? {
            return Ok(None);
        }
        let others = self.peers().serving(PEER_TIMEOUT).await;
        let urls: Vec<_> = [None].into_iter().chain(others.into_values().map(Some)).collect();
        let parts = (0..count).map(|index| ResultPart { index, count, version: query.version, basis: query.basis });
        Ok(Some(parts.zip(urls.into_iter().cycle()).collect()))
    }

    pub(super) async fn run_part(
        &self,
        sql: &Text,
        row: Option<&RecordBatch>,
        part: ResultPart,
    ) -> Result<QueryStream> {
        if part.index >= part.count || self.transaction().is_some() {
            return Err(Error::invalid("the ticket names no part of a result"));
        }
        self.attempts(|state, mut attempt| async move {
            let plan = self.plan_part(&mut attempt, &state, sql, row, part).await?;
            let schema = attempt.announced(&plan)?;
            let stream = attempt.stream(plan.clone()).await;
            let resumption =
                |attempt: &Attempt| self.resumption((attempt, &state), Call { sql, parameters: row }, &plan);
            delivered(schema, stream, attempt, resumption).await
        })
        .await
    }

    /// Also restricts the attempt to the part's partitions.
    pub(super) async fn plan_part(
        &self,
        attempt: &mut Attempt,
        state: &Arc<ClusterState>,
        sql: &Text,
        row: Option<&RecordBatch>,
        part: ResultPart,
    ) -> Result<LogicalPlan> {
        let plan = Box::pin(self.authorized_plan((&*attempt, state), sql, row)).await?.ok_or_else(outdated)?;
        let query = Box::pin(attempt.divisible(plan, Some(part.version))).await?;
        let query = query.filter(|query| query.basis == part.basis).ok_or_else(outdated)?;
        // In turn, so that a filter on a range of partitions leaves rows in every part.
        attempt.restrict_to(query.partitions.into_iter().skip(part.index).step_by(part.count));
        Ok(query.plan)
    }

    /// `None` for a statement that is no query.
    pub(super) async fn authorized_plan(
        &self,
        (attempt, state): (&Attempt, &Arc<ClusterState>),
        sql: &Text,
        row: Option<&RecordBatch>,
    ) -> Result<Option<LogicalPlan>> {
        let statement = self.parse(sql, state)?;
        self.admit_in_state(&statement, state)?;
        let Statement::Query(query) = &statement else { return Ok(None) };
        attempt.logical_for(resolved(attempt, state, query).await?, row, true).await.map(Some)
    }
}

fn outdated() -> Error {
    Error::not_found("the endpoint has expired, because its table or view was altered or replaced; run the query again")
}
