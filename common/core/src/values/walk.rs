//! The walk over SQL syntax trees, compiled once.
//!
//! sqlparser's `Visit` and `VisitMut` are generic over the visitor, so each visitor and each closure gets a copy of the
//! code for the whole grammar. Here the visitor is a trait object, and the entry points are not generic.
use std::ops::ControlFlow;

use datafusion::logical_expr::sqlparser::ast::{
    Distinct, Expr, FunctionArguments, GroupByExpr, JoinOperator, NamedWindowDefinition, ObjectName, OrderBy,
    OrderByExpr, Query, Select, SelectItem, SetExpr, Statement, TableFactor, TableWithJoins, ValueWithSpan, Values,
    Visit, VisitMut, Visitor, VisitorMut,
};

/// A node at which a walk can start. To add one, list it in `roots!` below.
pub trait Walk {
    /// The part of [`Walk::walk`] that all visitors share.
    fn walk_dyn(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()>;

    /// The part of [`Walk::walk_mut`] that all visitors share.
    fn walk_dyn_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()>;

    /// Same as sqlparser's `Visit::visit`.
    fn walk<V: Visitor>(&self, visitor: &mut V) -> ControlFlow<V::Break> {
        let mut typed = Typed { visitor, outcome: ControlFlow::Continue(()) };
        let _ = self.walk_dyn(&mut typed);
        typed.outcome
    }

    /// Same as sqlparser's `VisitMut::visit`.
    fn walk_mut<V: VisitorMut>(&mut self, visitor: &mut V) -> ControlFlow<V::Break> {
        let mut typed = Typed { visitor, outcome: ControlFlow::Continue(()) };
        let _ = self.walk_dyn_mut(&mut typed);
        typed.outcome
    }
}

macro_rules! roots {
    ($($node:ty),*) => {$(
        // Inlining would copy the walk into the caller's crate.
        impl Walk for $node {
            #[inline(never)]
            fn walk_dyn(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()> {
                Visit::visit(self, &mut Erased(visitor))
            }

            #[inline(never)]
            fn walk_dyn_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()> {
                VisitMut::visit(self, &mut ErasedMut(visitor))
            }
        }
    )*};
}

roots!(
    Distinct,
    Expr,
    FunctionArguments,
    GroupByExpr,
    JoinOperator,
    NamedWindowDefinition,
    OrderBy,
    OrderByExpr,
    Query,
    Select,
    SelectItem,
    SetExpr,
    Statement,
    TableWithJoins,
    Values
);

impl<T: Walk> Walk for Box<T> {
    fn walk_dyn(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()> {
        T::walk_dyn(self, visitor)
    }

    fn walk_dyn_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()> {
        T::walk_dyn_mut(self, visitor)
    }
}

impl<T: Walk> Walk for Option<T> {
    fn walk_dyn(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()> {
        self.iter().try_for_each(|node| T::walk_dyn(node, visitor))
    }

    fn walk_dyn_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()> {
        self.iter_mut().try_for_each(|node| T::walk_dyn_mut(node, visitor))
    }
}

impl<T: Walk> Walk for Vec<T> {
    fn walk_dyn(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()> {
        self.iter().try_for_each(|node| T::walk_dyn(node, visitor))
    }

    fn walk_dyn_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()> {
        self.iter_mut().try_for_each(|node| T::walk_dyn_mut(node, visitor))
    }
}

/// Calls `each` with every expression, outer ones first.
pub fn walk_expressions<B>(node: &impl Walk, each: impl FnMut(&Expr) -> ControlFlow<B>) -> ControlFlow<B> {
    node.walk(&mut Expressions(each))
}

/// Calls `each` with every expression, inner ones first.
pub fn walk_expressions_mut<B>(node: &mut impl Walk, each: impl FnMut(&mut Expr) -> ControlFlow<B>) -> ControlFlow<B> {
    node.walk_mut(&mut Expressions(each))
}

/// Calls `each` with the name of every table.
pub fn walk_relations<B>(node: &impl Walk, each: impl FnMut(&ObjectName) -> ControlFlow<B>) -> ControlFlow<B> {
    node.walk(&mut Relations(each))
}

/// [`Walk::walk_mut`] for released functions, which take any `VisitMut`. Their callers pass a [`Shared`] node; with a
/// bare one, the calling crate compiles its own copy of the walk.
pub fn walk_any_mut<V: VisitorMut>(node: &mut impl VisitMut, visitor: &mut V) -> ControlFlow<V::Break> {
    let mut typed = Typed { visitor, outcome: ControlFlow::Continue(()) };
    let _ = VisitMut::visit(node, &mut ErasedMut(&mut typed));
    typed.outcome
}

/// A node whose `VisitMut` uses the shared walk.
#[derive(Debug)]
pub struct Shared<'a, T>(pub &'a mut T);

impl<T: Walk> VisitMut for Shared<'_, T> {
    fn visit<V: VisitorMut>(&mut self, visitor: &mut V) -> ControlFlow<V::Break> {
        T::walk_mut(self.0, visitor)
    }
}

struct Expressions<F>(F);

impl<B, F: FnMut(&Expr) -> ControlFlow<B>> Visitor for Expressions<F> {
    type Break = B;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<B> {
        self.0(expr)
    }
}

impl<B, F: FnMut(&mut Expr) -> ControlFlow<B>> VisitorMut for Expressions<F> {
    type Break = B;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<B> {
        self.0(expr)
    }
}

struct Relations<F>(F);

impl<B, F: FnMut(&ObjectName) -> ControlFlow<B>> Visitor for Relations<F> {
    type Break = B;

    fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<B> {
        self.0(relation)
    }
}

/// The only visitors that sqlparser sees.
struct Erased<'a>(&'a mut dyn Visitor<Break = ()>);
struct ErasedMut<'a>(&'a mut dyn VisitorMut<Break = ()>);

/// Keeps the value that a visitor breaks with, so that the walk need not know its type.
struct Typed<'a, V, B> {
    visitor: &'a mut V,
    outcome: ControlFlow<B>,
}

