//! What the names in an expression can refer to.
use std::{cell::RefCell, sync::Arc};

use ancho_core::{
    alter::{VIEW_STATE, is_working_name},
    dialect::folded,
    error::{Condition, Error},
    tree::Tree,
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Column, DFSchema, DFSchemaRef, SchemaError, TableReference,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    error::DataFusionError,
    functions::core::expr_fn::get_field,
    logical_expr::{
        Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Projection, SubqueryAlias, lit, sqlparser::ast,
    },
};

use super::{
    Binder,
    error::{At, BindError, Result, invalid, unsupported},
    items::Item,
    types::SqlType,
};
use crate::{
    ast::named_windows::Windows,
    syntax::{reference_of, table_reference},
};

/// How the names begin that statements do not use.
pub(super) const HIDDEN: &str = "__ancho";
/// How the names begin that a plan has for the columns which the user may not read.
const DENIED: &str = "__ancho_denied";
/// How the names begin that a plan has for the tables without an alias.
const DERIVED: &str = "__ancho_derived";

/// A column as a statement sees it.
#[derive(Debug, Clone)]
pub(super) struct ScopeColumn {
    pub(super) table: Option<TableReference>,
    pub(super) name: String,
    /// PostgreSQL's name for it, which counts if nothing else has that name.
    pub(super) other_name: Option<String>,
    /// In the plan.
    pub(super) column: Column,
    pub(super) sql_type: SqlType,
    pub(super) reach: Reach,
    /// The primary key of its table.
    pub(super) key: Option<Arc<[Column]>>,
    /// NULL just where an outer join has found no row of its table.
    pub(super) found: Option<Column>,
    /// It is the result of a scalar function in `FROM`, so the name of its table means this value and no row.
    pub(super) is_scalar: bool,
}

/// How a column can be referred to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    Any,
    /// Only with its table, since `USING` has merged it.
    Qualified,
    /// Only by `*`, since it repeats an earlier column.
    Wildcard,
    /// Not by `*`, since `SEARCH` or `CYCLE` adds it.
    Named,
}

impl ScopeColumn {
    pub(super) fn new(column: Column, sql_type: SqlType) -> Self {
        let (table, name) = (column.relation.clone(), column.name.clone());
        Self {
            table,
            name,
            other_name: None,
            column,
            sql_type,
            reach: Reach::Any,
            key: None,
            found: None,
            is_scalar: false,
        }
    }

    pub(super) fn value(&self) -> Expr {
        Expr::Column(self.column.clone())
    }

    pub(super) fn is_of(&self, table: &TableReference) -> bool {
        self.table.as_ref().is_some_and(|own| own.resolved_eq(table))
    }

    fn written(&self) -> Column {
        Column::new(self.table.clone(), &self.name)
    }
}

/// Rows with named columns. Those of a query are the columns of its plan, in order.
#[derive(Debug, Clone)]
pub(super) struct Relation {
    pub(super) plan: LogicalPlan,
    pub(super) columns: Vec<ScopeColumn>,
}

impl Relation {
    /// With the names and types of the plan's columns.
    pub(super) fn new(plan: LogicalPlan) -> Self {
        let columns = plan.schema().iter().map(|own| ScopeColumn::new(own.into(), SqlType::of_field(own.1))).collect();
        Self { plan, columns }
    }

    /// What a query without `FROM` selects from.
    pub(super) fn one_row() -> Result<Self> {
        Ok(Self::new(LogicalPlanBuilder::empty(true).build()?))
    }

    /// The same columns in another plan. Where the plan has numbered a repeated name, that is the column's name.
    pub(super) fn in_plan(mut columns: Vec<ScopeColumn>, plan: LogicalPlan) -> Self {
        for (own, now) in columns.iter_mut().zip(plan.schema().columns()) {
            if own.name == own.column.name {
                own.name.clone_from(&now.name);
            }
            (own.table, own.column, own.key, own.is_scalar) = (now.relation.clone(), now, None, false);
        }
        Self { plan, columns }
    }

