//! Queries of rows by key, of maintained aggregates, and of constants.
//!
//! A look-up takes one read index, checks its template and the user's privileges on that state, and asks the owners of
//! its keys for the versions of that state.
//!
//! * `template` – what the planner makes of a shape
//! * `run` – from values to rows
//! * `aggregate` – the same for a maintained aggregate
//! * `owners` – the calls, which waiting look-ups share
//! * `streams` – the open streams that carry them
mod aggregate;
mod owners;
mod run;
mod streams;
mod template;

use std::sync::Arc;

use ancho_control::state::Executor;
use ancho_core::{error::Result, sql_text::Shape, trace::Span};
use ancho_frontend::{
    request::RequestContext,
    service::{PreparedStatement, QueryStream, StatementKind},
};
use ancho_proto::v1::{GetLookup, GetResult};
use arrow::array::RecordBatch;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::stream;

pub(super) use self::run::{MAX_LIGHT_BYTES, declined, target};
use self::{owners::Owners, run::Run, template::Template};
use super::{Runner, count};

/// See the module. Its methods give `None` where the ordinary path is to run, and fail only if the state cannot be read.
#[derive(Debug, Default)]
pub(super) struct Lookups {
    owners: Owners,
}

impl Lookups {
    pub(super) async fn prepare(
        &self,
        runner: &Runner,
        context: &RequestContext,
        shape: &Shape,
        parameters: Option<&RecordBatch>,
    ) -> Result<Option<PreparedStatement>> {
        let Some((template, _)) = Template::of(runner, context, shape).await? else { return Ok(None) };
        Ok(template.announces(shape, parameters).then(|| PreparedStatement {
            schema: Arc::clone(&template.schema),
            parameters: Arc::clone(&template.wanted),
            kind: StatementKind::Query,
        }))
    }

    pub(super) async fn query(
        &self,
        runner: &Runner,
        context: &RequestContext,
        shape: &Shape,
        parameters: Option<&RecordBatch>,
    ) -> Result<Option<QueryStream>> {
        let Some((template, state)) = Template::of(runner, context, shape).await? else { return Ok(None) };
        let Some(values) = template.values(shape, parameters) else { return Ok(None) };
        let _span = Span::child("execute");
        let group = context.settings.compute_group.as_deref();
        let run = Run { runner, owners: &self.owners, template: &template, state: &state, group };
        let (kind, batches) = match &template.plan.aggregate {
            Some(scan) if values.len() == 1 => ("aggregate", Box::pin(aggregate::rows(&run, scan)).await),
            Some(_) => return Ok(None),
            None => (if template.plan.scan.is_some() { "lookup" } else { "constant" }, run.rows(values).await),
        };
        let Some(batches) = batches else { return Ok(None) };
        count(kind);
        let schema = Arc::clone(&template.schema);
        let stream = RecordBatchStreamAdapter::new(Arc::clone(&schema), stream::iter(batches.into_iter().map(Ok)));
        Ok(Some(QueryStream { schema, stream: Box::pin(stream) }))
    }

    /// The results of look-ups that another short path has made, each for its owner. They come in any order.
    pub(super) async fn get(&self, lookups: Vec<(&Executor, GetLookup)>) -> Option<Vec<GetResult>> {
        let tagged = lookups.into_iter().map(|(owner, lookup)| (owner, 0, lookup)).collect();
        Some(run::ask(&self.owners, tagged).await?.into_iter().map(|(_, result)| result).collect())
    }

    /// For `EXPLAIN`.
    pub(super) async fn describe(
        &self,
        runner: &Runner,
        context: &RequestContext,
        shape: &Shape,
        parameters: Option<&RecordBatch>,
    ) -> Result<Option<String>> {
        let Some((template, _)) = Template::of(runner, context, shape).await? else { return Ok(None) };
        let path = match (&template.plan.scan, &template.plan.aggregate) {
            (Some(scan), _) => format!("look-up in {}", scan.description),
            (_, Some(scan)) => format!("maintained aggregate {}", scan.aggregate.label),
            (None, None) => return Ok(None),
        };
        Ok(template
            .values(shape, parameters)
            .map(|_| format!("{path}; the plan runs only if an owner cannot serve it")))
    }
}
