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

#[cfg(test)]
mod tests {
    use ancho_core::error::Error;
    use datafusion::prelude::SessionContext;

    use crate::limits::guarded;

    fn context() -> SessionContext {
        SessionContext::new_with_state(guarded(SessionContext::new().state()).unwrap())
    }

    #[tokio::test]
    async fn a_type_that_doubles_is_refused_at_the_step_that_exceeds_the_limit() {
        for double in [
            "struct(a, a)",
            "named_struct('x', a, 'y', a)",
            "{x: a, y: a}",
            "make_array(struct(a, a))",
            "make_map(a, a)",
            "map(make_array(a), make_array(a))",
        ] {
            let sql = format!("SELECT 1 AS a{}", format!(" |> SELECT {double} AS a").repeat(16));
            let error = Error::from(context().sql(&sql).await.map(drop).unwrap_err());
            assert!(error.sqlstate() == "54001" && error.message.contains("nested fields"), "{double}: {error}");
        }
    }

    #[tokio::test]
    async fn the_optimizer_sees_through_a_constructor() {
        let sql = "SELECT get_field(named_struct('x', value), 'x') AS v FROM range(3)";
        let plan = context().sql(sql).await.unwrap().into_optimized_plan().unwrap();
        assert!(!plan.to_string().contains("named_struct"), "{plan}");
    }
}
