//! Calls and operators that are no function of the session, or whose arguments are no plain values.
use ancho_core::{
    dialect::folded,
    error::{Condition, Error},
    limits::chain_sql::Link,
};
use ancho_semantics::{
    functions::{attempt, dates::Unit, json},
    workarounds::correlated::has_subquery,
};
use datafusion::{
    common::TableReference,
    logical_expr::{
        Cast, Expr, GetFieldAccess, ScalarUDF, TryCast, lit,
        sqlparser::ast::{
            self,
            ArrayElemTypeDef::{AngleBracket, SquareBracket},
            BinaryOperator, FunctionArg, FunctionArgExpr, JsonPathElem, UnaryOperator,
        },
        utils::disjunction,
        when,
    },
};

use super::{
    Binder,
    calls::arguments_of,
    error::{Result, invalid, unsupported},
    expr::{has, is_unnest, unnested},
    literals::Numbers,
    rows::as_tuple,
    scope::{HIDDEN, Scope, table_name},
};
use crate::{
    ast::{catalog_forms::cast_as_call, shorthands, time_forms::TAKE_UNIT, typed_operators::is_span},
    dialect::numbers::{text_of, type_of},
    syntax::{argument, function, function_name, plain, string},
};

/// The standard's definition, for periods from `_1` to `_2` and from `_3` to `_4` whose known or earlier bound is first.
const OVERLAPS: &str = "CASE WHEN _1 > _3 THEN _1 < _4 OR _2 < _4 WHEN _3 > _1 THEN _3 < _2 OR _4 < _2 \
                        WHEN _2 IS NOT NULL AND _4 IS NOT NULL THEN TRUE END";

/// The word that stands for the unit in a call like `dateadd(day, 1, d)`, unless it is a column of strings.
#[must_use]
pub fn bare_unit(call: &ast::Function) -> Option<&ast::Expr> {
    let [unit, _, _] = arguments_of(call) else { return None };
    let name = function_name(call).filter(|name| name != "date_trunc")?;
    plain(unit).filter(|unit| {
        TAKE_UNIT.contains(&name.as_str())
            && matches!(unit, ast::Expr::Identifier(word)
                if word.quote_style.is_none() && Unit::parse(&folded(word)).is_ok())
    })
}

