//! Each operator of a correlated subquery, made to keep the rows of different outer values apart.
use std::sync::Arc;

use ancho_semantics::workarounds::correlated::{has_subquery, is_lateral, outer_references};
use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, JoinConstraint, JoinType, NullEquality, not_impl_err},
    error::Result,
    functions::core::expr_fn::coalesce,
    logical_expr::{
        Aggregate, Distinct, DistinctOn, EmptyRelation, Expr, FetchType, GroupingSet, Join, Limit, LogicalPlan,
        LogicalPlanBuilder, Operator, Projection, SkipType, Sort, SortExpr, SubqueryAlias, Union, Unnest, Window,
        binary_expr, cast,
        expr_rewriter::NamePreserver,
        lit,
        utils::{conjunction, enumerate_grouping_sets},
    },
};

use super::{
    domain::{Domain, Names},
    filtered, null_safe_join, references, select, visible_columns,
};
use crate::decorrelate::limits::{Ordered, numbering, ordered};

/// The rows of a subquery for all values of a domain.
pub(super) struct PerOuterRow {
    /// The subquery's columns, followed by `keys`.
    pub(super) plan: LogicalPlan,
    /// The outer values that a row belongs to.
    pub(super) keys: Vec<Column>,
}

impl PerOuterRow {
    /// With the only column of a scalar subquery under another name.
    pub(super) fn with_value_named(self, name: String) -> Result<(Self, Column)> {
        let value = Expr::Column(Column::from(self.plan.schema().qualified_field(0))).alias(&name);
        Ok((self.project([value])?, Column::from_name(name)))
    }

    fn project(self, values: impl IntoIterator<Item = Expr>) -> Result<Self> {
        let values = values.into_iter().chain(self.key_values()).collect();
        Ok(Self { plan: LogicalPlan::Projection(Projection::try_new(values, Arc::new(self.plan))?), keys: self.keys })
    }

    /// With the columns of `original` first.
    fn shaped_like(self, original: &LogicalPlan) -> Result<Self> {
        self.project(visible_columns(original).into_iter().map(Expr::Column))
    }

    fn key_values(&self) -> Vec<Expr> {
        self.keys.iter().cloned().map(Expr::Column).collect()
    }

    /// An expression of `node`, reading the keys in place of the outer query.
    fn bind(&self, expr: &Expr, node: &LogicalPlan, domain: &Domain) -> Result<Expr> {
        references::to_columns(expr.clone(), node, &domain.columns().iter().zip(&self.keys).collect::<Vec<_>>())
    }

    /// Like [`bind`](Self::bind), for expressions whose names are column names.
    fn bind_named(&self, values: &[Expr], node: &LogicalPlan, domain: &Domain) -> Result<Vec<Expr>> {
        let names = NamePreserver::new_for_projection();
        values.iter().map(|value| Ok(names.save(value).restore(self.bind(value, node, domain)?))).collect()
    }

    fn bind_order(&self, order: &[SortExpr], node: &LogicalPlan, domain: &Domain) -> Result<Vec<SortExpr>> {
        order.iter().map(|key| Ok(key.with_expr(self.bind(&key.expr, node, domain)?))).collect()
    }
}

