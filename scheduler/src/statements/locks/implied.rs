//! The table locks that statements imply.
//!
//! Unlike in PostgreSQL, a statement takes one only if another session holds or awaits a conflicting lock. So statements
//! cost nothing more while no table is locked.
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use ancho_control::state::{
    ClusterState, Privilege, Table, TableName,
    locks::{LockMode, LockTarget},
};
use ancho_core::{
    error::{Error, Result},
    ids::TableId,
    sql_text::{Group, Text, Verb},
};
use futures::FutureExt;

use super::{
    Scope, Taken,
    reached::{reached, refreshed},
};
use crate::{context::StatementContext, locks::owner, permit::Need, statements::dml};

/// The table of this name, or those that the view of this name reads.
pub(super) fn tables_of<'a>(state: &'a ClusterState, name: &TableName) -> Result<Vec<&'a Arc<Table>>> {
    let views = state.views_below([name])?;
    let names: BTreeSet<&TableName> = views.iter().flat_map(|view| &view.reads).chain([name]).collect();
    Ok(names.into_iter().filter_map(|name| state.table(name)).collect())
}

/// The runs of letters, digits and underscores, in lower case. No quoting of a name changes them.
fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty()).map(str::to_lowercase)
}

/// False only if a statement cannot name any of these tables or views.
fn may_name<'a>(sql: &str, mut names: impl Iterator<Item = &'a TableName>) -> bool {
    let written: HashSet<String> = words(sql).collect();
    names.any(|name| words(&name.table).all(|word| written.contains(&word)))
}

/// The strongest mode that a statement of this kind may imply.
fn strongest_mode(verb: Verb, is_query: bool) -> Option<LockMode> {
    match (verb, verb.group()) {
        (_, Group::Metadata | Group::Setting | Group::Users | Group::Control) => None,
        _ if is_query => Some(LockMode::AccessShare),
        (Verb::Insert | Verb::Update | Verb::Delete | Verb::Merge | Verb::Copy, _) | (_, Group::Query) => {
            Some(LockMode::RowExclusive)
        }
        (Verb::Analyze | Verb::Optimize | Verb::Vacuum | Verb::Comment | Verb::CreateSnapshot, _) => {
            Some(LockMode::ShareUpdateExclusive)
        }
        _ => Some(LockMode::AccessExclusive),
    }
}

/// The table that a statement uses with a privilege, and the mode that this implies.
fn implied(need: &Need, verb: Verb, strongest: LockMode) -> Option<(&TableName, LockMode)> {
    match need {
        Need::Table(Privilege::Select, name) | Need::Read(name) => Some((name, LockMode::AccessShare)),
        // An index.
        Need::Table(Privilege::Alter, name) if verb == Verb::Create => Some((name, LockMode::Share)),
        Need::Table(_, name) | Need::Write(_, name, _) | Need::Policies(name) => Some((name, strongest)),
        _ => None,
    }
}

impl StatementContext {
    /// The newest tables, unless the transaction has its own.
    pub(super) async fn state_for_locks(&self) -> Result<Arc<ClusterState>> {
        if self.sees_own_definitions() { self.state().await } else { self.node().linearizable().await }
    }

    /// The tables that other sessions have locked against a mode, or wait to. No transaction queues for a table that it has
    /// changed, since the waiter may not know of that.
    fn locked_by_others(&self, state: &ClusterState, mode: LockMode) -> BTreeSet<TableId> {
        let is_own = |session| self.lock_owner().is_some_and(|own| owner(&own) == session);
        let others = state.locks().on_tables(mode).filter(|(_, lock)| !is_own(lock.request.session));
        let has_changed = |table: TableId| self.transaction().is_some_and(|own| own.has_changed(table));
        others.filter(|(table, lock)| lock.is_granted() || !has_changed(*table)).map(|(table, _)| table).collect()
    }

    pub(super) fn is_locked(&self, state: &ClusterState, table: TableId, mode: LockMode) -> bool {
        self.locked_by_others(state, mode).contains(&table)
    }

