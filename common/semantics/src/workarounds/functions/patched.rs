//! A built-in scalar function with single methods replaced. By default, it keeps the name and the aliases of the original.
use std::{fmt::Debug, hash::Hash, sync::Arc};

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::{
    config::ConfigOptions,
    error::Result,
    logical_expr::{
        ColumnarValue, Documentation, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
        preimage::PreimageResult,
        simplify::{ExprSimplifyResult, SimplifyContext},
        type_coercion::functions::fields_with_udf,
    },
};

/// The methods that can be replaced. Each gets the built-in function and delegates to it by default.
///
/// A patched function promises nothing about the order or the bounds of its results.
pub(crate) trait Patch: Debug + Eq + Hash + Send + Sync + Sized + 'static {
    /// Whether [`coerce`](Self::coerce) decides the argument types instead of the built-in signature.
    const COERCES: bool = false;

    fn coerce(&self, builtin: &ScalarUDF, types: &[DataType]) -> Result<Vec<DataType>> {
        builtin.coerce_types(types)
    }

    /// The one name that the function has, where the built-in name and its aliases differ in meaning.
    fn only_name(&self) -> Option<&'static str> {
        None
    }

    /// The result type, if the built-in function is not the one to take arguments of these types.
    fn overload_type(&self, _builtin: &ScalarUDF, _types: &[DataType]) -> Result<Option<DataType>> {
        Ok(None)
    }

    /// A copy of the patch, if the built-in function depends on the options of its session.
    fn for_other_options(&self) -> Option<Self> {
        None
    }

    /// The result type, given that of the built-in function.
    fn result_type(&self, builtin: DataType) -> DataType {
        builtin
    }

    fn simplify(&self, builtin: &ScalarUDF, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        builtin.simplify(args, info)
    }

    fn preimage(
        &self,
        builtin: &ScalarUDF,
        args: &[Expr],
        value: &Expr,
        info: &SimplifyContext,
    ) -> Result<PreimageResult> {
        builtin.preimage(args, value, info)
    }

    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        builtin.inner().invoke_with_args(args)
    }

    /// `builtin` with this patch.
    fn on(self, builtin: Arc<ScalarUDF>) -> Arc<ScalarUDF> {
        let signature = builtin.signature();
        let signature = if Self::COERCES { Signature::user_defined(signature.volatility) } else { signature.clone() };
        Arc::new(ScalarUDF::from(Patched { builtin, signature, patch: self }))
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Patched<P> {
    builtin: Arc<ScalarUDF>,
    signature: Signature,
    patch: P,
}

impl<P: Patch> ScalarUDFImpl for Patched<P> {
    fn name(&self) -> &str {
        self.patch.only_name().unwrap_or(self.builtin.name())
    }

    fn aliases(&self) -> &[String] {
        if self.patch.only_name().is_some() { &[] } else { self.builtin.aliases() }
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        if self.name() == self.builtin.name() {
            return self.builtin.schema_name(args);
        }
        // As the planner names the call of an alias.
        Ok(format!("{}({})", self.name(), args.iter().map(Expr::to_string).collect::<Vec<_>>().join(",")))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.patch.coerce(&self.builtin, types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        match self.patch.overload_type(&self.builtin, types)? {
            Some(data_type) => Ok(data_type),
            None => Ok(self.patch.result_type(self.builtin.return_type(types)?)),
        }
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let types: Vec<DataType> = args.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        if let Some(data_type) = self.patch.overload_type(&self.builtin, &types)? {
            return Ok(Arc::new(Field::new(self.name(), data_type, true)));
        }
        let field = Arc::unwrap_or_clone(self.builtin.return_field_from_args(args)?);
        let data_type = self.patch.result_type(field.data_type().clone());
        Ok(Arc::new(field.with_data_type(data_type)))
    }

    fn with_updated_config(&self, config: &ConfigOptions) -> Option<ScalarUDF> {
        let patch = self.patch.for_other_options()?;
        Some(Arc::unwrap_or_clone(patch.on(Arc::new(self.builtin.inner().with_updated_config(config)?))))
    }

    fn is_strict(&self) -> bool {
        self.builtin.inner().is_strict()
    }

    fn short_circuits(&self) -> bool {
        self.builtin.short_circuits()
    }

    fn conditional_arguments<'a>(&self, args: &'a [Expr]) -> Option<(Vec<&'a Expr>, Vec<&'a Expr>)> {
        self.builtin.inner().conditional_arguments(args)
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        self.patch.simplify(&self.builtin, args, info)
    }

    fn preimage(&self, args: &[Expr], value: &Expr, info: &SimplifyContext) -> Result<PreimageResult> {
        self.patch.preimage(&self.builtin, args, value, info)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.patch.invoke(&self.builtin, args)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.builtin.documentation()
    }
}

/// The types that `function` takes arguments of these types in, whatever its kind of signature.
pub(super) fn coerced(function: &ScalarUDF, types: &[DataType]) -> Result<Vec<DataType>> {
    let fields: Vec<_> = types.iter().map(|given| Arc::new(Field::new("", given.clone(), true))).collect();
    Ok(fields_with_udf(&fields, function)?.iter().map(|field| field.data_type().clone()).collect())
}

/// Casts an argument of a call.
pub(super) fn cast_argument(args: &mut ScalarFunctionArgs, index: usize, to: &DataType) -> Result<()> {
    if let (Some(value), Some(field)) = (args.args.get_mut(index), args.arg_fields.get_mut(index)) {
        *value = value.cast_to(to, None)?;
        *field = Arc::new(field.as_ref().clone().with_data_type(to.clone()));
    }
    Ok(())
}
