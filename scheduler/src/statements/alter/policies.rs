//! The changes of columns that row policies depend on.
use ancho_control::state::{ClusterState, TableName};
use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
};
use ancho_frontend::caller::Caller;

use super::parse::Action;
use crate::context::StatementContext;

/// Refuses what a policy could not follow. Returns whether a column that one reads is dropped.
pub(super) fn check(state: &ClusterState, table: &TableName, actions: &[Action]) -> Result<bool> {
    let mut drops = false;
    for (of, name, policy) in state.policies() {
        for action in actions {
            let reads = |column: &str| policy.conditions().any(|condition| condition.reads_column(table, column));
            let refused = match action {
                Action::DropColumn { name, .. } => {
                    drops |= reads(name);
                    continue;
                }
                Action::ChangeType { column, .. } if reads(&folded(&column.name)) => "changing the type of",
                Action::RenameColumn { name, .. } if policy.conditions().any(|own| own.pins(table, name)) => "renaming",
                _ => continue,
            };
            let text = format!("{refused} a column is not supported while policy {name} of table {of} reads it");
            return Err(Error::unsupported(text).with(Condition::NotSupported));
        }
    }
    Ok(drops)
}

/// Drops the policies that read a column which is dropped with `CASCADE`, and refuses to drop it without.
pub(super) async fn drop_dependents(
    engine: &StatementContext,
    (table, actions): (&TableName, &[Action]),
    caller: &Caller,
) -> Result<()> {
    for action in actions {
        if let Action::DropColumn { name, cascades, .. } = action {
            // One policy may read several of them.
            let state = engine.state().await?;
            let (what, cascades) = (format!("column {name}"), *cascades);
            let found = state.dependent_policies(&|_, condition| condition.reads_column(table, name));
            engine.drop_policies(&state, found, (&what, cascades), caller).await?;
        }
    }
    Ok(())
}
