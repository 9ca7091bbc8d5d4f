//! References to the `WINDOW` clause, written out.
//!
//! DataFusion's planner ignores the name in `OVER (w ORDER BY …)`, and takes `sum(a) OVER w` for a plain aggregate
//! anywhere but in the select list.
use std::{collections::HashMap, ops::ControlFlow};

use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Refinement, Result},
    walk::{Walk, walk_expressions_mut},
};
use datafusion::logical_expr::sqlparser::ast::{
    Expr, Ident, NamedWindowDefinition, NamedWindowExpr, Query, Select, SetExpr, VisitorMut, WindowSpec, WindowType,
};

use super::clauses::flow;

/// Gives every window call its whole specification.
///
/// # Errors
/// `Invalid` for a name that is not defined, and for a clause that the named window already has.
pub(crate) fn resolve(query: &mut impl Walk) -> Result<()> {
    query.walk_mut(&mut Resolve).break_value().map_or(Ok(()), Err)
}

/// Subqueries come first, so the references that are left belong to the current query.
struct Resolve;

impl VisitorMut for Resolve {
    type Break = Error;

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        flow(defined(select).and_then(|windows| {
            write_out(&mut select.projection, &windows)?;
            write_out(&mut select.distinct, &windows)?;
            write_out(&mut select.qualify, &windows)
        }))
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        let SetExpr::Select(select) = query.body.as_ref() else { return ControlFlow::Continue(()) };
        flow(defined(select).and_then(|windows| write_out(&mut query.order_by, &windows)))
    }
}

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

fn write_out(part: &mut impl Walk, windows: &Windows) -> Result<()> {
    let outcome = walk_expressions_mut(part, |expr| {
        let Expr::Function(call) = expr else { return ControlFlow::Continue(()) };
        let whole = match &call.over {
            Some(WindowType::NamedWindow(name)) => named(name, windows).cloned(),
            Some(WindowType::WindowSpec(own)) if own.window_name.is_some() => inherited(own, windows),
            _ => return ControlFlow::Continue(()),
        };
        flow(whole.map(|whole| call.over = Some(WindowType::WindowSpec(whole))))
    });
    outcome.break_value().map_or(Ok(()), Err)
}

pub(crate) fn named<'a>(name: &Ident, windows: &'a Windows) -> Result<&'a WindowSpec> {
    windows.get(&folded(name)).ok_or_else(|| {
        Error::invalid(format!("window {name} is not defined"))
            .with(Condition::Syntax)
            .in_postgresql(Refinement::UnknownObject)
    })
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
