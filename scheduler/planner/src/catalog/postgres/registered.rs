//! PostgreSQL's types in a plan. `regclass` and its kin are OIDs, and names where they become text or leave the query.
use std::sync::Arc;

use ancho_core::{
    dialect::Declared,
    postgres::PgType,
    text_types::TextType,
    tree::{PlanTree, Tree},
};
use ancho_sql::{
    ast::catalog_forms::names_function,
    logical::text_types::{declared, of_columns},
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Column, DFSchema,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    execution::{FunctionRegistry, SessionState},
    logical_expr::{
        Expr, ExprSchemable, LogicalPlan, Operator, Projection, expr_rewriter::NamePreserver, lit, utils::merge_schema,
    },
};

use super::{functions::function, model::Catalog};

/// The name, if `expr` is such an OID; the names, if it is a list of them.
fn named(expr: Expr, schema: &DFSchema, catalog: &Arc<Catalog>) -> Transformed<Expr> {
    let output = expr.to_field(schema).ok().and_then(|(_, field)| match (field.data_type(), PgType::of(&field)) {
        (DataType::UInt32, own) => function(&names_function(own), catalog),
        (DataType::List(item), own) if *item.data_type() == DataType::UInt32 => function(&names_function(own), catalog),
        _ => None,
    });
    match output {
        Some(output) => Transformed::yes(output.call(vec![expr])),
        None => Transformed::no(expr),
    }
}

fn makes_text(expr: &Expr, schema: &DFSchema) -> bool {
    let is_text = || expr.get_type(schema).is_ok_and(|data_type| data_type.is_string());
    match expr {
        Expr::Cast(_) | Expr::TryCast(_) => match expr.get_type(schema) {
            Ok(DataType::List(item)) => item.data_type().is_string(),
            _ => is_text(),
        },
        Expr::BinaryExpr(binary) => binary.op == Operator::StringConcat,
        Expr::ScalarFunction(_) => !super::is_call(expr) && is_text(),
        _ => false,
    }
}

pub(super) fn name_operands(plan: LogicalPlan, catalog: &Arc<Catalog>) -> Result<LogicalPlan> {
    let rewritten = plan.transform_plans_up(|node| {
        let (schema, names) = (merge_schema(&node.inputs()), NamePreserver::new(&node));
        let input = node.inputs().first().copied().cloned();
        node.map_exprs(|root| {
            let name = names.save(&root);
            let root = root.transform_up(|expr| match makes_text(&expr, &schema) {
                true => expr.map_children(|operand| Ok(named(operand, &schema, catalog))),
                false => {
                    Ok(text_type_of(&expr, input.as_ref(), catalog).map_or(Transformed::no(expr), Transformed::yes))
                }
            })?;
            Ok(root.update_data(|root| name.restore(root)))
        })
    });
    rewritten.data()
}

/// `pg_typeof` of `JSON` or a `UUID`, which are plain strings once the plan runs.
fn text_type_of(expr: &Expr, input: Option<&LogicalPlan>, catalog: &Arc<Catalog>) -> Option<Expr> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let input = input.filter(|_| call.name() == "pg_typeof")?;
    let operand = Projection::try_new(call.args.clone(), Arc::new(input.clone())).ok()?;
    let operand = LogicalPlan::Projection(operand);
    let name = match declared::of_columns(&operand).pop()? {
        Some(Declared::Jsonb) => "jsonb",
        Some(Declared::Char(_)) => "bpchar",
        Some(Declared::VarChar(_)) => "varchar",
        None => of_columns(&operand).pop()??.name(),
    };
    Some(function("regtype", catalog)?.call(vec![lit(name)]))
}

/// The plan with the types that clients expect of its columns.
pub(super) fn results(plan: LogicalPlan, catalog: &Arc<Catalog>, session: &SessionState) -> Result<LogicalPlan> {
    let mut columns = Vec::new();
    let types = of_columns(&plan).into_iter().zip(declared::of_columns(&plan));
    for ((relation, field), (text_type, own)) in plan.schema().iter().zip(types) {
        let column = Expr::Column(Column::new(relation.cloned(), field.name()));
        let Transformed { data, transformed, .. } = named(column, plan.schema(), catalog);
        columns.push(if transformed {
            data.alias_qualified(relation.cloned(), field.name())
        } else if text_type == Some(TextType::Json) {
            // Decorrelation would hide that it is JSON.
            let cast = if own == Some(Declared::Jsonb) { "ancho_jsonb" } else { "ancho_json" };
            session.udf(cast)?.call(vec![data]).alias_qualified(relation.cloned(), field.name())
        } else {
            data
        });
    }
    if columns.iter().all(|column| matches!(column, Expr::Column(_))) {
        return Ok(plan);
    }
    Projection::try_new(columns, Arc::new(plan)).map(LogicalPlan::Projection)
}
