//! Commands about tables and their partitions: creation, removal, new keys, new owners.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::{
    error::{Condition, Error},
    ids::{ExecutorId, PartitionId, TableId},
    partition::{PartitionKey, PartitionSpec, Partitioner},
    spec::SNAPSHOT_MODE,
    storable::{is_key_type, is_time_type},
    table_options::{ON_CONFLICT, TIME_COLUMN},
};

use super::{
    apply::Applied,
    cluster::{Awaited, ClusterState, Load, Partition, Table, TableName},
    command::{AssignedPartition, NewPartition, NewTable, Outcome, Placement},
    layout::{check_layout, check_option_column},
    numbered::LastChanges,
    partitions::Partitions,
    schemas::{check_move, check_temporary_options},
    statistics::empty_columns,
    writes::merged_columns,
};

/// Longest name of a schema or table, bytes of UTF-8: it becomes part of object-store paths.
pub const MAX_NAME_BYTES: usize = 200;

/// Schemas whose tables are computed, not stored.
const RESERVED_SCHEMAS: [&str; 2] = ["information_schema", "system"];

impl NewTable {
    /// Checks the declaration as a whole, partition expressions included. To be called before the table is proposed:
    /// reading an expression takes the query engine, whose releases may differ between schedulers, so that applying
    /// the command repeats only the checks that need none.
    ///
    /// # Errors
    /// Says which part of the declaration is wrong and what to write instead.
    pub fn validate(&self) -> Result<Partitioner, Error> {
        self.check()?;
        let partitioner = Partitioner::try_new(self.schema.0.clone(), &self.partition_spec)
            .map_err(|e| e.context(&format!("table {}", self.name)))?;
        self.check_key_settings()?;
        check_layout(&self.name, &self.schema.0, &self.params)?;
        if !self.primary_key.is_empty() {
            for column in partitioner.source_columns() {
                if !self.primary_key.contains(&column) {
                    return Err(Error::invalid(format!(
                        "table {}: the primary key must contain column {column:?}, because the table is partitioned by \
                         it; otherwise rows of one key could live in several partitions",
                        self.name
                    )));
                }
            }
        }
        Ok(partitioner)
    }

    /// The engine can tell the key's values apart, and the settings that speak of a key have one.
    fn check_key_settings(&self) -> Result<(), Error> {
        for column in &self.primary_key {
            if let Ok(field) = self.schema.0.field_with_name(column)
                && !is_key_type(field.data_type())
            {
                return Err(Error::invalid(format!(
                    "table {}: primary key column {column:?} has type {}; a key may have booleans, integers, decimals, \
                     texts, binaries, dates, times and timestamps",
                    self.name,
                    field.data_type()
                )));
            }
        }
        if self.primary_key.is_empty() {
            let of_keys = [
                ("cayenne_deletion_mode", "key"),
                ("cayenne_pk_conflict_detection", "none"),
                ("pk_conflict_detection", "none"),
            ];
            let odd = of_keys.iter().find(|(name, value)| self.params.get(*name).is_some_and(|given| given == value));
            if let Some((name, value)) = odd {
                return Err(Error::invalid(format!("table {}: {name} = {value} needs a PRIMARY KEY", self.name)));
            }
            if let Some(name) =
                [TIME_COLUMN, ON_CONFLICT, "cayenne_pk_keyset_cache_mb"].iter().find(|n| self.params.contains_key(**n))
            {
                return Err(Error::invalid(format!("table {}: {name} needs a PRIMARY KEY", self.name)));
            }
        }
        match self.params.get(TIME_COLUMN) {
            None => Ok(()),
            Some(column) => {
                let instead = "use a timestamp, a date or an integer";
                check_option_column(&self.name, &self.schema.0, (TIME_COLUMN, column), is_time_type, instead)
            }
        }
    }

