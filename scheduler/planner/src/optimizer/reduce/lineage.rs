//! Follows columns down a plan, along the inputs to which a filter on them could be pushed.
use ancho_core::tree::Tree;
use ancho_semantics::workarounds::logical::unaliased;
use datafusion::{
    common::{
        Column, DFSchema, JoinType,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    logical_expr::{Aggregate, Expr, Join, LogicalPlan},
};

use super::expressions::{has_plain_equality, is_deterministic};

/// The most places that a search returns.
const MAX_PLACES: usize = 48;

/// Some output columns of a node.
#[derive(Debug, Clone)]
pub(super) struct Place<'a> {
    pub node: &'a LogicalPlan,
    /// The columns' indexes in the node's schema.
    pub columns: Vec<usize>,
    /// The index of the input taken at each node, from the plan where the search began.
    pub path: Vec<usize>,
}

impl<'a> Place<'a> {
    pub fn new(node: &'a LogicalPlan, columns: Vec<usize>) -> Self {
        Self { node, columns, path: Vec::new() }
    }

    /// The same columns in the one input that supplies them unchanged. Removing that input's rows by their values in
    /// these columns removes the node's rows with those values, and changes no other row.
    pub fn below(&self) -> Option<Self> {
        let mut origins = self.columns.iter().map(|column| origin(self.node, *column));
        let (input, first) = origins.next()??;
        let mut columns = vec![first];
        for other in origins {
            columns.push(other.filter(|(from, _)| *from == input)?.1);
        }
        if is_barrier(self.node) { None } else { self.in_input(input, columns) }
    }

    /// This place and all that follow from it by [`Self::below`].
    pub fn descent(self) -> impl Iterator<Item = Self> {
        std::iter::successors(Some(self), Self::below).take(MAX_PLACES)
    }

    /// The descent of a single column, and those of the columns that joins on the way equate with it.
    pub fn equivalents(self) -> Vec<Self> {
        let (mut found, mut pending) = (Vec::new(), vec![self]);
        while found.len() < MAX_PLACES
            && let Some(place) = pending.pop()
        {
            if let Some(below) = place.below() {
                pending.extend(place.equated_with(&below));
                pending.push(below);
            }
            found.push(place);
        }
        found
    }

    /// The scans, each with its filter, from which a single column gets its values, also through unions. Unlike the
    /// equivalents, one of them may lack some of the values.
    pub fn scans(self) -> Vec<Self> {
        let (mut found, mut pending) = (Vec::new(), vec![self]);
        // A join can lead to one union by several columns, so nested unions have exponentially many paths.
        for _ in 0..MAX_PLACES {
            let Some(start) = pending.pop() else { break };
            for place in start.equivalents() {
                if is_scan(place.node) {
                    found.push(place);
                } else if let LogicalPlan::Union(union) = place.node {
                    let inputs = (0..union.inputs.len()).rev();
                    pending.extend(inputs.filter_map(|input| place.in_input(input, place.columns.clone())));
                }
            }
        }
        found.truncate(MAX_PLACES);
        found
    }

    /// The place at the end of a path that [`Self::scans`] has taken from here.
    pub fn follow(self, path: &[usize]) -> Option<Self> {
        path.iter().try_fold(self, |place, input| {
            if matches!(place.node, LogicalPlan::Union(_)) {
                return place.in_input(*input, place.columns.clone());
            }
            let below = place.below()?;
            if below.path.last() == Some(input) { Some(below) } else { place.equated_with(&below).pop() }
        })
    }

    /// The columns by name, unless a name is ambiguous.
    pub fn names(&self) -> Option<Vec<Column>> {
        let schema = self.node.schema();
        let name = |index: &usize| {
            let column = Column::from(schema.qualified_field(*index));
            (schema.maybe_index_of_column(&column) == Some(*index)).then_some(column)
        };
        self.columns.iter().map(name).collect()
    }

    fn in_input(&self, input: usize, columns: Vec<usize>) -> Option<Self> {
        let node: &'a LogicalPlan = self.node;
        let path = self.path.iter().copied().chain([input]).collect();
        Some(Self { node: node.inputs().get(input).copied()?, columns, path })
    }