/// Whether the correlated part of a plan handles each row by itself, so that its domain need not be distinct.
pub(super) fn is_row_wise(plan: &LogicalPlan) -> Result<bool> {
    Ok(match plan {
        LogicalPlan::Projection(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Unnest(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Subquery(_) => plan.inputs().into_iter().all(|input| is_row_wise(input).unwrap_or(false)),
        _ => outer_references(plan)?.is_empty(),
    })
}

pub(super) fn per_outer_row(node: &LogicalPlan, domain: &Domain, names: &mut Names) -> Result<PerOuterRow> {
    if outer_references(node)?.is_empty() {
        let (values, keys) = domain.renamed(names)?;
        let plan = match node {
            LogicalPlan::EmptyRelation(empty) if empty.produce_one_row && empty.schema.fields().is_empty() => values,
            _ => LogicalPlanBuilder::from(node.clone()).cross_join(values)?.build()?,
        };
        return Ok(PerOuterRow { plan, keys });
    }
    let mut below = |input: &LogicalPlan| per_outer_row(input, domain, names);
    match node {
        LogicalPlan::Subquery(subquery) => below(&subquery.subquery),
        LogicalPlan::Sort(Sort { fetch: None, input, .. }) => below(input),
        LogicalPlan::Projection(projection) => {
            let rows = below(&projection.input)?;
            let values = rows.bind_named(&projection.expr, node, domain)?;
            rows.project(values)
        }
        LogicalPlan::Filter(filter) => {
            let rows = below(&filter.input)?;
            let condition = rows.bind(&filter.predicate, node, domain)?;
            Ok(PerOuterRow { plan: Arc::unwrap_or_clone(filtered(Arc::new(rows.plan), [condition])), ..rows })
        }
        LogicalPlan::SubqueryAlias(aliased) => {
            let PerOuterRow { plan, keys } = below(&aliased.input)?;
            let keys = keys.into_iter().map(|key| Column::new(Some(aliased.alias.clone()), key.name)).collect();
            let plan = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(plan), aliased.alias.clone())?);
            Ok(PerOuterRow { plan, keys })
        }
        LogicalPlan::Distinct(Distinct::All(input)) => {
            let rows = below(input)?;
            Ok(PerOuterRow { plan: LogicalPlan::Distinct(Distinct::All(Arc::new(rows.plan))), ..rows })
        }
        LogicalPlan::Unnest(unnest) => {
            let PerOuterRow { plan, keys } = below(&unnest.input)?;
            let unnest = Unnest::try_new(Arc::new(plan), unnest.exec_columns.clone(), unnest.options.clone())?;
            Ok(PerOuterRow { plan: LogicalPlan::Unnest(unnest), keys })
        }
        LogicalPlan::Distinct(Distinct::On(distinct)) => {
            of_distinct_on(node, distinct, below(&distinct.input)?, domain)
        }
        LogicalPlan::Window(window) => of_window(node, window, below(&window.input)?, domain),
        LogicalPlan::Aggregate(aggregate) => of_aggregate(node, aggregate, domain, names),
        LogicalPlan::Limit(limit) => of_limit(node, limit, domain, names),
        LogicalPlan::Join(join) => of_join(node, join, domain, names),
        LogicalPlan::Union(union) => {
            let branches = union.inputs.iter().map(|input| below(input)).collect::<Result<_>>()?;
            unite(node, branches, names)
        }
        LogicalPlan::Values(values) => {
            let mut row = |values: &Vec<Expr>| {
                let (plan, keys) = domain.renamed(names)?;
                let rows = PerOuterRow { plan, keys };
                let values = values.iter().zip(node.schema().fields());
                let values = values.map(|(value, field)| Ok(rows.bind(value, node, domain)?.alias(field.name())));
                let values = values.collect::<Result<Vec<_>>>()?;
                rows.project(values)
            };
            let branches = values.values.iter().map(&mut row).collect::<Result<_>>()?;
            unite(node, branches, names)
        }
        LogicalPlan::RecursiveQuery(query) => super::recursion::of_recursion(query, domain, names),
        other => not_impl_err!("{} in a correlated subquery", other.display()),
    }
}

fn of_distinct_on(
    node: &LogicalPlan,
    distinct: &DistinctOn,
    rows: PerOuterRow,
    domain: &Domain,
) -> Result<PerOuterRow> {
    let bound = distinct.on_expr.iter().map(|key| rows.bind(key, node, domain)).collect::<Result<Vec<_>>>()?;
    let on = [rows.key_values(), bound].concat();
    let values = [rows.bind_named(&distinct.select_expr, node, domain)?, rows.key_values()].concat();
    let by_keys = || rows.key_values().into_iter().map(|key| key.sort(true, false));
    let order = distinct.sort_expr.as_ref().map(|order| rows.bind_order(order, node, domain)).transpose()?;
    let order = order.map(|order| by_keys().chain(order).collect());
    let plan = LogicalPlan::Distinct(Distinct::On(DistinctOn::try_new(on, values, order, Arc::new(rows.plan))?));
    Ok(PerOuterRow { plan, keys: rows.keys })
}

