//! Checks the type of each struct and map as it is built.
//!
//! `struct(a, a)` doubles a type at each level. So while a statement is
//! planned, the functions that build these types are wrapped; the optimizer gets the originals back.
use std::sync::Arc;

use ancho_core::limits::types;
use datafusion::{
    arrow::datatypes::{DataType, FieldRef},
    error::Result,
    execution::SessionState,
    logical_expr::{
        ColumnarValue, Documentation, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
        simplify::{ExprSimplifyResult, SimplifyContext},
    },
};

/// The session's constructors, with the check.
pub(super) fn functions(session: &SessionState) -> Vec<Arc<ScalarUDF>> {
    let found = ["struct", "named_struct", "map"].into_iter().filter_map(|name| session.scalar_functions().get(name));
    found.map(|function| Arc::new(ScalarUDF::from(Constructor(Arc::clone(function))))).collect()
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Constructor(pub(crate) Arc<ScalarUDF>);

impl ScalarUDFImpl for Constructor {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn aliases(&self) -> &[String] {
        self.0.aliases()
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        self.0.schema_name(args)
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.0.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let field = self.0.return_field_from_args(args)?;
        types::check_fields(field.data_type())?;
        Ok(field)
    }

    /// The optimizer knows the originals by their Rust types.
    fn simplify(&self, args: Vec<Expr>, _: &SimplifyContext) -> Result<ExprSimplifyResult> {
        Ok(ExprSimplifyResult::Simplified(self.0.call(args)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.0.invoke_with_args(args)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.0.documentation()
    }
}
