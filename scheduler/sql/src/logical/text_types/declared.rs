//! Traces `JSONB`, `CHAR(n)` and `VARCHAR(n)` through a plan in PostgreSQL's dialect.
use std::mem::take;

use ancho_core::{
    dialect::Declared,
    expressions::{compares, try_changed},
    postgres::Base,
    text_types::TextType,
    tree::PlanTree,
};
use ancho_semantics::{exact::named_cast, functions::json};
use arrow::datatypes::Field;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult},
    error::Result,
    logical_expr::{Expr, LogicalPlan, Operator, SortExpr, expr::ScalarFunction},
};

use super::{Scope, Traced, has_text_types, json_lists, traced_columns};

impl Traced for Declared {
    const SKIPS_NULL: bool = true;

    fn of_field(field: &Field) -> Option<Self> {
        Self::of(field)
    }

    fn of_call(call: &ScalarFunction, scope: &Scope<Self>) -> Option<Self> {
        match call.name() {
            name if json::PARTS.contains(&name) => scope.type_of(call.args.first()?).filter(|own| *own == Self::Jsonb),
            name if json::returns_jsonb(name) => Some(Self::Jsonb),
            named_cast::NAME => of_cast(call).or_else(|| scope.type_of(call.args.first()?)),
            _ => None,
        }
    }

    fn is_listed_by(self, function: &str) -> bool {
        self == Self::Jsonb && function == json::JSONB_ARRAY_CAST
    }

    fn admits(self, literal: &str) -> bool {
        self.length().is_none() && self.parse(literal).is_ok_and(|stored| stored == literal)
    }

    fn is_kept_by(self, function: &str) -> bool {
        !matches!((self, function), (Self::VarChar(_), "max" | "min"))
    }
}

/// For each column of a plan, which of these types it has.
#[must_use]
pub fn of_columns(plan: &LogicalPlan) -> Vec<Option<Declared>> {
    traced_columns(plan)
}

/// The type of the elements in a column of lists, if they were collected from values of a traced type.
pub(crate) fn of_elements(plan: &LogicalPlan, at: usize) -> Option<Base> {
    let has = |own: TextType, base: Base| json_lists::is_column(plan, at, own).then_some(base);
    let jsonb = json_lists::is_column(plan, at, Declared::Jsonb).then_some(Base::Jsonb);
    jsonb.or_else(|| has(TextType::Json, Base::Json)).or_else(|| has(TextType::Uuid, Base::Uuid))
}

/// The name by which a [`named_cast`] gives its value a string type.
pub(crate) fn cast_label(to: Declared) -> String {
    format!("{}:{}", if matches!(to, Declared::Char(_)) { "char" } else { "varchar" }, to.length().unwrap_or(0))
}

/// The inverse of [`cast_label`].
pub(crate) fn of_cast(call: &ScalarFunction) -> Option<Declared> {
    let label = call.args.last().filter(|_| call.name() == named_cast::NAME)?.as_literal()?.try_as_str()??;
    let (name, length) = label.split_once(':')?;
    let length = length.parse::<u32>().ok().filter(|length| (1..=Declared::MAX_LENGTH).contains(length));
    if name == "char" { length.map(Declared::Char) } else { Some(Declared::VarChar(length)) }
}

/// Sorts `JSONB` by value, and adapts the operators whose operands the binder could not tell to be `JSONB`.
pub(crate) fn resolve_jsonb(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !has_text_types(&plan)? {
        return Ok(plan);
    }
    plan.transform_plans_up(|mut node| {
        let scope = Scope::<Declared>::of(&node);
        let mut is_sorted = false;
        if let LogicalPlan::Sort(sort) = &mut node {
            is_sorted = sort_by_value(&mut sort.expr, &scope)?;
        }
        let adapted = try_changed(node, |mut expr| {
            let is_changed = adapt(&mut expr, &scope)?;
            Ok(Transformed::new_transformed(expr, is_changed))
        })?;
        Ok(Transformed::new_transformed(adapted.data, adapted.transformed || is_sorted))
    })
    .data()
}

fn sort_by_value(keys: &mut [SortExpr], scope: &Scope<Declared>) -> Result<bool> {
    let keys = keys.iter_mut().map(|key| &mut key.expr).filter(|key| scope.type_of(key) == Some(Declared::Jsonb));
    wrap(json::ORDER, keys.collect())
}

/// Returns whether there was a value.
fn wrap(function: &str, mut values: Vec<&mut Expr>) -> Result<bool> {
    for value in &mut values {
        **value = json::call(function, vec![take(&mut **value)])?;
    }
    Ok(!values.is_empty())
}

fn adapt(expr: &mut Expr, scope: &Scope<Declared>) -> Result<bool> {
    let is_jsonb = |value: &Expr| scope.type_of(value) == Some(Declared::Jsonb);
    let is_untyped = |value: &Expr| matches!(value, Expr::Literal(..) | Expr::Placeholder(_));
    let are_jsonb =
        |a: &Expr, b: &Expr| (is_jsonb(a) && (is_jsonb(b) || is_untyped(b))) || (is_untyped(a) && is_jsonb(b));
    match expr {
        Expr::BinaryExpr(pair) if pair.op == Operator::StringConcat && are_jsonb(&pair.left, &pair.right) => {
            *expr = json::concatenated(take(pair.left.as_mut()), take(pair.right.as_mut()));
            wrap(json::CANONICAL, vec![expr])
        }
        Expr::BinaryExpr(pair) if compares(pair.op) && are_jsonb(&pair.left, &pair.right) => {
            wrap(json::ORDER, vec![pair.left.as_mut(), pair.right.as_mut()])
        }
        Expr::Between(range) if is_jsonb(&range.expr) => {
            wrap(json::ORDER, vec![range.expr.as_mut(), range.low.as_mut(), range.high.as_mut()])
        }
        Expr::InList(list) if is_jsonb(&list.expr) => {
            wrap(json::ORDER, list.list.iter_mut().chain([list.expr.as_mut()]).collect())
        }
        Expr::ScalarFunction(call)
            if matches!(call.name(), "coalesce" | "nullif") && call.args.iter().any(is_jsonb) =>
        {
            wrap(json::CANONICAL, call.args.iter_mut().filter(|value| is_untyped(value)).collect())
        }
        Expr::Case(case) => {
            let thens = case.when_then_expr.iter_mut().map(|(_, then)| then.as_mut());
            let mut results: Vec<&mut Expr> = thens.chain(case.else_expr.as_deref_mut()).collect();
            let has_jsonb = results.iter().any(|value| is_jsonb(value));
            results.retain(|value| has_jsonb && is_untyped(value));
            wrap(json::CANONICAL, results)
        }
        Expr::AggregateFunction(call) if !call.params.distinct => sort_by_value(&mut call.params.order_by, scope),
        Expr::WindowFunction(call) => sort_by_value(&mut call.params.order_by, scope),
        _ => Ok(false),
    }
}
