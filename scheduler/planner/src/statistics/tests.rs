//! Statistics collected from tables in memory, the estimates made from them, and the cache's decisions.
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::state::{ColumnSummary, Partition, Schema, Table, TableName};
use ancho_core::{
    ids::{PartitionId, TableId},
    partition::{PartitionKey, PartitionSpec},
    tree::Tree,
};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use datafusion::{
    common::tree_node::Transformed,
    datasource::{MemTable, provider_as_source},
    execution::SessionState,
    logical_expr::{LogicalPlan, TableScan, col, execution_props::ExecutionProps},
    physical_plan,
    prelude::SessionContext,
};
use futures::future::BoxFuture;

use super::{
    Estimator, QueryRunner,
    cache::{BACKOFF, Cache, Step},
    collection::ensure,
    needs::{self, Needs},
    queries::complete,
    table::TableStatistics,
};
use crate::{catalog::table::AnchoTable, refusal::PlanResult};

/// A table in which each column holds the row number modulo its distinct count.
fn table(id: u64, name: &str, rows: i64, columns: &[(&str, i64)]) -> (Table, RecordBatch) {
    let array = |values: i64| Arc::new(Int64Array::from_iter_values((0..rows).map(|row| row % values))) as ArrayRef;
    let batch = RecordBatch::try_from_iter(columns.iter().map(|(name, values)| (*name, array(*values)))).unwrap();
    let summary =
        |values: i64| ColumnSummary { nulls: Some(0), min: Some("0".into()), max: Some((values - 1).to_string()) };
    let partition = Partition {
        id: PartitionId(id),
        key: PartitionKey::default(),
        epoch: 1,
        owners: Vec::new(),
        eligible: Vec::new(),
        joined_at: BTreeMap::new(),
        journal: None,
        version: 1,
        rows: rows as u64,
        bytes: 1,
        commits: Vec::new(),
        columns: Vec::new(),
    };
    let table = Table {
        id: TableId(id),
        name: TableName::public(name),
        schema: Schema(batch.schema()),
        partition_spec: PartitionSpec::new(Vec::new()),
        primary_key: Vec::new(),
        params: BTreeMap::new(),
        dataset: None,
        load: None,
        version: 1,
        schema_version: 0,
        params_version: 0,
        alterations: Vec::new(),
        partitions: [(partition.id, partition)].into(),
        columns: columns.iter().map(|(_, values)| summary(*values)).collect(),
    };
    (table, batch)
}

/// Runs every scan on one batch.
struct InMemory(SessionState, RecordBatch);

impl QueryRunner for InMemory {
    fn session_state(&self) -> &SessionState {
        &self.0
    }

    fn detached(&self) -> PlanResult<Box<dyn QueryRunner>> {
        Ok(Box::new(Self(self.0.clone(), self.1.clone())))
    }

    fn fetch_all(&self, plan: LogicalPlan) -> BoxFuture<'_, PlanResult<Vec<RecordBatch>>> {
        let rows = MemTable::try_new(self.1.schema(), vec![vec![self.1.clone()]]).unwrap();
        let source = provider_as_source(Arc::new(rows));
        let plan = plan.transform_up(|node| {
            Ok(Transformed::yes(match node {
                LogicalPlan::TableScan(scan) => LogicalPlan::TableScan(TableScan { source: source.clone(), ..scan }),
                other => other,
            }))
        });
        let plan = plan.unwrap().data;
        Box::pin(async move {
            let physical = self.0.create_physical_plan(&plan).await.unwrap();
            Ok(physical_plan::collect(physical, self.0.task_ctx()).await.unwrap())
        })
    }
}

struct Database {
    context: SessionContext,
    tables: Vec<(Arc<Table>, RecordBatch)>,
}

