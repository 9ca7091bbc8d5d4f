//! The `localpod:` datasets and `views` of a spec.
use ancho_control::state::{ClusterState, TableName};
use ancho_core::{
    error::{Error, Result},
    spec::{DatasetSpec, query::StoredQuery},
};
use serde_json::Value;

use super::{graph::Graph, plan::watched};
use crate::{context::StatementContext, datasets::apply::done};

/// Finds what each query reads, and puts each dataset after those that it reads.
///
/// # Errors
/// `Invalid` for a query that cannot be parsed, and for a cycle.
pub(crate) async fn resolve(state: &ClusterState, datasets: &mut [DatasetSpec]) -> Result<()> {
    for spec in datasets.iter_mut() {
        let Some(query) = declared_query(spec) else { continue };
        let sql = query.sql.clone();
        let query = watched(Some(query), Box::pin(async move { StatementContext::query_of_view(sql, state) })).await;
        let query = query.map_err(|error| error.context(&format!("the spec cannot be applied: view {}", spec.name)))?;
        spec.set_query(&query)?;
    }
    let graph = Graph::of(state, datasets);
    let depth = |spec: &DatasetSpec| graph.ancestors(&TableName::of_dataset(&spec.name)).map(|all| all.len());
    for spec in datasets.iter() {
        depth(spec).map_err(|error| error.context("the spec cannot be applied"))?;
    }
    // A child has all the ancestors of its parent, and one more.
    datasets.sort_by_cached_key(|spec| depth(spec).unwrap_or(0));
    Ok(())
}

fn declared_query(spec: &DatasetSpec) -> Option<StoredQuery> {
    let remote = spec.source.remote().filter(|_| spec.is_query())?;
    Some(spec.query().unwrap_or_else(|| {
        let parent = TableName::of_dataset(remote.target().trim());
        let sql = format!("SELECT * FROM {}", parent.quoted());
        StoredQuery { sql, ..StoredQuery::default() }
    }))
}

/// Without acceleration, a dataset over a query is a plain view.
pub(crate) async fn plain_view(engine: &StatementContext, spec: &DatasetSpec) -> Result<Value> {
    let sql = spec.query().unwrap_or_default().sql;
    let action = engine.as_cluster().apply_view(TableName::of_dataset(&spec.name), &sql).await?;
    let mut change = done(spec, action, 0);
    change["rows"] = Value::Null;
    Ok(change)
}

/// A spec does not take over what a statement has created.
pub(crate) fn check_not_materialized(state: &ClusterState, spec: &DatasetSpec) -> Result<()> {
    let name = TableName::of_dataset(&spec.name);
    if state.is_materialized_view(&name) && !spec.is_materialized_view() {
        return Err(Error::already_exists(format!("{name} is a materialized view; drop it or choose another name")));
    }
    Ok(())
}
