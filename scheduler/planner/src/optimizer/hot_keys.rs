//! The rule `ancho_spread_hot_keys`: [salts](ancho_exec::plan::salt) a shuffled join in which a few keys, or NULL, have
//! so many rows that their task would do most of the work. [`super::join_selection`] applies it.
use std::sync::Arc;

use ancho_exec::plan::salt::{SaltExec, Salting};
use datafusion::{
    common::{JoinType, NullEquality},
    error::Result,
    logical_expr::{Expr, Join, Operator},
    physical_expr::{
        PhysicalExpr,
        expressions::{BinaryExpr, Column, is_not_null, lit},
    },
    physical_plan::{ExecutionPlan, filter::FilterExec, joins::HashJoinExec, projection::ProjectionExec},
};

use crate::statistics::{Estimator, Frequencies};

/// Its name in `disable_rules`.
pub const NAME: &str = "ancho_spread_hot_keys";

/// A key is hot if it has this part of the rows that are one task's due, and at least `MIN_ROWS`.
const HOT_SHARE: f64 = 0.5;
const MIN_ROWS: f64 = 16.0;
/// Salts are hashed to tasks, so it takes many to load all evenly.
const SALTS_PER_TASK: usize = 16;
const MAX_SALTS: usize = 512;

type Plan = Arc<dyn ExecutionPlan>;

/// What to spread. NULL keys always are, on both inputs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Hash)]
pub(super) struct Skew {
    /// The input that has the hot keys.
    side: usize,
    hot_keys: Vec<Vec<u8>>,
    salts: i32,
}

/// `None` if the join's keys are spread well enough, or cannot be salted.
pub(super) fn detect(join: &Join, estimator: &Estimator, tasks: usize) -> Option<Skew> {
    if tasks < 2 || join.on.is_empty() || join.null_aware || join.null_equality != NullEquality::NullEqualsNothing {
        return None;
    }
    let (left, right): (Vec<&Expr>, Vec<&Expr>) = join.on.iter().map(|(left, right)| (left, right)).unzip();
    let inputs = [estimator.frequencies(&join.left, &left), estimator.frequencies(&join.right, &right)];
    // With a condition besides the keys, one copy of a row cannot tell whether the row has a match.
    let may_copy =
        |side| join.filter.is_none() || !(is_padded(join.join_type, side) || is_tested(join.join_type, side));
    skew(&inputs, [may_copy(0), may_copy(1)], tasks)
}

fn skew(inputs: &[Frequencies; 2], may_copy: [bool; 2], tasks: usize) -> Option<Skew> {
    let total = inputs[0].rows + inputs[1].rows;
    let is_hot = |rows: f64| rows >= MIN_ROWS && rows >= HOT_SHARE * total / tasks as f64;
    let hot = |side: usize| inputs[side].frequent.iter().filter(move |(_, rows)| may_copy[1 - side] && is_hot(**rows));
    let hot_rows = |side: usize| hot(side).map(|(_, rows)| *rows).sum::<f64>();
    let side = usize::from(hot_rows(1) > hot_rows(0));
    let hot_keys: Vec<Vec<u8>> = hot(side).map(|(key, _)| key.clone()).collect();
    let other = &inputs[1 - side];
    let copied: f64 =
        hot_keys.iter().map(|key| other.frequent.get(key).copied().unwrap_or(other.rows / other.distinct)).sum();
    // The copies at most double the rows that are shuffled.
    let salts = ((SALTS_PER_TASK * tasks).min(MAX_SALTS) as f64).min(total / copied.max(1.0)) as i32;
    let is_skewed = !hot_keys.is_empty() || is_hot(inputs[0].nulls + inputs[1].nulls);
    (is_skewed && salts > 1).then_some(Skew { side, hot_keys, salts })
}

/// Whether an outer join emits the rows of this input that have no match.
fn is_padded(join_type: JoinType, side: usize) -> bool {
    matches!((join_type, side), (JoinType::Full, _) | (JoinType::Left, 0) | (JoinType::Right, 1))
}

