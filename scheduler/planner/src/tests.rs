//! Plans of a cluster of two executors: where rows are shuffled, where they need not be, and what the guard refuses.
mod compute_groups;
mod full;
mod long_lists;

use std::{collections::BTreeMap, sync::Arc};

use ancho_control::{
    placement,
    state::{ClusterState, ColumnSummary, Command, Outcome, Request, StagedPart, TableName},
};
use ancho_core::{
    ids::{ExecutorId, RequestId, TableId, WriteId},
    partition::{PartitionKey, route::Route},
    tree::Tree,
};
use ancho_exec::plan::{
    bucket_route::BucketRoute,
    channels::Channels,
    router::PartitionAssigner,
    running::RunningQueries,
    session::{WorkerParts, plan_key, worker},
};
use ancho_macros::async_trait;
use ancho_sql::{parse::parse_query, passes::of_query};
use arrow::datatypes::{DataType, Field, Schema as ArrowSchema};
use datafusion::{
    common::tree_node::Transformed,
    execution::runtime_env::RuntimeEnv,
    physical_plan::{ExecutionPlan, Partitioning, repartition::RepartitionExec},
};
use datafusion_distributed::{NetworkShuffleExec, display_plan_ascii};
use url::Url;

use super::{
    refusal::{PlanResult, Replan},
    session::Sessions,
};
use crate::{
    attempt::Attempt, catalog::definition::new_table, distribute::guard, optimizer::hints::DisabledRules,
    options::PlanOptions,
};

#[derive(Debug)]
struct NoWrites;

#[async_trait]
impl PartitionAssigner for NoWrites {
    async fn ensure(&self, _: TableId, _: &[PartitionKey]) -> ancho_core::error::Result<Vec<Route>> {
        Err(ancho_core::error::Error::internal("these tests write nothing"))
    }
}

fn apply(state: &mut ClusterState, command: Command) -> Outcome {
    let mut request = Request { id: RequestId::new(), now_ms: 1, command };
    placement::stamp(state, &mut request, 1);
    state.apply(request).outcome.unwrap()
}

/// Two executors; table `name(k bigint, v bigint)` holds so many rows in every partition.
fn with_table(state: &mut ClusterState, name: &str, partition_by: &[&str], rows: u64) {
    let schema = Arc::new(ArrowSchema::new(vec![
        Field::new("k", DataType::Int64, true),
        Field::new("v", DataType::Int64, true),
    ]));
    let spec = partition_by.iter().map(ToString::to_string).collect();
    let table = new_table(TableName::public(name), schema, spec, vec![], BTreeMap::new()).unwrap();
    apply(state, Command::CreateTable(Box::new(table)));
    let table = Arc::clone(state.table(&TableName::public(name)).unwrap());
    let unknown = ColumnSummary::default();
    let parts = table
        .partitions
        .values()
        .map(|p| StagedPart {
            protection: Default::default(),
            partition: p.id,
            epoch: p.epoch,
            executor: p.owners[0].clone(),
            incarnation: "1".into(),
            rows,
            bytes: 1,
            columns: vec![unknown.clone(), unknown.clone()],
            deleted: 0,
            base: None,
        })
        .collect();
    let write = Command::CommitWrite {
        table: table.id,
        write_id: WriteId::new(),
        overwrite: false,
        parts,
        refreshed: None,
        based_on: None,
        request: None,
        schema_version: 0,
    };
    apply(state, write);
}