// The lint reports hooks that a new version of sqlparser adds.
macro_rules! forward {
    ($($hook:ident: $node:ty,)*) => {
        #[warn(clippy::missing_trait_methods)]
        impl Visitor for Erased<'_> {
            type Break = ();

            $(fn $hook(&mut self, node: &$node) -> ControlFlow<()> {
                self.0.$hook(node)
            })*
        }

        #[warn(clippy::missing_trait_methods)]
        impl VisitorMut for ErasedMut<'_> {
            type Break = ();

            $(fn $hook(&mut self, node: &mut $node) -> ControlFlow<()> {
                self.0.$hook(node)
            })*
        }

        impl<B, V: Visitor<Break = B>> Visitor for Typed<'_, V, B> {
            type Break = ();

            $(fn $hook(&mut self, node: &$node) -> ControlFlow<()> {
                V::$hook(self.visitor, node).map_break(|value| self.outcome = ControlFlow::Break(value))
            })*
        }

        impl<B, V: VisitorMut<Break = B>> VisitorMut for Typed<'_, V, B> {
            type Break = ();

            $(fn $hook(&mut self, node: &mut $node) -> ControlFlow<()> {
                V::$hook(self.visitor, node).map_break(|value| self.outcome = ControlFlow::Break(value))
            })*
        }
    };
}

forward! {
    pre_visit_query: Query,
    post_visit_query: Query,
    pre_visit_select: Select,
    post_visit_select: Select,
    pre_visit_relation: ObjectName,
    post_visit_relation: ObjectName,
    pre_visit_table_factor: TableFactor,
    post_visit_table_factor: TableFactor,
    pre_visit_expr: Expr,
    post_visit_expr: Expr,
    pre_visit_statement: Statement,
    post_visit_statement: Statement,
    pre_visit_value: ValueWithSpan,
    post_visit_value: ValueWithSpan,
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::sqlparser::{dialect::GenericDialect, parser::Parser};

    use super::*;

    fn parsed(sql: &str) -> Vec<Statement> {
        Parser::parse_sql(&GenericDialect, sql).unwrap()
    }

    #[test]
    fn expressions_and_relations_come_in_the_order_of_sqlparser() {
        let mut statements = parsed("SELECT a + 1 FROM t; SELECT b FROM u");
        let mut seen = Vec::new();
        let mut note = |text: String| {
            seen.push(text);
            ControlFlow::<()>::Continue(())
        };
        assert!(walk_expressions(&statements, |expr| note(expr.to_string())).is_continue());
        assert!(walk_expressions_mut(&mut statements, |expr| note(expr.to_string())).is_continue());
        assert!(walk_relations(&statements, |name| note(name.to_string())).is_continue());
        assert_eq!(seen, ["a + 1", "a", "1", "b", "a", "1", "a + 1", "b", "t", "u"]);
    }

    #[test]
    fn a_walk_ends_at_the_first_break_and_returns_its_value() {
        let mut statements = parsed("SELECT a + 1; SELECT b");
        let mut first = Expressions(|expr: &mut Expr| ControlFlow::<String>::Break(expr.to_string()));
        let expected = ControlFlow::Break("a".to_owned());
        assert_eq!(statements.walk_mut(&mut first), expected);
        assert_eq!(walk_any_mut(&mut statements, &mut first), expected);
        assert_eq!(walk_any_mut(&mut Shared(&mut statements), &mut first), expected);
        let outer = walk_expressions(&statements, |expr| ControlFlow::Break(expr.to_string()));
        assert_eq!(outer, ControlFlow::Break("a + 1".to_owned()));
    }
}
