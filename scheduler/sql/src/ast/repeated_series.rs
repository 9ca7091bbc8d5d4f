//! Gives an alias to each further call of `range` or `generate_series` in one `FROM`.
//!
//! DataFusion names a call after its function, and refuses two relations of one name.
use std::{iter, ops::ControlFlow};

use ancho_core::{dialect::folded, walk::Walk};
use datafusion::logical_expr::sqlparser::ast::{Ident, Select, TableAlias, TableFactor, TableWithJoins, VisitorMut};

const SERIES: [&str; 2] = ["range", "generate_series"];

pub(crate) fn add_aliases(query: &mut impl Walk) {
    let _ = query.walk_mut(&mut Aliases);
}

/// `calls` counts those of each function so far.
fn number(tables: &mut TableWithJoins, calls: &mut [usize; SERIES.len()]) {
    for relation in iter::once(&mut tables.relation).chain(tables.joins.iter_mut().map(|join| &mut join.relation)) {
        match relation {
            TableFactor::NestedJoin { table_with_joins, .. } => number(table_with_joins, calls),
            TableFactor::Table { name, args: Some(_), alias: alias @ None, .. } => {
                if let Some(function) = name.0.last().and_then(|part| part.as_ident()).map(folded)
                    && let Some(at) = SERIES.iter().position(|series| function == *series)
                {
                    calls[at] += 1;
                    let name = Ident::with_quote('"', format!("{function}() {}", calls[at]));
                    *alias =
                        (calls[at] > 1).then(|| TableAlias { explicit: true, name, columns: Vec::new(), at: None });
                }
            }
            _ => {}
        }
    }
}

struct Aliases;

impl VisitorMut for Aliases {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let mut calls = [0; SERIES.len()];
        select.from.iter_mut().for_each(|tables| number(tables, &mut calls));
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::SessionContext;

    #[tokio::test]
    async fn canary_two_calls_have_one_name() {
        let planned = SessionContext::new().sql("SELECT count(*) FROM range(3), range(4)").await;
        let error = planned.map(drop).expect_err("remove the workaround").to_string();
        assert!(error.contains("duplicate"), "{error}");
    }
}
