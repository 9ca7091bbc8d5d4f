//! The select list, and the names of its columns.
use std::{
    collections::{BTreeSet, HashSet},
    mem::{replace, take},
};

use ancho_core::{
    dialect::folded,
    error::{Condition, Error},
};
use ancho_semantics::{
    exact::named_cast::{self, named_cast},
    workarounds::correlated::subquery_of,
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, TableReference},
    functions::core::expr_fn::get_field,
    logical_expr::{
        Cast, Expr, ExprSchemable, TryCast, lit,
        sqlparser::{
            ast::{self, ExcludeSelectItem, SelectItem, SelectItemQualifiedWildcardKind, Spanned},
            tokenizer::Span,
        },
    },
};

use super::{
    Binder,
    error::{At, Result, invalid, unsupported},
    expr::{Bound, has},
    group::Grouping,
    order::Key,
    query::Role,
    scope::{Reach, Scope, ScopeColumn, ambiguous, table_name},
    select::Clauses,
    types::SqlType,
    unnest::flattened,
};
use crate::{
    ast::{duplicate_columns::MARK, set_functions::SET_FUNCTIONS, short_clauses::column_name},
    dialect::{names, numbers::unconstrained},
    syntax::{function_name, table_reference},
};

/// How the dialect `ancho` names a column without an alias: after its bound expression, as DataFusion does.
#[derive(Debug, Default)]
pub(super) struct Naming {
    /// Such a column is being bound, so parts of it may have aliases that show in its name.
    pub(super) is_on: bool,
    /// It has a part that is short for something else, so it is named by its text.
    pub(super) is_as_written: bool,
    /// The casts that show in names, since expressions differ in nothing else.
    pub(super) casts: BTreeSet<String>,
}

/// A column of the select list.
#[derive(Debug, Clone)]
pub(super) struct Item {
    pub(super) expr: Expr,
    pub(super) name: String,
    /// PostgreSQL's name, in the dialect `ancho`.
    pub(super) other_name: Option<String>,
    pub(super) sql_type: SqlType,
    pub(super) span: Span,
    source: Source,
}

/// Where the name of an item comes from.
#[derive(Debug, Clone, PartialEq)]
enum Source {
    Wildcard,
    Column,
    Alias,
    /// Its text, or in PostgreSQL's dialect its kind.
    Written,
    /// Its bound expression. This is its text.
    Planned(String),
}

impl Item {
    fn new(Bound { expr, sql_type, span }: Bound, name: String, source: Source) -> Self {
        Self { expr, name, other_name: None, sql_type, span, source }
    }

    pub(super) fn is_aliased(&self) -> bool {
        self.source == Source::Alias
    }

    /// Whether the statement has written its name.
    pub(super) fn is_named(&self) -> bool {
        matches!(self.source, Source::Wildcard | Source::Column | Source::Alias)
    }

    /// The column that a planned name shows, since it leaves casts out.
    fn column(&self) -> Option<&Column> {
        let mut value = &self.expr;
        while let Expr::Cast(Cast { expr, .. }) | Expr::TryCast(TryCast { expr, .. }) = value {
            value = expr;
        }
        value.try_as_col()
    }

    /// Whether DataFusion would take this planned name for that of another item.
    fn is_named_like(&self, other: &Self) -> bool {
        fn bare(item: &Item) -> &String {
            item.column().filter(|_| matches!(item.source, Source::Planned(_))).map_or(&item.name, |own| &own.name)
        }
        let has_subquery = |item: &Self| has(&item.expr, |part| subquery_of(part).is_some());
        match other.source {
            Source::Wildcard => false,
            Source::Alias | Source::Written => bare(self) == bare(other),
            _ if [self, other].iter().any(|own| own.name.contains(named_cast::NAME)) => {
                self.expr.schema_name().to_string() == other.expr.schema_name().to_string()
            }
            _ if bare(self) != bare(other) => false,
            _ => self.column() == other.column() || has_subquery(self) || has_subquery(other),
        }
    }
}