fn cluster() -> Arc<ClusterState> {
    let mut state = ClusterState::default();
    for n in [1, 2] {
        let command = Command::RegisterExecutor {
            zone: String::new(),
            executor: ExecutorId(format!("e{n}")),
            incarnation: "1".into(),
            url: format!("http://127.0.0.{n}:1"),
            version: "0.1.0".into(),
            plan_key: plan_key(),
            streams: 32,
        };
        apply(&mut state, command);
    }
    for (name, partition_by, rows) in [
        ("a", &["bucket(8, k)"][..], 10_000_000),
        ("b", &["bucket(8, k)"], 10_000_000),
        ("other_count", &["bucket(5, k)"], 10_000_000),
        ("finer", &["bucket(32, k)"], 10_000_000),
        ("one_bucket", &["bucket(1, k)"], 10_000_000),
        ("other_column", &["bucket(8, v)"], 10_000_000),
        ("whole", &[], 10_000_000),
        ("some", &[], 200_000),
        ("some_bucketed", &["bucket(8, k)"], 25_000),
        ("few", &[], 1_000),
        ("narrow", &[], 100_000),
    ] {
        with_table(&mut state, name, partition_by, rows);
    }
    for n in [1, 2] {
        let executor = ExecutorId(format!("e{n}"));
        let held = state.tables.values().flat_map(|t| t.partitions.values());
        let loaded = held.filter(|p| p.owners.contains(&executor)).map(|p| (p.id, p.epoch)).collect();
        let report = Command::ReportLoaded { executor, incarnation: "1".into(), loaded, hindered: BTreeMap::new() };
        apply(&mut state, report);
    }
    Arc::new(state)
}

async fn plan(state: &Arc<ClusterState>, sql: &str, options: PlanOptions) -> PlanResult<String> {
    plan_for(state, sql, options, Some(4)).await
}

/// The plan of a scheduler with this `--streams`.
async fn plan_for(
    state: &Arc<ClusterState>,
    sql: &str,
    options: PlanOptions,
    streams: Option<usize>,
) -> PlanResult<String> {
    Ok(display_plan_ascii(physical(state, sql, options, streams).await?.as_ref(), false))
}

async fn physical(
    state: &Arc<ClusterState>,
    sql: &str,
    options: PlanOptions,
    streams: Option<usize>,
) -> PlanResult<Arc<dyn ExecutionPlan>> {
    physical_in(&sessions(streams), state, sql, options).await
}

fn sessions(streams: Option<usize>) -> Sessions {
    let parts = WorkerParts {
        host: None,
        assigner: Arc::new(NoWrites),
        channels: Channels::default(),
        runtime: Arc::new(RuntimeEnv::default()),
        running: RunningQueries::default(),
    };
    let here = worker(parts.clone(), None);
    let url = Url::parse("http://127.0.0.9:1").unwrap();
    Sessions::try_new(&parts, || here.to_local_worker_context(url.clone()), streams).unwrap()
}

async fn physical_in(
    sessions: &Sessions,
    state: &Arc<ClusterState>,
    sql: &str,
    options: PlanOptions,
) -> PlanResult<Arc<dyn ExecutionPlan>> {
    let (session, running) = sessions.open(state, options)?;
    let attempt = Attempt::new(DisabledRules::of(sql)?.apply(session)?, running);
    let statement = of_query(parse_query(sql)?)?;
    let logical = attempt.logical(statement, None).await?;
    attempt.physical(logical).await
}

#[tokio::test]
async fn narrow_tables_are_cached_up_to_their_limit() {
    let state = cluster();
    for (table, is_cached) in [("narrow", true), ("some", false)] {
        let sql = format!("select a.k from a join \"{table}\" d on a.v = d.k");
        let text = plan(&state, &sql, PlanOptions::default()).await.unwrap();
        assert_eq!(text.contains("SmallTableExec"), is_cached, "{text}");
    }
}

#[tokio::test]
async fn a_broadcast_of_every_key_makes_no_join_filter() {
    let column = |nulls: u64, max: u64| ColumnSummary {
        nulls: Some(nulls),
        min: Some("1".to_owned()),
        max: Some(max.to_string()),
    };
    // `some` has 200,000 rows, and `a` 80 million.
    for (build, probe, filter, has_filter) in [
        (column(0, 200_000), column(0, 200_000), "", false),
        (column(0, 200_000), column(0, 200_000), "where d.v <> 5", true),
        (column(0, 400_000), column(0, 200_000), "", true),
        (column(0, 200_000), column(0, 400_000), "", true),
        (column(0, 200_000), column(40_000_000, 200_000), "", true),
    ] {
        let mut state = cluster().as_ref().clone();
        for (name, summary) in [("some", build), ("a", probe)] {
            let id = state.table(&TableName::public(name)).unwrap().id;
            Arc::make_mut(state.tables.get_mut(&id).unwrap()).columns.fill(summary);
        }
        let sql = format!("select a.k from a join \"some\" d on a.v = d.k {filter}");
        let text = plan(&Arc::new(state), &sql, PlanOptions::default()).await.unwrap();
        assert!(text.contains("NetworkBroadcastExec"), "{text}");
        assert_eq!(text.contains("JoinKeysExec"), has_filter, "{text}");
    }
}

