//! Casts of strings to lists and binary strings read their [text forms](literals), which Arrow does not know. No report
//! is known.
use std::sync::Arc;

use ancho_core::{
    calendar::{infinity, offsets::changing_zone},
    expressions::{columns_of, try_changed},
    literals,
    schema::item_of,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, ListArray},
    compute::{CastOptions, cast, cast_with_options},
    datatypes::{DataType, Field},
};
use datafusion::{
    common::{
        DFSchema, ScalarValue,
        tree_node::Transformed,
        utils::{base_type, take_function_args},
    },
    error::Result,
    logical_expr::{
        Cast, ColumnarValue, Expr, ExprSchemable, LogicalPlan, ScalarFunctionArgs, ScalarUDF, TryCast, lit,
    },
};

use super::{spellings, time::offsets};
use crate::udf::Udf;

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    [Mode::Strict, Mode::Lenient, Mode::Verbatim].map(Mode::function).into()
}

/// The rule, by the casts that it sees.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReadTextForms {
    /// Before type coercion: those that are written, and those into the columns of a table.
    Explicit,
    /// After it. Only literals are read: `encode(name, 'hex')` is of the name's own bytes.
    Implicit,
}

impl ReadTextForms {
    pub(crate) fn analyze(&self, node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let schema = columns_of(&node)?;
        try_changed(node, |mut expr| {
            let is_changed = self.read_operand(&mut expr, &schema)?;
            Ok(Transformed::new_transformed(expr, is_changed))
        })
    }

    fn read_operand(&self, expr: &mut Expr, schema: &DFSchema) -> Result<bool> {
        let (operand, to, mode) = match expr {
            Expr::Cast(Cast { expr, field }) => (expr.as_mut(), field.data_type(), Mode::Strict),
            Expr::TryCast(TryCast { expr, field }) => (expr.as_mut(), field.data_type(), Mode::Lenient),
            _ => return Ok(false),
        };
        if let (Expr::ScalarFunction(list), DataType::List(item), Mode::Strict) = (&mut *operand, to, mode)
            && list.name() == "make_array"
            && item.data_type().is_binary()
        {
            for element in &mut list.args {
                *element = datafusion::logical_expr::cast(std::mem::take(element), item.data_type().clone());
                self.read_operand(element, schema)?;
            }
            return Ok(true);
        }
        let is_read = |from: DataType| {
            is_string(&from) || (item_of(to).is_some() && base_type(to).is_binary() && is_string(&base_type(&from)))
        };
        if !literals::has_text_form(to) || !operand.get_type(schema).is_ok_and(is_read) {
            return Ok(false);
        }
        let text = std::mem::take(operand).unalias();
        let mode = if *self == Self::Implicit && text.as_literal().is_none() { Mode::Verbatim } else { mode };
        // A malformed literal fails only if it is evaluated.
        let constant = text.as_literal().and_then(|text| mode.read_one(text, to).ok());
        *operand = match constant {
            Some(value) => lit(value),
            None => mode.function().call(vec![text, lit(ScalarValue::try_from(to)?)]),
        };
        Ok(true)
    }
}

/// An element as Arrow reads it, also at a local time that its zone skips or repeats.
fn respell(text: &str, to: &DataType) -> Option<String> {
    let spelled = spellings::respell(text, to);
    changing_zone(to).and_then(|zone| offsets::instant(spelled.as_deref().unwrap_or(text), &zone)).or(spelled)
}

fn is_string(data_type: &DataType) -> bool {
    data_type.is_string() || matches!(data_type, DataType::Dictionary(_, values) if values.is_string())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Mode {
    Strict,
    Lenient,
    /// Arrow's cast, in a form that a second analysis does not take for an explicit one.
    Verbatim,
}

impl Mode {
    /// Takes a string or a list of them, and a NULL of the result's type.
    pub(super) fn function(self) -> Arc<ScalarUDF> {
        let name = match self {
            Self::Strict => "ancho_read_text",
            Self::Lenient => "ancho_try_read_text",
            Self::Verbatim => "ancho_verbatim_text",
        };
        Udf::of_any(name, 2, move |types| return_type(name, types), move |call| invoke(name, self, call))
            .nullable_if(move |fields| fields[0].is_nullable() || self == Self::Lenient)
            .function()
    }

    fn read(self, strings: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
        Ok(match self {
            Self::Verbatim => cast(strings, to)?,
            _ if item_of(strings.data_type()).is_some() => {
                cast_with_options(&self.read_items(strings, &base_type(to))?, to, &self.options())?
            }
            _ => literals::read(strings, to, self == Self::Lenient, respell)?,
        })
    }

    /// Reads the strings in lists of any depth as single ones are read.
    fn read_items(self, values: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
        if let Some(item) = item_of(values.data_type()) {
            let lists = cast(values, &DataType::List(Arc::clone(item)))?;
            let lists = lists.as_list::<i32>();
            let items = self.read_items(lists.values(), to)?;
            let field = Arc::new(Field::new_list_field(items.data_type().clone(), true));
            return Ok(Arc::new(ListArray::try_new(field, lists.offsets().clone(), items, lists.nulls().cloned())?));
        }
        if to.is_binary() {
            return self.read(values, to);
        }
        let spelled = offsets::respelled(values, &|text| respell(text, to))?;
        let read = |texts: &ArrayRef| cast_with_options(texts, to, &self.options());
        Ok(if infinity::of(to).is_some() { infinity::around(&spelled, read)? } else { read(&spelled)? })
    }

    fn options(self) -> CastOptions<'static> {
        CastOptions { safe: self == Self::Lenient, ..CastOptions::default() }
    }

    fn read_one(self, text: &ScalarValue, to: &DataType) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&self.read(&text.to_array()?, to)?, 0)
    }
}

fn return_type(name: &str, types: &[DataType]) -> Result<DataType> {
    let [_, to] = take_function_args(name, types)?;
    Ok(to.clone())
}

fn invoke(name: &str, mode: Mode, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let [text, _] = take_function_args(name, &args.args)?;
    match text {
        ColumnarValue::Scalar(text) => mode.read_one(text, args.return_type()).map(ColumnarValue::Scalar),
        ColumnarValue::Array(texts) => mode.read(texts, args.return_type()).map(ColumnarValue::Array),
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_text_forms_are_not_read() {
        still_wrong(&["SELECT CAST('{a,b}' AS TEXT[])"], &["[a, b]"], Rows(&["[{a,b}]"])).await;
        still_wrong(&[r"SELECT CAST('\x41' AS BYTEA)"], &["41"], Rows(&["5c783431"])).await;
    }
}
