//! Keeps what can fail from running on rows that a policy hides: its error would tell of them.
//!
//! The binder marks the rows that have passed their policies. Rules move conditions, join keys and sort keys below that
//! mark, which is harmless for those that cannot fail. The columns that the others read get a volatile identity function
//! there, through which no rule moves anything. Columns are followed by name alone, which can only fence too many.
use std::{collections::HashSet, sync::Arc};

use ancho_core::tree::{PlanTree, Tree};
use ancho_semantics::functions::marker::Marker;
use ancho_sql::passes::is_barrier;
use datafusion::{
    common::{
        DFSchema,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    config::ConfigOptions,
    error::Result,
    logical_expr::{Expr, LogicalPlan, Operator, Projection, utils::merge_schema},
    optimizer::AnalyzerRule,
};

use super::cost::infallible::is_infallible_step;

/// Runs after the rules that add casts.
#[derive(Debug)]
pub(super) struct FencePolicies;

impl AnalyzerRule for FencePolicies {
    fn name(&self) -> &'static str {
        "ancho_fence_policies"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        use TreeNodeRecursion::{Continue, Jump, Stop};
        if plan.apply_plans(|node| Ok(if is_barrier(node) { Stop } else { Continue }))? != Stop {
            return Ok(plan);
        }
        let mut flow = Flow::default();
        plan.apply_plans(|node| {
            // A policy may fail as its author wrote it, but its subqueries read tables with policies of their own.
            if let (true, [policy]) = (is_barrier(node), &node.inputs()[..]) {
                let mut has_barrier = false;
                policy.apply_plans(|below| {
                    has_barrier |= is_barrier(below);
                    Ok(Continue)
                })?;
                return Ok(if has_barrier { Continue } else { Jump });
            }
            flow.add(node).map(|()| Continue)
        })?;
        let exposed = flow.exposed();
        plan.transform_plans_up(|node| match node {
            LogicalPlan::Filter(ref filter) if is_barrier(&node) => {
                fenced(Arc::clone(&filter.input), &exposed).map(Transformed::yes)
            }
            other => Ok(Transformed::no(other)),
        })
        .data()
    }
}

fn fenced(rows: Arc<LogicalPlan>, exposed: &Names) -> Result<LogicalPlan> {
    let schema = Arc::clone(rows.schema());
    if !schema.fields().iter().any(|field| exposed.contains(field.name())) {
        return Ok(Arc::unwrap_or_clone(rows));
    }
    let columns = schema.columns().into_iter().map(|column| match exposed.contains(&column.name) {
        true => Marker::Fence.call(vec![Expr::Column(column.clone())]).alias_qualified(column.relation, column.name),
        false => Expr::Column(column),
    });
    Ok(LogicalPlan::Projection(Projection::try_new_with_schema(columns.collect(), rows, schema)?))
}

type Names = HashSet<String>;

/// The columns that an expression reads, and those of them that a part reads which can fail.
#[derive(Default)]
struct Reads {
    all: Names,
    at_risk: Names,
}

impl Reads {
    fn of(expr: &Expr, schema: &DFSchema) -> Result<Self> {
        let mut at_risk = Names::new();
        expr.apply(|part| {
            if is_harmless(part, schema) {
                return Ok(TreeNodeRecursion::Continue);
            }
            at_risk.extend(names(part)?);
            Ok(TreeNodeRecursion::Jump)
        })?;
        Ok(Self { all: names(expr)?, at_risk })
    }

    fn column(name: &str) -> Self {
        Self { all: Names::from([name.to_owned()]), at_risk: Names::new() }
    }
}

/// The nodes of a subquery are visited by themselves.
fn is_harmless(part: &Expr, schema: &DFSchema) -> bool {
    use Expr::{Alias, Exists, InSubquery, OuterReferenceColumn, ScalarSubquery, SetComparison};
    matches!(
        part,
        Alias(_) | Exists(_) | InSubquery(_) | OuterReferenceColumn(..) | ScalarSubquery(_) | SetComparison(_)
    ) || is_infallible_step(part, schema)
}