impl Binder<'_> {
    /// Runs `bind` for something that has no part in a name.
    pub(super) fn unnamed<T>(&mut self, bind: impl FnOnce(&mut Self) -> T) -> T {
        let was_on = replace(&mut self.naming.is_on, false);
        let bound = bind(self);
        self.naming.is_on = was_on;
        bound
    }

    pub(super) fn named_cast(&self, cast: Expr, written: &ast::Expr, to: &ast::DataType) -> Expr {
        if !self.naming.is_on || self.naming.casts.is_empty() || !self.naming.casts.contains(&written.to_string()) {
            return cast;
        }
        let name = named_cast().call(vec![cast.clone(), lit(to.to_string())]).schema_name().to_string();
        cast.alias(name)
    }

    pub(super) fn items(&mut self, clauses: &Clauses<'_>, scope: &Scope<'_>) -> Result<Vec<Item>> {
        let mut items: Vec<Item> = Vec::new();
        for item in clauses.items {
            let scope = &Scope { outputs: &items, ..*scope };
            let added = match item {
                SelectItem::UnnamedExpr(value) => self.item(value, None, clauses, scope),
                SelectItem::ExprWithAlias { expr, alias } => self.item(expr, Some(alias), clauses, scope),
                SelectItem::Wildcard(options) => self.wildcard(None, options, scope),
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), options) => {
                    self.wildcard(Some(&table_name(table)?), options, scope)
                }
                other => unsupported(format!("the select item {other}")),
            };
            items.extend(added.at(|| item.span())?);
        }
        if let Some(sought) = self.sought.clone() {
            let targets = match clauses.role {
                Role::Rows(targets) => targets,
                Role::Result => sought.targets.as_slice(),
                _ => &[],
            };
            for (item, to) in items.iter().zip(targets) {
                self.seek_in_assignment(&item.expr, to, scope, item.span)?;
            }
        }
        Ok(items)
    }

    fn item(
        &mut self,
        written: &ast::Expr,
        alias: Option<&ast::Ident>,
        clauses: &Clauses<'_>,
        scope: &Scope<'_>,
    ) -> Result<Vec<Item>> {
        let (uncollated, is_collated) = match written {
            ast::Expr::Collate { expr, .. } => (expr.as_ref(), true),
            _ => (written, false),
        };
        let last = match uncollated {
            ast::Expr::Identifier(name) => Some(name),
            ast::Expr::CompoundIdentifier(parts) => parts.last(),
            _ => None,
        };
        let is_planned = alias.is_none() && (!self.is_postgresql() || clauses.has_planned_names || last.is_some());
        let (was_on, was_written) = (replace(&mut self.naming.is_on, is_planned), take(&mut self.naming.is_as_written));
        let value = self.output_value(written, scope);
        let is_as_written = self.naming.is_as_written;
        (self.naming.is_on, self.naming.is_as_written) = (was_on, was_written || is_as_written);
        let mut value = value?;
        if let Some(columns) = flattened(written, &value, scope)? {
            let item = |(name, value)| Ok(Item::new(self.finish(value, written, scope)?, name, Source::Alias));
            return columns.into_iter().map(item).collect();
        }
        if let Expr::Unnest(rows) = &value
            && let DataType::Struct(fields) = rows.expr.get_type(scope.schema)?
        {
            let (start, whole) = (rows.expr.schema_name().to_string(), rows.expr.clone().unalias_nested().data);
            let field = |name: &String| {
                Ok(Item::new(
                    self.finish(get_field(whole.clone(), name), written, scope)?,
                    format!("{start}.{name}"),
                    Source::Written,
                ))
            };
            return fields.iter().map(|own| own.name()).map(field).collect();
        }
        let is_set = matches!(written, ast::Expr::Function(call) if function_name(call).is_some_and(|name| SET_FUNCTIONS.contains(&name.as_str())));
        let is_column = matches!(value.clone().unalias(), Expr::Column(_) | Expr::OuterReferenceColumn(..));
        let (name, source) = match (alias, last) {
            (Some(alias), _) => (folded(alias), Source::Alias),
            (_, Some(last)) if is_column => (folded(last), Source::Column),
            (_, Some(last)) if is_as_written || is_collated => (folded(last), Source::Written),
            _ if !is_planned => (names::of_expr(written), Source::Written),
            _ if (is_as_written || is_set) && !clauses.has_planned_names => (column_name(written)?, Source::Written),
            _ => (value.qualified_name().1, Source::Planned(column_name(written)?)),
        };
        if is_planned {
            value = value.unalias_nested().data;
        }
        if self.is_postgresql() && clauses.role == Role::Start {
            value = unconstrained(value, scope.schema);
        }
        let other_name = (is_planned && last.is_none()).then(|| names::of_expr(written));
        Ok(vec![Item { other_name, ..Item::new(self.finish(value, written, scope)?, name, source) }])
    }

    pub(super) fn columns_of_table<'s>(
        &self,
        table: &TableReference,
        scope: &Scope<'s>,
    ) -> Result<Vec<&'s ScopeColumn>> {
        let of = |is_wanted: &dyn Fn(&ScopeColumn) -> bool| {
            Vec::from_iter(scope.columns.iter().filter(|own| is_wanted(own)))
        };
        let is_in_schema = |own: &TableReference| {
            table.schema().is_none() || self.resolved(own.clone()) == self.resolved(table.clone())
        };
        let exact = of(&|own| own.table.as_ref() == Some(table));
        let columns = if exact.is_empty() {
            of(&|own| own.is_of(table) && own.table.as_ref().is_some_and(is_in_schema))
        } else {
            exact
        };
        match columns.first() {
            None => {
                Err(Error::invalid(format!("{table} is no table of this FROM")).with(Condition::UnknownTable).into())
            }
            Some(first) if columns.iter().any(|own| own.table != first.table) => invalid(
                Condition::AmbiguousColumn,
                format!("{table}.* is ambiguous; write its schema, or give the tables aliases"),
            ),
            Some(_) => Ok(columns),
        }
    }

    fn wildcard(
        &mut self,
        table: Option<&TableReference>,
        options: &ast::WildcardAdditionalOptions,
        scope: &Scope<'_>,
    ) -> Result<Vec<Item>> {
        if options.opt_rename.is_some() || options.opt_alias.is_some() {
            return unsupported("RENAME or AS after *");
        }
        let has_table = |level: &Scope<'_>| table.is_some_and(|table| level.columns.iter().any(|own| own.is_of(table)));
        let (depth, level) = scope.levels().enumerate().find(|(_, level)| has_table(level)).unwrap_or((0, scope));
        let mut columns = match table {
            Some(table) => self.columns_of_table(table, level)?,
            None => scope.columns.iter().filter(|own| own.reach != Reach::Qualified).collect(),
        };
        columns.retain(|own| own.reach != Reach::Named);
        if columns.is_empty() {
            return invalid(Condition::Syntax, "SELECT * with no tables specified is not valid");
        }
        let (mut excluded, all) = (HashSet::new(), columns.clone());
        for parts in excluded_names(options) {
            let (name, table) = (&parts[parts.len() - 1], table_reference(&parts[..parts.len() - 1]));
            let is_meant =
                |own: &&ScopeColumn| own.name == *name && table.as_ref().is_none_or(|table| own.is_of(table));
            if !excluded.insert(parts.clone()) {
                return Err(Error::invalid(format!("column {name} is excluded twice")).into());
            }
            match all.iter().copied().filter(is_meant).count() {
                0 => return Err(scope.unknown(&parts)),
                1 => columns.retain(|own| !is_meant(own)),
                _ => return Err(ambiguous(Column::new(table, name))),
            }
        }
        if columns.is_empty() {
            return Err(Error::invalid("* has no column that is not excluded").into());
        }
        let span = options.wildcard_token.0.span;
        let mut items = Vec::from_iter(columns.into_iter().map(|own| Item {
            other_name: own.other_name.clone(),
            ..Item::new(Bound { expr: own.value(), sql_type: own.sql_type, span }, own.name.clone(), Source::Wildcard)
        }));
        for item in items.iter_mut().filter(|_| depth > 0) {
            item.expr = self.as_outer(take(&mut item.expr), level)?;
        }
        for replaced in options.opt_replace.iter().flat_map(|replace| &replace.items) {
            // `AS Name` means `name`, and has always found `"Name"`.
            let is_meant =
                |name: &String| *name == folded(&replaced.column_name) || *name == replaced.column_name.value;
            if !level.columns.iter().any(|own| is_meant(&own.name)) {
                let message = format!("column {} of REPLACE does not exist", replaced.column_name.value);
                return invalid(Condition::UnknownColumn, message).at(|| replaced.column_name.span);
            }
            let value = self.bind(&replaced.expr, scope)?;
            for item in items.iter_mut().filter(|item| is_meant(&item.name)) {
                *item = Item::new(value.clone(), item.name.clone(), Source::Alias);
            }
        }
        Ok(items)
    }

    /// An item gets its text for a name where its planned name would be another's, or that of a different sort key.
    pub(super) fn name_items(&self, items: &mut [Item], order: &[Key], grouping: &Grouping, clauses: &Clauses<'_>) {
        let is_result = clauses.role == Role::Result;
        let has_wildcard = items.iter().any(|item| item.source == Source::Wildcard);
        let mut names = Vec::new();
        for (at, item) in items.iter().enumerate() {
            let Source::Planned(text) = &item.source else { continue };
            let is_like = |other: &&Item| item.is_named_like(other);
            let is_key = |key: &Key| {
                key.output.is_none_or(|output| output != at)
                    && key.sort.expr != item.expr
                    && key.sort.expr.schema_name().to_string() == item.expr.schema_name().to_string()
            };
            let gives_way = match items[..at].iter().find(is_like) {
                Some(first) => has_wildcard || !is_result || first.source != item.source,
                None => {
                    let may_be_in_wildcard = has_wildcard && clauses.distinct.is_none() && item.column().is_some();
                    (is_result && (may_be_in_wildcard || order.iter().any(is_key)))
                        || items[at + 1..]
                            .iter()
                            .filter(is_like)
                            .any(|later| !matches!(later.source, Source::Planned(_)))
                }
            };
            names.extend(gives_way.then(|| (at, text.clone())));
        }
        names.into_iter().for_each(|(at, text)| items[at].name = text);
        let referred = order.iter().filter(|key| key.is_other_name).filter_map(|key| key.output);
        for at in referred.chain(grouping.by_other_name.iter().copied()) {
            items[at].name = items[at].other_name.clone().unwrap_or_default();
        }
    }
}

