//! `customer.id` in a subquery, where `customer` is a table of an outer query and also a column of the subquery's tables.
//!
//! DataFusion takes it for a field of that column, whatever its type. Here it is an unknown column unless the type has
//! fields. The statement is then planned again with a longer name, which no column of the subquery can match.
use std::{collections::HashMap, ops::ControlFlow, sync::Arc};

use ancho_core::{dialect::folded, walk::Walk};
use datafusion::{
    arrow::datatypes::{DataType, Field},
    common::{Column, Result, TableReference},
    logical_expr::{
        Expr as Planned,
        planner::{ExprPlanner, PlannerResult},
        sqlparser::ast::{Expr, Ident, ObjectNamePart, Select, Statement, TableFactor, TableWithJoins, VisitorMut},
    },
};

/// A table that is named without a schema matches a reference with any.
const ANY_SCHEMA: &str = "outer";

/// It must come before DataFusion's own planners.
#[must_use]
pub fn expr_planner() -> Arc<dyn ExprPlanner> {
    Arc::new(WithoutFields)
}

#[derive(Debug)]
struct WithoutFields;

impl ExprPlanner for WithoutFields {
    fn plan_compound_identifier(
        &self,
        column: &Field,
        _: Option<&TableReference>,
        names: &[String],
    ) -> Result<PlannerResult<Vec<Planned>>> {
        let has_fields = |data_type: &DataType| matches!(data_type, DataType::Struct(_) | DataType::Map(..));
        Ok(match (column.data_type(), names) {
            (DataType::Dictionary(_, values), _) if has_fields(values) => PlannerResult::Original(Vec::new()),
            (other, [name]) if !has_fields(other) && !other.is_null() => {
                let table = TableReference::bare(column.name().as_str());
                PlannerResult::Planned(Planned::Column(Column::new(Some(table), name)))
            }
            _ => PlannerResult::Original(Vec::new()),
        })
    }
}

/// Whether [`qualify`] would change the statement.
pub(crate) fn are_used(statement: &mut Statement) -> bool {
    statement.walk_mut(&mut Scopes::default()).is_break()
}

/// Puts a schema before each reference to a table of an outer query.
pub(crate) fn qualify(statement: &mut Statement) {
    let _ = statement.walk_mut(&mut Scopes { qualifies: true, ..Scopes::default() });
}

#[derive(Default)]
struct Scopes {
    /// For each enclosing `SELECT`, the schema of each of its tables.
    open: Vec<HashMap<String, Ident>>,
    /// Otherwise the walk ends at the first reference.
    qualifies: bool,
}

impl VisitorMut for Scopes {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let mut tables = HashMap::new();
        select.from.iter().for_each(|from| add_tables(from, &mut tables));
        self.open.push(tables);
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<()> {
        self.open.pop();
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::CompoundIdentifier(parts) = expr
            && let [table, _] = parts.as_slice()
            && let Some((own, outer)) = self.open.split_last()
            && let Some(table) = Some(folded(table)).filter(|table| !own.contains_key(table))
            && let Some(schema) = outer.iter().rev().find_map(|tables| tables.get(&table))
        {
            if !self.qualifies {
                return ControlFlow::Break(());
            }
            parts.insert(0, schema.clone());
        }
        ControlFlow::Continue(())
    }
}

fn add_tables(from: &TableWithJoins, tables: &mut HashMap<String, Ident>) {
    for factor in [&from.relation].into_iter().chain(from.joins.iter().map(|join| &join.relation)) {
        match factor {
            TableFactor::Table { alias: Some(alias), .. }
            | TableFactor::Derived { alias: Some(alias), .. }
            | TableFactor::Function { alias: Some(alias), .. }
            | TableFactor::UNNEST { alias: Some(alias), .. }
            | TableFactor::NestedJoin { alias: Some(alias), .. } => {
                tables.insert(folded(&alias.name), Ident::new(ANY_SCHEMA));
            }
            TableFactor::Table { name, .. } => {
                let mut parts = name.0.iter().rev().filter_map(ObjectNamePart::as_ident);
                if let Some(table) = parts.next() {
                    tables.insert(folded(table), parts.next().cloned().unwrap_or_else(|| Ident::new(ANY_SCHEMA)));
                }
            }
            TableFactor::NestedJoin { table_with_joins, .. } => add_tables(table_with_joins, tables),
            _ => {}
        }
    }
}
