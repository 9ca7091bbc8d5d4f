//! Functions that take a lambda, such as `transform(list, x -> x + 1)`.
//!
//! The parser reads `->` as the operator of JSON, so a lambda is told by where it stands.
use std::sync::Arc;

use ancho_core::{
    dialect::folded,
    error::{Condition, Error},
};
use ancho_semantics::functions::json;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::{
    functions::core::expr_fn::get_field,
    logical_expr::{
        Expr, ExprSchemable,
        expr::{HigherOrderFunction, Lambda, LambdaVariable},
        sqlparser::ast::{self, BinaryOperator},
    },
};

use super::{
    Binder,
    calls::arguments_of,
    error::{Result, invalid, unsupported},
    expr::{has, is_aggregate, is_unnest, is_window, unnested},
    scope::Scope,
};
use crate::syntax::{contains, function_name, is_subquery, plain};

/// The functions whose argument is a lambda, or is evaluated like one.
#[rustfmt::skip]
const WITH_LAMBDA: &[&str] = &[
    "any_match", "array_any_match", "array_filter", "array_first", "array_transform", "filter", "list_any_match",
    "list_filter", "list_first", "list_transform", "transform", "transform_values", "try",
];
const TRANSFORM: &str = "array_transform";
const TRANSFORM_VALUES: &str = "transform_values";

/// Takes the parameters off the front of a lambda. Its body's weaker operators stand above the arrow.
fn take_parameters(lambda: &mut ast::Expr) -> Option<Vec<String>> {
    use ast::Expr as Sql;
    if let Sql::BinaryOp { left, op: BinaryOperator::Arrow, right } = lambda
        && let Some(names) = names_of(unnested(left))
    {
        *lambda = right.as_ref().clone();
        return Some(names);
    }
    match lambda {
        Sql::BinaryOp { left: first, .. }
        | Sql::AnyOp { left: first, .. }
        | Sql::AllOp { left: first, .. }
        | Sql::Between { expr: first, .. }
        | Sql::InList { expr: first, .. }
        | Sql::Like { expr: first, .. }
        | Sql::ILike { expr: first, .. }
        | Sql::SimilarTo { expr: first, .. }
        | Sql::IsDistinctFrom(first, _)
        | Sql::IsNotDistinctFrom(first, _)
        | Sql::IsNull(first)
        | Sql::IsNotNull(first)
        | Sql::IsTrue(first)
        | Sql::IsNotTrue(first)
        | Sql::IsFalse(first)
        | Sql::IsNotFalse(first)
        | Sql::IsUnknown(first)
        | Sql::IsNotUnknown(first) => take_parameters(first),
        _ => None,
    }
}

fn names_of(parameters: &ast::Expr) -> Option<Vec<String>> {
    let name = |one: &ast::Expr| if let ast::Expr::Identifier(name) = one { Some(folded(name)) } else { None };
    match parameters {
        ast::Expr::Tuple(several) => several.iter().map(name).collect(),
        one => Some(vec![name(one)?]),
    }
}

/// The lambda among the arguments of a call, and the names of its parameters.
#[must_use]
pub fn lambda_of(call: &ast::Function) -> Option<(&ast::Expr, Vec<String>)> {
    let [_, lambda] = arguments_of(call) else { return None };
    let name = function_name(call)?;
    let lambda = plain(lambda).filter(|_| WITH_LAMBDA.contains(&name.as_str()))?;
    Some((lambda, take_parameters(&mut lambda.clone())?))
}

