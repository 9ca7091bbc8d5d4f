//! The options of the tables that have partitions here, and what they come to on this executor.
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use ancho_core::{
    ids::TableId,
    table_options::{AutoVacuum, COPIES_FILES, TableOptions},
};
use ancho_proto::v1 as proto;
use cayenne::{DeltaEncoding, Partition, Vacuum};
use parking_lot::Mutex;

use super::Assignment;
use crate::storage_class::StorageClass;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct KnownSettings(Mutex<HashMap<TableId, Known>>);

#[derive(Debug)]
struct Known {
    /// The parameters as assignments have them.
    text: String,
    params: BTreeMap<String, String>,
    options: Arc<TableOptions>,
    logged: bool,
}

impl KnownSettings {
    /// Takes in the parameters of new or changed assignments.
    pub(super) fn note<'a>(&self, assignments: impl Iterator<Item = &'a proto::Assignment>) {
        let mut tables = self.0.lock();
        for assignment in assignments {
            let table = TableId(assignment.table_id);
            if tables.get(&table).is_none_or(|known| known.text != assignment.params) {
                // An assignment with unreadable parameters is refused when it is checked.
                let params: BTreeMap<String, String> = serde_json::from_str(&assignment.params).unwrap_or_default();
                let options = Arc::new(TableOptions::parse(&params));
                tables.insert(table, Known { text: assignment.params.clone(), params, options, logged: false });
            }
        }
    }

    /// Forgets all other tables.
    pub(super) fn retain(&self, is_held: impl Fn(TableId) -> bool) {
        self.0.lock().retain(|table, _| is_held(*table));
    }

    /// The defaults for an unknown table.
    pub(super) fn options(&self, table: TableId) -> Arc<TableOptions> {
        self.0.lock().get(&table).map(|known| Arc::clone(&known.options)).unwrap_or_default()
    }

    /// The assignment with the defaults of this kind of storage, where its table states no value.
    pub(super) fn adapted(&self, mut assignment: Assignment, storage: StorageClass) -> Assignment {
        let tables = self.0.lock();
        let Some(known) = tables.get(&assignment.table_id) else { return assignment };
        let is_unset = |name: &str| known.params.get(name).is_none_or(|value| value == "auto");
        if let Some(files) = storage.write_concurrency().filter(|_| is_unset("cayenne_write_concurrency")) {
            assignment.tuning.write_concurrency = files;
        }
        if let Some(pages) =
            storage.checkpoint_pages().filter(|_| is_unset("cayenne_metastore_wal_autocheckpoint_pages"))
        {
            assignment.tuning.metastore.checkpoint_pages = pages;
        }
        assignment
    }

    /// Applies the options that are no part of [`cayenne::Tuning`].
    pub(super) fn apply(&self, partition: &Partition, table: TableId) {
        let options = self.options(table);
        partition.set_delta_encoding(delta_encoding(&options));
        partition.set_vacuum(vacuum(&options));
        partition.keep_files(self.0.lock().get(&table).is_some_and(|known| known.params.contains_key(COPIES_FILES)));
        partition.set_reordering(options.reorders, options.sort_is_inferred && options.cluster_by.is_empty());
    }

    /// Logs what is in force, once for each table and again when its parameters change.
    pub(super) fn log(&self, partition: &Partition, assignment: &Assignment) {
        let mut tables = self.0.lock();
        let Some(known) = tables.get_mut(&assignment.table_id).filter(|known| !known.logged) else { return };
        known.logged = true;
        let (options, stated) = (Arc::clone(&known.options), Vec::from_iter(known.params.keys().cloned()));
        drop(tables);
        let tuning = partition.tuning();
        let compaction = &tuning.compaction;
        let (deletion_mode, deletion_reason) = partition.resolved_deletion_mode();
        tracing::info!(
            table = assignment.table,
            target_file_mib = tuning.target_file_bytes >> 20,
            compression = ?compaction.compression,
            delta_encoding = ?delta_encoding(&options),
            tail_bytes = assignment.write_options.tail_bytes,
            write_concurrency = assignment.tuning.write_concurrency,
            deletion_mode = deletion_mode.as_str(),
            deletion_reason,
            row_order = ?tuning.row_order,
            indexes = ?tuning.indexes,
            compaction_files = compaction.trigger_files,
            compaction_commits = compaction.trigger_commits,
            compaction_age = ?compaction.trigger_age,
            compaction_interval = ?compaction.interval,
            checkpoint_pages = tuning.metastore.checkpoint_pages,
            vacuum = ?vacuum(&options),
            stated = stated.join(","),
            "resolved table settings"
        );
    }
}

