//! The rows of a plan that have one of some keys, by semi joins as near to the scans as possible.
use std::sync::Arc;

use ancho_core::tree::Tree;
use ancho_semantics::workarounds::correlated::has_subquery;
use arrow::{
    array::{Array, RecordBatch},
    datatypes::{DataType, Field, Schema},
};
use datafusion::{
    common::{
        DFSchema, JoinConstraint, JoinType, NullEquality,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    logical_expr::{Distinct, Expr, ExprSchemable, Join, LogicalPlan, Operator},
};

use super::{
    plans::{Numbers, columns, held, with_input, with_inputs},
    rules::{outer_side, partition_keys},
};

/// Values of keys, a column for each.
#[derive(Debug, Clone)]
pub(super) struct Keys {
    rows: RecordBatch,
    matches_null: bool,
    numbers: Numbers,
}

/// An expression, and the column of the keys that it must equal.
type Pair = (Expr, usize);

impl Keys {
    /// If `null_is_key`, NULL matches NULL.
    pub(super) fn new(rows: RecordBatch, null_is_key: bool, numbers: &Numbers) -> Self {
        // Only a join that ignores NULL can use an index.
        let matches_null = null_is_key && rows.columns().iter().any(|column| column.logical_null_count() > 0);
        Self { rows, matches_null, numbers: numbers.clone() }
    }

    /// No values of these expressions over `plan`.
    pub(super) fn none(plan: &LogicalPlan, keys: &[Expr], numbers: &Numbers) -> Result<Self> {
        let field = |(at, key): (usize, &Expr)| Ok(Field::new(format!("k{at}"), key.get_type(plan.schema())?, true));
        let fields = keys.iter().enumerate().map(field).collect::<Result<Vec<_>>>()?;
        Ok(Self::new(RecordBatch::new_empty(Arc::new(Schema::new(fields))), false, numbers))
    }

    /// Exactly the rows of `plan` in which the expressions `keys` have one of the values.
    pub(super) fn restrict(&self, plan: &LogicalPlan, keys: &[Expr]) -> Result<LogicalPlan> {
        self.exactly(plan, &Vec::from_iter(keys.iter().cloned().zip(0..)))
    }

    fn exactly(&self, plan: &LogicalPlan, pairs: &[Pair]) -> Result<LogicalPlan> {
        if pairs.is_empty() {
            return Ok(plan.clone());
        }
        let (plan, is_exact) = match plan {
            LogicalPlan::Join(join) => self.through_join(plan, join, pairs)?,
            LogicalPlan::Union(union) => {
                let inputs = union
                    .inputs
                    .iter()
                    .map(|input| self.exactly(input, &rebased(pairs, plan.schema(), &all(columns(input)))?));
                (with_inputs(plan.clone(), inputs.collect::<Result<_>>()?)?, true)
            }
            _ => match below(plan, pairs)? {
                Some((input, lower)) => {
                    (with_input(plan.clone(), self.exactly(input, &lower)?)?, lower.len() == pairs.len())
                }
                None => (plan.clone(), false),
            },
        };
        if is_exact { Ok(plan) } else { self.semi_join(plan, pairs) }
    }

    /// Also says whether no other rows are left.
    fn through_join(&self, plan: &LogicalPlan, join: &Join, pairs: &[Pair]) -> Result<(LogicalPlan, bool)> {
        let inputs = [join.left.as_ref(), join.right.as_ref()];
        let (mut own, mut is_exact) = ([Vec::new(), Vec::new()], false);
        for side in 0..2 {
            // Without some of its rows, the other side would be padded more often.
            if join.join_type != JoinType::Inner && outer_side(join.join_type) != Some(side) {
                continue;
            }
            let schema = inputs[side].schema();
            let of_side =
                Vec::from_iter(pairs.iter().filter(|(key, _)| reads_only(key, schema) && !needs_guard(key, schema)));
            is_exact |= of_side.len() == pairs.len();
            for (key, number) in of_side {
                own[side].push((key.clone(), *number));
                let mut sides =
                    join.on.iter().map(|(left, right)| if side == 0 { (left, right) } else { (right, left) });
                if let Some((_, other)) = sides.find(|(joined, _)| *joined == key).filter(|_| !join.null_aware)
                    && other.get_type(inputs[1 - side].schema())? == key.get_type(inputs[side].schema())?
                {
                    own[1 - side].push((other.clone(), *number));
                }
            }
        }
        let restricted = vec![self.exactly(inputs[0], &own[0])?, self.exactly(inputs[1], &own[1])?];
        Ok((with_inputs(plan.clone(), restricted)?, is_exact))
    }

    fn semi_join(&self, plan: LogicalPlan, pairs: &[Pair]) -> Result<LogicalPlan> {
        // Names of their own, since the plan may have unqualified columns of any other.
        let named =
            self.rows.columns().iter().enumerate().map(|(at, own)| (format!("__ancho_key_{at}"), Arc::clone(own)));
        let keys = held(&RecordBatch::try_from_iter(named)?, &self.numbers)?;
        let values = columns(&keys);
        let on = pairs.iter().map(|(key, number)| (key.clone(), values[*number].clone())).collect();
        let nulls = if self.matches_null { NullEquality::NullEqualsNull } else { NullEquality::NullEqualsNothing };
        Join::try_new(Arc::new(plan), Arc::new(keys), on, None, JoinType::LeftSemi, JoinConstraint::On, nulls, false)
            .map(LogicalPlan::Join)
    }
}

/// The only input of a node, and those pairs over it that can restrict the input instead.
fn below<'a>(plan: &'a LogicalPlan, pairs: &[Pair]) -> Result<Option<(&'a LogicalPlan, Vec<Pair>)>> {
    let [input] = plan.inputs()[..] else { return Ok(None) };
    let values = match plan {
        // The scan's own filter stays next to it.
        LogicalPlan::Filter(_) if matches!(input, LogicalPlan::TableScan(_)) => return Ok(None),
        LogicalPlan::Sort(sort) if sort.fetch.is_some() => return Ok(None),
        LogicalPlan::Filter(_) => {
            return Ok(Some((
                input,
                pairs.iter().filter(|(key, _)| !needs_guard(key, input.schema())).cloned().collect(),
            )));
        }
        LogicalPlan::Sort(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Distinct(Distinct::All(_)) => {
            all(columns(input))
        }
        LogicalPlan::Projection(projection) => all(projection.expr.clone()),
        LogicalPlan::Aggregate(groups)
            if !groups.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_)))
                && groups.group_expr.len() + groups.aggr_expr.len() == groups.schema.fields().len() =>
        {
            all(groups.group_expr.clone())
        }
        LogicalPlan::Window(window) => {
            let keys = partition_keys(&window.window_expr);
            let is_key = |key: &Expr| {
                keys.contains(key) || key.column_refs().into_iter().all(|own| keys.contains(&Expr::Column(own.clone())))
            };
            return Ok(Some((input, pairs.iter().filter(|(key, _)| is_key(key)).cloned().collect())));
        }
        _ => return Ok(None),
    };
    Ok(Some((input, rebased(pairs, plan.schema(), &values)?)))
}

