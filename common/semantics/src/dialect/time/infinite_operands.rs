//! Calls [`super::infinite_functions`] in place of the casts and operators whose operand may be infinite.
//!
//! All others stay, since pruning and the fast kernels know them. No type changes.
use std::{collections::HashMap, mem::take, sync::Arc};

use ancho_core::{
    calendar::{infinity, instants::resolution},
    expressions::{columns_of, try_changed},
    tree::{PlanTree, Tree},
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        DFSchema, Result, ScalarValue,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    config::ConfigOptions,
    datasource::{TableProvider, source_as_provider},
    logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator},
    optimizer::AnalyzerRule,
};

use super::infinite_functions::Operation;

/// How the names of the functions begin that would compute with the stored integer.
const OF_FINITE: [&str; 9] = [
    "age",
    "date_format",
    "generate_series",
    "range",
    "strftime",
    "to_date",
    "to_local_time",
    "to_time",
    "to_unixtime",
];

/// The rule, given which columns of a table may have infinite values. It runs after type coercion.
#[derive(Debug)]
pub(crate) struct InfiniteOperands(pub(crate) fn(&Arc<dyn TableProvider>, usize) -> bool);

impl AnalyzerRule for InfiniteOperands {
    fn name(&self) -> &str {
        "ancho_infinite_operands"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let Some(columns) = self.survey(&plan)? else { return Ok(plan) };
        plan.transform_plans_up(|node| {
            let schema = columns_of(&node)?;
            try_changed(node, |mut expr| {
                let is_changed = Operands { columns: &columns, schema: &schema }.rewrite(&mut expr).is_some();
                Ok(Transformed::new_transformed(expr, is_changed))
            })
        })
        .data()
    }
}

impl InfiniteOperands {
    /// Whether each column of times may be infinite, by name. `None` if no value of the plan is.
    fn survey(&self, plan: &LogicalPlan) -> Result<Option<HashMap<String, bool>>> {
        let (mut columns, mut is_concerned) = (HashMap::<String, bool>::new(), false);
        plan.apply_plans(|node| {
            let fields = node.schema().fields().iter().enumerate();
            for (index, field) in fields.filter(|(_, field)| has_times(field.data_type())) {
                let may_be = match node {
                    LogicalPlan::TableScan(scan) => {
                        let column = scan.projection.as_ref().and_then(|all| all.get(index).copied()).unwrap_or(index);
                        let may_be = source_as_provider(&scan.source).is_ok_and(|table| (self.0)(&table, column));
                        is_concerned |= may_be;
                        may_be
                    }
                    LogicalPlan::Projection(all) => !matches!(all.expr.get(index), Some(Expr::Column(_))),
                    LogicalPlan::Aggregate(all) => !matches!(all.group_expr.get(index), Some(Expr::Column(_))),
                    LogicalPlan::Filter(_)
                    | LogicalPlan::Join(_)
                    | LogicalPlan::Limit(_)
                    | LogicalPlan::Sort(_)
                    | LogicalPlan::SubqueryAlias(_) => continue,
                    _ => true,
                };
                *columns.entry(field.name().clone()).or_default() |= may_be;
            }
            node.apply_expressions(|expr| {
                is_concerned = is_concerned || expr.exists(|part| Ok(is_origin(part)))?;
                Ok(TreeNodeRecursion::Continue)
            })
        })?;
        Ok(is_concerned.then_some(columns))
    }
}

/// Whether values of the type can be infinite, or have parts that can.
fn has_times(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            has_times(item.data_type())
        }
        DataType::Struct(fields) => fields.iter().any(|field| has_times(field.data_type())),
        other => infinity::of(other).is_some(),
    }
}