    /// The checks that depend on nothing but the declaration's own text.
    fn check(&self) -> Result<(), Error> {
        let invalid = |text: String| Err(Error::invalid(format!("table {}: {text}", self.name)));
        check_name(&self.name)?;
        check_temporary_options(&self.name, &self.params)?;
        if self.if_not_exists && self.or_replace {
            return invalid("IF NOT EXISTS and OR REPLACE exclude each other; write one of them".into());
        }
        let fields = self.schema.0.fields();
        if fields.is_empty() {
            return invalid("it has no column; declare at least one".into());
        }
        let mut names = BTreeSet::new();
        for field in fields {
            if field.name().is_empty() {
                return invalid("a column has an empty name; name it".into());
            }
            if !names.insert(field.name().as_str()) {
                return invalid(format!("column {:?} is declared twice; rename one", field.name()))
                    .map_err(|e| e.with(Condition::DuplicateColumn));
            }
        }
        let mut key_columns = BTreeSet::new();
        for column in &self.primary_key {
            if !names.contains(column.as_str()) {
                return invalid(format!("primary key column {column:?} does not exist; declare it or correct the key"))
                    .map_err(|e| e.with(Condition::UnknownColumn));
            }
            if !key_columns.insert(column) {
                return invalid(format!("the primary key names column {column:?} twice; name it once"));
            }
        }
        let mut keys = BTreeSet::new();
        for partition in &self.partitions {
            check_key(&self.name, &self.partition_spec, &partition.key)?;
            if !keys.insert(&partition.key) {
                return invalid(format!("partition {} is given twice", partition.key));
            }
        }
        Ok(())
    }
}

pub(super) fn check_name(name: &TableName) -> Result<(), Error> {
    for (what, text) in [("schema", &name.schema), ("table", &name.table)] {
        if text.is_empty() {
            return Err(Error::invalid(format!("the {what} name is empty; give a name")));
        }
        if text.len() > MAX_NAME_BYTES {
            let bytes = text.len();
            let start: String = text.chars().take(40).collect();
            return Err(Error::invalid(format!(
                "the {what} name {start:?}… has {bytes} bytes; at most {MAX_NAME_BYTES} are allowed"
            )));
        }
        if text.chars().any(char::is_control) {
            return Err(Error::invalid(format!("the {what} name {text:?} has a control character; leave it out")));
        }
    }
    if RESERVED_SCHEMAS.contains(&name.schema.as_str()) {
        return Err(Error::invalid(format!("schema {} is reserved; choose another one for {name}", name.schema)));
    }
    Ok(())
}

fn check_key(table: &TableName, spec: &PartitionSpec, key: &PartitionKey) -> Result<(), Error> {
    if spec.allows(key) {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "table {table}: the key of partition {key} has {} values, the table has {} partition expressions",
        key.0.len(),
        spec.expressions.len()
    )))
}

impl ClusterState {
    /// The partition of this id and its table.
    pub fn find_partition(&self, id: PartitionId) -> Option<(&Arc<Table>, &Partition)> {
        self.tables.values().find_map(|table| table.partitions.get(&id).map(|partition| (table, partition)))
    }

    pub(super) fn existing_table(&self, id: TableId) -> Result<&Arc<Table>, Error> {
        self.tables
            .get(&id)
            .filter(|table| !table.is_dropped())
            .ok_or_else(|| Error::not_found(format!("table with id {id} does not exist; it was dropped or replaced")))
    }

    /// Declares a dataset whose table is not made yet.
    pub(super) fn await_dataset(&mut self, name: TableName, dataset: Awaited) -> Applied {
        check_name(&name)?;
        let Some(key) = self.dataset_key(&name) else {
            return Err(Error::invalid(format!("dataset {name}: datasets are tables of the schema public")));
        };
        if self.table(&name).is_some() {
            return Err(Error::already_exists(format!("table {name} exists; drop it first, or choose another name"))
                .naming(&name));
        }
        self.check_table_name(&name)?;
        self.awaited.insert(key, dataset);
        Ok(Outcome::Done)
    }

    /// The dataset of this name, if it waits for what it mirrors.
    pub fn awaited(&self, name: &TableName) -> Option<&Awaited> {
        if self.awaited.is_empty() {
            return None;
        }
        self.awaited.get(&self.dataset_key(name)?).filter(|_| self.table(name).is_none())
    }

    /// A table of this name would be taken for a dataset that is awaited.
    fn check_not_awaited(&self, name: &TableName) -> Result<(), Error> {
        match self.awaited(name) {
            None => Ok(()),
            Some(dataset) if dataset.is_remote() => Err(Error::already_exists(format!(
                "dataset {name} is declared, and waits for its source {}; DROP TABLE {name} ends that",
                dataset.from
            ))),
            Some(dataset) => Err(Error::already_exists(format!(
                "dataset {name} is declared, and waits for the first snapshot in {}; DROP TABLE {name} ends that",
                dataset.from
            ))),
        }
    }

