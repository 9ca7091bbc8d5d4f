//! Enum types. Their values are strings, which the binder checks, and replaces by positions wherever their order counts.
use std::{mem::take, sync::Arc};

use ancho_core::{
    error::{Condition, Error},
    expressions::compares,
    text_types::ENUM_SCHEMA,
};
use ancho_semantics::functions::{
    enums::Labels,
    ordered::{MODE_DESCENDING, QUANTILE_DESCENDING},
};
use datafusion::{
    common::{ScalarValue, TableReference},
    error::Result as DfResult,
    logical_expr::{
        Expr, LogicalPlanBuilder, Operator, SortExpr,
        expr::ScalarFunction,
        lit,
        sqlparser::ast::{self, ArrayElemTypeDef},
    },
};

use super::{
    Binder, Catalog,
    calls::arguments_of,
    error::{Result, invalid, unsupported},
    lists::{Operand, keeps_elements, operand},
    scope::{HIDDEN, Relation, Scope, columns_of, project},
    types::SqlType,
};
use crate::{
    ast::shorthands::is_try,
    dialect::numbers::{text_of, type_of},
    logical::text_types,
    syntax::{plain, reference_of},
};

/// Aggregates that choose among the values of their first argument by order.
const BY_VALUE: [&str; 6] = ["max", "min", "mode", MODE_DESCENDING, "quantile_disc", QUANTILE_DESCENDING];
/// Those that choose by the order of their second.
const BY_KEY: [&str; 6] = ["arg_max", "arg_min", "argmax", "argmin", "max_by", "min_by"];

fn null() -> Expr {
    lit(ScalarValue::Utf8View(None))
}

fn is_order(op: Operator) -> bool {
    matches!(op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq)
}