    /// The columns of a join's other input that equal the column `below` in every row of the join.
    fn equated_with(&self, below: &Self) -> Vec<Self> {
        let (LogicalPlan::Join(join), Some(&side)) = (self.node, below.path.last()) else { return Vec::new() };
        if !matches!(join.join_type, JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi) {
            return Vec::new();
        }
        let equated = |(left, right): &(Expr, Expr)| {
            let pair = [index_of(left, join.left.schema())?, index_of(right, join.right.schema())?];
            let same_type =
                join.left.schema().field(pair[0]).data_type() == join.right.schema().field(pair[1]).data_type();
            if same_type && below.columns == [pair[side]] {
                self.in_input(1 - side, vec![pair[1 - side]])
            } else {
                None
            }
        };
        join.on.iter().filter_map(equated).collect()
    }
}

/// The input, and the column in it, that an output column is a copy of.
fn origin(node: &LogicalPlan, column: usize) -> Option<(usize, usize)> {
    match node {
        LogicalPlan::Projection(projection) => {
            Some((0, index_of(projection.expr.get(column)?, projection.input.schema())?))
        }
        // A filter stays next to its scan, which evaluates it.
        LogicalPlan::Filter(_) if is_scan(node) => None,
        LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => Some((0, column)),
        LogicalPlan::Aggregate(aggregate) if has_plain_groups(aggregate) => {
            let key = index_of(aggregate.group_expr.get(column)?, aggregate.input.schema())?;
            has_plain_equality(aggregate.schema.field(column).data_type()).then_some((0, key))
        }
        LogicalPlan::Window(window) => {
            let schema = window.input.schema();
            let is_partitioned = |call: &Expr| {
                matches!(unaliased(call), Expr::WindowFunction(function)
                    if function.params.partition_by.iter().any(|key| index_of(key, schema) == Some(column)))
            };
            let is_plain = has_plain_equality(schema.fields().get(column)?.data_type());
            (is_plain && window.window_expr.iter().all(is_partitioned)).then_some((0, column))
        }
        LogicalPlan::Join(join) if !join.null_aware => origin_in_join(join, column),
        _ => None,
    }
}

fn origin_in_join(join: &Join, column: usize) -> Option<(usize, usize)> {
    use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightAnti, RightSemi};
    let left_width = join.left.schema().fields().len();
    match join.join_type {
        Inner | Left | LeftSemi | LeftAnti | LeftMark if column < left_width => Some((0, column)),
        Inner | Right if column >= left_width => Some((1, column - left_width)),
        RightSemi | RightAnti => Some((1, column)),
        _ => None,
    }
}

/// Whether a node is a scan, or the filter right above one.
pub(super) fn is_scan(node: &LogicalPlan) -> bool {
    let input = if let LogicalPlan::Filter(filter) = node { filter.input.as_ref() } else { node };
    matches!(input, LogicalPlan::TableScan(_))
}

fn is_barrier(node: &LogicalPlan) -> bool {
    // An aggregate such as `array_agg` sees the order of a subquery, which a join would lose.
    let is_sort = |below: &LogicalPlan| -> Result<bool> { Ok(matches!(below, LogicalPlan::Sort(_))) };
    let may_see_order = matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_))
        && !matches!(node.exists(is_sort), Ok(false));
    may_see_order || !is_deterministic(node) || ancho_sql::passes::is_barrier(node)
}

/// Whether an aggregate has no grouping sets, so that its output is its group keys and then its aggregates.
fn has_plain_groups(aggregate: &Aggregate) -> bool {
    !aggregate.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_)))
        && aggregate.schema.fields().len() == aggregate.group_expr.len() + aggregate.aggr_expr.len()
}

/// The index of the column that an expression is, under any alias.
pub(super) fn index_of(expr: &Expr, schema: &DFSchema) -> Option<usize> {
    schema.maybe_index_of_column(unaliased(expr).try_as_col()?)
}

