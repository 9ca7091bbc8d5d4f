//! Turns the groups of a maintained aggregate into the partial states of a query that is coarser, or filters on its keys.
//!
//! Conditions on keys and expressions of them are evaluated above the scan, so all such queries share one cached view.
use std::{collections::HashMap, sync::Arc};

use ancho_core::tree::Tree;
use ancho_exec::plan::{aggregate_scan::AggregateScan, scan::CayenneScanExec};
use ancho_semantics::{
    dialect::floats::is_key_function,
    workarounds::barrier::{BarrierExec, Hides},
};
use ancho_types::measure::Measure;
use arrow::datatypes::{DECIMAL256_MAX_PRECISION, DataType, FieldRef, Schema};
use datafusion::{
    common::{
        ScalarValue, internal_datafusion_err,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::Operator,
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{BinaryExpr, CaseExpr, CastExpr, Column, IsNotNullExpr, IsNullExpr, LambdaExpr, Literal},
        utils::conjunction,
    },
    physical_expr_common::physical_expr::is_volatile,
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy},
        filter::FilterExec,
        projection::{ProjectionExec, ProjectionExpr},
        union::UnionExec,
    },
};

use super::{bucket_lineage::column_index, leakproof::cannot_fail};

/// Each grouping set reads the view's groups once.
pub(super) const MAX_SETS: usize = 16;
/// Most conditions on keys. They are nested into one expression.
pub(super) const MAX_CONDITIONS: usize = 32;
/// With more digits, the sum of one file's rows may overflow.
const SAFE_DIGITS: u8 = 28;

type Plan = Arc<dyn ExecutionPlan>;
type Expr = Arc<dyn PhysicalExpr>;

/// Whether an expression over the table has one value for all rows of a group.
pub(super) fn depends_on_keys(expr: &Expr, keys: &[usize], table: &Schema) -> bool {
    let walk = expr.apply(|part| {
        let (is_known, next) = match (compared_column(part), column_index(part)) {
            (Some(column), _) => (keys.contains(&column), TreeNodeRecursion::Jump),
            // A group holds both 0 and -0, which other expressions can tell apart.
            (_, Some(column)) => {
                (keys.contains(&column) && !table.field(column).data_type().is_floating(), TreeNodeRecursion::Continue)
            }
            // Its parameters are numbered after the columns of its input.
            _ => (!part.is::<LambdaExpr>(), TreeNodeRecursion::Continue),
        };
        Ok(if is_known { next } else { TreeNodeRecursion::Stop })
    });
    walk.is_ok_and(|end| end != TreeNodeRecursion::Stop) && !is_volatile(expr)
}

/// The operand of a null test or of the function that makes floats canonical, if that is a column.
fn compared_column(expr: &Expr) -> Option<usize> {
    let is_test = expr.is::<IsNullExpr>() || expr.is::<IsNotNullExpr>();
    let [operand] = expr.children()[..] else { return None };
    let widened = operand.downcast_ref::<CastExpr>().filter(|cast| cast.cast_type().is_floating());
    column_index(widened.map_or(operand, CastExpr::expr)).filter(|_| is_test || is_canonical(expr))
}

fn is_canonical(expr: &Expr) -> bool {
    expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| is_key_function(call.name()))
}

/// Whether each of the view's keys is a key of the query, so that no groups need merging.
pub(super) fn has_all_keys<'a>(wanted: impl IntoIterator<Item = &'a Expr>, keys: &[usize]) -> bool {
    let column = |key: &Expr| match key.children()[..] {
        [operand] if is_canonical(key) => column_index(operand),
        _ => column_index(key),
    };
    let wanted: Vec<usize> = wanted.into_iter().filter_map(column).collect();
    keys.iter().all(|key| wanted.contains(key))
}

/// A partial aggregate and the view that answers it. Expressions are over the table, and depend on the view's keys.
pub(super) struct Answer<'a> {
    pub(super) partial: &'a AggregateExec,
    pub(super) scan: &'a CayenneScanExec,
    pub(super) keys: &'a [Expr],
    pub(super) conditions: Vec<Expr>,
    /// Its outputs are the states alone.
    pub(super) view: AggregateScan,
}

