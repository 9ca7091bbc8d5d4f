//! The SQL types that Arrow's do not tell apart, and what they mean to comparisons, choices and JSON constructors.
use std::{mem::take, sync::Arc};

use ancho_core::{
    dialect::Declared,
    error::Error,
    expressions::compares,
    postgres::Base,
    text_types::{MarkedType, TextType},
    tree::Tree,
};
use ancho_semantics::{
    exact::named_cast,
    functions::{attempt, enums, json, ordered::is_ordered, uuids},
};
use arrow::datatypes::{DataType, Field};
use datafusion::{
    common::tree_node::Transformed,
    error::Result,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Operator, SortExpr, Subquery, cast, lit},
};

use super::{Binder, lists::ELEMENT, scope::Scope, uuid_lists::read_uuid};
use crate::{
    dialect::numbers::{self, text_of},
    logical::text_types::{self, CHOOSERS, declared},
};

/// Functions that return one of their arguments.
const CHOICES: [&str; 5] = ["coalesce", "greatest", "least", "nullif", "nvl"];

/// The types that the elements of a list keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Element {
    Json,
    Jsonb,
    Uuid,
    /// In SQL that 0.3.0 stored, these elements of `ARRAY[…]` and `array_agg` are strings outside of their list.
    FormerJson,
    FormerJsonb,
}

/// The type of a value in SQL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SqlType {
    /// Its Arrow type says all.
    Arrow,
    /// A string literal, `NULL` or a parameter, which takes the type of the values that it meets.
    Untyped,
    Json,
    Jsonb,
    Uuid,
    List(Element),
    Char(Option<u32>),
    VarChar(Option<u32>),
    /// With the ID of the type.
    Enum(u32),
    EnumList(u32),
}

impl SqlType {
    /// A list that the statement makes of UUIDs.
    pub(super) const UUIDS: Self = Self::List(Element::Uuid);

    fn of(declared: Option<Declared>, text: Option<TextType>) -> Self {
        match (declared, text) {
            (Some(Declared::Jsonb), _) => Self::Jsonb,
            (Some(Declared::Char(length)), _) => Self::Char(length),
            (Some(Declared::VarChar(length)), _) => Self::VarChar(length),
            (None, Some(TextType::Json)) => Self::Json,
            (None, Some(TextType::Uuid)) => Self::Uuid,
            (None, None) => Self::Arrow,
        }
    }

    fn of_enum((id, is_list): (u32, bool)) -> Self {
        if is_list { Self::EnumList(id) } else { Self::Enum(id) }
    }

    pub(super) fn of_field(field: &Field) -> Self {
        match MarkedType::of(field) {
            Some(MarkedType::Enum(id)) => Self::Enum(id),
            Some(MarkedType::EnumList(id)) => Self::EnumList(id),
            Some(MarkedType::JsonList) => Self::List(Element::Json),
            Some(MarkedType::JsonbList) => Self::List(Element::Jsonb),
            _ => Self::of(Declared::of(field), TextType::of(field)),
        }
    }

    /// The types of the columns of a view, which comes as a plan.
    pub(super) fn of_view(plan: &LogicalPlan) -> Vec<Self> {
        let types = declared::of_columns(plan).into_iter().zip(text_types::of_columns(plan));
        let list = |at: usize| {
            let base =
                is_list_of_texts(plan.schema().field(at).data_type()).then(|| declared::of_elements(plan, at))??;
            let of = match base {
                Base::Json => Element::Json,
                Base::Jsonb => Element::Jsonb,
                _ => return None,
            };
            Some(Self::List(of))
        };
        let enums = text_types::enums::of_columns(plan);
        let special = |at: usize| enums.get(at).copied().flatten().map(Self::of_enum).or_else(|| list(at));
        types.enumerate().map(|(at, (own, text))| special(at).unwrap_or_else(|| Self::of(own, text))).collect()
    }

