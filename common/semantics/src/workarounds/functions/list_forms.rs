//! String functions that are given a list, a struct or a map, which DataFusion would turn into its text. No report is known.
//!
//! Those that other systems also define for lists get that meaning. `concat` and `concat_ws` otherwise join the texts of
//! any values. The others refuse the call.
use std::{
    collections::HashSet,
    sync::{Arc, LazyLock},
};

use ancho_core::{
    convert::type_name,
    error::{Condition, Error},
    schema::item_of,
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, tree_node::Transformed},
    error::{DataFusionError, Result},
    functions::{regex, string, unicode},
    functions_nested::reverse::array_reverse_udf,
    logical_expr::{
        ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, ScalarUDF,
        simplify::{ExprSimplifyResult, SimplifyContext},
    },
};

use super::{
    lists, namesakes,
    patched::{Patch, coerced},
    signed,
};

static STRING_FUNCTIONS: LazyLock<HashSet<String>> = LazyLock::new(|| {
    let all = [string::functions(), unicode::functions(), regex::functions()].concat();
    all.iter().map(|function| function.name()).chain(["string_to_array"]).map(str::to_owned).collect()
});

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [namesakes::character_length(), string::concat(), string::contains(), unicode::reverse()];
    all.map(|function| AlsoOfLists.on(function)).into()
}

/// The function of lists that a call with arguments of these types means.
fn list_form(name: &str, types: &[DataType]) -> Option<Arc<ScalarUDF>> {
    let is_list = |given: &DataType| item_of(given).is_some();
    match (name, types) {
        ("character_length", [list]) if is_list(list) => Some(signed::array_length()),
        ("contains", [list, _]) if is_list(list) => Some(lists::array_has()),
        ("reverse", [list]) if is_list(list) => Some(array_reverse_udf()),
        ("concat", _) if types.iter().any(is_list) && types.iter().all(|given| is_list(given) || given.is_null()) => {
            Some(lists::array_concat())
        }
        _ => None,
    }
}

fn no_string(function: &str, given: &DataType) -> DataFusionError {
    let message = format!("{function} does not take {} as a string; cast it to use its text", type_name(given));
    Error::invalid(message).with(Condition::UnknownFunction).into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct AlsoOfLists;

impl Patch for AlsoOfLists {
    const COERCES: bool = true;

    fn coerce(&self, builtin: &ScalarUDF, types: &[DataType]) -> Result<Vec<DataType>> {
        match (list_form(builtin.name(), types), types.iter().find(|given| given.is_nested())) {
            (Some(function), _) => coerced(&function, types),
            (None, Some(nested)) if builtin.name() != "concat" => Err(no_string(builtin.name(), nested)),
            (None, _) => coerced(builtin, types),
        }
    }

    fn overload_type(&self, builtin: &ScalarUDF, types: &[DataType]) -> Result<Option<DataType>> {
        list_form(builtin.name(), types).map(|function| function.return_type(types)).transpose()
    }

    fn simplify(&self, builtin: &ScalarUDF, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let has_list = args.iter().any(|argument| info.get_data_type(argument).is_ok_and(|given| given.is_nested()));
        if has_list { Ok(ExprSimplifyResult::Original(args)) } else { builtin.simplify(args, info) }
    }

    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let types: Vec<DataType> = args.args.iter().map(ColumnarValue::data_type).collect();
        list_form(builtin.name(), &types).as_deref().unwrap_or(builtin).inner().invoke_with_args(args)
    }
}

/// Calls the function of lists by its own name, since later rules and scans take these names for functions of strings.
pub(super) fn resolve(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let Expr::ScalarFunction(call) = &mut expr else { return Ok(Transformed::no(expr)) };
    if !STRING_FUNCTIONS.contains(call.name()) {
        return Ok(Transformed::no(expr));
    }
    let types: Vec<DataType> =
        call.args.iter().map(|argument| argument.get_type(schema).unwrap_or(DataType::Null)).collect();
    let Some(nested) = types.iter().find(|given| given.is_nested()) else { return Ok(Transformed::no(expr)) };
    call.func = match list_form(call.name(), &types) {
        Some(function) => function,
        None if matches!(call.name(), "concat" | "concat_ws") => return Ok(Transformed::no(expr)),
        None => return Err(no_string(call.name(), nested)),
    };
    Ok(Transformed::yes(expr))
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_a_list_is_taken_as_its_text() {
        still_wrong(&["SELECT length([10, 20])"], &["2"], Rows(&["8"])).await;
        still_wrong(&["SELECT reverse([1, 2])"], &["[2, 1]"], Rows(&["]2 ,1["])).await;
    }
}
