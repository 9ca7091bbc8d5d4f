//! The table of a mirror: what it takes from the snapshot, and whether it copies the snapshot's files. No I/O.
use ancho_control::state::{Dataset, NewTable, Table, TableName};
use ancho_core::{
    durability::{DURABILITY, REPLICAS},
    error::Result,
    partition::PartitionSpec,
    snapshot::SnapshotSet,
    spec::DatasetSpec,
    table_options::{COPIES_FILES, TableOptions, cold::is_of_cold_tier},
};
use arrow::datatypes::SchemaRef;

use super::apply::{is_made_for, table_of};
use crate::write::difference::with_layout;

/// How a mirror stores one snapshot.
pub(super) struct MirrorLayout {
    /// The dataset with what it leaves to the snapshot: key, partitions, parameters.
    pub(super) spec: DatasetSpec,
    /// The publisher's partitioning, if the mirror copies its files. Otherwise it rewrites the rows.
    pub(super) copied: Option<PartitionSpec>,
}

impl MirrorLayout {
    /// `published` is how the rows of the set are partitioned, if that is known.
    pub(super) fn of(spec: &DatasetSpec, set: &SnapshotSet, published: Option<PartitionSpec>) -> Self {
        let mut spec = completed(spec, set);
        let copied = published.filter(|layout| wants_same_files(&spec, set, layout));
        if copied.is_some() {
            spec.acceleration.params.insert(COPIES_FILES.to_owned(), true.to_string());
        }
        Self { spec, copied }
    }

    /// Whether the snapshot can be loaded into this table.
    pub(super) fn fits(&self, table: &Table, schema: &SchemaRef) -> bool {
        is_made_for(table, &self.spec, schema)
            && self.copied.as_ref().is_none_or(|layout| *layout == table.partition_spec || table.can_grow_to(layout))
    }

    /// A table that it fits.
    pub(super) fn new_table(&self, name: TableName, schema: SchemaRef, dataset: Dataset) -> Result<NewTable> {
        let table = table_of(&self.spec, name, schema, dataset)?;
        match &self.copied {
            Some(layout) => with_layout(table, layout),
            None => Ok(table),
        }
    }
}

fn completed(spec: &DatasetSpec, set: &SnapshotSet) -> DatasetSpec {
    let mut completed = spec.clone();
    let acceleration = &mut completed.acceleration;
    if acceleration.partition_by.is_empty() {
        acceleration.partition_by.clone_from(&set.partition_spec.expressions);
    }
    acceleration.primary_key.clone_from(&set.primary_key);
    let own = std::mem::take(&mut acceleration.params);
    // How many copies it keeps, and where, is each cluster's own business.
    let published = set.params.clone().into_iter().filter(|(name, _)| name != REPLICAS && name != DURABILITY);
    acceleration.params = published.chain(own).collect();
    completed
}

/// Whether a completed dataset asks for nothing that only writing its own files would give it.
fn wants_same_files(spec: &DatasetSpec, set: &SnapshotSet, layout: &PartitionSpec) -> bool {
    let params = spec.table_params();
    let (own, published) = (TableOptions::parse(&params), TableOptions::parse(&set.params));
    layout.declares(&spec.acceleration.partition_by)
        && layout.hash_version == PartitionSpec::default().hash_version
        && (own.spreads || layout.auto_layout().is_none())
        && !own.in_memory
        && !params.keys().any(|name| is_of_cold_tier(name))
        && (&own.sort_columns, &own.cluster_by) == (&published.sort_columns, &published.cluster_by)
        && own.compression == published.compression
        && own.target_file_size_mb == published.target_file_size_mb
        && own.detects_conflicts == published.detects_conflicts
}

#[cfg(test)]
mod tests {
    use ancho_core::{
        partition::auto::{AutoLayout, SpreadBy},
        snapshot::{ENGINE, FORMAT},
        spec::ClusterSpec,
    };
    use uuid::Uuid;

    use super::*;

    fn spec(more: &str) -> DatasetSpec {
        let yaml = format!(
            "datasets:\n  - from: file:///published\n    name: t\n    params: {{file_format: snapshot}}\n    acceleration:\n      enabled: true\n{more}"
        );
        ClusterSpec::parse(&yaml).unwrap().datasets.remove(0)
    }

    fn set() -> SnapshotSet {
        let params = [("cayenne_sort_columns", "id"), ("indexes", "id")];
        SnapshotSet {
            source: None,
            position: None,
            format: FORMAT,
            id: Uuid::nil(),
            dataset: "t".into(),
            cluster_id: "c".into(),
            table_id: 1,
            table_version: 1,
            epoch: 1,
            engine: ENGINE.into(),
            release: "0".into(),
            schema: String::new(),
            schema_fingerprint: String::new(),
            partition_spec: PartitionSpec::new(vec!["bucket(4, id)".into()]),
            primary_key: vec!["id".into()],
            params: params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            rows: 0,
            bytes: 0,
            partitions: vec![],
        }
    }

    #[test]
    fn a_dataset_takes_from_the_snapshot_what_it_does_not_say() {
        let all = completed(&spec(""), &set()).acceleration;
        assert_eq!((all.partition_by.len(), all.primary_key.len(), all.params.len()), (1, 1, 2));
        let own = "      partition_by: [id]\n      params:\n        cayenne_sort_columns: at\n";
        let own = completed(&spec(own), &set()).acceleration;
        assert_eq!((own.partition_by, own.params["cayenne_sort_columns"].as_str()), (vec!["id".to_owned()], "at"));
        assert_eq!(own.primary_key, ["id"]);
    }

    #[test]
    fn a_mirror_copies_files_unless_it_asks_for_others() {
        let copies = |more: &str, set: &SnapshotSet, layout: Option<&PartitionSpec>| {
            let mirror = MirrorLayout::of(&spec(more), set, layout.cloned());
            assert_eq!(mirror.spec.table_params().contains_key(COPIES_FILES), mirror.copied.is_some());
            mirror.copied.is_some()
        };
        let declared = set();
        for (more, expected) in [
            ("", true),
            ("      partition_by: ['bucket(4, id)']\n      params: {cayenne_sort_columns: id}\n", true),
            ("      partition_by: ['bucket(8, id)']\n", false),
            ("      params: {cayenne_sort_columns: at}\n", false),
            ("      params: {cayenne_compression_strategy: zstd}\n", false),
            ("      params: {cayenne_target_file_size_mb: 8}\n", false),
        ] {
            assert_eq!(copies(more, &declared, Some(&declared.partition_spec)), expected, "{more}");
        }

        let undeclared = SnapshotSet { partition_spec: PartitionSpec::default(), ..set() };
        let automatic = AutoLayout { count: 16, by: SpreadBy::Hash(vec!["id".into()]) }.spec();
        assert!(copies("", &undeclared, Some(&automatic)));
        assert!(!copies("", &undeclared, None));
    }
}
