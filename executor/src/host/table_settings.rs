//! The options of the tables that have partitions here, and what they come to on this executor.
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use ancho_common::{
    ids::TableId,
    table_options::{AutoVacuum, TableOptions},
};
use ancho_proto::v1 as proto;
use cayenne::{DeltaEncoding, Partition, Vacuum};
use parking_lot::Mutex;

use super::Assignment;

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

    /// Applies the options that are no part of [`cayenne::Tuning`].
    pub(super) fn apply(&self, partition: &Partition, table: TableId) {
        let options = self.options(table);
        partition.set_delta_encoding(delta_encoding(&options));
        partition.set_vacuum(vacuum(&options));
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
