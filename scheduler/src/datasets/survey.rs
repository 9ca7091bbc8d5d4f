//! What an append has received for a table with a key, found before its rows are compared with the stored ones.
use ancho_connectors::filters::TimeColumn;
use ancho_core::error::Error;
use ancho_planner::{attempt::Attempt, refusal::PlanResult};
use ancho_semantics::{exact::sum::checked_sum, workarounds::functions::rank};
use arrow::{array::RecordBatch, datatypes::DataType};
use datafusion::{
    common::{JoinType, ScalarValue},
    functions_aggregate::expr_fn::{count, max},
    logical_expr::{Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, cast, ident, lit},
};

/// The executors count the rows that reach them under the same name.
const SUPERSEDED: &str = "dataset_acceleration_rows_superseded";

const ROWS: &str = "__ancho_rows";
const WANTED: &str = "__ancho_wanted";
const STORED_TIME: &str = "__ancho_stored_time";

/// What makes rows with a key costlier to compare, and how many there are.
pub(super) struct Survey {
    /// Some have the same key and time.
    pub(super) ties: bool,
    /// Some have no time.
    pub(super) untimed: bool,
    pub(super) received: Received,
}

/// The rows that `retention_sql` keeps.
#[derive(Debug, Clone, Copy)]
pub(super) struct Received {
    pub(super) rows: u64,
    /// Those that are not written, because a row of their key is newer.
    older: u64,
}

impl Received {
    /// Counts the rows that a committed append has not written. It is not called for a failed attempt.
    pub(super) fn count_superseded(self, dataset: &str, written: u64) {
        let unchanged = self.rows.saturating_sub(written).saturating_sub(self.older);
        for (reason, rows) in [("older", self.older), ("arrival", unchanged)] {
            metrics::counter!(SUPERSEDED, "dataset" => dataset.to_owned(), "reason" => reason).increment(rows);
        }
    }
}

/// Surveys the rows of one append.
pub(super) struct Surveyor<'a> {
    pub(super) attempt: &'a Attempt,
    pub(super) key: &'a [String],
    pub(super) time: &'a TimeColumn,
    /// The rows that `retention_sql` keeps.
    pub(super) undeleted: Option<&'a Expr>,
}

impl Surveyor<'_> {
    /// Rows count as older than those of their key in `stored` and, with `among_themselves`, in `rows`.
    pub(super) async fn survey(
        &self,
        rows: LogicalPlanBuilder,
        stored: LogicalPlanBuilder,
        among_themselves: bool,
    ) -> PlanResult<Survey> {
        let (time, key) = (self.time, Vec::from_iter(self.key.iter().map(ident)));
        let number = |condition: Expr| cast(condition, DataType::Int64);
        // Executors find functions by name, and their `sum` has another state than DataFusion's.
        let sum = |values: Expr| checked_sum().call(vec![values]);
        let is_in_key = key.contains(&time.column());
        let key_and_time = key.iter().cloned().chain((!is_in_key).then(|| time.column()));
        let wanted = self.undeleted.map_or(lit(1_i64), |undeleted| number(undeleted.clone()));
        let mut groups = rows.aggregate(key_and_time, [count(lit(1)).alias(ROWS), sum(wanted).alias(WANTED)])?;
        let mut older = lit(false);
        if !is_in_key {
            let alias = |index: usize| format!("__ancho_key_{index}");
            let columns = key.iter().enumerate().map(|(index, column)| column.clone().alias(alias(index)));
            let stored = stored.project(columns.chain([time.value().alias(STORED_TIME)]))?.build()?;
            let same_key = key.iter().enumerate().map(|(index, column)| column.clone().eq(ident(alias(index))));
            groups = groups.join_on(stored, JoinType::Left, same_key)?;
            older = is_older(time.value(), ident(STORED_TIME)).is_true();
            if among_themselves {
                let place = rank().partition_by(key.clone()).order_by(vec![time.value().sort(false, false)]).build()?;
                let index = groups.schema().fields().len();
                groups = groups.window([place])?;
                older = older.or(Expr::from(groups.schema().qualified_field(index)).gt(lit(1_i64)));
            }
        }
        let totals = [
            max(number(ident(ROWS).gt(lit(1_i64)))).alias("ties"),
            max(number(time.column().is_null())).alias("untimed"),
            sum(ident(WANTED)).alias("received"),
            sum(ident(WANTED) * number(older)).alias("older"),
        ];
        let row = only_row(self.attempt, groups.aggregate(Vec::<Expr>::new(), totals)?.build()?).await?;
        let total = |index: usize| -> PlanResult<u64> {
            let value = ScalarValue::try_from_array(row.column(index), 0)?.cast_to(&DataType::UInt64)?;
            // It is NULL without rows.
            Ok(u64::try_from(value).unwrap_or(0))
        };
        Ok(Survey {
            ties: total(0)? > 0,
            untimed: total(1)? > 0,
            received: Received { rows: total(2)?, older: total(3)? },
        })
    }
}

/// NULL is older than any time.
pub(super) fn is_older(new: Expr, old: Expr) -> Expr {
    new.clone().lt(old.clone()).or(new.is_null().and(old.is_not_null()))
}

/// The result of an aggregate without groups.
pub(super) async fn only_row(attempt: &Attempt, plan: LogicalPlan) -> PlanResult<RecordBatch> {
    let found = attempt.collect(plan).await?;
    Ok(found
        .into_iter()
        .find(|batch| batch.num_rows() > 0)
        .ok_or_else(|| Error::internal("an aggregate has no row"))?)
}