#[tokio::test]
async fn equal_buckets_meet_without_a_shuffle() {
    let state = cluster();
    for sql in [
        "select a.v, b.v from a join b on a.k = b.k",
        "select a.v, b.v from a left join b on a.k = b.k",
        "select a.v, f.v from a join finer f on a.k = f.k",
        "select a.v, b.v from a full join b on a.k = b.k",
        "select count(*) from a where exists (select 1 from b where b.k = a.k)",
        "select k, sum(v) from a group by k",
        "select k, v, count(*) from a group by k, v",
        "select a.v, b.v from a join b on a.k = b.k and a.v = b.v",
        "select x.k, b.v from (select k, sum(v) s from a group by k) x join b on x.k = b.k where x.s > 5",
        "select a.v, b.v, c.v from a join b on a.k = b.k join a c on c.k = b.k",
    ] {
        let text = plan(&state, sql, PlanOptions::default()).await.unwrap();
        assert!(!text.contains("NetworkShuffleExec"), "{sql}\n{text}");
        assert!(text.contains("by_bucket"), "{sql}\n{text}");
        // The same without the rule needs one: the rule is what makes the difference.
        let shuffled = PlanOptions { colocate: false, ..PlanOptions::default() };
        let text = plan(&state, sql, shuffled).await.unwrap();
        assert!(text.contains("NetworkShuffleExec") && !text.contains("by_bucket"), "{sql}\n{text}");
    }
}

#[tokio::test]
async fn anything_else_keeps_its_shuffle() {
    let state = cluster();
    for sql in [
        "select a.v, b.v from a join b on a.v = b.v",
        "select a.v, b.v from a join b on a.k = b.v",
        "select a.v, o.v from a join other_count o on a.k = o.k",
        "select a.v, o.v from a join other_column o on a.k = o.k",
        "select a.v, b.v from a join b on a.k + 1 = b.k",
        "select v, count(*) from a group by v",
        "select k, v, count(*) from a group by grouping sets ((k), (v))",
        "select k, v, count(*) from a group by rollup (k, v)",
        "select a.v, w.v from a join whole w on a.k = w.k",
        "select a.v, o.v from a join one_bucket o on a.k = o.k",
    ] {
        let text = plan(&state, sql, PlanOptions::default()).await.unwrap();
        assert!(text.contains("NetworkShuffleExec"), "{sql}\n{text}");
        assert!(!text.contains("by_bucket"), "{sql}\n{text}");
    }
}

#[tokio::test]
async fn only_inputs_away_from_the_buckets_are_shuffled() {
    let state = cluster();
    for (from, routed, shuffles) in [
        ("a join b on a.k = b.v", 1, 1),
        ("a full join whole w on a.v = w.v and a.k = w.k", 1, 1),
        ("a join b on a.k = b.k join other_count o on o.k = a.k", 1, 1),
        ("a left join whole w on a.k = w.k left join b on a.k = b.v", 2, 2),
        // One executor would do all the work.
        ("one_bucket o join a on o.k = a.v", 0, 2),
    ] {
        let text = plan(&state, &format!("select * from {from}"), PlanOptions::default()).await.unwrap();
        let counts = ["ancho_bucket_route", "NetworkShuffleExec"].map(|name| text.matches(name).count());
        // Streams of whole buckets would not meet those of a shuffle.
        assert!(counts == [routed, shuffles] && !text.contains("by_bucket"), "{from}\n{text}");
    }
}

