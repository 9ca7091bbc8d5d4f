//! Joins, and the columns that `USING` and `NATURAL` merge.
use std::{collections::HashSet, sync::Arc};

use ancho_core::{
    dialect::folded,
    error::{Condition, Error},
};
use ancho_semantics::{asof, workarounds::correlated::outer_references};
use arrow::datatypes::FieldRef;
use datafusion::{
    common::{Column, JoinConstraint, JoinType, NullEquality, SchemaError, TableReference},
    logical_expr::{
        Expr, Join, LogicalPlan, SubqueryAlias, lit,
        sqlparser::ast::{self, BinaryOperator, JoinOperator, Spanned},
    },
};

use super::{
    Binder,
    error::{At, Result, invalid, unsupported},
    scope::{Reach, Relation, Scope, ScopeColumn, columns_of, of_names, project},
    subqueries::subquery_of,
};
use crate::{dialect::numbers::type_of, parse::query_forms::KEYS_ALIAS};

/// The first value, in the common type of both.
const FIRST: &str = "CASE WHEN TRUE THEN _1 ELSE _2 END";

/// The two sides under one plan. A semi or anti join has the columns of one side only.
pub(super) fn joined(left: Relation, right: Relation, kind: JoinType, on: Option<Expr>) -> Result<Relation> {
    let (inputs, equality) = ((Arc::new(left.plan), Arc::new(right.plan)), NullEquality::NullEqualsNothing);
    let join = Join::try_new(inputs.0, inputs.1, Vec::new(), on, kind, JoinConstraint::On, equality, false)?;
    let columns = match kind {
        JoinType::LeftSemi | JoinType::LeftAnti => left.columns,
        JoinType::RightSemi | JoinType::RightAnti => right.columns,
        _ => left.columns.into_iter().chain(right.columns).collect(),
    };
    Ok(Relation { plan: LogicalPlan::Join(join), columns })
}

pub(super) fn has_outer_join(from: &ast::TableWithJoins) -> bool {
    use JoinOperator::{CrossJoin, Inner, Join};
    let is_nested = |table: &ast::TableFactor| matches!(table, ast::TableFactor::NestedJoin { table_with_joins, .. } if has_outer_join(table_with_joins));
    is_nested(&from.relation)
        || from
            .joins
            .iter()
            .any(|j| !matches!(j.join_operator, CrossJoin(_) | Inner(_) | Join(_)) || is_nested(&j.relation))
}

/// Marks a table that refers to others, for decorrelation.
pub(super) fn lateral(mut rows: Relation) -> Result<Relation> {
    if !outer_references(&rows.plan)?.is_empty() {
        let marked = |plan| LogicalPlan::Subquery(subquery_of(plan));
        rows.plan = match rows.plan {
            LogicalPlan::SubqueryAlias(SubqueryAlias { input, alias, .. }) => LogicalPlan::SubqueryAlias(
                SubqueryAlias::try_new(Arc::new(marked(Arc::unwrap_or_clone(input))), alias)?,
            ),
            plan => marked(plan),
        };
    }
    Ok(rows)
}

