//! Deep nests, whose types and names would take exponential work.
use ancho_semantics::functions::marker::Marker;
use datafusion::logical_expr::Expr;

use crate::limits::NESTED_CASES;

/// From this many levels of calls by an alias on, where the name would take kilobytes, the functions' own names are used.
pub(crate) const NESTED_ALIASES: usize = 9;

/// The most levels of `CASE`, and of calls by an alias, found in an expression so far.
#[derive(Clone, Copy, Default)]
pub(crate) struct Nesting {
    pub(crate) cases: usize,
    pub(crate) aliases: usize,
}

impl Nesting {
    pub(crate) fn include(&mut self, other: Self) {
        (self.cases, self.aliases) = (self.cases.max(other.cases), self.aliases.max(other.aliases));
    }

    /// DataFusion derives the type and the nullability of a `CASE` in two walks, each of which does both for a `CASE` in
    /// a function below. A first branch that is never taken and yields NULL settles the nullability without a walk.
    pub(super) fn shielded(&mut self, bound: Expr) -> Expr {
        let Expr::Case(mut case) = bound else { return bound };
        self.cases += 1;
        if self.cases < NESTED_CASES {
            return Expr::Case(case);
        }
        let when = if case.expr.is_some() { Expr::default() } else { Marker::Never.call(Vec::new()) };
        let never = (Box::new(when), Box::<Expr>::default());
        // Stored SQL may be shielded already.
        if case.when_then_expr.first() == Some(&never) {
            return Expr::Case(case);
        }
        case.when_then_expr.insert(0, never);
        Marker::Case.call(vec![Expr::Case(case)])
    }
}
