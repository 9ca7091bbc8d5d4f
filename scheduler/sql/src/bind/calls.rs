//! Calls: which function a name means, its arguments, and the scalar functions with a syntax of their own.
use std::{mem::replace, sync::Arc};

use ancho_core::{
    calendar::written_dates::abbreviated_zone,
    dialect::folded,
    error::{Condition, Error, is_misspelling},
    limits::{chain_sql, too_complex},
};
use ancho_semantics::{
    dialect::time::{untyped, zones},
    functions::{fraction_formats, json, uuids},
};
use datafusion::{
    common::TableReference,
    functions::{core::overlay, datetime::date_part, unicode},
    functions_nested::expr_fn::make_array,
    logical_expr::{
        Expr, ExprSchemable, ScalarUDF, Signature,
        arguments::{ArgumentName, resolve_function_arguments},
        lit,
        sqlparser::ast::{self, CeilFloorKind, DateTimeField, FunctionArg, FunctionArgExpr, TrimWhereField},
    },
};

use super::{
    Binder, SqlFunction,
    error::{Result, invalid, unsupported},
    expr::{has, is_aggregate, is_window},
    lists,
    literals::Numbers,
    nesting::NESTED_ALIASES,
    scope::{Scope, table_name},
};
use crate::{
    ast::{shorthands, time_forms},
    dialect::calls::extract,
    on_demand,
    syntax::{self, contains, plain},
};

/// Functions that approximate anyway, several of which take no decimals.
#[rustfmt::skip]
const APPROXIMATE: [&str; 12] = [
    "approx_percentile_cont", "approx_percentile_cont_with_weight", "exp", "ln", "log", "log10", "log2", "percentile_cont",
    "pow", "power", "quantile_cont", "sqrt",
];
/// Other systems' names, which an error translates.
#[rustfmt::skip]
const EQUIVALENTS: [(&str, &str); 10] = [
    ("charindex", "strpos"), ("collect_list", "array_agg"), ("getdate", "now"), ("group_concat", "string_agg"),
    ("lcase", "lower"), ("locate", "strpos"), ("rand", "random"), ("strlen", "length"), ("sysdate", "now"),
    ("ucase", "upper"),
];
/// Most SQL functions inside each other.
const MAX_CALL_DEPTH: usize = 32;

pub(super) fn arguments_of(call: &ast::Function) -> &[FunctionArg] {
    if let ast::FunctionArguments::List(list) = &call.args { &list.args } else { &[] }
}

/// The names by which a function's body means the parameter at this index.
pub(super) fn parameter_names(function: &str, own: &str, at: usize) -> [String; 3] {
    [own.to_owned(), format!("{function}.{own}"), format!("${}", at + 1)]
}

