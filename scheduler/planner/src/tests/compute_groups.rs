//! Plans of a cluster that has a compute group beside its owners.
use std::collections::BTreeSet;

use ancho_core::{
    compute::workload::Workload,
    release::{ClusterVersion, ExecutorRelease},
};
use datafusion::prelude::SessionConfig;

use super::*;

/// The owners `e1` and `e2`, and the members `m1` to `m3` of the group `bi`.
fn with_group() -> Arc<ClusterState> {
    let mut state = ClusterState::default();
    apply(&mut state, Command::RaiseClusterVersion { to: ClusterVersion::V4 });
    for name in ["m1", "m2", "m3", "e1", "e2"] {
        let group = name.starts_with('m').then(|| "bi".to_owned());
        let command = Command::RegisterExecutor {
            zone: String::new(),
            executor: ExecutorId(name.to_owned()),
            incarnation: "1".into(),
            url: format!("http://{name}:1"),
            version: ExecutorRelease { group, ..ExecutorRelease::current() },
            plan_key: plan_key(),
            streams: 32,
        };
        apply(&mut state, command);
    }
    with_table(&mut state, "a", &["bucket(8, k)"], 10_000_000);
    with_table(&mut state, "finer", &["bucket(32, k)"], 10_000_000);
    for name in ["e1", "e2"] {
        let executor = ExecutorId(name.to_owned());
        let loaded = state.owned_by(&executor).map(|(_, p)| (p.id, p.epoch)).collect();
        apply(
            &mut state,
            Command::ReportLoaded { executor, incarnation: "1".into(), loaded, hindered: BTreeMap::new() },
        );
    }
    Arc::new(state)
}

async fn join_on(state: &Arc<ClusterState>, group: Option<&str>) -> (Arc<dyn ExecutionPlan>, SessionConfig) {
    let (options, workload) = (PlanOptions::default(), Workload::default());
    let (session, running) = sessions(Some(4)).open_on(state, options, Arc::default(), workload, group).unwrap();
    let attempt = Attempt::new(session, running);
    let statement = of_query(parse_query("select a.v, f.v as w from a join finer f on a.k = f.k").unwrap()).unwrap();
    let logical = attempt.logical(statement, None).await.unwrap();
    (attempt.physical(logical).await.unwrap(), attempt.session().config().clone())
}

fn readers(plan: &Arc<dyn ExecutionPlan>) -> Vec<String> {
    let mut all = BTreeSet::new();
    for scan in guard::scans(plan) {
        all.extend(scan.partitions.iter().map(|placed| placed.owner.executor.clone()));
    }
    all.into_iter().collect()
}

#[tokio::test]
async fn a_join_stays_local_in_a_group_and_the_guard_keeps_plans_apart() {
    let state = with_group();
    let (on_owners, of_owners) = join_on(&state, None).await;
    let (on_group, of_group) = join_on(&state, Some("bi")).await;
    assert_eq!(readers(&on_owners), ["e1", "e2"]);
    assert_eq!(readers(&on_group), ["m1", "m2", "m3"]);
    let text = display_plan_ascii(on_group.as_ref(), false);
    assert!(!text.contains("NetworkShuffleExec") && !text.contains("Broadcast"), "{text}");
    for (plan, config) in [(&on_owners, &of_group), (&on_group, &of_owners)] {
        let error = guard::check_in(plan, config).unwrap_err().error;
        assert!(error.message.contains("would be read in another compute group"), "{error}");
    }
}