impl Answer<'_> {
    /// A plan with the columns of the partial aggregate.
    pub(super) fn into_plan(self) -> Result<Plan> {
        let group_by = self.partial.group_expr();
        if group_by.is_single() {
            return self.grouped_by(&Vec::from_iter(0..self.keys.len()));
        }
        let (mut repeats, mut sets) = (HashMap::<u64, u64>::new(), Vec::new());
        for nulled in group_by.groups() {
            // As in DataFusion: a bit for each key that is left out, and above them the number of equal sets before it.
            let mask = nulled.iter().fold(0_u64, |mask, is_null| (mask << 1) | u64::from(*is_null));
            let earlier = repeats.entry(mask).or_default();
            sets.push(self.grouping_set(nulled, mask | (*earlier << self.keys.len()))?);
            *earlier += 1;
        }
        Ok(Arc::new(BarrierExec::new(UnionExec::try_new(sets)?, Hides::OrderAndPartitioning)))
    }

    fn grouping_set(&self, nulled: &[bool], id: u64) -> Result<Plan> {
        let used: Vec<usize> = (0..nulled.len()).filter(|key| !nulled[*key]).collect();
        let (input, schema) = (self.grouped_by(&used)?, self.partial.schema());
        let (mut columns, mut next) = (Vec::new(), 0);
        for (index, field) in schema.fields().iter().enumerate() {
            let expr: Expr = if index == nulled.len() {
                Arc::new(Literal::new(ScalarValue::from(id).cast_to(field.data_type())?))
            } else if nulled.get(index) == Some(&true) {
                Arc::new(Literal::new(ScalarValue::try_from(field.data_type())?))
            } else {
                next += 1;
                let column: Expr = Arc::new(Column::new(field.name(), next - 1));
                let measure =
                    index.checked_sub(nulled.len() + 1).and_then(|state| self.measure(self.view.outputs[state]));
                // Without keys, an average of no values has the count 0. A grouped one expects NULL.
                match (measure, field.data_type()) {
                    (Some(Measure::Count(_)), DataType::UInt64) if used.is_empty() => unless_zero(column)?,
                    _ => column,
                }
            };
            columns.push(ProjectionExpr { expr, alias: field.name().clone() });
        }
        // The constants of one set must not be taken for those of the union.
        Ok(Arc::new(BarrierExec::new(Arc::new(ProjectionExec::try_new(columns, input)?), Hides::Order)))
    }

    /// These keys of the query, and the states.
    fn grouped_by(&self, used: &[usize]) -> Result<Plan> {
        let keys = || used.iter().map(|key| &self.keys[*key]);
        let schema = self.partial.schema();
        let states = &schema.fields()[self.partial.group_expr().num_group_exprs()..];
        let fields: Vec<FieldRef> =
            used.iter().map(|key| &schema.fields()[*key]).chain(states).map(Arc::clone).collect();
        let positions: Option<Vec<usize>> = keys().map(|key| self.position(column_index(key)?)).collect();
        let groups = match positions.filter(|_| self.conditions.is_empty()) {
            Some(positions) => self.read(positions, fields.clone())?,
            None => self.computed(keys().cloned().collect(), &fields)?,
        };
        // A set without keys has a group even if there are no rows.
        let is_total = used.is_empty() && !self.partial.group_expr().is_single();
        if has_all_keys(keys(), &self.view.group_by) && !is_total {
            return Ok(groups);
        }
        let key = |index: usize| {
            let name = fields[index].name();
            (Arc::new(Column::new(name, index)) as Expr, name.clone())
        };
        let calls = self.partial.aggr_expr();
        Ok(Arc::new(AggregateExec::try_new(
            AggregateMode::PartialReduce,
            PhysicalGroupBy::new_single((0..used.len()).map(key).collect()),
            calls.to_vec(),
            vec![None; calls.len()],
            groups,
            self.partial.input_schema(),
        )?))
    }

    /// Where a column of the table is among the view's keys.
    fn position(&self, column: usize) -> Option<usize> {
        self.view.group_by.iter().position(|key| *key == column)
    }

    /// What one of the view's outputs holds, unless it is a key.
    fn measure(&self, output: usize) -> Option<Measure> {
        self.view.measures.get(output.checked_sub(self.view.group_by.len())?).copied()
    }

    /// The scan of these keys of the view, and the states.
    fn read(&self, mut outputs: Vec<usize>, fields: Vec<FieldRef>) -> Result<Plan> {
        outputs.extend(&self.view.outputs);
        let schema = Arc::new(Schema::new_with_metadata(fields, self.partial.schema().metadata().clone()));
        Ok(Arc::new(self.scan.aggregated(AggregateScan { outputs, ..self.view.clone() }, schema)?))
    }

    /// These expressions and the states, as `fields`, for the groups that pass the conditions.
    fn computed(&self, keys: Vec<Expr>, fields: &[FieldRef]) -> Result<Plan> {
        let (table, width) = (&self.view.schema, self.view.group_by.len());
        let mut read: Vec<FieldRef> = self.view.group_by.iter().map(|key| Arc::clone(&table.fields()[*key])).collect();
        let mut columns: Vec<Expr> = keys.into_iter().map(|key| self.over_groups(key)).collect::<Result<_>>()?;
        for (state, output) in fields[columns.len()..].iter().zip(&self.view.outputs) {
            let mut column: Expr = Arc::new(Column::new(state.name(), read.len()));
            let mut field = state.as_ref().clone();
            // A total may only overflow once its group has passed the conditions.
            if let Some(Measure::Sum(summed)) = self.measure(*output)
                && let DataType::Decimal128(digits, scale) = table.field(summed).data_type()
                && *digits > SAFE_DIGITS
                && !self.conditions.is_empty()
            {
                column = Arc::new(CastExpr::new(column, state.data_type().clone(), None));
                field = field.with_data_type(DataType::Decimal256(DECIMAL256_MAX_PRECISION, *scale));
            }
            columns.push(column);
            read.push(Arc::new(field));
        }
        let mut groups = self.read(Vec::from_iter(0..width), read)?;
        if !self.conditions.is_empty() {
            groups = Arc::new(FilterExec::try_new(self.over_groups(self.predicate()?)?, groups)?);
        }
        let named = |(expr, field): (Expr, &FieldRef)| ProjectionExpr { expr, alias: field.name().clone() };
        let columns: Vec<ProjectionExpr> = columns.into_iter().zip(fields).map(named).collect();
        Ok(Arc::new(BarrierExec::new(Arc::new(ProjectionExec::try_new(columns, groups)?), Hides::Order)))
    }

    /// As in a scan, a condition that can fail sees only what has passed the safe ones and those before it.
    fn predicate(&self) -> Result<Expr> {
        let (safe, others): (Vec<Expr>, Vec<Expr>) =
            self.conditions.iter().cloned().partition(|condition| cannot_fail(condition, &self.view.schema));
        let mut predicate = (!safe.is_empty()).then(|| conjunction(safe));
        for condition in others {
            predicate = Some(match predicate {
                Some(guard) => {
                    let otherwise: Expr = Arc::new(Literal::new(ScalarValue::from(false)));
                    Arc::new(CaseExpr::try_new(None, vec![(guard, condition)], Some(otherwise))?) as Expr
                }
                None => condition,
            });
        }
        Ok(conjunction(predicate))
    }

    /// An expression over the table as one over all keys of the view.
    fn over_groups(&self, expr: Expr) -> Result<Expr> {
        let renumbered = expr.transform_up(|part| {
            let Some(column) = part.downcast_ref::<Column>() else { return Ok(Transformed::no(part)) };
            let position = self.position(column.index());
            let position = position.ok_or_else(|| internal_datafusion_err!("{column} is not a grouping column"))?;
            Ok(Transformed::yes(Arc::new(Column::new(column.name(), position)) as Expr))
        });
        renumbered.data()
    }
}

fn unless_zero(count: Expr) -> Result<Expr> {
    let zero: Expr = Arc::new(Literal::new(ScalarValue::from(0_u64)));
    let has_values: Expr = Arc::new(BinaryExpr::new(Arc::clone(&count), Operator::NotEq, zero));
    Ok(Arc::new(CaseExpr::try_new(None, vec![(has_values, count)], None)?))
}