impl Binder<'_> {
    /// A scalar function that every session has.
    pub(super) fn function(&self, name: &str) -> Result<Arc<ScalarUDF>> {
        on_demand::scalar_function(self.session, name).ok_or_else(|| self.unknown_function(name).into())
    }

    pub(super) fn call(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        if let Some((dialect, value)) = syntax::in_dialect(written, self.dialect) {
            let outer = replace(&mut self.dialect, dialect);
            let bound = self.expr(&value, scope);
            self.dialect = outer;
            return bound;
        }
        let ast::Expr::Function(call) = written else { return self.expr(written, scope) };
        let name = match call.name.0.as_slice() {
            [ast::ObjectNamePart::Identifier(only)] => folded(only),
            _ => call.name.to_string(),
        };
        if name == crate::parse::whole_rows::ROW_OF
            && let [FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table))] = arguments_of(call)
        {
            let table = table_name(table)?;
            let row = self.table_row(table.table(), scope)?;
            return row.ok_or_else(|| scope.unknown(&[table.table().to_owned(), "*".to_owned()]));
        }
        if let Some(bound) = self.special_form(&name, call, scope)? {
            return Ok(bound);
        }
        if let Some(bound) = self.enum_function(&name, call, scope)? {
            return Ok(bound);
        }
        let bound = if let Some(function) = on_demand::scalar_function(self.session, &name) {
            self.scalar(&name, &function, call, scope)?
        } else if let Some(bound) = self.over_rows(&name, call, scope)? {
            bound
        } else if let Ok(full) = table_name(&call.name)
            && let Some(function) = self.defined_function(&full, arguments_of(call).len())?
        {
            return self.sql_function(&full, &function, written, scope);
        } else if call.args == ast::FunctionArguments::None {
            return self.name(&[name], scope);
        } else {
            let misuse = shorthands::misuse(&name, arguments_of(call).len());
            return Err(misuse.unwrap_or_else(|| self.unknown_function(&name)).into());
        };
        self.adapted(bound, scope)
    }

    fn scalar(&mut self, name: &str, function: &ScalarUDF, call: &ast::Function, scope: &Scope<'_>) -> Result<Expr> {
        self.has_text_types |= json::returns_json(name) || uuids::returns_uuid(name) || name == json::ARRAY_CAST;
        let mut values = match name {
            chain_sql::NAME => return self.chain(function, call, scope),
            _ if json::is_constructor(name) => self.members(name, call, scope)?,
            _ => self.arguments(name, function.signature(), call, scope)?,
        };
        let written = || arguments_of(call).iter().map(plain);
        if time_forms::OF_ONE_TYPE.contains(&name) && written().flatten().any(|own| !matches!(own, ast::Expr::Value(_)))
        {
            for (value, written) in values.iter_mut().zip(written()) {
                if written.and_then(shorthands::literal).is_some_and(untyped::may_be_timestamp) {
                    *value = self.function(untyped::NAME)?.call(vec![value.clone()]);
                }
            }
        }
        let is_list = |value: &Expr| lists::is_list(value, scope.schema);
        if name == "map" && !values.is_empty() && !(values.len() == 2 && values.iter().all(is_list)) {
            return self.map_of_pairs(values);
        }
        let exact = self.exact_sum(function.name(), &values, scope.schema)?;
        let function = exact.as_deref().unwrap_or(function);
        let is_alias = name != function.name();
        self.nesting.aliases += usize::from(is_alias);
        let is_named = !is_alias || self.nesting.aliases < NESTED_ALIASES;
        // The arguments of `array_has_any` are about to change.
        let own = if name == "array_has_any" { "" } else { function.name() };
        let alias = is_named.then(|| self.called_as(name, own, &values));
        self.ignore_null_elements(name, &mut values, scope)?;
        if fraction_formats::READERS.contains(&function.name()) && !self.dialect.is_former() {
            for format in values.iter_mut().skip(1) {
                *format = fraction_formats::for_chrono(std::mem::take(format))?;
            }
        }
        let call = function.call(values);
        Ok(match alias {
            Some(alias) => alias(call),
            None => call.unalias_nested().data,
        })
    }

    /// Names a call after the name that was written, if that is not the function's own.
    pub(super) fn called_as(&self, written: &str, own: &str, values: &[Expr]) -> impl FnOnce(Expr) -> Expr + use<> {
        let name = (self.naming.is_on && !written.eq_ignore_ascii_case(own))
            .then(|| format!("{written}({})", Vec::from_iter(values.iter().map(Expr::to_string)).join(",")));
        move |call| match name {
            Some(name) => call.alias(name),
            None => call,
        }
    }

    /// The arguments in the order of the function's parameters.
    pub(super) fn arguments(
        &mut self,
        name: &str,
        signature: &Signature,
        call: &ast::Function,
        scope: &Scope<'_>,
    ) -> Result<Vec<Expr>> {
        let numbers = if APPROXIMATE.contains(&name) { Numbers::All } else { Numbers::Exact };
        let (mut values, mut names) = (Vec::new(), Vec::new());
        for argument in arguments_of(call) {
            let (own, value) = match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => (None, value),
                FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. } => (Some(name), value),
                other => return invalid(Condition::UnknownFunction, format!("{name} does not take {other}")),
            };
            names.push(own.map(|own| ArgumentName { value: own.value.clone(), is_quoted: own.quote_style.is_some() }));
            values.push(self.with_doubles(numbers, |binder| binder.expr(value, scope))?);
        }
        let values = match &signature.parameter_names {
            _ if names.iter().all(Option::is_none) => values,
            Some(parameters) => resolve_function_arguments(parameters, values, names)?,
            None => {
                return invalid(Condition::UnknownFunction, format!("function {name} does not take named arguments"));
            }
        };
        Ok(values)
    }

    pub(super) fn map_of_pairs(&self, pairs: Vec<Expr>) -> Result<Expr> {
        if !pairs.len().is_multiple_of(2) {
            return Err(Error::invalid("a map takes a value for each key, so an even number of arguments").into());
        }
        let mut lists = [Vec::new(), Vec::new()];
        pairs.into_iter().enumerate().for_each(|(at, part)| lists[at % 2].push(part));
        Ok(self.function("map")?.call(lists.map(make_array).into()))
    }

    pub(super) fn unknown_function(&self, name: &str) -> Error {
        let session = self.session;
        let known = session.scalar_functions().keys().chain(session.aggregate_functions().keys());
        let known = known.chain(session.window_functions().keys()).map(String::as_str);
        let known = known.chain(on_demand::names(session).iter().copied());
        let similar = known.filter(|own| *own != name && is_misspelling(name, own));
        let equivalent = EQUIVALENTS.iter().find(|(other, _)| *other == name).map(|(_, own)| *own);
        let advice = equivalent.or_else(|| similar.min()).map(|own| format!("; did you mean {own}?"));
        let lacks_over = session.window_functions().contains_key(name);
        let advice = if lacks_over { Some("; a window function needs OVER".to_owned()) } else { advice };
        let message = format!("function {name} does not exist{}", advice.unwrap_or_default());
        let error = Error::invalid(message);
        if lacks_over {
            error.with(Condition::WrongObjectType)
        } else {
            error.with(Condition::UnknownFunction).naming(&name)
        }
    }

    /// The body of a function, with the arguments in place of its parameters.
    fn sql_function(
        &mut self,
        name: &TableReference,
        function: &SqlFunction,
        written: &ast::Expr,
        scope: &Scope<'_>,
    ) -> Result<Expr> {
        let ast::Expr::Function(call) = written else { return self.expr(written, scope) };
        let arguments = arguments_of(call).iter().map(plain).collect::<Option<Vec<_>>>();
        let Some(arguments) = arguments.filter(|_| shorthands::has_no_clauses(call)) else {
            return unsupported(format!("a named argument or a clause in a call of {name}"));
        };
        if self.calls_deep >= MAX_CALL_DEPTH {
            return Err(too_complex(format!("function {name} calls itself, or is nested too deep")).into());
        }
        self.naming.is_as_written = true;
        let values = self.exprs(arguments, scope)?;
        // The arguments are converted as in the caller's release.
        let own = if self.dialect.is_former() { function.dialect.former() } else { function.dialect.current() };
        let outer = (replace(&mut self.dialect, own), replace(&mut self.numbers, Numbers::Exact));
        self.calls_deep += 1;
        let bound = self.function_body(name, function, values, written, scope);
        self.calls_deep -= 1;
        (self.dialect, self.numbers) = outer;
        bound
    }

    fn function_body(
        &mut self,
        name: &TableReference,
        function: &SqlFunction,
        values: Vec<Expr>,
        written: &ast::Expr,
        scope: &Scope<'_>,
    ) -> Result<Expr> {
        let (mut locals, mut nulls, mut shaping) = (Vec::new(), Vec::new(), Vec::new());
        let shapes_rows = |part: &Expr| is_aggregate(part) || is_window(part);
        for (at, (value, (own, data_type))) in values.into_iter().zip(&function.parameters).enumerate() {
            // Each use of the parameter would get another value.
            if value.is_volatile() {
                return unsupported(format!("a volatile argument of function {name}"));
            }
            let value = self.cast_for_function(value, data_type, scope)?;
            nulls.extend(function.is_strict.then(|| value.clone().is_null()));
            shaping.extend(has(&value, shapes_rows).then(|| value.clone().is_null()));
            locals.extend(parameter_names(name.table(), own, at).map(|known| (known, value.clone())));
        }
        self.dialect = function.dialect;
        let session = self.session;
        let is_over_rows = |part: &ast::Expr| {
            matches!(part, ast::Expr::Function(call) if call.over.is_some()
                || session.aggregate_functions().contains_key(&call.name.to_string().to_lowercase()))
        };
        if contains(&function.body, is_over_rows) {
            return unsupported(format!("an aggregate or window function in the body of function {name}"));
        }
        let inside = Scope { locals: &locals, ..Scope::new(&[], scope.schema, None) };
        let value = self.in_place_of(written, &function.body, &inside).map_err(Error::from)?;
        let value = self.cast_for_function(value, &function.returns, scope)?;
        if let Some(has_null) = nulls.into_iter().reduce(Expr::or) {
            return self.template("CASE WHEN NOT _1 THEN _2 END", vec![has_null, value], scope);
        }
        // An aggregate makes the query a grouped one even if the body ignores its value.
        shaping.retain(|argument| has(argument, |part| shapes_rows(part) && !has(&value, |kept| kept == part)));
        match shaping.into_iter().reduce(Expr::or) {
            Some(ignored) => self.template("CASE WHEN TRUE OR _1 THEN _2 END", vec![ignored, value], scope),
            None => Ok(value),
        }
    }

    /// The functions and constructors that have a syntax of their own.
    pub(super) fn special_call(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        use ast::Expr as Sql;
        let whole = CeilFloorKind::DateTimeField(DateTimeField::NoDateTime);
        match written {
            Sql::Extract { field, expr, .. } => {
                let part = date_part().call(vec![lit(field.to_string()), self.expr(expr, scope)?]);
                Ok(if self.is_postgresql() { extract(part, scope.schema) } else { part })
            }
            Sql::Ceil { expr, field } | Sql::Floor { expr, field } if *field == whole => {
                let name = if matches!(written, Sql::Ceil { .. }) { "ceil" } else { "floor" };
                let rounded = self.function(name)?.call(vec![self.expr(expr, scope)?]);
                self.adapted(rounded, scope)
            }
            Sql::Position { expr, r#in } => {
                let values = self.exprs([&**r#in, expr], scope)?;
                self.adapted(unicode::strpos().call(values), scope)
            }
            Sql::Substring { substring_from: None, substring_for: None, .. } => {
                invalid(Condition::Syntax, "substring needs a position: write substring(text FROM 2 FOR 3)")
            }
            Sql::Substring { expr, substring_from, substring_for, shorthand, .. } => {
                let mut values = self.exprs([&**expr].into_iter().chain(substring_from.as_deref()), scope)?;
                values.resize(2, lit(1_i64));
                values.extend(self.exprs(substring_for.as_deref(), scope)?);
                let is_string = |value: &Expr| value.get_type(scope.schema).is_ok_and(|own| own.is_string());
                let is_null = |value: &Expr| value.as_literal().is_some_and(|own| own.is_null());
                // A pattern and its escape character.
                let is_similar = matches!(values.as_slice(), [_, a, b]
                    if (is_string(a) && (is_string(b) || is_null(b))) || (is_null(a) && is_string(b)));
                let function = match is_similar && !*shorthand && self.is_postgresql() {
                    true => self.function("ancho_pg_regexp_similar")?,
                    false => unicode::substr(),
                };
                self.adapted(function.call(values), scope)
            }
            Sql::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
                let parts = [expr, overlay_what, overlay_from].into_iter().chain(overlay_for);
                let values = self.exprs(parts.map(AsRef::as_ref), scope)?;
                self.adapted(overlay().call(values), scope)
            }
            Sql::Trim { expr, trim_where, trim_what, trim_characters } => {
                let name = match trim_where {
                    Some(TrimWhereField::Leading) => "ltrim",
                    Some(TrimWhereField::Trailing) => "rtrim",
                    Some(TrimWhereField::Both) | None => "btrim",
                };
                let parts = [&**expr].into_iter().chain(trim_what.as_deref()).chain(trim_characters.iter().flatten());
                let values = self.exprs(parts, scope)?;
                self.adapted(self.function(name)?.call(values), scope)
            }
            Sql::AtTimeZone { timestamp, time_zone } => {
                let zone = shorthands::literal(time_zone).and_then(abbreviated_zone);
                let time = self.expr(timestamp, scope)?;
                let zone = zone.map_or_else(|| self.expr(time_zone, scope), |known| Ok(lit(known)))?;
                self.adapted(self.function(zones::NAME)?.call(vec![time, zone]), scope)
            }
            Sql::Array(array) => {
                let elements = self.exprs(&array.elem, scope)?;
                self.adapted(self.function("make_array")?.call(elements), scope)
            }
            Sql::Tuple(values) if !values.is_empty() && self.is_postgresql() => {
                self.written_row(&Vec::from_iter(values.iter().cloned().map(syntax::argument)), scope)
            }
            Sql::Tuple(values) if !values.is_empty() => self.row(values, scope),
            Sql::Struct { values, fields } if fields.is_empty() => self.row(values, scope),
            Sql::Dictionary(fields) => {
                let mut members = Vec::new();
                for field in fields {
                    members.extend([lit(&field.key.value), self.expr(&field.value, scope)?]);
                }
                Ok(self.function("named_struct")?.call(members))
            }
            Sql::Map(map) => {
                let pairs = self.exprs(map.entries.iter().flat_map(|entry| [&*entry.key, &*entry.value]), scope)?;
                self.map_of_pairs(pairs)
            }
            Sql::JsonAccess { value, path } => self.json_access(value, path, "json_extract_path", scope),
            other => unsupported(format!("the expression {}", other.to_string().chars().take(80).collect::<String>())),
        }
    }

    fn row(&mut self, values: &[ast::Expr], scope: &Scope<'_>) -> Result<Expr> {
        if !values.iter().any(|value| matches!(value, ast::Expr::Named { .. })) {
            return Ok(self.function("struct")?.call(self.exprs(values, scope)?));
        }
        let mut members = Vec::new();
        for (at, value) in values.iter().enumerate() {
            members.extend(match value {
                ast::Expr::Named { expr, name } => [lit(&name.value), self.expr(expr, scope)?],
                other => [lit(format!("c{at}")), self.expr(other, scope)?],
            });
        }
        Ok(self.function("named_struct")?.call(members))
    }
}