/// The plan with a change to the route of each shuffle.
fn rerouted(plan: Arc<dyn ExecutionPlan>, change: fn(&mut BucketRoute)) -> Arc<dyn ExecutionPlan> {
    let changed = plan.transform_up(|node| {
        let (true, Partitioning::Hash(keys, streams)) =
            (node.is::<NetworkShuffleExec>(), node.properties().partitioning.clone())
        else {
            return Ok(Transformed::no(node));
        };
        let mut route = BucketRoute::of(&keys[0]).unwrap();
        change(&mut route);
        let key = route.shuffle_key(&[Arc::clone(keys[0].children()[1])]);
        let head = RepartitionExec::try_new(Arc::clone(node.children()[0]), Partitioning::Hash(vec![key], streams))?;
        Ok(Transformed::yes(Arc::new(NetworkShuffleExec::try_new(Arc::new(head), 2)?) as _))
    });
    changed.unwrap().data
}

#[tokio::test]
async fn the_guard_rejects_a_wrong_route() {
    let sql = "/*+ disable_rules(ancho_pack_rows) */ select * from a join b on a.k = b.v";
    let plan = physical(&cluster(), sql, PlanOptions::default(), Some(4)).await.unwrap();
    guard::check(&rerouted(Arc::clone(&plan), |_| {})).unwrap();
    let mistakes: [fn(&mut BucketRoute); 4] = [
        |route| route.tasks[1] ^= 1,
        |route| route.tasks.push(0),
        |route| route.streams /= 2,
        |route| route.tokens.push(0),
    ];
    for mistake in mistakes {
        let error = guard::check(&rerouted(Arc::clone(&plan), mistake)).unwrap_err().error;
        assert_eq!(error.kind, ancho_core::error::ErrorKind::Internal);
        assert!(error.message.contains("misses the readers of its buckets"), "{error}");
    }
}

#[tokio::test]
async fn few_large_buckets_are_split_on_their_executors() {
    let state = cluster();
    for sql in [
        "select a.v, max(b.v) from a join b on a.k = b.k group by a.k, a.v",
        "select k, sum(v) from a group by k union all select k, v from b",
        "select * from (select k, rank() over (partition by k order by v) r from a) where r < 3",
    ] {
        let text = plan_for(&state, sql, PlanOptions::default(), None).await.unwrap();
        assert!(text.contains("], 32), input_partitions=32") && !text.contains("NetworkShuffleExec"), "{sql}\n{text}");
    }
}

#[tokio::test]
async fn a_query_gets_streams_by_its_rows() {
    let state = cluster();
    for (from, streams) in [("few", 4), ("narrow", 8), ("a", 32), ("few cross join (select k from few) x", 32)] {
        let sql = format!("select v, count(*) from {from} group by v");
        let text = plan_for(&state, &sql, PlanOptions::default(), None).await.unwrap();
        assert!(text.contains(&format!("input_partitions={streams}")), "{sql}\n{text}");
        let fixed = plan_for(&state, &sql, PlanOptions::default(), Some(16)).await.unwrap();
        assert!(fixed.contains("input_partitions=16"), "{sql}\n{fixed}");
    }
}

#[tokio::test]
async fn few_groups_reach_the_scheduler_in_one_stream() {
    let state = cluster();
    for sql in [
        "select v > 5, count(*) from a group by 1",
        "select v > 5, count(*) from a group by 1 order by 2 limit 1",
        "select v > 5, count(distinct k > 7) from a group by 1",
    ] {
        let text = plan_for(&state, sql, PlanOptions::default(), None).await.unwrap();
        assert!(text.contains("NetworkShuffleExec: output_partitions=1, input_tasks=2"), "{sql}\n{text}");
        assert_eq!(text.matches(" tasks=").count(), 1, "{sql}\n{text}");
        let fixed = plan(&state, sql, PlanOptions::default()).await.unwrap();
        assert!(fixed.contains("NetworkShuffleExec: output_partitions=4,"), "{sql}\n{fixed}");
    }
}