    /// The plan's schema, whose metadata names the SQL types for the typed rules.
    pub(super) fn schema(&self) -> Result<DFSchemaRef> {
        let schema = self.plan.schema();
        let marked = self.columns.iter().filter(|own| own.sql_type != SqlType::Arrow).filter_map(|own| {
            let at = schema.maybe_index_of_column(&own.column)?;
            (SqlType::of_field(schema.field(at)) != own.sql_type).then(|| (at, own.sql_type.mark(schema.field(at))))
        });
        let marked = Vec::from_iter(marked);
        if marked.is_empty() {
            return Ok(Arc::clone(schema));
        }
        let mut fields = Vec::from_iter(schema.iter().map(|(table, field)| (table.cloned(), Arc::clone(field))));
        marked.into_iter().for_each(|(at, field)| fields[at].1 = Arc::new(field));
        Ok(Arc::new(DFSchema::new_with_metadata(fields, schema.metadata().clone())?))
    }

    /// As a table, in which a literal has become a string.
    pub(super) fn settled(mut self) -> Self {
        for own in self.columns.iter_mut().filter(|own| own.sql_type == SqlType::Untyped) {
            own.sql_type = SqlType::Arrow;
        }
        self
    }

    /// With these names for its first columns.
    pub(super) fn renamed(self, names: &[ast::TableAliasColumnDef]) -> Result<Self> {
        if names.is_empty() {
            return Ok(self);
        }
        // A client may name only the first columns. The list of an expanded form says how many there must be.
        if names.len() < self.columns.len() && names[0].name.value.starts_with(HIDDEN) {
            let message = format!("the subquery has too many columns: it must have {}", names.len());
            return invalid(Condition::Syntax, message);
        }
        if names.len() > self.columns.len() {
            let (has, given) = (self.columns.len(), names.len());
            let message = format!("the table has {has} columns, but {given} names are given for them");
            return invalid(Condition::BadPosition, message).at(|| names[0].name.span);
        }
        let others = self.columns[names.len()..].iter().map(|own| own.name.clone());
        let all = names.iter().map(|column| folded(&column.name)).chain(others).collect();
        self.with_names(all).at(|| names[0].name.span)
    }

    pub(super) fn with_names(self, names: Vec<String>) -> Result<Self> {
        let (mut values, mut columns) = (Vec::new(), Vec::new());
        for (own, name) in self.columns.iter().zip(names) {
            // To give it a name is not to read it.
            if own.column.name.starts_with(DENIED) {
                values.push(own.value());
                columns.push(ScopeColumn { name, table: None, ..ScopeColumn::new(own.column.clone(), own.sql_type) });
            } else {
                values.push(own.value().alias(&name));
                columns.push(ScopeColumn::new(Column::from_name(name), own.sql_type));
            }
        }
        Ok(Self { plan: project(self.plan, values)?, columns })
    }

    /// As a table of this name.
    pub(super) fn called(self, name: &str) -> Result<Self> {
        let before = self.columns.first().and_then(|first| first.key.clone());
        let table = TableReference::bare(name);
        let plan = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(self.plan), table.clone())?);
        let mut called = Self::in_plan(self.columns, plan);
        let key = before.map(|key| key.iter().map(|part| Column::new(Some(table.clone()), &part.name)).collect());
        called.columns.iter_mut().for_each(|column| column.key.clone_from(&key));
        Ok(called)
    }

    /// With a table for each column in the plan, which statements do not see. DataFusion joins a subquery to these rows, and
    /// would take a column without a table for that of the subquery too.
    pub(super) fn qualified(mut self, name: &str) -> Result<Self> {
        if self.columns.iter().all(|own| own.column.relation.is_some()) {
            return Ok(self);
        }
        let plan = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(self.plan), TableReference::bare(name))?);
        for (own, now) in self.columns.iter_mut().zip(plan.schema().columns()) {
            (own.column, own.key) = (now, None);
        }
        Ok(Self { plan, columns: self.columns })
    }

    /// As the result of a function, which is scalar if it has one column.
    pub(super) fn of_scalar_function(mut self) -> Self {
        if let [only] = self.columns.as_mut_slice() {
            only.is_scalar = true;
        }
        self
    }

    pub(super) fn aliased(self, alias: Option<&ast::TableAlias>) -> Result<Self> {
        match alias {
            Some(alias) => self.renamed(&alias.columns)?.called(&folded(&alias.name)),
            None => Ok(self),
        }
    }
}