fn excluded_names(options: &ast::WildcardAdditionalOptions) -> Vec<Vec<String>> {
    let excluded = match &options.opt_exclude {
        Some(ExcludeSelectItem::Single(name)) => std::slice::from_ref(name),
        Some(ExcludeSelectItem::Multiple(names)) => names,
        None => &[],
    };
    let excluded =
        excluded.iter().map(|name| Vec::from_iter(name.0.iter().filter_map(|part| part.as_ident()).map(folded)));
    let excepted =
        options.opt_except.iter().flat_map(|list| [&list.first_element].into_iter().chain(&list.additional_elements));
    excluded.chain(excepted.map(|name| vec![folded(name)])).filter(|parts| !parts.is_empty()).collect()
}

/// The names that the columns of a projection have taken.
#[derive(Default)]
pub(super) struct Taken {
    /// With their tables, as DataFusion writes them.
    whole: HashSet<String>,
    qualified: HashSet<String>,
}

impl Taken {
    /// Takes the name of a value, unless DataFusion could mistake it for an earlier one.
    pub(super) fn take(&mut self, value: &Expr) -> bool {
        let (table, name) = value.qualified_name();
        let whole = value.schema_name().to_string();
        let is_free = !self.whole.contains(&whole)
            && !(if table.is_some() { &self.whole } else { &self.qualified }).contains(&name);
        if is_free {
            self.whole.insert(whole);
            self.qualified.extend(table.map(|_| name));
        }
        is_free
    }
}