fn delta_encoding(options: &TableOptions) -> DeltaEncoding {
    match options.delta_encoding {
        None => DeltaEncoding::Auto,
        Some(0) => DeltaEncoding::Plain,
        Some(1..=6) => DeltaEncoding::Light,
        Some(_) => DeltaEncoding::Full,
    }
}

fn vacuum(options: &TableOptions) -> Vacuum {
    match options.metastore_auto_vacuum {
        AutoVacuum::None => Vacuum::Off,
        AutoVacuum::Incremental => Vacuum::Incremental(options.metastore_vacuum_pages),
        AutoVacuum::Full => Vacuum::Full,
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::{ids::PartitionId, schema::to_ipc};
    use arrow::datatypes::{DataType, Field, Schema};

    use super::*;
    use crate::host::Assignments;

    fn assigned(settings: &KnownSettings, params: &str) -> Assignment {
        let schema = to_ipc(&Schema::new(vec![Field::new("k", DataType::Int64, false)])).into();
        let message = proto::Assignment { table_id: 1, epoch: 1, schema, params: params.into(), ..Default::default() };
        settings.note([&message].into_iter());
        Assignments::checked(1, [&message].into_iter()).partitions[&PartitionId(0)].assignment.clone().unwrap()
    }

    #[test]
    fn network_storage_changes_defaults_and_no_stated_value() {
        let settings = KnownSettings::default();
        let stated = r#"{"cayenne_write_concurrency": "4", "cayenne_metastore_wal_autocheckpoint_pages": "1000"}"#;
        for (params, storage, expected) in [
            ("{}", StorageClass::NetworkBlock, (2, 4000)),
            (r#"{"cayenne_write_concurrency": "auto"}"#, StorageClass::NetworkBlock, (2, 4000)),
            (stated, StorageClass::NetworkBlock, (4, 1000)),
            ("{}", StorageClass::Unknown, (4, 1000)),
        ] {
            let tuning = settings.adapted(assigned(&settings, params), storage).tuning;
            assert_eq!((tuning.write_concurrency, tuning.metastore.checkpoint_pages), expected, "{params} {storage:?}");
        }
    }

    #[test]
    fn levels_and_modes_follow_the_parameters_until_the_table_goes() {
        use DeltaEncoding::{Auto, Full, Light, Plain};
        let settings = KnownSettings::default();
        let options = |name: &str, value: &str| {
            assigned(&settings, &format!(r#"{{"cayenne_{name}": "{value}"}}"#));
            settings.options(TableId(1))
        };
        let levels = ["auto", "0", "1", "6", "7", "10"].map(|level| delta_encoding(&options("delta_encoding", level)));
        assert_eq!(levels, [Auto, Plain, Light, Light, Full, Full]);
        let modes = ["none", "incremental", "full"].map(|mode| vacuum(&options("metastore_auto_vacuum", mode)));
        assert_eq!(modes, [Vacuum::Off, Vacuum::default(), Vacuum::Full]);
        assert_eq!(vacuum(&options("metastore_incremental_vacuum_pages", "0")), Vacuum::Incremental(0));
        settings.retain(|_| false);
        assert_eq!(*settings.options(TableId(1)), TableOptions::default());
    }
}