    /// The type of what a subscript or `unnest` takes from a value of this type.
    pub(super) fn element(self) -> Self {
        if let Self::EnumList(id) = self {
            return Self::Enum(id);
        }
        let Self::List(of) = self else { return Self::Arrow };
        match of {
            Element::Json => Self::Json,
            Element::Jsonb => Self::Jsonb,
            Element::Uuid => Self::Uuid,
            Element::FormerJson | Element::FormerJsonb => Self::Arrow,
        }
    }

    /// Whether it is an enum type, or a list of one.
    pub(super) fn is_of_enum(self) -> bool {
        matches!(self, Self::Enum(_) | Self::EnumList(_))
    }

    fn is_json_list(self) -> bool {
        matches!(self, Self::List(of) if of != Element::Uuid)
    }

    pub(super) fn is_jsonb_list(self) -> bool {
        matches!(self, Self::List(Element::Jsonb | Element::FormerJsonb))
    }

    pub(super) fn mark(self, field: &Field) -> Field {
        let field = field.clone();
        match self {
            _ if !field.data_type().is_string() => field,
            Self::Arrow | Self::Untyped | Self::List(_) | Self::EnumList(_) => field,
            Self::Enum(id) => MarkedType::Enum(id).mark(field),
            Self::Json => TextType::Json.mark(field),
            Self::Jsonb => Declared::Jsonb.mark(TextType::Json.mark(field)),
            Self::Uuid => TextType::Uuid.mark(field),
            Self::Char(length) => Declared::Char(length).mark(field),
            Self::VarChar(length) => Declared::VarChar(length).mark(field),
        }
    }

    pub(super) fn is_json(self) -> bool {
        matches!(self, Self::Json | Self::Jsonb)
    }

    /// The type of a choice between values of two types.
    pub(super) fn common(self, other: Self) -> Self {
        match (self, other) {
            (Self::Untyped, known) | (known, Self::Untyped) => known,
            _ if self == other => self,
            _ if self.is_json_list() && other.is_json_list() => Self::List(Element::Json),
            _ if self.is_json() && other.is_json() => Self::Json,
            _ => Self::Arrow,
        }
    }

    /// The stored form of a literal, if it is a value of this type.
    pub(super) fn stored(self, text: &str) -> Option<String> {
        let stored = match self {
            Self::Json => TextType::Json.parse(text),
            Self::Uuid => TextType::Uuid.parse(text),
            Self::Jsonb => Declared::Jsonb.parse(text),
            Self::Char(_) => Ok(text.trim_end_matches(' ').into()),
            Self::VarChar(None) | Self::Enum(_) => Ok(text.into()),
            _ => return None,
        };
        stored.ok().map(String::from)
    }
}