/// The values of a projection, and its columns. A name that is taken gets a mark, which clients do not see.
pub(super) fn projected(items: &[Item], taken: &mut Taken) -> (Vec<Expr>, Vec<ScopeColumn>) {
    let written = HashSet::<&String>::from_iter(items.iter().filter(|item| item.is_named()).map(|item| &item.name));
    let (mut values, mut columns) = (Vec::new(), Vec::new());
    for (at, item) in items.iter().enumerate() {
        let is_named = match (&item.expr, &item.source) {
            (Expr::Column(column), _) => column.name == item.name,
            (_, Source::Planned(_)) => item.expr.qualified_name().1 == item.name,
            _ => false,
        };
        let mut value = if is_named { item.expr.clone() } else { item.expr.clone().alias(&item.name) };
        // A name that is written comes before one that is derived.
        let is_hidden = !item.is_named() && written.contains(&item.name);
        let mut reach = if is_hidden { Reach::Wildcard } else { Reach::Any };
        if !taken.take(&value) {
            value = item.expr.clone().alias(format!("{}{MARK}{at}", item.name));
            if items[..at]
                .iter()
                .any(|other| other.name == item.name && other.expr == item.expr && other.is_named() == item.is_named())
            {
                reach = Reach::Wildcard;
            }
        }
        let (table, name) = value.qualified_name();
        let column = ScopeColumn::new(Column::new(table, name), item.sql_type);
        columns.push(ScopeColumn { name: item.name.clone(), other_name: item.other_name.clone(), reach, ..column });
        values.push(value);
    }
    (values, columns)
}
