//! Time zones, in both dialects: the session's alone decides, and a type without a zone ignores a string's offset.
//!
//! Arrow computes in the zone of a value's type. A column keeps its stored zone where it is only selected or compared, so
//! that clients get back what they loaded, and look-ups stay fast.
use std::{mem::take, sync::Arc};

use ancho_core::{
    calendar::{
        instants::{is_utc, zone_of},
        offsets::changing_zone,
        written_dates::abbreviated_zone,
    },
    expressions::compares,
};
use ancho_semantics::dialect::time::{offsets, untyped, zones};
use arrow::datatypes::{DataType, TimeUnit};
use datafusion::{
    common::{DFSchema, utils::base_type},
    logical_expr::{Cast, Distinct, Expr, LogicalPlan, TryCast, cast, sqlparser::ast},
};

use super::{
    Binder,
    error::Result,
    operators::operator,
    scope::{Relation, project},
};
use crate::{
    ast::{shorthands::literal, templates::filled},
    dialect::{
        numbers::{text_of, type_of},
        time_casts::{is_local, read_as},
    },
    syntax::{function_name, plain_arguments, string},
};

/// Functions whose result is one of their arguments, or a list of them.
const CHOICES: [&str; 6] = ["coalesce", "greatest", "least", "make_array", "nullif", "nvl"];
const BELOW_A_DAY: [&str; 5] = ["hour", "microsecond", "millisecond", "minute", "second"];

/// Whether the zones of the operands matter to a form. `inherited` says so of the form around it.
pub(super) fn computes(written: &ast::Expr, inherited: bool) -> bool {
    use ast::Expr as Sql;
    match written {
        Sql::Nested(_) => inherited,
        Sql::BinaryOp { op, .. } => !operator(op).is_ok_and(compares),
        Sql::Between { .. } | Sql::InList { .. } | Sql::InSubquery { .. } | Sql::IsNull(_) | Sql::IsNotNull(_) => false,
        Sql::Function(call) => !matches!(function_name(call).as_deref(), Some("arrow_typeof" | "grouping")),
        _ => true,
    }
}