    pub(super) fn create_table(&mut self, new: NewTable) -> Applied {
        new.check()?;
        self.check_table_name(&new.name)?;
        self.check_creation(&new)?;
        self.check_catalog_may_create(&new)?;
        let connects = new.dataset.is_some() && self.awaited(&new.name).is_some_and(Awaited::is_remote);
        if !connects && new.dataset.as_ref().is_none_or(|dataset| dataset.refresh_mode != SNAPSHOT_MODE) {
            self.check_not_awaited(&new.name)?;
        }
        self.journal_location(&new.params).map_err(|e| e.context(&format!("table {}", new.name)))?;
        let mut replaces = None;
        if let Some(existing) = self.table(&new.name) {
            let id = existing.id;
            if new.if_not_exists {
                return Ok(Outcome::Table { id, created: false });
            }
            if !new.or_replace {
                return Err(Error::already_exists(format!(
                    "table {} exists; drop it first, or write CREATE OR REPLACE TABLE or IF NOT EXISTS",
                    new.name
                ))
                .naming(&new.name));
            }
            // A copy takes over the keys of its original.
            if let Some(link) = self.links_to(id).find(|link| link.child.id != id)
                && !new.params.contains_key(super::swap::COPY_OF)
            {
                return Err(
                    link.depends_on(&format!("table {}", new.name), "drop the key first, or use INSERT OVERWRITE")
                );
            }
            if new.loading {
                replaces = Some(id);
            } else {
                self.retire_table(id);
            }
        }
        if connects && !new.loading {
            self.awaited.remove(&new.name.to_string());
        }
        if new.dataset.is_none()
            && !new.loading
            && let Some(key) = self.dataset_key(&new.name)
        {
            self.refreshes.forget(&key);
        }
        self.next_table += 1;
        let id = TableId(self.next_table);
        let columns = empty_columns(&new.schema.0);
        let mut table = Table {
            id,
            name: new.name,
            schema: new.schema,
            partition_spec: new.partition_spec,
            primary_key: new.primary_key,
            params: new.params,
            dataset: new.dataset,
            load: new.loading.then_some(Load { renewals: 0, replaces }),
            version: 0,
            schema_version: 0,
            params_version: 0,
            alterations: Vec::new(),
            partitions: Partitions::new(),
            columns,
        };
        self.begin_sequences(&table);
        for partition in new.partitions {
            self.add_partition(&mut table, partition);
        }
        self.tables.insert(id, Arc::new(table));
        Ok(Outcome::Table { id, created: true })
    }

    pub(super) fn drop_table(&mut self, name: &TableName, if_exists: bool) -> Applied {
        self.check_no_view(name)?;
        if let Some(table) = self.table(name) {
            self.check_delivered(name.outbox_owner().unwrap_or(table.id), "dropped")?;
        }
        let awaited = self.awaited(name).is_some();
        self.forget_dataset(name);
        match self.table(name).map(|t| t.id) {
            Some(id) => {
                self.retire_table(id);
                self.abandon_copies(id);
                Ok(Outcome::Dropped { existed: true })
            }
            None if awaited => Ok(Outcome::Dropped { existed: true }),
            None if if_exists => Ok(Outcome::Dropped { existed: false }),
            None => Err(Error::unknown_table(&name)),
        }
    }

    pub(super) fn rename_table(&mut self, name: &TableName, to: TableName, if_exists: bool) -> Applied {
        self.check_no_view(name)?;
        let Some(table) = self.table(name) else {
            return if if_exists { Ok(Outcome::Done) } else { Err(Error::unknown_table(&name)) };
        };
        let id = table.id;
        check_name(&to)?;
        let is_view = table.is_materialized_view();
        if is_view {
            to.check_for_materialized_view()?;
        } else if table.dataset.is_some() {
            return Err(Error::unsupported(format!(
                "table {name} is a dataset, which is named by its spec; apply the spec with the new name and drop {name}"
            )));
        }
        if table.load.is_some() {
            return Err(Error::unavailable(format!("table {name} is still being loaded; try again when it is")));
        }
        if self.table(&to).is_some() {
            return Err(
                Error::already_exists(format!("table {to} exists; drop it first, or choose another name")).naming(&to)
            );
        }
        self.check_not_awaited(&to)?;
        check_move(name, &to)?;
        self.check_table_name(&to)?;
        self.rename_grants(name, &to);
        if is_view {
            self.forget_dataset(name);
            self.abandon_copies(id);
        }
        if let Some(mut table) = self.tables.get(&id).cloned().filter(|_| name.schema != to.schema) {
            self.move_sequences(Arc::make_mut(&mut table), &to);
            self.tables.insert(id, table);
        }
        if let Some(table) = self.tables.get_mut(&id).map(Arc::make_mut) {
            table.name = to;
            table.update_view_definition();
        }
        Ok(Outcome::Done)
    }

