//! The rule `ancho_join_order`: rebuilds each region of inner joins in its cheapest order.
use std::sync::Arc;

use ancho_core::tree::Tree as _;
use ancho_exec::plan::scan::estimated_width;
use datafusion::{
    common::{
        Column, NullEquality, internal_datafusion_err,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{Expr, ExprSchemable, Join, JoinConstraint, JoinType, LogicalPlan, Projection, utils::conjunction},
};

use super::{
    buckets::bucket_count,
    enumerate::{Tree, cheapest},
    graph::{Graph, Key, Member, Set, contains},
    region::{Region, Term},
    size::{Cluster, Size},
};
use crate::{distribute::partitioners::Partitioners, statistics::Estimator};

/// Most relations that are ordered together.
const MAX_RELATIONS: usize = 32;
/// Most conditions between them; more would make deep chains of `AND`.
const MAX_CONDITIONS: usize = 128;

/// Expressions that are equal in a region's result, each with the relation that it reads.
type Class = Vec<(usize, Expr)>;

/// See the module.
#[derive(Debug)]
pub struct JoinOrder {
    /// Decides what exchanges cost.
    pub cluster: Cluster,
    /// Tells how tables are bucketed.
    pub partitioners: Partitioners,
}

impl JoinOrder {
    /// Its name in `disable_rules`.
    pub const NAME: &'static str = "ancho_join_order";

    /// The plan with its joins in the cheapest order, and the same output columns.
    pub(crate) fn rewrite(&self, plan: LogicalPlan, estimator: &Estimator) -> Result<LogicalPlan> {
        plan.transform_down(|node| {
            // A projection on top tells which columns are worth carrying.
            if matches!(node, LogicalPlan::Join(_) | LogicalPlan::Projection(_)) {
                // Cross joins that conditions elsewhere in the region cannot replace stay as they are.
                for cross_joins in [true, false] {
                    if let Some(ordered) = self.reorder(&node, &Region::of(&node, cross_joins), estimator)? {
                        // Its relations are rewritten already.
                        return Ok(Transformed::new(ordered, true, TreeNodeRecursion::Jump));
                    }
                }
            }
            Ok(Transformed::no(node))
        })
        .data()
    }

    fn reorder(&self, plan: &LogicalPlan, region: &Region<'_>, estimator: &Estimator) -> Result<Option<LogicalPlan>> {
        if !(3..=MAX_RELATIONS).contains(&region.relation_count())
            || region.keys.len() + region.filters.len() > MAX_CONDITIONS
        {
            return Ok(None);
        }
        let relations = region.distinct_relations()?;
        let Some(sizes) = sizes(region, &relations, estimator) else { return Ok(None) };
        let classes = classes(region, &relations)?;
        let (mut filters, mut selectivities) = (Vec::new(), Vec::new());
        for term in &region.filters {
            let (reads, filter) = (term.relations(), term.over(&relations)?);
            let inputs: Vec<&LogicalPlan> = reads.iter().map(|relation| &relations[*relation]).collect();
            let set = reads.iter().fold(0, |set: Set, relation| set | (1 << *relation));
            selectivities.push((set, estimator.selectivity(&inputs, &filter)));
            filters.push((set, filter));
        }
        let keys = classes.iter().map(|class| self.key(class, &relations, estimator)).collect();
        let mut graph = Graph::new(sizes, keys, selectivities);
        let mut tree = cheapest(&graph, &self.cluster);
        if tree.is_none() && !filters.is_empty() {
            graph.joins_on_filters = true;
            tree = cheapest(&graph, &self.cluster);
        }
        let Some(tree) = tree else { return Ok(None) };

        let output = region.output.iter().zip(plan.schema().columns());
        let output: Vec<Expr> = output.map(|(source, name)| named(source.column_of(&relations), name)).collect();
        let relations = relations.into_iter().map(|relation| self.rewrite(relation, estimator).map(Arc::new));
        let mut builder = Builder { relations: relations.collect::<Result<_>>()?, classes, filters };
        Ok(Some(LogicalPlan::Projection(Projection::try_new(output, builder.build(&tree)?)?)))
    }

    fn key(&self, class: &[(usize, Expr)], relations: &[LogicalPlan], estimator: &Estimator) -> Key {
        // Filters on different relations are taken to keep independent parts of the values that all have in common.
        let domains = class.iter().map(|(relation, expr)| estimator.domain(&relations[*relation], expr));
        let common = domains.fold(f64::INFINITY, f64::min);
        let member = |(relation, expr): &(usize, Expr)| Member {
            relation: *relation,
            distinct: estimator.distinct(&relations[*relation], expr).max(common),
            buckets: bucket_count(&relations[*relation], expr, &self.partitioners),
        };
        Key::new(class.iter().map(member).collect())
    }
}

fn sizes(region: &Region<'_>, relations: &[LogicalPlan], estimator: &Estimator) -> Option<Vec<Size>> {
    let sizes = relations.iter().map(|relation| Some(Size { width: 0.0, ..Size::of(relation, estimator)? }));
    let mut sizes: Vec<Size> = sizes.collect::<Option<_>>()?;
    for source in &region.output {
        let field = relations[source.relation].schema().field(source.column);
        sizes[source.relation].width += estimated_width(field.data_type()) as f64;
    }
    Some(sizes)
}

/// The region's equalities, merged where `a = b` and `b = c` imply `a = c`.
fn classes(region: &Region<'_>, relations: &[LogicalPlan]) -> Result<Vec<Class>> {
    let member = |term: &Term<'_>| -> Result<(usize, Expr)> {
        let relation = term.relations().pop().ok_or_else(|| internal_datafusion_err!("a join key reads no column"))?;
        Ok((relation, term.over(relations)?))
    };
    let data_type = |(relation, expr): &(usize, Expr)| expr.get_type(relations[*relation].schema().as_ref());
    let (mut merged, mut apart): (Vec<Class>, Vec<Class>) = (Vec::new(), Vec::new());
    for (left, right) in &region.keys {
        let (left, right) = (member(left)?, member(right)?);
        let left_type = data_type(&left)?;
        let transitive = left_type == data_type(&right)? && !left_type.is_floating() && !left_type.is_nested();
        let pair = vec![left, right];
        if !transitive || !merge(&mut merged, &pair) {
            apart.push(pair);
        }
    }
    merged.append(&mut apart);
    Ok(merged)
}

