//! Completes a table's statistics: from what the executors store, or else by internal queries.
use std::{
    collections::{BTreeMap, BTreeSet},
    iter::repeat,
    sync::Arc,
};

use ancho_control::state::Table;
use ancho_core::{error::Error, storable::is_text};
use arrow::{array::RecordBatch, datatypes::DataType};
use datafusion::{
    common::{ScalarValue, TableReference},
    datasource::provider_as_source,
    error::Result,
    execution::{FunctionRegistry, SessionState},
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, cast, ident, lit},
};
use futures::future::BoxFuture;

use super::{
    needs::Needs,
    sample::{MAX_CHARACTERS, MAX_COLUMNS, SAMPLE_ROWS, Sample, column_name, sampling_rate},
    stored,
    table::{TableStatistics, number, row_count},
};
use crate::{catalog::table::AnchoTable, refusal::PlanResult};

/// Runs queries on one state of the cluster.
pub trait QueryRunner: Send + Sync {
    /// The session that they run in.
    fn session_state(&self) -> &SessionState;

    /// A runner on the same state whose queries are no part of the statement, and see committed rows only.
    ///
    /// # Errors
    /// Its session cannot be made.
    fn detached(&self) -> PlanResult<Box<dyn QueryRunner>>;

    /// All rows of a plan.
    fn fetch_all(&self, plan: LogicalPlan) -> BoxFuture<'_, PlanResult<Vec<RecordBatch>>>;
}

/// Adds to `statistics` what they lack of `needs`.
pub(super) async fn complete(
    runner: &dyn QueryRunner,
    table: &Arc<Table>,
    needs: &Needs,
    mut statistics: TableStatistics,
) -> PlanResult<TableStatistics> {
    let Needs { mut keys, mut filtered, paths } = needs.missing_from(&statistics);
    if !paths.is_empty() {
        let counts = stored::count_paths(runner.session_state(), table, &paths).await.unwrap_or_default();
        Arc::make_mut(&mut statistics.paths).0.extend(paths.into_iter().zip(counts.into_iter().chain(repeat(0.0))));
        if keys.is_empty() && filtered.is_empty() {
            return Ok(statistics);
        }
    }
    // The sample of a small table has every row, and so gives exact counts.
    if row_count(table) <= SAMPLE_ROWS && keys.len() + needs.filtered.len() <= MAX_COLUMNS {
        filtered.extend(&needs.filtered);
        filtered.append(&mut keys);
    }
    // The sample of a large table shows its hot keys. With more columns, that of a smaller one might not be whole.
    if !keys.is_empty() && sampling_rate(table, &BTreeSet::new()) < 1.0 {
        filtered.extend(&needs.filtered);
        let room = MAX_COLUMNS.saturating_sub(filtered.len());
        filtered.extend(keys.iter().take(room));
    }
    if !filtered.is_empty() {
        // The new sample replaces the old one, whose columns other statements need.
        let others: Vec<usize> = statistics.sampled_columns().filter(|column| !filtered.contains(column)).collect();
        let room = MAX_COLUMNS.saturating_sub(filtered.len());
        filtered.extend(others.into_iter().take(room));
        if sampling_rate(table, &filtered) >= 1.0 {
            keys.retain(|key| !filtered.contains(key));
        }
    }
    if extend(runner.session_state(), table, &keys, &filtered, &mut statistics).await.is_some() {
        return Ok(statistics);
    }
    let stored = stored::fetch(runner.session_state(), table, &keys, &filtered).await;
    let (distinct, batches) = stored.map(|stored| (stored.distinct, stored.sample)).unzip();
    if !filtered.is_empty() {
        let batches = match batches {
            Some(batches) => batches,
            None => {
                let plan = sample_plan(runner.session_state(), table, &filtered)?;
                runner.fetch_all(plan).await?
            }
        };
        let sample = Sample::try_new(table, &filtered, &batches)?;
        if sample.complete {
            statistics.distinct.extend(&sample.distinct);
        }
        statistics.sample = Some(Arc::new(sample));
    }
    if let Some(distinct) = distinct {
        statistics.distinct.extend(distinct);
    } else if !keys.is_empty() {
        let plan = count_plan(runner.session_state(), table, &keys)?;
        let batches = runner.fetch_all(plan).await?;
        let counts = counts(&keys, &batches).ok_or_else(|| Error::internal("distinct counts are missing"))?;
        statistics.distinct.extend(counts);
    }
    Ok(statistics)
}

