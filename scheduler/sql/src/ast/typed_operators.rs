//! Forms whose meaning depends on types or on the tables in scope: string literals in arithmetic, `OVERLAPS`, operators
//! on JSON and arrays, and a table's row as JSON.
//!
//! The planner shows its schema only to operators, so [`mark`] writes the other forms as custom ones.
use std::{mem, ops::ControlFlow, sync::Arc};

use ancho_core::{
    dialect::{SqlDialect, folded},
    error::{Error, Result},
    storable::INTERVAL,
    text_types::TextType,
    walk::Walk,
};
use ancho_semantics::functions::json;
use arrow::datatypes::{DataType, TimeUnit};
use datafusion::{
    common::{Column, DFSchema},
    error::Result as DfResult,
    execution::SessionState,
    functions_nested::expr_fn::{array_compact, array_has_any},
    logical_expr::{
        Expr as Planned, ExprSchemable, GetFieldAccess, cast, lit,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr},
        sqlparser::ast::{
            BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, JoinOperator,
            ObjectName, Select, SelectItem, Statement, TableFactor, TableWithJoins, Value, VisitorMut,
        },
        utils::disjunction,
        when,
    },
};

use super::{array_strings::adapt, clauses::flow, templates::filled, typed_parameters};
use crate::syntax::{argument, binary, contains, function_name, string};

/// A name that is no column, as the row of the table of that name. On the right: whether that row may be missing.
const ROW: &str = "__ancho_row";
/// A date, cast to the type of the right operand. Other values stay.
const DATE_AS: &str = "__ancho_date_as";
/// A number in a type that also holds the elements of the list on the right, which `array_has` needs. Other values stay.
const DECIMAL: &str = "__ancho_decimal";
/// A column if there is one of that name, and otherwise the right operand.
const OR_ELSE: &str = "__ancho_or_else";
/// The end of a period, from its start and its end or length.
const END: &str = "__ancho_end";

/// The standard's definition, for periods from `$1` to `$2` and from `$3` to `$4` whose known or earlier bound is first.
const OVERLAPS: &str = "CASE WHEN $1 > $3 THEN $1 < $4 OR $2 < $4 WHEN $3 > $1 THEN $3 < $2 OR $4 < $2 \
                        WHEN $2 IS NOT NULL AND $4 IS NOT NULL THEN TRUE END";

fn custom(left: Expr, name: &str, right: Expr) -> Expr {
    binary(left, BinaryOperator::Custom(name.to_owned()), right)
}

/// The value, or its midnight in the session's zone if it is a date.
pub(super) fn date_in_zone(value: &Expr) -> Result<Expr> {
    Ok(custom(value.clone(), DATE_AS, filled("CAST(NULL AS TIMESTAMPTZ)", &[])?))
}

/// Writes the custom operators.
///
/// # Errors
/// An operand of `OVERLAPS` is too long.
pub(crate) fn mark(sql: &mut Statement, session: &SessionState) -> Result<()> {
    let is_postgresql = SqlDialect::of(session.config()).is_postgresql();
    sql.walk_mut(&mut Mark { is_postgresql, outer_joins: Vec::new(), aliases: Vec::new() })
        .break_value()
        .map_or(Ok(()), Err)
}

struct Mark {
    is_postgresql: bool,
    /// For each enclosing `SELECT`, whether it has one.
    outer_joins: Vec<bool>,
    /// For each, the aliases that hide the row of a table in the dialect `ancho`.
    aliases: Vec<Vec<String>>,
}

/// The aliases of items that a table is named like too. An item cannot refer to its own.
fn hiding_aliases(select: &Select) -> Vec<String> {
    let is_table = |wanted: &Ident| {
        let joined = select.from.iter().flat_map(|from| &from.joins).map(|join| &join.relation);
        select.from.iter().map(|from| &from.relation).chain(joined).any(|table| {
            let name = match table {
                TableFactor::Table { alias: Some(alias), .. } | TableFactor::Derived { alias: Some(alias), .. } => {
                    Some(&alias.name)
                }
                TableFactor::Table { name, .. } => name.0.last().and_then(|part| part.as_ident()),
                _ => None,
            };
            name.is_none_or(|name| name.value.eq_ignore_ascii_case(&wanted.value))
        })
    };
    let hiding = select.projection.iter().filter_map(|item| {
        let SelectItem::ExprWithAlias { expr, alias } = item else { return None };
        let is_own = |part: &Expr| matches!(part, Expr::Identifier(name) if folded(name) == folded(alias));
        (is_table(alias) && !contains(expr, is_own)).then(|| folded(alias))
    });
    hiding.collect()
}

