//! Builds cluster states for the tests of this crate and of those above it.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    ids::{ExecutorId, RequestId, TableId},
    partition::{PartitionKey, PartitionSpec},
    release::{ClusterVersion, ExecutorRelease, Release, VersionRange},
};
use arrow::datatypes::{DataType, Field, Schema as ArrowSchema};

use super::*;
use ancho_core::{
    ids::WriteId,
    snapshot::{SnapshotLocation, StoredObject},
};

pub fn schema() -> Schema {
    Schema(Arc::new(ArrowSchema::new(vec![
        Field::new("k", DataType::Int64, false),
        Field::new("s", DataType::Utf8, true),
    ])))
}

pub fn id(name: &str) -> ExecutorId {
    ExecutorId(name.into())
}

pub fn register(name: &str, incarnation: &str) -> Command {
    Command::RegisterExecutor {
        zone: String::new(),
        executor: id(name),
        incarnation: incarnation.into(),
        url: format!("http://{name}"),
        version: ExecutorRelease {
            // Tests replay the commands of every cluster version.
            cluster_versions: VersionRange { min: ClusterVersion::V1, ..Release::current().cluster_versions },
            ..ExecutorRelease::current()
        },
        plan_key: "p".into(),
        streams: 4,
    }
}

pub fn bucket(number: u32) -> PartitionKey {
    PartitionKey(vec![Some(number.to_string())])
}

/// A table of `buckets` buckets, the owners taken in turn.
pub fn new_table(name: &str, buckets: u32, owners: &[&str]) -> NewTable {
    let partitions = (0..buckets)
        .map(|b| NewPartition {
            key: bucket(b),
            owners: owners.get(b as usize % owners.len().max(1)).map(|o| id(o)).into_iter().collect(),
        })
        .collect();
    NewTable {
        name: TableName::public(name),
        if_not_exists: false,
        or_replace: false,
        schema: schema(),
        partition_spec: PartitionSpec::new(vec![format!("bucket({buckets}, k)")]),
        primary_key: vec![],
        params: BTreeMap::from([("cayenne_compression".into(), "on".into())]),
        dataset: None,
        loading: false,
        partitions,
    }
}

pub fn dataset(from: &str) -> Dataset {
    Dataset {
        definition: from.into(),
        from: from.into(),
        refresh_mode: "full".into(),
        refreshed_at_ms: None,
        loaded_version: 0,
        served: None,
        position: None,
    }
}

/// A state to which commands are applied as a scheduler would, with the invariants checked after each.
#[derive(Default)]
pub struct Cluster(pub ClusterState);

impl Cluster {
    pub fn with_executors(names: &[&str]) -> Self {
        let mut cluster = Self::default();
        for name in names {
            cluster.ok(register(name, "1"));
        }
        cluster
    }

    pub fn apply(&mut self, command: Command) -> Response {
        let response = self.0.apply(Request { id: RequestId::new(), now_ms: 77, command });
        assert_eq!(violations(&self.0), Vec::<String>::new());
        response
    }

    pub fn ok(&mut self, command: Command) -> Outcome {
        self.apply(command).outcome.unwrap()
    }

    /// The kind of the refusal, having checked that it changed nothing.
    pub fn refused(&mut self, command: Command) -> Refusal {
        let before = self.0.clone();
        let refusal = self.apply(command).outcome.unwrap_err();
        let mut after = self.0.clone();
        after.revision = before.revision;
        after.answered = before.answered.clone();
        assert_eq!(after, before);
        refusal
    }

    pub fn create(&mut self, table: NewTable) -> TableId {
        match self.ok(Command::CreateTable(Box::new(table))) {
            Outcome::Table { id, created: true } => id,
            other => panic!("{other:?}"),
        }
    }

    pub fn partition(&self, table: TableId, number: usize) -> &Partition {
        self.0.tables[&table].partitions.values().nth(number).unwrap()
    }

    pub fn part(&self, table: TableId, number: usize, rows: u64) -> StagedPart {
        let partition = self.partition(table, number);
        let executor = &self.0.executors[&partition.owners[0]];
        let known =
            |min: &str, max: &str| ColumnSummary { nulls: Some(0), min: Some(min.into()), max: Some(max.into()) };
        StagedPart {
            protection: Default::default(),
            partition: partition.id,
            epoch: partition.epoch,
            executor: executor.id.clone(),
            incarnation: executor.incarnation.clone(),
            rows,
            bytes: rows * 10,
            columns: if rows == 0 {
                vec![]
            } else {
                vec![known(&number.to_string(), &rows.to_string()), known("a", "b")]
            },
            deleted: 0,
            base: None,
        }
    }

    pub fn load_all(&mut self) {
        let loaded: BTreeMap<_, _> =
            self.0.tables.values().flat_map(|t| t.partitions.values()).map(|p| (p.id, p.epoch)).collect();
        for e in self.0.live_executors().cloned().collect::<Vec<_>>() {
            self.ok(Command::ReportLoaded {
                executor: e.id,
                incarnation: e.incarnation,
                loaded: loaded.clone(),
                hindered: BTreeMap::new(),
            });
        }
    }

    pub fn incarnation(&self, executor: &ExecutorId) -> String {
        self.0.executors[executor].incarnation.clone()
    }

    /// A part that all owners have staged.
    pub fn replicated(&self, table: TableId, number: usize) -> StagedPart {
        let owners = &self.partition(table, number).owners;
        let followers = owners[1..].iter().map(|id| (id.clone(), self.incarnation(id))).collect();
        StagedPart {
            incarnation: self.incarnation(&owners[0]),
            protection: Protection { followers, uploaded: None },
            ..self.part(table, number, 5)
        }
    }

    pub fn journaled(
        &self,
        table: TableId,
        location: &SnapshotLocation,
        version: u64,
        manifest: &StoredObject,
    ) -> Command {
        let checkpoint = Checkpoint { version, epoch: 1, generation: version, manifest: manifest.clone() };
        let mut part = self.replicated(table, 0);
        part.protection.uploaded = Some(Uploaded { location: location.clone(), checkpoint, write: manifest.clone() });
        write(table, WriteId::new(), vec![part])
    }
}

pub fn write(table: TableId, write_id: WriteId, parts: Vec<StagedPart>) -> Command {
    Command::CommitWrite {
        table,
        write_id,
        overwrite: false,
        parts,
        refreshed: None,
        based_on: None,
        request: None,
        schema_version: 0,
    }
}
