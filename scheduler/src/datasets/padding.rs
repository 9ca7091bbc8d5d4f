//! DML on a PostgreSQL dataset that stores `char(n)` with its padding compares without it, as the source does.
//! Otherwise `DELETE … WHERE state <> 'open'` would remove the source's open rows too.
use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use ancho_control::state::Table;
use ancho_core::{
    error::{Condition, Error},
    expressions::{compares, try_changed},
    ids::TableId,
    source::remote::{Remote, RemoteKind, postgres::trims_char},
    tree::{PlanTree, Tree},
};
use ancho_planner::{attempt::Attempt, options::PlanOptions, refusal::PlanResult};
use ancho_sources::comparison::Difference;
use datafusion::{
    common::{
        Column,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    error::Result as DfResult,
    functions::string::expr_fn::{ends_with, rtrim},
    logical_expr::{
        Expr, JoinConstraint, LogicalPlan, LogicalPlanBuilder, Operator, Subquery,
        expr::{InSubquery, SetComparison},
        ident, lit,
    },
};
use moka::sync::Cache;

use super::{comparisons::differences, decision::declared, streams::stage::stored_rows};
use crate::context::StatementContext;

/// The padded columns by definition, table and its width, so that few statements ask the source.
static PADDED: LazyLock<Cache<(String, TableId, usize), (Instant, BTreeSet<String>)>> =
    LazyLock::new(|| Cache::new(1024));
/// The source may change the type of a column.
const ASK_EVERY: Duration = Duration::from_secs(60);

/// PostgreSQL passes the padding to these. For other functions it casts to `text`, which trims.
const SEE_PADDING: [&str; 3] = ["concat", "concat_ws", "octet_length"];

/// `changes` of `table`, with the padding ignored where the source ignores it.
pub(crate) async fn ignored(
    engine: &StatementContext,
    table: &Arc<Table>,
    changes: LogicalPlan,
) -> PlanResult<LogicalPlan> {
    let dataset = declared(table)?;
    let spec = dataset.spec()?;
    let remote =
        spec.source.remote().filter(|from| from.kind == RemoteKind::Postgres && trims_char(from) != Some(true));
    let Some(remote) = remote else { return Ok(changes) };
    let key = (dataset.definition.clone(), table.id, table.schema.0.fields().len());
    let columns = match PADDED.get(&key) {
        Some((asked, columns)) if asked.elapsed() < ASK_EVERY => columns,
        known => match padded_columns(remote).await.or_else(|error| known.map(|(_, columns)| columns).ok_or(error)) {
            Ok(columns) => {
                PADDED.insert(key, (Instant::now(), columns.clone()));
                columns
            }
            // Write-back goes on without its source, unless the answer could matter.
            Err(error) => {
                let attempt = Box::new(engine.as_cluster().attempt(&engine.node().state(), PlanOptions::default())?);
                if Box::pin(has_trailing_spaces(&attempt, table)).await? {
                    let text = format!(
                        "dataset {} needs its source to tell which columns are char(n), or `pg_char_padding: trim`: {}",
                        table.name, error.message
                    );
                    return Err(Error::unavailable(text).with(Condition::SourceUnavailable).into());
                }
                BTreeSet::new()
            }
        },
    };
    if columns.is_empty() {
        return Ok(changes);
    }
    Ok(rewritten(changes, &Padded { table: &table.name.table, columns: &columns, inputs: Vec::new(), outer: None })?
        .data)
}

async fn padded_columns(remote: &Remote) -> Result<BTreeSet<String>, Error> {
    let found = differences(remote).await?.into_iter();
    Ok(found.filter(|(_, difference)| *difference == Difference::Padding).map(|(column, _)| column).collect())
}

async fn has_trailing_spaces(attempt: &Attempt, table: &Arc<Table>) -> PlanResult<bool> {
    let strings = table.schema.0.fields().iter().filter(|field| field.data_type().is_string());
    let filter = strings.map(|field| ends_with(ident(field.name()), lit(" "))).fold(lit(false), Expr::or);
    let first = LogicalPlanBuilder::from(stored_rows(table, &[0], Some(filter))?).limit(0, Some(1))?.build()?;
    Ok(attempt.collect(first).await?.iter().any(|batch| batch.num_rows() > 0))
}

/// Tells which expressions of one plan node have padded values.
struct Padded<'a> {
    table: &'a str,
    columns: &'a BTreeSet<String>,
    inputs: Vec<&'a LogicalPlan>,
    /// The node that a subquery is correlated with.
    outer: Option<&'a Padded<'a>>,
}

