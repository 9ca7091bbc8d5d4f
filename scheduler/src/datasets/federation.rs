//! The sources of datasets as queries read them: without acceleration, before the first load and on zero results.
use std::sync::Arc;

use ancho_connectors::{
    connector_for,
    file::{with_last_modified, with_unsupported_types},
    filters, remote,
};
use ancho_control::state::Table;
use ancho_core::{
    error::{Error, Result},
    source::remote::RemoteKind,
    spec::{DatasetSpec, LAST_MODIFIED},
    table_options::UnsupportedTypeAction,
};
use ancho_exec::plan::source_scan::source_error;
use ancho_files::Columns;
use ancho_planner::catalog::{definition::with_storable_types, federation::DatasetSources};
use ancho_sources::http::Api;
use arrow::datatypes::Schema;
use chrono::{DateTime, Utc};
use datafusion::{catalog::TableProvider, execution::SessionState, logical_expr::Expr};
use futures::future::BoxFuture;

use super::{caching::Responses, column_types, retention, source::mismatch};

/// Opens sources through the connectors.
#[derive(Debug, Default)]
pub(crate) struct Connectors {
    responses: Responses,
}

impl DatasetSources for Connectors {
    fn open<'a>(
        &'a self,
        session: &'a SessionState,
        spec: &'a DatasetSpec,
        table: &'a Table,
    ) -> BoxFuture<'a, Result<Arc<dyn TableProvider>>> {
        Box::pin(async move {
            let cache = spec.refresh().caching.map(|policy| self.responses.of(table, policy));
            let opened = match spec.source.remote_table() {
                // Without its health probe, which is for loads.
                Some(from) if from.kind == RemoteKind::Http => Api::of(from).map(|api| match cache {
                    Some(cache) => cache.api(api),
                    None => remote::provider(from, Arc::new(api)),
                }),
                Some(from) => Box::pin(ancho_sources::open(from)).await.map(|source| remote::provider(from, source)),
                // The rows of a change log are not those of the table.
                None if spec.follows_changes() => {
                    return Err(Error::unavailable(format!(
                        "dataset {} has not been loaded yet; try again",
                        table.name
                    )));
                }
                None => match cache {
                    Some(cache) => {
                        let (session, spec, table) = (Arc::new(session.clone()), spec.clone(), table.clone());
                        let reader = Arc::clone(&session);
                        cache.file(reader, Box::pin(async move { open_files(&session, &spec, &table).await })).await
                    }
                    None => Box::pin(open_files(session, spec, table)).await,
                },
            };
            let source =
                opened.and_then(|source| check_columns(spec, &table.schema.0, &source.schema()).map(|()| source));
            source.map_err(|error| source_error(error).context(&format!("the source of dataset {}", table.name)))
        })
    }

    fn unexpired(&self, session: &SessionState, spec: &DatasetSpec, schema: &Schema) -> Result<Option<Expr>> {
        filters::unexpired(spec, schema, started(session))
    }

    fn retained(&self, session: &SessionState, spec: &DatasetSpec, schema: &Schema) -> Result<Option<Expr>> {
        filters::retained(session, spec, schema, started(session))
    }
}

/// The `now()` of the statement.
pub(super) fn started(session: &SessionState) -> DateTime<Utc> {
    session.execution_props().query_execution_start_time.unwrap_or_else(retention::now)
}

/// The files, in the stored types where these hold their values.
async fn open_files(session: &SessionState, spec: &DatasetSpec, table: &Table) -> Result<Arc<dyn TableProvider>> {
    let declared = column_types::resolve(session, &spec.source).await?;
    let columns = Columns::Inferred { declared, stored: Some(Arc::clone(&table.schema.0)) };
    let connector = connector_for(&spec.source);
    let files = connector.open(session, columns).await?;
    let files = match UnsupportedTypeAction::of(&spec.acceleration.params) {
        UnsupportedTypeAction::Error => files,
        action => with_unsupported_types(files, |schema| with_storable_types(schema, action))?,
    };
    if spec.time_column.as_deref() == Some(LAST_MODIFIED) { with_last_modified(files) } else { Ok(files) }
}

/// Whether a load would store each column of the table in the type that it has. Order, NULLs and new columns do not matter.
fn check_columns(spec: &DatasetSpec, stored: &Schema, source: &Schema) -> Result<()> {
    let present: Vec<usize> = stored.fields().iter().filter_map(|field| source.index_of(field.name()).ok()).collect();
    let loaded = column_types::stored(spec, &source.project(&present)?)?;
    let loaded: Vec<_> = loaded.fields().iter().map(|field| field.as_ref().clone().with_nullable(false)).collect();
    match mismatch(stored, &Schema::new(loaded)) {
        None => Ok(()),
        Some(why) => {
            Err(Error::invalid(format!("its columns have changed; apply the dataset again to take them ({why})")))
        }
    }
}
