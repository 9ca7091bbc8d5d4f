//! What `bind::nesting` does, on a syntax tree for DataFusion's planner.
use std::{mem::replace, ops::ControlFlow};

use ancho_core::{
    error::Result,
    walk::{Walk, walk_expressions_mut},
};
use ancho_semantics::functions::marker::Marker;
use datafusion::logical_expr::sqlparser::ast::{CaseWhen, Expr, Ident, ObjectName, Query, Value, VisitorMut};

use crate::{
    bind::nesting::{NESTED_ALIASES, Nesting},
    limits::{NESTED_CASES, admit_parsed, aliases::own_name},
    syntax::function,
};

/// Makes a query that was just parsed shallow enough for DataFusion's planner.
///
/// # Errors
/// It is beyond a limit even so.
pub fn admit_query(query: &mut Query) -> Result<()> {
    admit_parsed(query).map(|()| rewrite(query))
}

pub(super) fn rewrite(query: &mut Query) {
    let _: ControlFlow<()> = query.walk_mut(&mut Open(Vec::new()));
}

/// One for each expression that is being visited.
struct Open(Vec<Nesting>);

impl VisitorMut for Open {
    type Break = ();

    fn pre_visit_expr(&mut self, _: &mut Expr) -> ControlFlow<()> {
        self.0.push(Nesting::default());
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let (mut own, is_alias) = (self.0.pop().unwrap_or_default(), own_name(expr).is_some());
        own.cases += usize::from(matches!(expr, Expr::Case { .. }));
        own.aliases += usize::from(is_alias);
        if let Some(outer) = self.0.last_mut() {
            outer.include(own);
        }
        if own.cases >= NESTED_CASES {
            shield(expr);
        }
        if !is_alias || own.aliases < NESTED_ALIASES {
            return ControlFlow::Continue(());
        }
        walk_expressions_mut(expr, |part| {
            if let (Some(name), Expr::Function(call)) = (own_name(part), part) {
                call.name = ObjectName::from(vec![Ident::new(name)]);
            }
            ControlFlow::Continue(())
        })
    }
}

fn shield(expr: &mut Expr) {
    let Expr::Case { operand, conditions, .. } = expr else { return };
    let null = || Expr::value(Value::Null);
    let condition = if operand.is_some() { null() } else { function(Marker::Never.name(), Vec::new()) };
    let never = CaseWhen { condition, result: null() };
    if conditions.first() != Some(&never) {
        conditions.insert(0, never);
        *expr = function(Marker::Case.name(), vec![replace(expr, null())]);
    }
}
