//! Functions that keep the value of their argument, for rules to put around an expression.
use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::{
    common::utils::take_function_args,
    error::Result,
    logical_expr::{
        ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
    },
};

use super::null_slots;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Identity {
    /// Hides its argument from pruning and from the analysis of orders and bounds.
    Opaque,
    /// Also removes what Arrow keeps in the slots of NULL lists and structs.
    ClearNullSlots,
}

impl Identity {
    pub(super) fn function(self) -> Arc<ScalarUDF> {
        Arc::new(ScalarUDF::from(Function { kind: self, signature: Signature::any(1, Volatility::Immutable) }))
    }

    /// `expr` inside this function, unless it is there already.
    pub(super) fn around(self, expr: Expr) -> Expr {
        match &expr {
            Expr::ScalarFunction(call) if call.name() == self.name() => expr,
            _ => self.function().call(vec![expr]),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Opaque => "ancho_opaque",
            Self::ClearNullSlots => "ancho_clear_null_slots",
        }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function {
    kind: Identity,
    signature: Signature,
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        self.kind.name()
    }

    /// The name of the argument: an alias would not do inside a grouping set.
    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        let [argument] = take_function_args(self.name(), args)?;
        Ok(argument.schema_name().to_string())
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        let [data_type] = take_function_args(self.name(), types)?;
        Ok(data_type.clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let [field] = take_function_args(self.name(), args.arg_fields)?;
        Ok(Arc::new(field.as_ref().clone().with_name(self.name())))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [value] = take_function_args(self.name(), args.args)?;
        if self.kind == Identity::Opaque {
            return Ok(value);
        }
        null_slots::clear(value.into_array(args.number_rows)?).map(ColumnarValue::Array)
    }
}
