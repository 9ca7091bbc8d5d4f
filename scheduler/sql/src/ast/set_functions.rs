//! Functions that return rows, in `FROM` and in select lists, as the lists that are unnested for their columns.
use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
};
use datafusion::logical_expr::sqlparser::ast::{DataType, Expr, FunctionArg, TableAlias, TableFactor, Value};

use super::templates::filled;
use crate::syntax::{contains, function, is_parameter, plain};

const SERIES: &str = "generate_series";
const UNNEST: &str = "unnest";
/// The column of `WITH ORDINALITY`.
pub(crate) const ORDINALITY: &str = "ordinality";

/// Templates for a column's value, in which `$1` is an element of its list.
const PLAIN: &str = "$1";
const INTEGER: &str = "CAST($1 AS INT)";
const JSON: &str = "ancho_json($1)";
const JSONB: &str = "ancho_jsonb($1)";
const JSON_TEXT: &str = "ancho_json_text($1)";

pub(crate) struct Column {
    /// Without one, it is named after the alias or the function.
    pub(crate) name: Option<&'static str>,
    pub(crate) list: Expr,
    pub(crate) value: &'static str,
}

#[rustfmt::skip]
pub(crate) const SET_FUNCTIONS: [&str; 19] = [
    "_pg_expandarray", "generate_subscripts", "json_array_elements", "json_array_elements_text", "json_each",
    "json_each_text", "json_object_keys", "jsonb_array_elements", "jsonb_array_elements_text", "jsonb_each",
    "jsonb_each_text", "jsonb_object_keys", "regexp_matches", "regexp_split_to_table", "string_to_table",
    "aclexplode", "pg_options_to_table", "pg_partition_ancestors", "jsonb_path_query",
];

pub(crate) fn returns_rows(name: &str) -> bool {
    SET_FUNCTIONS.contains(&name) || [SERIES, UNNEST, "range"].contains(&name)
}

pub(crate) fn columns(name: &str, arguments: &[Expr]) -> Result<Vec<Column>> {
    if let (Some(rest), [_]) = (name.strip_prefix("jsonb"), arguments) {
        let mut all = columns(&format!("json{rest}"), &[function("ancho_jsonb", arguments.to_vec())])?;
        all.iter_mut().filter(|column| column.value == JSON).for_each(|column| column.value = JSONB);
        return Ok(all);
    }
    let column = |name, list, value| Column { name, list, value };
    let call = |name: &str| function(name, arguments.to_vec());
    let subscripts = |name, list: &str| filled(list, arguments).map(|list| column(name, list, INTEGER));
    let json = if name.ends_with("_text") { JSON_TEXT } else { JSON };
    Ok(match (name, arguments.len()) {
        (UNNEST, 1..) => arguments.iter().map(|list| column(None, list.clone(), PLAIN)).collect(),
        (SERIES, 1) | ("range", _) => vec![column(None, call(name), PLAIN)],
        (SERIES, 2 | 3) => vec![column(None, call("ancho_series"), PLAIN)],
        ("generate_subscripts", 2) => vec![subscripts(None, "ancho_series(1, array_upper($1, $2))")?],
        ("generate_subscripts", 3) => vec![subscripts(
            None,
            "CASE WHEN $3 THEN ancho_series(array_upper($1, $2), 1, -1) \
             WHEN NOT $3 THEN ancho_series(1, array_upper($1, $2)) END",
        )?],
        ("_pg_expandarray", 1) => vec![
            column(Some("x"), arguments[0].clone(), PLAIN),
            subscripts(Some("n"), "ancho_series(1, array_upper($1, 1))")?,
        ],
        ("pg_options_to_table", 1) => vec![
            column(Some("option_name"), filled("CAST($1 AS TEXT[])", arguments)?, "split_part($1, '=', 1)"),
            column(
                Some("option_value"),
                filled("CAST($1 AS TEXT[])", arguments)?,
                "regexp_replace($1, '^[^=]*=?', '')",
            ),
        ],
        ("aclexplode", 1) => vec![
            column(Some("grantor"), call("ancho_acl_grantors"), "CAST($1 AS oid)"),
            column(Some("grantee"), call("ancho_acl_grantees"), "CAST($1 AS oid)"),
            column(Some("privilege_type"), call("ancho_acl_privileges"), PLAIN),
            column(Some("is_grantable"), call("ancho_acl_options"), PLAIN),
        ],
        // No table is a partition of another.
        ("pg_partition_ancestors", 1) => vec![subscripts(Some("relid"), "ancho_series(1, 0)")?],
        ("regexp_matches", 2 | 3) => vec![column(None, call("ancho_regexp_matches"), PLAIN)],
        ("regexp_split_to_table", 2 | 3) => vec![column(None, call("regexp_split_to_array"), PLAIN)],
        ("string_to_table", 2 | 3) => vec![column(None, call("string_to_array"), PLAIN)],
        ("jsonb_path_query", 2..=4) => vec![column(None, call("ancho_jsonb_path_items"), JSONB)],
        ("json_object_keys", 1) => vec![column(None, call("ancho_json_keys"), PLAIN)],
        ("json_array_elements" | "json_array_elements_text", 1) => {
            vec![column(Some("value"), call("ancho_json_elements"), json)]
        }
        ("json_each" | "json_each_text", 1) => vec![
            column(Some("key"), call("ancho_json_keys"), PLAIN),
            column(Some("value"), call("ancho_json_values"), json),
        ],
        (_, count) => {
            return Err(
                Error::invalid(format!("{name} does not take {count} argument(s)")).with(Condition::UnknownFunction)
            );
        }
    })
}