impl Database {
    fn new() -> Self {
        let context = SessionContext::new();
        let tables = [
            table(1, "fact", 20_000, &[("id", 20_000), ("dim", 100), ("part", 400), ("supplier", 50)]),
            table(2, "dim", 100, &[("id", 100), ("kind", 10), ("parity", 2)]),
            table(3, "offers", 400, &[("part", 400), ("supplier", 50)]),
            // Most of its keys are not in the fact table, as with a calendar.
            table(4, "calendar", 1000, &[("id", 1000), ("slot", 50)]),
            table(5, "big", 140_000, &[("id", 140_000), ("kind", 4)]),
        ];
        let tables: Vec<_> = tables.into_iter().map(|(table, rows)| (Arc::new(table), rows)).collect();
        for (table, _) in &tables {
            context.register_table(table.name.table.as_str(), Arc::new(AnchoTable::new(table.clone()))).unwrap();
        }
        Self { context, tables }
    }

    async fn plan(&self, sql: &str) -> LogicalPlan {
        self.context.sql(sql).await.unwrap().into_optimized_plan().unwrap()
    }

    /// With the statistics of all columns.
    async fn estimator(&self) -> Estimator {
        let mut all = HashMap::new();
        for (table, rows) in &self.tables {
            let columns: BTreeSet<usize> = (0..rows.num_columns()).collect();
            let needs = Needs::of_columns(columns.clone(), columns);
            let runner = InMemory(self.context.state(), rows.clone());
            let statistics = complete(&runner, table, &needs, TableStatistics::empty(table, Instant::now())).await;
            let statistics = statistics.unwrap();
            assert!(needs.missing_from(&statistics).is_empty());
            all.insert(table.id, Arc::new(statistics));
        }
        Estimator::new(all, ExecutionProps::new())
    }

    async fn assert_rows(&self, estimator: &Estimator, cases: &[(&str, f64)]) {
        for (sql, expected) in cases {
            let rows = estimator.rows(&self.plan(sql).await);
            assert!((0.8..1.25).contains(&(rows / expected)), "{sql}: {rows}, not {expected}");
        }
    }
}

#[tokio::test]
async fn estimates_with_statistics_are_near_the_true_row_counts() {
    let database = Database::new();
    let estimator = database.estimator().await;
    let cases = [
        ("SELECT * FROM dim WHERE kind = 3 AND parity = 1", 10.0),
        ("SELECT * FROM dim WHERE kind = 3 AND parity = 0", 1.0),
        ("SELECT * FROM big WHERE kind = 1", 35_000.0),
        ("SELECT * FROM big WHERE id > 200000", 1.0),
        ("SELECT * FROM fact f JOIN dim d ON f.dim = d.id", 20_000.0),
        ("SELECT * FROM fact f JOIN dim d ON f.dim = d.id WHERE d.kind = 3", 2000.0),
        ("SELECT * FROM fact f JOIN dim d ON CAST(f.dim AS INT) = CAST(d.id AS INT) WHERE d.kind = 3", 2000.0),
        ("SELECT * FROM fact f JOIN dim d ON f.dim = d.id WHERE d.id < 10 AND f.dim < 10", 2000.0),
        ("SELECT * FROM fact f JOIN calendar c ON f.dim = c.id WHERE c.id < 10", 2000.0),
        ("SELECT * FROM fact f JOIN offers o ON f.part = o.part AND f.supplier = o.supplier", 20_000.0),
        ("SELECT * FROM fact WHERE dim IN (SELECT id FROM dim WHERE kind = 3)", 2000.0),
        ("SELECT * FROM fact f WHERE NOT EXISTS (SELECT 1 FROM dim d WHERE d.id = f.dim AND d.kind < 5)", 10_000.0),
        ("SELECT * FROM fact f LEFT JOIN dim d ON f.dim = d.id AND d.kind = 3", 20_000.0),
        ("SELECT * FROM fact f LEFT JOIN dim d ON f.dim = d.id AND d.kind < 5 WHERE d.id IS NULL", 10_000.0),
        ("SELECT d.id, d.kind, count(*) FROM fact f JOIN dim d ON f.dim = d.id GROUP BY d.id, d.kind", 100.0),
        ("SELECT DISTINCT kind FROM dim WHERE kind IN (1, 2)", 2.0),
        ("SELECT count(*) FROM fact", 1.0),
        ("SELECT id FROM dim UNION ALL SELECT part FROM offers", 500.0),
        ("SELECT id, row_number() OVER (ORDER BY id) FROM fact ORDER BY id LIMIT 7", 7.0),
        // The division fails on the sample, so the default for an inequality applies.
        ("SELECT * FROM dim WHERE 10 / kind > 1", 33.0),
    ];
    database.assert_rows(&estimator, &cases).await;

    let plan = database.plan("SELECT id FROM dim WHERE kind = 3").await;
    assert!((estimator.distinct(&plan, &col("id")) - 10.0).abs() < 0.01);
    assert_eq!(estimator.domain(&plan, &col("id")), 100.0);
}

