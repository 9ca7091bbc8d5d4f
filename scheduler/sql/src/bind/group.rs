//! `GROUP BY`, and the aggregates of a query.
use std::{collections::HashSet, mem::take, slice::from_ref, sync::Arc};

use ancho_core::{dialect::folded, error::Condition, limits::too_complex, tree::Tree};
use ancho_semantics::{
    exact::named_cast::named_cast,
    workarounds::correlated::{outer_column, outer_references, subquery_of},
};
use datafusion::{
    common::{Column, DFSchema, tree_node::TreeNodeRecursion},
    functions_aggregate::expr_fn::{count, min},
    logical_expr::{
        Aggregate, Expr, ExprSchemable, GroupingSet, LogicalPlan, lit,
        sqlparser::{
            ast::{self, GroupByExpr, Spanned},
            tokenizer::Span,
        },
        utils::enumerate_grouping_sets,
    },
};

use super::{
    Binder,
    calls::arguments_of,
    error::{At, Result, invalid, unsupported},
    expr::{Bound, has, is_aggregate, is_unnest, is_window, unnested},
    items::Taken,
    order::{is_position, position},
    scope::{Scope, ScopeColumn},
    select::{Selected, innermost, rebase},
    types::SqlType,
};
use crate::{
    ast::hypothetical::GIVEN,
    dialect::numbers::text_of,
    parse::query_forms::DISTINCT,
    syntax::{function_name, plain},
};

/// Most elements of a `CUBE` that is written out. They make 4,096 sets, the most that DataFusion combines with other keys.
const MAX_CUBE: usize = 12;
const MAX_SETS: usize = 1 << MAX_CUBE;

/// The keys of a query.
#[derive(Debug, Default)]
pub(super) struct Grouping {
    /// Whether its rows are groups, which they can be without keys.
    pub(super) is_present: bool,
    /// Plain keys and grouping sets, as they are listed.
    listed: Vec<Expr>,
    keys: Vec<Expr>,
    /// The items that a key names as PostgreSQL would.
    pub(super) by_other_name: Vec<usize>,
}

impl Grouping {
    /// Whether each group has one value of an expression.
    pub(super) fn has_value(&self, expr: &Expr) -> Result<bool> {
        Ok(self.ungrouped(expr)?.is_empty())
    }

