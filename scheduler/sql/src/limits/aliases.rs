//! Calls of functions by their aliases, such as `ifnull` for `nvl`.
//!
//! DataFusion names such a call after its arguments, each with its own name, so nesting doubles the name at each level.
use std::{collections::HashMap, sync::LazyLock};

use ancho_core::dialect::folded;
use ancho_semantics::functions::functions;
use datafusion::{execution::SessionStateDefaults, logical_expr::sqlparser::ast::Expr};

/// The function's own name, by each alias.
static NAMES: LazyLock<HashMap<String, String>> = LazyLock::new(|| {
    let mut names = HashMap::new();
    let mut add = |name: &str, aliases: &[String]| {
        names.extend(aliases.iter().map(|alias| (alias.clone(), name.to_owned())));
        names.remove(name);
    };
    for function in SessionStateDefaults::default_higher_order_functions() {
        add(function.name(), function.aliases());
    }
    for function in SessionStateDefaults::default_scalar_functions().into_iter().chain(functions()) {
        add(function.name(), function.aliases());
    }
    names
});

/// The own name of the function that `expr` calls by an alias.
pub(crate) fn own_name(expr: &Expr) -> Option<&'static str> {
    let Expr::Function(function) = expr else { return None };
    let [name] = function.name.0.as_slice() else { return None };
    NAMES.get(&folded(name.as_ident()?)).map(String::as_str)
}