impl Binder<'_> {
    /// The same expression in a spelling that has one meaning.
    pub(super) fn respelled(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Option<ast::Expr>> {
        Ok(match written {
            ast::Expr::BinaryOp { left, op: BinaryOperator::BitwiseXor, right } if self.is_postgresql() => {
                Some(function("power", vec![left.as_ref().clone(), right.as_ref().clone()]))
            }
            // A sign binds more than `^`.
            ast::Expr::UnaryOp { op: op @ UnaryOperator::Minus, expr } if self.is_postgresql() => match &**expr {
                ast::Expr::BinaryOp { left, op: BinaryOperator::BitwiseXor, right } => Some(function(
                    "power",
                    vec![ast::Expr::UnaryOp { op: *op, expr: left.clone() }, right.as_ref().clone()],
                )),
                _ => None,
            },
            ast::Expr::Function(call) => self.respelled_call(call, scope)?,
            // The value of a field, and not its JSON, is cast.
            ast::Expr::Cast { kind, expr, data_type, array, format }
                if matches!(**expr, ast::Expr::JsonAccess { .. })
                    && !matches!(data_type, ast::DataType::JSON | ast::DataType::JSONB) =>
            {
                let expr = Box::new(function(FIELD_VALUE, vec![expr.as_ref().clone()]));
                let (kind, data_type, format) = (kind.clone(), data_type.clone(), format.clone());
                Some(ast::Expr::Cast { kind, expr, data_type, array: *array, format })
            }
            // Only a session with PostgreSQL's catalog has these functions.
            ast::Expr::Cast { .. } => cast_as_call(written)
                .filter(|(name, _)| self.session.scalar_functions().contains_key(name))
                .map(|(name, operand)| function(&name, vec![operand])),
            ast::Expr::BinaryOp { left, op, right }
                if self.is_postgresql() && [left, right].iter().any(|own| matches!(***own, ast::Expr::Function(_))) =>
            {
                let rows = as_tuple(left).map(Box::new).zip(as_tuple(right).map(Box::new));
                rows.map(|(left, right)| ast::Expr::BinaryOp { left, op: op.clone(), right })
            }
            _ => None,
        })
    }

    fn respelled_call(&mut self, call: &ast::Function, scope: &Scope<'_>) -> Result<Option<ast::Expr>> {
        let Some(name) = function_name(call) else { return Ok(None) };
        let with = |first: ast::Expr, rest: &[FunctionArg]| {
            with_arguments(call, [argument(first)].into_iter().chain(rest.iter().cloned()).collect())
        };
        Ok(match (name.as_str(), arguments_of(call)) {
            (_, [first @ .., FunctionArg::Named { name: word, arg: FunctionArgExpr::Expr(list), .. }])
                if word.quote_style.is_none() && folded(word) == "variadic" =>
            {
                Some(variadic(&name, call, first, list)?)
            }
            (name, [FunctionArg::Unnamed(FunctionArgExpr::Expr(ast::Expr::Identifier(unit))), rest @ ..])
                if TAKE_UNIT.contains(&name) && unit.quote_style.is_none() && Unit::parse(&folded(unit)).is_ok() =>
            {
                if self.is_column_of_units(name, folded(unit), rest.len(), scope) {
                    return Ok(None);
                }
                self.naming.is_as_written = true;
                Some(with(string(&folded(unit)), rest))
            }
            // A literal is read as `JSONB`.
            (name, [FunctionArg::Unnamed(FunctionArgExpr::Expr(document @ ast::Expr::Value(_))), rest @ ..])
                if self.is_postgresql() && name.starts_with("jsonb_extract_path") =>
            {
                Some(with(function("ancho_jsonb", vec![document.clone()]), rest))
            }
            ("listagg" | "string_agg", [value]) => {
                let separator = if name == "listagg" && !call.within_group.is_empty() { "" } else { return Ok(None) };
                Some(with_arguments(call, vec![value.clone(), argument(string(separator))]))
            }
            _ => None,
        })
    }

    /// Whether the name of a unit, before so many other arguments, means a column. `date_diff` takes a unit for each row.
    fn is_column_of_units(&mut self, function: &str, word: String, others: usize, scope: &Scope<'_>) -> bool {
        match function {
            _ if !scope.knows(&word) => false,
            "date_diff" | "datediff" => {
                self.name(&[word], scope).is_ok_and(|own| type_of(&own, scope.schema).is_string())
            }
            _ => others != 2 || function == "date_trunc",
        }
    }

    /// `None` for an ordinary call.
    pub(super) fn special_form(&mut self, name: &str, call: &ast::Function, scope: &Scope<'_>) -> Result<Option<Expr>> {
        let only = if let [only] = arguments_of(call) { plain(only) } else { None };
        Ok(Some(match (name, only) {
            ("localtimestamp" | "localtime", _) if call.args == ast::FunctionArguments::None && !scope.knows(name) => {
                self.template(
                    if name == "localtime" { "current_time" } else { "to_local_time(now())" },
                    Vec::new(),
                    scope,
                )?
            }
            ("unnest" | "unnest_outer", _) => self.unnest_call(name, call, scope)?,
            ("row", _) if self.is_postgresql() && !arguments_of(call).is_empty() => {
                self.written_row(arguments_of(call), scope)?
            }
            ("ancho_assign", _) => self.assignment(call, scope)?,
            ("make_map", _) => {
                let pairs = self.arguments(name, self.function("map")?.signature(), call, scope)?;
                self.map_of_pairs(pairs)?
            }
            ("try", Some(value)) => {
                self.naming.is_as_written = true;
                self.attempted(value, scope)?
            }
            (FIELD_VALUE, Some(ast::Expr::JsonAccess { value, path })) => {
                self.json_access(value, path, "json_extract_path_text", scope)?
            }
            _ => {
                let rows = self.set_call(name, call, scope)?;
                return if rows.is_some() { Ok(rows) } else { self.with_lambda(name, call, scope) };
            }
        }))
    }

    /// `try(value)`: NULL where the value would fail.
    fn attempted(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        self.lambdas_deep += 1;
        let parameter = format!("{HIDDEN}_tried_{}", self.lambdas_deep);
        let value = self.unnamed(|binder| binder.expr(written, scope));
        self.lambdas_deep -= 1;
        let value = value?;
        if has(&value, is_unnest) || has_subquery(&value) {
            return unsupported("try of a subquery, or of a function that returns rows,");
        }
        Ok(match value {
            // It needs no retry of single rows.
            Expr::Cast(Cast { expr, field })
                if matches!(*expr, Expr::Column(_) | Expr::Literal(..) | Expr::Placeholder(_)) =>
            {
                Expr::TryCast(TryCast { expr, field })
            }
            other => attempt::call(other, parameter)?,
        })
    }

    /// `value:field.other[0]`
    pub(super) fn json_access(
        &mut self,
        value: &ast::Expr,
        path: &ast::JsonPath,
        extract: &str,
        scope: &Scope<'_>,
    ) -> Result<Expr> {
        self.naming.is_as_written = true;
        let mut values = vec![self.expr(value, scope)?];
        for step in &path.path {
            values.push(match step {
                JsonPathElem::Dot { key, .. } => lit(key),
                JsonPathElem::Bracket { key } | JsonPathElem::ColonBracket { key } => self.expr(key, scope)?,
            });
        }
        if !type_of(&values[0], scope.schema).is_nested() {
            let arguments = Vec::from_iter((1..=values.len()).map(|number| format!("_{number}"))).join(", ");
            return self.template(&format!("{extract}({arguments})"), values, scope);
        }
        let first = values.remove(0);
        values.into_iter().try_fold(first, |whole, step| match text_of(&step) {
            Some(name) => self.part_of(whole, GetFieldAccess::NamedStructField { name: name.into() }, scope),
            None => self.part_of(whole, GetFieldAccess::ListIndex { key: Box::new(step + lit(1_i64)) }, scope),
        })
    }

    pub(super) fn overlaps(&mut self, left: &ast::Expr, right: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        let mut bounds = Vec::new();
        for period in [left, right] {
            let [start, end] = (if let ast::Expr::Tuple(values) = period { values.as_slice() } else { &[] }) else {
                return Err(Error::invalid("OVERLAPS takes two pairs of a start and an end or length").into());
            };
            let (start, mut end) = (self.expr(start, scope)?, self.expr(end, scope)?);
            if is_span(&type_of(&end, scope.schema)) {
                end = self.operation(start.clone(), &BinaryOperator::Plus, end, scope)?;
            }
            for bound in ["least(_1, _2)", "CASE WHEN _1 > _2 THEN _1 WHEN _1 <= _2 THEN _2 END"] {
                bounds.push(self.template(bound, vec![start.clone(), end.clone()], scope)?);
            }
        }
        self.template(OVERLAPS, bounds, scope)
    }

    /// A long chain of operators, which has come as one call.
    pub(super) fn chain(&mut self, chain: &ScalarUDF, call: &ast::Function, scope: &Scope<'_>) -> Result<Expr> {
        let written = Vec::from_iter(arguments_of(call).iter().filter_map(plain));
        let mut links =
            written.first().copied().and_then(shorthands::literal).and_then(Link::decode).unwrap_or_default();
        if links.contains(&Link::BitXor) {
            self.check_caret()?;
        }
        let is_concat = links.iter().all(|link| *link == Link::Concat);
        let (mut is_divided, mut values) = (self.numbers == Numbers::Terms, Vec::new());
        self.numbers = self.numbers.inside(&ast::Expr::Tuple(Vec::new()));
        for operand in written.into_iter().rev() {
            is_divided = match links.pop() {
                Some(Link::Divide) => true,
                Some(Link::Add | Link::Subtract | Link::Multiply) | None => is_divided,
                Some(_) => false,
            };
            let numbers = if is_divided { Numbers::Terms } else { Numbers::Exact };
            values.push(self.with_doubles(numbers, |binder| binder.expr(operand, scope))?);
        }
        values.reverse();
        if !is_concat || !matches!(values.as_slice(), [_, first, second, ..] if self.are_json(first, second, scope)) {
            return Ok(chain.call(values));
        }
        let name = self.naming.is_on.then(|| chain.call(values.clone()).schema_name().to_string());
        let is_jsonb =
            self.is_postgresql() && values.iter().any(|own| self.type_of(own, scope) == super::SqlType::Jsonb);
        // From the first operand that is no JSON on, strings are joined.
        let first = json::concatenated(values[1].clone(), values[2].clone());
        let count = 3 + values[3..].iter().take_while(|next| self.are_json(&first, next, scope)).count();
        let (strings, merged) = (values.split_off(count), json::all_concatenated(values.split_off(1)));
        let merged = match strings.len() {
            0 if is_jsonb => json::call(json::CANONICAL, vec![merged])?,
            0 => merged,
            links => {
                let letters = String::from_iter(std::iter::repeat_n(Link::Concat.letter(), links));
                chain.call([vec![lit(letters), merged], strings].concat())
            }
        };
        Ok(name.into_iter().fold(merged, Expr::alias))
    }

    /// The arguments of a JSON constructor, among which the name of a table stands for its row.
    pub(super) fn members(&mut self, name: &str, call: &ast::Function, scope: &Scope<'_>) -> Result<Vec<Expr>> {
        let embeds_lists = self.is_postgresql() || json::JSONB_CONSTRUCTORS.contains(&name);
        let member = |argument: &FunctionArg| match (self.whole_row(argument, scope)?, plain(argument)) {
            (Some(row), _) => Ok(row),
            (None, Some(ast::Expr::Function(inner))) if embeds_lists => self.inner_member(inner, scope),
            (None, Some(value)) => self.expr(value, scope),
            (None, None) => invalid(Condition::UnknownFunction, format!("{name} does not take {argument}")),
        };
        let values = arguments_of(call).iter().map(member).collect::<Result<Vec<_>>>()?;
        values.into_iter().map(|value| self.json_member(value, scope.schema)).collect()
    }

    fn inner_member(&mut self, call: &ast::Function, scope: &Scope<'_>) -> Result<Expr> {
        match (function_name(call).as_deref(), arguments_of(call)) {
            (Some("array_agg"), [element]) => {
                let row = match (self.whole_row(element, scope)?, plain(element)) {
                    (None, Some(ast::Expr::Function(inner))) => Some(self.inner_member(inner, scope)?),
                    (row, _) => row,
                };
                if let Some(row) = row {
                    let of_rows = with_arguments(call, vec![argument(super::expr::argument(1))]);
                    let locals = [scope.locals, &super::expr::locals(vec![row])].concat();
                    return self.expr(&of_rows, &Scope { locals: &locals, ..*scope });
                }
            }
            // Its fields are `f1`, `f2`, … in JSON.
            (Some("row"), fields) if !self.is_postgresql() => {
                let mut members = Vec::new();
                for (at, field) in fields.iter().filter_map(plain).enumerate() {
                    members.extend([lit(format!("f{}", at + 1)), self.expr(field, scope)?]);
                }
                return Ok(self.function("jsonb_build_object")?.call(members));
            }
            _ => {}
        }
        self.expr(&ast::Expr::Function(call.clone()), scope)
    }

    /// In the dialect `ancho`, unless it is written `t.*`, a row of NULLs is taken for one that an outer join did not find.
    fn whole_row(&mut self, argument: &FunctionArg, scope: &Scope<'_>) -> Result<Option<Expr>> {
        let table = match argument {
            FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) => table_name(table)?,
            FunctionArg::Unnamed(FunctionArgExpr::Expr(ast::Expr::Identifier(name))) => {
                let table = TableReference::bare(folded(name));
                let is_alias = !self.is_postgresql() && scope.outputs.iter().any(|item| item.name == table.table());
                let is_column = scope
                    .columns
                    .iter()
                    .any(|own| own.name == table.table() || own.other_name.as_deref() == Some(table.table()));
                if is_alias
                    || is_column
                    || scope.local(table.table()).is_some()
                    || !scope.columns.iter().any(|own| own.is_of(&table))
                {
                    return Ok(None);
                }
                table
            }
            _ => return Ok(None),
        };
        let columns = self.columns_of_table(&table, scope)?;
        if self.is_postgresql() && columns[0].is_scalar && plain(argument).is_some() {
            return Ok(None);
        }
        let mut members = Vec::new();
        for own in &columns {
            members.extend([lit(&own.name), self.json_member(own.value(), scope.schema)?]);
        }
        let object = json::call("jsonb_build_object", members)?;
        if let Some(found) = columns[0].found.clone().filter(|_| self.is_postgresql() || plain(argument).is_none()) {
            return Ok(Some(when(Expr::Column(found).is_not_null(), object).end()?));
        }
        Ok(Some(match disjunction(columns.iter().map(|own| own.value().is_not_null())) {
            Some(is_found) if scope.has_outer_join => when(is_found, object).end()?,
            _ => object,
        }))
    }
}

