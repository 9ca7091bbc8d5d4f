//! Functions that return rows, in `FROM` and in select lists, as `unnest` of lists. A scalar function in `FROM` is one row.
//!
//! DataFusion's table functions take only constants. They stream, so calls that they can run are left to them.
use std::{collections::HashSet, ops::ControlFlow};

use ancho_core::{
    dialect::{SqlDialect, folded, quoted},
    error::{Condition, Error, Result},
    walk::Walk,
};
use ancho_semantics::dialect::spellings::respell_time;
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{
        DataType, Expr, FunctionArg, FunctionArgExpr, Ident, Select, SelectItem, Statement, TableAlias,
        TableAliasColumnDef, TableFactor, Value, Visitor, VisitorMut,
    },
};

use super::{
    clauses::flow,
    shorthands::{has_no_clauses, literal},
    templates::{filled, filled_query},
    typed_operators,
};
use crate::syntax::{argument, contains, function, function_name, plain_arguments, string, used_as_columns};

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
pub(crate) const SET_FUNCTIONS: [&str; 17] = [
    "_pg_expandarray", "generate_subscripts", "json_array_elements", "json_array_elements_text", "json_each",
    "json_each_text", "json_object_keys", "jsonb_array_elements", "jsonb_array_elements_text", "jsonb_each",
    "jsonb_each_text", "jsonb_object_keys", "regexp_matches", "regexp_split_to_table", "string_to_table",
    "pg_partition_ancestors", "jsonb_path_query",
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
    let plain = |argument: &FunctionArg| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr.clone()),
        _ => None,
    };
    match table {
        TableFactor::UNNEST { array_exprs, .. } => Some(array_exprs.clone()),
        TableFactor::Table { args: Some(list), .. } => list.args.iter().map(plain).collect(),
        TableFactor::Function { args, .. } => args.iter().map(plain).collect(),
        _ => None,
    }
}

/// PostgreSQL's name for the only column of a series or an `unnest` that has no column alias.
pub(crate) fn missing_name(table: &TableFactor) -> Option<String> {
    let (name, alias) = called(table)?;
    let has_one_column = match table {
        TableFactor::UNNEST { array_exprs, .. } => array_exprs.len() == 1,
        _ => name == SERIES || name == "range",
    };
    (has_one_column && alias.is_none_or(|alias| alias.columns.is_empty()))
        .then(|| alias.map_or(name, |alias| folded(&alias.name)))
}

/// Gives the column its [`missing_name`].
pub(crate) fn name_column(table: &mut TableFactor) {
    if let Some(name) = missing_name(table)
        && let Some((_, alias)) = clauses_of(table)
    {
        alias.get_or_insert_with(|| table_alias(&name)).columns.push(column_alias(quoted(&name)));
    }
}

fn table_alias(name: &str) -> TableAlias {
    TableAlias { explicit: true, name: quoted(name), columns: Vec::new(), at: None }
}

/// Rewrites the calls. In Ancho's dialect, those that DataFusion runs keep their released column names.
///
/// # Errors
/// A call has the wrong number of arguments or of column aliases.
pub(crate) fn rewrite(sql: &mut Statement, session: &SessionState) -> Result<()> {
    let mut calls = Calls::default();
    let _ = sql.walk(&mut calls);
    if calls.tables.is_empty() && !calls.in_values {
        return Ok(());
    }
    let (used, is_postgresql) = (used_as_columns(sql, calls.tables), SqlDialect::of(session.config()).is_postgresql());
    sql.walk_mut(&mut Rewrite { session, used, is_postgresql }).break_value().map_or(Ok(()), Err)
}

#[derive(Default)]
struct Calls {
    /// The alias or name of each function in `FROM`.
    tables: HashSet<String>,
    in_values: bool,
}

impl Visitor for Calls {
    type Break = ();

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<()> {
        self.tables.extend(called(table).map(|(name, alias)| alias.map_or(name, |alias| folded(&alias.name))));
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Expr::Function(call) = expr {
            self.in_values |= function_name(call).is_some_and(|name| returns_rows(&name));
        }
        ControlFlow::Continue(())
    }
}

struct Rewrite<'a> {
    session: &'a SessionState,
    /// The functions in `FROM` whose alias or name the statement may use for their column.
    used: HashSet<String>,
    is_postgresql: bool,
}

impl VisitorMut for Rewrite<'_> {
    type Break = Error;

    /// Clients see the text that they wrote.
    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) = &*item
                && self.set_call(expr).is_some()
            {
                *item = SelectItem::ExprWithAlias { alias: quoted(&expr.to_string()), expr: expr.clone() };
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Error> {
        flow(self.of_table(table))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        flow(self.of_value(expr))
    }
}