pub(super) fn project(input: LogicalPlan, values: Vec<Expr>) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Projection(Projection::try_new(values, Arc::new(input))?))
}

pub(super) fn columns_of(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

/// Where the names of the select list stand among the other meanings of a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outputs {
    BeforeInput,
    AfterInput,
    AfterOuter,
}

/// The names of one clause, and through `parent` those of the queries around it.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) columns: &'a [ScopeColumn],
    pub(super) schema: &'a DFSchema,
    pub(super) parent: Option<&'a Scope<'a>>,
    pub(super) outputs: &'a [Item],
    pub(super) precedence: Outputs,
    /// The parameters of a lambda, a template or a SQL function.
    pub(super) locals: &'a [(String, Expr)],
    /// Collects the aggregates of this query that stand in its subqueries, if the clause may have aggregates.
    pub(super) aggregates: Option<&'a RefCell<Vec<Expr>>>,
    /// The statement that the query stands for, if that changes single rows and so may have no aggregates.
    pub(super) change: Option<&'a str>,
    pub(super) windows: Option<&'a Windows>,
    /// The computed keys of `GROUP BY`, which must be bound alike wherever they are repeated.
    pub(super) keys: &'a [&'a ast::Expr],
    pub(super) has_outer_join: bool,
}

impl<'a> Scope<'a> {
    pub(super) fn new(columns: &'a [ScopeColumn], schema: &'a DFSchema, parent: Option<&'a Scope<'a>>) -> Self {
        Self {
            columns,
            schema,
            parent,
            outputs: &[],
            precedence: Outputs::AfterOuter,
            locals: &[],
            aggregates: None,
            change: None,
            windows: None,
            keys: &[],
            has_outer_join: false,
        }
    }

    /// The scope of an aggregate's arguments, which are about the input's rows.
    pub(super) fn inside_aggregate(&self) -> Self {
        let precedence = if self.precedence == Outputs::BeforeInput { Outputs::AfterInput } else { self.precedence };
        Self { precedence, ..*self }
    }

