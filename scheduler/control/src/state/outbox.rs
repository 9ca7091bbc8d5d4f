//! The outbox of a dataset with write-back: an internal table with the keys that were written and that the source has not
//! confirmed yet. It is committed with the rows, and nothing replaces or drops a dataset while it has entries.
use std::{slice, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    ids::TableId,
    spec::Writes,
};
use serde::{Deserialize, Serialize};

use super::{
    apply::Applied,
    cluster::{ClusterState, Table, TableName},
    command::{Command, NewTable, Outcome, TransactionPart},
};

/// An outbox is named by the ID of its dataset's table.
pub(super) const OUTBOX_SCHEMA: &str = "__ancho_outbox";

/// What keeps pending writes from their source. The leader stores it as the position of the outbox.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryReport {
    /// Why nothing is delivered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// How many keys the source rejects.
    #[serde(default)]
    pub rejected_keys: u64,
    /// Some of them, each with its error.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rejected: Vec<(String, String)>,
}

impl TableName {
    /// Of the outbox of a table.
    #[must_use]
    pub fn outbox_of(table: TableId) -> Self {
        Self { schema: OUTBOX_SCHEMA.into(), table: table.0.to_string() }
    }

    /// The table whose outbox has this name.
    #[must_use]
    pub fn outbox_owner(&self) -> Option<TableId> {
        if self.schema == OUTBOX_SCHEMA { self.table.parse().ok().map(TableId) } else { None }
    }
}

impl Table {
    /// Where the writes of statements go.
    #[must_use]
    pub fn writes(&self) -> Writes {
        self.dataset.as_ref().map_or(Writes::Default, |dataset| Writes::of_definition(&dataset.definition))
    }

    /// The error for a write to a dataset with `access: read`.
    #[must_use]
    pub fn access_denied(&self) -> Error {
        if self.dataset.as_ref().is_some_and(|dataset| dataset.from == "view") || self.is_materialized_view() {
            let text =
                format!("{} is a materialized view and is read-only; change the tables that it reads", self.name);
            return Error::unsupported(text).with(ancho_core::error::Condition::WrongObjectType);
        }
        Error::unsupported(format!(
            "dataset {} has `access: read` and is read-only; to write to it, remove that key and set `write_mode: acceleration`, or \
             `access: read_write` for PostgreSQL",
            self.name
        ))
    }
}

impl ClusterState {
    /// The outbox of a table, if it has one yet.
    #[must_use]
    pub fn outbox(&self, table: TableId) -> Option<&Arc<Table>> {
        self.tables.values().find(|other| other.name.outbox_owner() == Some(table))
    }

    /// How many row changes of a table its source has not confirmed.
    #[must_use]
    pub fn pending_writes(&self, table: TableId) -> u64 {
        self.outbox(table).map_or(0, |outbox| outbox.rows())
    }

