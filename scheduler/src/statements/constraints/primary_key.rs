//! `ADD PRIMARY KEY`. A partition's key is fixed, so the rows are copied into a table that then takes the old one's place.
use std::sync::Arc;

use ancho_common::{
    alter::visible,
    error::{Error, Refinement, Result},
    release::ClusterVersion,
    sql_text::quoted_identifier,
};
use ancho_control::state::{ClusterState, Constraint, NewTable, Table, TableName, definitions::Step, lookup::existing};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::definition::new_table;
use ancho_sql::{logical::result_types, parse::parse_query, passes::of_query};
use futures::FutureExt;

use crate::{
    context::StatementContext,
    write::{
        WriteKind,
        load::{Begun, given_up},
    },
};

impl StatementContext {
    /// Adds a primary key as a step of the transaction, whose commit fails if another write has changed the table.
    pub(crate) async fn add_primary_key(&self, name: &TableName, columns: &[String], caller: &Caller) -> Result<u64> {
        let transaction = self.transaction().ok_or_else(|| Error::internal("a key is added outside a transaction"))?;
        let state = self.state().await?;
        let former = existing(&state, name)?;
        let Begun::Load(load) = self.begin_pending(transaction, keyed(&state, &former, columns)?).boxed().await? else {
            return Err(Error::internal("a table that was to be replaced was kept"));
        };
        let (id, key_name) = (load.id(), &format!("{}_pkey", name.table));
        let unique = &Constraint { columns: columns.to_vec(), check: None, validated: false };
        let all = &format!("SELECT * FROM {}.{}", quoted_identifier(&name.schema), quoted_identifier(&name.table));
        let copied = self.attempts(|state, attempt| async move {
            // The copy would keep one row of each key.
            let (table, staged) = (existing(&state, name)?, transaction.staged());
            caller
                .unless_gone(self.writer().verify(&table, &staged, key_name, unique, None, self.workload()).boxed())
                .await?;
            let rows = attempt.logical(of_query(parse_query(all)?)?, None).await?;
            let rows = result_types::resolve(rows, attempt.session())?;
            let copy = state.tables.get(&id).ok_or_else(|| given_up(id))?;
            self.writer().write(&attempt, &state, copy, rows, WriteKind::Fill, caller).await
        });
        load.run(copied.boxed()).await?;
        self.defer(Step::Rebuild { table: id, former: former.id, params_version: former.params_version })
            .await
            .map(|()| 0)
    }
}

/// The definition of the copy.
fn keyed(state: &ClusterState, table: &Table, columns: &[String]) -> Result<NewTable> {
    state.require(ClusterVersion::V3, "ADD PRIMARY KEY")?;
    let name = &table.name;
    if !table.primary_key.is_empty() {
        return Err(
            Error::invalid(format!("table {name} has a primary key already")).refined(Refinement::BadDefinition)
        );
    }
    let refused = [
        (table.dataset.is_some(), "is a dataset"),
        (state.snapshots.published.get(&table.id).is_some_and(|all| !all.is_empty()), "has snapshots"),
        (visible(&table.schema.0).fields().len() < table.schema.0.fields().len(), "is getting a new column"),
    ];
    if let Some((_, why)) = refused.iter().find(|(holds, _)| *holds) {
        return Err(Error::unsupported(format!("ADD PRIMARY KEY cannot replace table {name}, which {why}")));
    }
    let (schema, partitioning) = (Arc::clone(&table.schema.0), table.partition_spec.declared().to_vec());
    let copy = new_table(name.clone(), schema, partitioning, columns.to_vec(), table.params.clone())?;
    Ok(NewTable { or_replace: true, ..copy })
}