    /// This scope and those around it, from the inside out.
    pub(super) fn levels(&self) -> impl Iterator<Item = &Scope<'a>> {
        std::iter::successors(Some(self), |level| level.parent)
    }

    pub(super) fn local(&self, name: &str) -> Option<&Expr> {
        self.levels().find_map(|level| Some(&level.locals.iter().rfind(|(own, _)| own == name)?.1))
    }

    /// Whether any query has a column of this name, or there is such a local.
    pub(super) fn knows(&self, name: &str) -> bool {
        let has = |level: &Scope<'_>| {
            level.columns.iter().any(|own| own.name == name)
                || (level.precedence != Outputs::AfterOuter && level.outputs.iter().any(|own| own.name == name))
        };
        self.local(name).is_some() || self.levels().any(has)
    }

    /// The column that the longest start of `parts` names, and the number of these parts.
    fn column(&self, parts: &[String], by_other_name: bool) -> Result<Option<(&'a ScopeColumn, usize)>> {
        for at in (0..parts.len().min(4)).rev() {
            let table = table_reference(&parts[..at]);
            let mut found = self.columns.iter().filter(|own| {
                (if by_other_name { own.other_name.as_ref() } else { Some(&own.name) }) == Some(&parts[at])
                    && (own.reach != Reach::Wildcard || by_other_name)
                    && table.as_ref().map_or(own.reach != Reach::Qualified, |table| own.is_of(table))
                    && (at + 1 == parts.len() || self.has_fields(own))
            });
            match (found.next(), found.next()) {
                (Some(only), None) => return Ok(Some((only, at + 1))),
                (Some(_), Some(_)) if !by_other_name => return Err(ambiguous(Column::new(table, &parts[at]))),
                _ => {}
            }
        }
        Ok(None)
    }

    fn has_fields(&self, column: &ScopeColumn) -> bool {
        let own = crate::dialect::numbers::type_of(&column.value(), self.schema);
        matches!(own, DataType::Struct(_) | DataType::Map(..) | DataType::Null)
    }

    /// The position of the item that has this name. One whose name is written comes before one whose name is derived.
    pub(super) fn output(&self, name: &str) -> Result<Option<usize>> {
        let has_named = self.outputs.iter().any(|item| item.name == name && item.is_named());
        let mut found =
            self.outputs.iter().enumerate().filter(|(_, item)| item.name == name && item.is_named() == has_named);
        let first = found.next();
        match first.is_some_and(|(_, first)| found.any(|(_, other)| other.expr != first.expr)) {
            true => Err(ambiguous(Column::from_name(name))),
            false => Ok(first.map(|(at, _)| at)),
        }
    }

    pub(super) fn unknown(&self, parts: &[String]) -> BindError {
        let (name, table) = parts.split_last().map_or(("", None), |(name, table)| (name, table_reference(table)));
        // The target of DML has all stored columns, since its rows are written back whole.
        let is_internal = |name: &str| name.ends_with(VIEW_STATE) || is_working_name(name);
        let visible = self.columns.iter().filter(|own| own.reach != Reach::Wildcard && !is_internal(&own.name));
        let (field, valid_fields) = (Box::new(Column::new(table, name)), visible.map(ScopeColumn::written).collect());
        of_names(SchemaError::FieldNotFound { field, valid_fields })
    }
}

pub(super) fn of_names(error: SchemaError) -> BindError {
    DataFusionError::SchemaError(Box::new(error), Box::new(None)).into()
}

pub(super) fn ambiguous(column: Column) -> BindError {
    of_names(SchemaError::AmbiguousReference { field: Box::new(column) })
}

pub(super) fn table_name(name: &ast::ObjectName) -> Result<TableReference> {
    let wrong = || Error::invalid(format!("{name} is no name of a table, which has one to three parts"));
    Ok(reference_of(name).ok_or_else(wrong)?)
}