impl Binder<'_> {
    /// `None` if no function of this name takes a lambda.
    pub(super) fn with_lambda(&mut self, name: &str, call: &ast::Function, scope: &Scope<'_>) -> Result<Option<Expr>> {
        let own = match name {
            "transform" | TRANSFORM_VALUES => TRANSFORM,
            "filter" => "array_filter",
            other => other,
        };
        let Some(function) = self.session.higher_order_functions().get(own) else { return Ok(None) };
        let is_map = name == TRANSFORM_VALUES;
        let takes = if is_map {
            "a map and a lambda such as (k, v) -> v + 1"
        } else {
            "a list and a lambda such as x -> x + 1"
        };
        let wrong = || invalid(Condition::UnknownFunction, format!("{name} takes {takes}"));
        let arguments = Vec::from_iter(arguments_of(call).iter().map(plain));
        let [Some(whole), Some(lambda)] = arguments[..] else { return wrong() };
        let mut body = lambda.clone();
        let names = take_parameters(&mut body).filter(|names| names.len() == 1 + usize::from(is_map));
        let whole = self.expr(whole, scope)?;
        let (Some(names), own) = (names, whole.get_type(scope.schema)?) else { return wrong() };
        let list = match own {
            DataType::Map(..) if is_map => self.function("map_entries")?.call(vec![self.copy(&whole)?]),
            DataType::List(_) | DataType::LargeList(_) | DataType::FixedSizeList(..) if !is_map => whole.clone(),
            _ => return wrong(),
        };
        let (DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _)) =
            list.get_type(scope.schema)?
        else {
            return wrong();
        };
        let lambda = self.lambda(&item, |binder, element| binder.body_of(&body, names, element, scope))?;
        let result = Expr::HigherOrderFunction(HigherOrderFunction::new(Arc::clone(function), vec![list, lambda]));
        self.naming.is_as_written = true;
        if !is_map {
            return Ok(Some(result));
        }
        if whole.is_volatile() {
            return unsupported("transform_values of a volatile map");
        }
        Ok(Some(self.function("map")?.call(vec![self.function("map_keys")?.call(vec![whole]), result])))
    }

    fn body_of(&mut self, body: &ast::Expr, names: Vec<String>, element: Expr, scope: &Scope<'_>) -> Result<Expr> {
        let values = match names.len() {
            1 => vec![element],
            _ => vec![get_field(element.clone(), "key"), get_field(element, "value")],
        };
        let locals = Vec::from_iter(scope.locals.iter().cloned().chain(names.into_iter().zip(values)));
        if contains(body, is_subquery) {
            return unsupported("a subquery in a lambda");
        }
        let bound = self.expr(body, &Scope { locals: &locals, ..*scope })?;
        let reads_element = |part: &Expr| has(part, |inner| matches!(inner, Expr::LambdaVariable(_)));
        match has(&bound, |part| is_unnest(part) || ((is_aggregate(part) || is_window(part)) && reads_element(part))) {
            true => unsupported("unnest in a lambda, or an aggregate or window function of its parameter,"),
            false => Ok(bound),
        }
    }

    /// A lambda over the elements of a list. Its parameter has a name that no column has.
    fn lambda(&mut self, element: &FieldRef, body: impl FnOnce(&mut Self, Expr) -> Result<Expr>) -> Result<Expr> {
        // Equal calls must be equal expressions, to be found in `GROUP BY`.
        self.lambdas_deep += 1;
        let name = format!("__ancho_element_{}", self.lambdas_deep);
        let field = Arc::new(element.as_ref().clone().with_name(&name));
        let body = body(self, Expr::LambdaVariable(LambdaVariable::new(name.clone(), Some(field))));
        self.lambdas_deep -= 1;
        Ok(Expr::Lambda(Lambda { params: vec![name], body: Box::new(body?) }))
    }

    /// The list of what a JSON function gives for each string in a list of `Utf8View`.
    pub(super) fn each_text(&self, list: Expr, name: &str) -> datafusion::error::Result<Expr> {
        const PARAMETER: &str = "__ancho_text";
        let function = self.session.higher_order_functions().get(TRANSFORM);
        let function = function.ok_or_else(|| Error::internal(format!("the session lacks {TRANSFORM}")))?;
        let field = Arc::new(Field::new(PARAMETER, DataType::Utf8View, true));
        let text = Expr::LambdaVariable(LambdaVariable::new(PARAMETER.to_owned(), Some(field)));
        let body = Box::new(json::call(name, vec![text])?);
        let lambda = Expr::Lambda(Lambda { params: vec![PARAMETER.to_owned()], body });
        Ok(Expr::HigherOrderFunction(HigherOrderFunction::new(Arc::clone(function), vec![list, lambda])))
    }

    /// The list of one field of each struct in a list.
    pub(super) fn field_of_each(&mut self, list: Expr, field: &str, scope: &Scope<'_>) -> Result<Expr> {
        let (DataType::List(item), Some(function)) =
            (list.get_type(scope.schema)?, self.session.higher_order_functions().get(TRANSFORM))
        else {
            return unsupported("this list of structs");
        };
        let lambda = self.lambda(&item, |_, element| Ok(get_field(element, field)))?;
        Ok(Expr::HigherOrderFunction(HigherOrderFunction::new(Arc::clone(function), vec![list, lambda])))
    }
}