impl Binder<'_> {
    pub(super) fn session_zone(&self) -> &str {
        self.session.config_options().execution.time_zone.as_deref().unwrap_or("+00:00")
    }

    /// The type of an instant in UTC, if it has another zone than the session's. Other sessions relabel columns as they
    /// read them, and what is left is in UTC for all: the parts of lists and structs, and the row of a table's own expression.
    fn relabeled(&self, own: &DataType) -> Option<DataType> {
        let DataType::Timestamp(unit, Some(zone)) = own else { return None };
        (**zone != *self.session_zone() && !is_utc(Some(zone)))
            .then(|| DataType::Timestamp(*unit, Some("+00:00".into())))
    }

    /// An operand in the session's zone.
    pub(super) fn in_session_zone(&self, value: Expr, schema: &DFSchema) -> Expr {
        let brings_zone = match &value {
            Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::ScalarSubquery(_) | Expr::Unnest(_) => true,
            Expr::ScalarFunction(call) => matches!(call.name(), "array_element" | "arrow_cast" | "get_field"),
            _ => false,
        };
        if self.dialect.is_former() || !brings_zone {
            return value;
        }
        match self.relabeled(&type_of(&value, schema)) {
            Some(to) => cast(value, to),
            None => value,
        }
    }

    /// Prepares the strings and dates among the operands of a node.
    pub(super) fn adapt_times(&self, expr: &mut Expr, schema: &DFSchema) {
        if self.dialect.is_former() {
            return;
        }
        match expr {
            Expr::BinaryExpr(pair) => [&mut *pair.left, &mut *pair.right].into_iter().for_each(read_array_literal),
            Expr::ScalarFunction(call) => call.args.iter_mut().for_each(read_array_literal),
            _ => {}
        }
        match expr {
            Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
                **expr = read_as(self.dialect, take(expr.as_mut()), field.data_type(), schema);
            }
            Expr::BinaryExpr(pair) if compares(pair.op) => read_beside(vec![&mut pair.left, &mut pair.right], schema),
            Expr::Between(range) => read_beside(vec![&mut range.expr, &mut range.low, &mut range.high], schema),
            Expr::InList(list) if is_local(&base_type(&type_of(&list.expr, schema))) => {
                read_beside(list.list.iter_mut().chain([list.expr.as_mut()]).collect(), schema);
            }
            Expr::Case(case) => {
                let results = case.when_then_expr.iter_mut().map(|(_, then)| then.as_mut());
                self.unify_times(results.chain(case.else_expr.as_deref_mut()).collect(), schema);
            }
            Expr::ScalarFunction(call) => match (call.func.name(), call.args.as_mut_slice()) {
                ("to_date", [text]) if type_of(text, schema).is_string() => *text = offsets::as_local(take(text)),
                (name, values) if CHOICES.contains(&name) => self.unify_times(values.iter_mut().collect(), schema),
                _ => {}
            },
            _ => {}
        }
    }

    /// Of values that get one type. DataFusion would make a local time of an instant beside a date.
    pub(super) fn unify_times(&self, mut values: Vec<&mut Expr>, schema: &DFSchema) {
        if self.dialect.is_former() || values.len() < 2 {
            return;
        }
        let types = Vec::from_iter(values.iter().map(|value| type_of(value, schema)));
        let Some(zone) = types.iter().find_map(zone_of) else {
            if types.iter().any(|own| is_local(&base_type(own))) {
                read_beside(values, schema);
            }
            return;
        };
        for (value, own) in values.iter_mut().zip(&types) {
            if let Some(to) = self.beside_instant(own, &zone) {
                **value = cast(take(*value), to);
            }
        }
    }

    fn beside_instant(&self, own: &DataType, zone: &Arc<str>) -> Option<DataType> {
        let midnight = DataType::Timestamp(TimeUnit::Microsecond, Some(Arc::clone(zone)));
        match own {
            DataType::Date32 => Some(self.relabeled(&midnight).unwrap_or(midnight)),
            other => self.relabeled(other),
        }
    }

    /// The same for the two sides of a set operation.
    pub(super) fn unify_sides(&self, mut sides: [&mut Relation; 2], is_by_name: bool) -> Result<()> {
        let has_time =
            |side: &&mut Relation| side.plan.schema().fields().iter().any(|own| own.data_type().is_temporal());
        if self.dialect.is_former() || !sides.iter().any(has_time) {
            return Ok(());
        }
        let types = [0, 1].map(|side| column_types(&sides[side].plan));
        let schemas = [0, 1].map(|side| Arc::clone(sides[side].plan.schema()));
        for (this, side) in sides.iter_mut().enumerate() {
            let targets = Vec::from_iter(types[this].iter().enumerate().map(|(at, own)| {
                let namesake = || schemas[1 - this].index_of_column_by_name(None, schemas[this].field(at).name());
                let other = types[1 - this].get(if is_by_name { namesake()? } else { at })?;
                let zone = zone_of(own).or_else(|| zone_of(other)).filter(|_| own != other && !other.is_null())?;
                self.beside_instant(own, &zone)
            }));
            if targets.iter().any(Option::is_some) {
                let values = side.plan.schema().columns().into_iter().zip(targets).map(|(column, to)| match to {
                    Some(to) => cast(Expr::Column(column.clone()), to).alias_qualified(column.relation, column.name),
                    None => Expr::Column(column),
                });
                side.plan = project(side.plan.clone(), values.collect())?;
            }
        }
        Ok(())
    }

    /// Gives a node of a former dialect the results of 0.3.0: NULL for a skipped time, and no summer time after 2099.
    pub(super) fn with_former_zones(&self, mut expr: Expr, schema: &DFSchema) -> Result<Expr> {
        match &mut expr {
            _ if !self.dialect.is_former() => {}
            Expr::TryCast(TryCast { expr, field })
                if changing_zone(field.data_type()).is_some() && type_of(expr, schema).is_string() =>
            {
                **expr = offsets::as_it_is(take(expr.as_mut()));
            }
            Expr::ScalarFunction(call) if call.name() == zones::NAME && !call.args.last().is_some_and(is_fixed) => {
                call.func = self.function(zones::FORMER)?;
            }
            _ => {}
        }
        Ok(expr)
    }

    /// What `date_trunc` with a zone is short for, unless its unit is a day or longer. A local time would not tell which of
    /// two repeated hours it is in.
    pub(super) fn truncation_in_zone(&self, written: &ast::Expr) -> Result<Option<ast::Expr>> {
        let ast::Expr::Function(call) = written else { return Ok(None) };
        let is_meant = !self.dialect.is_former() && function_name(call).as_deref() == Some("date_trunc");
        let arguments = if is_meant { plain_arguments(call) } else { None };
        let Some(Ok([unit, time, zone])) = arguments.map(<[ast::Expr; 3]>::try_from) else { return Ok(None) };
        let zone = literal(&zone).and_then(abbreviated_zone).map_or(zone, string);
        let short = format!("{}(lower($1), CAST($2 AS TIMESTAMPTZ), $3)", zones::TRUNCATION);
        let template = match literal(&unit).map(str::to_lowercase) {
            Some(unit) if BELOW_A_DAY.contains(&unit.as_str()) => short,
            Some(_) => return Ok(None),
            None => format!(
                "CASE WHEN lower($1) IN ('{}') THEN {short} \
                 ELSE date_trunc($1, CAST($2 AS TIMESTAMPTZ) AT TIME ZONE $3) AT TIME ZONE $3 END",
                BELOW_A_DAY.join("', '")
            ),
        };
        Ok(Some(filled(&template, &[unit, time, zone])?))
    }
}