    /// Whether a statement may use a table that another session has locked. It need not be parsed to tell.
    fn may_wait(&self, sql: &Text, strongest: LockMode) -> bool {
        let state = self.node().state();
        let locked = self.locked_by_others(&state, strongest);
        if locked.is_empty() {
            return false;
        }
        // DDL may name an index in place of its table, and a transaction may have its own names.
        if strongest > LockMode::RowExclusive || self.sees_own_definitions() {
            return true;
        }
        let tables: BTreeSet<TableName> =
            locked.iter().filter_map(|id| state.tables.get(id)).map(|table| table.name.clone()).collect();
        may_name(sql, tables.iter().chain(&state.dependent_views(&tables)))
    }

    /// Waits before a statement while another session has locked one of its tables against it.
    pub(crate) async fn await_table_locks(&self, sql: &Text, is_query: bool) -> Result<()> {
        let Some(strongest) = strongest_mode(sql.verb(), is_query) else { return Ok(()) };
        if self.request.session.is_none() || !self.may_wait(sql, strongest) {
            return Ok(());
        }
        let wait = async {
            let state = self.state_for_locks().await?;
            // The statement reports its mistakes itself, and takes no lock then.
            let modes = self.implied_modes(sql, &state, strongest).unwrap_or_default();
            if self.take_implied(modes).await?
                && let Some(transaction) = self.transaction()
            {
                transaction.note_lock(false);
            }
            Ok::<_, Error>(())
        };
        self.request.before_deadline(wait.boxed()).await
    }

    fn implied_modes(
        &self,
        sql: &Text,
        state: &ClusterState,
        strongest: LockMode,
    ) -> Result<BTreeMap<TableId, LockMode>> {
        let (parts, mut modes) = (dml::with::split(sql)?, BTreeMap::new());
        for text in parts.iter().map(|part| &part.sql).chain(parts.is_empty().then_some(sql)) {
            let statement = self.parse(text, state)?;
            self.authorize(&statement, state)?;
            let needs = Self::needs_of(&statement, state)?;
            // The cluster commits such a refresh in no session, and would wait forever for a stronger lock of this one.
            let is_delegated = self.transaction().is_none() && refreshed(&statement).is_some();
            let strongest = if is_delegated { LockMode::RowExclusive } else { strongest };
            let named = needs.iter().filter_map(|need| implied(need, sql.verb(), strongest));
            let (others, their_mode) = reached(&statement, state, &self.access(state)?);
            for (name, mode) in named.chain(others.iter().map(|name| (name, their_mode))) {
                // Changing a view leaves its tables alone.
                if mode == LockMode::AccessShare || state.view(name).is_none() {
                    for table in tables_of(state, name)? {
                        let known: &mut LockMode = modes.entry(table.id).or_insert(mode);
                        *known = mode.max(*known);
                    }
                }
            }
        }
        Ok(modes)
    }

    /// Takes those of the locks that conflict with another session's. Returns whether there was one.
    async fn take_implied(&self, modes: BTreeMap<TableId, LockMode>) -> Result<bool> {
        let mut has_waited = false;
        for (table, mode) in modes {
            if self.is_locked(&self.node().state(), table, mode) {
                let taken = self.take_lock((LockTarget::Table(table), mode), Scope::Transaction, true).await?;
                has_waited |= taken == Taken::Now;
            }
        }
        Ok(has_waited)
    }

    /// The same before the commit of the context's transaction, so that its wait counts towards deadlocks.
    pub(crate) async fn await_commit_locks(&self) -> Result<()> {
        let Some(transaction) = self.transaction().filter(|_| self.request.session.is_some()) else { return Ok(()) };
        let (written, displaced) = transaction.changed_tables();
        let written = written.into_iter().map(|table| (table, LockMode::RowExclusive));
        let displaced = displaced.into_iter().map(|table| (table, LockMode::AccessExclusive));
        self.take_implied(written.chain(displaced).collect()).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_found_in_any_case_and_quoting() {
        for (sql, table, is_found) in [
            ("SELECT * FROM public.Orders", "orders", true),
            (r#"SELECT * FROM"a ""B"" c""#, r#"a "B" c"#, true),
            ("DELETE FROM ÄRGER", "ärger", true),
            (r#"TABLE "+""#, "+", true),
            ("SELECT total FROM orders_2", "orders", false),
        ] {
            assert_eq!(may_name(sql, [TableName::public(table)].iter()), is_found, "{sql}");
        }
    }
}