#[tokio::test]
async fn without_statistics_joins_follow_foreign_keys_and_ranges_follow_bounds() {
    let cases = [
        ("SELECT * FROM fact f JOIN dim d ON f.dim = d.id", 20_000.0),
        ("SELECT * FROM big WHERE id >= 1000 AND id < 1020", 20.0),
        ("SELECT * FROM (VALUES (1), (2), (3)) v (a) CROSS JOIN dim", 300.0),
    ];
    Database::new().assert_rows(&Estimator::default(), &cases).await;
}

#[tokio::test]
async fn a_huge_conjunct_is_estimated_roughly_and_the_others_still_count() {
    let database = Database::new();
    let list: Vec<String> = (0..3000).map(|value| (value * 2).to_string()).collect();
    let sql = format!("SELECT * FROM big WHERE id IN ({}) AND kind < 2", list.join(", "));
    database.assert_rows(&database.estimator().await, &[(sql.as_str(), 1500.0)]).await;
}

#[tokio::test]
async fn only_joined_grouped_and_filtered_columns_are_needed() {
    let database = Database::new();
    let sql = "SELECT f.part, sum(f.id) FROM fact f JOIN (SELECT id AS k, kind FROM dim) d ON f.dim = d.k \
               WHERE d.kind = 3 GROUP BY f.part";
    let found: Vec<Needs> = needs::of_plan(&database.plan(sql).await).into_iter().map(|(_, needs)| needs).collect();
    let of_fact = Needs::of_columns([1, 2].into(), BTreeSet::new());
    assert_eq!(found, [of_fact, Needs::of_columns([0].into(), [1].into())]);
    assert!(needs::of_plan(&database.plan("SELECT kind FROM dim WHERE id = 1").await).is_empty());
}

fn counted(table: &Table, now: Instant) -> TableStatistics {
    let mut statistics = TableStatistics::empty(table, now);
    statistics.distinct.insert(0, 10.0);
    statistics
}

fn step(cache: &Cache, table: &Table, now: Instant) -> Step {
    cache.next_step(table, &Needs::of_columns([0].into(), BTreeSet::new()), now, now + Duration::from_secs(1))
}

#[test]
fn one_statement_collects_while_others_wait_until_its_deadline() {
    let (cache, (table, _), now) = (Cache::default(), table(1, "t", 100, &[("k", 10)]), Instant::now());
    let claim = step(&cache, &table, now);
    assert!(matches!(claim, Step::Collect(..)));
    let later = step(&cache, &table, now + Duration::from_secs(5));
    assert!(matches!(later, Step::Wait(_, until) if until == now + Duration::from_secs(1)));
    drop(claim);
    assert!(matches!(step(&cache, &table, now), Step::Collect(..)), "a cancelled collection is taken over");
    cache.finish(table.id, None, now);
    assert!(matches!(step(&cache, &table, now), Step::Proceed));
    assert!(matches!(step(&cache, &table, now + BACKOFF), Step::Collect(..)));
}

