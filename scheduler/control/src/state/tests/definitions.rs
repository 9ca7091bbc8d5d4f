//! Random transactions with DDL that start from one snapshot, against a model of names and row counts.
use ancho_core::release::ClusterVersion;
use proptest::prelude::*;

use super::*;
use crate::state::definitions::{Definitions, Displaced, Step, pending_schema};

type Model = BTreeMap<TableName, (TableId, u64)>;

fn model(state: &ClusterState) -> Model {
    state.listed().map(|table| (table.name.clone(), (table.id, table.rows()))).collect()
}

fn name(number: u8) -> TableName {
    TableName::public(format!("t{number}"))
}

/// What a scheduler commits after those of the statements that pass on the snapshot. Each part adds one row.
fn transaction(cluster: &mut Cluster, id: &str, statements: &[(u8, u8, u8)]) -> (Definitions, Vec<TransactionPart>) {
    let schema = pending_schema(id, false);
    cluster.ok(Command::ChangeObjects(Box::new(ObjectChange::CreateTemporarySchema {
        name: schema.clone(),
        scheduler: 1,
    })));
    let (mut steps, mut written) = (Vec::new(), BTreeMap::new());
    for &(kind, first, second) in statements {
        steps.push(match kind {
            0 => Step::Apply(Box::new(Command::DropTable { name: name(first), if_exists: false })),
            1 => Step::Apply(Box::new(Command::RenameTable { name: name(first), to: name(second), if_exists: false })),
            _ => {
                let pending = TableName { schema: schema.clone(), ..name(first) };
                let table = cluster.create(NewTable { name: pending, ..new_table("t", 1, &["a"]) });
                Step::Create { table, name: name(first), or_replace: kind == 3, owner: None }
            }
        });
        let Ok(seen) = cluster.0.clone().after_steps(&steps, 0) else {
            steps.pop();
            continue;
        };
        written.extend(seen.table(&name(second)).map(|table| (table.id, cluster.part(table.id, 0, 1))));
    }
    let displaced = Displaced::between(&cluster.0, &cluster.0.clone().after_steps(&steps, 0).unwrap());
    let part = |(table, staged)| TransactionPart { table, write_id: WriteId::new(), staged, schema_version: 0 };
    (Definitions { steps, displaced }, written.into_iter().map(part).collect())
}

fn after(mut model: Model, steps: &[Step], parts: &[TransactionPart]) -> Model {
    for step in steps.iter().cloned() {
        match step {
            Step::Create { table, name, .. } => model.insert(name, (table, 0)),
            Step::Apply(command) => match *command {
                Command::DropTable { name, .. } => model.remove(&name),
                Command::RenameTable { name, to, .. } => model.remove(&name).and_then(|table| model.insert(to, table)),
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        };
    }
    for (table, rows) in model.values_mut() {
        *rows += parts.iter().filter(|part| part.table == *table).count() as u64;
    }
    model
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_commit_applies_all_or_nothing_once_and_drops_only_what_it_saw(
        scripts in prop::collection::vec(prop::collection::vec((0..4u8, 0..4u8, 0..4u8), 1..5), 2..4),
        expired in 1..5usize,
    ) {
        let mut cluster = Cluster::with_executors(&["a"]);
        for to in [ClusterVersion::V2, ClusterVersion::V3] {
            cluster.ok(Command::RaiseClusterVersion { to });
        }
        for table in ["t0", "t1"] {
            cluster.create(new_table(table, 1, &["a"]));
        }
        let snapshot = model(&cluster.0);
        let all: Vec<_> =
            scripts.iter().enumerate().map(|(id, script)| transaction(&mut cluster, &id.to_string(), script)).collect();
        prop_assert_eq!(&model(&cluster.0), &snapshot);
        // As when its scheduler has lost the lease.
        let names = vec![pending_schema(&expired.to_string(), false)];
        let drop = ObjectChange::DropSchemas { names, if_exists: true, cascade: true };
        cluster.ok(Command::ChangeObjects(Box::new(drop)));

        for (id, (definitions, parts)) in all.into_iter().enumerate() {
            let before = model(&cluster.0);
            let applied = after(before.clone(), &definitions.steps, &parts);
            let request = WriteRequest { id: id.to_string(), rows: 1, statement: None };
            let commit = Command::CommitDefinitions { definitions: Box::new(definitions), parts, request };
            let is_committed = cluster.apply(commit.clone()).outcome.is_ok();
            prop_assert!(is_committed || id > 0);
            let expected = if is_committed { &applied } else { &before };
            prop_assert_eq!(&model(&cluster.0), expected);
            let _ = cluster.apply(commit);
            prop_assert_eq!(&model(&cluster.0), expected);
            for (name, (table, _)) in &before {
                let is_kept = expected.values().any(|(other, _)| other == table);
                prop_assert!(is_kept || snapshot.get(name).is_some_and(|(seen, _)| seen == table));
            }
        }
    }
}
