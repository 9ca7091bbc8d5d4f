//! What the functions of lists take and return, for NULLs and for the element types that Arrow's do not tell apart.
use std::sync::Arc;

use ancho_core::schema::item_of;
use arrow::datatypes::DataType;
use datafusion::{
    common::DFSchema,
    logical_expr::{Expr, ExprSchemable, ScalarUDF},
};

use super::{Binder, error::Result, scope::Scope};
use crate::dialect::numbers::type_of;

/// The function that a subscript becomes.
pub(super) const ELEMENT: &str = "array_element";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Operand {
    List,
    Element,
    Other,
}

/// Functions whose result is no list.
const SEARCHES: [&str; 5] = ["array_has", "array_has_all", "array_has_any", "array_position", "array_positions"];

/// Whether a function makes a list of the elements that it is given.
pub(super) fn keeps_elements(function: &str) -> bool {
    operand(function, 0).is_some() && !SEARCHES.contains(&function)
}

/// What the argument at an index is to a function of lists; `None` for any other function.
pub(super) fn operand(function: &str, at: usize) -> Option<Operand> {
    use Operand::{Element, List, Other};
    let first: &[Operand] = match function {
        "array_concat" | "array_except" | "array_has_all" | "array_has_any" | "array_intersect" | "array_union" => {
            return Some(List);
        }
        "array_append" | "array_has" | "array_position" | "array_positions" | "array_remove" | "array_remove_all"
        | "array_remove_n" => &[List, Element],
        "array_prepend" => &[Element, List],
        "array_replace" | "array_replace_all" | "array_replace_n" => &[List, Element, Element],
        "array_resize" => &[List, Other, Element],
        "array_compact" | "array_distinct" | "array_pop_back" | "array_pop_front" | "array_reverse" | "array_slice"
        | "array_sort" => &[List],
        _ => return None,
    };
    Some(first.get(at).copied().unwrap_or(Other))
}

pub(super) fn is_list(value: &Expr, schema: &DFSchema) -> bool {
    matches!(value.get_type(schema), Ok(DataType::List(_) | DataType::LargeList(_) | DataType::FixedSizeList(..)))
}

impl Binder<'_> {
    /// `list_sum` of integers and decimals is another function.
    pub(super) fn exact_sum(
        &self,
        function: &str,
        values: &[Expr],
        schema: &DFSchema,
    ) -> Result<Option<Arc<ScalarUDF>>> {
        let ("array_sum", [list]) = (function, values) else { return Ok(None) };
        let is_exact = item_of(&type_of(list, schema))
            .is_some_and(|item| item.data_type().is_integer() || item.data_type().is_decimal());
        (is_exact && !self.dialect.is_former()).then(|| self.function("ancho_exact_list_sum")).transpose()
    }

    /// Under DuckDB's names, a NULL element is not looked for, and a NULL list has nothing in common with another.
    /// Under no name do two lists overlap by a NULL.
    pub(super) fn ignore_null_elements(&mut self, name: &str, values: &mut [Expr], scope: &Scope<'_>) -> Result<()> {
        let ignores = match name {
            "array_has_any" | "arrays_overlap" | "list_has_any" if !self.dialect.is_former() => true,
            "list_has_all" | "list_has_any" | "list_intersect" => !self.is_postgresql(),
            _ => false,
        };
        let (true, [_, sought]) = (ignores, values) else { return Ok(()) };
        let has_no_nulls = matches!(&*sought, Expr::ScalarFunction(call) if call.name() == "make_array"
            && call.args.iter().all(|element| element.as_literal().is_some_and(|own| !own.is_null())));
        if has_no_nulls {
            return Ok(());
        }
        let is_typed = is_list(sought, scope.schema);
        if is_typed {
            *sought = self.function("array_compact")?.call(vec![sought.clone()]);
        }
        if name == "list_intersect" && (is_typed || sought.as_literal().is_some_and(|own| own.data_type().is_null())) {
            *sought = self.template("coalesce(_1, [])", vec![sought.clone()], scope)?;
        }
        Ok(())
    }
}