/// Whether this part of a list can be a number.
fn may_be_number(part: &Expr) -> bool {
    match part {
        Expr::Value(value) => matches!(&value.value, Value::Number(..)),
        Expr::Function(call) => function_name(call).as_deref() != Some("make_array"),
        other => !matches!(other, Expr::Array(_) | Expr::Nested(_)),
    }
}

pub(crate) fn has_outer_join(from: &TableWithJoins) -> bool {
    use JoinOperator::{CrossJoin, Inner, Join};
    let is_nested = |table: &TableFactor| matches!(table, TableFactor::NestedJoin { table_with_joins, .. } if has_outer_join(table_with_joins));
    is_nested(&from.relation)
        || from
            .joins
            .iter()
            .any(|j| !matches!(j.join_operator, CrossJoin(_) | Inner(_) | Join(_)) || is_nested(&j.relation))
}

impl VisitorMut for Mark {
    type Break = Error;

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        self.outer_joins.push(select.from.iter().any(has_outer_join));
        self.aliases.push(if self.is_postgresql { Vec::new() } else { hiding_aliases(select) });
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<Error> {
        self.outer_joins.pop();
        self.aliases.pop();
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        typed_parameters::mark(expr, self.is_postgresql);
        match expr {
            Expr::Function(call) if matches!(call.args, FunctionArguments::None) => {
                let (name, now) = match function_name(call).as_deref() {
                    Some("localtimestamp") => ("localtimestamp", "to_local_time(now())"),
                    Some("localtime") => ("localtime", "current_time"),
                    _ => return ControlFlow::Continue(()),
                };
                return flow(
                    filled(now, &[]).map(|now| *expr = custom(Expr::Identifier(Ident::new(name)), OR_ELSE, now)),
                );
            }
            Expr::Function(call) if function_name(call).is_some_and(|name| json::is_constructor(&name)) => {
                self.mark_rows(call)
            }
            Expr::AnyOp { left, right, compare_op: BinaryOperator::Eq, .. }
            | Expr::AllOp { left, right, compare_op: BinaryOperator::NotEq }
                if contains(&**right, may_be_number)
                    && !contains(&**right, |part| {
                        matches!(part, Expr::Subquery(_) | Expr::AnyOp { .. } | Expr::AllOp { .. })
                    }) =>
            {
                let value = mem::replace(left.as_mut(), Expr::value(Value::Null));
                **left = custom(value, DECIMAL, right.as_ref().clone());
            }
            Expr::BinaryOp { left, op: BinaryOperator::Overlaps, right } => {
                let overlap = period(left).and_then(|left| filled(OVERLAPS, &[left, period(right)?].concat()));
                return flow(overlap.map(|overlap| *expr = overlap));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

impl Mark {
    fn mark_rows(&self, call: &mut Function) {
        let embeds_lists = self.is_postgresql
            || function_name(call).is_some_and(|name| json::JSONB_CONSTRUCTORS.contains(&name.as_str()));
        let FunctionArguments::List(list) = &mut call.args else { return };
        for value in &mut list.args {
            let name = match value {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Identifier(name))) => {
                    self.aliases.last().is_none_or(|aliases| !aliases.contains(&folded(name))).then(|| name.clone())
                }
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) => {
                    table.0.last().and_then(|part| part.as_ident()).cloned()
                }
                FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Function(inner))) => {
                    if embeds_lists && function_name(inner).as_deref() == Some("array_agg") {
                        self.mark_rows(inner);
                    } else if embeds_lists && !self.is_postgresql {
                        row_as_object(inner);
                    }
                    None
                }
                _ => None,
            };
            if let Some(name) = name {
                let may_be_missing = Expr::value(Value::Boolean(self.outer_joins.last() == Some(&true)));
                *value = argument(custom(Expr::Identifier(name), ROW, may_be_missing));
            }
        }
    }
}

/// The fields of `ROW(…)` are `f1`, `f2`, … in JSON.
fn row_as_object(call: &mut Function) {
    if function_name(call).as_deref() == Some("row")
        && let FunctionArguments::List(list) = &mut call.args
    {
        let values = mem::take(&mut list.args).into_iter().enumerate();
        list.args = values.flat_map(|(at, value)| [argument(string(&format!("f{}", at + 1))), value]).collect();
        call.name = ObjectName::from(vec![Ident::new("jsonb_build_object")]);
    }
}

fn period(pair: &Expr) -> Result<[Expr; 2]> {
    let [start, end] = (if let Expr::Tuple(values) = pair { values.as_slice() } else { &[] }) else {
        return Err(Error::invalid("OVERLAPS takes two pairs of a start and an end or length"));
    };
    let bounds = [start.clone(), custom(start.clone(), END, end.clone())];
    Ok([filled("least($1, $2)", &bounds)?, filled("CASE WHEN $1 > $2 THEN $1 WHEN $1 <= $2 THEN $2 END", &bounds)?])
}

