//! `LOCK TABLE`, and the waits of other statements for it.
//!
//! Unlike in PostgreSQL, a statement takes the lock that it implies only if another session holds or awaits a conflicting
//! one. So statements cost nothing more while no table is locked. `LOCK TABLE` first has every scheduler take those of its
//! open writes. A write that this misses waits at its commit.
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};

use ancho_common::{
    error::{Error, Refinement, Result},
    ids::TableId,
    node_calls::{NodeCalls, decode, encode},
    release::ClusterVersion,
    sql_text::{Group, Text, Verb},
};
use ancho_control::state::{
    ClusterState, Privilege, Table, TableName,
    locks::{LockMode, LockTarget},
    lookup::existing,
};
use ancho_planner::catalog::{names::Names, object_name};
use ancho_sql::parse::statement::{expect, simple, table, takes};
use datafusion::logical_expr::sqlparser::{ast::ObjectName, parser::Parser, tokenizer::Token};
use futures::{FutureExt, StreamExt, future::join};

use super::{Scope, Taken};
use crate::{
    context::StatementContext,
    locks::{Locks, owner},
    permit::Need,
    statements::dml,
    write::transaction::Transactions,
};

/// How long `LOCK TABLE` waits for the other schedulers to learn of it. The writes of a slower one wait at their commits.
const ANNOUNCEMENT_WAIT: Duration = Duration::from_millis(500);

const LIST_WRITES_CALL: &str = "ListWrites";
/// How long `LOCK TABLE` waits for another scheduler to take the locks of its open writes.
const LIST_WRITES_WAIT: Duration = Duration::from_secs(2);

/// Longer ones before their prefixes.
const MODES: [(&str, LockMode); 8] = [
    ("ACCESS SHARE", LockMode::AccessShare),
    ("ROW SHARE", LockMode::RowShare),
    ("ROW EXCLUSIVE", LockMode::RowExclusive),
    ("SHARE UPDATE EXCLUSIVE", LockMode::ShareUpdateExclusive),
    ("SHARE ROW EXCLUSIVE", LockMode::ShareRowExclusive),
    ("SHARE", LockMode::Share),
    ("EXCLUSIVE", LockMode::Exclusive),
    ("ACCESS EXCLUSIVE", LockMode::AccessExclusive),
];

#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct LockTables {
    names: Vec<ObjectName>,
    mode: LockMode,
    waits: bool,
}

impl LockTables {
    pub(crate) fn parse(text: &Text, names: &Names<'_>) -> Result<Self> {
        let mut statement = simple(text, Self::read)?;
        statement.names.iter_mut().try_for_each(|name| names.existing(name))?;
        Ok(statement)
    }

    fn read(parser: &mut Parser<'_>) -> Result<Self, String> {
        takes(parser, "TABLE");
        let mut names = Vec::new();
        while names.is_empty() || parser.consume_token(&Token::Comma) {
            // No table has descendants.
            takes(parser, "ONLY");
            names.push(table(parser)?);
            let _ = parser.consume_token(&Token::Mul);
        }
        let mut mode = LockMode::AccessExclusive;
        if takes(parser, "IN") {
            mode = MODES.into_iter().find(|(words, _)| takes(parser, words)).ok_or("unknown mode")?.1;
            expect(parser, "MODE")?;
        }
        Ok(Self { names, mode, waits: !takes(parser, "NOWAIT") })
    }
}

/// Answers the `LOCK TABLE` of other schedulers.
pub(crate) fn serve(transactions: Transactions, locks: Arc<Locks>, calls: &NodeCalls) {
    calls.serve(LIST_WRITES_CALL, move |body| {
        let (transactions, locks) = (transactions.clone(), Arc::clone(&locks));
        Box::pin(async move {
            transactions.list_writes(&locks, decode::<TableId>(&body)?).await;
            encode(&())
        })
    });
}

/// The table of this name, or those that the view of this name reads.
fn tables_of<'a>(state: &'a ClusterState, name: &TableName) -> Result<Vec<&'a Arc<Table>>> {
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
        Need::Table(_, name) | Need::Write(_, name, _) => Some((name, strongest)),
        _ => None,
    }
}