/// Whether it is an infinite constant, or a string that is read as a time.
fn is_origin(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(ScalarValue::Date32(Some(days)), _) => infinity::is_infinite((*days).into(), &DataType::Date32),
        Expr::Literal(value, _) => match value.try_as_str() {
            Some(text) => text.and_then(infinity::parse).is_some(),
            None => has_times(&value.data_type()) && value.to_array().is_ok_and(|value| infinity::occurs_in(&value)),
        },
        Expr::ScalarFunction(call) => match call.name() {
            "ancho_read_text" | "ancho_try_read_text" => {
                call.args.last().and_then(Expr::as_literal).is_some_and(|to| has_times(&to.data_type()))
            }
            name => matches!(name, "ancho_cast_time" | "ancho_try_cast_time"),
        },
        Expr::Cast(cast) => reads_strings(&cast.expr, cast.field.data_type()),
        Expr::TryCast(cast) => reads_strings(&cast.expr, cast.field.data_type()),
        _ => false,
    }
}

/// Whether a cast is of strings that are not constant, to a type with infinite values.
fn reads_strings(operand: &Expr, to: &DataType) -> bool {
    let Expr::ScalarFunction(call) = operand else { return false };
    infinity::of(to).is_some() && matches!(call.name(), "ancho_written_time" | "ancho_written_instant")
}

struct Operands<'a> {
    columns: &'a HashMap<String, bool>,
    schema: &'a DFSchema,
}

impl Operands<'_> {
    /// The type of an operand that may be infinite.
    fn suspect(&self, operand: &Expr) -> Option<DataType> {
        let may_be = |part: &Expr| {
            Ok(match part {
                Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => {
                    self.columns.get(&column.name) == Some(&true)
                }
                other => matches!(other, Expr::ScalarSubquery(_)) || is_origin(other),
            })
        };
        operand.exists(may_be).ok()?.then(|| operand.get_type(self.schema).ok())?
    }

    fn time(&self, operand: &Expr) -> Option<DataType> {
        self.suspect(operand).filter(|own| infinity::of(own).is_some())
    }

    fn cast(&self, operation: Operation, operand: &mut Expr, to: &DataType) -> Option<Expr> {
        let converts = reads_strings(operand, to)
            || match (&self.suspect(operand)?, to) {
                (DataType::Timestamp(own, Some(_)), DataType::Timestamp(unit, _)) if own == unit => false,
                (from, _) if from.is_string() && operation == Operation::Cast => resolution(to).is_some(),
                (from, _) if from.is_string() => infinity::of(to).is_some(),
                (from, _) => from != to && has_times(from),
            };
        converts.then(|| operation.call(take(operand), to))
    }

    fn require_finite<'e>(&self, operands: impl IntoIterator<Item = &'e mut Expr>) -> Option<()> {
        let mut changed = None;
        for operand in operands {
            if let Some(own) = self.time(operand) {
                *operand = Operation::Finite.call(take(operand), &own);
                changed = Some(());
            }
        }
        changed
    }

    fn rewrite(&self, expr: &mut Expr) -> Option<()> {
        let is_span =
            |span: &Expr| matches!(span.get_type(self.schema), Ok(DataType::Interval(_) | DataType::Duration(_)));
        *expr = match expr {
            Expr::Cast(cast) => self.cast(Operation::Cast, &mut cast.expr, cast.field.data_type())?,
            Expr::TryCast(cast) => self.cast(Operation::TryCast, &mut cast.expr, cast.field.data_type())?,
            Expr::ScalarFunction(call) if call.name() == "arrow_cast" => {
                let to: DataType = call.args.get(1)?.as_literal()?.try_as_str()??.parse().ok()?;
                self.cast(Operation::Cast, call.args.first_mut()?, &to)?
            }
            Expr::ScalarFunction(call) if OF_FINITE.iter().any(|start| call.name().starts_with(start)) => {
                return self.require_finite(&mut call.args);
            }
            Expr::BinaryExpr(sum) if matches!(sum.op, Operator::Plus | Operator::Minus) => {
                let operation = if sum.op == Operator::Plus { Operation::Add } else { Operation::Subtract };
                let (left, right) = (&mut *sum.left, &mut *sum.right);
                if self.time(left).is_some() && is_span(right) {
                    operation.function().call(vec![take(left), take(right)])
                } else if operation == Operation::Add && self.time(right).is_some() && is_span(left) {
                    operation.function().call(vec![take(right), take(left)])
                } else {
                    return self.require_finite([left, right]);
                }
            }
            _ => return None,
        };
        Some(())
    }
}