/// A product of decimals that would have more than 38 places, rounded to those of the finer factor.
fn rounded_product(left: &Planned, right: &Planned, schema: &DFSchema) -> Option<Planned> {
    let scale = |factor: &Planned| match factor.get_type(schema) {
        Ok(DataType::Decimal128(_, scale @ 1..)) => Some(scale),
        _ => None,
    };
    let (b, a) = (scale(right)?, scale(left)?);
    let wide = |factor: &Planned, scale: i8| cast(factor.clone(), DataType::Decimal256(39, scale));
    (a + b > 38).then(|| cast(wide(left, a) * wide(right, b), DataType::Decimal128(38, a.max(b))))
}

/// Plans these forms. It must come before the other planners.
#[must_use]
pub fn expr_planner() -> Arc<dyn ExprPlanner> {
    Arc::new(TypedOperators)
}

#[derive(Debug)]
struct TypedOperators;

impl ExprPlanner for TypedOperators {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> DfResult<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{ArrowAt, AtArrow, Custom, Minus, Multiply, PGOverlap};
        let mut raw = match typed_parameters::plan(raw, schema) {
            PlannerResult::Original(raw) => raw,
            planned @ PlannerResult::Planned(_) => return Ok(planned),
        };
        let is = |operand: &Planned, test: fn(&DataType) -> bool| operand.get_type(schema).is_ok_and(|own| test(&own));
        let are_texts = |raw: &RawBinaryExpr| {
            let operands = [&raw.left, &raw.right];
            operands.iter().all(|operand| is(operand, |own| own.is_string() || own.is_null()))
                && operands.iter().any(|operand| is(operand, DataType::is_string))
        };
        if raw.op == Multiply
            && let Some(product) = rounded_product(&raw.left, &raw.right, schema)
        {
            return Ok(PlannerResult::Planned(product));
        }
        let is_date = |operand: &Planned| is(operand, |own| *own == DataType::Date32);
        Ok(PlannerResult::Planned(match &raw.op {
            Custom(name) if name == ROW => row(raw.left, raw.right == lit(true), schema)?,
            Custom(name) if name == DATE_AS && is_date(&raw.left) => cast(raw.left, raw.right.get_type(schema)?),
            Custom(name) if name == DECIMAL => match common_decimal(&raw.left, &raw.right, schema) {
                Some(common) => cast(raw.left, common),
                None => raw.left,
            },
            Custom(name) if name == OR_ELSE && matches!(&raw.left, Planned::Column(own) if !schema.has_column(own)) => {
                raw.right
            }
            Custom(name) if name == DATE_AS || name == OR_ELSE => raw.left,
            Custom(name) if name == END && !is(&raw.right, is_span) => raw.right,
            Custom(name) if name == END => {
                return Ok(PlannerResult::Original(RawBinaryExpr { op: BinaryOperator::Plus, ..raw }));
            }
            AtArrow if are_texts(&raw) => json::call("jsonb_contains", vec![raw.left, raw.right])?,
            ArrowAt if are_texts(&raw) => json::call("jsonb_contains", vec![raw.right, raw.left])?,
            Minus if is_json(&raw.left, schema) => {
                let name = match raw.right.get_type(schema)? {
                    DataType::List(_) => "ancho_jsonb_delete_keys",
                    other if other.is_integer() => "ancho_jsonb_delete_index",
                    _ => "jsonb_delete",
                };
                json::call(name, vec![raw.left, raw.right])?
            }
            PGOverlap => {
                adapt(&mut raw.left, &raw.right.get_type(schema)?);
                adapt(&mut raw.right, &raw.left.get_type(schema)?);
                // To the function, NULL equals NULL.
                array_has_any(array_compact(raw.left), raw.right)
            }
            _ => {
                type_literal(&mut raw.right, &raw.op, &raw.left, schema);
                type_literal(&mut raw.left, &raw.op, &raw.right, schema);
                return Ok(PlannerResult::Original(raw));
            }
        }))
    }

    fn plan_field_access(
        &self,
        raw: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> DfResult<PlannerResult<RawFieldAccessExpr>> {
        let step = match &raw.field_access {
            GetFieldAccess::NamedStructField { name } if is_json(&raw.expr, schema) => lit(name.clone()),
            GetFieldAccess::ListIndex { key } if is_json(&raw.expr, schema) => key.as_ref().clone(),
            _ => return Ok(PlannerResult::Original(raw)),
        };
        json::call("json_extract_path", vec![raw.expr, step]).map(PlannerResult::Planned)
    }
}

