//! The functions and operators that a scheduler of cluster version 2 cannot plan, and so must not find in stored SQL.
use std::ops::ControlFlow;

use ancho_core::walk::Walk;
use datafusion::logical_expr::sqlparser::ast::{BinaryOperator, Expr, TableFactor, Visitor};

use super::{postgres_calls, set_functions, shorthands};
use crate::syntax::function_name;

const PREFIXES: [&str; 6] = ["bitwise_", "has_", "jsonb_", "justify_", "pg_", "to_reg"];
#[rustfmt::skip]
const FUNCTIONS: &[&str] = &[
    "age", "array_lower", "array_upper", "col_description", "current_schemas", "date_from_parts", "date_parse",
    "epoch_ms", "epoch_ns", "epoch_us", "format", "format_type", "from_hex", "from_utf8", "hex", "isfinite",
    "make_interval", "make_timestamp", "obj_description", "parse_ident", "quote_ident", "regexp_split_to_array",
    "regexp_substr", "set_config", "time_bucket", "timestamp_from_parts", "to_jsonb", "to_number", "to_utf8",
    "try_to_number", "width_bucket",
];

/// The first of them in SQL that the passes over queries have not rewritten yet.
#[must_use]
pub fn first_use(node: &impl Walk) -> Option<String> {
    node.walk(&mut Find).break_value()
}

fn is_new(function: &str) -> bool {
    FUNCTIONS.contains(&function)
        || set_functions::SET_FUNCTIONS.contains(&function)
        || PREFIXES.iter().any(|prefix| function.starts_with(prefix))
}

struct Find;

impl Visitor for Find {
    type Break = String;

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<String> {
        if let TableFactor::Table { with_ordinality: true, .. }
        | TableFactor::Function { with_ordinality: true, .. }
        | TableFactor::UNNEST { with_ordinality: true, .. } = table
        {
            return ControlFlow::Break("WITH ORDINALITY".to_owned());
        }
        match set_functions::called(table) {
            Some((name, _)) if is_new(&name) => ControlFlow::Break(name),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<String> {
        let is_found = match expr {
            Expr::Function(call) if function_name(call).is_some_and(|name| is_new(&name)) => true,
            Expr::BinaryOp { op: BinaryOperator::Overlaps | BinaryOperator::PGOverlap, .. } => true,
            _ => matches!(postgres_calls::expanded(expr), Ok(Some(_))) && matches!(shorthands::common(expr), Ok(None)),
        };
        match expr {
            _ if !is_found => ControlFlow::Continue(()),
            Expr::Function(call) => ControlFlow::Break(call.name.to_string()),
            Expr::BinaryOp { op, .. } => ControlFlow::Break(op.to_string()),
            other => ControlFlow::Break(other.to_string()),
        }
    }
}
