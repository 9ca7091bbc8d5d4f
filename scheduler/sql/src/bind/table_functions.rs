//! Functions that return rows, in `FROM` and in select lists.
//!
//! DataFusion's table functions stream, but take only constants. All other calls are `unnest` of lists.
use std::{ops::ControlFlow, slice::from_ref, sync::Arc};

use ancho_core::{
    dialect::{folded, quoted},
    error::{Condition, Error},
    walk::walk_expressions_mut,
};
use ancho_semantics::{dialect::spellings::respell_time, workarounds::table_calls};
use arrow::datatypes::DataType;
use datafusion::{
    catalog::TableFunctionArgs,
    common::{DFSchema, TableReference},
    datasource::provider_as_source,
    logical_expr::{
        Expr, LogicalPlanBuilder, cast, lit,
        simplify::SimplifyContext,
        sqlparser::ast::{self, FunctionArg, FunctionArgExpr, SelectItem, TableFactor},
    },
    optimizer::simplify_expressions::ExprSimplifier,
};

use super::{
    Binder,
    calls::arguments_of,
    error::{Result, invalid, unsupported},
    expr::{argument, locals},
    query::Role,
    scope::{Relation, Scope, project, table_name},
    select::Clauses,
};
use crate::{
    ast::{
        clauses::RECORD_FUNCTIONS,
        set_functions::{self, ORDINALITY, SET_FUNCTIONS, returns_rows},
        shorthands::has_no_clauses,
        templates::{filled, filled_query},
        time_forms,
    },
    dialect::numbers::{is_int, text_of, type_of, widened},
    on_demand::has_scalar_function,
    syntax::{contains, function, plain_arguments, string},
};

const SERIES: &str = "generate_series";
const FLATTEN: &str = "flatten";
/// The members of a JSON array or object, `_1`.
const FLATTEN_JSON: &str = "SELECT unnest(k) AS key, unnest(i) AS index, ancho_json(unnest(v)) AS value, this FROM (\
    SELECT CASE WHEN t = 'object' THEN ancho_json_keys(CASE WHEN t = 'object' THEN this END) END AS k, \
    CASE WHEN t = 'array' THEN range(json_array_length(CASE WHEN t = 'array' THEN this END)) END AS i, \
    coalesce(ancho_json_elements(CASE WHEN t = 'array' THEN this END), ancho_json_values(CASE WHEN t = 'object' THEN this END)) AS v, \
    this FROM (SELECT ancho_json(_1) AS this, json_typeof(_1) AS t) AS __ancho_input) AS __ancho_lists";
const FLATTEN_LIST: &str = "SELECT CAST(NULL AS TEXT) AS key, unnest(range(CAST(array_length(this) AS BIGINT))) AS index, \
    unnest(this) AS value, this FROM (SELECT _1 AS this) AS __ancho_lists";

fn arguments(table: &TableFactor) -> &[FunctionArg] {
    match table {
        TableFactor::Table { args: Some(list), .. } => &list.args,
        TableFactor::Function { args, .. } => args,
        _ => &[],
    }
}

fn value_of(argument: &FunctionArg) -> Option<&ast::Expr> {
    match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value))
        | FunctionArg::Named { arg: FunctionArgExpr::Expr(value), .. } => Some(value),
        _ => None,
    }
}

/// Whether the arguments of a call name columns.
pub(super) fn is_lateral(table: &TableFactor) -> bool {
    let is_name = |part: &ast::Expr| matches!(part, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_));
    match table {
        TableFactor::UNNEST { array_exprs, .. } => contains(array_exprs, is_name),
        other => arguments(other).iter().filter_map(value_of).any(|value| contains(value, is_name)),
    }
}

