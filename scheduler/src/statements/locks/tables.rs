//! `LOCK TABLE`.
//!
//! It first has every scheduler take the locks that its open writes imply. A write that this misses waits at its commit.
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use ancho_control::state::{
    ClusterState, Privilege, Table, TableName,
    locks::{LockMode, LockTarget},
    lookup::existing,
};
use ancho_core::{
    error::{Condition, Error, Result},
    ids::TableId,
    node_calls::{NodeCalls, decode, encode},
    sql_text::Text,
};
use ancho_planner::catalog::{names::Names, object_name};
use ancho_sql::parse::statement::{expect, simple, table, takes};
use datafusion::logical_expr::sqlparser::{ast::ObjectName, parser::Parser, tokenizer::Token};
use futures::{FutureExt, StreamExt, future::join};

use super::{Scope, Taken, implied::tables_of};
use crate::{context::StatementContext, locks::Locks, write::transaction::Transactions};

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

impl StatementContext {
    pub(crate) async fn lock_tables(&self, statement: &LockTables) -> Result<u64> {
        let Some(transaction) = self.transaction() else {
            return Err(Error::invalid("LOCK TABLE needs a transaction").with(Condition::NoTransaction));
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
                if mode.conflicts_with(LockMode::RowExclusive) {
                    self.list_writes(id).boxed().await?;
                }
                let taken = self.take_lock((LockTarget::Table(id), *mode), Scope::Transaction, *waits).await?;
                if taken == Taken::Not {
                    let text = format!("table {name} is locked by another session");
                    return Err(Error::conflict(text).with(Condition::LockNotAvailable));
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

    /// Keeps other refreshes of a materialized view from committing before this transaction, which would lose to them.
    /// Queries go on. Without a session there are no locks.
    pub(crate) async fn lock_for_refresh(&self, name: &TableName) -> Result<()> {
        let Some(transaction) = self.transaction().filter(|_| self.lock_owner().is_some()) else { return Ok(()) };
        let mut locked = None;
        // The former holder may have replaced the view's table.
        while let Some(id) =
            self.state_for_locks().await?.table(name).map(|view| view.id).filter(|id| locked != Some(*id))
        {
            if self.take_lock((LockTarget::Table(id), LockMode::Exclusive), Scope::Transaction, true).await?
                == Taken::Now
            {
                transaction.note_lock(false);
            }
            locked = Some(id);
        }
        Ok(())
    }

    /// Has the open transactions of all schedulers take the locks that their changes of a table imply.
    async fn list_writes(&self, table: TableId) -> Result<()> {
        let others = self.peers().call_others(LIST_WRITES_CALL, &encode(&table)?, LIST_WRITES_WAIT);
        join(self.transactions.list_writes(&self.locks, table), others.count()).await;
        Ok(())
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
            LockMode::RowExclusive => (Privilege::Update, &[Privilege::Insert, Privilege::Delete, Privilege::Truncate]),
            _ => (Privilege::Update, &[Privilege::Delete, Privilege::Truncate]),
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
}
