//! Lets a statement in Ancho's dialect refer to a column by PostgreSQL's name for it.
use std::{collections::HashSet, ops::ControlFlow};

use ancho_core::walk::Walk;
use datafusion::logical_expr::sqlparser::ast::{Query, Select, Statement, TableFactor, Visitor, VisitorMut};

use super::names::{column, keys, name_wanted, of_expr, unnamed};
use crate::{
    ast::set_functions,
    syntax::{contains, used_as_columns},
};

/// Whether a statement refers to a name that a column has only in PostgreSQL.
pub(crate) fn are_used(statement: &Statement) -> bool {
    let Referred { items, functions, .. } = Referred::of(statement);
    !items.is_empty() || !functions.is_empty()
}

/// Gives only those names, for a statement in Ancho's dialect that has an unknown column without them.
pub(crate) fn add(statement: &mut Statement) {
    let mut referred = Referred::of(statement);
    let _ = statement.walk_mut(&mut referred);
}

#[derive(Default)]
struct Referred {
    /// Of select items without an alias.
    items: HashSet<String>,
    /// Of functions in `FROM`.
    functions: HashSet<String>,
    /// How many queries enclose the visited node.
    depth: usize,
    /// Nothing else can refer to the items of the outermost query.
    outer_keys: HashSet<String>,
}

impl Referred {
    fn of(statement: &Statement) -> Self {
        let mut offered = Self::default();
        let _ = statement.walk(&mut offered);
        let (items, functions) =
            (used_as_columns(statement, offered.items), used_as_columns(statement, offered.functions));
        Self { items, functions, ..Self::default() }
    }
}

impl Visitor for Referred {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        if self.depth == 0 {
            self.outer_keys = keys(query);
        }
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        for expr in select.projection.iter().filter_map(unnamed) {
            let name = of_expr(expr);
            let is_input = || contains(expr, |part| column(part).as_ref() == Some(&name));
            if self.depth > 1 || (self.outer_keys.contains(&name) && !is_input()) {
                self.items.insert(name);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<()> {
        self.functions.extend(set_functions::missing_name(table));
        ControlFlow::Continue(())
    }
}

impl VisitorMut for Referred {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        name_wanted(query, &self.items);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<()> {
        if set_functions::missing_name(table).is_some_and(|name| self.functions.contains(&name)) {
            set_functions::name_column(table);
        }
        ControlFlow::Continue(())
    }
}
