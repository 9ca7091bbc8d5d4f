//! Replicas in zones. Executors and zones are single letters; `-` is no zone.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::{
    ids::{TableId, WriteId},
    release::ClusterVersion,
};
use proptest::prelude::*;

use crate::{
    placement::{self, PlacementPolicy, moves, primaries, zones},
    state::{testing::*, *},
};

impl Cluster {
    fn in_zones(zones: &str) -> Self {
        let mut cluster = Self::default();
        cluster.set_zones(zones);
        cluster.0.cluster_version = ClusterVersion::V4;
        cluster
    }

    /// Registers the executors `a`, `b` and so on.
    fn set_zones(&mut self, zones: &str) {
        for (name, letter) in ('a'..='z').zip(zones.chars()) {
            let mut command = register(&name.to_string(), "1");
            if let Command::RegisterExecutor { zone, .. } = &mut command {
                *zone = letter.to_string().replace('-', "");
            }
            self.ok(command);
        }
    }

    fn written_table(&mut self, buckets: u32, replicas: usize) -> TableId {
        let name = format!("t{}", self.0.tables.len());
        let table = self.table_with(&name, buckets, ("replicas", &replicas.to_string()));
        self.ok(write(table, WriteId::new(), (0..buckets as usize).map(|n| self.replicated(table, n)).collect()));
        table
    }

    /// Does what the leader would until nothing is due. Returns the number of copies.
    fn converge(&mut self) -> usize {
        let (policy, mut copies) = (PlacementPolicy::default(), 0);
        for _ in 0..40 {
            self.load_all();
            let command = placement::next(&self.0, &policy, &Default::default()).or_else(|| {
                let plan = moves::due(&self.0, &policy);
                if plan.is_empty() { primaries::even_out(&self.0, &policy) } else { Some(plan.into_command()) }
            });
            let Some(command) = command else { return copies };
            copies += self.complete(command);
        }
        panic!("placement does not come to rest");
    }

    fn complete(&mut self, command: Command) -> usize {
        self.ok(command);
        let copies = self.finish_moves().len();
        let steps =
            self.0.moves.iter().map(|(id, m)| MoveStep { partition: *id, epoch: m.epoch, action: MoveAction::Finish });
        let steps = steps.collect();
        self.ok(Command::AdvanceMoves { steps });
        self.load_all();
        copies
    }

    fn fewest_zones(&self, table: TableId) -> usize {
        let count = |p: &Partition| p.owners.iter().map(|id| &self.0.executors[id].zone).collect::<BTreeSet<_>>().len();
        self.0.tables[&table].partitions.values().map(count).min().unwrap()
    }

    fn critical_zones(&self, table: TableId) -> String {
        zones::critical(&self.0, &self.0.tables[&table]).concat()
    }
}

#[test]
fn replicas_move_apart_once_zones_are_known() {
    let mut cluster = Cluster::in_zones("----");
    let table = cluster.written_table(8, 2);
    assert_eq!((cluster.converge(), cluster.critical_zones(table).as_str()), (0, ""));
    cluster.set_zones("xx--");
    assert_eq!((cluster.converge(), cluster.critical_zones(table).as_str()), (0, "x"));
    cluster.set_zones("xxyy");
    assert_eq!((cluster.converge(), cluster.critical_zones(table).as_str()), (4, ""));
}

#[test]
fn tables_stay_co_located_whatever_their_replicas() {
    for zones in ["xxy", "xxyy", "xxyz", "xxxyz", "xxyyzz", "xxxyyy"] {
        let mut cluster = Cluster::in_zones(&"-".repeat(zones.len()));
        let tables = [(60, 1), (60, 2), (120, 2), (60, 3)].map(|(buckets, n)| cluster.written_table(buckets, n));
        for is_zoned in [false, true] {
            if is_zoned {
                cluster.set_zones(zones);
                cluster.converge();
                assert_eq!(cluster.fewest_zones(tables[1]), 2, "{zones}");
            }
            for table in tables {
                for (n, partition) in cluster.0.tables[&table].partitions.values().enumerate() {
                    let (own, widest) = (&partition.owners, &cluster.partition(tables[3], n % 60).owners);
                    assert!(widest.starts_with(own), "{zones}, {is_zoned}, bucket {n}: {own:?} and {widest:?}");
                }
            }
        }
    }
}

#[test]
fn replicas_return_to_a_zone_that_was_down_when_it_has_disk_space() {
    let mut cluster = Cluster::in_zones("xxy");
    let table = cluster.written_table(6, 2);
    cluster.ok(Command::ExecutorDown { executor: id("c"), incarnation: "1".into() });
    assert_eq!((cluster.converge(), cluster.critical_zones(table).as_str()), (6, "x"));
    cluster.set_zones("xxy");
    cluster.0.rooms.insert(id("c"), 1);
    assert_eq!(cluster.converge(), 0);
    cluster.0.rooms.clear();
    assert_eq!((cluster.converge(), cluster.critical_zones(table).as_str()), (6, ""));
}

#[test]
fn lowering_replicas_keeps_both_zones_without_a_copy() {
    let mut cluster = Cluster::in_zones("---");
    let table = cluster.written_table(6, 3);
    cluster.set_zones("xxy");
    Arc::make_mut(cluster.0.tables.get_mut(&table).unwrap()).params.insert("replicas".into(), "2".into());
    assert_eq!((cluster.converge(), cluster.fewest_zones(table)), (0, 2));
    assert_eq!(cluster.partition(table, 0).owners, [id("a"), id("c")]);
}

#[test]
fn a_new_executor_gets_its_share_of_a_small_zone() {
    let mut cluster = Cluster::in_zones("xxxxy");
    let table = cluster.written_table(40, 2);
    cluster.set_zones("xxxxyy");
    cluster.converge();
    assert_eq!(["e", "f"].map(|name| cluster.held(table, name)), [20, 20]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn placement_comes_to_rest_in_as_many_zones_as_possible(
        before in "[xyz-]{3,5}",
        after in "[xyz]{5,7}",
        layouts in proptest::collection::vec((0_u32..5, 1_usize..4), 1..4),
        drains in any::<bool>(),
    ) {
        let mut cluster = Cluster::in_zones(&before);
        let tables: Vec<_> = layouts.iter().map(|&(log, n)| (cluster.written_table(1 << log, n), n)).collect();
        cluster.set_zones(&after);
        if drains {
            cluster.ok(Command::SetDraining { executor: id("a"), draining: true });
        }
        let zones: BTreeSet<char> = after.chars().skip(usize::from(drains)).collect();
        cluster.converge();
        for _ in 0..3 {
            for &(table, replicas) in &tables {
                prop_assert!(cluster.fewest_zones(table) >= replicas.min(zones.len()));
                prop_assert!(!drains || cluster.held(table, "a") == 0);
            }
            prop_assert!(zones::separate(&cluster.0).is_empty());
            cluster.complete(moves::rebalance(&cluster.0, &PlacementPolicy::default()).into_command());
        }
    }
}