impl Binder<'_> {
    /// The SQL type of a bound expression.
    pub(super) fn type_of(&self, expr: &Expr, scope: &Scope<'_>) -> SqlType {
        let first = |values: &[Expr]| values.first().map_or(SqlType::Arrow, |value| self.type_of(value, scope));
        let list_of = |values: &[Expr]| match self.common_type(values.iter().collect(), scope) {
            SqlType::Json if self.dialect.is_former() => SqlType::List(Element::FormerJson),
            SqlType::Jsonb if self.dialect.is_former() => SqlType::List(Element::FormerJsonb),
            SqlType::Json => SqlType::List(Element::Json),
            SqlType::Jsonb => SqlType::List(Element::Jsonb),
            SqlType::Uuid => SqlType::UUIDS,
            SqlType::Enum(id) => SqlType::EnumList(id),
            _ => SqlType::Arrow,
        };
        let chosen = |name: &str, values: &[Expr]| match first(values) {
            _ if name.ends_with("array_agg") => list_of(values),
            SqlType::VarChar(_) if matches!(name, "max" | "min") => SqlType::Arrow,
            own if own != SqlType::Untyped && (CHOOSERS.contains(&name) || is_ordered(name)) => own,
            _ => SqlType::Arrow,
        };
        match expr {
            Expr::Placeholder(_) => SqlType::Untyped,
            Expr::Literal(value, _) if value.is_null() || text_of(expr).is_some() => SqlType::Untyped,
            _ if !self.has_text_types => SqlType::Arrow,
            Expr::Column(column) => {
                scope.columns.iter().find(|own| own.column == *column).map_or(SqlType::Arrow, |own| own.sql_type)
            }
            Expr::OuterReferenceColumn(field, column) => {
                let mut columns = scope.levels().skip(1).flat_map(|level| level.columns);
                columns.find(|own| own.column == *column).map_or_else(|| SqlType::of_field(field), |own| own.sql_type)
            }
            Expr::Alias(alias) => self.type_of(&alias.expr, scope),
            Expr::Unnest(rows) => self.type_of(&rows.expr, scope).element(),
            Expr::ScalarSubquery(rows) => self.type_of_rows(rows),
            Expr::HigherOrderFunction(call) => {
                attempt::value_of(call).map_or(SqlType::Arrow, |own| self.type_of(own, scope))
            }
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|(_, then)| then.as_ref());
                self.common_type(results.chain(case.else_expr.as_deref()).collect(), scope)
            }
            Expr::BinaryExpr(pair) if pair.op == Operator::StringConcat => {
                let is_merged = self.are_json(&pair.left, &pair.right, scope);
                if is_merged { SqlType::Json } else { SqlType::Arrow }
            }
            Expr::AggregateFunction(call) => chosen(call.func.name(), &call.params.args),
            // The third argument of `lag` and `lead` is another result.
            Expr::WindowFunction(call) if call.params.args.len() < 3 => chosen(call.fun.name(), &call.params.args),
            Expr::ScalarFunction(call) => match call.name() {
                _ if enums::returned(call).is_some() => enums::returned(call).map_or(SqlType::Arrow, SqlType::of_enum),
                name if CHOICES.contains(&name) => self.common_type(call.args.iter().collect(), scope),
                name if json::PARTS.contains(&name) && first(&call.args) == SqlType::Jsonb => SqlType::Jsonb,
                json::ARRAY_CAST => SqlType::List(Element::Json),
                json::JSONB_ARRAY_CAST => SqlType::List(Element::Jsonb),
                uuids::ARRAY_CAST => SqlType::UUIDS,
                ELEMENT => first(&call.args).element(),
                "array_max" | "array_min" => match first(&call.args) {
                    own @ SqlType::EnumList(_) => own.element(),
                    _ => SqlType::Arrow,
                },
                name if json::returns_jsonb(name) => SqlType::Jsonb,
                name if json::returns_json(name) => SqlType::Json,
                name if uuids::returns_uuid(name) => SqlType::Uuid,
                named_cast::NAME => SqlType::of(declared::of_cast(call), None),
                "make_array" => list_of(&call.args),
                // Such as `array_slice`.
                _ => match first(&call.args) {
                    own if own.is_json_list() && is_list_of_texts(&numbers::type_of(expr, scope.schema)) => own,
                    own if self.returns_uuids(call, own, scope) => SqlType::UUIDS,
                    own => self.enum_list_of(call, own, scope).unwrap_or(SqlType::Arrow),
                },
            },
            _ => SqlType::Arrow,
        }
    }

    pub(super) fn type_of_rows(&self, rows: &Subquery) -> SqlType {
        let known = self.subquery_types.iter().find(|(plan, _)| Arc::ptr_eq(plan, &rows.subquery));
        known.map_or(SqlType::Arrow, |(_, own)| *own)
    }

    /// The type of a choice among values: all have it, or are literals in its stored form.
    pub(super) fn common_type(&self, values: Vec<&Expr>, scope: &Scope<'_>) -> SqlType {
        let types = Vec::from_iter(values.iter().map(|value| self.type_of(value, scope)));
        // The others are literals that have become lists of strings.
        if let Some(list) = types.iter().find(|own| matches!(own, SqlType::EnumList(_))) {
            return *list;
        }
        let common = types.iter().copied().fold(SqlType::Untyped, SqlType::common);
        let fits = |value: &&Expr| match (text_of(value), common) {
            (Some(_), SqlType::Char(_)) => false,
            (Some(text), _) => common.stored(text).as_deref() == Some(text),
            (None, _) => !matches!(value, Expr::Placeholder(_)),
        };
        match common {
            _ if common.is_json_list() => common,
            _ if types.first().is_some_and(|first| first.is_json_list()) => types[0],
            SqlType::Arrow | SqlType::Untyped => SqlType::Arrow,
            _ if values.iter().all(fits) => common,
            _ => SqlType::Arrow,
        }
    }

    /// Whether one operand is JSON, and the other is too, or is a parameter or a literal object or array.
    pub(super) fn are_json(&self, left: &Expr, right: &Expr, scope: &Scope<'_>) -> bool {
        let is_document = |text: &str| text.trim_start().starts_with(['{', '[']) && TextType::Json.parse(text).is_ok();
        let may_be = |value: &Expr| matches!(value, Expr::Placeholder(_)) || text_of(value).is_some_and(is_document);
        match self.type_of(right, scope).is_json() {
            true => may_be(left) || self.type_of(left, scope).is_json(),
            false => may_be(right) && self.type_of(left, scope).is_json(),
        }
    }

    /// Applies what these types mean. It comes after naming, since no name shows it.
    pub(super) fn with_text_types(&self, expr: Expr, scope: &Scope<'_>) -> Result<Expr> {
        let rewritten = expr.transform_up(|mut part| {
            if self.is_postgresql() {
                self.adapt_jsonb(&mut part, scope)?;
                self.adapt_jsonb_lists(&mut part, scope)?;
                self.adapt_padding(&mut part, scope)?;
            }
            self.adapt_enums(&mut part, scope)?;
            self.adapt_uuid_lists(&mut part, scope);
            self.adapt_texts(&mut part, scope)?;
            self.adapt_element(&mut part, scope)?;
            Ok(Transformed::yes(part))
        });
        Ok(rewritten?.data)
    }

    fn adapt_jsonb(&self, expr: &mut Expr, scope: &Scope<'_>) -> Result<()> {
        let is_jsonb = |value: &Expr| self.type_of(value, scope) == SqlType::Jsonb;
        let is_untyped = |value: &Expr| matches!(value, Expr::Literal(..) | Expr::Placeholder(_));
        let are_jsonb =
            |a: &Expr, b: &Expr| (is_jsonb(b) && (is_untyped(a) || is_jsonb(a))) || (is_untyped(b) && is_jsonb(a));
        let by_value = |keys: &mut [SortExpr]| {
            keys.iter_mut().try_for_each(|key| self.by_value(self.type_of(&key.expr, scope), &mut key.expr))
        };
        let canonical = |mut values: Vec<&mut Expr>| {
            let has_jsonb = values.iter().any(|value| is_jsonb(value));
            values.retain(|value| has_jsonb && is_untyped(value));
            wrap(json::CANONICAL, values)
        };
        match expr {
            Expr::BinaryExpr(pair) if pair.op == Operator::StringConcat && are_jsonb(&pair.left, &pair.right) => {
                *expr = json::concatenated(take(&mut pair.left), take(&mut pair.right));
                wrap(json::CANONICAL, vec![expr])
            }
            Expr::BinaryExpr(pair) if compares(pair.op) && are_jsonb(&pair.left, &pair.right) => {
                wrap(json::ORDER, vec![&mut pair.left, &mut pair.right])
            }
            Expr::Between(range) if is_jsonb(&range.expr) => {
                wrap(json::ORDER, vec![&mut range.expr, &mut range.low, &mut range.high])
            }
            Expr::InList(list) if is_jsonb(&list.expr) => {
                wrap(json::ORDER, list.list.iter_mut().chain([list.expr.as_mut()]).collect())
            }
            Expr::ScalarFunction(call) if matches!(call.name(), "coalesce" | "nullif") => {
                canonical(call.args.iter_mut().collect())
            }
            Expr::Case(case) => {
                let results = case.when_then_expr.iter_mut().map(|(_, then)| then.as_mut());
                canonical(results.chain(case.else_expr.as_deref_mut()).collect())
            }
            Expr::AggregateFunction(call) if !call.params.distinct => by_value(&mut call.params.order_by),
            Expr::AggregateFunction(call) if call.func.name() == "count" => {
                wrap(json::ORDER, call.params.args.iter_mut().filter(|value| is_jsonb(value)).collect())
            }
            Expr::WindowFunction(call) => {
                call.params.partition_by.iter_mut().try_for_each(|key| self.by_value(self.type_of(key, scope), key))?;
                by_value(&mut call.params.order_by)
            }
            _ => Ok(()),
        }
    }

    /// Replaces a `JSONB`, or a list of them, by what compares as it does in PostgreSQL. Other values stay.
    pub(super) fn by_value(&self, own: SqlType, value: &mut Expr) -> Result<()> {
        if own == SqlType::Jsonb {
            return wrap(json::ORDER, vec![value]);
        }
        if own.is_jsonb_list() { self.by_elements(value) } else { Ok(()) }
    }

    fn by_elements(&self, list: &mut Expr) -> Result<()> {
        let texts = cast(take(list), DataType::new_list(DataType::Utf8View, true));
        *list = self.each_text(texts, json::ORDER)?;
        Ok(())
    }

    /// Compares lists of `JSONB`, and a value with their elements, by value.
    fn adapt_jsonb_lists(&self, expr: &mut Expr, scope: &Scope<'_>) -> Result<()> {
        let is_list = |value: &Expr| self.type_of(value, scope).is_jsonb_list();
        let lists = |all: Vec<&mut Expr>| match all.iter().any(|value| is_list(value)) {
            true => all.into_iter().try_for_each(|list| self.by_elements(list)),
            false => Ok(()),
        };
        let among = |value: &mut Expr, list: &mut Expr| match is_list(list) {
            true => self.by_elements(list).and_then(|()| wrap(json::ORDER, vec![value])),
            false => Ok(()),
        };
        match expr {
            Expr::BinaryExpr(pair) if compares(pair.op) => {
                let is_order = matches!(pair.op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq);
                match (pair.left.as_mut(), pair.right.as_mut()) {
                    // The dialect has cast both lists to their common type.
                    (Expr::Cast(left), Expr::Cast(right)) if is_order && is_list_of_texts(left.field.data_type()) => {
                        lists(vec![left.expr.as_mut(), right.expr.as_mut()])
                    }
                    (Expr::ScalarFunction(call), value) | (value, Expr::ScalarFunction(call))
                        if matches!(call.name(), "array_min" | "array_max") && call.args.len() == 1 =>
                    {
                        among(value, &mut call.args[0])
                    }
                    (left, right) => lists(vec![left, right]),
                }
            }
            Expr::Between(range) => lists(vec![range.expr.as_mut(), range.low.as_mut(), range.high.as_mut()]),
            Expr::InList(list) => lists(list.list.iter_mut().chain([list.expr.as_mut()]).collect()),
            Expr::Case(case) => match case.expr.as_deref_mut() {
                Some(operand) => {
                    lists(case.when_then_expr.iter_mut().map(|(when, _)| when.as_mut()).chain([operand]).collect())
                }
                None => Ok(()),
            },
            Expr::ScalarFunction(call) => match (call.func.name(), call.args.as_mut_slice()) {
                ("array_has" | "array_position" | "array_positions", [list, value, ..]) => among(value, list),
                ("array_has_all" | "array_has_any", all) => lists(all.iter_mut().collect()),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }

    /// Casts an element of a `JSON[]`, so that the plan shows its type.
    fn adapt_element(&self, expr: &mut Expr, scope: &Scope<'_>) -> Result<()> {
        let is_element = match expr {
            // A copy of a finished expression has its cast already.
            Expr::ScalarFunction(outer) if [json::CAST, json::CANONICAL].contains(&outer.name()) => {
                if matches!(outer.args.as_slice(), [Expr::ScalarFunction(inner)] if inner.name() == outer.name()) {
                    *expr = outer.args.swap_remove(0);
                }
                false
            }
            Expr::ScalarFunction(call) => call.name() == ELEMENT,
            Expr::Unnest(_) => true,
            _ => false,
        };
        match is_element.then(|| self.type_of(expr, scope)) {
            Some(SqlType::Json) => wrap(json::CAST, vec![expr]),
            Some(SqlType::Jsonb) => wrap(json::CANONICAL, vec![expr]),
            _ => Ok(()),
        }
    }

    fn adapt_texts(&self, expr: &mut Expr, scope: &Scope<'_>) -> Result<()> {
        match expr {
            Expr::BinaryExpr(pair)
                if pair.op == Operator::StringConcat && self.are_json(&pair.left, &pair.right, scope) =>
            {
                *expr = json::concatenated(take(&mut pair.left), take(&mut pair.right));
            }
            Expr::BinaryExpr(pair) if compares(pair.op) => match (pair.left.as_mut(), pair.right.as_mut()) {
                // `ANY` and `ALL` compare with the least or greatest element.
                (Expr::ScalarFunction(call), value) | (value, Expr::ScalarFunction(call))
                    if matches!(call.name(), "array_min" | "array_max") && call.args.len() == 1 =>
                {
                    self.compare_with_elements(value, &mut call.args[0], scope)?;
                }
                (left, right) => self.compare(vec![left, right], scope),
            },
            Expr::Between(range) => self.compare(vec![&mut range.expr, &mut range.low, &mut range.high], scope),
            Expr::InList(list) => self.compare(list.list.iter_mut().chain([list.expr.as_mut()]).collect(), scope),
            Expr::InSubquery(test) => self.compare_with_rows(&mut test.expr, &mut test.subquery, scope)?,
            Expr::SetComparison(test) => self.compare_with_rows(&mut test.expr, &mut test.subquery, scope)?,
            Expr::Case(case) => {
                if let Some(operand) = case.expr.as_deref_mut() {
                    let whens = case.when_then_expr.iter_mut().map(|(when, _)| when.as_mut());
                    self.compare(whens.chain([operand]).collect(), scope);
                }
                let results = case.when_then_expr.iter_mut().map(|(_, then)| then.as_mut());
                self.read_literals(results.chain(case.else_expr.as_deref_mut()).collect(), scope);
            }
            Expr::WindowFunction(call) if matches!(call.fun.name(), "lag" | "lead") => {
                if let [value, _, default] = call.params.args.as_mut_slice() {
                    self.read_literals(vec![value, default], scope);
                }
            }
            Expr::ScalarFunction(call) => match (call.func.name(), call.args.as_mut_slice()) {
                ("nullif", values) => self.compare(values.iter_mut().collect(), scope),
                (name, values) if CHOICES.contains(&name) => self.read_literals(values.iter_mut().collect(), scope),
                ("make_array", values) => self.read_literals(values.iter_mut().collect(), scope),
                ("array_has", [array, value]) => self.compare_with_elements(value, array, scope)?,
                (name, values) if json::is_constructor(name) => {
                    for value in values {
                        let own = self.type_of(value, scope);
                        let is_embedded = own.element().is_json() || json::JSONB_CONSTRUCTORS.contains(&name);
                        if own.is_json() || (own.is_json_list() && is_embedded) {
                            *value = json::embedded(take(value));
                        }
                    }
                }
                _ => {}
            },
            _ => {}
        }
        Ok(())
    }

    /// Gives the literals among values of the type `UUID` or `CHAR(n)` its stored form.
    pub(super) fn read_literals(&self, values: Vec<&mut Expr>, scope: &Scope<'_>) {
        let common = values.iter().map(|value| self.type_of(value, scope)).fold(SqlType::Untyped, SqlType::common);
        if self.reads_literals(common) {
            for value in values {
                if let Some(stored) = text_of(value).and_then(|text| common.stored(text)) {
                    *value = lit(stored);
                }
            }
        }
    }

    pub(super) fn reads_literals(&self, beside: SqlType) -> bool {
        beside == SqlType::Uuid || (self.is_postgresql() && matches!(beside, SqlType::Char(_) | SqlType::Jsonb))
    }

    fn compare(&self, operands: Vec<&mut Expr>, scope: &Scope<'_>) {
        if operands.iter().all(|operand| self.type_of(operand, scope) != SqlType::Uuid) {
            return self.read_literals(operands, scope);
        }
        operands.into_iter().filter(|operand| self.is_other_string(operand, scope)).for_each(to_uuid);
    }

    fn is_other_string(&self, value: &Expr, scope: &Scope<'_>) -> bool {
        self.type_of(value, scope) != SqlType::Uuid && numbers::type_of(value, scope.schema).is_string()
    }

    fn compare_with_elements(&self, value: &mut Expr, array: &mut Expr, scope: &Scope<'_>) -> Result<()> {
        let is_null = |expr: &Expr| expr.as_literal().is_some_and(|literal| literal.is_null());
        match array {
            _ if self.type_of(array, scope) == SqlType::UUIDS => read_uuid(value),
            _ if self.type_of(value, scope) != SqlType::Uuid || is_null(array) => {}
            Expr::ScalarFunction(call) if call.name() == "make_array" => {
                let is_other = |element: &&mut Expr| !is_null(element) && self.type_of(element, scope) != SqlType::Uuid;
                call.args.iter_mut().filter(is_other).for_each(to_uuid);
            }
            Expr::Placeholder(_) => *array = uuids::cast_to_uuid_array(take(array)),
            _ => {
                return Err(Error::unsupported(
                    "comparing a UUID with the elements of an array that is not written out is not supported; \
                     write IN (SELECT unnest(array)), or cast the UUID to VARCHAR to compare text",
                )
                .into());
            }
        }
        Ok(())
    }

    fn compare_with_rows(&self, value: &mut Expr, rows: &mut Subquery, scope: &Scope<'_>) -> Result<()> {
        let (own, schema) = (self.type_of_rows(rows), rows.subquery.schema());
        if own == SqlType::Uuid && self.is_other_string(value, scope) {
            to_uuid(value);
        } else if self.is_postgresql()
            && own == SqlType::Jsonb
            && matches!(self.type_of(value, scope), SqlType::Jsonb | SqlType::Untyped)
        {
            let mut key: Expr = schema.qualified_field(0).into();
            wrap(json::ORDER, vec![value, &mut key])?;
            rows.subquery = Arc::new(LogicalPlanBuilder::from(Arc::clone(&rows.subquery)).project([key])?.build()?);
        } else if let Some(stored) = text_of(value).filter(|_| self.reads_literals(own)).and_then(|t| own.stored(t)) {
            *value = lit(stored);
        } else if own != SqlType::Uuid
            && self.type_of(value, scope) == SqlType::Uuid
            && schema.field(0).data_type().is_string()
        {
            let uuid = uuids::cast_to_uuid(schema.qualified_field(0).into());
            rows.subquery = Arc::new(LogicalPlanBuilder::from(Arc::clone(&rows.subquery)).project([uuid])?.build()?);
        }
        Ok(())
    }
}

pub(super) fn is_list_of_texts(own: &DataType) -> bool {
    matches!(own, DataType::List(item) if item.data_type().is_string())
}

fn to_uuid(value: &mut Expr) {
    *value = uuids::cast_to_uuid(take(value));
}

fn wrap(function: &str, values: Vec<&mut Expr>) -> Result<()> {
    values.into_iter().try_for_each(|value| json::call(function, vec![take(value)]).map(|call| *value = call))
}
