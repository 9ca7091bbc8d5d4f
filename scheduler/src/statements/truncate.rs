//! `TRUNCATE` of several tables, with `CASCADE`, and with `RESTART IDENTITY`.
use ancho_control::state::{ClusterState, TableName};
use ancho_core::error::{Error, Result};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::federation::writable;
use futures::FutureExt;

use super::{constraints::alter::restart_command, dml::Change};
use crate::context::StatementContext;

/// The other tables whose foreign keys lead to these.
pub(super) fn referencing(state: &ClusterState, mut reached: Vec<TableName>) -> Vec<TableName> {
    let named = reached.len();
    while let Some(table) = state.listed().find(|table| {
        !reached.contains(&table.name)
            && state.foreign_keys(table.id).any(|(.., target)| reached.contains(&target.name))
    }) {
        reached.push(table.name.clone());
    }
    reached.split_off(named)
}

/// Refuses to truncate tables without those whose enforced keys reference them, as PostgreSQL does.
pub(super) fn check_unreferenced(state: &ClusterState, names: &[TableName]) -> Result<()> {
    let Some(link) = state.link_from_outside(names) else { return Ok(()) };
    Err(Error::unsupported(format!(
        "table {} cannot be truncated while foreign key {} of table {} references it; truncate both, or write CASCADE",
        link.parent.name, link.name, link.child.name
    )))
}

impl StatementContext {
    /// `TRUNCATE a, b` and `TRUNCATE … CASCADE`.
    pub(super) async fn truncate_all(&self, truncate: &Change, caller: &Caller) -> Result<u64> {
        let (each, state) = (&truncate.truncations().unwrap_or_default(), self.state().await?);
        let names = each.iter().map(Change::table).collect::<Result<Vec<_>>>()?;
        if !truncate.cascades() {
            check_unreferenced(&state, &names)?;
        }
        let others = &if truncate.cascades() { referencing(&state, names) } else { Vec::new() };
        if let ([only], []) = (each.as_slice(), others.as_slice()) {
            return self.truncate(only, caller).await;
        }
        let all = move |engine: Self| {
            let all = async move {
                let (mut rows, caller) = (0, &caller.unnamed());
                for one in each {
                    rows += engine.truncate(one, caller).await?;
                }
                for name in others {
                    let restart = if truncate.restarts_identity() { "RESTART IDENTITY" } else { "" };
                    rows += engine.run_nested(&format!("TRUNCATE {} {restart}", name.quoted()), caller).await?;
                    engine.request.notices.add(format!("truncate cascades to table {name}"));
                }
                Ok::<u64, Error>(rows)
            };
            all.boxed()
        };
        let checked = |engine: Self| async move { engine.checking_keys_after(caller, Box::new(all)).await }.boxed();
        self.atomically(caller, checked).await
    }

    async fn truncate(&self, one: &Change, caller: &Caller) -> Result<u64> {
        self.permit.lock().target = Some(one.table()?);
        if one.restarts_identity() {
            self.restart(one, caller).boxed().await
        } else {
            self.change(one, None, caller).boxed().await
        }
    }

    /// `TRUNCATE … RESTART IDENTITY`.
    pub(super) async fn restart(&self, truncate: &Change, caller: &Caller) -> Result<u64> {
        let (name, state) = (&truncate.table()?, self.state().await?);
        let has_sequences = !writable(&state, name)?.sequences().is_empty();
        let rows = Box::pin(self.change(truncate, None, caller)).await?;
        if has_sequences {
            let restarted = self.write_attempts(|state, _| async move {
                let command = restart_command(&state, &*writable(&state, name)?)?;
                Ok(self.define(command, &caller.unnamed()).await?)
            });
            restarted
                .await
                .map_err(|error| error.context("the table was emptied, but its identity was not restarted"))?;
        }
        Ok(rows)
    }
}
