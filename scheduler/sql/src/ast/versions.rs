//! The cluster version that stored SQL needs: a scheduler of an older one must not find what it cannot plan.
use std::ops::ControlFlow;

use ancho_core::{calendar::precision::Precision, dialect::folded, release::ClusterVersion, tree::Tree, walk::Walk};
use ancho_semantics::{dialect::binary_names, functions::json};
use arrow::compute::kernels::cast_utils::parse_interval_month_day_nano;
use datafusion::logical_expr::{
    Expr as Bound,
    sqlparser::ast::{
        AccessExpr, ArrayElemTypeDef, BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgumentClause,
        FunctionArguments, Interval, Query, Select, Subscript, TableFactor, TypedString, Visitor,
    },
};

use super::{
    array_strings, clauses::RECORD_FUNCTIONS, hypothetical, postgres_calls, set_functions, short_clauses, shorthands,
    time_forms,
};
use crate::{
    dialect::{aggregates::is_null, arrays::dimensions, spellings::element_by_name},
    parse::{has_array_in_parentheses, has_query_form},
    syntax::function_name,
};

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
    "acldefault", "aclexplode", "oidvectortypes", "pg_options_to_table",
    "approx_count_distinct", "approx_percentile", "base64", "bitand", "bitnot", "bitor", "bitxor", "date_from_parts",
    "date_parse", "epoch_ms", "epoch_ns", "epoch_us", "first", "from_base64", "from_hex", "from_utf8", "hex", "iff",
    "acosd", "asind", "atan2d", "atand", "cosd", "cotd", "sind", "tand", "div", "min_scale", "scale", "trim_scale",
    "array_fill", "bool", "float4", "float4send", "float8", "float8send", "int2", "int4", "int8", "text",
    "bit_count", "get_bit", "get_byte", "jsonb_object", "jsonb_pretty", "jsonb_set_lax", "set_bit", "set_byte", "unistr",
    "json_extract_scalar", "json_format", "json_parse", "json_query", "json_value", "last", "len", "list", "list_min",
    "listagg", "map_concat", "map_from_entries", "parse_json", "sequence", "slice", "split", "string_split", "time_bucket",
    "timestamp_from_parts", "timestamp_ntz_from_parts", "to_base64", "to_timestamp_ntz", "to_utf8", "to_varchar",
    "timestamptz", "try_parse_json", "unhex",
];

/// Those whose argument is a lambda, or is evaluated like one.
#[rustfmt::skip]
pub(crate) const V4_WITH_LAMBDA: &[&str] = &[
    "any_match", "array_any_match", "array_filter", "array_first", "array_transform", "filter", "list_any_match",
    "list_filter", "list_first", "list_transform", "transform", "transform_values", "try",
];

/// In a session that plans SQL before it is stored: the cluster's version. The binder checks the forms that depend on
/// what a name means, such as the unit in `datediff(day, a, b)`.
#[derive(Debug)]
pub struct Storing(pub ClusterVersion);

/// Whether a bound call stands for a form of version 4 that only the types or values of its arguments tell.
pub(crate) fn is_bound_since_v4(function: &str) -> bool {
    ["ancho_bytea_", "ancho_pg_has_offset", "ancho_pg_regexp_", "ancho_pg_json_of_texts", "ancho_pg_json_pretty"]
        .iter()
        .any(|prefix| function.starts_with(prefix))
}

/// The form of version 4 among the bound arguments of a call.
pub(crate) fn v4_form_of_arguments(function: &str, values: &[Bound]) -> Option<&'static str> {
    match (function, values) {
        ("date_bin" | "date_trunc" | "datetrunc", _) if values.iter().step_by(2).any(varies) => {
            Some("a column as the unit, stride or origin")
        }
        ("lag" | "lead", [_, offset, ..]) if varies(offset) => Some("a column as the offset"),
        ("ntile", [count]) if is_null(count) => Some("NULL as the argument"),
        _ => None,
    }
}

/// Whether a value is no literal by the time that it is planned. An uncorrelated scalar subquery is run before that.
fn varies(value: &Bound) -> bool {
    use Bound::{AggregateFunction, Column, Exists, InSubquery, OuterReferenceColumn, ScalarSubquery, SetComparison};
    let found = value.exists(|part| {
        Ok(match part {
            ScalarSubquery(rows) => !rows.outer_ref_columns.is_empty(),
            AggregateFunction(_)
            | Column(_)
            | Exists(_)
            | InSubquery(_)
            | OuterReferenceColumn(..)
            | SetComparison(_) => true,
            _ => false,
        })
    });
    found.unwrap_or(true)
}

