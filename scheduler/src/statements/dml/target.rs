//! The table that a statement changes, as a relation of a query that names its rows.
use std::ops::ControlFlow;

use ancho_control::state::{Table, TableName};
use ancho_core::{
    error::{Error, Result},
    row_ids,
    walk::walk_expressions_mut,
};
use ancho_planner::catalog::{CATALOG, object_name, rows_schema};
use ancho_sql::parse::parse_query;
use datafusion::logical_expr::sqlparser::ast::{
    Expr as SqlExpr, Ident, Query, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, Spanned, TableAlias,
    TableFactor,
};

use super::{folded, quoted};

/// See the module.
#[derive(Debug)]
pub(super) struct Target<'a> {
    table: &'a Table,
    /// What the statement calls it.
    pub(super) alias: Ident,
}

impl<'a> Target<'a> {
    /// The name of a table that stands where only one can.
    pub(super) fn name(relation: &TableFactor) -> Result<TableName> {
        let TableFactor::Table { name, sample: None, .. } = relation else {
            return Err(
                Error::invalid(format!("{relation} is not a table, so its rows cannot be changed")).at(relation.span())
            );
        };
        object_name(name)
    }

    pub(super) fn of(relation: &TableFactor, table: &'a Table) -> Result<Self> {
        let alias = match relation {
            TableFactor::Table { alias: Some(TableAlias { name, columns, .. }), .. } if columns.is_empty() => {
                quoted(&folded(name))
            }
            TableFactor::Table { alias: Some(alias), .. } => {
                let text = "new names for the columns of the table that is changed are not offered";
                return Err(Error::unsupported(text).at(alias.name.span));
            }
            _ => quoted(&table.name.table),
        };
        Ok(Self { table, alias })
    }

    /// The table by another name.
    pub(super) fn aliased(table: &'a Table, alias: &str) -> Self {
        Self { table, alias: quoted(alias) }
    }

    /// Its relation, rows named.
    pub(super) fn relation(&self) -> String {
        let schema = rows_schema(&self.table.name);
        let parts = [CATALOG, &schema, &self.table.name.table].map(|part| quoted(part).to_string());
        format!("{} AS {}", parts.join("."), self.alias)
    }

    /// A query of the target alone; its columns are still to be chosen.
    pub(super) fn query(&self) -> Result<Box<Query>> {
        parse_query(&format!("SELECT 1 FROM {}", self.relation()))
    }

    /// A column of the table.
    pub(super) fn column(&self, index: usize) -> SqlExpr {
        self.named(self.table.schema.0.field(index).name())
    }

    /// A column, hidden ones included.
    pub(super) fn named(&self, name: &str) -> SqlExpr {
        SqlExpr::CompoundIdentifier(vec![self.alias.clone(), quoted(name)])
    }

    /// The columns that name a row.
    pub(super) fn row_names(&self) -> Vec<SelectItem> {
        let item = |name: &String| SelectItem::ExprWithAlias { expr: self.named(name), alias: quoted(name) };
        row_ids::fields().iter().map(|field| item(field.name())).collect()
    }

    /// The target is called by its alias in the query: `public.t.a` becomes `t.a`.
    pub(super) fn unqualify(&self, query: &mut Query) {
        let own = [CATALOG.to_owned(), self.table.name.schema.clone(), self.table.name.table.clone()];
        if let SetExpr::Select(select) = query.body.as_mut() {
            for item in &mut select.projection {
                if let SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) = item
                    && own.ends_with(&name.0.iter().filter_map(|part| part.as_ident()).map(folded).collect::<Vec<_>>())
                {
                    name.0 = name.0.pop().into_iter().collect();
                }
            }
        }
        let _: ControlFlow<()> = walk_expressions_mut(query, |expr| {
            if let SqlExpr::CompoundIdentifier(parts) = expr
                && parts.len() > 2
            {
                let qualifier: Vec<String> = parts[..parts.len() - 1].iter().map(folded).collect();
                if own.ends_with(&qualifier) {
                    parts.drain(..parts.len() - 2);
                }
            }
            ControlFlow::Continue(())
        });
    }
}
