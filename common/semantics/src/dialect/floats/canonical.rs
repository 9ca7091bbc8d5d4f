//! Canonical forms of floats, also inside nested values, and the functions that compute them.
use std::sync::{Arc, LazyLock};

use arrow::{
    array::{Array, ArrayRef, ArrowNativeTypeOp, ArrowPrimitiveType, AsArray, make_array},
    datatypes::{DataType, FieldRef, Float16Type, Float32Type, Float64Type},
};
use datafusion::{
    common::{DFSchema, Result, ScalarValue, utils::take_function_args},
    logical_expr::{
        ColumnarValue, Expr, ExprSchemable, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
        Volatility, expr::ScalarFunction, interval_arithmetic::Interval,
    },
};

type Half = <Float16Type as ArrowPrimitiveType>::Native;

/// How much is normalized.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Form {
    /// One NaN and one zero: equal values have equal bits.
    Key,
    /// One NaN; zeros keep their sign. For values that are ordered and then returned, where either zero may come first.
    Value,
}

impl Form {
    /// The name of its function.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Key => "ancho_float_key",
            Self::Value => "ancho_float_value",
        }
    }

    /// The function that puts its argument into this form.
    pub(super) fn function(self) -> Arc<ScalarUDF> {
        static FUNCTIONS: LazyLock<[Arc<ScalarUDF>; 2]> = LazyLock::new(|| {
            let signature = || Signature::any(1, Volatility::Immutable);
            [Form::Key, Form::Value].map(|form| Arc::new(ScalarUDF::from(Canonical { form, signature: signature() })))
        });
        Arc::clone(&FUNCTIONS[self as usize])
    }

    /// The form for values of a type that are ordered and returned. Between nested values, zeros must tie for the next
    /// element to decide.
    pub(super) fn for_ordering(data_type: &DataType) -> Self {
        if data_type.is_nested() { Self::Key } else { Self::Value }
    }

    /// Makes an expression yield this form, if it may yield another. Returns whether it changed.
    pub(super) fn apply(self, expr: &mut Expr, schema: &DFSchema) -> bool {
        let is_canonical = match &mut *expr {
            Expr::Alias(alias) => return self.apply(&mut alias.expr, schema),
            Expr::ScalarFunction(call) => [self.name(), Self::Key.name()].contains(&call.name()),
            Expr::Literal(value, _) => matches!(self.of_scalar(value), Ok(None)),
            Expr::Cast(cast) => cast.expr.get_type(schema).is_ok_and(|from| from.is_integer() || from.is_decimal()),
            _ => false,
        };
        if is_canonical || !expr.get_type(schema).is_ok_and(|data_type| has_floats(&data_type)) {
            return false;
        }
        *expr = Expr::ScalarFunction(ScalarFunction::new_udf(self.function(), vec![std::mem::take(expr)]));
        true
    }

    /// [`apply`](Self::apply) for each of several expressions.
    pub(super) fn apply_all<'a>(self, exprs: impl IntoIterator<Item = &'a mut Expr>, schema: &DFSchema) -> bool {
        exprs.into_iter().filter_map(|expr| self.apply(expr, schema).then_some(())).count() > 0
    }

    /// The values in this form; `None` if they are in it already.
    pub(super) fn of(self, value: &ColumnarValue) -> Result<Option<ColumnarValue>> {
        Ok(match value {
            ColumnarValue::Array(array) => self.of_array(array)?.map(ColumnarValue::Array),
            ColumnarValue::Scalar(scalar) => self.of_scalar(scalar)?.map(ColumnarValue::Scalar),
        })
    }

    pub(super) fn of_scalar(self, scalar: &ScalarValue) -> Result<Option<ScalarValue>> {
        if !has_floats(&scalar.data_type()) {
            return Ok(None);
        }
        self.of_array(&scalar.to_array()?)?.map(|array| ScalarValue::try_from_array(&array, 0)).transpose()
    }

    fn of_array(self, array: &ArrayRef) -> Result<Option<ArrayRef>> {
        match array.data_type() {
            DataType::Float16 => Ok(self.of_floats::<Float16Type>(array, Half::NAN)),
            DataType::Float32 => Ok(self.of_floats::<Float32Type>(array, f32::NAN)),
            DataType::Float64 => Ok(self.of_floats::<Float64Type>(array, f64::NAN)),
            other if has_floats(other) => self.of_children(array),
            _ => Ok(None),
        }
    }

    fn of_floats<T: ArrowPrimitiveType>(self, array: &ArrayRef, nan: T::Native) -> Option<ArrayRef> {
        let canonical = |value: T::Native| match value.partial_cmp(&T::Native::ZERO) {
            None => nan,
            Some(order) if order.is_eq() && self == Self::Key => T::Native::ZERO,
            Some(_) => value,
        };
        let floats = array.as_primitive::<T>();
        // No early exit, so that the loop is vectorized. `is_eq` compares bits.
        let unchanged = floats.values().iter().fold(true, |all, value| all & canonical(*value).is_eq(*value));
        (!unchanged).then(|| Arc::new(floats.unary::<_, T>(canonical)) as ArrayRef)
    }

    fn of_children(self, array: &ArrayRef) -> Result<Option<ArrayRef>> {
        let data = array.to_data();
        let mut children = data.child_data().to_vec();
        let mut changed = false;
        for child in &mut children {
            if let Some(canonical) = self.of_array(&make_array(child.clone()))? {
                *child = canonical.to_data();
                changed = true;
            }
        }
        Ok(if changed { Some(make_array(data.into_builder().child_data(children).build()?)) } else { None })
    }
}

/// Whether values of a type are floats or contain some.
pub(super) fn has_floats(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item)
        | DataType::LargeList(item)
        | DataType::ListView(item)
        | DataType::LargeListView(item)
        | DataType::FixedSizeList(item, _)
        | DataType::Map(item, _)
        | DataType::RunEndEncoded(_, item) => has_floats(item.data_type()),
        DataType::Struct(fields) => fields.iter().any(|field| has_floats(field.data_type())),
        DataType::Dictionary(_, values) => has_floats(values),
        other => other.is_floating(),
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Canonical {
    form: Form,
    signature: Signature,
}

impl ScalarUDFImpl for Canonical {
    fn name(&self) -> &str {
        self.form.name()
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        let [value] = take_function_args(self.name(), args)?;
        Ok(value.schema_name().to_string())
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        let [value] = take_function_args(self.name(), args)?;
        Ok(value.clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let [value] = take_function_args(self.name(), args.arg_fields)?;
        Ok(Arc::clone(value))
    }

    fn is_strict(&self) -> bool {
        true
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [value] = take_function_args(self.name(), args.args)?;
        Ok(self.form.of(&value)?.unwrap_or(value))
    }

    fn evaluate_bounds(&self, args: &[&Interval]) -> Result<Interval> {
        let [value] = take_function_args(self.name(), args)?;
        Interval::make_unbounded(&value.data_type())
    }
}
