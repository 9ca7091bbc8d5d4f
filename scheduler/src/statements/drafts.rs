//! Lets a transaction write rows to a table whose columns it has changed.
//!
//! Owners know only the committed columns. Those that they lack are added as working columns, which other sessions do not see
//! and the commit renames. If that would not do, the table is copied.
use std::{collections::BTreeMap, sync::Arc};

use ancho_common::{
    alter::{ColumnChange, without_initial_value},
    error::{Error, ErrorKind, Result},
    ids::WriteId,
};
use ancho_control::{
    raft::submit::propose,
    state::{Command, ConstraintChange, Table, TableName, definitions::Step},
};
use ancho_frontend::caller::Caller;
use ancho_planner::options::PlanOptions;
use arrow::{
    array::Array,
    datatypes::FieldRef,
    util::display::{ArrayFormatter, FormatOptions},
};
use datafusion::{common::ScalarValue, execution::SessionState, sql::parser::Statement as DfStatement};
use futures::{FutureExt, future::BoxFuture};

use super::{alter::Rewrite, constraints::defaults, dml};
use crate::{
    context::StatementContext,
    write::{routes, transaction::Transaction},
};

impl StatementContext {
    /// To be called before a statement that adds rows to a table is planned.
    pub(crate) fn prepare_for_rows<'a>(&'a self, name: &'a TableName, caller: &'a Caller) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let Some(transaction) = self.transaction().filter(|own| own.is_defining()) else { return Ok(()) };
            let state = self.state().await?;
            let Some(table) = state.table(name) else { return Ok(()) };
            let Some(draft) = state.draft(table.id) else { return Ok(()) };
            let is_ready = match draft.lacking(table) {
                Some(lacking) if lacking.is_empty() => true,
                Some(lacking) if transaction.may_extend(table.id) => {
                    let attempt = Box::new(self.attempt(&state, PlanOptions::default())?);
                    let stored = (table.as_ref(), draft.stored(table).schema_version);
                    self.add_working_columns(transaction, attempt.session(), stored, &lacking).boxed().await?
                }
                _ => false,
            };
            if is_ready {
                return Ok(());
            }
            self.copy_table(table, Rewrite::of(table), &caller.unnamed().returning(None)).await
        })
    }

    /// The same for the table of an `INSERT`.
    pub(crate) async fn prepare_for_insert(&self, insert: &DfStatement, caller: &Caller) -> Result<()> {
        match self.transaction().and_then(|_| dml::insert::table(insert)) {
            Some(name) => self.prepare_for_rows(&name, caller).await,
            None => Ok(()),
        }
    }

    /// Returns false, and does nothing, if the rows that others add meanwhile could not get a column's initial value.
    async fn add_working_columns(
        &self,
        transaction: &Transaction,
        session: &SessionState,
        (table, schema_version): (&Table, u64),
        lacking: &[(&FieldRef, &ColumnChange)],
    ) -> Result<bool> {
        let (mut columns, mut names, mut added, mut values) = (Vec::new(), BTreeMap::new(), Vec::new(), Vec::new());
        for (field, change) in lacking {
            let ColumnChange::Add { column } = change else { return Ok(false) };
            let working = self.working_columns.begin(field.name());
            if let Some(value) = change.initial_value()? {
                let (column, declared) = (Arc::new(without_initial_value(column)), table.constraints()?.defaults);
                let Some(sql) = default_for(session, &column, &value, declared.get(field.name())).boxed().await else {
                    return Ok(false);
                };
                values.push((working.name.clone(), sql));
            }
            added.push(ColumnChange::Add { column: column.clone().with_name(&working.name) });
            names.insert(field.name().clone(), working.name.clone());
            columns.push(working);
        }
        // Owners that are away could fall behind by more than the state remembers.
        let served = self.attempts(|state, _| async move {
            routes(&state, state.tables.get(&table.id).ok_or_else(|| gone(table))?)?;
            Ok(())
        });
        served.boxed().await?;
        let state = self.node().linearizable().await?;
        let stored = state.tables.get(&table.id).ok_or_else(|| gone(table))?;
        let mut constraints = stored.constraints()?;
        constraints.defaults.extend(values);
        let change = ConstraintChange {
            table: table.id,
            schema_version,
            params_version: stored.params_version,
            constraints,
            indexes: None,
            column: Some((ColumnChange::list(added), WriteId::new())),
        };
        propose(self.node(), Command::AlterConstraints(Box::new(change))).boxed().await.map_err(|error| {
            // Whatever became of the columns, the transaction has no part in them.
            let is_lost = matches!(error.kind, ErrorKind::Unknown | ErrorKind::NotFound);
            if is_lost { Error::conflict(format!("{}; run the transaction again", error.message)) } else { error }
        })?;
        let state = self.node().linearizable().await?;
        let now = state.tables.get(&table.id).ok_or_else(|| gone(table))?;
        self.transactions.extend(transaction, now, columns).boxed().await?;
        self.defer(Step::UseWorkingColumns { table: table.id, columns: names }).boxed().await.map(|()| true)
    }
}

fn gone(table: &Table) -> Error {
    Error::conflict(format!("table {} was dropped or replaced after the transaction began; run it again", table.name))
}

/// A default that gives a column exactly `value`. The one that it has `declared` may have changed since it was added.
async fn default_for(
    session: &SessionState,
    column: &FieldRef,
    value: &ScalarValue,
    declared: Option<&String>,
) -> Option<String> {
    let array = value.to_array().ok()?;
    let text = ArrayFormatter::try_new(&array, &FormatOptions::new()).ok().map(|texts| texts.value(0).to_string());
    let literal = text.map(|text| format!("'{}'", text.replace('\'', "''")));
    for sql in literal.into_iter().chain(declared.cloned()) {
        let computed = defaults::constant(session, column, &sql).await.ok().flatten();
        if computed.is_some_and(|computed| computed.to_data() == array.to_data()) {
            return Some(sql);
        }
    }
    None
}
