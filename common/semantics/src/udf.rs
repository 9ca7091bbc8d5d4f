//! Scalar functions that are a name, a signature, a rule for their type and a computation.
//!
//! Their arguments arrive as the signature leaves them. `functions::scalar` is for those that coerce theirs by kind.
use std::{
    fmt,
    hash::{Hash, Hasher},
    sync::Arc,
};

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::{
    common::Result,
    logical_expr::{
        ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
    },
};

/// Two are equal if their names and signatures are, so a name must stand for one computation.
pub(crate) struct Udf {
    name: &'static str,
    signature: Signature,
    returns: Box<dyn Fn(&[DataType]) -> Result<DataType> + Send + Sync>,
    invoke: Box<dyn Fn(ScalarFunctionArgs) -> Result<ColumnarValue> + Send + Sync>,
    is_nullable: Box<dyn Fn(&[FieldRef]) -> bool + Send + Sync>,
    is_strict: bool,
    operator: Option<&'static str>,
}

impl Udf {
    pub(crate) fn new(
        name: &'static str,
        signature: Signature,
        returns: impl Fn(&[DataType]) -> Result<DataType> + Send + Sync + 'static,
        invoke: impl Fn(ScalarFunctionArgs) -> Result<ColumnarValue> + Send + Sync + 'static,
    ) -> Self {
        let (returns, invoke) = (Box::new(returns), Box::new(invoke));
        Self { name, signature, returns, invoke, is_nullable: Box::new(|_| true), is_strict: false, operator: None }
    }

    /// An immutable function of `count` arguments of any types.
    pub(crate) fn of_any(
        name: &'static str,
        count: usize,
        returns: impl Fn(&[DataType]) -> Result<DataType> + Send + Sync + 'static,
        invoke: impl Fn(ScalarFunctionArgs) -> Result<ColumnarValue> + Send + Sync + 'static,
    ) -> Self {
        Self::new(name, Signature::any(count, Volatility::Immutable), returns, invoke)
    }

    /// Tells whether the result may be NULL. It gets only arguments whose types were accepted.
    pub(crate) fn nullable_if(self, is_nullable: impl Fn(&[FieldRef]) -> bool + Send + Sync + 'static) -> Self {
        Self { is_nullable: Box::new(is_nullable), ..self }
    }

    /// Its result is NULL only if an argument is.
    pub(crate) fn adding_no_nulls(self) -> Self {
        self.nullable_if(|arguments| arguments.iter().any(|field| field.is_nullable()))
    }

    /// Its result is NULL whenever an argument is, and the optimizer may rely on that.
    pub(crate) fn strict(self) -> Self {
        Self { is_strict: true, ..self }
    }

    /// A call is named like its arguments with `operator` between them.
    pub(crate) fn named_as_operator(self, operator: &'static str) -> Self {
        Self { operator: Some(operator), ..self }
    }

    /// A call is named like its first argument.
    pub(crate) fn named_as_argument(self) -> Self {
        self.named_as_operator("")
    }

    pub(crate) fn function(self) -> Arc<ScalarUDF> {
        Arc::new(ScalarUDF::from(self))
    }
}

impl fmt::Debug for Udf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for Udf {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.signature == other.signature
    }
}

impl Eq for Udf {}

impl Hash for Udf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Udf {
    fn name(&self) -> &str {
        self.name
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        let names: Vec<String> = args.iter().map(|argument| argument.schema_name().to_string()).collect();
        Ok(match self.operator {
            Some("") => names.into_iter().next().unwrap_or_default(),
            Some(operator) => names.join(operator),
            None => format!("{}({})", self.name, names.join(",")),
        })
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        (self.returns)(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let types: Vec<DataType> = args.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        Ok(Arc::new(Field::new(self.name, self.return_type(&types)?, (self.is_nullable)(args.arg_fields))))
    }

    fn is_strict(&self) -> bool {
        self.is_strict
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        (self.invoke)(args)
    }
}
