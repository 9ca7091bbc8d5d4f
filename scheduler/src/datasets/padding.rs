//! DML on a PostgreSQL dataset that stores `char(n)` with its padding compares without it, as the source does.
//! Otherwise `DELETE … WHERE state <> 'open'` would remove the source's open rows too.
use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

use ancho_common::{
    error::{Condition, Error},
    expressions::{compares, try_changed},
    ids::TableId,
    source::remote::{RemoteKind, postgres::trims_char},
};
use ancho_control::state::Table;
use ancho_planner::{attempt::Attempt, options::PlanOptions, refusal::PlanResult};
use ancho_sources::comparison::Difference;
use datafusion::{
    common::tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    error::Result as DfResult,
    functions::string::expr_fn::{ends_with, rtrim},
    logical_expr::{
        Expr, LogicalPlan, LogicalPlanBuilder, Operator, Subquery,
        expr::{InSubquery, SetComparison},
        ident, lit,
    },
};
use moka::sync::Cache;

use super::{comparisons::differences, decision::declared, streams::stage::stored_rows};
use crate::context::StatementContext;

/// The padded columns by definition, table and its width, so that statements need not ask the source.
static PADDED: LazyLock<Cache<(String, TableId, usize), BTreeSet<String>>> = LazyLock::new(|| Cache::new(1024));

/// PostgreSQL passes the padding to these. For other functions it casts to `text`, which trims.
const SEE_PADDING: [&str; 3] = ["concat", "concat_ws", "octet_length"];

/// `changes` of `table`, with the padding ignored where the source ignores it.
pub(crate) async fn ignored(
    engine: &StatementContext,
    table: &Arc<Table>,
    changes: LogicalPlan,
) -> PlanResult<LogicalPlan> {
    let spec = declared(table)?.spec()?;
    let remote =
        spec.source.remote().filter(|from| from.kind == RemoteKind::Postgres && trims_char(from) != Some(true));
    let Some(remote) = remote else { return Ok(changes) };
    let key = (spec.definition(), table.id, table.schema.0.fields().len());
    let columns = match PADDED.get(&key) {
        Some(columns) => columns,
        None => match differences(remote).await {
            Ok(found) => {
                let padded = found.into_iter().filter(|(_, difference)| *difference == Difference::Padding);
                PADDED.get_with(key, || padded.map(|(column, _)| column).collect())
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
    Ok(if columns.is_empty() { changes } else { rewritten(changes, &table.name.table, columns)? })
}

async fn has_trailing_spaces(attempt: &Attempt, table: &Arc<Table>) -> PlanResult<bool> {
    let strings = table.schema.0.fields().iter().filter(|field| field.data_type().is_string());
    let filter = strings.map(|field| ends_with(ident(field.name()), lit(" "))).fold(lit(false), Expr::or);
    let first = LogicalPlanBuilder::from(stored_rows(table, &[0], Some(filter))?).limit(0, Some(1))?.build()?;
    Ok(attempt.collect(first).await?.iter().any(|batch| batch.num_rows() > 0))
}

/// The names under which a plan has padded values.
struct Padded {
    relations: BTreeSet<String>,
    columns: BTreeSet<String>,
}

impl Padded {
    fn is(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => {
                self.columns.contains(&column.name)
                    && column.relation.as_ref().is_none_or(|relation| self.relations.contains(relation.table()))
            }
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
        subquery.subquery.schema().columns().into_iter().any(|column| self.is(&Expr::Column(column)))
    }
}

fn rewritten(plan: LogicalPlan, table: &str, columns: BTreeSet<String>) -> DfResult<LogicalPlan> {
    let is_scan =
        |node: &LogicalPlan| Ok(matches!(node, LogicalPlan::TableScan(scan) if scan.table_name.table() == table));
    let mut padded = Padded { relations: BTreeSet::from([table.to_owned()]), columns };
    // Names come first: a subquery is visited before the relation that it is correlated with.
    let plan = plan.transform_up_with_subqueries(|node| {
        if let LogicalPlan::SubqueryAlias(aliased) = &node
            && node.exists(is_scan)?
        {
            padded.relations.insert(aliased.alias.table().to_owned());
        }
        for expr in node.expressions() {
            if padded.is(&expr) {
                padded.columns.insert(expr.qualified_name().1);
            }
        }
        Ok(Transformed::no(node))
    })?;
    Ok(plan.data.transform_up_with_subqueries(|node| try_changed(node, |expr| trim_operands(expr, &padded)))?.data)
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
