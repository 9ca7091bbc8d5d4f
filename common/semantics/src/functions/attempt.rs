//! `try(value)`: NULL in each row whose data makes the value fail.
//!
//! The value is the body of a lambda, so that the function decides for which rows it is computed.
use std::{
    ops::Range,
    sync::{Arc, LazyLock},
};

use ancho_core::{
    error::{Condition, Error, ErrorKind},
    tree::Tree,
};
use arrow::{
    array::{ArrayRef, BooleanArray, new_null_array},
    compute::concat,
    datatypes::{DataType, Field, FieldRef},
};
use datafusion::{
    common::{Result, internal_err, tree_node::Transformed},
    error::DataFusionError,
    logical_expr::{
        ColumnarValue, Expr, HigherOrderFunctionArgs, HigherOrderReturnFieldArgs, HigherOrderSignature, HigherOrderUDF,
        HigherOrderUDFImpl, LambdaArgument, LambdaParametersProgress, ValueOrLambda, Volatility,
        expr::{HigherOrderFunction, Lambda, LambdaVariable},
        when,
    },
};

const NAME: &str = "ancho_try";

/// The function, for sessions that decode plans.
#[must_use]
pub fn function() -> Arc<HigherOrderUDF> {
    static FUNCTION: LazyLock<Arc<HigherOrderUDF>> = LazyLock::new(|| {
        let (arguments, volatility) = (vec![ValueOrLambda::Lambda(())], Volatility::Immutable);
        Arc::new(HigherOrderUDF::new_from_impl(Attempt(HigherOrderSignature::exact(arguments, volatility))))
    });
    Arc::clone(&FUNCTION)
}

/// The call for a value. No lambda around it may have a `parameter` of that name.
///
/// # Errors
/// Only what building an expression can raise.
pub fn call(value: Expr, parameter: String) -> Result<Expr> {
    let is_wanted = Expr::LambdaVariable(LambdaVariable::new(parameter.clone(), Some(always(&parameter))));
    // The optimizer fails a statement on a cast of a constant that does not fit, unless it cannot see the constant.
    let guarded = value.transform_up(|mut part| {
        if let Expr::Cast(cast) = &mut part
            && !cast.expr.any_column_refs()
            && cast.expr.as_literal().is_none_or(|constant| constant.cast_to(cast.field.data_type()).is_err())
        {
            *cast.expr = when(is_wanted.clone(), std::mem::take(&mut *cast.expr)).end()?;
        }
        Ok(Transformed::yes(part))
    })?;
    let lambda = Expr::Lambda(Lambda { params: vec![parameter], body: Box::new(guarded.data) });
    Ok(Expr::HigherOrderFunction(HigherOrderFunction::new(function(), vec![lambda])))
}

/// The value of a [`call`].
#[must_use]
pub fn value_of(call: &HigherOrderFunction) -> Option<&Expr> {
    match call.args.as_slice() {
        [Expr::Lambda(lambda)] if call.func.name() == NAME => Some(&lambda.body),
        _ => None,
    }
}

/// The lambda's parameter, which is true in every row.
fn always(name: &str) -> FieldRef {
    Arc::new(Field::new(name, DataType::Boolean, true))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Attempt(HigherOrderSignature);

impl HigherOrderUDFImpl for Attempt {
    fn name(&self) -> &str {
        NAME
    }

    fn signature(&self) -> &HigherOrderSignature {
        &self.0
    }

    fn lambda_parameters(
        &self,
        _: usize,
        _: &[ValueOrLambda<FieldRef, Option<FieldRef>>],
    ) -> Result<LambdaParametersProgress> {
        Ok(LambdaParametersProgress::Complete(vec![vec![always("always")]]))
    }

    fn coerce_value_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(types.to_vec())
    }

    fn return_field_from_args(&self, args: HigherOrderReturnFieldArgs) -> Result<FieldRef> {
        let [ValueOrLambda::Lambda(value)] = args.arg_fields else { return internal_err!("{NAME} takes a lambda") };
        Ok(Arc::new(Field::new(NAME, value.data_type().clone(), true)))
    }

    /// No part of the value may be computed outside of the call.
    fn short_circuits(&self) -> bool {
        true
    }

    fn invoke_with_args(&self, args: HigherOrderFunctionArgs) -> Result<ColumnarValue> {
        let [ValueOrLambda::Lambda(value)] = args.args.as_slice() else {
            return internal_err!("{NAME} takes a lambda");
        };
        let (mut pending, mut parts) = (Vec::from_iter(Some(0..args.number_rows)), Vec::new());
        // Rows that fail are halved until each stands alone.
        while let Some(rows) = pending.pop() {
            match computed(value, &rows).map_err(Error::from) {
                Ok(part) => parts.push(part),
                Err(error) if !is_of_data(&error) => return Err(DataFusionError::from(error)),
                Err(_) if rows.len() < 2 => parts.push(new_null_array(args.return_type(), rows.len())),
                Err(_) => {
                    let middle = rows.start + rows.len() / 2;
                    pending.extend([middle..rows.end, rows.start..middle]);
                }
            }
        }
        Ok(ColumnarValue::Array(concat(&Vec::from_iter(parts.iter().map(|part| part.as_ref())))?))
    }
}

fn computed(value: &LambdaArgument, rows: &Range<usize>) -> Result<ArrayRef> {
    let always = || -> Result<ArrayRef> { Ok(Arc::new(BooleanArray::from(vec![true; rows.len()]))) };
    let result = value.evaluate(&[&always], |columns| {
        Ok(columns.iter().map(|column| column.slice(rows.start, rows.len())).collect())
    });
    result?.into_array(rows.len())
}

/// A limit on sizes depends on the other rows too, so it stays an error.
fn is_of_data(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::Invalid | ErrorKind::OutOfRange) && !error.has_condition(Condition::LimitExceeded)
}
