//! Aggregation by intervals. Equally long ones are one group, which shows one of them as it is: 30 days are no month in a calendar.
use std::{mem::take, sync::Arc};

use ancho_core::{expressions::map_keeping_names, tree::Tree};
use ancho_semantics::{
    exact::interval_length::{from_sortable, has_intervals, interval_length, sortable},
    functions::postgresql::aggregate,
    workarounds::functions::row_number,
};
use datafusion::{
    common::{
        Column, DFSchema,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{
        Aggregate, Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, Projection, WindowFunctionDefinition,
        expr::{AggregateFunction, WindowFunction},
        lit,
        utils::grouping_set_to_exprlist,
        when,
    },
};

use super::{calls::picks_by_order, former::type_of, measure_keys, not_by_length};

/// Computes the volatile intervals of an aggregate below it, since going by length needs each of them twice.
pub(super) fn computed_once(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(old) = &node else { return Ok(Transformed::no(node)) };
    let input = Arc::clone(&old.input);
    let name = |at: usize| format!("__ancho_volatile_{at}");
    let mut values: Vec<Expr> = Vec::new();
    let mut node = map_keeping_names(node, |expr| {
        expr.transform_down(|part| {
            if matches!(part, Expr::Alias(_) | Expr::AggregateFunction(_)) {
                return Ok(Transformed::no(part));
            }
            if !part.is_volatile() || !is_measured(&part, input.schema()) {
                return Ok(Transformed::new(part, false, TreeNodeRecursion::Jump));
            }
            // Grouping sets and `grouping` repeat a key.
            let at = values.iter().position(|known| *known == part).unwrap_or(values.len());
            if at == values.len() {
                values.push(part);
            }
            Ok(Transformed::yes(column(name(at))))
        })
    })?;
    if let LogicalPlan::Aggregate(new) = &mut node.data
        && !values.is_empty()
    {
        let added = values.into_iter().enumerate().map(|(at, value)| value.alias(name(at)));
        let all = input.schema().columns().into_iter().map(Expr::Column).chain(added).collect();
        new.input = Arc::new(LogicalPlan::Projection(Projection::try_new(all, input)?));
    }
    Ok(Transformed::new_transformed(node.data, node.transformed))
}

/// A plan with the aggregate's columns, unless the aggregate is right as it is.
pub(super) fn by_length(old: &Aggregate) -> Result<Option<LogicalPlan>> {
    let schema = old.input.schema();
    let keys = grouping_set_to_exprlist(&old.group_expr)?;
    if !keys.iter().any(|key| is_measured(key, schema)) && !old.aggr_expr.iter().any(|call| compares(call, schema)) {
        return Ok(None);
    }
    let has_sets = matches!(old.group_expr.first(), Some(Expr::GroupingSet(_)));
    let groups = old.group_expr.iter().cloned().map(|group| match group {
        sets @ Expr::GroupingSet(_) => Ok(sets.map_children(|key| Ok(Transformed::yes(key_of(key, schema))))?.data),
        key => Ok(key_of(key, schema)),
    });
    let groups = groups.collect::<Result<Vec<_>>>()?;
    let partition = (!has_sets).then(|| Vec::from_iter(groups.iter().cloned().map(Expr::unalias)));
    let mut rows = Rows { plan: Arc::clone(&old.input), partition };
    let (mut calls, mut are_sortable) = (Vec::new(), Vec::new());
    for (at, written) in old.aggr_expr.iter().enumerate() {
        let (mut call, mut is_sortable) = (written.clone(), false);
        match written.clone().unalias() {
            Expr::AggregateFunction(mut own) if own.func.name() == "grouping" => {
                own.params.args.iter_mut().for_each(|key| *key = key_of(take(key), schema));
                call = Expr::AggregateFunction(own);
            }
            Expr::AggregateFunction(mut own) if compares(written, schema) => {
                is_sortable = rows.prepare(&mut own, schema)?;
                call = Expr::AggregateFunction(own).alias(format!("__ancho_result_{at}"));
            }
            _ => {}
        }
        calls.push(call);
        are_sortable.push(is_sortable);
    }
    let shown = |at: usize| format!("__ancho_interval_{at}");
    for (at, key) in keys.iter().enumerate().filter(|(_, key)| is_measured(key, schema)) {
        calls.push(aggregate("min")?.call(vec![Expr::clone(key).unalias()]).alias(shown(at)));
    }
    let new = Aggregate::try_new(rows.plan, groups, calls)?;
    let mut values = Vec::new();
    for (at, (key, own)) in keys.iter().zip(new.schema.columns()).enumerate() {
        values.push(match (is_measured(key, schema), has_sets) {
            (false, _) => Expr::Column(own),
            (true, false) => column(shown(at)),
            (true, true) => when(Expr::Column(own).is_not_null(), column(shown(at))).end()?,
        });
    }
    let results = new.schema.columns().split_off(new.schema.fields().len() - new.aggr_expr.len());
    values.extend(
        results
            .into_iter()
            .map(Expr::Column)
            .zip(are_sortable)
            .map(|(result, is_sortable)| if is_sortable { from_sortable().call(vec![result]) } else { result }),
    );
    let names = old.schema.columns().into_iter().filter(|own| own.name != Aggregate::INTERNAL_GROUPING_ID);
    let values = values.into_iter().zip(names).map(|(value, name)| match value.try_as_col() == Some(&name) {
        true => value,
        false => value.alias_qualified(name.relation, name.name),
    });
    Ok(Some(LogicalPlan::Projection(Projection::try_new(values.collect(), Arc::new(LogicalPlan::Aggregate(new)))?)))
}

fn column(name: String) -> Expr {
    Expr::Column(Column::from_name(name))
}

fn is_measured(key: &Expr, schema: &DFSchema) -> bool {
    has_intervals(&type_of(key, schema))
}

fn key_of(key: Expr, schema: &DFSchema) -> Expr {
    if is_measured(&key, schema) { interval_length().call(vec![key.unalias()]) } else { key }
}

/// Whether an aggregate compares intervals that it also returns or adds.
fn compares(call: &Expr, schema: &DFSchema) -> bool {
    match call {
        Expr::Alias(alias) => compares(&alias.expr, schema),
        Expr::AggregateFunction(call) => {
            (call.params.distinct || picks_by_order(call.func.name()))
                && call.params.args.first().is_some_and(|value| is_measured(value, schema))
        }
        _ => false,
    }
}

/// The input of an aggregate, with the windows that its calls need.
struct Rows {
    plan: Arc<LogicalPlan>,
    /// The keys of the groups; `None` for grouping sets.
    partition: Option<Vec<Expr>>,
}

impl Rows {
    /// Makes a call that [`compares`] go by length. Returns whether its result is then [`sortable`].
    fn prepare(&mut self, call: &mut AggregateFunction, schema: &DFSchema) -> Result<bool> {
        let (name, params) = (call.func.name(), &mut call.params);
        let length = key_of(params.args[0].clone(), schema);
        if take(&mut params.distinct) {
            let Some(groups) = self.partition.clone() else {
                return Err(not_by_length(&format!("{name}(DISTINCT …) in grouping sets"), "use UNION ALL").into());
            };
            let filter = params.filter.take().map(|filter| *filter);
            let keys = groups.into_iter().chain([length.clone()]).chain(filter.clone());
            let is_first = self.add(row_number().partition_by(keys.collect()).build()?)?.eq(lit(1_i64));
            params.filter = Some(Box::new(filter.into_iter().fold(is_first, Expr::and)));
            measure_keys(params.order_by.iter_mut().map(|key| &mut key.expr), schema);
        }
        if !picks_by_order(name) {
            return Ok(false);
        }
        let mut value = take(&mut params.args[0]);
        if name.contains("mode") {
            let least = WindowFunction::new(WindowFunctionDefinition::AggregateUDF(aggregate("min")?), vec![value]);
            let keys = self.partition.iter().flatten().cloned().chain([length]).collect();
            value = self.add(Expr::from(least).partition_by(keys).build()?)?;
        }
        params.args[0] = sortable().call(vec![value]);
        params.order_by.iter_mut().for_each(|key| key.expr = params.args[0].clone());
        Ok(true)
    }

    /// The column that has the result of a window function.
    fn add(&mut self, window: Expr) -> Result<Expr> {
        let name = format!("__ancho_window_{}", self.plan.schema().fields().len());
        self.plan = Arc::new(LogicalPlanBuilder::from(Arc::clone(&self.plan)).window([window.alias(&name)])?.build()?);
        Ok(column(name))
    }
}
