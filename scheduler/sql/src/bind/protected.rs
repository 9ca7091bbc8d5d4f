//! The one place where a table becomes a relation, and where row policies and column grants take effect.
//!
//! The catalog gives a user who may read only a part of a table a [`Protected`] one, which cannot be scanned. Only
//! [`Binder::relation_of`] takes the table out of it.
use std::{
    mem::{replace, take},
    sync::Arc,
};

use ancho_core::{
    dialect::SqlDialect,
    error::{Condition, Error},
    tree::{PlanTree, Tree},
};
use arrow::datatypes::{DataType, Field, SchemaRef};
use datafusion::{
    catalog::Session,
    common::{Column, ScalarValue, TableReference, tree_node::TreeNodeRecursion},
    datasource::{DefaultTableSource, TableProvider, provider_as_source},
    error::Result as DfResult,
    logical_expr::{Expr, LogicalPlan, TableSource, TableType, lit, sqlparser::ast},
    physical_plan::ExecutionPlan,
};
use futures::future::BoxFuture;

use super::{
    Binder,
    error::Result,
    literals::Numbers,
    scope::{Relation, Scope, ScopeColumn, columns_of, project},
    select::filtered,
    types::SqlType,
};
use crate::limits::balanced;

/// A row passes if it passes one condition of each list.
pub type RowRule = Vec<Vec<(SqlDialect, ast::Expr)>>;

/// What a user may have of a table in one statement.
#[derive(Debug, Default)]
pub struct Rules {
    /// The rows that exist for the statement; all without a list.
    pub rows: RowRule,
    /// Whether the conditions read tables, which may have policies of their own.
    pub has_subqueries: bool,
    /// Further columns, each of which tells whether the row passes.
    pub verdicts: Vec<(&'static str, RowRule)>,
    /// The columns that the statement must not use, each with its error.
    pub denied: Vec<(String, Error)>,
}

/// A table with the rules for reading it.
#[derive(Debug)]
pub struct Protected {
    inner: Arc<dyn TableProvider>,
    /// What the conditions call it.
    name: TableReference,
    /// With an error, it can only be described and inserted into.
    rules: std::result::Result<Rules, Error>,
}

impl Protected {
    #[must_use]
    pub fn new(inner: Arc<dyn TableProvider>, name: TableReference, rules: std::result::Result<Rules, Error>) -> Self {
        Self { inner, name, rules }
    }

    fn of(source: &dyn TableSource) -> Option<&Self> {
        source.downcast_ref::<DefaultTableSource>()?.table_provider.downcast_ref()
    }
}

impl TableProvider for Protected {
    fn schema(&self) -> SchemaRef {
        self.inner.schema()
    }

    fn table_type(&self) -> TableType {
        self.inner.table_type()
    }

    fn get_table_definition(&self) -> Option<&str> {
        self.inner.get_table_definition()
    }

    fn get_column_default(&self, column: &str) -> Option<&Expr> {
        self.inner.get_column_default(column)
    }

    // What `async_trait` would write; this crate does not depend on it.
    fn scan<'a, 'b, 'c, 'd, 'future>(
        &'a self,
        _: &'b dyn Session,
        _: Option<&'c Vec<usize>>,
        _: &'d [Expr],
        _: Option<usize>,
    ) -> BoxFuture<'future, DfResult<Arc<dyn ExecutionPlan>>>
    where
        'a: 'future,
        'b: 'future,
        'c: 'future,
        'd: 'future,
        Self: 'future,
    {
        let error = self.rules.as_ref().err().cloned().unwrap_or_else(|| unchecked(self.name.table()));
        Box::pin(std::future::ready(Err(error.into())))
    }
}

/// The error for a way of reading a table that would not apply its rules.
#[must_use]
pub fn unchecked(table: &str) -> Error {
    Error::permission_denied(format!(
        "permission denied: this statement would read table {table} without its row policies and column grants"
    ))
}

/// The condition of a filter that stands above the policies of a table. It is a variable, which no rule can fold, and which
/// cannot run: the planner must lift the barrier.
const BARRIER: &str = "ancho_policy_barrier";

/// Whether the node marks the rows that have passed their policies. What can fail must not move below it.
#[must_use]
pub fn is_barrier(node: &LogicalPlan) -> bool {
    let LogicalPlan::Filter(filter) = node else { return false };
    let mut condition = &filter.predicate;
    while let Expr::Alias(alias) = condition {
        condition = &alias.expr;
    }
    matches!(condition, Expr::ScalarVariable(field, _) if field.name() == BARRIER)
}