/// Whether a column name could refer to either schema.
pub(super) fn names_clash(left: &DFSchema, right: &DFSchema) -> bool {
    let any_in = |own: &DFSchema, other: &DFSchema| own.columns().iter().any(|column| other.has_column(column));
    any_in(left, right) || any_in(right, left)
}

/// The plan with another node, of the same schema, at the end of a path.
pub(super) fn replace(plan: LogicalPlan, path: &[usize], node: &LogicalPlan) -> Result<LogicalPlan> {
    let Some((input, rest)) = path.split_first() else { return Ok(node.clone()) };
    let mut indexes = 0_usize..;
    plan.map_children(|child| {
        if indexes.next() == Some(*input) {
            replace(child, rest, node).map(Transformed::yes)
        } else {
            Ok(Transformed::no(child))
        }
    })
    .data()
}

/// The plan with `new` in place of `old`, which is below it through nodes of one input.
pub(super) fn replace_below(plan: &LogicalPlan, old: &LogicalPlan, new: &LogicalPlan) -> Result<LogicalPlan> {
    let above = std::iter::successors(Some(plan), |&node| node.inputs().pop());
    let path: Vec<usize> = above.take_while(|node| !std::ptr::eq(*node, old)).map(|_| 0).collect();
    replace(plan.clone(), &path, new)
}

/// The first node that is not a projection of plain columns.
pub(super) fn below_selections(mut plan: &LogicalPlan) -> &LogicalPlan {
    while let LogicalPlan::Projection(projection) = plan
        && projection.expr.iter().all(|expr| matches!(expr, Expr::Column(_)))
    {
        plan = projection.input.as_ref();
    }
    plan
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::SessionContext;

    use super::*;

    /// The tables that the first output column of a query is traced to.
    async fn tables(query: &str) -> Vec<String> {
        let context = SessionContext::new();
        for table in ["a", "b"] {
            context.sql(&format!("CREATE TABLE {table} (k BIGINT, v BIGINT, f DOUBLE)")).await.unwrap();
        }
        let plan = context.sql(query).await.unwrap().into_optimized_plan().unwrap();
        let places = Place::new(&plan, vec![0]).equivalents();
        let table = |place: &Place<'_>| match place.node {
            LogicalPlan::TableScan(scan) => Some(scan.table_name.table().to_owned()),
            _ => None,
        };
        let mut tables: Vec<String> = places.iter().filter_map(table).collect();
        tables.sort();
        tables
    }

    #[tokio::test]
    async fn a_column_is_traced_through_equalities_and_group_keys() {
        assert_eq!(tables("SELECT a.k, b.v FROM a JOIN b ON a.k = b.k").await, ["a", "b"]);
        assert_eq!(tables("SELECT a.v, b.v FROM a JOIN b ON a.k = b.k").await, ["a"]);
        assert_eq!(tables("SELECT a.k, b.v FROM a LEFT JOIN b ON a.k = b.k").await, ["a"]);
        assert_eq!(tables("SELECT k AS j, count(*) FROM a GROUP BY k").await, ["a"]);
        assert_eq!(tables("SELECT k, sum(v) OVER (PARTITION BY k) FROM a").await, ["a"]);
    }

    #[tokio::test]
    async fn a_column_is_not_traced_where_a_filter_would_change_other_rows() {
        for query in [
            "SELECT b.k, a.v FROM a LEFT JOIN b ON a.k = b.k",
            "SELECT a.k, b.v FROM a FULL JOIN b ON a.k = b.k",
            "SELECT k, count(*) FROM a GROUP BY ROLLUP (k)",
            "SELECT f, count(*) FROM a GROUP BY f",
            "SELECT max(v), k FROM a GROUP BY k",
            "SELECT k FROM a LIMIT 3",
            "SELECT k, sum(v) OVER (PARTITION BY k), count(v) OVER (PARTITION BY v) FROM a",
            "SELECT k, row_number() OVER (ORDER BY v) FROM a",
        ] {
            assert_eq!(tables(query).await, Vec::<String>::new(), "{query}");
        }
    }
}
