//! `WITH` queries. Each use of one is a copy of its plan.
use std::{ops::ControlFlow, sync::Arc};

use ancho_core::{
    dialect::folded,
    error::{Condition, Error},
    tree::Tree,
    walk::walk_relations,
};
use ancho_semantics::functions::postgresql::Function;
use arrow::datatypes::{Field, Schema};
use datafusion::{
    catalog::cte_worktable::CteWorkTable,
    common::TableReference,
    datasource::provider_as_source,
    logical_expr::{
        Expr, LogicalPlan, LogicalPlanBuilder, cast,
        sqlparser::ast::{self, SetExpr, SetOperator, SetQuantifier, Spanned},
        try_cast,
    },
};

use super::{
    Binder,
    error::{At, Result, invalid},
    expr::has,
    query::Role,
    scope::{Relation, Scope, project},
    search::Added,
    types::SqlType,
};
use crate::ast::clauses::without_parentheses;

impl Binder<'_> {
    /// Adds the queries to those in scope, where they hide outer ones of the same name.
    pub(super) fn define(&mut self, with: &ast::With, outer: Option<&Scope<'_>>) -> Result<()> {
        let first = self.ctes.len();
        for cte in &with.cte_tables {
            let name = folded(&cte.alias.name);
            if self.ctes[first..].iter().any(|(known, _)| *known == name) {
                let message = format!("WITH query name {name:?} specified more than once");
                return invalid(Condition::DuplicateAlias, message).at(|| cte.alias.name.span);
            }
            let rows = match without_parentheses(&cte.query).body.as_ref() {
                SetExpr::SetOperation { left, op: SetOperator::Union, set_quantifier, right }
                    if with.recursive && reads(right, &name) =>
                {
                    let start = self.body(left, Role::Start, outer)?;
                    let start = self.with_common_types(start, left)?.renamed(&cte.alias.columns)?;
                    let added = Added::of(&cte.query)?;
                    let (start, carrying) = (self.with_first_values(start, &added, outer)?, added.carrying(right)?);
                    let step = carrying.as_ref().unwrap_or(right.as_ref());
                    self.recursion(&name, start, *set_quantifier, step, &added, outer).at(|| right.span())?
                }
                _ => self.query(&cte.query, Role::Inner, outer)?.renamed(&cte.alias.columns)?,
            };
            self.ctes.push((name.clone(), rows.settled().called(&name)?));
        }
        Ok(())
    }

    fn recursion(
        &mut self,
        name: &str,
        mut start: Relation,
        quantifier: SetQuantifier,
        step: &SetExpr,
        added: &Added,
        outer: Option<&Scope<'_>>,
    ) -> Result<Relation> {
        let (mut next, is_recursive) = self.recursive_term(name, &start, step, added, outer)?;
        if !is_recursive {
            return self.set_operation(start, SetOperator::Union, quantifier, next);
        }
        if start.columns.len() != next.columns.len() {
            let (first, second) = (start.columns.len(), next.columns.len());
            return Err(Error::invalid(format!(
                "the first term of {name} has {first} columns, but the second {second}"
            ))
            .into());
        }
        // Both terms must have the same metadata, which names the declared type of a table's column.
        let mut fields = start.plan.schema().fields().iter().zip(next.plan.schema().fields());
        if fields.any(|(first, second)| first.metadata() != second.metadata()) {
            if start.plan.schema().fields().iter().any(|field| is_marked(field)) {
                start.plan = without_metadata(start.plan)?;
                next = self.recursive_term(name, &start, step, added, outer)?.0;
            }
            next.plan = without_metadata(next.plan)?;
        }
        start
            .columns
            .iter_mut()
            .zip(&next.columns)
            .for_each(|(own, other)| own.sql_type = own.sql_type.common(other.sql_type));
        next.plan = self.in_first_types(next.plan, &start.plan)?;
        next.plan = with_nullable_tests(next.plan, &start.plan)?;
        let is_distinct = !matches!(quantifier, SetQuantifier::All | SetQuantifier::AllByName);
        let plan = LogicalPlanBuilder::from(start.plan).to_recursive_query(name.to_owned(), next.plan, is_distinct)?;
        Ok(Relation::in_plan(start.columns, plan.build()?))
    }

    /// DataFusion casts the second term to the types of the first. Only the casts of SQL that 0.3.0 stored are added here.
    fn in_first_types(&self, next: LogicalPlan, start: &LogicalPlan) -> Result<LogicalPlan> {
        let mut values = Vec::new();
        for ((table, field), first) in next.schema().iter().zip(start.schema().fields()) {
            self.check_meeting([field, first].map(|own| own.data_type().clone()), Condition::TypeMismatch)?;
            let plain = cast((table, field).into(), first.data_type().clone());
            let released = self.as_released(plain.clone(), next.schema())?;
            values.push(match released == plain {
                true => Expr::from((table, field)),
                false => released.alias_qualified(table.cloned(), field.name()),
            });
        }
        if values.iter().all(|value| matches!(value, Expr::Column(_))) { Ok(next) } else { project(next, values) }
    }

    /// The second term, and whether it reads the rows of the previous round in its `FROM`.
    fn recursive_term(
        &mut self,
        name: &str,
        start: &Relation,
        step: &SetExpr,
        added: &Added,
        outer: Option<&Scope<'_>>,
    ) -> Result<(Relation, bool)> {
        let fields = start.plan.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
        let schema = Schema::new_with_metadata(Vec::from_iter(fields), start.plan.schema().metadata().clone());
        let source = provider_as_source(Arc::new(CteWorkTable::new(name, Arc::new(schema))));
        let scan = LogicalPlanBuilder::scan(TableReference::bare(name), Arc::clone(&source), None)?.build()?;
        let mut previous = Relation::in_plan(start.columns.clone(), scan).settled();
        // Later rounds may have longer strings.
        for own in previous.columns.iter_mut().filter(|own| matches!(own.sql_type, SqlType::VarChar(_))) {
            own.sql_type = SqlType::Arrow;
        }
        added.hide(&mut previous);
        self.ctes.push((name.to_owned(), previous));
        let next = self.body(step, Role::Inner, outer);
        self.ctes.pop();
        let next = self.with_next_values(next?, start, added, outer)?;
        let is_recursive = next
            .plan
            .exists(|node| Ok(matches!(node, LogicalPlan::TableScan(scan) if Arc::ptr_eq(&scan.source, &source))))?;
        Ok((next, is_recursive))
    }
}