impl Binder<'_> {
    pub(super) fn join(
        &mut self,
        left: Relation,
        join: &ast::Join,
        before: &[&Relation],
        outer: Option<&Scope<'_>>,
    ) -> Result<Relation> {
        let (kind, by) = match &join.join_operator {
            JoinOperator::Join(by) | JoinOperator::Inner(by) => (JoinType::Inner, Some(by)),
            JoinOperator::Left(by) | JoinOperator::LeftOuter(by) => (JoinType::Left, Some(by)),
            JoinOperator::Right(by) | JoinOperator::RightOuter(by) => (JoinType::Right, Some(by)),
            JoinOperator::FullOuter(by) => (JoinType::Full, Some(by)),
            JoinOperator::LeftSemi(by) => (JoinType::LeftSemi, Some(by)),
            JoinOperator::LeftAnti(by) => (JoinType::LeftAnti, Some(by)),
            JoinOperator::RightSemi(by) => (JoinType::RightSemi, Some(by)),
            JoinOperator::RightAnti(by) => (JoinType::RightAnti, Some(by)),
            JoinOperator::CrossJoin(ast::JoinConstraint::None) => (JoinType::Inner, None),
            _ => return unsupported("this kind of join"),
        };
        let (right, is_lateral) = self.beside(&left, &join.relation, before, outer)?;
        let right = if matches!(kind, JoinType::Left | JoinType::Full) { self.with_found(right)? } else { right };
        let left = if matches!(kind, JoinType::Right | JoinType::Full) { self.with_found(left)? } else { left };
        let (right, is_lateral) = self.apart(&left, (right, is_lateral)).at(|| join.relation.span())?;
        if is_lateral && matches!(kind, JoinType::Right | JoinType::Full | JoinType::RightSemi | JoinType::RightAnti) {
            return unsupported("a RIGHT or FULL join with a LATERAL table that refers to others");
        }
        if by.is_none() {
            return joined(left, right, kind, None);
        }
        let schema = left.schema()?.join(&*right.schema()?)?;
        let columns = [left.columns.as_slice(), &right.columns].concat();
        let scope = &Scope::new(&columns, &schema, outer);
        let names = match by {
            Some(ast::JoinConstraint::On(condition)) => {
                let on = self.unnamed(|binder| binder.condition(condition, scope))?;
                let on = self.finish(on, condition, scope)?.of_row("ON")?;
                let rows = joined(left, right, kind, Some(on))?;
                return self.seek_in_plan(&rows.plan, || condition.span()).map(|()| rows);
            }
            Some(ast::JoinConstraint::Using(names)) => names.iter().map(key_name).collect::<Result<Vec<_>>>()?,
            Some(ast::JoinConstraint::Natural) => {
                let names = |side: &Relation| Vec::from_iter(visible(side).map(|(_, own)| own.name.clone()));
                let others = names(&right);
                names(&left).into_iter().filter(|name| others.contains(name)).collect()
            }
            _ => {
                return invalid(Condition::Syntax, "a join needs ON or USING; for all pairs of rows, write CROSS JOIN");
            }
        };
        self.using(left, right, kind, names, scope)
    }

    /// The right input with plan columns that differ from the left one's, and whether it refers to other tables.
    pub(super) fn apart(
        &mut self,
        left: &Relation,
        (mut right, is_lateral): (Relation, bool),
    ) -> Result<(Relation, bool)> {
        let names: HashSet<&String> = left.plan.schema().fields().iter().map(|field| field.name()).collect();
        let clashes = |column: &Column| {
            let same = |(table, field): (Option<&TableReference>, &FieldRef)| {
                *field.name() == column.name
                    && (table.is_none() || column.relation.is_none() || table == column.relation.as_ref())
            };
            names.contains(&column.name) && left.plan.schema().iter().any(same)
        };
        if let Some(clash) = right.plan.schema().columns().into_iter().find(clashes) {
            // Calls of one function have no name that a statement could mean.
            if let Some(table) = clash.relation.filter(|table| !table.table().ends_with("()"))
                && left.columns.iter().any(|own| own.table.as_ref() == Some(&table) && own.name == clash.name)
            {
                return Err(of_names(SchemaError::DuplicateQualifiedField {
                    qualifier: Box::new(table),
                    name: clash.name,
                }));
            }
            let mut values = Vec::new();
            for column in right.plan.schema().columns() {
                if !clashes(&column) {
                    values.push(Expr::Column(column));
                    continue;
                }
                let name = self.hidden_name("joined");
                for own in right.columns.iter_mut().filter(|own| own.column == column) {
                    own.column = Column::from_name(&name);
                }
                values.push(Expr::Column(column).alias(name));
            }
            right.plan = project(right.plan, values)?;
        }
        let is_lateral = is_lateral && !outer_references(&right.plan)?.is_empty();
        Ok((if is_lateral { lateral(right)? } else { right }, is_lateral))
    }

    fn using(
        &mut self,
        mut left: Relation,
        mut right: Relation,
        kind: JoinType,
        mut names: Vec<String>,
        scope: &Scope<'_>,
    ) -> Result<Relation> {
        // The parser puts this first in the list of an ASOF join, whose last column is compared by `>=`.
        let marker =
            [asof::INNER, asof::LEFT].into_iter().find(|marker| names.first().is_some_and(|first| first == marker));
        names.drain(..usize::from(marker.is_some()));
        let alias = names.iter().position(|name| name == KEYS_ALIAS).and_then(|at| names.split_off(at).pop());
        let alias = alias.map(TableReference::bare);
        if let Some(alias) = alias.as_ref().filter(|alias| scope.columns.iter().any(|own| own.is_of(alias))) {
            return invalid(Condition::DuplicateAlias, format!("table name {alias} is specified more than once"));
        }
        let (mut conditions, mut keys) = (Vec::new(), Vec::new());
        for (at, name) in names.iter().enumerate() {
            let (own, other) = (position(&left, name, marker)?, position(&right, name, marker)?);
            let (first, second) = (left.columns[own].value(), right.columns[other].value());
            conditions.push(match marker.filter(|_| at + 1 == names.len()) {
                Some(marker) => {
                    asof::function(marker).call(vec![self.operation(first, &BinaryOperator::GtEq, second, scope)?])
                }
                None => self.operation(first, &BinaryOperator::Eq, second, scope)?,
            });
            if !keys.contains(&(own, other)) {
                keys.push((own, other));
            }
        }
        let on = Some(self.completed(conditions.into_iter().reduce(Expr::and).unwrap_or_else(|| lit(true)), scope)?);
        if !matches!(kind, JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full) {
            return joined(left, right, kind, on);
        }
        let (table, mut computed, mut merged) =
            (TableReference::bare(self.hidden_name("joined")), Vec::new(), Vec::new());
        for (own, other) in keys {
            let (first, second) = (&mut left.columns[own], &mut right.columns[other]);
            let column = match self.merged(first.value(), second.value(), kind, scope)? {
                Expr::Column(column) => column,
                value => {
                    computed.push(value.alias_qualified(Some(table.clone()), &first.name));
                    Column::new(Some(table.clone()), &first.name)
                }
            };
            let (sql_type, key) =
                (first.sql_type.common(second.sql_type), first.key.clone().filter(|_| column == first.column));
            merged.push((own, ScopeColumn { table: None, column, sql_type, key, ..first.clone() }));
            (first.reach, second.reach) = (Reach::Qualified, Reach::Qualified);
        }
        right.columns.extend(merged.iter().filter(|_| alias.is_some()).map(|(_, own)| ScopeColumn {
            table: alias.clone(),
            name: own.name.clone(),
            reach: Reach::Qualified,
            ..ScopeColumn::new(own.column.clone(), own.sql_type)
        }));
        // In PostgreSQL the merged columns come first, and otherwise each in the place of the left one.
        if !self.is_postgresql() {
            merged.sort_by_key(|(at, _)| *at);
        }
        for (at, column) in merged.into_iter().rev() {
            left.columns.insert(if self.is_postgresql() { 0 } else { at }, column);
        }
        let mut rows = joined(left, right, kind, on)?;
        if !computed.is_empty() {
            let values = [columns_of(&rows.plan), computed].concat();
            rows.plan = project(rows.plan, values)?;
        }
        Ok(rows)
    }

    /// The value of a merged column. In PostgreSQL's dialect it has the common type of both sides.
    fn merged(&mut self, left: Expr, right: Expr, kind: JoinType, scope: &Scope<'_>) -> Result<Expr> {
        let [own, other] = match kind {
            JoinType::Full => return self.template("coalesce(_1, _2)", vec![left, right], scope),
            JoinType::Right => [right, left],
            _ => [left, right],
        };
        let types = [&own, &other].map(|side| type_of(side, scope.schema));
        if !self.is_postgresql()
            || types[0] == types[1]
            || !types.iter().all(|own| own.is_numeric() || own.is_temporal())
        {
            return Ok(own);
        }
        let common = self.template(FIRST, vec![own.clone(), other], scope)?;
        Ok(if type_of(&common, scope.schema) == types[0] { own } else { common })
    }
}

fn key_name(name: &ast::ObjectName) -> Result<String> {
    match name.0.as_slice() {
        [ast::ObjectNamePart::Identifier(only)] => Ok(folded(only)),
        _ => unsupported(format!("the qualified column {name} in USING")),
    }
}

fn visible(side: &Relation) -> impl Iterator<Item = (usize, &ScopeColumn)> {
    side.columns.iter().enumerate().filter(|(_, own)| own.reach == Reach::Any)
}

fn position(side: &Relation, name: &str, marker: Option<&str>) -> Result<usize> {
    let mut found = visible(side).filter(|(_, own)| own.name == name);
    let by_other_name = || visible(side).find(|(_, own)| own.other_name.as_deref() == Some(name));
    match (found.next().or_else(by_other_name), found.next()) {
        (Some((at, _)), None) => Ok(at),
        (Some(_), Some(_)) => invalid(
            Condition::Syntax,
            format!("column {name} is there more than once on one side of the join that merges it"),
        ),
        _ if marker.is_some() => {
            Err(Error::invalid(format!("column {name} of USING is not on both sides of the ASOF JOIN")).into())
        }
        _ => Err(Scope::new(&side.columns, side.plan.schema(), None).unknown(&[name.to_owned()])),
    }
}
