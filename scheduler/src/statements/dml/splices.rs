//! Puts the expressions that a client wrote into a query that is built as text, so that they keep their positions.
use std::ops::ControlFlow;

use ancho_core::{
    error::Result,
    walk::{Walk, walk_expressions_mut},
};
use ancho_sql::{limits::admit_parsed, parse::parse_query};
use datafusion::logical_expr::sqlparser::ast::{Expr, Query};

const PREFIX: &str = "__ancho_written_";

/// The expressions of one query.
#[derive(Debug, Default)]
pub(super) struct Splices(Vec<Expr>);

impl Splices {
    /// The name that stands for an expression in the text.
    pub(super) fn name(&mut self, written: Expr) -> String {
        self.0.push(written);
        format!("{PREFIX}{}", self.0.len() - 1)
    }

    /// The query with each expression in the place of its name.
    pub(super) fn parse(self, sql: &str) -> Result<Box<Query>> {
        let mut query = parse_query(sql)?;
        self.fill(query.as_mut());
        // The copies count towards the limits.
        admit_parsed(&mut query)?;
        Ok(query)
    }

    /// Puts each expression in the place of its name.
    pub(super) fn fill(&self, node: &mut impl Walk) {
        let _: ControlFlow<()> = walk_expressions_mut(node, |part| {
            if let Expr::Identifier(name) = &*part
                && name.quote_style.is_none()
                && let Some(at) = name.value.strip_prefix(PREFIX).and_then(|at| at.parse::<usize>().ok())
                && let Some(written) = self.0.get(at)
            {
                *part = written.clone();
            }
            ControlFlow::Continue(())
        });
    }
}