impl Binder<'_> {
    /// The rows and columns that the user may have of a table. `scan` gives all of them.
    pub(super) fn relation_of(
        &mut self,
        source: Arc<dyn TableSource>,
        scan: &dyn Fn(&Self, Arc<dyn TableSource>) -> Result<Relation>,
    ) -> Result<Relation> {
        let Some(Protected { inner, name, rules }) = Protected::of(source.as_ref()) else { return scan(self, source) };
        let rules = rules.as_ref().map_err(Error::clone)?;
        let mut rows = scan(self, provider_as_source(Arc::clone(inner)))?;
        if let Some(catalog) = &self.catalog {
            catalog.admit(self.session, name);
        }
        if rules.has_subqueries && self.in_policies_of.contains(name) {
            let text = format!("infinite recursion detected in policy for relation \"{}\"", name.table());
            return Err(Error::invalid(text).with(Condition::PolicyRecursion).into());
        }
        if !rules.rows.is_empty() {
            let passes = self.rule(&rules.rows, name, &rows)?;
            let variable = Arc::new(Field::new(BARRIER, DataType::Boolean, false));
            let barrier = Expr::ScalarVariable(variable, vec![BARRIER.to_owned()]);
            rows.plan = filtered(filtered(rows.plan, passes)?, barrier)?;
        }
        if rules.verdicts.is_empty() && rules.denied.is_empty() {
            return Ok(rows);
        }
        let mut values = columns_of(&rows.plan);
        let mut added = Vec::new();
        for (column, rule) in &rules.verdicts {
            values.push(self.rule(rule, name, &rows)?.alias(*column));
            added.push(ScopeColumn::new(Column::from_name(*column), SqlType::Arrow));
        }
        // Whatever `check_denied` might miss reads NULL.
        for (at, own) in rows.columns.iter_mut().enumerate() {
            let Some((_, error)) = rules.denied.iter().find(|(column, _)| *column == own.name) else { continue };
            let hidden = self.hidden_name("denied");
            values[at] = lit(ScalarValue::try_from(rows.plan.schema().field(at).data_type())?).alias(&hidden);
            own.column = Column::from_name(&hidden);
            self.denied.insert(hidden, error.clone());
        }
        let is_denied = |part: &Column| rules.denied.iter().any(|(column, _)| *column == part.name);
        for own in &mut rows.columns {
            own.key = own.key.take().filter(|key| !key.iter().any(is_denied));
        }
        rows.columns.extend(added);
        rows.plan = project(rows.plan, values)?;
        Ok(rows)
    }

    /// Binds policies apart from the statement, so that none of its names can capture one of theirs.
    fn rule(&mut self, rule: &RowRule, name: &TableReference, rows: &Relation) -> Result<Expr> {
        let columns = rows.columns.iter().map(|own| ScopeColumn { table: Some(name.clone()), ..own.clone() });
        let (columns, schema) = (Vec::from_iter(columns), rows.schema()?);
        self.has_text_types |= columns.iter().any(|own| own.sql_type != SqlType::Arrow);
        let scope = Scope::new(&columns, &schema, None);
        let (ctes, insertion, dialect) = (take(&mut self.ctes), take(&mut self.insertion), self.dialect);
        let (expanding, is_in_values) = (take(&mut self.expanding), replace(&mut self.is_in_values, false));
        let (limit, was_as_written) = (self.budget.limit, self.naming.is_as_written);
        let numbers = replace(&mut self.numbers, Numbers::Exact);
        self.in_policies_of.push(name.clone());
        let mut bind = |(dialect, written): &(SqlDialect, ast::Expr)| {
            self.dialect = *dialect;
            self.row_condition(written, &scope)
        };
        let any = rule.iter().map(|any| any.iter().map(&mut bind).collect::<Result<Vec<_>>>());
        let all = any.collect::<Result<Vec<_>>>();
        self.in_policies_of.pop();
        (self.ctes, self.insertion, self.dialect) = (ctes, insertion, dialect);
        (self.expanding, self.is_in_values) = (expanding, is_in_values);
        (self.budget.limit, self.naming.is_as_written, self.numbers) = (limit, was_as_written, numbers);
        let all = all.map_err(|located| match located.error.has_condition(Condition::PolicyRecursion) {
            true => located.error,
            false => located.error.context(&format!("a policy of table {}", name.table())),
        })?;
        let all = all.into_iter().map(|any| balanced(any, Expr::or).unwrap_or_else(|| lit(false)));
        Ok(balanced(all.collect(), Expr::and).unwrap_or_else(|| lit(true)))
    }

    /// The table as `FOR UPDATE` reads it.
    pub(super) fn locked(&self, source: Arc<dyn TableSource>) -> Arc<dyn TableSource> {
        let locked = Protected::of(source.as_ref()).filter(|own| own.rules.is_ok()).and_then(|own| {
            let rules = self.catalog.as_ref()?.rules_when_locked(self.session, &own.name, &own.inner.schema())?;
            Some(provider_as_source(Arc::new(Protected::new(Arc::clone(&own.inner), own.name.clone(), rules))))
        });
        locked.unwrap_or(source)
    }

    /// In a policy, the value of a call that is the same for all runs of a cached plan.
    pub(super) fn as_constant(&self, expr: Expr) -> Expr {
        let catalog = self.catalog.as_ref().filter(|_| !self.in_policies_of.is_empty());
        catalog.and_then(|catalog| catalog.constant(self.session, &expr)).map_or(expr, lit)
    }

    /// Refuses a plan that uses a column which the user may not read. A select list gives such a column its written name,
    /// so one that passes a projection under its hidden name is not used there.
    pub(super) fn check_denied(&self, plan: &LogicalPlan) -> Result<()> {
        if self.denied.is_empty() {
            return Ok(());
        }
        let mut found = plan.schema().fields().iter().find_map(|field| self.denied.get(field.name()));
        plan.apply_plans(|node| {
            node.apply_expressions(|root| match (node, root) {
                (LogicalPlan::Projection(_), Expr::Column(_)) => Ok(TreeNodeRecursion::Continue),
                _ => root.apply(|part| {
                    if let Expr::Column(column) | Expr::OuterReferenceColumn(_, column) = part {
                        found = found.or_else(|| self.denied.get(&column.name));
                    }
                    Ok(TreeNodeRecursion::Continue)
                }),
            })
        })?;
        found.map_or(Ok(()), |error| Err(error.clone().into()))
    }
}
