//! Tables with nesting buckets get the same owners and keep them.
use ancho_core::partition::auto::{AutoLayout, SpreadBy};

use super::{moves::carry_out, *};
use crate::placement::moves::{due, rebalance};

/// Whether all partitions with equal buckets modulo `groups` have one owner.
fn line_up(state: &ClusterState, tables: &[TableId], groups: u32) -> bool {
    let mut found = BTreeMap::new();
    tables.iter().flat_map(|table| state.tables[table].partitions.values()).all(|partition| {
        let bucket: u32 = partition.key.0.last().unwrap().as_ref().unwrap().parse().unwrap();
        **found.entry(bucket % groups).or_insert(&partition.owners) == partition.owners
    })
}

fn daily(state: &mut ClusterState) -> TableId {
    let partition_spec = PartitionSpec::new(vec!["s".into(), "bucket(16, k)".into()]);
    create(state, NewTable { partition_spec, ..by_values("daily") })
}

fn add_day(state: &mut ClusterState, table: TableId, day: usize, buckets: u32) {
    let key = |bucket: u32| PartitionKey(vec![Some(day.to_string()), Some(bucket.to_string())]);
    let partitions = (0..buckets).rev().map(|bucket| NewPartition { key: key(bucket), owners: vec![] }).collect();
    apply(state, Command::EnsurePartitions { table, partitions });
    fill(state, table, 2 << 20);
}

fn balance(state: &mut ClusterState) {
    let plan = due(state, &PlacementPolicy::default());
    carry_out(state, &plan);
    assert!(rebalance(state, &PlacementPolicy::default()).is_empty());
}

#[test]
fn groups_stay_together_while_the_cluster_grows_and_drains() {
    let mut state = cluster(3);
    let coarse = create(&mut state, new_table("coarse", 16, &[]));
    let tables = [coarse, create(&mut state, new_table("fine", 64, &[])), daily(&mut state)];
    fill(&mut state, coarse, 5 << 20);
    fill(&mut state, tables[1], 9 << 20);
    for number in 3..8 {
        add_day(&mut state, tables[2], number, 16);
        apply(&mut state, register(&format!("e{number}"), "1"));
        balance(&mut state);
        assert!(line_up(&state, &tables, 16), "with e{number}");
    }
    assert_eq!(tables.map(|table| spread(&state, table)), [(2, 2), (8, 8), (10, 10)]);
    for number in 2..8 {
        apply(&mut state, Command::SetDraining { executor: id(&format!("e{number}")), draining: true });
        balance(&mut state);
        assert!(line_up(&state, &tables, 16), "without e{number}");
    }
}

#[test]
fn a_new_table_follows_buckets_that_are_moving() {
    let mut state = cluster(1);
    let first = create(&mut state, new_table("first", 16, &[]));
    fill(&mut state, first, 5 << 20);
    apply(&mut state, register("e1", "1"));
    let plan = due(&state, &PlacementPolicy::default());
    apply(&mut state, plan.into_command());
    let second = create(&mut state, new_table("second", 16, &[]));
    carry_out(&mut state, &Default::default());
    assert!(line_up(&state, &[first, second], 16));
}

#[test]
fn only_automatic_layouts_move_in_order_to_line_up() {
    for is_automatic in [false, true] {
        let mut state = cluster(3);
        let tables = [16, 64].map(|count| {
            let table = create(&mut state, new_table(&format!("t{count}"), count, &["e0", "e1", "e2"]));
            fill(&mut state, table, 5 << 20);
            if is_automatic {
                let layout = AutoLayout { count, by: SpreadBy::Hash(vec!["k".into()]) };
                std::sync::Arc::make_mut(state.tables.get_mut(&table).unwrap()).partition_spec = layout.spec();
            }
            table
        });
        assert_eq!(due(&state, &PlacementPolicy::default()).is_empty(), !is_automatic);
        apply(&mut state, register("e3", "1"));
        balance(&mut state);
        assert_eq!(line_up(&state, &tables, 16), is_automatic);
        assert_eq!(tables.map(|table| spread(&state, table)), [(4, 4), (16, 16)]);
    }
}

#[test]
fn the_days_of_a_hot_bucket_are_spread() {
    let mut state = cluster(3);
    let table = daily(&mut state);
    for day in 0..12 {
        add_day(&mut state, table, day, 1);
    }
    balance(&mut state);
    assert!(spread(&state, table).0 >= 2, "{:?}", owners(&state, table));
}

#[test]
fn a_new_executor_gets_its_share_of_old_tables_after_that_of_a_new_one() {
    let mut state = cluster(1);
    let old = create(&mut state, new_table("old", 16, &[]));
    fill(&mut state, old, 5 << 20);
    apply(&mut state, register("e1", "1"));
    let new = create(&mut state, new_table("new", 6, &[]));
    fill(&mut state, new, 50 << 20);
    balance(&mut state);
    assert_eq!(spread(&state, old), (8, 8));
}