/// There are 1,024 groups. One state of each from 64 streams would be too many for the scheduler.
#[tokio::test]
async fn groups_count_once_for_each_task_that_merges_them() {
    let state = cluster();
    let key = |column: &str| {
        let cases: Vec<String> = (0..32).map(|n| format!("when {column} < {n} then {n}")).collect();
        format!("case {} end", cases.join(" "))
    };
    let sql = format!("select {} x, {} y, count(*) from a group by 1, 2", key("k"), key("v"));
    for (hint, stages) in [("", 1), ("/*+ disable_rules(ancho_merge_partial_groups) */", 2)] {
        let text = plan_for(&state, &format!("{hint} {sql}"), PlanOptions::default(), None).await.unwrap();
        assert_eq!(text.matches(" tasks=").count(), stages, "{text}");
    }
}

/// Without statistics an inequality keeps a third of the rows.
#[tokio::test]
async fn only_rows_within_a_range_need_streams() {
    let state = cluster();
    for (filter, streams) in [("k > 5", 8), ("k % 3 > 1", 16)] {
        let sql = format!("select v, count(*) from \"some\" where {filter} group by v");
        let text = plan_for(&state, &sql, PlanOptions::default(), None).await.unwrap();
        let most = [32, 16, 8, 4].into_iter().find(|n| text.contains(&format!("input_partitions={n}")));
        assert_eq!(most, Some(streams), "{sql}\n{text}");
    }
}

#[tokio::test]
async fn a_union_of_few_groups_is_gathered_too() {
    let state = cluster();
    for (key, stages) in [("v > 7", 2), ("v", 3)] {
        let sql = format!("select count(*) from a group by v > 5 union all select count(*) from b group by {key}");
        let text = plan(&state, &sql, PlanOptions::default()).await.unwrap();
        assert_eq!(text.matches(" tasks=").count(), stages, "{sql}\n{text}");
    }
}

#[tokio::test]
async fn a_query_gets_fewer_streams_only_while_others_keep_many_busy() {
    use futures::{FutureExt, StreamExt};

    use crate::optimizer::stages::load::{StreamLoad, streams_of};

    let (state, sessions, options) = (cluster(), sessions(None), PlanOptions::default());
    // Without executors, so that it runs in this process.
    let (session, running) = sessions.open(&Arc::default(), options).unwrap();
    let load = session.config().get_extension::<StreamLoad>().unwrap();
    let attempt = Attempt::new(session, running);
    let endless = of_query(parse_query("select max(value % 7) from range(1000000000000)").unwrap()).unwrap();
    let mut rows = attempt.stream(attempt.logical(endless, None).await.unwrap()).await.unwrap();
    assert!(rows.next().now_or_never().is_none());
    assert_eq!(load.busy(), 1);

    // It stands for queries of 300 more streams.
    let mut rows = Arc::clone(&load).count(300, rows);
    assert!(rows.next().now_or_never().is_none());
    let sql = "select v, count(*) from a group by v";
    assert_eq!(streams_of(&physical_in(&sessions, &state, sql, options).await.unwrap()), 8);
    drop(rows);
    assert_eq!(streams_of(&physical_in(&sessions, &state, sql, options).await.unwrap()), 32);
}

/// Executors with one stream each are several streams together.
#[tokio::test]
async fn executors_of_one_stream_share_joins_and_aggregates() {
    let state = cluster();
    for sql in ["select a.v, o.v from a join other_count o on a.v = o.v", "select v, count(*) from a group by v"] {
        let text = plan_for(&state, sql, PlanOptions::default(), Some(1)).await.unwrap();
        assert!(text.contains("NetworkShuffleExec") && !text.contains("CollectLeft"), "{sql}\n{text}");
    }
    let text =
        plan_for(&state, "select a.v, b.v from a join b on a.k = b.k", PlanOptions::default(), Some(1)).await.unwrap();
    assert!(text.contains("by_bucket") && !text.contains("NetworkShuffleExec"), "{text}");
}