/// Whether the join emits only rows of this input, by whether they have a match.
fn is_tested(join_type: JoinType, side: usize) -> bool {
    use JoinType::{LeftAnti, LeftMark, LeftSemi, RightAnti, RightMark, RightSemi};
    matches!((join_type, side), (LeftSemi | LeftAnti | LeftMark, 0) | (RightSemi | RightAnti | RightMark, 1))
}

/// The rows of `join`, from a join of salted inputs; `None` if its keys do not allow that. `finish` chooses the build
/// side of that join, and keeps the order of its columns.
pub(super) fn salted(
    join: &HashJoinExec,
    skew: &Skew,
    finish: impl FnOnce(&HashJoinExec) -> Result<Plan>,
) -> Result<Option<Plan>> {
    let Some(keys) = key_columns(join) else { return Ok(None) };
    let (join_type, other) = (*join.join_type(), 1 - skew.side);
    let salt = |side: usize, input: &Plan| -> Result<Plan> {
        // A semi join needs one match, which the copy with salt 0 gets.
        let hot_keys = if side == other && is_tested(join_type, side) { Vec::new() } else { skew.hot_keys.clone() };
        let columns = keys.iter().map(|pair| pair[side]).collect();
        let salting = Salting { columns, hot_keys, salts: skew.salts, replicates: side == other };
        Ok(Arc::new(SaltExec::try_new(Arc::clone(input), salting)?))
    };
    let (left, right) = (salt(0, join.left())?, salt(1, join.right())?);
    let widths = [join.left().schema().fields().len(), join.right().schema().fields().len()];
    let mut on = join.on().to_vec();
    on.push((column(&left, widths[0]), column(&right, widths[1])));
    let mut plan = finish(&join.builder().with_new_children(vec![left, right])?.with_on(on).build()?)?;

    let salts = match (0..2).find(|side| is_tested(join_type, *side)) {
        Some(side) => vec![widths[side]],
        None => vec![widths[0], widths[0] + 1 + widths[1]],
    };
    if is_padded(join_type, other) && !skew.hot_keys.is_empty() {
        // A further copy without a match is no row of the result.
        let is_original = Arc::new(BinaryExpr::new(column(&plan, salts[other]), Operator::LtEq, lit(0_i32)));
        let is_matched = is_not_null(column(&plan, salts[skew.side]))?;
        plan = Arc::new(FilterExec::try_new(Arc::new(BinaryExpr::new(is_original, Operator::Or, is_matched)), plan)?);
    }
    let schema = plan.schema();
    let kept = schema.fields().iter().enumerate().filter(|(index, _)| !salts.contains(index));
    let kept: Vec<_> = kept.map(|(index, field)| (column(&plan, index), field.name().clone())).collect();
    Ok(Some(Arc::new(ProjectionExec::try_new(kept, plan)?)))
}

/// The left and right column of each key, if keys are equal exactly where their bytes are.
fn key_columns(join: &HashJoinExec) -> Option<Vec<[u64; 2]>> {
    if join.projection.is_some() || join.fetch().is_some() {
        return None;
    }
    let (left, right) = (join.left().schema(), join.right().schema());
    let pair = |(left_key, right_key): &(Arc<dyn PhysicalExpr>, Arc<dyn PhysicalExpr>)| {
        let pair = [left_key.downcast_ref::<Column>()?.index(), right_key.downcast_ref::<Column>()?.index()];
        let data_type = left.field(pair[0]).data_type();
        let is_plain = !data_type.is_floating() && !data_type.is_nested();
        (is_plain && data_type == right.field(pair[1]).data_type()).then(|| pair.map(|index| index as u64))
    };
    join.on().iter().map(pair).collect()
}

fn column(plan: &Plan, index: usize) -> Arc<dyn PhysicalExpr> {
    Arc::new(Column::new(plan.schema().field(index).name(), index))
}

