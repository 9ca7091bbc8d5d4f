//! A region: adjacent inner joins, flattened into their inputs and conditions, which may be joined in any order.
//!
//! It reaches through aliases and projections of columns. Any other node is a relation of the region, and so is a join
//! with a condition that must not see other rows than it does.
use std::{collections::HashMap, sync::Arc};

use ancho_core::tree::Tree;
use datafusion::{
    common::{
        Column, NullEquality, plan_datafusion_err,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    logical_expr::{Expr, Join, JoinType, LogicalPlan, Operator, SubqueryAlias, utils::split_conjunction},
};

use super::{buckets::position, infallible::is_infallible};

/// A column of a relation, both by position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Source {
    pub relation: usize,
    pub column: usize,
}

/// An expression of the plan, with the sources of its columns.
#[derive(Debug)]
pub(super) struct Term<'a> {
    expr: &'a Expr,
    sources: HashMap<&'a Column, Source>,
}

impl<'a> Term<'a> {
    /// `sources` are those of the output columns of `input`.
    fn new(expr: &'a Expr, input: &LogicalPlan, sources: &[Source]) -> Option<Self> {
        let source = |column: &'a Column| Some((column, *sources.get(input.schema().maybe_index_of_column(column)?)?));
        Some(Self { expr, sources: expr.column_refs().into_iter().map(source).collect::<Option<_>>()? })
    }

    /// The relations that it reads, ascending.
    pub fn relations(&self) -> Vec<usize> {
        let mut relations: Vec<usize> = self.sources.values().map(|source| source.relation).collect();
        relations.sort_unstable();
        relations.dedup();
        relations
    }

    /// The expression in terms of the columns of `relations`.
    pub fn over(&self, relations: &[LogicalPlan]) -> Result<Expr> {
        let renamed = self.expr.clone().transform_up(|part| {
            let Expr::Column(column) = &part else { return Ok(Transformed::no(part)) };
            let source = self.sources.get(column).ok_or_else(|| plan_datafusion_err!("{column} has no source"))?;
            Ok(Transformed::yes(Expr::Column(source.column_of(relations))))
        });
        renamed.data()
    }
}

impl Source {
    pub fn column_of(self, relations: &[LogicalPlan]) -> Column {
        Column::from(relations[self.relation].schema().qualified_field(self.column))
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Region<'a> {
    relations: Vec<&'a LogicalPlan>,
    /// Equalities; each side reads exactly one relation.
    pub keys: Vec<(Term<'a>, Term<'a>)>,
    /// All other conditions.
    pub filters: Vec<Term<'a>>,
    /// The region's output columns.
    pub output: Vec<Source>,
    /// Joins without keys belong to it.
    cross_joins: bool,
}

impl<'a> Region<'a> {
    /// The region whose top is `plan`. It may be that one relation.
    pub fn of(plan: &'a LogicalPlan, cross_joins: bool) -> Self {
        let mut region = Self { cross_joins, ..Self::default() };
        region.output = region.add(plan);
        region
    }

    pub fn relation_count(&self) -> usize {
        self.relations.len()
    }

    /// The relations, with aliases where their columns could be confused once they stand side by side.
    pub fn distinct_relations(&self) -> Result<Vec<LogicalPlan>> {
        let mut by_name: HashMap<&str, Vec<(usize, Option<&str>)>> = HashMap::new();
        for (index, relation) in self.relations.iter().enumerate() {
            for (qualifier, field) in relation.schema().iter() {
                by_name.entry(field.name()).or_default().push((index, qualifier.map(|name| name.table())));
            }
        }
        let distinct = |(index, relation): (usize, &&LogicalPlan)| {
            let clashes = relation.schema().iter().any(|(qualifier, field)| {
                let own = qualifier.map(|name| name.table());
                let mut namesakes = by_name.get(field.name().as_str()).into_iter().flatten();
                namesakes.any(|(other, table)| *other != index && (own.is_none() || own == *table))
            });
            let relation = LogicalPlan::clone(relation);
            if !clashes {
                return Ok(relation);
            }
            SubqueryAlias::try_new(Arc::new(relation), format!("__ancho_input_{index}")).map(LogicalPlan::SubqueryAlias)
        };
        self.relations.iter().enumerate().map(distinct).collect()
    }

