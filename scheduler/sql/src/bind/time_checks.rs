//! A number does not pass for a date or a time. DataFusion would read `d > 2024-06-01` as a comparison with day 2017 after 1970.
use ancho_core::{
    convert::type_name,
    error::{Condition, Error, Result},
    expressions::compares,
    schema::item_of,
};
use arrow::datatypes::DataType;
use datafusion::{
    common::DFSchema,
    logical_expr::{
        Expr,
        expr::{InSubquery, SetComparison},
    },
};

use super::{
    Binder,
    lists::{Operand, operand},
};
use crate::dialect::{numbers::type_of, time_casts::REMEDY};

impl Binder<'_> {
    /// Checks the values that meet in the topmost operator.
    pub(super) fn check_operands(&self, expr: &Expr, schema: &DFSchema) -> Result<()> {
        let check = |values: Vec<&Expr>, condition| {
            self.check_meeting(values.into_iter().map(|value| type_of(value, schema)), condition)
        };
        let (compared, chosen) = (Condition::UnknownFunction, Condition::TypeMismatch);
        match expr {
            Expr::Alias(alias) => self.check_operands(&alias.expr, schema),
            Expr::BinaryExpr(pair) if compares(pair.op) => check(vec![&*pair.left, &*pair.right], compared),
            Expr::Between(range) => check(vec![&*range.expr, &*range.low, &*range.high], compared),
            Expr::InList(list) => check(list.list.iter().chain([&*list.expr]).collect(), compared),
            Expr::Case(case) => {
                let (whens, thens): (Vec<&Expr>, Vec<&Expr>) =
                    case.when_then_expr.iter().map(|(when, then)| (&**when, &**then)).unzip();
                if let Some(value) = case.expr.as_deref() {
                    check([whens, vec![value]].concat(), compared)?;
                }
                check(thens.into_iter().chain(case.else_expr.as_deref()).collect(), chosen)
            }
            Expr::InSubquery(InSubquery { expr, subquery, .. })
            | Expr::SetComparison(SetComparison { expr, subquery, .. }) => {
                let members = subquery.subquery.schema().fields().iter().map(|field| field.data_type().clone());
                self.check_meeting(members.chain([type_of(expr, schema)]), compared)
            }
            Expr::WindowFunction(call) if matches!(call.fun.name(), "lag" | "lead") => {
                check(call.params.args.iter().step_by(2).collect(), compared)
            }
            Expr::ScalarFunction(call) => match call.name() {
                "coalesce" | "greatest" | "least" | "make_array" | "nvl" => check(call.args.iter().collect(), chosen),
                "nullif" => check(call.args.iter().collect(), compared),
                "nvl2" => check(call.args.iter().skip(1).collect(), chosen),
                name => {
                    let meets = |at: &usize| operand(name, *at).is_some_and(|own| own != Operand::Other);
                    check((0..call.args.len()).filter(meets).map(|at| &call.args[at]).collect(), compared)
                }
            },
            _ => Ok(()),
        }
    }

    /// Checks the types of values that get a common one. Lists count as their elements.
    pub(super) fn check_meeting(&self, types: impl IntoIterator<Item = DataType>, condition: Condition) -> Result<()> {
        if self.dialect.is_former() {
            return Ok(());
        }
        let (mut number, mut time) = (None, None);
        for mut own in types {
            while let Some(item) = item_of(&own) {
                own = item.data_type().clone();
            }
            if own.is_numeric() {
                number = Some(own);
            } else if own.is_temporal() {
                time = Some(own);
            }
        }
        let Some((number, time)) = number.zip(time) else { return Ok(()) };
        let message = format!("{} and {} have no common type; {REMEDY}", type_name(&time), type_name(&number));
        Err(Error::invalid(message).with(condition))
    }
}