impl Padded<'_> {
    fn at<'a>(&'a self, node: &'a LogicalPlan) -> Padded<'a> {
        Padded { table: self.table, columns: self.columns, inputs: node.inputs(), outer: Some(self) }
    }

    fn is_column(&self, column: &Column) -> bool {
        match self.inputs.iter().find_map(|input| Some((input, input.schema().maybe_index_of_column(column)?))) {
            Some((input, index)) => self.outer.is_some_and(|outer| outer.is_output(input, index)),
            None => self.outer.is_some_and(|outer| outer.is_column(column)),
        }
    }

    fn is_output(&self, node: &LogicalPlan, index: usize) -> bool {
        let column = Column::from(node.schema().qualified_field(index));
        match node {
            LogicalPlan::TableScan(scan) => {
                scan.table_name.table() == self.table && self.columns.contains(&column.name)
            }
            LogicalPlan::Projection(projection) => self.at(node).is(&projection.expr[index]),
            LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) => {
                node.inputs().into_iter().any(|input| self.is_output(input, index))
            }
            LogicalPlan::Values(_) => false,
            _ => {
                let name = (column.relation.clone(), column.name.clone());
                let computed = node.expressions().into_iter().find(|expr| expr.qualified_name() == name);
                self.at(node).is(&computed.unwrap_or(Expr::Column(column)))
            }
        }
    }

    fn is(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Column(column) => self.is_column(column),
            Expr::OuterReferenceColumn(_, column) => self.outer.is_some_and(|outer| outer.is_column(column)),
            Expr::Alias(alias) => self.is(&alias.expr),
            Expr::Cast(cast) => cast.field.data_type().is_string() && self.is(&cast.expr),
            Expr::Case(case) => {
                case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr).any(|value| self.is(value))
            }
            Expr::AggregateFunction(call) => {
                matches!(call.func.name(), "min" | "max") && call.params.args.iter().any(|value| self.is(value))
            }
            Expr::ScalarSubquery(subquery) => self.is_result(subquery),
            _ => false,
        }
    }

    fn is_result(&self, subquery: &Subquery) -> bool {
        (0..subquery.subquery.schema().fields().len()).any(|index| self.is_output(&subquery.subquery, index))
    }
}

fn rewritten(node: LogicalPlan, outer: &Padded) -> DfResult<Transformed<LogicalPlan>> {
    let original = node.clone();
    let padded = outer.at(&original);
    let node = node.map_children(|input| rewritten(input, outer))?.data;
    let mut node = node.map_subquery_plans(|subquery| rewritten(subquery, &padded))?.data;
    if let LogicalPlan::Join(join) = &mut node {
        for (left, right) in join.on.iter_mut().filter(|(left, right)| padded.is(left) || padded.is(right)) {
            join.join_constraint = JoinConstraint::On;
            (*left, *right) = (rtrim(vec![left.clone()]), rtrim(vec![right.clone()]));
        }
    }
    Ok(Transformed::yes(try_changed(node, |expr| trim_operands(expr, &padded))?.data))
}

fn trim_operands(mut expr: Expr, padded: &Padded) -> DfResult<Transformed<Expr>> {
    let (trim, is_padded) = (|operand: Expr| rtrim(vec![operand]), |operand: &Expr| padded.is(operand));
    let mut has_padded = match &expr {
        Expr::InSubquery(InSubquery { subquery, .. }) | Expr::SetComparison(SetComparison { subquery, .. }) => {
            padded.is_result(subquery)
        }
        _ => false,
    };
    expr.apply_children(|child| {
        has_padded |= is_padded(child);
        Ok(TreeNodeRecursion::Continue)
    })?;
    if !has_padded {
        return Ok(Transformed::no(expr));
    }
    // A comparison trims both sides, so a constant may have the padding or not.
    let is_comparison = match &mut expr {
        Expr::BinaryExpr(binary) if compares(binary.op) => true,
        Expr::InList(_) | Expr::Between(_) => true,
        Expr::InSubquery(InSubquery { subquery, .. }) | Expr::SetComparison(SetComparison { subquery, .. }) => {
            let values = subquery.subquery.schema().columns().into_iter().map(|column| trim(Expr::Column(column)));
            let input = LogicalPlanBuilder::from(Arc::clone(&subquery.subquery));
            subquery.subquery = Arc::new(input.project(values)?.build()?);
            true
        }
        Expr::Case(case) if case.expr.as_deref().is_some_and(is_padded) => {
            for operand in case.expr.iter_mut().chain(case.when_then_expr.iter_mut().map(|(when, _)| when)) {
                **operand = trim(std::mem::take(operand));
            }
            return Ok(Transformed::yes(expr));
        }
        Expr::BinaryExpr(binary) if binary.op == Operator::StringConcat => false,
        Expr::ScalarFunction(call) if !SEE_PADDING.contains(&call.name()) => false,
        _ => return Ok(Transformed::no(expr)),
    };
    expr.map_children(|child| {
        Ok(Transformed::yes(if is_comparison || is_padded(&child) { trim(child) } else { child }))
    })
}