fn reads(body: &SetExpr, name: &str) -> bool {
    let search = walk_relations(body, |table| match table.0.as_slice() {
        [ast::ObjectNamePart::Identifier(only)] if folded(only) == name => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    search.is_break()
}

/// `IS TRUE` and its kin are never NULL, but DataFusion's physical plan says that they may be, and then refuses the term.
fn with_nullable_tests(next: LogicalPlan, start: &LogicalPlan) -> Result<LogicalPlan> {
    use Expr::{Case, IsFalse, IsNotFalse, IsNotTrue, IsNotUnknown, IsTrue, IsUnknown};
    // A `CASE` may be simplified to such a test.
    let is_test = |part: &Expr| {
        matches!(part, Case(_) | IsFalse(_) | IsNotFalse(_) | IsNotTrue(_) | IsNotUnknown(_) | IsTrue(_) | IsUnknown(_))
    };
    if !next.exists(|node| Ok(node.expressions().iter().any(|value| has(value, is_test))))? {
        return Ok(next);
    }
    let values = next.schema().iter().zip(start.schema().fields().iter()).map(|((table, field), first)| {
        let (column, own) = (Expr::from((table, field)), field.data_type());
        match field.is_nullable() || first.is_nullable() || own.is_nested() || !field.metadata().is_empty() {
            true => column,
            false => try_cast(column, own.clone()).alias_qualified(table.cloned(), field.name()),
        }
    });
    let values = Vec::from_iter(values);
    if values.iter().all(|value| matches!(value, Expr::Column(_))) { Ok(next) } else { project(next, values) }
}

fn is_marked(field: &Field) -> bool {
    field.data_type().is_string() && !field.metadata().is_empty()
}

fn without_metadata(plan: LogicalPlan) -> Result<LogicalPlan> {
    let values = plan.schema().iter().map(|(table, field)| match is_marked(field) {
        true => Function::Text.call(vec![(table, field).into()]).alias_qualified(table.cloned(), field.name()),
        false => (table, field).into(),
    });
    let values = values.collect();
    project(plan, values)
}
