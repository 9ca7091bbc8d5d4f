//! Gives a materialized view a new table, at once or as a part of a transaction.
use std::sync::Arc;

use ancho_control::state::{NewTable, TableName};
use ancho_core::{
    error::{Error, Result},
    ids::TableId,
    spec::DatasetSpec,
};
use ancho_frontend::caller::Caller;
use datafusion::{
    common::DFSchema,
    logical_expr::{EmptyRelation, LogicalPlan},
};
use futures::{FutureExt, future::BoxFuture};

use super::plan::watched;
use crate::{
    context::StatementContext,
    datasets::{
        apply::{Applier, dataset_of, done, loadable, table_of},
        load::Load,
        note,
        origin::Origin,
        refresher,
        source::Source,
    },
    write::{WriteKind, load::Begun},
};

/// One such load.
pub(crate) struct NewCopy<'a> {
    pub(crate) engine: &'a StatementContext,
    pub(crate) spec: &'a DatasetSpec,
    pub(crate) caller: &'a Caller,
    pub(crate) or_replace: bool,
    pub(crate) with_data: bool,
    /// Why a refresh is not incremental.
    pub(crate) cause: Option<&'a str>,
}

impl NewCopy<'_> {
    /// Outside a transaction: takes the place of a running refresh, and enters the history of refreshes.
    pub(crate) async fn publish(&self) -> Result<u64> {
        let action = if self.with_data { "created" } else { "waiting" };
        let work = async move { self.load().await.map(|(_, rows)| done(self.spec, action, rows)) };
        let change = refresher::apply(self.engine, self.spec, work.boxed()).boxed().await?;
        note(self.engine.node(), &self.spec.name, None).await;
        Ok(change["rows"].as_u64().unwrap_or(0))
    }

    /// Returns the table and its number of rows. In a transaction, the table is still to be named.
    pub(crate) fn load(&self) -> BoxFuture<'_, Result<(TableId, u64)>> {
        watched(self.spec.query(), self.load_watched().boxed())
    }

    async fn load_watched(&self) -> Result<(TableId, u64)> {
        let (engine, spec) = (self.engine, self.spec);
        let source = self.caller.unless_gone(Source::open(engine, spec, &Origin::Query).boxed()).await?;
        let schema = source.columns(spec, None)?;
        Applier::new(engine).check(spec, &source, &schema, None).boxed().await?;
        let table = table_of(spec, TableName::of_dataset(&spec.name), schema, dataset_of(spec))?;
        let table = NewTable { or_replace: self.or_replace, ..table };
        let Begun::Load(begun) = engine.begin_table(table).boxed().await? else {
            return Err(Error::internal("a materialized view that was to be created was kept"));
        };
        let load = Load::new(engine, spec, dataset_of(spec), &source, None).asked_by(self.caller).because(self.cause);
        let id = begun.id();
        let work = if self.with_data { load.run(id).boxed() } else { self.leave_empty(id).boxed() };
        let rows = begun.run(work).await?;
        load.finish(None).boxed().await;
        Ok((id, rows))
    }

    /// Ends the load without a refresh.
    async fn leave_empty(&self, id: TableId) -> Result<u64> {
        self.engine
            .attempts(|state, attempt| async move {
                let table = loadable(&state, id)?;
                let schema = Arc::new(DFSchema::try_from(Arc::clone(&table.schema.0))?);
                let none = LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema });
                self.engine.writer().write(&attempt, &state, &table, none, WriteKind::Fill, self.caller).await
            })
            .await
    }
}