impl Binder<'_> {
    fn enum_named(&self, name: &TableReference) -> Option<Labels> {
        self.session.config().get_extension::<Box<dyn Catalog>>()?.enum_type(self.session, name)
    }

    /// `None` also if the type is gone, as it may be for a table that was restored. Its values are plain strings then.
    fn labels(&self, own: SqlType) -> Option<Labels> {
        let (SqlType::Enum(id) | SqlType::EnumList(id)) = own else { return None };
        self.enum_named(&TableReference::partial(format!("{ENUM_SCHEMA}{id}"), ""))
    }

    /// A cast to an enum type or to an array of one. `None` for any other.
    pub(super) fn enum_cast(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Option<Expr>> {
        let ast::Expr::Cast { kind, expr, data_type, .. } = written else { return Ok(None) };
        let (element, is_list) = match data_type {
            ast::DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => (element.as_ref(), true),
            other => (other, false),
        };
        let ast::DataType::Custom(name, modifiers) = element else { return Ok(None) };
        let name = reference_of(name).filter(|_| modifiers.is_empty());
        let Some(labels) = name.and_then(|name| self.enum_named(&name)) else { return Ok(None) };
        if is_try(kind) {
            return unsupported("TRY_CAST to an enum type");
        }
        self.has_text_types = true;
        let value = self.expr(expr, scope)?;
        let given = type_of(&value, scope.schema);
        let is_other =
            matches!(self.type_of(&value, scope), SqlType::Enum(id) | SqlType::EnumList(id) if id != labels.id);
        if is_other || !(given.is_string() || given.is_null() || (is_list && given.is_nested())) {
            let text = format!("this value cannot be cast to {}; cast it to TEXT first", labels.name);
            return Err(Error::invalid(text).with(Condition::NoCast).into());
        }
        if is_list {
            let texts = ast::DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(ast::DataType::Text), None));
            return Ok(Some(labels.checked_list(self.cast_to(value, &texts, scope)?)));
        }
        check_literal(&labels, &value)?;
        let value = if matches!(value, Expr::Placeholder(_)) {
            self.cast_to(value, &ast::DataType::Text, scope)?
        } else {
            value
        };
        Ok(Some(labels.checked(value)))
    }

    /// `enum_range`, `enum_first` and `enum_last`, which need only the type of their argument.
    pub(super) fn enum_function(
        &mut self,
        name: &str,
        call: &ast::Function,
        scope: &Scope<'_>,
    ) -> Result<Option<Expr>> {
        if !matches!(name, "enum_range" | "enum_first" | "enum_last") {
            return Ok(None);
        }
        let values = self.exprs(arguments_of(call).iter().filter_map(plain), scope)?;
        let labels = self.common_enum(values.iter(), scope)?;
        let at = |labels: &Labels, position: usize| labels.label(lit(i64::try_from(position).unwrap_or(i64::MAX)));
        Ok(Some(match (name, labels, values.as_slice()) {
            ("enum_range", Some(labels), [_]) => labels.range(null(), null()),
            ("enum_range", Some(labels), [from, to]) => labels.range(from.clone(), to.clone()),
            ("enum_first", Some(labels), [_]) => at(&labels, 0),
            ("enum_last", Some(labels), [_]) => at(&labels, labels.labels.len().saturating_sub(1)),
            _ => return invalid(Condition::UnknownFunction, format!("{name} takes a value of an enum type")),
        }))
    }

    /// The enum type among values that meet. Strings beside it are taken for its labels.
    fn common_enum<'e>(&self, values: impl Iterator<Item = &'e Expr>, scope: &Scope<'_>) -> DfResult<Option<Labels>> {
        let mut types = values.map(|value| self.type_of(value, scope)).filter(|own| matches!(own, SqlType::Enum(_)));
        let Some(first) = types.next() else { return Ok(None) };
        match (self.labels(first), types.find(|other| *other != first).and_then(|other| self.labels(other))) {
            (Some(one), Some(other)) => {
                let text =
                    format!("the enum types {} and {} cannot be compared; cast both to TEXT", one.name, other.name);
                Err(Error::invalid(text).with(Condition::UnknownFunction).into())
            }
            (labels, _) => Ok(labels),
        }
    }

    /// Replaces an enum value, or a list of them, by what sorts as it does. Other values stay.
    pub(super) fn by_position(&self, own: SqlType, value: &mut Expr) {
        match (self.labels(own), own) {
            (Some(labels), SqlType::Enum(_)) => *value = labels.position(take(value)),
            (Some(labels), _) => *value = labels.positions(take(value)),
            (None, _) => {}
        }
    }

    /// Undoes [`Self::by_position`].
    fn by_label(&self, own: SqlType, value: &mut Expr) {
        match (self.labels(own), own) {
            (Some(labels), SqlType::Enum(_)) => *value = labels.label(take(value)),
            (Some(labels), _) => *value = labels.labels_at(take(value)),
            (None, _) => {}
        }
    }

    /// Does that for the fields of a row that is written out. Returns whether it has changed one.
    pub(super) fn fields_by_position(&self, value: &mut Expr, scope: &Scope<'_>) -> bool {
        let Expr::ScalarFunction(row) = value else { return false };
        if !matches!(row.name(), "struct" | "named_struct") {
            return false;
        }
        let mut is_changed = false;
        for field in &mut row.args {
            let own = self.type_of(field, scope);
            self.by_position(own, field);
            is_changed |= own.is_of_enum() | self.fields_by_position(field, scope);
        }
        is_changed
    }

    fn keys_by_position(&self, keys: &mut [SortExpr], scope: &Scope<'_>) {
        for key in keys {
            self.by_position(self.type_of(&key.expr, scope), &mut key.expr);
        }
    }

    /// The same for rows, unless they must equal an argument.
    fn rows_by_position(&self, keys: &mut [SortExpr], scope: &Scope<'_>) {
        for key in keys {
            self.fields_by_position(&mut key.expr, scope);
        }
    }

    /// Orders two lists of an enum type by position. It must precede the casts of the dialect, which hide the type.
    pub(super) fn order_enum_lists(&self, expr: &mut Expr, scope: &Scope<'_>) -> DfResult<()> {
        if let Expr::BinaryExpr(pair) = expr
            && is_order(pair.op)
            && [&pair.left, &pair.right].iter().any(|side| matches!(self.type_of(side, scope), SqlType::EnumList(_)))
        {
            self.compare_positions(vec![pair.left.as_mut(), pair.right.as_mut()], scope)?;
        }
        Ok(())
    }

    /// The type of a call that makes a list of the elements of enum lists.
    pub(super) fn enum_list_of(&self, call: &ScalarFunction, first: SqlType, scope: &Scope<'_>) -> Option<SqlType> {
        let lists = call.args.iter().enumerate().filter(|(at, _)| operand(call.name(), *at) == Some(Operand::List));
        let mut types = lists.map(|(at, list)| if at == 0 { first } else { self.type_of(list, scope) });
        keeps_elements(call.name()).then(|| types.find(|own| matches!(own, SqlType::EnumList(_))))?
    }

    /// Casts the enum columns whose type the plan does not show, so that a view or a new table has it.
    pub(super) fn show_enums(&self, mut rows: Relation) -> Result<Relation> {
        // The hidden columns of defaults and generated columns must stay one projection. Their writer checks the labels.
        if !rows.columns.iter().any(|own| own.sql_type.is_of_enum() && !own.column.name.starts_with(HIDDEN)) {
            return Ok(rows);
        }
        let (shown, mut values) = (text_types::enums::of_columns(&rows.plan), columns_of(&rows.plan));
        let mut is_changed = false;
        for ((value, own), _) in values.iter_mut().zip(&rows.columns).zip(shown).filter(|(_, shown)| shown.is_none()) {
            let Some(labels) = self.labels(own.sql_type) else { continue };
            let is_list = matches!(own.sql_type, SqlType::EnumList(_));
            let checked = if is_list { labels.checked_list(take(value)) } else { labels.checked(take(value)) };
            (*value, is_changed) = (checked.alias_qualified(own.column.relation.clone(), &own.column.name), true);
        }
        if is_changed {
            rows.plan = project(rows.plan, values)?;
        }
        Ok(rows)
    }

    /// Checks the literals and parameters among values that meet an enum value.
    fn check_labels(&self, values: Vec<&mut Expr>, scope: &Scope<'_>) -> DfResult<()> {
        let Some(labels) = self.common_enum(values.iter().map(|value| &**value), scope)? else { return Ok(()) };
        for value in values {
            check_literal(&labels, value)?;
            if matches!(value, Expr::Placeholder(_)) {
                *value = labels.checked(take(value));
            }
        }
        Ok(())
    }

    /// Replaces values that are compared by their positions, if one is an enum value. Returns its type.
    fn compare_positions(&self, values: Vec<&mut Expr>, scope: &Scope<'_>) -> DfResult<Option<SqlType>> {
        let mut types = values.iter().map(|value| self.type_of(value, scope));
        if let Some(list) = types.find(|own| matches!(own, SqlType::EnumList(_))) {
            values.into_iter().for_each(|value| self.by_position(list, value));
            return Ok(Some(list));
        }
        let Some(labels) = self.common_enum(values.iter().map(|value| &**value), scope)? else { return Ok(None) };
        for value in values {
            check_literal(&labels, value)?;
            match value {
                // `ANY` and `ALL` compare with the least or greatest element.
                Expr::ScalarFunction(call) if matches!(call.name(), "array_min" | "array_max") => {
                    call.args.iter_mut().for_each(|list| *list = labels.positions(take(list)));
                }
                _ => *value = labels.position(take(value)),
            }
        }
        Ok(Some(SqlType::Enum(labels.id)))
    }

    /// Makes an aggregate or window function choose by position. Returns the type, if it returns a position then.
    fn choose_by_position(&self, name: &str, values: &mut [Expr], scope: &Scope<'_>) -> DfResult<Option<SqlType>> {
        match values {
            [value, ..] if BY_VALUE.contains(&name) && self.type_of(value, scope).is_of_enum() => {
                self.compare_positions(vec![value], scope)
            }
            [_, key, ..] if BY_KEY.contains(&name) => self.compare_positions(vec![key], scope).map(|_| None),
            _ => Ok(None),
        }
    }

    /// Applies what enum types mean to one node. Applying it again changes nothing.
    pub(super) fn adapt_enums(&self, expr: &mut Expr, scope: &Scope<'_>) -> DfResult<()> {
        let chosen = match expr {
            Expr::BinaryExpr(pair) if is_order(pair.op) => {
                self.compare_positions(vec![pair.left.as_mut(), pair.right.as_mut()], scope).map(|_| None)
            }
            Expr::BinaryExpr(pair) if compares(pair.op) => {
                self.check_labels(vec![pair.left.as_mut(), pair.right.as_mut()], scope).map(|()| None)
            }
            Expr::Between(range) => {
                let values = vec![range.expr.as_mut(), range.low.as_mut(), range.high.as_mut()];
                self.compare_positions(values, scope).map(|_| None)
            }
            Expr::InList(list) => {
                self.check_labels(list.list.iter_mut().chain([list.expr.as_mut()]).collect(), scope).map(|()| None)
            }
            Expr::Case(case) => {
                if let Some(operand) = case.expr.as_deref_mut() {
                    let whens = case.when_then_expr.iter_mut().map(|(when, _)| when.as_mut());
                    self.check_labels(whens.chain([operand]).collect(), scope)?;
                }
                let results = case.when_then_expr.iter_mut().map(|(_, then)| then.as_mut());
                self.check_labels(results.chain(case.else_expr.as_deref_mut()).collect(), scope).map(|()| None)
            }
            Expr::SetComparison(test) if is_order(test.op) => {
                let types = [self.type_of(&test.expr, scope), self.type_of_rows(&test.subquery)];
                if let Some(labels) = types.into_iter().find_map(|own| self.labels(own)) {
                    let rows = &mut test.subquery.subquery;
                    let key = labels.position(rows.schema().qualified_field(0).into());
                    *rows = LogicalPlanBuilder::from(Arc::clone(rows)).project([key])?.build()?.into();
                    *test.expr = labels.position(take(test.expr.as_mut()));
                }
                Ok(None)
            }
            Expr::ScalarFunction(call) => match (call.func.name(), call.args.iter_mut()) {
                ("greatest" | "least", values) => self.compare_positions(values.collect(), scope),
                ("coalesce" | "make_array" | "nullif" | "nvl", values) => {
                    self.check_labels(values.collect(), scope).map(|()| None)
                }
                (name @ ("array_max" | "array_min" | "array_sort"), mut values) => Ok(values.next().and_then(|list| {
                    let own @ SqlType::EnumList(_) = self.type_of(list, scope) else { return None };
                    self.by_position(own, list);
                    Some(if name == "array_sort" { own } else { own.element() })
                })),
                _ => Ok(None),
            },
            Expr::AggregateFunction(call) => {
                let keys = Vec::from_iter(call.params.order_by.iter().map(|key| self.type_of(&key.expr, scope)));
                self.keys_by_position(&mut call.params.order_by, scope);
                if !call.params.distinct {
                    self.rows_by_position(&mut call.params.order_by, scope);
                }
                if call.params.distinct
                    && let Some(labels) = keys.iter().find_map(|own| self.labels(*own))
                {
                    // With `DISTINCT` the key must be the argument, so this collects positions.
                    let ("array_agg", [own @ SqlType::Enum(_)], [value]) =
                        (call.func.name(), keys.as_slice(), call.params.args.as_mut_slice())
                    else {
                        let text = "ORDER BY an enum value in this aggregate with DISTINCT is not supported";
                        return Err(Error::unsupported(text).into());
                    };
                    self.by_position(*own, value);
                    *expr = labels.labels_at(take(expr));
                    return Ok(());
                }
                self.choose_by_position(call.func.name(), &mut call.params.args, scope)
            }
            Expr::WindowFunction(call) => {
                let call = call.as_mut();
                self.keys_by_position(&mut call.params.order_by, scope);
                self.rows_by_position(&mut call.params.order_by, scope);
                self.choose_by_position(call.fun.name(), &mut call.params.args, scope)
            }
            _ => Ok(None),
        };
        if let Some(own) = chosen? {
            self.by_label(own, expr);
        }
        Ok(())
    }
}

fn check_literal(labels: &Labels, value: &Expr) -> DfResult<()> {
    match text_of(value).filter(|text| !labels.labels.iter().any(|label| label == text)) {
        Some(text) => Err(labels.unknown(text).into()),
        None => Ok(()),
    }
}
