//! DDL as a part of a transaction: it is deferred to the commit, or concerns a table that nobody else sees yet.
use std::sync::Arc;

use ancho_control::{
    raft::submit::propose,
    state::{Command, Constraint, NewTable, ObjectChange, Table, TableName, definitions::Step},
};
use ancho_core::{
    alter::ColumnChange,
    error::{Error, Result},
    ids::TableId,
};
use ancho_frontend::caller::Caller;
use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;

use crate::{
    context::StatementContext,
    retry::until_alone,
    write::{
        load::{Begun, TableLoad, created},
        transaction::{LostRun, Transaction, not_undoable},
    },
};

impl StatementContext {
    /// Runs several steps in the current transaction, or else in one of their own.
    pub(super) fn atomically<'a>(
        &'a self,
        caller: &'a Caller,
        work: impl Fn(Self) -> BoxFuture<'a, Result<u64>> + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<u64>> {
        if self.transaction().is_some() {
            return work(self.clone());
        }
        self.in_own_transaction(caller, Box::new(work))
    }

    // Not generic: under a bound that names a lifetime, proving this future `Send` takes the compiler half a minute.
    fn in_own_transaction<'a>(
        &'a self,
        caller: &'a Caller,
        work: Box<dyn Fn(Self) -> BoxFuture<'a, Result<u64>> + Send + Sync + 'a>,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let (work, lost) = (&work, &Mutex::<LostRun>::default());
            let alone =
                || self.transactions.run_alone(caller, lost, move |transaction| work(self.inside(&transaction)));
            until_alone(self.partition_wait(), alone).await
        })
    }

    pub(super) async fn defer(&self, step: Step) -> Result<()> {
        let transaction = self.transaction().ok_or_else(|| Error::internal("DDL is deferred outside a transaction"))?;
        // A transaction takes its snapshot at its first step.
        self.state().await?;
        transaction.defer(&self.node().state(), step)
    }

    /// Fails if a row that the transaction sees violates a constraint. Its commit fails if a concurrent write might.
    pub(crate) fn verify_seen<'a>(
        &'a self,
        table: &'a Table,
        name: &'a str,
        constraint: &'a Constraint,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.attempts(move |state, _| async move {
            let transaction =
                self.transaction().ok_or_else(|| Error::internal("a constraint is verified outside a transaction"))?;
            let (table, staged) = (Arc::new(table.clone()), transaction.staged());
            let writer = Box::new(self.writer().seeing(state, Arc::clone(transaction.premises())));
            let verifying = writer.verify(&table, &staged, name, constraint, None, self.workload()).boxed();
            Ok(self.caller().unless_gone(verifying).await?)
        }))
    }

    /// Makes a command a part of the transaction. Returns it if it is to be proposed now.
    pub(crate) fn define_within<'a>(
        &'a self,
        transaction: &'a Transaction,
        command: Command,
        owned: Option<(String, TableName)>,
    ) -> BoxFuture<'a, Result<Option<Command>>> {
        Box::pin(async move {
            match &command {
                Command::CreateTable(table) => {
                    if self.kept_for(table).await?.is_none() {
                        let pending = self.pending(transaction, NewTable::clone(table)).await?;
                        let (id, _) = created(&propose(self.node(), Command::CreateTable(Box::new(pending))).await?)?;
                        self.name_pending(id, table.name.clone(), table.or_replace).await?;
                    }
                    return Ok(None);
                }
                Command::DropTable { .. } | Command::RenameTable { .. } | Command::ChangeObjects(_) => {}
                _ if may_run_at_once(transaction, &command) => return Ok(Some(command)),
                _ => {
                    let (table, _) = command.alteration().ok_or_else(|| not_undoable("this change of a table"))?;
                    return self.defer(Step::Alter { table, command: Box::new(command) }).await.map(|()| None);
                }
            }
            let command = match owned {
                Some((user, name)) => Command::Owned { user, name, command: Box::new(command) },
                None => command,
            };
            self.defer(Step::Apply(Box::new(command))).await.map(|()| None)
        })
    }

    /// Begins the load of a table that stays hidden until [`Self::name_pending`].
    pub(crate) async fn begin_pending(&self, transaction: &Transaction, table: NewTable) -> Result<Begun> {
        if let Some(kept) = self.kept_for(&table).await? {
            return Ok(Begun::Exists(kept));
        }
        TableLoad::begin(self.node(), self.pending(transaction, table).await?, self.load_renewal()).await
    }

    /// Shows a new table to its transaction. Outside one, it has its name already.
    pub(super) async fn name_pending(&self, table: TableId, name: TableName, or_replace: bool) -> Result<()> {
        if self.transaction().is_none() {
            return Ok(());
        }
        let owner = self.owner_of(&name)?;
        self.defer(Step::Create { table, name, or_replace, owner }).boxed().await
    }

    /// Checks that a table can be created, and returns the one that `IF NOT EXISTS` keeps instead.
    async fn kept_for(&self, table: &NewTable) -> Result<Option<TableId>> {
        let state = self.state().await?;
        // The session's temporary schema may be newer than the snapshot.
        if table.name.is_temporary() && !state.has_schema(&table.name.schema) {
            return Ok(None);
        }
        let (id, is_new) = created(&state.try_create(table)?)?;
        Ok((!is_new).then_some(id))
    }

    /// The same table in the transaction's hidden schema, which this creates.
    async fn pending(&self, transaction: &Transaction, mut table: NewTable) -> Result<NewTable> {
        let (schema, ended) = transaction.pending_schema(table.name.is_temporary());
        self.temporary.keep_until(schema.clone(), ended);
        if !self.node().state().has_schema(&schema) {
            let create = ObjectChange::CreateTemporarySchema { name: schema.clone(), scheduler: self.node().node_id() };
            propose(self.node(), Command::ChangeObjects(Box::new(create))).boxed().await?;
        }
        table.name.schema = schema;
        Ok(table)
    }
}

/// Whether a command alters a new table in a way that the transaction's writes and steps do not depend on. Then the table
/// needs no copy before the next write.
fn may_run_at_once(transaction: &Transaction, command: &Command) -> bool {
    let Some((table, column)) = command.alteration() else { return false };
    // Grants, policies and views name columns too, and find the table only by the name that a step gives it.
    let is_safe = |part: ColumnChange| {
        matches!(part, ColumnChange::Add { .. } | ColumnChange::Widen { .. } | ColumnChange::Redeclare { .. })
    };
    transaction.may_alter(table) && column.into_iter().flat_map(ColumnChange::parts).all(is_safe)
}