impl Binder<'_> {
    pub(super) fn table_function(&mut self, table: &TableFactor, outer: Option<&Scope<'_>>) -> Result<Relation> {
        let Some((name, alias)) = set_functions::called(table) else {
            return match table {
                TableFactor::Table { name, alias, with_ordinality: false, .. }
                | TableFactor::Function { name, alias, with_ordinality: false, .. } => {
                    self.qualified_call(name, table, alias.as_ref(), outer)
                }
                TableFactor::Table { .. } | TableFactor::Function { .. } => {
                    unsupported("WITH ORDINALITY after a function of a schema")
                }
                _ => unsupported("UNNEST WITH OFFSET"),
            };
        };
        let none = DFSchema::empty();
        let scope = &Scope::new(&[], &none, outer);
        let own_name = alias.map_or_else(|| self.name_of_call(&name), |alias| folded(&alias.name));
        let names = alias.map_or(&[][..], |alias| &alias.columns);
        if name == FLATTEN && arguments(table).iter().any(|argument| matches!(argument, FunctionArg::Named { .. })) {
            return self.flatten(arguments(table), scope)?.renamed(names)?.called(&own_name);
        }
        let Some(written) = set_functions::arguments_of(table) else {
            return Err(Error::invalid(format!("the table function {name} takes only arguments without names")).into());
        };
        if RECORD_FUNCTIONS.contains(&name.as_str()) {
            return self.records(&name, &written, names, scope)?.called(&own_name);
        }
        let is_numbered = matches!(
            table,
            TableFactor::Table { with_ordinality: true, .. }
                | TableFactor::Function { with_ordinality: true, .. }
                | TableFactor::UNNEST { with_ordinality: true, .. }
        );
        let is_series = name == SERIES || name == "range";
        let is_constant =
            || !is_numbered && !is_lateral(table) && written.iter().all(set_functions::suits_table_function);
        let is_streamed = self.session.table_functions().contains_key(&name) && (!is_series || is_constant());
        let is_unnest =
            matches!(table, TableFactor::UNNEST { .. }) && !is_numbered && (is_lateral(table) || !self.is_postgresql());
        let mut rows = if is_streamed {
            self.streamed(&name, table, &written, scope)?
        } else if is_unnest {
            let items = written.iter().map(|list| SelectItem::UnnamedExpr(function("unnest", vec![list.clone()])));
            let items = Vec::from_iter(items);
            self.select_from(Relation::one_row()?, &Clauses { has_planned_names: true, ..Clauses::of(&items) }, outer)?
        } else {
            return self.unnested_lists(&name, &written, is_numbered, (&own_name, names), scope);
        };
        let is_value = rows.columns.len() == 1 && (is_series || is_unnest);
        if is_value && self.is_postgresql() {
            let named = if names.is_empty() { rows.with_names(vec![own_name.clone()]) } else { rows.renamed(names) };
            return Ok(named?.called(&own_name)?.of_scalar_function());
        }
        if is_value && names.is_empty() {
            rows.columns[0].other_name = Some(own_name);
        }
        rows.aliased(alias)
    }

    /// `schema.f(…)`, which is the one row of a SQL function.
    fn qualified_call(
        &mut self,
        name: &ast::ObjectName,
        table: &TableFactor,
        alias: Option<&ast::TableAlias>,
        outer: Option<&Scope<'_>>,
    ) -> Result<Relation> {
        let full = table_name(name)?;
        let written = match set_functions::arguments_of(table) {
            Some(all) if self.defined_function(&full, all.len())?.is_some() => all,
            _ => return unknown(&name.to_string()),
        };
        let mut expr = function(full.table(), written);
        if let ast::Expr::Function(call) = &mut expr {
            call.name.clone_from(name);
        }
        let own_name = alias.map_or_else(|| full.table().to_owned(), |alias| folded(&alias.name));
        let item = SelectItem::ExprWithAlias { expr, alias: quoted(&own_name) };
        let rows = self.select_from(Relation::one_row()?, &Clauses::of(from_ref(&item)), outer)?;
        Ok(rows.renamed(alias.map_or(&[][..], |alias| &alias.columns))?.called(&own_name)?.of_scalar_function())
    }

    /// Several series may stand in one `FROM` without aliases.
    fn name_of_call(&mut self, function: &str) -> String {
        self.calls_in_from.push(function.to_owned());
        match self.calls_in_from.iter().filter(|own| *own == function).count() {
            count @ 2.. if function == SERIES || function == "range" => format!("{function}() {count}"),
            _ => function.to_owned(),
        }
    }

    fn streamed(
        &mut self,
        name: &str,
        table: &TableFactor,
        written: &[ast::Expr],
        scope: &Scope<'_>,
    ) -> Result<Relation> {
        let Some(function) = self.session.table_functions().get(name) else { return unknown(name) };
        // They are folded before the analyzer could respell them.
        let mut written = written.to_vec();
        let _: ControlFlow<()> = walk_expressions_mut(&mut written, |part| {
            time_forms::respell(part);
            ControlFlow::Continue(())
        });
        let values = self.typed_arguments(name, &written, scope)?;
        let counts = self.is_postgresql() && name == SERIES && values.iter().all(|value| is_int(value, scope.schema));
        let started = self.session.execution_props().query_execution_start_time;
        let context = SimplifyContext::builder().with_config_options(Arc::clone(self.session.config_options()));
        let simplifier = ExprSimplifier::new(context.with_query_execution_start_time(started).build());
        let mut constants = Vec::new();
        for value in values {
            let value = if self.is_postgresql() { widened(value, scope.schema) } else { value };
            constants.push(simplifier.simplify(simplifier.coerce(value, scope.schema)?)?);
        }
        let source = provider_as_source(
            function.create_table_provider_with_args(TableFunctionArgs::new(&constants, self.session))?,
        );
        let scanned = if matches!(table, TableFactor::Table { .. }) { format!("{name}()") } else { name.to_owned() };
        self.relation_of(source, &|_, source| {
            let mut plan = LogicalPlanBuilder::scan(TableReference::bare(scanned.as_str()), source, None)?.build()?;
            if let Some(arguments) = table_calls::arguments_of(table) {
                plan = table_calls::named_after(plan, &arguments)?;
            }
            if counts {
                let value = cast(plan.schema().qualified_field(0).into(), DataType::Int32).alias("value");
                plan = project(plan, vec![value])?;
            }
            Ok(Relation::new(plan))
        })
    }

    /// The arguments of a call. A series gets the types that PostgreSQL would resolve them to.
    fn typed_arguments(&mut self, name: &str, written: &[ast::Expr], scope: &Scope<'_>) -> Result<Vec<Expr>> {
        let mut values = self.exprs(written, scope)?;
        if name != SERIES {
            return Ok(values);
        }
        let count = values.len();
        for (at, bound) in values.iter_mut().take(2).enumerate() {
            if let Some(time) = text_of(bound).and_then(respell_time) {
                *bound = lit(time);
            } else if count == 2 && matches!(bound, Expr::Placeholder(_)) {
                *bound = cast(bound.clone(), DataType::Int64);
            } else if (at, count) == (0, 3) && self.is_postgresql() && type_of(bound, scope.schema) == DataType::Date32
            {
                let midnight = self.template("CAST(NULL AS TIMESTAMPTZ)", Vec::new(), scope)?;
                *bound = cast(bound.clone(), type_of(&midnight, scope.schema));
            }
        }
        Ok(values)
    }

    /// A query of Ancho's own, in which `_1`, `_2`, … are the arguments.
    fn query_template(&mut self, query: &ast::Query, arguments: Vec<Expr>, scope: &Scope<'_>) -> Result<Relation> {
        let locals = locals(arguments);
        Ok(self.query(query, Role::Inner, Some(&Scope { locals: &locals, ..*scope })).map_err(Error::from)?)
    }

    fn unnested_lists(
        &mut self,
        name: &str,
        written: &[ast::Expr],
        is_numbered: bool,
        (own_name, names): (&str, &[ast::TableAliasColumnDef]),
        scope: &Scope<'_>,
    ) -> Result<Relation> {
        let is_scalar = has_scalar_function(self.session, name)
            || self.defined_function(&TableReference::bare(name), written.len())?.is_some();
        let (rows, defaults) = if returns_rows(name) {
            let columns = set_functions::columns(name, &Vec::from_iter((1..=written.len()).map(argument)))?;
            let lists = Vec::from_iter(columns.iter().map(|column| column.list.clone()));
            let query = filled_query(&set_functions::template(&columns, is_numbered), &lists)?;
            let values = self.typed_arguments(name, written, scope)?;
            (self.query_template(&query, values, scope)?, Vec::from_iter(columns.iter().map(|column| column.name)))
        } else if is_scalar {
            let item = SelectItem::ExprWithAlias { expr: function(name, written.to_vec()), alias: quoted(name) };
            (self.select_from(Relation::one_row()?, &Clauses::of(from_ref(&item)), scope.parent)?, vec![None])
        } else {
            return unknown(name);
        };
        let is_one = defaults.len() == 1;
        let defaults = defaults.into_iter().enumerate().map(|(at, own)| match own {
            _ if (name == SERIES || name == "range") && !self.is_postgresql() => "value".to_owned(),
            Some(own) => own.to_owned(),
            None if is_one => own_name.to_owned(),
            None => format!("{name}_{}", at + 1),
        });
        let defaults = defaults.chain(is_numbered.then(|| ORDINALITY.to_owned())).skip(names.len());
        let all = Vec::from_iter(
            names
                .iter()
                .cloned()
                .chain(defaults.map(|own| ast::TableAliasColumnDef { name: quoted(&own), data_type: None })),
        );
        let mut rows = rows.renamed(&all)?;
        if is_one && names.is_empty() {
            rows.columns[0].other_name = Some(own_name.to_owned());
        }
        Ok(rows.called(own_name)?.of_scalar_function())
    }

    /// A call in a select list; `None` if it returns no rows.
    pub(super) fn set_call(&mut self, name: &str, call: &ast::Function, scope: &Scope<'_>) -> Result<Option<Expr>> {
        if !(SET_FUNCTIONS.contains(&name) || (self.is_postgresql() && name == SERIES)) || !has_no_clauses(call) {
            return Ok(None);
        }
        let Some(written) = plain_arguments(call) else { return Ok(None) };
        let mut fields = Vec::new();
        for column in set_functions::columns(name, &Vec::from_iter((1..=arguments_of(call).len()).map(argument)))? {
            fields.extend([
                string(column.name.unwrap_or_default()),
                filled(column.value, &[function("unnest", vec![column.list])])?,
            ]);
        }
        if fields.len() > 2 && self.is_postgresql() {
            self.row_types.insert(
                fields.iter().step_by(2).filter_map(crate::ast::shorthands::literal).map(str::to_owned).collect(),
            );
        }
        let value = if fields.len() == 2 { fields.remove(1) } else { function("named_struct", fields) };
        let values = self.typed_arguments(name, &written, scope)?;
        self.with_arguments(&value, values, scope).map(Some)
    }

    /// `FLATTEN(input => value [, path => 'a.b'] [, outer => TRUE])`, over a list or JSON.
    fn flatten(&mut self, arguments: &[FunctionArg], scope: &Scope<'_>) -> Result<Relation> {
        let (mut input, mut path, mut is_outer) = (None, None, false);
        for argument in arguments {
            let name = if let FunctionArg::Named { name, .. } = argument {
                name.value.to_lowercase()
            } else {
                "input".to_owned()
            };
            match (name.as_str(), value_of(argument).map(|value| self.expr(value, scope)).transpose()?) {
                ("input", Some(value)) if input.is_none() => input = Some(value),
                ("path", Some(value)) if text_of(&value).is_some() => {
                    path = text_of(&value).map(|steps| lit(format!("$.{steps}")))
                }
                ("outer", Some(value)) if value == lit(true) || value == lit(false) => is_outer = value == lit(true),
                _ => return unsupported(format!("{argument} in FLATTEN")),
            }
        }
        let Some(mut input) = input else { return invalid(Condition::UnknownFunction, "FLATTEN needs input => value") };
        if let Some(path) = path {
            input = self.template("json_extract(_1, _2)", vec![input, path], scope)?;
        }
        let sql = if type_of(&input, scope.schema).is_nested() { FLATTEN_LIST } else { FLATTEN_JSON };
        let query =
            filled_query(&if is_outer { sql.replace("unnest(", "unnest_outer(") } else { sql.to_owned() }, &[])?;
        self.query_template(&query, vec![input], scope)
    }

    /// `jsonb_to_record(value) AS r (a INT, …)` and its kin.
    fn records(
        &mut self,
        name: &str,
        written: &[ast::Expr],
        columns: &[ast::TableAliasColumnDef],
        scope: &Scope<'_>,
    ) -> Result<Relation> {
        let [document] = written else {
            return invalid(Condition::UnknownFunction, format!("{name} takes one JSON value"));
        };
        if columns.is_empty() || columns.iter().any(|column| column.data_type.is_none()) {
            return invalid(
                Condition::Syntax,
                format!("{name} needs the types of its columns, as in AS r (a INT, b TEXT)"),
            );
        }
        let cast = if name.starts_with("jsonb") { "ancho_jsonb" } else { "ancho_json" };
        let record = if name.ends_with("set") {
            format!("unnest(ancho_json_elements({cast}(_1)))")
        } else {
            format!("{cast}(_1)")
        };
        let mut values = vec![self.expr(document, scope)?];
        let mut items = Vec::new();
        for (name, to) in columns.iter().filter_map(|column| Some((folded(&column.name), column.data_type.as_ref()?))) {
            values.push(lit(name));
            let member = match to {
                ast::DataType::JSON | ast::DataType::JSONB => "nullif(CAST(json_extract_path(r, _) AS TEXT), 'null')",
                _ if self.field(to).is_ok_and(|own| own.data_type().is_list()) => {
                    "ancho_json_array_literal(json_extract_path(r, _))"
                }
                ast::DataType::Array(_) | ast::DataType::Struct(..) => {
                    return unsupported(format!("a column of type {to} in a record"));
                }
                _ => "json_extract_path_text(r, _)",
            };
            items.push(format!(
                "CAST({} AS {to}) AS c{}",
                member.replace(", _)", &format!(", _{})", values.len())),
                values.len()
            ));
        }
        // Only an object has keys, so anything else fails.
        let checked = "ancho_json_keys(r) IS NOT NULL OR r IS NULL";
        let sql = format!("SELECT {} FROM (SELECT {record} AS r) AS __ancho_records WHERE {checked}", items.join(", "));
        self.query_template(&*filled_query(&sql, &[])?, values, scope)?.renamed(columns)
    }
}

fn unknown(name: &str) -> Result<Relation> {
    invalid(Condition::UnknownFunction, format!("table function '{name}' not found"))
}