/// The newest version that any form needs, with the first such form.
///
/// Calls of functions in the language SQL are not among them: creating one needs version 4.
#[must_use]
pub fn required(node: &impl Walk) -> Option<(ClusterVersion, String)> {
    let newest = node.walk(&mut SinceV4).break_value().map(|form| (ClusterVersion::V4, form));
    newest.or_else(|| node.walk(&mut SinceV3).break_value().map(|form| (ClusterVersion::V3, form)))
}

/// The same for SQL that is stored as it is written, where `ARRAY(INT)` has not become `ARRAY<INT>`.
#[must_use]
pub fn required_as_written(node: &impl Walk, sql: &str) -> Option<(ClusterVersion, String)> {
    if has_query_form(sql) {
        let forms = "SEARCH, CYCLE, TABLE, GROUP BY DISTINCT, nested GROUPING SETS or nested joins without parentheses, \
                     an alias after USING, a bare SELECT, or ALL before grouping keys";
        return Some((ClusterVersion::V4, forms.to_owned()));
    }
    has_array_in_parentheses(sql).then(|| (ClusterVersion::V4, "ARRAY(type)".to_owned())).or_else(|| required(node))
}

fn is_since_v3(function: &str) -> bool {
    V3_FUNCTIONS.contains(&function)
        || set_functions::SET_FUNCTIONS.contains(&function)
        || V3_PREFIXES.iter().any(|prefix| function.starts_with(prefix))
}

fn is_since_v4(function: &str) -> bool {
    [V4_FUNCTIONS, V4_WITH_LAMBDA, RECORD_FUNCTIONS.as_slice()].iter().any(|names| names.contains(&function))
        || V4_PREFIXES.iter().any(|prefix| function.starts_with(prefix))
}

fn v4_form_of_call(call: &Function) -> Option<String> {
    let name = function_name(call)?;
    if is_since_v4(&name) {
        return Some(call.name.to_string());
    }
    let FunctionArguments::List(list) = &call.args else { return None };
    let is_ordered = list.clauses.iter().any(|clause| matches!(clause, FunctionArgumentClause::OrderBy(_)));
    let form = match list.args.as_slice() {
        [.., FunctionArg::Named { name: word, .. }] if folded(word) == "variadic" => "VARIADIC",
        [.., FunctionArg::Named { .. }] if name.starts_with("jsonb_") || name.starts_with("unnest") => {
            "a named argument"
        }
        _ if name == "string_agg" && !call.within_group.is_empty() => "WITHIN GROUP",
        _ if hypothetical::formula(&name, call).is_some() => "WITHIN GROUP",
        [_, _] if name == "width_bucket" => "an array",
        [field, _] if name == "date_part" && is_v4_field(&field.to_string()) => "this field",
        [_, format] if name == "to_char" && format.to_string().to_uppercase().contains("Y,YYY") => "Y,YYY",
        _ if is_ordered && call.over.is_some() && short_clauses::other_order(call).is_none() => "ORDER BY and OVER",
        _ => return None,
    };
    Some(format!("{form} in {name}"))
}

fn is_v4_field(field: &str) -> bool {
    field.trim_matches('\'').to_lowercase().starts_with("timezone") || field.eq_ignore_ascii_case("'julian'")
}

fn is_v4_type(data_type: &DataType) -> bool {
    json::element_type(data_type).is_some()
        || binary_names::occur_in(data_type)
        || crate::syntax::is_bpchar(data_type)
        || element_by_name(data_type).is_some()
        || Precision::from_sql(data_type).is_some()
        || matches!(data_type, DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) if is_v4_type(item))
}

/// Whether the string of an interval has a sign that stands alone, or the alternative format of ISO 8601.
fn is_v4_spelling(text: &str) -> bool {
    let has_no_unit = |part: &str| !part.is_empty() && !part.contains(char::is_alphabetic);
    text.contains("- ")
        || (text.trim().contains(" + ") && !text.contains('.'))
        || text.trim().strip_prefix('P').is_some_and(|fields| fields.split('T').any(has_no_unit))
}