/// Rows of the build side come out of these joins, so it cannot be sent to all executors; buckets that meet need no
/// exchange however small a side is.
#[tokio::test]
async fn joins_that_emit_their_build_side_meet_in_place_too() {
    let state = cluster();
    for sql in [
        "select * from a where v = 1 and exists (select 1 from b where b.k = a.k and b.v > a.v)",
        "select * from a where v = 1 and not exists (select 1 from b where b.k = a.k)",
        "select * from a left join b on a.k = b.k where a.v = 1 and a.k > 3",
        "select a.v, max(b.v) from a join b on a.k = b.k group by a.k, a.v",
    ] {
        let text = plan(&state, sql, PlanOptions::default()).await.unwrap();
        assert!(text.contains("by_bucket") && !text.contains("NetworkShuffleExec"), "{sql}\n{text}");
        assert!(!text.contains("NetworkBroadcastExec") && !text.contains("mode=Partial"), "{sql}\n{text}");
    }
}

/// A broadcast is built once per executor, which pays if the other side is much larger, or the build side tiny.
#[tokio::test]
async fn a_broadcast_is_small_beside_the_other_side() {
    let state = cluster();
    for (sql, broadcast, shuffle) in [
        ("select * from few x join few y on x.v = y.v", true, false),
        ("select * from few x join some y on x.v = y.v", true, false),
        ("select * from a join some s on a.v = s.v", true, false),
        ("select * from some x join some y on x.v = y.v", false, true),
        ("select * from some x left join some y on x.v = y.v", false, true),
        // They meet in place.
        ("select * from a join some_bucketed s on a.k = s.k", false, false),
        ("select * from a join some_bucketed s on a.v = s.k", true, false),
    ] {
        let text = plan(&state, sql, PlanOptions::default()).await.unwrap();
        let copied = text.contains("NetworkBroadcastExec") || text.contains("SmallTableExec");
        assert_eq!(copied, broadcast, "{sql}\n{text}");
        assert_eq!(text.contains("NetworkShuffleExec"), shuffle, "{sql}\n{text}");
    }
}

/// However the query lists its tables, those that meet in place are joined before anything is shuffled.
#[tokio::test]
async fn the_join_order_keeps_colocation() {
    let state = cluster();
    for from in [
        "a join b on a.k = b.k join other_count o on o.v = a.v",
        "other_count o join a on o.v = a.v join b on a.k = b.k",
        "(select a.k, a.v from other_count o join a on o.v = a.v) a join b on a.k = b.k",
    ] {
        let text = plan(&state, &format!("select a.v, b.v from {from}"), PlanOptions::default()).await.unwrap();
        assert!(text.contains("by_bucket"), "{from}\n{text}");
        assert_eq!(text.matches("NetworkShuffleExec").count(), 2, "{from}\n{text}");
    }
}

#[tokio::test]
async fn filters_reach_the_scan_that_has_their_column() {
    let state = cluster();
    for options in [PlanOptions::default(), PlanOptions { gather: true, ..PlanOptions::default() }] {
        for (sql, wanted) in [
            ("select * from a x join a y on x.k = y.v where x.v < 5 and y.k > 7", ["v@1 < 5", "k@0 > 7"]),
            ("select * from a x left join b y on x.k = y.v where x.v < 5 and x.k > 7", ["v@1 < 5", "k@0 > 7"]),
            ("select v from (select k as v, v as k from a) where v < 5 and k > 7", ["k@0 < 5", "v@1 > 7"]),
            ("select k, max(v) from a where v < 5 group by k having k > 7", ["v@1 < 5", "k@0 > 7"]),
        ] {
            let text = plan(&state, sql, options).await.unwrap();
            let scans: Vec<&str> = text.lines().filter(|line| line.contains("CayenneScanExec")).collect();
            assert!(wanted.iter().all(|w| scans.iter().any(|scan| scan.contains(w))), "{sql}\n{text}");
            assert!(!text.contains("FilterExec"), "{sql}\n{text}");
        }
    }
}