impl Rewrite<'_> {
    fn set_call(&self, expr: &Expr) -> Option<(String, Vec<Expr>)> {
        let Expr::Function(call) = expr else { return None };
        let is_set = |name: &String| SET_FUNCTIONS.contains(&name.as_str()) || (self.is_postgresql && name == SERIES);
        Some((function_name(call).filter(is_set)?, plain_arguments(call).filter(|_| has_no_clauses(call))?))
    }

    fn of_value(&self, expr: &mut Expr) -> Result<()> {
        let Some((name, mut arguments)) = self.set_call(expr) else { return Ok(()) };
        let is_narrow = self.is_narrow(&name, &arguments);
        self.add_types(&name, &mut arguments)?;
        let mut fields = Vec::new();
        for Column { name, list, value } in columns(&name, &arguments)? {
            let value = if is_narrow { INTEGER } else { value };
            fields.extend([string(name.unwrap_or_default()), filled(value, &[function(UNNEST, vec![list])])?]);
        }
        *expr = if fields.len() == 2 { fields.remove(1) } else { function("named_struct", fields) };
        Ok(())
    }

    /// Whether it is a series that has the type `INT` in PostgreSQL.
    fn is_narrow(&self, name: &str, arguments: &[Expr]) -> bool {
        self.is_postgresql && name == SERIES && arguments.iter().all(is_int)
    }

    /// Gives a series the types that PostgreSQL would resolve its arguments to.
    fn add_types(&self, name: &str, arguments: &mut [Expr]) -> Result<()> {
        for bound in arguments.iter_mut().take(2).filter(|_| name == SERIES) {
            if let Some(time) = literal(bound).and_then(respell_time) {
                *bound = string(&time);
            }
        }
        match arguments {
            [start, _, _] if name == SERIES && self.is_postgresql => *start = typed_operators::date_in_zone(start)?,
            [_, _] if name == SERIES => {
                for bound in arguments.iter_mut().filter(|bound| is_parameter(bound)) {
                    *bound = filled("CAST($1 AS BIGINT)", std::slice::from_ref(bound))?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn of_table(&self, table: &mut TableFactor) -> Result<()> {
        let Some((name, _)) = called(table) else { return Ok(()) };
        let is_scalar =
            self.session.scalar_functions().contains_key(&name) && !self.session.table_functions().contains_key(&name);
        let Some(mut arguments) = arguments_of(table).filter(|_| is_scalar || returns_rows(&name)) else {
            return Ok(());
        };
        let lateral = contains(&arguments, |part| matches!(part, Expr::Identifier(_) | Expr::CompoundIdentifier(_)));
        let is_narrow = self.is_narrow(&name, &arguments);
        let is_series = name == SERIES || name == "range";
        let is_builtin = match table {
            // To the planner it is always lateral, which a full join refuses.
            TableFactor::UNNEST { .. } => lateral || !self.is_postgresql,
            _ => is_series && !lateral && arguments.iter().all(suits_table_function),
        };
        self.add_types(&name, &mut arguments)?;
        let Some((&mut is_numbered, written)) = clauses_of(table) else { return Ok(()) };
        let mut alias = written.clone().unwrap_or_else(|| table_alias(&name));
        let is_used = self.used.contains(&folded(&alias.name));
        let names_column = self.is_postgresql || is_used;
        if is_builtin && !is_numbered && is_narrow {
            let bounds = (1..=arguments.len()).map(|n| format!("${n}")).collect::<Vec<_>>().join(", ");
            let subquery =
                filled_query(&format!("SELECT CAST(value AS INT) AS c FROM {SERIES}({bounds})"), &arguments)?;
            if alias.columns.is_empty() {
                alias.columns.push(column_alias(alias.name.clone()));
            }
            *table = TableFactor::Derived { lateral, subquery, alias: Some(alias), sample: None };
            return Ok(());
        }
        if is_builtin && !is_numbered {
            if self.is_postgresql {
                name_column(table);
            }
            if let TableFactor::Table { args: Some(list), .. } = table {
                list.args = arguments.into_iter().map(argument).collect();
            }
            return Ok(());
        }
        let columns = match returns_rows(&name) {
            true => columns(&name, &arguments)?,
            false => vec![Column { name: None, list: function(&name, arguments), value: PLAIN }],
        };
        let names = columns.iter().enumerate().map(|(at, column)| match column.name {
            _ if is_series && !names_column => quoted("value"),
            Some(own) if columns.len() > 1 || !is_used => quoted(own),
            _ if columns.len() > 1 => quoted(&format!("{name}_{}", at + 1)),
            _ => alias.name.clone(),
        });
        let names: Vec<Ident> =
            names.chain(is_numbered.then(|| quoted(ORDINALITY))).skip(alias.columns.len()).collect();
        alias.columns.extend(names.into_iter().map(column_alias));
        let template = if returns_rows(&name) { template(&columns, is_numbered) } else { "SELECT $1 AS c".to_owned() };
        let subquery = filled_query(&template, &columns.into_iter().map(|column| column.list).collect::<Vec<_>>())?;
        *table = TableFactor::Derived { lateral, subquery, alias: Some(alias), sample: None };
        Ok(())
    }
}

pub(super) fn column_alias(name: Ident) -> TableAliasColumnDef {
    TableAliasColumnDef { name, data_type: None }
}

fn is_parameter(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(value) if matches!(value.value, Value::Placeholder(_)))
}

fn is_int(expr: &Expr) -> bool {
    match expr {
        Expr::UnaryOp { expr, .. } | Expr::Nested(expr) => is_int(expr),
        Expr::Cast { data_type, .. } => {
            matches!(data_type, DataType::Int(_) | DataType::Int4(_) | DataType::Integer(_))
        }
        Expr::Value(value) => matches!(&value.value, Value::Number(digits, _) if digits.parse::<i32>().is_ok()),
        _ => false,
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