fn of_window(node: &LogicalPlan, window: &Window, rows: PerOuterRow, domain: &Domain) -> Result<PerOuterRow> {
    let partitioned = |function: &Expr| {
        let name = NamePreserver::new_for_projection().save(function);
        let mut function = rows.bind(function, node, domain)?.unalias_nested().data;
        if let Expr::WindowFunction(function) = &mut function {
            function.params.partition_by.splice(..0, rows.key_values());
        }
        Ok(name.restore(function))
    };
    let functions = window.window_expr.iter().map(partitioned).collect::<Result<_>>()?;
    let plan = LogicalPlan::Window(Window::try_new(functions, Arc::new(rows.plan))?);
    PerOuterRow { plan, keys: rows.keys }.shaped_like(node)
}

fn of_aggregate(node: &LogicalPlan, aggregate: &Aggregate, domain: &Domain, names: &mut Names) -> Result<PerOuterRow> {
    let rows = per_outer_row(&aggregate.input, domain, names)?;
    let functions = rows.bind_named(&aggregate.aggr_expr, node, domain)?;
    let by = |groups: Vec<Expr>, input: LogicalPlan| {
        Aggregate::try_new(Arc::new(input), groups, functions.clone()).map(LogicalPlan::Aggregate)
    };
    let grouped = |groups| Ok(PerOuterRow { plan: by(groups, rows.plan.clone())?, keys: rows.keys.clone() });
    let [Expr::GroupingSet(_)] = aggregate.group_expr.as_slice() else {
        let grouped: Result<_> =
            grouped([rows.bind_named(&aggregate.group_expr, node, domain)?, rows.key_values()].concat());
        return match aggregate.group_expr.is_empty() {
            true => with_empty_groups(aggregate, grouped?, domain, names),
            false => grouped?.shaped_like(node),
        };
    };
    // A second set makes `ROLLUP` and `CUBE` be spelled out.
    let no_keys = Expr::GroupingSet(GroupingSet::GroupingSets(vec![Vec::new()]));
    let Some(Expr::GroupingSet(GroupingSet::GroupingSets(sets))) =
        enumerate_grouping_sets([aggregate.group_expr.clone(), vec![no_keys]].concat())?.pop()
    else {
        return not_impl_err!("these grouping sets in a correlated subquery");
    };
    let sets = sets.iter().map(|set| rows.bind_named(set, node, domain)).collect::<Result<Vec<_>>>()?;
    let of_sets = |sets| vec![Expr::GroupingSet(GroupingSet::GroupingSets(sets))];
    let matched = grouped(of_sets(sets.iter().map(|set| [set.clone(), rows.key_values()].concat()).collect()))?;
    if !sets.iter().any(Vec::is_empty) {
        return matched.shaped_like(node);
    }
    // The empty set has a row even for the outer values that have no input.
    let (all, keys) = domain.renamed(names)?;
    let on = keys.iter().cloned().map(Expr::Column).zip(rows.key_values()).collect();
    let unmatched = null_safe_join(all, rows.plan.clone(), on, None, JoinType::LeftAnti)?;
    let nothing = EmptyRelation { produce_one_row: false, schema: Arc::clone(rows.plan.schema()) };
    let totals = LogicalPlanBuilder::from(by(of_sets(sets), LogicalPlan::EmptyRelation(nothing))?);
    let unmatched = PerOuterRow { plan: totals.cross_join(unmatched)?.build()?, keys };
    unite(node, vec![matched.shaped_like(node)?, unmatched.shaped_like(node)?], names)
}