impl StatementContext {
    pub(crate) async fn lock_tables(&self, statement: &LockTables) -> Result<u64> {
        let Some(transaction) = self.transaction() else {
            return Err(Error::invalid("LOCK TABLE needs a transaction").refined(Refinement::NoTransaction));
        };
        let LockTables { names, mode, waits } = statement;
        let mut is_new = false;
        for name in names {
            let (name, mut locked) = (object_name(name)?, BTreeSet::new());
            // The former holder may have dropped or replaced the table.
            loop {
                let state = self.state_for_locks().await?;
                let tables = tables_of(&state, &name)?;
                self.check_may_lock(&state, &name, &tables, *mode)?;
                let Some(id) = tables.iter().map(|table| table.id).filter(|id| !locked.contains(id)).min() else {
                    break;
                };
                // A dump takes weak locks one by one, and must keep its snapshot.
                let renews = mode.conflicts_with(LockMode::RowExclusive) || self.is_locked(&state, id, *mode);
                if mode.conflicts_with(LockMode::RowExclusive) && state.cluster_version() >= ClusterVersion::V4 {
                    self.list_writes(id).boxed().await?;
                }
                let taken = self.take_lock((LockTarget::Table(id), *mode), Scope::Transaction, *waits).await?;
                if taken == Taken::Not {
                    let text = format!("table {name} is locked by another session");
                    return Err(Error::conflict(text).refined(Refinement::LockNotAvailable));
                }
                if taken == Taken::Now && renews {
                    transaction.note_lock(false);
                }
                is_new |= taken == Taken::Now;
                locked.insert(id);
            }
        }
        if is_new {
            self.peers().serving(ANNOUNCEMENT_WAIT).await;
        }
        Ok(0)
    }

    /// Has the open transactions of all schedulers take the locks that their changes of a table imply.
    async fn list_writes(&self, table: TableId) -> Result<()> {
        let others = self.peers().call_others(LIST_WRITES_CALL, &encode(&table)?, LIST_WRITES_WAIT);
        join(self.transactions.list_writes(&self.locks, table), others.count()).await;
        Ok(())
    }

    /// The newest tables, unless the transaction has its own.
    async fn state_for_locks(&self) -> Result<Arc<ClusterState>> {
        if self.sees_own_definitions() { self.state().await } else { self.node().linearizable().await }
    }

    fn check_may_lock(
        &self,
        state: &ClusterState,
        name: &TableName,
        tables: &[&Arc<Table>],
        mode: LockMode,
    ) -> Result<()> {
        if state.view(name).is_none() {
            existing(state, name)?;
        }
        let (needed, others): (_, &[Privilege]) = match mode {
            LockMode::AccessShare => (Privilege::Select, &[]),
            LockMode::RowExclusive => (Privilege::Update, &[Privilege::Insert, Privilege::Delete]),
            _ => (Privilege::Update, &[Privilege::Delete]),
        };
        let access = self.access(state)?;
        // A view locks the tables that it reads.
        let inner = tables.iter().map(|table| &table.name).filter(|_| mode != LockMode::AccessShare);
        for name in inner.chain([name]) {
            if !others.iter().any(|other| access.holds(*other, name)) {
                access.require(needed, name)?;
            }
        }
        Ok(())
    }

    /// The tables that other sessions have locked against a mode, or wait to. No transaction queues for a table that it has
    /// changed, since the waiter may not know of that.
    fn locked_by_others(&self, state: &ClusterState, mode: LockMode) -> BTreeSet<TableId> {
        let is_own = |session| self.lock_owner().is_some_and(|own| owner(&own) == session);
        let others = state.locks().on_tables(mode).filter(|(_, lock)| !is_own(lock.request.session));
        let has_changed = |table: TableId| self.transaction().is_some_and(|own| own.has_changed(table));
        others.filter(|(table, lock)| lock.is_granted() || !has_changed(*table)).map(|(table, _)| table).collect()
    }

    fn is_locked(&self, state: &ClusterState, table: TableId, mode: LockMode) -> bool {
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
            for need in Self::needs_of(&statement, state)? {
                let Some((name, mode)) = implied(&need, sql.verb(), strongest) else { continue };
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