/// Adds an equality, unless a class would get two expressions of one relation: no join would compare those.
fn merge(classes: &mut Vec<Class>, pair: &[(usize, Expr)]) -> bool {
    let overlaps = |class: &Class| pair.iter().any(|member| class.contains(member));
    let mut union: Class = Vec::new();
    for member in classes.iter().filter(|class| overlaps(class)).flatten().chain(pair) {
        match union.iter().find(|(relation, _)| *relation == member.0) {
            Some(known) if known == member => {}
            Some(_) => return false,
            None => union.push(member.clone()),
        }
    }
    classes.retain(|class| !overlaps(class));
    classes.push(union);
    true
}

fn named(column: Column, name: Column) -> Expr {
    if column == name { Expr::Column(column) } else { Expr::Column(column).alias_qualified(name.relation, name.name) }
}

/// Turns a tree into a plan.
struct Builder {
    relations: Vec<Arc<LogicalPlan>>,
    classes: Vec<Class>,
    /// Those not yet placed, with the relations that they read.
    filters: Vec<(Set, Expr)>,
}

impl Builder {
    fn build(&mut self, tree: &Tree) -> Result<Arc<LogicalPlan>> {
        let Some((build, probe)) = &tree.inputs else { return Ok(Arc::clone(&self.relations[tree.driver])) };
        let (left, right) = (self.build(build)?, self.build(probe)?);
        let on = self.classes.iter().filter_map(|class| key_of(class, build).zip(key_of(class, probe))).collect();
        let (ready, later): (Vec<_>, Vec<_>) = self.filters.drain(..).partition(|(reads, _)| *reads & !tree.set == 0);
        self.filters = later;
        let filter = conjunction(ready.into_iter().map(|(_, filter)| filter));
        let nulls = NullEquality::NullEqualsNothing;
        let join = Join::try_new(left, right, on, filter, JoinType::Inner, JoinConstraint::On, nulls, false)?;
        Ok(Arc::new(LogicalPlan::Join(join)))
    }
}

/// The members within one side are equal already, so any will do. That of the driver keeps its buckets usable, and lets
/// the join filter its scan.
fn key_of(class: &[(usize, Expr)], side: &Tree) -> Option<Expr> {
    let members = class.iter().filter(|(relation, _)| contains(side.set, *relation));
    members.min_by_key(|(relation, _)| *relation != side.driver).map(|(_, expr)| expr.clone())
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::col;

    use super::*;

    #[test]
    fn equalities_merge_unless_a_relation_would_have_two_members() {
        let (a, b, c, other) = ((0, col("a.k")), (1, col("b.k")), (2, col("c.k")), (0, col("a.v")));
        let mut classes = Vec::new();
        for pair in [[a.clone(), b.clone()], [b.clone(), c.clone()], [c.clone(), a.clone()]] {
            assert!(merge(&mut classes, &pair));
        }
        assert!(!merge(&mut classes, &[other, c.clone()]));
        assert_eq!(classes, [vec![a, b, c]]);
    }
}