/// Whether a key parses text or divides by a column, and so may count on the filters and joins below it to remove rows.
/// Other keys seldom fail, which only makes the refresh a full one.
fn needs_guard(key: &Expr, schema: &DFSchema) -> bool {
    let has_type = |value: &Expr, test: fn(&DataType) -> bool| value.get_type(schema).is_ok_and(|own| test(&own));
    let is_text = |value: &Expr| value.any_column_refs() && has_type(value, DataType::is_string);
    let may_fail = |part: &Expr| {
        Ok(match part {
            Expr::Cast(cast) => is_text(&cast.expr) && !has_type(part, DataType::is_string),
            Expr::ScalarFunction(call) => {
                call.args.iter().any(is_text) && has_type(part, |own| own.is_numeric() || own.is_temporal())
            }
            Expr::BinaryExpr(both) => {
                matches!(both.op, Operator::Divide | Operator::Modulo) && both.right.any_column_refs()
            }
            _ => false,
        })
    };
    key.exists(may_fail).unwrap_or(true)
}

/// The values that may stand in the key of a join.
fn all(values: Vec<Expr>) -> Vec<Option<Expr>> {
    values.into_iter().map(|value| Some(value.unalias()).filter(|value| !has_subquery(value))).collect()
}

/// The pairs with `values` for the columns of `schema`, without those that read a column which has none.
fn rebased(pairs: &[Pair], schema: &DFSchema, values: &[Option<Expr>]) -> Result<Vec<Pair>> {
    let mut lower = Vec::new();
    for (key, number) in pairs {
        let mut is_known = true;
        let key = key.clone().transform_up(|part| {
            let Expr::Column(own) = &part else { return Ok(Transformed::no(part)) };
            let value = schema.maybe_index_of_column(own).and_then(|at| values.get(at)?.clone());
            is_known &= value.is_some();
            Ok(Transformed::yes(value.unwrap_or(part)))
        });
        let key = key.data()?;
        if is_known {
            lower.push((key, *number));
        }
    }
    Ok(lower)
}

pub(super) fn reads_only(value: &Expr, schema: &DFSchema) -> bool {
    value.column_refs().into_iter().all(|column| schema.has_column(column))
}