/// What a node above may rely on is not moved: a limit's rows, a NULL that an outer join made, a group that is empty.
#[tokio::test]
async fn filters_stay_above_what_they_would_change() {
    let state = cluster();
    for sql in [
        "select * from (select * from a limit 10) where v < 5",
        "select * from a left join b on a.k = b.k where b.v is null",
        "select * from (select v, row_number() over (order by k) n from a) where n < 5",
        "select * from (select count(*) c from a) where c < 5",
        "select * from (select k, random() r from a) where r < 0.5",
    ] {
        let text = plan(&state, sql, PlanOptions::default()).await.unwrap();
        // What a join finds out while it runs is only a hint.
        assert!(!text.replace("predicate=DynamicFilter [ empty ]", "").contains("predicate="), "{sql}\n{text}");
        assert!(text.contains("FilterExec"), "{sql}\n{text}");
    }
}

#[tokio::test]
async fn pruned_partitions_are_not_read() {
    let state = cluster();
    let text = plan(&state, "select * from a where k = 7", PlanOptions::default()).await.unwrap();
    assert_eq!(text.matches("partitions=1,").count(), 1, "{text}");
    assert!(text.contains(" tasks=1,") && !text.contains("partitions=0"), "only its owner gets a task\n{text}");
}

#[tokio::test]
async fn one_piece_gathers_right_above_the_scans() {
    let state = cluster();
    let options = PlanOptions { gather: true, ..PlanOptions::default() };
    let text = plan(&state, "select v, count(*) from a join b using (k, v) group by v", options).await.unwrap();
    assert!(!text.contains("NetworkShuffleExec") && text.contains("GatherExec"), "{text}");
    let lagging = "select first_value(v) ignore nulls over (partition by k order by v) from a";
    for sql in [lagging, "select array_agg(v) filter (where k > 1) over (partition by v) from a"] {
        plan(&state, sql, PlanOptions::default()).await.unwrap();
    }
    let by_nothing = "select count(v) from a group by grouping sets ((), ())";
    let error = plan(&state, by_nothing, PlanOptions::default()).await.unwrap_err();
    assert_eq!(error.replan, Some(Replan::InOnePiece), "{error}");
    plan(&state, by_nothing, options).await.unwrap();
}

/// The cluster, with these executors on another plan key.
fn with_other_key(executors: &[&str]) -> Arc<ClusterState> {
    let mut state = cluster().as_ref().clone();
    for executor in state.executors.values_mut().filter(|e| executors.contains(&e.id.0.as_str())) {
        executor.plan_key = "other".into();
    }
    Arc::new(state)
}

#[tokio::test]
async fn an_executor_with_another_plan_key_gets_stable_scans_and_no_task() {
    let sql = "select a.v, count(*) from a join b on a.k = b.k where a.v > 5 group by a.v";
    for options in [PlanOptions::default(), PlanOptions { gather: true, ..PlanOptions::default() }] {
        let text = plan(&with_other_key(&["e2"]), sql, options).await.unwrap();
        let lines = |node: &str| text.lines().filter(|line| line.contains(node)).collect::<Vec<_>>().join("\n");
        let (stable, local) = (lines("StableScanExec"), lines("CayenneScanExec"));
        assert!(stable.contains("127.0.0.2") && !stable.contains("127.0.0.1"), "{text}");
        assert!(local.contains("127.0.0.1") && !local.contains("127.0.0.2"), "{text}");
        assert!(stable.contains("v > Int64(5)") && text.contains("FilterExec"), "{text}");

        let text = plan(&with_other_key(&["e1", "e2"]), sql, options).await.unwrap();
        assert!(text.contains("StableScanExec: table=a, partitions=8"), "{text}");
        assert!(!text.contains("Network") && !text.contains("CayenneScanExec"), "{text}");
    }
}

#[tokio::test]
async fn a_partition_without_owner_is_an_error_that_names_it() {
    let mut state = cluster().as_ref().clone();
    apply(&mut state, Command::ExecutorDown { executor: ExecutorId("e1".into()), incarnation: "1".into() });
    let error = plan(&Arc::new(state), "select count(*) from a", PlanOptions::default()).await.unwrap_err();
    let error = error.error;
    assert_eq!(error.kind, ancho_core::error::ErrorKind::Unavailable);
    assert!(error.message.contains("table a: partition") && error.message.contains("127.0.0.1"), "{error}");
}