/// Fetches only the columns that the sample lacks. `None`, without a change, if all must be sampled again.
async fn extend(
    session: &SessionState,
    table: &Table,
    keys: &BTreeSet<usize>,
    filtered: &BTreeSet<usize>,
    statistics: &mut TableStatistics,
) -> Option<()> {
    let old = statistics.sample.clone().filter(|_| statistics.version == table.version)?;
    let shared = old.most_distinct()?;
    let missing = filtered.iter().copied().filter(|column| !old.distinct.contains_key(column));
    let fetched: BTreeSet<usize> = missing.chain([shared]).collect();
    let has_same_rate =
        [filtered, &fetched].iter().all(|columns| (sampling_rate(table, columns) >= 1.0) == old.complete);
    (has_same_rate && fetched.len() < filtered.len()).then_some(())?;
    let stored = stored::fetch(session, table, keys, &fetched).await?;
    let sample = old.joined(&Sample::try_new(table, &fetched, &stored.sample).ok()?, shared, filtered)?;
    if sample.complete {
        statistics.distinct.extend(&sample.distinct);
    }
    statistics.distinct.extend(stored.distinct);
    statistics.sample = Some(Arc::new(sample));
    Some(())
}

fn scan(table: &Arc<Table>, columns: &BTreeSet<usize>) -> Result<LogicalPlanBuilder> {
    let source = provider_as_source(Arc::new(AnchoTable::new(Arc::clone(table))));
    LogicalPlanBuilder::scan(TableReference::bare("analyzed"), source, Some(columns.iter().copied().collect()))
}

/// A column, without dictionary encoding.
fn values(table: &Table, column: usize) -> Expr {
    let field = table.schema.0.field(column);
    match field.data_type() {
        DataType::Dictionary(..) => cast(ident(field.name()), DataType::Utf8),
        _ => ident(field.name()),
    }
}

fn sample_plan(session: &SessionState, table: &Arc<Table>, columns: &BTreeSet<usize>) -> Result<LogicalPlan> {
    let mut plan = scan(table, columns)?;
    let rate = sampling_rate(table, columns);
    if rate < 1.0 {
        plan = plan.filter(session.udf("random")?.call(Vec::new()).lt(lit(rate)))?;
    }
    let left = session.udf("left")?;
    let output = |&column: &usize| {
        let value = match is_text(table.schema.0.field(column).data_type()) {
            // The cast copies the prefix out of a string view's buffers.
            true => cast(left.call(vec![values(table, column), lit(MAX_CHARACTERS)]), DataType::Utf8),
            false => values(table, column),
        };
        value.alias(column_name(column))
    };
    plan.project(columns.iter().map(output))?.build()
}

fn count_plan(session: &SessionState, table: &Arc<Table>, columns: &BTreeSet<usize>) -> Result<LogicalPlan> {
    let function = session.udaf("approx_distinct")?;
    let count = |&column: &usize| function.call(vec![values(table, column)]);
    scan(table, columns)?.aggregate(Vec::<Expr>::new(), columns.iter().map(count))?.build()
}

fn counts(columns: &BTreeSet<usize>, batches: &[RecordBatch]) -> Option<BTreeMap<usize, f64>> {
    let row = batches.iter().find(|batch| batch.num_rows() > 0)?;
    let counts = columns.iter().zip(row.columns());
    counts.map(|(column, array)| Some((*column, number(&ScalarValue::try_from_array(array, 0).ok()?)?))).collect()
}
