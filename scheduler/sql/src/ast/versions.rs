//! The cluster version that stored SQL needs: a scheduler of an older one must not find what it cannot plan.
use std::ops::ControlFlow;

use ancho_core::{release::ClusterVersion, walk::Walk};
use ancho_semantics::{dialect::binary_names, functions::json};
use datafusion::logical_expr::sqlparser::ast::{BinaryOperator, Expr, TableFactor, TypedString, Visitor};

use super::{postgres_calls, set_functions, shorthands};
use crate::syntax::function_name;

const V3_PREFIXES: [&str; 5] = ["has_", "jsonb_", "justify_", "pg_", "to_reg"];
#[rustfmt::skip]
const V3_FUNCTIONS: &[&str] = &[
    "age", "array_lower", "array_upper", "col_description", "current_schemas", "format", "format_type", "isfinite",
    "make_interval", "make_timestamp", "obj_description", "parse_ident", "quote_ident", "regexp_split_to_array",
    "regexp_substr", "set_config", "to_jsonb", "to_number", "width_bucket",
];

const V4_PREFIXES: [&str; 3] = ["bitwise_", "jsonb_path_", "try_to_"];
#[rustfmt::skip]
const V4_FUNCTIONS: &[&str] = &[
    "approx_count_distinct", "approx_percentile", "base64", "bitand", "bitnot", "bitor", "bitxor", "date_from_parts",
    "date_parse", "epoch_ms", "epoch_ns", "epoch_us", "first", "from_base64", "from_hex", "from_utf8", "hex", "iff",
    "json_extract_scalar", "json_format", "json_parse", "json_query", "json_value", "last", "len", "list", "list_min",
    "listagg", "map_concat", "map_from_entries", "parse_json", "sequence", "slice", "split", "string_split", "time_bucket",
    "timestamp_from_parts", "timestamp_ntz_from_parts", "to_base64", "to_timestamp_ntz", "to_utf8", "to_varchar",
    "try_parse_json", "unhex",
];

/// The newest version that any form needs, with the first such form. No pass over queries may have rewritten `node` yet.
#[must_use]
pub fn required(node: &impl Walk) -> Option<(ClusterVersion, String)> {
    let newest = node.walk(&mut SinceV4).break_value().map(|form| (ClusterVersion::V4, form));
    newest.or_else(|| node.walk(&mut SinceV3).break_value().map(|form| (ClusterVersion::V3, form)))
}

fn is_since_v3(function: &str) -> bool {
    V3_FUNCTIONS.contains(&function)
        || set_functions::SET_FUNCTIONS.contains(&function)
        || V3_PREFIXES.iter().any(|prefix| function.starts_with(prefix))
}

fn is_since_v4(function: &str) -> bool {
    V4_FUNCTIONS.contains(&function) || V4_PREFIXES.iter().any(|prefix| function.starts_with(prefix))
}

struct SinceV4;

impl Visitor for SinceV4 {
    type Break = String;

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<String> {
        match set_functions::called(table) {
            Some((name, _)) if is_since_v4(&name) => ControlFlow::Break(name),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<String> {
        match expr {
            Expr::Function(call) if function_name(call).is_some_and(|name| is_since_v4(&name)) => {
                ControlFlow::Break(call.name.to_string())
            }
            Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. })
                if json::element_type(data_type).is_some() || binary_names::occur_in(data_type) =>
            {
                ControlFlow::Break(data_type.to_string())
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

struct SinceV3;

impl Visitor for SinceV3 {
    type Break = String;

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<String> {
        if let TableFactor::Table { with_ordinality: true, .. }
        | TableFactor::Function { with_ordinality: true, .. }
        | TableFactor::UNNEST { with_ordinality: true, .. } = table
        {
            return ControlFlow::Break("WITH ORDINALITY".to_owned());
        }
        match set_functions::called(table) {
            Some((name, _)) if is_since_v3(&name) => ControlFlow::Break(name),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<String> {
        let is_found = match expr {
            Expr::Function(call) if function_name(call).is_some_and(|name| is_since_v3(&name)) => true,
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

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::sqlparser::{dialect::GenericDialect, parser::Parser};

    use super::*;

    #[test]
    fn the_newest_form_decides() {
        for (sql, expected) in [
            ("upper(a)", None),
            ("age(a, b)", Some((ClusterVersion::V3, "age"))),
            ("age(a, epoch_ms(b))", Some((ClusterVersion::V4, "epoch_ms"))),
            ("iff(a, 1, 2)", Some((ClusterVersion::V4, "iff"))),
            ("(SELECT 1 FROM jsonb_path_query(a, '$'))", Some((ClusterVersion::V4, "jsonb_path_query"))),
            ("CAST(a AS JSONB[])", Some((ClusterVersion::V4, "JSONB[]"))),
            ("CAST(a AS BYTEA)", None),
            ("CAST(a AS BLOB[])", Some((ClusterVersion::V4, "BLOB[]"))),
            ("VARBINARY 'a'", Some((ClusterVersion::V4, "VARBINARY"))),
        ] {
            let expr = Parser::new(&GenericDialect).try_with_sql(sql).unwrap().parse_expr().unwrap();
            assert_eq!(required(&expr), expected.map(|(version, form)| (version, form.to_owned())), "{sql}");
        }
    }
}