/// The function that a table calls, and its alias.
pub(crate) fn called(table: &TableFactor) -> Option<(String, Option<&TableAlias>)> {
    match table {
        TableFactor::UNNEST { alias, with_offset: false, .. } => Some((UNNEST.to_owned(), alias.as_ref())),
        TableFactor::Table { name, alias, args: Some(_), .. } | TableFactor::Function { name, alias, .. } => {
            let [name] = name.0.as_slice() else { return None };
            Some((folded(name.as_ident()?), alias.as_ref()))
        }
        _ => None,
    }
}

/// Its `WITH ORDINALITY`, and its alias.
pub(super) fn clauses_of(table: &mut TableFactor) -> Option<(&mut bool, &mut Option<TableAlias>)> {
    match table {
        TableFactor::UNNEST { with_ordinality, alias, .. }
        | TableFactor::Table { with_ordinality, alias, .. }
        | TableFactor::Function { with_ordinality, alias, .. } => Some((with_ordinality, alias)),
        _ => None,
    }
}

pub(crate) fn arguments_of(table: &TableFactor) -> Option<Vec<Expr>> {
    let value = |argument: &FunctionArg| plain(argument).cloned();
    match table {
        TableFactor::UNNEST { array_exprs, .. } => Some(array_exprs.clone()),
        TableFactor::Table { args: Some(list), .. } => list.args.iter().map(value).collect(),
        TableFactor::Function { args, .. } => args.iter().map(value).collect(),
        _ => None,
    }
}

/// Whether it is constant, and not written as a decimal.
pub(crate) fn suits_table_function(argument: &Expr) -> bool {
    match argument {
        Expr::UnaryOp { expr, .. } | Expr::Nested(expr) => suits_table_function(expr),
        Expr::Cast { data_type: DataType::Numeric(_) | DataType::Decimal(_), .. } => false,
        Expr::Value(value) if matches!(&value.value, Value::Number(digits, _) if digits.contains('.')) => false,
        _ => !contains(argument, |part| is_parameter(part) || matches!(part, Expr::Subquery(_))),
    }
}

/// The query that unnests the lists `$1`, `$2`, … side by side.
pub(crate) fn template(columns: &[Column], is_numbered: bool) -> String {
    let each = |item: &dyn Fn(usize) -> String| (1..=columns.len()).map(item).collect::<Vec<_>>().join(", ");
    let mut values = each(&|n| format!("{} AS c{n}", columns[n - 1].value.replace("$1", &format!("unnest(l{n})"))));
    if is_numbered {
        let lengths = each(&|n| format!("array_upper(l{n}, 1)"));
        values.push_str(&format!(", unnest(ancho_series(CAST(1 AS BIGINT), greatest({lengths}))) AS n"));
    }
    format!("SELECT {values} FROM (SELECT {}) AS __ancho_lists", each(&|n| format!("${n} AS l{n}")))
}