#[cfg(test)]
mod tests {
    use ancho_exec::plan::salt::encode_keys;
    use arrow::{
        array::{ArrayRef, Int64Array, RecordBatch},
        util::pretty::pretty_format_batches,
    };
    use datafusion::{
        datasource::memory::MemorySourceConfig,
        physical_plan::{
            collect,
            joins::{HashJoinExecBuilder, PartitionMode},
        },
    };

    use super::*;

    fn input(rows: f64, nulls: f64, hot: f64) -> Frequencies {
        Frequencies { rows, distinct: 1000.0, nulls, frequent: [(vec![7], hot)].into() }
    }

    #[test]
    fn a_key_is_hot_by_its_share_of_a_task() {
        let found = |inputs: [Frequencies; 2], tasks| skew(&inputs, [true; 2], tasks).map(|s| (s.side, s.salts));
        assert_eq!(found([input(1e3, 0.0, 1.0), input(1e5, 0.0, 1e4)], 2), None);
        assert_eq!(found([input(1e3, 0.0, 1.0), input(1e5, 0.0, 1e4)], 8), Some((1, 128)));
        assert_eq!(found([input(1e5, 0.0, 6e4), input(1e5, 0.0, 5e4)], 2), Some((0, 4)));
    }

    #[test]
    fn nulls_are_spread_even_if_nothing_may_be_copied() {
        let nulls = skew(&[input(1e3, 0.0, 1.0), input(1e5, 4e4, 5e4)], [false; 2], 2);
        assert_eq!(nulls, Some(Skew { side: 0, hot_keys: Vec::new(), salts: 32 }));
        assert_eq!(skew(&[input(1e3, 0.0, 1.0), input(1e5, 0.0, 5e4)], [false, true], 2), None);
    }

    /// A key column, in which 0 stands for NULL, and a row number.
    fn table(keys: &[i64]) -> Plan {
        let values: Int64Array = keys.iter().map(|key| Some(*key).filter(|key| *key != 0)).collect();
        let numbers = Int64Array::from_iter_values(0..keys.len() as i64);
        let columns: [(&str, ArrayRef); 2] = [("k", Arc::new(values)), ("n", Arc::new(numbers))];
        let batch = RecordBatch::try_from_iter(columns).unwrap();
        MemorySourceConfig::try_new_exec(&[vec![batch.clone()]], batch.schema(), None).unwrap()
    }

    async fn sorted_rows(plan: Plan) -> Vec<String> {
        let text = pretty_format_batches(&collect(plan, Arc::default()).await.unwrap()).unwrap().to_string();
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    }

    #[tokio::test]
    async fn every_join_type_keeps_its_rows() {
        use JoinType::{Full, Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightAnti, RightMark, RightSemi};
        // Hot keys with many matches, with fewer matches than salts, and with none on either input.
        let hot = encode_keys(&[Arc::new(Int64Array::from(vec![1, 2, 3, 4])) as ArrayRef]).unwrap();
        let hot_keys: Vec<Vec<u8>> = hot.iter().map(|key| key.data().to_vec()).collect();
        let (left, right) = (table(&[1, 1, 1, 1, 2, 3, 3, 0, 0, 5, 6]), table(&[1, 1, 2, 4, 4, 0, 0, 5, 7]));
        for join_type in [Inner, Left, Right, Full, LeftSemi, LeftAnti, LeftMark, RightSemi, RightAnti, RightMark] {
            for (side, swap) in [(0, false), (0, true), (1, false), (1, true)] {
                let on = vec![(column(&left, 0), column(&right, 0))];
                let join = HashJoinExecBuilder::new(Arc::clone(&left), Arc::clone(&right), on, join_type);
                let join = join.with_partition_mode(PartitionMode::Partitioned).build().unwrap();
                let finish = |join: &HashJoinExec| match swap {
                    true => join.swap_inputs(PartitionMode::Partitioned),
                    false => join.builder().build_exec(),
                };
                let plan =
                    salted(&join, &Skew { side, hot_keys: hot_keys.clone(), salts: 3 }, finish).unwrap().unwrap();
                assert_eq!(sorted_rows(plan).await, sorted_rows(Arc::new(join)).await, "{join_type} {side} {swap}");
            }
        }
    }
}
