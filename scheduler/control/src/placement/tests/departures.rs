//! Executors that stop, return or stay away.
use ancho_core::{release::ClusterVersion, snapshot::SnapshotLocation};

use super::{moves::carry_out, *};
use crate::{
    placement::{
        departures::{expire, give_back, hand_over, is_borrowed, is_handing_over, may_hand_over, stop_matters},
        moves::{MovePlan, due},
    },
    state::{Command, DepartureChange, MoveAction, MoveStep, Request},
};

fn change(state: &mut ClusterState, change: DepartureChange) {
    let command = Command::Departures(change);
    state.apply(Request { id: RequestId::new(), now_ms: 0, command }).outcome.unwrap();
    assert_eq!(violations(state), Vec::<String>::new());
}

fn stop(state: &mut ClusterState, name: &str) {
    change(state, DepartureChange::Stop { executor: id(name), incarnation: "1".into() });
}

fn stopped(state: &mut ClusterState, name: &str) {
    apply(state, Command::ExecutorStopped { executor: id(name), incarnation: "1".into() });
}

fn newest(executors: usize) -> ClusterState {
    let mut state = cluster(executors);
    apply(&mut state, Command::RaiseClusterVersion { to: ClusterVersion::V4 });
    state
}

/// Three executors and two co-located tables, of which the first has a journal.
fn with_tables() -> (ClusterState, [TableId; 2]) {
    let mut state = newest(3);
    let tables = ["journaled", "local"].map(|name| {
        let mut table = new_table(name, 6, &[]);
        if name == "local" {
            table.params.insert(DURABILITY.into(), "local".into());
        }
        let table = create(&mut state, table);
        fill(&mut state, table, 5 << 20);
        table
    });
    assert!(!stop_matters(&state, &id("e0")));
    let location = SnapshotLocation::parse("s3://lake/state", &BTreeMap::new()).unwrap();
    apply(&mut state, Command::SetSnapshotLocation { location });
    assert!(stop_matters(&state, &id("e0")));
    (state, tables)
}

fn hand_over_of(state: &ClusterState, name: &str) -> MovePlan {
    hand_over(state, &id(name), &PlacementPolicy::default())
}

fn step_all(state: &mut ClusterState, action: &MoveAction) {
    let steps = state.moves.iter().map(|(id, m)| MoveStep { partition: *id, epoch: m.epoch, action: action.clone() });
    let steps = steps.collect();
    apply(state, Command::AdvanceMoves { steps });
}

#[test]
fn only_journaled_partitions_are_handed_over_and_they_are_given_back() {
    let (mut state, [journaled, local]) = with_tables();
    let before = owners(&state, journaled);
    stop(&mut state, "e0");
    assert!(may_hand_over(&state, &id("e0")));
    let plan = hand_over_of(&state, "e0");
    assert_eq!(plan.moves.len(), 2, "{plan}");
    apply(&mut state, plan.into_command());
    assert!(is_handing_over(&state, &id("e0")) && hand_over_of(&state, "e0").is_empty());
    carry_out(&mut state, &MovePlan::default());
    assert_eq!((spread(&state, journaled), owners(&state, local)), ((0, 3), before.clone()));
    assert!(!may_hand_over(&state, &id("e0")) && due(&state, &PlacementPolicy::default()).is_empty());

    stopped(&mut state, "e0");
    assert_eq!(give_back(&state, &BTreeSet::new()), []);
    let borrowed = |state: &ClusterState| {
        state.tables[&journaled].partitions.values().filter(|partition| is_borrowed(state, partition.id)).count()
    };
    assert_eq!(borrowed(&state), 2);
    let mut late = state.clone();
    for ended in give_back(&late, &BTreeSet::from([id("e0")])) {
        change(&mut late, ended);
    }
    assert!(late.hand_overs().is_empty() && late.moves.is_empty());
    assert_eq!(borrowed(&late), 0);

    apply(&mut state, register("e0", "2"));
    assert!(due(&state, &PlacementPolicy::default()).is_empty(), "balancing would choose other partitions");
    for ended in give_back(&state, &BTreeSet::new()) {
        change(&mut state, ended);
    }
    assert_eq!(borrowed(&state), 2, "they are on their way back");
    step_all(&mut state, &MoveAction::Copy);
    step_all(&mut state, &MoveAction::Switch { version: 1, incarnation: "2".into() });
    assert_eq!(owners(&state, journaled), before);
    assert!(state.hand_overs().is_empty() && state.executors[&id("e0")].may_take());
}

#[test]
fn nothing_is_handed_to_an_executor_that_stops_too() {
    let (mut state, _) = with_tables();
    stop(&mut state, "e0");
    let outdated = hand_over_of(&state, "e0");
    stop(&mut state, "e1");
    let plan = hand_over_of(&state, "e0");
    assert!(plan.moves.len() == 2 && plan.moves.iter().all(|planned| planned.to == id("e2")), "{plan}");
    stop(&mut state, "e2");
    assert!(!may_hand_over(&state, &id("e0")) && hand_over_of(&state, "e0").is_empty());
    apply(&mut state, outdated.into_command());
    assert!(state.moves.is_empty());
}

#[test]
fn moves_are_planned_beside_those_that_only_wait_for_their_former_owner() {
    let mut state = newest(1);
    let table = create(&mut state, new_table("t", 12, &[]));
    fill(&mut state, table, 5 << 20);
    apply(&mut state, register("e1", "1"));
    let plan = due(&state, &PlacementPolicy::default());
    apply(&mut state, plan.into_command());
    apply(&mut state, register("e2", "1"));
    step_all(&mut state, &MoveAction::Copy);
    assert!(due(&state, &PlacementPolicy::default()).is_empty());
    step_all(&mut state, &MoveAction::Switch { version: 1, incarnation: "1".into() });
    let plan = due(&state, &PlacementPolicy::default());
    assert!(!plan.is_empty());
    assert!(plan.moves.iter().all(|planned| planned.from == id("e0") && planned.to == id("e2")), "{plan}");
}

#[test]
fn an_absent_executor_expires_if_it_owns_nothing_and_can_return() {
    let absent = BTreeSet::from([id("e0"), id("e1"), id("e2")]);
    let mut state = newest(3);
    create(&mut state, new_table("t", 1, &["e0"]));
    down(&mut state, "e0");
    down(&mut state, "e1");
    assert_eq!(expire(&state, &BTreeSet::new()), []);
    let expiry = DepartureChange::Expire { executor: id("e1") };
    assert_eq!(expire(&state, &absent), std::slice::from_ref(&expiry));
    change(&mut state, expiry);
    assert_eq!((state.executors.len(), state.expired_executors()), (2, &[id("e1")][..]));

    let mut removed = state.clone();
    apply(&mut removed, Command::RemoveExecutor { executor: id("e1") });
    assert!(removed.expired_executors().is_empty());
    apply(&mut state, register("e1", "2"));
    assert!(state.expired_executors().is_empty() && state.executors[&id("e1")].may_take());
}