    /// What keeps the pending writes of a table from its source.
    #[must_use]
    pub fn delivery_report(&self, table: TableId) -> DeliveryReport {
        let stored = self.outbox(table).filter(|outbox| outbox.rows() > 0).and_then(|outbox| self.position(outbox.id));
        stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Checks that a table can be given up without losing a write. `what` says what would be done to it.
    ///
    /// # Errors
    /// `Invalid`, with the remedies.
    pub fn check_delivered(&self, table: TableId, what: &str) -> Result<()> {
        let pending = self.pending_writes(table);
        let Some(name) = self.tables.get(&table).map(|table| &table.name).filter(|_| pending > 0) else {
            return Ok(());
        };
        Err(Error::invalid(format!(
            "dataset {name} cannot be {what} while it has pending writes ({pending}) that its source has not confirmed; \
             wait until system.write_back shows none, or give them up with DISCARD PENDING WRITES OF {name}"
        )))
    }

    /// Checks that a new table loses no pending write, replaces no read-only dataset, and is no orphaned outbox.
    pub(super) fn check_creation(&self, new: &NewTable) -> Result<()> {
        if let Some(owner) = new.name.outbox_owner()
            && self.tables.get(&owner).is_none_or(|table| table.writes() != Writes::Back)
        {
            return Err(Error::conflict("the dataset was changed or replaced meanwhile; nothing was written"));
        }
        let Some(former) = self.table(&new.name).filter(|_| new.or_replace) else { return Ok(()) };
        if new.dataset.is_none() && former.writes() == Writes::Refused {
            return Err(former.access_denied());
        }
        self.check_delivered(former.id, "reloaded or replaced")
    }

    /// Prepares a dataset for a new definition, so that nothing that is under way commits by the rules of the old one.
    pub(super) fn change_write_mode(&mut self, table: TableId, definition: Option<&str>) -> Result<()> {
        let Some(writes) = definition.map(Writes::of_definition) else { return Ok(()) };
        if writes != Writes::Back {
            self.check_delivered(table, "taken out of `write_mode: write_back`")?;
            self.remove_outbox(table);
        } else if self.existing_table(table)?.writes() != Writes::Back
            && let Some(position) = self.positions.get_mut(&table)
        {
            // The same JSON in another text, which fails the compare-and-swap of a commit of changes.
            position.push(' ');
        }
        Ok(())
    }

    pub(super) fn remove_outbox(&mut self, table: TableId) {
        if let Some(outbox) = self.outbox(table).map(|outbox| outbox.id) {
            self.remove_table(outbox);
        }
    }

    /// Without a position the table is copied again, which takes the discarded rows out of it.
    pub(super) fn discard_pending(&mut self, table: TableId) -> Applied {
        self.existing_table(table)?;
        if self.pending_writes(table) > 0 {
            self.positions.remove(&table);
        }
        self.remove_outbox(table);
        Ok(Outcome::Done)
    }

    /// Applies a commit and adds the entries for its rows, both or neither.
    pub(super) fn commit_with_outbox(&mut self, command: Command, parts: Vec<TransactionPart>, now_ms: u64) -> Applied {
        let write = match &command {
            Command::CommitGroup { command, .. } => command.as_ref(),
            other => other,
        };
        // A commit that is sent again has added its entries already, and must get its first answer.
        let is_repeated = self.is_repeated_commit(write)?;
        for part in parts.iter().filter(|_| !is_repeated) {
            let gone = || Error::conflict("the write-back of a dataset ended meanwhile; nothing was written");
            let outbox = self.tables.get(&part.table).ok_or_else(gone)?;
            self.check_takes_entries(outbox.name.outbox_owner().ok_or_else(gone)?)?;
            self.aborted.check(part.write_id)?;
            self.check_part(outbox, &part.staged)?;
            if self.is_closing(part.staged.partition) {
                return Ok(Outcome::Closing { partitions: vec![part.staged.partition] });
            }
        }
        let mut committed = match self.execute(command, now_ms)? {
            Outcome::Committed { parts } => parts,
            other => return Ok(other),
        };
        for TransactionPart { table, write_id, staged, .. } in parts {
            if is_repeated {
                let outbox = self.tables.get(&table);
                let before =
                    outbox.and_then(|outbox| self.committed_before(outbox, write_id, slice::from_ref(&staged)));
                committed.extend(before.unwrap_or_default());
            } else if let Some(outbox) = self.tables.get_mut(&table).map(Arc::make_mut) {
                let made = outbox.commit(std::iter::once((write_id, staged)), false, now_ms);
                self.log_commit(table, now_ms, made.iter().map(|part| part.partition));
                committed.extend(made);
            }
        }
        Ok(Outcome::Committed { parts: committed })
    }

    /// Checks that a table is not about to be replaced by a copy, which would lack a write that commits now.
    ///
    /// # Errors
    /// `Unavailable`.
    pub fn check_takes_entries(&self, id: TableId) -> Result<()> {
        let table = self.existing_table(id)?;
        self.check_owns_source(&table.name.table)?;
        let is_copied = self.tables.values().any(|other| other.load.is_some_and(|load| load.replaces == Some(id)));
        if is_copied || self.position(id).is_none() {
            return Err(Error::unavailable(format!(
                "dataset {} takes no writes until it is copied from its source again; try again",
                table.name
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::{error::ErrorKind, ids::WriteId, spec::ClusterSpec};

    use super::*;
    use crate::state::{
        Dataset, PositionUpdate,
        testing::{Cluster, new_table, write},
    };

    fn definition(keys: &str, write_mode: &str) -> String {
        let yaml = format!(
            "datasets: [{{name: t, from: 'postgres:t', params: {{pg_host: db, pg_db: shop, pg_user: me}}, {keys} \
             acceleration: {{refresh_mode: changes, write_mode: {write_mode}}}}}]"
        );
        ClusterSpec::parse(&yaml).unwrap().datasets[0].definition()
    }

    /// A dataset with write-back, and its outbox.
    fn cluster() -> (Cluster, TableId, TableId) {
        let mut cluster = Cluster::with_executors(&["a"]);
        let dataset = Dataset {
            definition: definition("replication: {enabled: true},", "write_back"),
            from: "postgres:t".into(),
            refresh_mode: "changes".into(),
            refreshed_at_ms: Some(1),
            loaded_version: 0,
            served: None,
            position: None,
        };
        let table = cluster.create(NewTable { dataset: Some(dataset), ..new_table("t", 2, &["a"]) });
        let outbox = cluster.create(NewTable { name: TableName::outbox_of(table), ..new_table("o", 1, &["a"]) });
        cluster.load_all();
        cluster
            .ok(Command::SetPositions { positions: vec![PositionUpdate { table, expected: None, token: "1".into() }] });
        (cluster, table, outbox)
    }

    fn written(cluster: &Cluster, table: TableId, outbox: TableId) -> Command {
        let staged = cluster.part(outbox, 0, 3);
        Command::WithOutbox {
            command: Box::new(write(table, WriteId::new(), vec![cluster.part(table, 1, 3)])),
            parts: vec![TransactionPart { table: outbox, write_id: WriteId::new(), staged, schema_version: 0 }],
        }
    }

    fn refusal(cluster: &mut Cluster, command: Command) -> ErrorKind {
        cluster.0.execute(command, 1).unwrap_err().kind
    }

    #[test]
    fn entries_commit_once_with_their_rows_and_protect_the_table_until_they_are_discarded() {
        let (mut cluster, table, outbox) = cluster();
        let commit = written(&cluster, table, outbox);
        assert_eq!(cluster.ok(commit.clone()), cluster.ok(commit));
        assert_eq!((cluster.0.tables[&table].rows(), cluster.0.pending_writes(table)), (3, 3));

        let drop = Command::DropTable { name: TableName::public("t"), if_exists: false };
        let replace = NewTable { or_replace: true, loading: true, ..new_table("t", 1, &["a"]) };
        let definition = Some(definition("", "write_through"));
        let params = cluster.0.tables[&table].params.clone();
        let disable = Command::SetParams { table, schema_version: 0, params, definition };
        for command in [drop.clone(), Command::CreateTable(Box::new(replace)), disable] {
            assert_eq!(refusal(&mut cluster, command), ErrorKind::Invalid);
        }
        let late = written(&cluster, table, outbox);
        cluster.ok(Command::DiscardPending { table });
        assert_eq!(cluster.0.position(table), None);
        assert_eq!(refusal(&mut cluster, late), ErrorKind::Conflict);
        cluster.ok(drop);
        assert!(cluster.0.tables.is_empty());
    }

    #[test]
    fn the_copy_that_follows_a_discard_does_not_bring_a_dropped_dataset_back() {
        let (mut cluster, table, _) = cluster();
        cluster.0.cluster_version = ancho_core::release::ClusterVersion::V2;
        cluster.ok(Command::DiscardPending { table });
        let dataset = cluster.0.tables[&table].dataset.clone();
        cluster.create(NewTable { or_replace: true, loading: true, dataset, ..new_table("t", 1, &["a"]) });
        cluster.ok(Command::DropTable { name: TableName::public("t"), if_exists: false });
        assert!(cluster.0.tables.is_empty());
    }

    #[test]
    fn a_table_that_is_being_replaced_takes_no_write() {
        let (mut cluster, table, outbox) = cluster();
        let commit = written(&cluster, table, outbox);
        cluster.create(NewTable { or_replace: true, loading: true, ..new_table("t", 1, &["a"]) });
        assert_eq!(refusal(&mut cluster, commit), ErrorKind::Unavailable);
        assert_eq!((cluster.0.tables[&table].rows(), cluster.0.pending_writes(table)), (0, 0));
    }
}
