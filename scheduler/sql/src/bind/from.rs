//! The tables and subqueries of `FROM`.
use std::sync::Arc;

use ancho_core::{error::Error, limits::watch::checkpoint};
use datafusion::{
    common::{Column, DFSchema, JoinType, TableReference},
    logical_expr::{
        LogicalPlan, LogicalPlanBuilder, TableSource,
        sqlparser::ast::{self, SelectItem, Spanned, TableFactor},
    },
};

use super::{
    Binder,
    error::{At, Result, unsupported},
    expr::with_stack,
    join::{joined, lateral},
    query::Role,
    scope::{Reach, Relation, Scope, table_name},
    select::Clauses,
    table_functions,
    types::SqlType,
};
use crate::{
    ast::{row_locks, sampling},
    limits::size::check_columns,
};

impl Binder<'_> {
    pub(super) fn from(&mut self, from: &[ast::TableWithJoins], outer: Option<&Scope<'_>>) -> Result<Relation> {
        let Some((first, others)) = from.split_first() else { return Relation::one_row() };
        let outer_calls = std::mem::take(&mut self.calls_in_from);
        let mut rows = self.joins(first, &[], outer)?;
        for table in others {
            let right = match table.joins.is_empty() {
                true => self.beside(&rows, &table.relation, &[], outer)?,
                false => (self.joins(table, &[&rows], outer)?, false),
            };
            let (right, _) = self.apart(&rows, right).at(|| table.relation.span())?;
            rows = joined(rows, right, JoinType::Inner, None)?;
        }
        self.calls_in_from = outer_calls;
        Ok(rows)
    }

    /// `before`: the earlier items of the same `FROM`, which a lateral table can refer to.
    fn joins(
        &mut self,
        table: &ast::TableWithJoins,
        before: &[&Relation],
        outer: Option<&Scope<'_>>,
    ) -> Result<Relation> {
        let (first, is_lateral) = self.factor(&table.relation, before, outer)?;
        let first = if is_lateral { lateral(first)? } else { first };
        table.joins.iter().try_fold(first, |left, join| self.join(left, join, before, outer).at(|| join.span()))
    }

    /// The right input of a join.
    pub(super) fn beside(
        &mut self,
        left: &Relation,
        table: &TableFactor,
        before: &[&Relation],
        outer: Option<&Scope<'_>>,
    ) -> Result<(Relation, bool)> {
        self.factor(table, &[before, &[left]].concat(), outer)
    }

    /// A table, and whether it could see those before it.
    pub(super) fn factor(
        &mut self,
        table: &TableFactor,
        before: &[&Relation],
        outer: Option<&Scope<'_>>,
    ) -> Result<(Relation, bool)> {
        checkpoint()?;
        if let Some(filtered) = sampling::expanded(table)? {
            return self.factor(&filtered, before, outer);
        }
        let is_lateral =
            matches!(table, TableFactor::Derived { lateral: true, .. }) || table_functions::is_lateral(table);
        let rows = match is_lateral && !before.is_empty() {
            true => {
                let mut schema = DFSchema::empty();
                for earlier in before {
                    schema.merge(&*earlier.schema()?);
                }
                let columns = Vec::from_iter(before.iter().flat_map(|earlier| earlier.columns.iter().cloned()));
                self.table_of(table, before, Some(&Scope::new(&columns, &schema, outer)))
            }
            false => self.table_of(table, before, outer),
        };
        let rows = rows.at(|| table.span())?.settled();
        check_columns(&rows.plan).at(|| table.span())?;
        self.has_text_types |= rows.columns.iter().any(|own| own.sql_type != SqlType::Arrow);
        Ok((rows, is_lateral))
    }

    fn table_of(&mut self, table: &TableFactor, before: &[&Relation], outer: Option<&Scope<'_>>) -> Result<Relation> {
        match table {
            TableFactor::Table { name, alias, args: None, with_hints, .. } => {
                self.named_table(&table_name(name)?, row_locks::is_marked(with_hints))?.aliased(alias.as_ref())
            }
            TableFactor::Table { .. } | TableFactor::Function { .. } | TableFactor::UNNEST { .. } => {
                let rows = self.table_function(table, outer)?;
                self.called_tables.push(rows.plan.clone());
                Ok(rows)
            }
            TableFactor::Derived { subquery, alias, .. } => {
                let rows = self.query(subquery, Role::Inner, outer)?;
                if alias.is_none() && self.has_subqueries {
                    return rows.qualified(&self.hidden_name("derived"));
                }
                self.derived(rows, alias.as_ref())
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let rows = with_stack(|| self.joins(table_with_joins, before, outer))?;
                if alias.is_none() {
                    return Ok(rows);
                }
                let all = [SelectItem::Wildcard(ast::WildcardAdditionalOptions::default())];
                let rows = self.select_from(rows, &Clauses::of(&all), outer)?;
                self.derived(rows, alias.as_ref())
            }
            TableFactor::Pivot { .. } | TableFactor::Unpivot { .. } => self.pivot(table, outer),
            _ => unsupported("this kind of table"),
        }
    }

    /// Under an alias, the second of two columns of one name is `name:1`. In PostgreSQL's dialect, `*` shows it as `name`.
    fn derived(&self, rows: Relation, alias: Option<&ast::TableAlias>) -> Result<Relation> {
        let keeps_names = self.is_postgresql() && alias.is_some_and(|alias| alias.columns.is_empty());
        let names = Vec::from_iter(rows.columns.iter().filter(|_| keeps_names).map(|own| own.name.clone()));
        let mut rows = rows.aliased(alias)?;
        for (own, name) in rows.columns.iter_mut().zip(names).filter(|(own, name)| own.name != *name) {
            (own.other_name, own.reach) = (Some(std::mem::replace(&mut own.name, name)), Reach::Wildcard);
        }
        Ok(rows)
    }

    /// Whether a table or view of the statement has a column with a collation.
    pub(super) fn has_collations(&self) -> bool {
        let Some(catalog) = &self.catalog else { return false };
        let scans = self.tables.iter().filter_map(|(name, table)| {
            LogicalPlanBuilder::scan(name.clone(), Arc::clone(table), None).and_then(LogicalPlanBuilder::build).ok()
        });
        scans.chain(self.called_tables.iter().cloned()).any(|plan| catalog.has_collations(self.session, &plan))
    }

    pub(super) fn table(&self, name: &TableReference) -> Result<Arc<dyn TableSource>> {
        let resolved = self.resolved(name.clone());
        let missing = || {
            if let Some(error) = self.refused.get(&resolved) {
                return error.clone();
            }
            let defaults = &self.session.config_options().catalog;
            let parts = [(&resolved.catalog, &defaults.default_catalog), (&resolved.schema, &defaults.default_schema)];
            let shown =
                parts.iter().skip_while(|(part, default)| ***part == ***default).map(|(part, _)| format!("{part}."));
            Error::unknown_table(&format!("{}{}", String::from_iter(shown), resolved.table))
        };
        Ok(self.tables.get(&resolved).cloned().ok_or_else(missing)?)
    }

    fn named_table(&mut self, name: &TableReference, is_locked: bool) -> Result<Relation> {
        if let TableReference::Bare { table } = name
            && let Some((_, rows)) = self.ctes.iter().rfind(|(own, _)| **own == **table)
        {
            return Ok(rows.clone());
        }
        let source = self.table(name)?;
        let source = if is_locked { self.locked(source) } else { source };
        self.relation_of(source, &|binder, source| binder.scanned(name, source))
    }

    fn scanned(&self, name: &TableReference, source: Arc<dyn TableSource>) -> Result<Relation> {
        let mut rows = Relation::new(LogicalPlanBuilder::scan(name.clone(), source, None)?.build()?);
        let key = self.catalog.as_ref().and_then(|catalog| catalog.primary_key(self.session, name));
        let key = key.map(|key| key.into_iter().map(|part| Column::new(Some(name.clone()), part)).collect());
        rows.columns.iter_mut().for_each(|own| own.key.clone_from(&key));
        if let Some(last) = rows.columns.last_mut().filter(|last| last.name == crate::ast::catalog_forms::TABLE_OID)
            && name.schema() == Some("pg_catalog")
        {
            last.reach = Reach::Named;
        }
        // A view, or a table in the session's time zone.
        if !matches!(rows.plan, LogicalPlan::TableScan(_)) {
            let types = SqlType::of_view(&rows.plan);
            rows.columns.iter_mut().zip(types).for_each(|(own, sql_type)| own.sql_type = sql_type);
        }
        Ok(rows)
    }
}