    pub(super) fn ensure_partitions(&mut self, id: TableId, wanted: Vec<NewPartition>) -> Applied {
        let mut table = Arc::clone(self.existing_table(id)?);
        for partition in &wanted {
            check_key(&table.name, &table.partition_spec, &partition.key)?;
        }
        let mut order = Vec::with_capacity(wanted.len());
        for partition in wanted {
            let id = match table.partition(&partition.key).map(|known| known.id) {
                Some(id) => id,
                None => self.add_partition(Arc::make_mut(&mut table), partition),
            };
            order.push(id);
        }
        let partitions = order
            .iter()
            .filter_map(|id| table.partitions.get(id))
            .map(|p| AssignedPartition {
                key: p.key.clone(),
                partition: p.id,
                epoch: p.epoch,
                owners: p.owners.clone(),
            })
            .collect();
        self.tables.insert(id, table);
        Ok(Outcome::Partitions { partitions })
    }

    pub(super) fn lay_out_empty(
        &mut self,
        id: TableId,
        schema_version: u64,
        spec: PartitionSpec,
        partitions: Vec<NewPartition>,
    ) -> Applied {
        let table = Arc::clone(self.existing_table(id)?);
        for partition in &partitions {
            check_key(&table.name, &spec, &partition.key)?;
        }
        if table.schema_version != schema_version
            || table.partitions.values().any(|partition| partition.version > 0)
            || self.relayout(id).is_some_and(|job| job.is_active())
        {
            return Ok(Outcome::Done);
        }
        for partition in table.partitions.keys() {
            self.drop_if_empty(id, *partition);
        }
        if let Some(table) = self.tables.get_mut(&id).map(Arc::make_mut) {
            table.partition_spec = spec;
            // Plans and writes of the former layout start again.
            table.schema_version += 1;
        }
        self.ensure_partitions(id, partitions).map(|_| Outcome::Done)
    }

    /// Removes a partition unless it has had a commit. Its id is not used again, so what is staged in it cannot be committed.
    pub(super) fn drop_if_empty(&mut self, table: TableId, id: PartitionId) {
        if let Some(table) = self.tables.get_mut(&table)
            && table.partitions.get(&id).is_some_and(|partition| partition.version == 0)
            && let Some(dropped) = Arc::make_mut(table).partitions.remove(&id)
        {
            self.forget_loaded_by(&dropped.owners, id);
            self.moves.remove(&id);
        }
    }

    /// Gives partitions new owners. A decision on another epoch than the current one is skipped, as is one that names
    /// no executor or an unknown one, changes nothing, or would leave rows behind: a write may have been committed since it was made.
    pub(super) fn place(&mut self, placements: Vec<Placement>) -> Applied {
        for Placement { partition: id, epoch, owners } in placements {
            let Some((table, partition)) = self.find_partition(id) else { continue };
            let sound = !owners.is_empty() && self.known_owners(owners.clone()) == owners && owners != partition.owners;
            let follows = partition.version == 0 || self.is_restorable(table, partition);
            if partition.epoch != epoch || !sound || !follows {
                continue;
            }
            self.moves.remove(&id);
            self.change_owners(id, |partition| {
                let former = std::mem::replace(&mut partition.owners, owners);
                partition.eligible.extend(former);
            });
        }
        Ok(Outcome::Done)
    }

    /// Fails if an executor serves the partition.
    pub fn check_lost(&self, table: &Table, partition: &Partition) -> Result<(), Error> {
        let Some(owner) = self.serving_owner(partition) else { return Ok(()) };
        Err(Error::conflict(format!(
            "partition {} of table {} is served by executor {}; nothing was discarded",
            partition.key, table.name, owner.url
        )))
    }

