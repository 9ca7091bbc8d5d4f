//! The working columns of a transaction. They stay until it ends, also after a rollback to a savepoint.
use std::sync::Arc;

use ancho_common::{
    error::{Error, Result},
    ids::{TableId, WriteId},
    partition::Partitioner,
};
use ancho_control::state::{Table, definitions::Step, drafts::Extension};
use futures::FutureExt;

use super::{Inner, Transaction, Transactions};
use crate::working_columns::{self, Filling};

/// Those of one table.
#[derive(Debug)]
pub(super) struct Extended {
    columns: Vec<Filling>,
    entries: u64,
    write_id: WriteId,
}

fn names(columns: &[Filling]) -> Vec<String> {
    columns.iter().map(|column| column.name.clone()).collect()
}

impl Inner {
    pub(super) fn extension_steps(&self) -> Vec<Step> {
        let step = |(table, extended): (&TableId, &Extended)| {
            let Extended { entries, write_id, .. } = *extended;
            Step::Extended(Extension { table: *table, columns: names(&extended.columns), entries, write_id })
        };
        self.extended.iter().map(step).collect()
    }
}

impl Transaction {
    /// Whether a table can get working columns: it is committed, and no staged row has its present columns.
    pub(crate) fn may_extend(&self, table: TableId) -> bool {
        let inner = self.inner.lock();
        inner.snapshot.as_ref().is_some_and(|(snapshot, _)| snapshot.tables.contains_key(&table))
            && inner.own.iter().all(|write| write.target.table_id != table)
    }

    fn extend(&self, now: &Arc<Table>, partitioner: &Partitioner, columns: Vec<Filling>) -> Result<()> {
        let mut inner = self.inner.lock();
        let (snapshot, _) = inner.snapshot.as_mut().ok_or_else(|| Error::internal("DDL before the snapshot"))?;
        let is_read = self.reads.has(now.id) || self.premises.has(now.id);
        let may_follow = |old: &Arc<Table>| {
            (&old.name, old.schema_version + 1) == (&now.name, now.schema_version)
                && (!is_read || old.version + 1 == now.version)
        };
        if !snapshot.tables.get(&now.id).is_some_and(may_follow) {
            return Err(Error::conflict(format!(
                "could not serialize access to table {}: it was changed after the transaction began; run the \
                 transaction again",
                now.name
            )));
        }
        self.reads.follow_added_columns(now, partitioner)?;
        self.premises.follow_added_columns(now, partitioner)?;
        Arc::make_mut(snapshot).tables.insert(now.id, Arc::clone(now));
        let new = || Extended { columns: Vec::new(), entries: 0, write_id: WriteId::new() };
        let extended = inner.extended.entry(now.id).or_insert_with(new);
        extended.columns.extend(columns);
        extended.entries += 1;
        inner.redefined = None;
        Ok(())
    }
}

impl Transactions {
    /// Moves the snapshot of one table on to `now`, to which the transaction has added `columns` with one entry.
    ///
    /// # Errors
    /// `Conflict` if the table was altered otherwise, or written to after the transaction read it. The columns are removed.
    pub(crate) async fn extend(
        &self,
        transaction: &Transaction,
        now: &Arc<Table>,
        columns: Vec<Filling>,
    ) -> Result<()> {
        let names = names(&columns);
        let extended = self.writer.partitioners.of(now).and_then(|layout| transaction.extend(now, &layout, columns));
        if extended.is_err() {
            self.remove_columns(now.id, &names).await;
        }
        extended
    }

    /// Removes the working columns of a transaction that was not committed.
    pub(super) async fn remove_extensions(&self, transaction: &Transaction) {
        let extended = std::mem::take(&mut transaction.inner.lock().extended);
        for (table, extended) in extended {
            self.remove_columns(table, &names(&extended.columns)).await;
        }
    }

    /// If this fails, the leader removes them.
    async fn remove_columns(&self, table: TableId, names: &[String]) {
        if let Err(error) = working_columns::remove(&self.writer.node, table, names).boxed().await {
            tracing::debug!(%error, "the working columns of a transaction could not be removed");
        }
    }
}
