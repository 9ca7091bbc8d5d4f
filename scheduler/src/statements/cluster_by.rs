//! `ALTER TABLE … CLUSTER BY (…)`: sets the clustering in place of any other order, and rewrites the table's files in it.
use std::collections::BTreeMap;

use ancho_control::state::{Table, TableName, adjusted};
use ancho_core::{
    error::{Error, Result},
    table_options::{CLUSTER_BY, OptionSpec, SORT_COLUMNS, SORT_COLUMNS_ORIGIN},
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::federation::writable;
use datafusion::logical_expr::sqlparser::ast::Expr;
use futures::FutureExt;

use super::ddl::take_cluster_by;
use crate::{context::StatementContext, write::optimize};

/// Both steps can be repeated, so neither is recorded under the request's ID.
pub(super) async fn cluster_by(
    engine: &StatementContext,
    name: &TableName,
    columns: &[Expr],
    caller: &Caller,
) -> Result<()> {
    let caller = &caller.unnamed();
    let set = engine.write_attempts(|state, _| async move {
        let table = writable(&state, name)?;
        if let Some(command) = adjusted(&table, clustered(&table, columns)?, None)? {
            engine.define(command, caller).await?;
        }
        Ok(())
    });
    set.await?;
    let rewritten = engine.attempts(|state, _| async move {
        let table = writable(&state, name)?;
        let rewriting = optimize::recluster(engine.writer(), &state, &table).boxed();
        Ok(caller.unless_gone_leaving(optimize::UNFINISHED, rewriting).await?)
    });
    rewritten.await.map_err(|e| e.context("the clustering is set, but not all files are rewritten; run OPTIMIZE TABLE"))
}

/// The table's options with this clustering.
fn clustered(table: &Table, columns: &[Expr]) -> Result<BTreeMap<String, String>> {
    if table.dataset.is_some() {
        return Err(Error::unsupported(format!(
            "the clustering of table {} is that of its spec; set {CLUSTER_BY} there and apply it",
            table.name
        )));
    }
    let mut params = table.params.clone();
    for option in [SORT_COLUMNS, SORT_COLUMNS_ORIGIN, CLUSTER_BY].into_iter().filter_map(OptionSpec::find) {
        params.retain(|stored, _| !option.names.contains(&stored.as_str()));
    }
    take_cluster_by(columns.to_vec(), &mut params)?;
    Ok(params)
}