/// Whether it is a constant zone whose offset never changes.
fn is_fixed(zone: &Expr) -> bool {
    match zone {
        Expr::ScalarFunction(read) if read.name() == "ancho_pg_zone" => read.args.iter().all(is_fixed),
        Expr::Literal(..) => text_of(zone).is_none_or(|name| {
            name.eq_ignore_ascii_case("utc") || name.starts_with(['+', '-']) || name.starts_with("Etc/")
        }),
        _ => false,
    }
}

/// Drops the offsets of strings that take the type of a date or a local time beside them, or of a list of those.
fn read_beside(values: Vec<&mut Expr>, schema: &DFSchema) {
    let types = Vec::from_iter(values.iter().map(|value| base_type(&type_of(value, schema))));
    if !types.iter().any(is_local) || types.iter().any(|own| zone_of(own).is_some()) {
        return;
    }
    for (value, own) in values.into_iter().zip(types) {
        match value {
            Expr::ScalarFunction(call) if call.name() == untyped::NAME => {
                call.args = take(&mut call.args).into_iter().map(offsets::as_local).collect();
            }
            // It gets the type of the other operand.
            Expr::Placeholder(_) => {}
            text if own.is_string() => *text = offsets::as_local(take(text)),
            _ => {}
        }
    }
}

/// The same for an array literal that an operator has cast to the type of the list beside it.
fn read_array_literal(operand: &mut Expr) {
    if let Expr::Cast(Cast { expr, field }) = operand
        && field.data_type().is_nested()
        && is_local(&base_type(field.data_type()))
        && text_of(expr).is_some()
    {
        **expr = offsets::as_local(take(expr.as_mut()));
    }
}

/// Until types are coerced, a union has those of its first input.
fn column_types(plan: &LogicalPlan) -> Vec<DataType> {
    let mut types = Vec::from_iter(plan.schema().fields().iter().map(|field| field.data_type().clone()));
    let is_open = |own: &DataType| own.is_null() || own.is_string() || matches!(own, DataType::Timestamp(_, None));
    let mut rest = if types.iter().any(is_open) { vec![plan] } else { Vec::new() };
    while let Some(part) = rest.pop() {
        if matches!(part, LogicalPlan::Union(_) | LogicalPlan::Distinct(Distinct::All(_))) {
            rest.extend(part.inputs());
            continue;
        }
        for (own, field) in types.iter_mut().zip(part.schema().fields()) {
            let other = field.data_type();
            if (own.is_null() && other.is_temporal()) || (is_open(own) && zone_of(other).is_some()) {
                own.clone_from(other);
            }
        }
    }
    types
}
