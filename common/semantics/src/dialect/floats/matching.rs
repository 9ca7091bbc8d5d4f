//! `nullif`, `array_remove` and `array_replace` for floats.
//!
//! They look for their second argument in the first and return what does not match, so a `-0` must match `0` and keep its
//! sign otherwise.
use std::sync::{Arc, LazyLock};

use arrow::{
    array::{AsArray, BooleanArray},
    compute::{cast, kernels::zip::zip},
    datatypes::{DataType, FieldRef, Float64Type},
};
use datafusion::{
    common::Result,
    functions::core::nullif,
    functions_nested::{remove, replace},
    logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature},
};

use super::canonical::Form;
use crate::workarounds::functions::{array_remove, array_replace};

const PREFIX: &str = "ancho_float_";

static FUNCTIONS: LazyLock<[Arc<ScalarUDF>; 7]> = LazyLock::new(|| {
    [
        nullif(),
        array_remove(),
        remove::array_remove_n_udf(),
        remove::array_remove_all_udf(),
        array_replace(),
        replace::array_replace_n_udf(),
        replace::array_replace_all_udf(),
    ]
    .map(|inner| Arc::new(ScalarUDF::from(Matching { name: format!("{PREFIX}{}", inner.name()), inner })))
});

/// All of them.
pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    FUNCTIONS.to_vec()
}

/// The one that takes the place of a built-in function.
pub(super) fn replacement(name: &str) -> Option<Arc<ScalarUDF>> {
    FUNCTIONS.iter().find(|function| function.name().strip_prefix(PREFIX) == Some(name)).cloned()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Matching {
    name: String,
    inner: Arc<ScalarUDF>,
}

impl Matching {
    /// The built-in function, with the two arguments that it compares in a canonical form.
    fn invoke_in(&self, form: Form, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        for arg in args.args.iter_mut().take(2) {
            if let Some(canonical) = form.of(arg)? {
                *arg = canonical;
            }
        }
        self.inner.invoke_with_args(args)
    }
}

impl ScalarUDFImpl for Matching {
    fn name(&self) -> &str {
        &self.name
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        self.inner.schema_name(args)
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn coerce_types(&self, args: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(args)
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        self.inner.return_type(args)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        self.inner.return_field_from_args(args)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Some(wanted) = args.args.get(1).filter(|wanted| wanted.data_type().is_floating()) else {
            return self.invoke_in(Form::Key, args);
        };
        let rows = args.number_rows;
        let wanted = cast(&wanted.to_array(1)?, &DataType::Float64)?;
        let is_zero = BooleanArray::from_unary(wanted.as_primitive::<Float64Type>(), |value| value == 0.0);
        match is_zero.true_count() {
            0 => self.invoke_in(Form::Value, args),
            zeros if zeros == is_zero.len() => self.invoke_in(Form::Key, args),
            _ => {
                let for_zeros = self.invoke_in(Form::Key, args.clone())?.into_array(rows)?;
                let for_others = self.invoke_in(Form::Value, args)?.into_array(rows)?;
                Ok(ColumnarValue::Array(zip(&is_zero, &for_zeros, &for_others)?))
            }
        }
    }
}
