//! Calls over a frame with `EXCLUDE`, as calls of the window functions that leave those rows out.
use ancho_core::{
    dialect::folded,
    error::{Error, Result},
};
use ancho_semantics::functions::excluding::{AGGREGATES, PREFIX};
use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArguments, Ident, NullTreatment, ObjectName, Value, WindowFrameBound, WindowType,
};

use crate::{
    parse::frame_exclusion::MARK,
    syntax::{argument, binary, function_name, plain_arguments},
};

/// The window functions that do not look at the frame.
const FRAMELESS: [&str; 8] = ["cume_dist", "dense_rank", "lag", "lead", "ntile", "percent_rank", "rank", "row_number"];

/// Restores the start of the call's frame, and returns what the frame excludes.
fn take_exclusion(call: &mut Function) -> Option<Expr> {
    let Some(WindowType::WindowSpec(window)) = &mut call.over else { return None };
    let start = &mut window.window_frame.as_mut()?.start_bound;
    let (WindowFrameBound::Preceding(offset) | WindowFrameBound::Following(offset)) = start else { return None };
    let Expr::Function(mark) = offset.as_deref()? else { return None };
    if function_name(mark)? != MARK {
        return None;
    }
    let [what, bound] = <[Expr; 2]>::try_from(plain_arguments(mark)?).ok()?;
    match &bound {
        Expr::Identifier(word) if folded(word) == "unbounded" => *offset = None,
        Expr::Identifier(word) if folded(word) == "current" => *start = WindowFrameBound::CurrentRow,
        _ => *offset = Some(Box::new(bound)),
    }
    Some(what)
}

/// Rewrites a call whose named window has been written out.
pub(crate) fn of_call(call: &mut Function) -> Result<()> {
    let Some(what) = take_exclusion(call) else { return Ok(()) };
    let name = function_name(call).unwrap_or_default();
    if FRAMELESS.contains(&name.as_str()) {
        return Ok(());
    }
    let refused = || Error::unsupported(format!("EXCLUDE is not supported in the frame of this call of {name}"));
    let (true, FunctionArguments::List(list)) = (AGGREGATES.contains(&name.as_str()), &mut call.args) else {
        return Err(refused());
    };
    let mut nulls = call.null_treatment.take();
    for clause in list.clauses.drain(..) {
        let FunctionArgumentClause::IgnoreOrRespectNulls(treatment) = clause else { return Err(refused()) };
        nulls = Some(treatment);
    }
    let mut wanted = call.filter.take().map_or_else(|| Expr::value(Value::Boolean(true)), |filter| *filter);
    match list.args.first_mut() {
        Some(FunctionArg::Unnamed(star @ FunctionArgExpr::Wildcard)) => {
            *star = FunctionArgExpr::Expr(Expr::value(Value::Number("1".to_owned(), false)));
        }
        Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(value))) if nulls == Some(NullTreatment::IgnoreNulls) => {
            let has_value = Expr::IsNotNull(Box::new(Expr::Nested(Box::new(value.clone()))));
            wanted = binary(wanted, BinaryOperator::And, has_value);
        }
        _ => {}
    }
    let distinct = list.duplicate_treatment.take() == Some(DuplicateTreatment::Distinct);
    let own = [what, wanted, Expr::value(Value::Boolean(distinct))].map(argument);
    list.args = own.into_iter().chain(std::mem::take(&mut list.args)).collect();
    call.name = ObjectName::from(vec![Ident::new(format!("{PREFIX}{name}"))]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ast::templates::filled;

    #[test]
    fn the_frame_stays_and_the_exclusion_becomes_an_argument() {
        for (call, expected) in [
            (
                "count(*) OVER (ROWS BETWEEN CURRENT ROW AND 1 FOLLOWING EXCLUDE TIES)",
                "ancho_excluding_count('ties', true, false, 1) OVER (ROWS BETWEEN CURRENT ROW AND 1 FOLLOWING)",
            ),
            (
                "sum(DISTINCT a) FILTER (WHERE b) OVER (ORDER BY a RANGE UNBOUNDED PRECEDING exclude current row)",
                "ancho_excluding_sum('current row', b, true, a) OVER (ORDER BY a RANGE UNBOUNDED PRECEDING)",
            ),
            ("sum(a) OVER (ROWS 2 PRECEDING EXCLUDE NO OTHERS)", "sum(a) OVER (ROWS 2 PRECEDING)"),
            ("rank() OVER (ROWS (1 + 1) PRECEDING EXCLUDE GROUP)", "rank() OVER (ROWS (1 + 1) PRECEDING)"),
        ] {
            let Expr::Function(mut call) = filled(call, &[]).unwrap() else { panic!("{call}") };
            of_call(&mut call).unwrap();
            assert_eq!(call.to_string(), expected);
        }
    }
}