    /// Adds a subtree, and returns the sources of its output columns.
    fn add(&mut self, plan: &'a LogicalPlan) -> Vec<Source> {
        let (relation, keys, filters) = (self.relations.len(), self.keys.len(), self.filters.len());
        if let Some(sources) = self.flatten(plan).filter(|_| self.relations.len() > relation + 1) {
            return sources;
        }
        self.relations.truncate(relation);
        self.keys.truncate(keys);
        self.filters.truncate(filters);
        self.relations.push(plan);
        (0..plan.schema().fields().len()).map(|column| Source { relation, column }).collect()
    }

    fn flatten(&mut self, plan: &'a LogicalPlan) -> Option<Vec<Source>> {
        match plan {
            LogicalPlan::SubqueryAlias(alias) => Some(self.add(&alias.input)),
            LogicalPlan::Projection(projection) => {
                let positions = projection.expr.iter().map(|expr| position(&projection.input, expr));
                let positions: Vec<usize> = positions.collect::<Option<_>>()?;
                let sources = self.add(&projection.input);
                positions.into_iter().map(|index| sources.get(index).copied()).collect()
            }
            LogicalPlan::Join(join) if is_plain(join) && (self.cross_joins || !join.on.is_empty()) => {
                self.flatten_join(plan, join)
            }
            _ => None,
        }
    }

    fn flatten_join(&mut self, plan: &LogicalPlan, join: &'a Join) -> Option<Vec<Source>> {
        let filters = join.filter.as_ref().map(split_conjunction).unwrap_or_default();
        if !filters.iter().all(|filter| is_infallible(filter, &join.schema) || sees_all_rows(filter, join)) {
            return None;
        }
        let (left, left_keys) = self.add_side(&join.left, join.on.iter().map(|(key, _)| key))?;
        let (right, right_keys) = self.add_side(&join.right, join.on.iter().map(|(_, key)| key))?;
        self.keys.extend(left_keys.into_iter().zip(right_keys));
        let sources = [left, right].concat();
        for filter in filters {
            self.filters.push(Term::new(filter, plan, &sources)?);
        }
        Some(sources)
    }

    fn add_side(
        &mut self,
        side: &'a LogicalPlan,
        keys: impl Iterator<Item = &'a Expr>,
    ) -> Option<(Vec<Source>, Vec<Term<'a>>)> {
        let before = self.relations.len();
        let sources = self.add(side);
        // A key that is computed for all rows of a relation sees no other rows in another order.
        let sees_all_rows = self.relations.len() == before + 1;
        let term = |key: &'a Expr| {
            let movable = is_infallible(key, side.schema()) || (sees_all_rows && !key.is_volatile());
            Term::new(key, side, &sources).filter(|term| movable && term.relations().len() == 1)
        };
        let keys = keys.map(term).collect::<Option<_>>()?;
        Some((sources, keys))
    }
}

/// Whether a join without keys compares values that cannot fail, or sums that it computes for all rows of one table.
fn sees_all_rows(filter: &Expr, join: &Join) -> bool {
    use Operator::{Gt, GtEq, Lt, LtEq, Minus, Plus};
    // A division or a cast may rely on another condition to keep rows from it.
    let is_sum = |operand: &Expr| match operand {
        Expr::BinaryExpr(sum) if matches!(sum.op, Plus | Minus) => {
            is_infallible(&sum.left, &join.schema) && is_infallible(&sum.right, &join.schema)
        }
        Expr::ScalarFunction(sum) if matches!(sum.name(), "checked_add" | "checked_subtract") => {
            sum.args.iter().all(|term| is_infallible(term, &join.schema))
        }
        _ => false,
    };
    let is_of_table = |operand: &Expr, side: &LogicalPlan| {
        operand.column_refs().into_iter().all(|column| side.schema().has_column(column))
            && is_sum(operand)
            && matches!(side.exists(|node| Ok(matches!(node, LogicalPlan::Join(_)))), Ok(false))
    };
    let is_movable = |operand: &Expr| {
        is_infallible(operand, &join.schema) || is_of_table(operand, &join.left) || is_of_table(operand, &join.right)
    };
    join.on.is_empty()
        && matches!(filter, Expr::BinaryExpr(pair)
            if matches!(pair.op, Lt | LtEq | Gt | GtEq) && is_movable(&pair.left) && is_movable(&pair.right))
}

fn is_plain(join: &Join) -> bool {
    join.join_type == JoinType::Inner && join.null_equality == NullEquality::NullEqualsNothing && !join.null_aware
}
