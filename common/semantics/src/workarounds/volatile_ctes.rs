//! Refuses a `WITH` query that is volatile and read more than once. No upstream report is known.
//!
//! SQL evaluates it once. DataFusion evaluates a copy for each use, and each copy would have other rows.
use std::ops::ControlFlow;

use ancho_core::{
    dialect::folded,
    error::{Error, Result},
    walk::{Walk, walk_relations},
};
use datafusion::logical_expr::sqlparser::ast::{Query, Visitor};

use super::sort_keys::has_volatile_part;

/// Checks the `WITH` clauses of a statement.
///
/// # Errors
/// `Unsupported`, with what to write instead.
pub fn check(statement: &impl Walk) -> Result<()> {
    if !has_volatile_part(statement) {
        return Ok(());
    }
    statement.walk(&mut Check).break_value().map_or(Ok(()), Err)
}

fn uses(node: &impl Walk, name: &str) -> usize {
    let mut count = 0;
    let _: ControlFlow<()> = walk_relations(node, |table| {
        count +=
            usize::from(matches!(table.0.as_slice(), [only] if only.as_ident().is_some_and(|t| folded(t) == name)));
        ControlFlow::Continue(())
    });
    count
}

struct Check;

impl Visitor for Check {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Error> {
        let tables = query.with.as_ref().map_or(&[][..], |with| &with.cte_tables);
        let mut volatile: Vec<String> = Vec::new();
        for (position, table) in tables.iter().enumerate() {
            if !has_volatile_part(&table.query) && volatile.iter().all(|name| uses(&table.query, name) == 0) {
                continue;
            }
            let name = folded(&table.alias.name);
            let before: usize = tables[..=position].iter().map(|earlier| uses(&earlier.query, &name)).sum();
            if uses(query, &name) - before > 1 {
                return ControlFlow::Break(Error::unsupported(format!(
                    "reading the WITH query {name} more than once is not supported, since random(), uuid(), nextval() \
                     or TABLESAMPLE would give each use other rows; store it with CREATE TABLE … AS"
                )).at(table.alias.name.span));
            }
            volatile.push(name);
        }
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_each_use_has_other_rows() {
        still_wrong(&["WITH r AS (SELECT random() AS x) SELECT a.x = b.x FROM r a, r b"], &["true"], Rows(&["false"]))
            .await;
    }
}