/// Its argument is `value:field`, whose text is wanted.
const FIELD_VALUE: &str = "__ancho_field_value";

fn with_arguments(call: &ast::Function, arguments: Vec<FunctionArg>) -> ast::Expr {
    let mut call = call.clone();
    if let ast::FunctionArguments::List(list) = &mut call.args {
        list.args = arguments;
    }
    ast::Expr::Function(call)
}

/// The innermost elements of `ARRAY[…]`, each with the casts of the array.
fn written_elements(list: &ast::Expr) -> Option<Vec<ast::Expr>> {
    match unnested(list) {
        ast::Expr::Array(array) => {
            Some(array.elem.iter().flat_map(|own| written_elements(own).unwrap_or_else(|| vec![own.clone()])).collect())
        }
        ast::Expr::Cast { expr, data_type: whole @ ast::DataType::Array(_), .. } => {
            let mut to = whole;
            while let ast::DataType::Array(SquareBracket(of, _) | AngleBracket(of)) = to {
                to = of.as_ref();
            }
            Some(written_elements(expr)?.into_iter().map(|own| shorthands::cast(own, to.clone())).collect())
        }
        _ => None,
    }
}

/// A call whose last arguments are the elements of a list.
fn variadic(name: &str, call: &ast::Function, first: &[FunctionArg], list: &ast::Expr) -> Result<ast::Expr> {
    if let Some(elements) = written_elements(list) {
        return Ok(with_arguments(call, first.iter().cloned().chain(elements.into_iter().map(argument)).collect()));
    }
    let (before, of) = (Vec::from_iter(first.iter().filter_map(plain).cloned()), list.clone());
    let path = |op| ast::Expr::BinaryOp { left: Box::new(before[0].clone()), op, right: Box::new(list.clone()) };
    Ok(match (name.trim_start_matches("jsonb").trim_start_matches("json"), before.as_slice()) {
        ("_extract_path", [_]) => path(BinaryOperator::HashArrow),
        ("_extract_path_text", [_]) => path(BinaryOperator::HashLongArrow),
        (kind @ ("_build_array" | "_build_object"), []) => {
            let built = function(&kind.replace("_build", "ancho_spread_json"), vec![of]);
            if name.starts_with("jsonb") { function("ancho_jsonb", vec![built]) } else { built }
        }
        ("format", [template]) => {
            function("ancho_spread_format", vec![template.clone(), function("ancho_pg_text_elements", vec![of])])
        }
        ("concat", []) => function("array_to_string", vec![of, string("")]),
        ("concat_ws", [separator]) => function("array_to_string", vec![of, separator.clone()]),
        _ => return unsupported(format!("VARIADIC in a call of {name}, unless the array is written out,")),
    })
}