/// A decimal that holds the number and the elements, if their scales differ and the number's type is too small.
pub(crate) fn common_decimal(number: &Planned, list: &Planned, schema: &DFSchema) -> Option<DataType> {
    use DataType::{Decimal128, Decimal256};
    let (DataType::List(element), own) = (list.get_type(schema).ok()?, number.get_type(schema).ok()?) else {
        return None;
    };
    let whole_and_scale = |of: &DataType| match *of {
        Decimal128(digits, scale) | Decimal256(digits, scale) => Some((digits.saturating_add_signed(-scale), scale)),
        _ => of.is_integer().then_some((20, 0)),
    };
    let (own, other) = (whole_and_scale(&own)?, whole_and_scale(element.data_type())?);
    let (whole, scale) = (own.0.max(other.0), own.1.max(other.1));
    let digits = whole.saturating_add_signed(scale);
    let common = if digits > 38 { Decimal256(digits.min(76), scale) } else { Decimal128(digits, scale) };
    (own.1 != other.1 && own != (whole, scale)).then_some(common)
}

pub(crate) fn is_span(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Interval(_) | DataType::Duration(_))
}

fn is_json(value: &Planned, schema: &DFSchema) -> bool {
    match value {
        Planned::ScalarFunction(call) => json::returns_json(call.name()),
        Planned::BinaryExpr(pair) => {
            pair.op == datafusion::logical_expr::Operator::StringConcat && is_json(&pair.left, schema)
        }
        Planned::Column(_) | Planned::OuterReferenceColumn(..) => {
            value.to_field(schema).is_ok_and(|(_, field)| TextType::of(&field) == Some(TextType::Json))
        }
        _ => false,
    }
}

/// Casts a string literal to the type that the operator takes beside the other operand.
fn type_literal(literal: &mut Planned, op: &BinaryOperator, other: &Planned, schema: &DFSchema) {
    use BinaryOperator::{Divide, Eq, Gt, GtEq, Lt, LtEq, Minus, Modulo, Multiply, NotEq, Plus};
    let Some(text) = literal.as_literal().and_then(|value| value.try_as_str()?) else { return };
    let computes = matches!(op, Plus | Minus | Multiply | Divide | Modulo);
    if !computes && !matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq) {
        return;
    }
    let Ok(beside) = other.get_type(schema) else { return };
    let to = match (op, &beside) {
        (Multiply | Divide, _) if is_span(&beside) => DataType::Float64,
        (_, DataType::Duration(_) | DataType::Interval(_)) => INTERVAL,
        (Plus, DataType::Timestamp(..) | DataType::Time64(_)) => INTERVAL,
        (Minus, DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, zone)) => {
            DataType::Timestamp(TimeUnit::Microsecond, zone.clone())
        }
        (Minus, DataType::Timestamp(..) | DataType::Date32 | DataType::Time64(_)) => beside,
        _ if !computes || !beside.is_numeric() => return,
        // The literal keeps its own digits.
        _ if beside.is_decimal() => {
            let scale = text.trim().split_once('.').map_or(0, |(_, fraction)| fraction.len());
            if text.len() > 38 || text.contains(['e', 'E']) {
                return;
            }
            DataType::Decimal128(text.len().max(1) as u8, scale as i8)
        }
        _ => beside,
    };
    *literal = cast(mem::take(literal), to);
}

/// A row that an outer join did not find cannot be told from one of NULLs, so both are NULL.
fn row(name: Planned, may_be_missing: bool, schema: &DFSchema) -> DfResult<Planned> {
    let Planned::Column(Column { relation: None, name: table, .. }) = &name else { return Ok(name) };
    let mut columns = schema.columns();
    columns.retain(|column| column.relation.as_ref().is_some_and(|own| own.table() == table));
    if columns.is_empty() || schema.has_column_with_unqualified_name(table) {
        return Ok(name);
    }
    if columns
        .iter()
        .any(|column| column.name.starts_with("__ancho") || column.name.contains(super::duplicate_columns::MARK))
    {
        return Err(
            Error::unsupported(format!("the whole row of {table} is not supported here; list its columns")).into()
        );
    }
    let members = columns.iter().flat_map(|column| [lit(column.name.as_str()), Planned::Column(column.clone())]);
    let object = json::call("jsonb_build_object", members.collect())?;
    match disjunction(columns.into_iter().map(|column| Planned::Column(column).is_not_null())) {
        Some(is_found) if may_be_missing => when(is_found, object).end(),
        _ => Ok(object),
    }
}