/// With the results of its subqueries.
fn names(expr: &Expr) -> Result<Names> {
    let mut found = Names::new();
    expr.apply(|part| {
        let rows = match part {
            Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => {
                found.insert(column.name.clone());
                None
            }
            Expr::ScalarSubquery(rows) => Some(rows),
            Expr::InSubquery(test) => Some(&test.subquery),
            Expr::SetComparison(test) => Some(&test.subquery),
            _ => None,
        };
        found.extend(rows.iter().flat_map(|rows| rows.subquery.schema().fields().iter().map(|own| own.name().clone())));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// How values reach the expressions that rules move towards the scans.
#[derive(Default)]
struct Flow {
    /// What those expressions read.
    moved: Reads,
    /// Each computed or renamed column, whose definition may take its place in them.
    defined: Vec<(String, Reads)>,
    /// Columns that are compared for equality: a condition on one may be inferred for the others.
    equal: Vec<Names>,
}

impl Flow {
    fn add(&mut self, node: &LogicalPlan) -> Result<()> {
        let (schema, outputs) = (merge_schema(&node.inputs()), node.schema().fields());
        let values: &[Expr] = match node {
            LogicalPlan::Projection(projection) => &projection.expr,
            LogicalPlan::Aggregate(aggregate) => &aggregate.group_expr,
            LogicalPlan::Window(_) | LogicalPlan::TableScan(_) | LogicalPlan::Values(_) => return Ok(()),
            _ => return self.add_other(node, &schema),
        };
        for (output, value) in outputs.iter().zip(values) {
            let reads = Reads::of(value, &schema)?;
            self.add_equalities(value)?;
            self.defined.push((output.name().clone(), reads));
        }
        Ok(())
    }

    fn add_other(&mut self, node: &LogicalPlan, schema: &DFSchema) -> Result<()> {
        node.apply_expressions(|expr| {
            let Reads { all, at_risk } = Reads::of(expr, schema)?;
            self.moved.all.extend(all);
            self.moved.at_risk.extend(at_risk);
            self.add_equalities(expr).map(|()| TreeNodeRecursion::Continue)
        })?;
        if let LogicalPlan::Join(join) = node {
            for (left, right) in &join.on {
                self.equal.push(&names(left)? | &names(right)?);
            }
            return Ok(());
        }
        // Unions and aliases name their columns by position.
        for input in node.inputs() {
            let pairs = node.schema().fields().iter().zip(input.schema().fields());
            let renamed = pairs.filter(|(output, own)| output.name() != own.name());
            self.defined.extend(renamed.map(|(output, own)| (output.name().clone(), Reads::column(own.name()))));
        }
        Ok(())
    }

    fn add_equalities(&mut self, expr: &Expr) -> Result<()> {
        let walk = expr.apply(|part| {
            let is_equality = match part {
                Expr::BinaryExpr(both) => matches!(both.op, Operator::Eq | Operator::IsNotDistinctFrom),
                other => matches!(other, Expr::InSubquery(_) | Expr::SetComparison(_)),
            };
            if !is_equality {
                return Ok(TreeNodeRecursion::Continue);
            }
            self.equal.extend(Some(names(part)?).filter(|compared| compared.len() > 1));
            Ok(TreeNodeRecursion::Jump)
        });
        walk.map(drop)
    }

    /// The columns whose values may reach a part of a moved expression that can fail.
    fn exposed(self) -> Names {
        let Self { moved: Reads { mut all, mut at_risk }, defined, equal } = self;
        loop {
            let before = all.len() + at_risk.len();
            for (name, reads) in &defined {
                if at_risk.contains(name) {
                    at_risk.extend(reads.all.iter().cloned());
                }
                if all.contains(name) {
                    all.extend(reads.all.iter().cloned());
                    at_risk.extend(reads.at_risk.iter().cloned());
                }
            }
            for compared in &equal {
                for known in [&mut all, &mut at_risk] {
                    if !known.is_disjoint(compared) {
                        known.extend(compared.iter().cloned());
                    }
                }
            }
            if all.len() + at_risk.len() == before {
                return at_risk;
            }
        }
    }
}
