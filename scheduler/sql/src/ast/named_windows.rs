//! The windows that a `WINDOW` clause defines, and references to them.
use std::collections::HashMap;

use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
};
use datafusion::logical_expr::sqlparser::ast::{Ident, NamedWindowDefinition, NamedWindowExpr, Select, WindowSpec};

pub(crate) type Windows = HashMap<String, WindowSpec>;

/// A definition may build on an earlier one.
pub(crate) fn defined(select: &Select) -> Result<Windows> {
    let mut windows = Windows::new();
    for NamedWindowDefinition(name, definition) in &select.named_window {
        let whole = match definition {
            NamedWindowExpr::NamedWindow(other) => named(other, &windows)?.clone(),
            NamedWindowExpr::WindowSpec(own) => inherited(own, &windows)?,
        };
        windows.insert(folded(name), whole);
    }
    Ok(windows)
}

pub(crate) fn named<'a>(name: &Ident, windows: &'a Windows) -> Result<&'a WindowSpec> {
    windows
        .get(&folded(name))
        .ok_or_else(|| Error::invalid(format!("window {name} is not defined")).with(Condition::UnknownObject))
}

/// A window with the `PARTITION BY` and `ORDER BY` of the one that it names.
pub(crate) fn inherited(own: &WindowSpec, windows: &Windows) -> Result<WindowSpec> {
    let Some(name) = &own.window_name else { return Ok(own.clone()) };
    let mut whole = named(name, windows)?.clone();
    let adds_clause = !own.order_by.is_empty() || own.window_frame.is_some();
    let conflict = [
        (!own.partition_by.is_empty(), "PARTITION BY"),
        (!own.order_by.is_empty() && !whole.order_by.is_empty(), "ORDER BY"),
        (adds_clause && whole.window_frame.is_some(), "frame"),
    ];
    if let Some((_, clause)) = conflict.iter().find(|(conflicts, _)| *conflicts) {
        return Err(Error::invalid(format!("cannot override the {clause} of window {name}")).with(Condition::Syntax));
    }
    whole.order_by.extend_from_slice(&own.order_by);
    whole.window_frame = whole.window_frame.or_else(|| own.window_frame.clone());
    Ok(whole)
}