/// Its queries never end.
struct Stuck(SessionState);

impl QueryRunner for Stuck {
    fn session_state(&self) -> &SessionState {
        &self.0
    }

    fn detached(&self) -> PlanResult<Box<dyn QueryRunner>> {
        Ok(Box::new(Self(self.0.clone())))
    }

    fn fetch_all(&self, _: LogicalPlan) -> BoxFuture<'_, PlanResult<Vec<RecordBatch>>> {
        Box::pin(std::future::pending())
    }
}

#[tokio::test]
async fn planning_goes_on_at_the_deadline_and_so_does_the_collection() {
    let (cache, table) = (Arc::new(Cache::default()), Arc::new(table(1, "t", 100, &[("k", 10)]).0));
    let (runner, needs) = (Stuck(SessionContext::new().state()), Needs::of_columns([0].into(), BTreeSet::new()));
    let deadline = Instant::now() + Duration::from_millis(20);
    ensure(&runner, &cache, Arc::clone(&table), &needs, deadline).await;
    assert!(cache.get(&table).is_none());
    assert!(matches!(step(&cache, &table, Instant::now()), Step::Wait(_, until) if until == deadline));
}

#[test]
fn statistics_are_collected_again_after_a_material_change() {
    let (cache, (first, _), now) = (Cache::default(), table(1, "t", 100, &[("k", 10)]), Instant::now());
    let first = Table { version: 10, ..first };
    cache.finish(first.id, Some(counted(&first, now)), now);
    for (rows, version, schema_version, seconds, collects) in [
        (115, 11, 0, 0, false),
        (125, 11, 0, 0, true),
        (75, 11, 0, 0, true),
        (100, 200, 0, 1, false),
        (100, 200, 0, 60, true),
        (100, 10, 0, 100_000, false),
        (100, 11, 1, 0, true),
        (5, 9, 0, 0, false),
    ] {
        let changed = Table { version, schema_version, ..table(1, "t", rows, &[("k", 10)]).0 };
        let next = step(&cache, &changed, now + Duration::from_secs(seconds));
        assert_eq!(matches!(next, Step::Collect(..) | Step::Refresh(..)), collects, "{rows} rows at version {version}");
        assert_eq!(matches!(next, Step::Refresh(..)), seconds == 60, "{rows} rows at version {version}");
        assert_eq!(cache.get(&changed).is_some(), schema_version == 0);
    }
}

#[test]
fn old_statistics_serve_while_all_their_columns_are_collected_again() {
    let (cache, (first, _), now) =
        (Cache::default(), table(1, "t", 100, &[("k", 10), ("v", 5), ("w", 2)]), Instant::now());
    let mut old = counted(&first, now);
    old.distinct.insert(1, 5.0);
    cache.finish(first.id, Some(old), now);
    let (changed, later) = (Table { version: first.version + 100, ..first }, now + Duration::from_secs(60));
    let claim = step(&cache, &changed, later);
    assert!(matches!(&claim, Step::Refresh(_, all) if all.keys == BTreeSet::from([0, 1])));
    assert!(matches!(step(&cache, &changed, later), Step::Proceed));
    let unknown = Needs::of_columns([2].into(), BTreeSet::new());
    assert!(matches!(cache.next_step(&changed, &unknown, later, later), Step::Wait(..)));
}

#[test]
fn the_least_recently_used_table_is_evicted() {
    let (cache, now) = (Cache::with_capacity(10_000), Instant::now());
    let tables = [1, 2, 3].map(|id| table(id, "t", 100, &[("k", 10)]).0);
    for table in &tables {
        cache.finish(table.id, Some(counted(table, now)), now);
        assert!(cache.get(&tables[0]).is_some());
    }
    assert_eq!(tables.map(|table| cache.get(&table).is_some()), [true, false, true]);
}