/// An aggregate without groups has a row even for the outer values that have no input.
fn with_empty_groups(
    aggregate: &Aggregate,
    grouped: PerOuterRow,
    domain: &Domain,
    names: &mut Names,
) -> Result<PerOuterRow> {
    let values = aggregate.aggr_expr.iter().zip(aggregate.schema.iter()).map(|(function, (table, field))| {
        let value = Expr::Column(Column::from((table, field)));
        let Expr::AggregateFunction(function) = function.clone().unalias_nested().data else { return Ok(value) };
        let of_nothing = function.func.default_value(field.data_type())?;
        Ok(match of_nothing.is_null() {
            true => value,
            false => coalesce(vec![value, lit(of_nothing)]).alias_qualified(table.cloned(), field.name()),
        })
    });
    let values = values.collect::<Result<Vec<_>>>()?;
    let (all, keys) = domain.renamed(names)?;
    let on = keys.iter().cloned().map(Expr::Column).zip(grouped.key_values()).collect();
    PerOuterRow { plan: null_safe_join(all, grouped.plan, on, None, JoinType::Left)?, keys }.project(values)
}

/// The numbers of the last row that a limit skips, and of the last one that it lets through.
fn bounds(limit: &Limit) -> Result<(Expr, Option<Expr>)> {
    if let (Ok(SkipType::Literal(skip)), Ok(FetchType::Literal(fetch))) =
        (limit.get_skip_type(), limit.get_fetch_type())
    {
        let count = |rows: usize| lit(i64::try_from(rows).unwrap_or(i64::MAX));
        return Ok((count(skip), fetch.map(|fetch| count(skip.saturating_add(fetch)))));
    }
    let mut counts = limit.skip.iter().chain(&limit.fetch);
    if counts.any(|count| count.is_volatile() || has_subquery(count)) {
        return not_impl_err!("a LIMIT or OFFSET in a correlated subquery that is volatile or has a subquery");
    }
    // NULL is no limit, and a negative count fails in the cast.
    let count = |rows: &Expr, none: u64| coalesce(vec![cast(rows.clone(), DataType::UInt64), lit(none)]);
    let skip = limit.skip.as_deref().map_or(lit(0_u64), |skip| count(skip, 0));
    Ok((skip.clone(), limit.fetch.as_deref().map(|fetch| skip + count(fetch, i64::MAX.unsigned_abs()))))
}

fn of_limit(node: &LogicalPlan, limit: &Limit, domain: &Domain, names: &mut Names) -> Result<PerOuterRow> {
    let (skip, last) = bounds(limit)?;
    let Ordered { rows: input, order, above } = ordered(&limit.input);
    let rows = per_outer_row(input, domain, names)?;
    let skip = rows.bind(&skip, node, domain)?;
    let last = last.map(|last| rows.bind(&last, node, domain)).transpose()?;
    let name = names.next();
    let number = numbering(rows.key_values(), rows.bind_order(&order, node, domain)?)?.alias(&name);
    let numbered = LogicalPlan::Window(Window::try_new(vec![number], Arc::new(rows.plan))?);
    let position = || Expr::Column(Column::from_name(&name));
    let last = last.map(|last| position().lt_eq(last));
    let kept = filtered(Arc::new(numbered), last.into_iter().chain([position().gt(skip)]));
    let plan = select(kept, visible_columns(input).into_iter().chain(rows.keys.clone()))?;
    above.into_iter().rev().try_fold(PerOuterRow { plan, keys: rows.keys }, |rows, projection| {
        let values = rows.bind_named(&projection.expr, &LogicalPlan::Projection(projection.clone()), domain)?;
        rows.project(values)
    })
}