fn is_v4_interval(interval: &Interval) -> bool {
    let is_new = |text: &str| match (&interval.leading_field, &interval.last_field) {
        // Minutes and seconds.
        (None, _) => text.split(' ').any(|word| word.matches(':').count() == 1 && word.contains('.')),
        // Earlier releases append the field to the string.
        (Some(field), None) => {
            text.trim().parse::<f64>().is_err() && parse_interval_month_day_nano(&format!("{text} {field}")).is_err()
        }
        _ => false,
    };
    time_forms::needs_fields(interval)
        || shorthands::literal(&interval.value).is_some_and(|text| is_v4_spelling(text) || is_new(text))
}

fn is_open_slice(step: &AccessExpr) -> bool {
    matches!(
        step,
        AccessExpr::Subscript(Subscript::Slice { lower_bound: None, .. } | Subscript::Slice { upper_bound: None, .. })
    )
}

fn found(form: Option<impl Into<String>>) -> ControlFlow<String> {
    form.map_or(ControlFlow::Continue(()), |form| ControlFlow::Break(form.into()))
}

struct SinceV4;

impl Visitor for SinceV4 {
    type Break = String;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<String> {
        found(query.fetch.as_ref().filter(|fetch| fetch.with_ties).map(|_| "WITH TIES"))
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<String> {
        found(select.top.as_ref().filter(|top| top.with_ties).map(|_| "WITH TIES"))
    }

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<String> {
        match table {
            TableFactor::Pivot { .. } => found(Some("PIVOT")),
            TableFactor::Unpivot { .. } => found(Some("UNPIVOT")),
            _ => found(
                set_functions::called(table)
                    .map(|(name, _)| name)
                    .filter(|name| name == "flatten" || is_since_v4(name)),
            ),
        }
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<String> {
        found(match expr {
            Expr::Function(call) => v4_form_of_call(call),
            Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. })
                if is_v4_type(data_type) =>
            {
                Some(data_type.to_string())
            }
            Expr::Interval(interval) if is_v4_interval(interval) => Some(expr.to_string()),
            Expr::Cast { expr: value, data_type: DataType::Interval { .. }, .. }
                if shorthands::literal(value).is_some_and(is_v4_spelling) =>
            {
                Some(expr.to_string())
            }
            Expr::Cast {
                expr: value, data_type: DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)), ..
            } if !matches!(**item, DataType::Array(_))
                && array_strings::array_text(value).is_some_and(|text| dimensions(text) > 1) =>
            {
                Some(expr.to_string())
            }
            Expr::CompoundFieldAccess { access_chain, .. } if access_chain.iter().any(is_open_slice) => {
                Some(expr.to_string())
            }
            Expr::BinaryOp { op: op @ (BinaryOperator::AtAt | BinaryOperator::AtQuestion), .. } => Some(op.to_string()),
            Expr::Extract { field, .. } if is_v4_field(&field.to_string()) => Some(expr.to_string()),
            Expr::JsonAccess { .. } => Some(expr.to_string()),
            _ => None,
        })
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
    use ancho_semantics::functions;
    use datafusion::execution::SessionStateBuilder;

    use super::*;
    use crate::parse::parse_query;

    /// The functions that Ancho has added to DataFusion's, and that need no version. No name is ever added.
    #[rustfmt::skip]
    const UNVERSIONED: &[&str] = &[
        "any_value", "arg_max", "arg_min", "argmax", "argmin", "assert", "date_add", "date_diff", "date_sub", "dateadd", "datediff",
        "datesub", "gen_random_uuid", "json", "json_array", "json_array_length", "json_build_array", "json_build_object",
        "json_exists", "json_extract", "json_extract_path", "json_extract_path_text", "json_extract_string", "json_keys",
        "json_object", "json_type", "json_typeof", "json_valid", "last_day", "max_by", "min_by", "mode", "only_value",
        "quantile_disc", "regexp_extract", "regexp_extract_all", "sign", "strftime", "strptime", "to_json", "try_strptime", "uuidv4",
        "uuidv7",
    ];

    #[test]
    fn each_function_of_the_registry_has_its_version() {
        let engine = SessionStateBuilder::new().with_default_features().build();
        let mut names = Vec::from_iter(engine.higher_order_functions().keys().cloned());
        let mut add = |name: &str, aliases: &[String]| names.extend([&[name.to_owned()][..], aliases].concat());
        functions::functions().iter().for_each(|own| add(own.name(), own.aliases()));
        functions::aggregates().iter().for_each(|own| add(own.name(), own.aliases()));
        functions::window_functions().iter().for_each(|own| add(own.name(), own.aliases()));
        names.retain(|name| {
            !(["ancho_", "__", "checked_"].iter().any(|internal| name.starts_with(internal))
                || engine.scalar_functions().contains_key(name)
                || engine.aggregate_functions().contains_key(name)
                || engine.window_functions().contains_key(name)
                || UNVERSIONED.contains(&name.as_str())
                || is_since_v3(name)
                || is_since_v4(name))
        });
        assert!(names.is_empty(), "add these to the functions of the newest cluster version: {names:?}");
    }

    /// The release ca846580 refuses the first ones, and reads the others.
    #[test]
    fn new_spellings_of_intervals_need_version_4() {
        let version = |sql: &str| required(&parse_query(&format!("SELECT {sql}")).unwrap()).map(|(version, _)| version);
        for new in ["'- 2 hours'", "'1 day + 2 hours'", "'1 day 1:02.5'", "'1 2' HOUR", "'1:30' MINUTE", "'PT01:02:03'"]
        {
            assert_eq!(version(&format!("INTERVAL {new}")), Some(ClusterVersion::V4), "{new}");
        }
        for old in ["'+ 2 hours'", "'1 day + 1.5 hours'", "'1:02:03.5'", "'1 day 2' HOUR", "'1.5' DAY", "'P1DT'"] {
            assert_eq!(version(&format!("INTERVAL {old}")), None, "{old}");
        }
        assert_eq!(version("'P1-2'::interval"), Some(ClusterVersion::V4));
        assert_eq!(version("'1:02.5'::interval, INTERVAL '1:02' HOUR TO MINUTE"), None);
    }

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
            ("CAST(a AS TIME(2))", Some((ClusterVersion::V4, "TIME(2)"))),
            ("CAST(a AS BLOB[])", Some((ClusterVersion::V4, "BLOB[]"))),
            ("VARBINARY 'a'", Some((ClusterVersion::V4, "VARBINARY"))),
            ("transform(a, x -> x)", Some((ClusterVersion::V4, "transform"))),
            ("j @? '$.a'", Some((ClusterVersion::V4, "@?"))),
            ("try(a / b)", Some((ClusterVersion::V4, "try"))),
            ("rank(1) WITHIN GROUP (ORDER BY a)", Some((ClusterVersion::V4, "WITHIN GROUP in rank"))),
            ("a[2:]", Some((ClusterVersion::V4, "a[2:]"))),
            ("j:field", Some((ClusterVersion::V4, "j:field"))),
            ("CAST(a AS ARRAY(INT))", Some((ClusterVersion::V4, "ARRAY(type)"))),
            ("CAST(a AS ARRAY<INT>), a < 1", None),
            ("concat(VARIADIC ARRAY[a])", Some((ClusterVersion::V4, "VARIADIC in concat"))),
            ("datediff(day, a, b)", None),
            ("string_agg(a, ',') WITHIN GROUP (ORDER BY a)", Some((ClusterVersion::V4, "WITHIN GROUP in string_agg"))),
            ("array_agg(a ORDER BY b) OVER ()", Some((ClusterVersion::V4, "ORDER BY and OVER in array_agg"))),
            ("1 FROM t PIVOT (sum(a) FOR b IN (1))", Some((ClusterVersion::V4, "PIVOT"))),
            ("1 FROM t, LATERAL FLATTEN(input => j)", Some((ClusterVersion::V4, "flatten"))),
            ("a FROM t ORDER BY a FETCH FIRST 1 ROW WITH TIES", Some((ClusterVersion::V4, "WITH TIES"))),
            ("date_part('day', d), array_agg(a ORDER BY b) FROM t FETCH FIRST 1 ROW ONLY", None),
        ] {
            let sql = format!("SELECT {sql}");
            let found = required_as_written(&parse_query(&sql).unwrap(), &sql);
            assert_eq!(found, expected.map(|(version, form)| (version, form.to_owned())), "{sql}");
        }
    }
}