    /// The columns that an expression or its subqueries use outside of keys and aggregates.
    fn ungrouped(&self, expr: &Expr) -> Result<Vec<Column>> {
        let mut columns = Vec::new();
        expr.apply(|part| {
            if is_aggregate(part) || self.keys.contains(part) {
                return Ok(TreeNodeRecursion::Jump);
            }
            columns.extend(part.try_as_col().cloned());
            if let Some(rows) = subquery_of(part) {
                let is_key = |column: &&Column| self.keys.iter().any(|key| key.try_as_col() == Some(*column));
                columns.extend(
                    outer_references(&rows.subquery)?
                        .iter()
                        .filter_map(outer_column)
                        .filter(|own| !is_key(own))
                        .cloned(),
                );
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(columns)
    }

    fn has_sets(&self) -> bool {
        self.listed.iter().any(|key| matches!(key, Expr::GroupingSet(_)))
    }

    /// Whether it is the values of a hypothetical rank, and some grouping sets may lack a key that they use.
    fn is_given_by_sets(&self, expr: &Expr) -> bool {
        let is_in_all = |column: &Column| self.listed.iter().any(|key| key.try_as_col() == Some(column));
        self.has_sets()
            && matches!(expr, Expr::ScalarFunction(call) if call.args.first().and_then(text_of) == Some(GIVEN))
            && !expr.column_refs().into_iter().all(is_in_all)
    }

    /// Whether the keys decide on a column: they hold its table's primary key, or the keys of a subquery's groups.
    fn determines(&self, column: &ScopeColumn, schema: &DFSchema) -> bool {
        let is_key = |part: &Column| {
            self.listed.iter().any(|listed| match listed {
                Expr::GroupingSet(GroupingSet::GroupingSets(sets)) => {
                    sets.iter().all(|set| set.iter().any(|key| key.try_as_col() == Some(part)))
                }
                key => key.try_as_col() == Some(part),
            })
        };
        let at = schema.maybe_index_of_column(&column.column);
        let mut dependencies =
            schema.functional_dependencies().iter().filter(|own| at.is_some_and(|at| own.target_indices.contains(&at)));
        column.key.as_ref().is_some_and(|key| key.iter().all(is_key))
            || (!self.has_sets()
                && dependencies
                    .any(|own| own.source_indices.iter().all(|at| is_key(&schema.qualified_field(*at).into()))))
    }

    /// `GROUP BY DISTINCT`.
    fn drop_repeated_sets(&mut self) -> Result<()> {
        self.listed = enumerate_grouping_sets(take(&mut self.listed))?;
        match self.listed.as_mut_slice() {
            [Expr::GroupingSet(GroupingSet::GroupingSets(sets))] => {
                let (mut seen, keys) = (HashSet::new(), &self.keys);
                sets.retain(|set| seen.insert(Vec::from_iter(keys.iter().map(|key| set.contains(key)))));
            }
            [] => self.listed.push(Expr::GroupingSet(GroupingSet::GroupingSets(vec![Vec::new()]))),
            _ => {}
        }
        Ok(())
    }

    /// Each key, where it is listed.
    fn members(&mut self) -> Vec<&mut Expr> {
        let each = self.listed.iter_mut().flat_map(|listed| match listed {
            Expr::GroupingSet(GroupingSet::Rollup(keys) | GroupingSet::Cube(keys)) => Vec::from_iter(keys),
            Expr::GroupingSet(GroupingSet::GroupingSets(sets)) => sets.iter_mut().flatten().collect(),
            key => vec![key],
        });
        each.collect()
    }
}

/// The elements of a `ROLLUP` or `CUBE` among `GROUPING SETS`, which is parsed as a call, and whether it is a `CUBE`.
fn inner_sets(written: &ast::Expr) -> Option<(Vec<&ast::Expr>, bool)> {
    let ast::Expr::Function(call) = written else { return None };
    let name = function_name(call).filter(|name| name == "rollup" || name == "cube")?;
    Some((arguments_of(call).iter().map(plain).collect::<Option<Vec<_>>>()?, name == "cube"))
}

/// The written keys that are neither names nor literals.
pub(super) fn computed_keys(group_by: Option<&GroupByExpr>) -> Vec<&ast::Expr> {
    let Some(GroupByExpr::Expressions(listed, _)) = group_by else { return Vec::new() };
    let (mut pending, mut keys) = (Vec::from_iter(listed), Vec::new());
    while let Some(key) = pending.pop() {
        match unnested(key) {
            ast::Expr::Tuple(listed) => pending.extend(listed),
            ast::Expr::Rollup(sets) | ast::Expr::Cube(sets) | ast::Expr::GroupingSets(sets) => {
                pending.extend(sets.iter().flatten())
            }
            ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_) | ast::Expr::Value(_) => {}
            computed => match inner_sets(computed) {
                Some((elements, _)) => pending.extend(elements),
                None => keys.push(computed),
            },
        }
    }
    keys
}

impl Binder<'_> {
    pub(super) fn grouping(&mut self, group_by: Option<&GroupByExpr>, scope: &Scope<'_>) -> Result<Grouping> {
        let (mut grouping, mut is_distinct) = (Grouping::default(), false);
        match group_by {
            None => {}
            Some(GroupByExpr::All(_)) => {
                let values = scope.outputs.iter().map(|item| &item.expr);
                grouping.listed =
                    values.filter(|value| !has(value, |part| is_aggregate(part) || is_window(part))).cloned().collect();
            }
            Some(GroupByExpr::Expressions(listed, _)) => {
                is_distinct = matches!(listed.first(), Some(ast::Expr::Identifier(first)) if first.value == DISTINCT);
                for key in &listed[usize::from(is_distinct)..] {
                    let keys = self.listed(key, scope).at(|| key.span())?;
                    grouping.listed.extend(keys);
                    grouping.by_other_name.extend(by_other_name(key, scope));
                }
            }
        }
        let mut seen = Vec::new();
        grouping.listed.retain(|key| matches!(key, Expr::GroupingSet(_)) || push_new(&mut seen, key));
        let mut keys = Vec::new();
        grouping.members().into_iter().for_each(|key| _ = push_new(&mut keys, key));
        grouping.keys = keys;
        if is_distinct {
            grouping.drop_repeated_sets()?;
        }
        Ok(Grouping { is_present: !grouping.listed.is_empty(), ..grouping })
    }

    fn listed(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Vec<Expr>> {
        let (ast::Expr::Rollup(sets) | ast::Expr::Cube(sets) | ast::Expr::GroupingSets(sets)) = written else {
            let keys = if let ast::Expr::Tuple(keys) = written { keys.as_slice() } else { from_ref(written) };
            return keys.iter().map(|key| self.key(key, scope)).collect();
        };
        let mut elements = Vec::new();
        for set in sets {
            let inner = if let ([only], ast::Expr::GroupingSets(_)) = (set.as_slice(), written) {
                inner_sets(only)
            } else {
                None
            };
            let Some((inner, is_cube)) = inner else {
                elements.push(self.keys_of_set(set, self.is_postgresql(), scope)?);
                continue;
            };
            let inner = inner.into_iter().map(|element| self.keys_of_set(from_ref(element), true, scope));
            let inner = inner.collect::<Result<Vec<_>>>()?;
            elements.extend(self.written_sets(&inner, is_cube)?);
            if elements.len() > MAX_SETS {
                return Err(too_complex(format!("the statement exceeds the limit of {MAX_SETS} grouping sets")).into());
            }
        }
        let mut keys = Vec::new();
        let is_simple =
            elements.iter().all(|element| matches!(element.as_slice(), [only] if push_new(&mut keys, only)));
        Ok(vec![Expr::GroupingSet(match written {
            ast::Expr::GroupingSets(_) => GroupingSet::GroupingSets(elements),
            ast::Expr::Rollup(_) if is_simple => GroupingSet::Rollup(keys),
            ast::Expr::Cube(_) if is_simple => GroupingSet::Cube(keys),
            _ => GroupingSet::GroupingSets(self.written_sets(&elements, matches!(written, ast::Expr::Cube(_)))?),
        })])
    }

    /// `has_lists`: keys in parentheses are several keys, and no row.
    fn keys_of_set(&mut self, set: &[ast::Expr], has_lists: bool, scope: &Scope<'_>) -> Result<Vec<Expr>> {
        let mut keys = Vec::new();
        for key in set {
            match unnested(key) {
                ast::Expr::Tuple(list) if has_lists => {
                    keys.extend(self.keys_of_set(list, true, scope)?);
                }
                _ => keys.push(self.key(key, scope)?),
            }
        }
        Ok(keys)
    }

    /// The sets of a `ROLLUP` or `CUBE` with composite or repeated elements, finest first. Equal sets stay.
    fn written_sets(&mut self, elements: &[Vec<Expr>], is_cube: bool) -> Result<Vec<Vec<Expr>>> {
        let count = elements.len();
        if is_cube && count > MAX_CUBE {
            let message = format!(
                "the statement exceeds the limit of {MAX_CUBE} items in a CUBE with composite or repeated items"
            );
            return Err(too_complex(message).into());
        }
        let set = |number: usize| {
            let includes = |at: &usize| if is_cube { (number >> (count - 1 - at)) & 1 == 1 } else { *at < number };
            let mut keys = Vec::new();
            (0..count)
                .filter(includes)
                .flat_map(|at| &elements[at])
                .try_for_each(|key| self.copy(key).map(|key| _ = push_new(&mut keys, &key)))?;
            Ok(keys)
        };
        (0..if is_cube { 1 << count } else { count + 1 }).rev().map(set).collect()
    }

    fn key(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        let item = match unnested(written) {
            key if is_position(key) => Some(&scope.outputs[position(key, "GROUP BY", scope)?]),
            key => by_other_name(key, scope).map(|at| &scope.outputs[at]),
        };
        let bound = match item {
            Some(item) => Bound { expr: self.copy(&item.expr)?, sql_type: item.sql_type, span: written.span() },
            None => self.bind(written, scope)?,
        };
        bound.of_row("GROUP BY")
    }

    /// Equal `JSONB` values may have several texts, so among the first `written` keys the least one stands for its group.
    fn group_by_value(
        &self,
        grouping: &mut Grouping,
        written: usize,
        scope: &Scope<'_>,
        selected: &mut Selected,
    ) -> Result<()> {
        let needs_keys = |part: &Expr| {
            matches!(part, Expr::AggregateFunction(call) if call.func.name() == "grouping")
                || subquery_of(part)
                    .is_some_and(|rows| !outer_references(&rows.subquery).is_ok_and(|all| all.is_empty()))
        };
        let is_jsonb = |key: &&Expr| {
            self.type_of(key, scope) == SqlType::Jsonb
                && !key.contains_outer()
                && !has(key, |part| is_unnest(part) || subquery_of(part).is_some())
        };
        let keys = Vec::from_iter(grouping.keys[..written].iter().filter(is_jsonb).cloned());
        if keys.is_empty() || selected.exprs().iter().any(|own| has(own, needs_keys)) {
            return Ok(());
        }
        // Aggregates and the other keys stay as they are.
        let mut kept = innermost(&selected.exprs(), is_aggregate)?;
        kept.extend(grouping.keys.iter().filter(|key| !keys.contains(key)).cloned());
        let least = keys.iter().map(|key| (key.clone(), min(key.clone())));
        let replaced = Vec::from_iter(least.chain(kept.into_iter().map(|own| (own.clone(), own))));
        selected.exprs().into_iter().try_for_each(|expr| rebase(expr, &replaced))?;
        for key in grouping.keys.iter_mut().chain(&mut grouping.listed).filter(|key| keys.contains(key)) {
            self.by_value(SqlType::Jsonb, key)?;
        }
        Ok(())
    }

    /// Groups the rows, if the query does. `of_subqueries`: its aggregates that stand in subqueries, with their names.
    pub(super) fn aggregate(
        &mut self,
        mut plan: LogicalPlan,
        mut grouping: Grouping,
        of_subqueries: Vec<Expr>,
        columns: &[ScopeColumn],
        selected: &mut Selected,
    ) -> Result<LogicalPlan> {
        if grouping.listed.is_empty()
            && let Some(having) = &mut selected.having
        {
            // The one group needs an aggregate that the optimizer keeps.
            having.expr = take(&mut having.expr).and(count(lit(1_i64)).gt_eq(lit(0_i64)));
        }
        if !grouping.is_present
            && of_subqueries.is_empty()
            && !selected.exprs().iter().any(|own| has(own, is_aggregate))
        {
            return Ok(plan);
        }
        let written_keys = grouping.keys.len();
        for (value, span) in selected.values() {
            // The counts would see the key's value where the group has NULL.
            if has(value, |part| grouping.is_given_by_sets(part)) {
                return unsupported("a key of grouping sets as the value of a rank WITHIN GROUP").at(|| span);
            }
            for column in grouping.ungrouped(value)? {
                match columns.iter().find(|own| own.column == column || own.found.as_ref() == Some(&column)) {
                    Some(own) if grouping.determines(own, plan.schema()) => {
                        let key = Expr::Column(column);
                        grouping.listed.extend(push_new(&mut grouping.keys, &key).then_some(key));
                    }
                    Some(own) => {
                        let name = Column::new(own.table.clone(), &own.name);
                        let message = format!(
                            "column {name} must appear in the GROUP BY clause or be used in an aggregate function"
                        );
                        return invalid(Condition::Grouping, message).at(|| span);
                    }
                    // Of a query further out.
                    None => {}
                }
            }
        }
        if self.is_postgresql() && self.has_text_types && !grouping.has_sets() {
            self.group_by_value(&mut grouping, written_keys, &Scope::new(columns, plan.schema(), None), selected)?;
        }
        let (mut calls, mut keys) = (innermost(&selected.exprs(), is_aggregate)?, grouping.keys.clone());
        let (written, mut of_subqueries) = ([keys.as_slice(), &calls].concat(), of_subqueries);
        if calls.iter().any(|call| has(call, is_unnest)) {
            return unsupported("a function that returns rows inside of an aggregate");
        }
        if keys.iter().any(|key| has(key, is_unnest)) {
            let all = keys.iter_mut().chain(&mut calls).chain(&mut of_subqueries).chain(grouping.members());
            plan = self.unnest(plan, all.collect())?;
        }
        // DataFusion names a value without its casts and subqueries, so two may have one name. Columns keep theirs.
        let mut taken = Taken::default();
        keys.iter().filter(|key| matches!(key, Expr::Column(_))).for_each(|key| _ = taken.take(key));
        for key in keys.iter_mut().filter(|key| !matches!(key, Expr::Column(_))) {
            if !taken.take(key) {
                let named = named_cast().call(vec![key.clone(), lit(self.hidden_name("key"))]);
                let tests = calls.iter_mut().flat_map(|call| match call {
                    Expr::AggregateFunction(test) if test.func.name() == "grouping" => test.params.args.iter_mut(),
                    _ => [].iter_mut(),
                });
                grouping
                    .members()
                    .into_iter()
                    .chain(tests)
                    .filter(|own| *own == key)
                    .for_each(|own| own.clone_from(&named));
                *key = named;
            }
        }
        for call in calls.iter_mut().filter(|call| !taken.take(call)) {
            *call = take(call).alias(self.hidden_name("aggregate"));
        }
        let results = keys.iter().chain(&calls).map(|value| {
            let (table, name) = value.qualified_name();
            Expr::Column(Column::new(table, name))
        });
        let computed = Vec::from_iter(written.into_iter().zip(results));
        selected.exprs().into_iter().try_for_each(|expr| rebase(expr, &computed))?;
        calls.extend(of_subqueries);
        let schema = Arc::clone(plan.schema());
        // Only here are the types of all arguments checked.
        Aggregate::try_new(Arc::new(plan), grouping.listed, calls).map(LogicalPlan::Aggregate).at(|| {
            let mistyped = computed.iter().find(|(value, _)| value.get_type(&*schema).is_err()).map(|own| &own.1);
            let reader = selected.values().find(|(value, _)| has(value, |part| Some(part) == mistyped));
            reader.map_or(Span::empty(), |(_, span)| span)
        })
    }
}

/// The item that a key names as PostgreSQL would, if nothing else has that name.
fn by_other_name(key: &ast::Expr, scope: &Scope<'_>) -> Option<usize> {
    let ast::Expr::Identifier(name) = key else { return None };
    let name = folded(name);
    scope.outputs.iter().position(|item| item.other_name.as_ref() == Some(&name)).filter(|_| !scope.knows(&name))
}

/// Adds a value that the list does not have yet, and tells whether it did.
fn push_new(list: &mut Vec<Expr>, value: &Expr) -> bool {
    let is_new = !list.contains(value);
    list.extend(is_new.then(|| value.clone()));
    is_new
}