fn of_join(node: &LogicalPlan, join: &Join, domain: &Domain, names: &mut Names) -> Result<PerOuterRow> {
    use JoinType::{Full, Inner, Left, LeftAnti, LeftMark, LeftSemi};
    let left = per_outer_row(&join.left, domain, names)?;
    let keeps_left = matches!(join.join_type, Inner | Left | LeftSemi | LeftAnti | LeftMark);
    let rebuild = |left: LogicalPlan, right: LogicalPlan, on, condition, nulls| {
        let (left, right) = (Arc::new(left), Arc::new(right));
        Join::try_new(left, right, on, condition, join.join_type, JoinConstraint::On, nulls, false)
            .map(LogicalPlan::Join)
    };
    // A lateral input reads the outer values from the left one, and is decorrelated when the caller comes to it.
    if keeps_left && (is_lateral(&join.right) || outer_references(&join.right)?.is_empty()) {
        let renames: Vec<_> = domain.columns().iter().zip(&left.keys).collect();
        let right = references::rename(join.right.as_ref().clone(), &references::unless_in(&[&join.left], &renames))?;
        let condition = join.filter.as_ref().map(|condition| left.bind(condition, node, domain)).transpose()?;
        let plan = rebuild(left.plan, right, join.on.clone(), condition, join.null_equality)?;
        return PerOuterRow { plan, keys: left.keys }.shaped_like(node);
    }
    let right = per_outer_row(&join.right, domain, names)?;
    let mut condition = join.filter.as_ref().map(|condition| left.bind(condition, node, domain)).transpose()?;
    let same_keys = left.key_values().into_iter().zip(right.key_values());
    let (on, nulls) = if join.on.is_empty() || join.null_equality == NullEquality::NullEqualsNull {
        (join.on.iter().cloned().chain(same_keys).collect(), NullEquality::NullEqualsNull)
    } else {
        let same_keys = same_keys.map(|(left, right)| binary_expr(left, Operator::IsNotDistinctFrom, right));
        condition = conjunction(same_keys.chain(condition));
        (join.on.clone(), join.null_equality)
    };
    let either = left.key_values().into_iter().zip(right.key_values()).map(|(left, right)| coalesce(vec![left, right]));
    let either: Vec<Expr> = either.collect();
    let plan = rebuild(left.plan, right.plan, on, condition, nulls)?;
    if join.join_type != Full {
        return PerOuterRow { plan, keys: if keeps_left { left.keys } else { right.keys } }.shaped_like(node);
    }
    let keys: Vec<Column> = either.iter().map(|_| Column::from_name(names.next())).collect();
    let values = node.schema().columns().into_iter().map(Expr::Column);
    let values = values.chain(either.into_iter().zip(&keys).map(|(value, key)| value.alias(&key.name)));
    Ok(PerOuterRow { plan: LogicalPlan::Projection(Projection::try_new(values.collect(), Arc::new(plan))?), keys })
}

/// All rows of the branches, whose columns are those of `node` by position.
fn unite(node: &LogicalPlan, branches: Vec<PerOuterRow>, names: &mut Names) -> Result<PerOuterRow> {
    let width = branches.first().map_or(0, |branch| branch.plan.schema().fields().len());
    let columns: Vec<Column> = (0..width).map(|_| Column::from_name(names.next())).collect();
    let renamed = |branch: PerOuterRow| {
        let values = branch.plan.schema().columns().into_iter().zip(&columns);
        let values = values.map(|(column, new)| Expr::Column(column).alias(&new.name)).collect();
        Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(values, Arc::new(branch.plan))?)))
    };
    let mut inputs = branches.into_iter().map(renamed).collect::<Result<Vec<_>>>()?;
    let plan = match inputs.len() {
        1 => Arc::unwrap_or_clone(inputs.remove(0)),
        _ => LogicalPlan::Union(Union::try_new_with_loose_types(inputs)?),
    };
    let originals = visible_columns(node);
    let (values, keys) = columns.split_at(originals.len());
    let values = values.iter().zip(originals);
    let values = values.map(|(column, old)| Expr::Column(column.clone()).alias_qualified(old.relation, old.name));
    PerOuterRow { plan, keys: keys.to_vec() }.project(values)
}