    /// Puts another partition in the place of one that nobody can serve. It has an id of its own: whoever comes back with the
    /// rows of the former one has nothing to serve any more. A substitute with numbered partitions replaces all of them.
    pub(super) fn accept_loss(
        &mut self,
        id: PartitionId,
        epoch: u64,
        owners: Vec<ExecutorId>,
        substitute: Option<TableId>,
    ) -> Applied {
        let Some((table, partition)) = self.find_partition(id) else {
            return Err(Error::not_found(format!("partition {id} does not exist")));
        };
        let place = format!("partition {} of table {}", partition.key, table.name);
        if partition.epoch != epoch {
            return Err(Error::conflict(format!("{place} changed hands meanwhile; nothing was discarded")));
        }
        if partition.version == 0 {
            return Err(Error::conflict(format!("{place} never held rows; there is nothing to give up")));
        }
        self.check_lost(table, partition)?;
        let prepared = substitute.map(|other| {
            let other = self
                .tables
                .get(&other)
                .filter(|other| other.name == table.name.recovered() && other.schema == table.schema);
            let found: Option<Vec<Partition>> = other.and_then(|other| {
                if other.partition_spec.is_numbered() {
                    (other.partition_spec == table.partition_spec).then(|| other.partitions.values().cloned().collect())
                } else {
                    Some(vec![other.partition(&partition.key)?.clone()])
                }
            });
            found.ok_or_else(|| Error::conflict(format!("what was to replace {place} is gone; nothing was discarded")))
        });
        let prepared = prepared.transpose()?;
        let replaced = prepared.iter().flatten().filter_map(|new| table.partition(&new.key));
        let discarded: BTreeSet<PartitionId> = replaced.map(|old| old.id).chain([id]).collect();
        let key = partition.key.clone();
        let mut table = Arc::clone(table);
        let changed = Arc::make_mut(&mut table);
        for id in &discarded {
            changed.partitions.remove(id);
        }
        if let Some((prepared, other)) = prepared.zip(substitute) {
            self.remove_table(other);
            for mut new in prepared {
                // Its owners serve it again once they know of which table it is now.
                new.epoch += 1;
                for commit in &mut new.commits {
                    commit.table_version = changed.version + 1;
                }
                // It has only its own stored rows, which count as no change.
                if changed.partition_spec.is_numbered() && discarded.len() == 1 {
                    self.last_changes.put(new.id, LastChanges::default());
                }
                changed.partitions.insert(new.id, new);
            }
        } else {
            self.add_partition(changed, NewPartition { key: key.clone(), owners });
        }
        if let Some(dataset) = &mut changed.dataset {
            // How far it had come in its source holds no longer: the next load reads all of that.
            (dataset.refreshed_at_ms, dataset.position, dataset.served) = (None, None, None);
            self.troubles.insert(
                changed.name.to_string(),
                format!(
                    "partition {id} was given up; `ancho refresh {}` loads what the source has of it",
                    changed.name
                ),
            );
        }
        changed.version += 1;
        changed.columns = merged_columns(changed);
        let partitions = changed.partition(&key).map(|p| AssignedPartition {
            key: p.key.clone(),
            partition: p.id,
            epoch: p.epoch,
            owners: p.owners.clone(),
        });
        // Without its outbox, a dataset would keep rows that its source never gets.
        self.forget_source_position(table.name.outbox_owner().unwrap_or(table.id));
        self.invalidate_foreign_keys(|_, parent| parent == table.id);
        self.tables.insert(table.id, table);
        for id in discarded {
            // What a snapshot has of it is of another past than the new one's.
            self.snapshots.distrust(id);
            self.moves.remove(&id);
            self.last_changes.remove(&id);
            self.forget_loaded(id);
        }
        Ok(Outcome::Partitions { partitions: partitions.into_iter().collect() })
    }

    pub(super) fn add_partition(&mut self, table: &mut Table, new: NewPartition) -> PartitionId {
        self.next_partition += 1;
        let id = PartitionId(self.next_partition);
        let partition = Partition::empty(id, new.key, self.known_owners(new.owners), &table.schema);
        table.partitions.insert(id, partition);
        id
    }

    /// Without repetitions, members of compute groups and executors that are not registered: the leader places what is left over.
    pub(super) fn known_owners(&self, owners: Vec<ExecutorId>) -> Vec<ExecutorId> {
        let mut known: Vec<ExecutorId> = Vec::with_capacity(owners.len());
        for owner in owners {
            if self.executors.get(&owner).is_some_and(|executor| executor.group().is_none()) && !known.contains(&owner)
            {
                known.push(owner);
            }
        }
        known
    }

    pub(super) fn remove_table(&mut self, id: TableId) {
        self.forget_relayout(id);
        for former in self.former_layouts(id) {
            self.release_layout(former.id);
        }
        if let Some(table) = self.tables.remove(&id) {
            for (id, partition) in &table.partitions {
                self.forget_loaded_by(&partition.owners, *id);
                self.moves.remove(id);
                self.last_changes.remove(id);
            }
            self.snapshots.forget(&table);
            self.note_dropped_cold_tier(&table);
            self.forget_comments(id);
            self.forget_foreign_keys(id);
            self.remove_outbox(id);
            self.set_input_indexes(id, Vec::new());
            self.positions.remove(&id);
        }
    }
}