impl Binder<'_> {
    /// The value that a name of one or more parts stands for.
    pub(super) fn name(&mut self, parts: &[String], scope: &Scope<'_>) -> Result<Expr> {
        let with_fields = |value: Expr, used: usize, binder: &Self| -> Expr {
            parts[used..].iter().fold(value, |whole, part| {
                let name = binder.field_name(&whole, part, scope.schema);
                get_field(whole, name)
            })
        };
        // A parameter after the name of its function.
        if let [function, parameter, ..] = parts
            && self.calls_deep > 0
            && let Some(local) = scope.local(&format!("{function}.{parameter}"))
        {
            return Ok(with_fields(self.copy(local)?, 2, self));
        }
        if let Some(local) = scope.local(&parts[0]) {
            return Ok(with_fields(self.copy(local)?, 1, self));
        }
        let bare = if let [name] = parts { Some(name.as_str()) } else { None };
        for (depth, level) in scope.levels().enumerate() {
            let input = level.column(parts, false);
            let prefers_output = match level.precedence {
                Outputs::BeforeInput => true,
                Outputs::AfterInput => !matches!(input, Ok(Some(_))),
                Outputs::AfterOuter => false,
            };
            if prefers_output && let Some(at) = bare.map(|name| level.output(name)).transpose()?.flatten() {
                let value = self.copy(&level.outputs[at].expr)?;
                return if depth == 0 { Ok(value) } else { self.as_outer(value, level) };
            }
            if let Some((column, used)) = input? {
                return Ok(with_fields(self.reference(column, &column.name, level, depth)?, used, self));
            }
        }
        // A copy of a volatile value would be another value.
        let aliased = scope.outputs.iter().rfind(|item| item.is_aliased() && Some(item.name.as_str()) == bare);
        if let Some(item) = aliased.filter(|item| !item.expr.is_volatile()) {
            self.naming.is_as_written = true;
            return self.copy(&item.expr);
        }
        for (depth, level) in scope.levels().enumerate() {
            if let Some((column, used)) = level.column(parts, true)? {
                return Ok(with_fields(self.reference(column, &parts[used - 1], level, depth)?, used, self));
            }
        }
        if let Some(table) = bare.filter(|_| self.is_postgresql())
            && let Some(row) = self.table_row(table, scope)?
        {
            return Ok(row);
        }
        if let Some(member) = self.json_keys(parts, scope)? {
            return Ok(member);
        }
        if parts.len() > 4 { unsupported(format!("the name {}", parts.join("."))) } else { Err(scope.unknown(parts)) }
    }

    /// `doc.a.b` for a `JSON` column, as in DuckDB. It is tried last, so `doc` stays an outer table if there is one.
    fn json_keys(&mut self, parts: &[String], scope: &Scope<'_>) -> Result<Option<Expr>> {
        if self.is_postgresql() {
            return Ok(None);
        }
        for (depth, level) in scope.levels().enumerate() {
            for used in (1..parts.len().min(5)).rev() {
                let found = level.column(&parts[..used], false)?;
                let Some((column, _)) = found.filter(|(own, at)| *at == used && own.sql_type == SqlType::Json) else {
                    continue;
                };
                self.naming.is_as_written = true;
                let mut values = vec![self.reference(column, &column.name, level, depth)?];
                values.extend(parts[used..].iter().map(|key| lit(key.as_str())));
                return Ok(Some(self.function("json_extract_path")?.call(values)));
            }
        }
        Ok(None)
    }

    fn reference(&mut self, column: &ScopeColumn, name: &str, level: &Scope<'_>, depth: usize) -> Result<Expr> {
        let value = if depth == 0 { column.value() } else { self.as_outer(column.value(), level)? };
        let is_hidden = column.column.relation.as_ref().is_some_and(|table| table.table().starts_with(HIDDEN));
        let table = column.table.as_ref().filter(|table| !table.table().starts_with(DERIVED));
        let is_renamed = column.column.name != name || (is_hidden && table != column.column.relation.as_ref());
        Ok(match self.naming.is_on && is_renamed {
            true => value.alias_qualified(table.cloned(), name),
            false => value,
        })
    }

    /// A value of the query of `level`, as a subquery sees it.
    pub(super) fn as_outer(&mut self, value: Expr, level: &Scope<'_>) -> Result<Expr> {
        let outer = value.transform_down(|part| match part {
            Expr::Column(column) => {
                let field = Arc::clone(level.schema.field(level.schema.index_of_column(&column)?));
                Ok(Transformed::yes(Expr::OuterReferenceColumn(field, column)))
            }
            Expr::AggregateFunction(_) => {
                let reference = self.outer_aggregate(part, level).map_err(Error::from)?;
                Ok(Transformed::new(reference, true, TreeNodeRecursion::Jump))
            }
            Expr::WindowFunction(_) | Expr::Unnest(_) => {
                Err(Error::unsupported("a window function or unnest of an outer query is not supported").into())
            }
            other => Ok(Transformed::no(other)),
        });
        Ok(outer?.data)
    }

    /// Has the query of `level` compute an aggregate, and refers to the result.
    fn outer_aggregate(&mut self, call: Expr, level: &Scope<'_>) -> Result<Expr> {
        let Some(aggregates) = level.aggregates else {
            return invalid(Condition::Grouping, "an aggregate of the outer query is not allowed in this clause of it");
        };
        let name = self.hidden_name("aggregate");
        let field = call.to_field(level.schema)?.1.as_ref().clone().with_name(&name);
        aggregates.borrow_mut().push(call.alias(&name));
        Ok(Expr::OuterReferenceColumn(Arc::new(field), Column::from_name(name)))
    }
}
