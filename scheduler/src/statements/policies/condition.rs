//! Turns the text of a policy's condition into its stored form, in which names stand apart, and checks it.
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{ControlFlow, Range},
    sync::Arc,
};

use ancho_control::state::{
    ClusterState, TableName,
    policies::{MAX_CONDITION_BYTES, Piece, RowCondition},
};
use ancho_core::{
    dialect::{SqlDialect, folded},
    error::{Condition, Error, Result},
    limits::too_large,
    sql_text::quoted_identifier,
    walk::Walk,
};
use ancho_planner::catalog::{
    DEFAULT_SCHEMA,
    functions::bind_calls,
    names::Names,
    policies::{BEFORE_CONDITION, condition_of, text},
    session_functions::settings_read,
    views::ViewQuery,
};
use ancho_sql::parse::{as_of, parse_with};
use datafusion::logical_expr::sqlparser::{
    ast::{Expr, Ident, Query, Select, SelectItem, SetExpr, TableFactor, TableWithJoins, Visitor},
    tokenizer::Location,
};
use futures::FutureExt;

use crate::{context::StatementContext, statements::stored_sql::Place};

/// The condition of a policy of `table`, and the settings that it reads.
pub(super) async fn checked(
    engine: &StatementContext,
    state: &Arc<ClusterState>,
    table: &TableName,
    sql: &str,
) -> Result<(RowCondition, BTreeSet<String>)> {
    if sql.len() > MAX_CONDITION_BYTES {
        return Err(too_large(format!("the condition of a policy can have {MAX_CONDITION_BYTES} bytes")));
    }
    let dialect = engine.dialect();
    let mut condition = dialect.parse(|| stored(engine, state, table, sql)).map_err(|error| error.at_position(None))?;
    let [schema, name] = [table.schema.as_str(), table.table.as_str()].map(quoted_identifier);
    let query = dialect.view(&format!("SELECT 1 FROM {schema}.{name} WHERE ({})", text(&condition)));
    let attempt = engine.bypassing_policies().announcing(state)?;
    let planned = attempt.logical(ViewQuery::parse(&query, &Names::Public)?.statement, None).boxed().await;
    // It is planned with all tables, also those that the user does not see.
    let plan = planned.map_err(|error| if engine.is_admin() { error } else { error.without_suggested_columns() })?;
    if let Some(name) = plan.get_parameter_names()?.into_iter().min() {
        return Err(Error::invalid(format!("there is no parameter {name}")).with(Condition::UnboundParameter));
    }
    // Not folded: a setting that it reads need not be set now.
    let (session, settings) = (attempt.session(), settings_read(&plan));
    session.analyzer().execute_and_check(plan, session.config_options(), |_, _| {})?;
    if !SqlDialect::of_stored(&Place::Query(&Names::Public).storable(session, query).await?).0.is_former() {
        condition.pieces.insert(0, Piece::Text(dialect.query("")));
    }
    Ok((condition, settings))
}

fn stored(engine: &StatementContext, state: &ClusterState, table: &TableName, sql: &str) -> Result<RowCondition> {
    let (whole, scope) = (format!("{BEFORE_CONDITION}{sql})"), engine.scope());
    let mut expr = condition_of(parse_with(&whole, |parser| Ok(parser.parse_statement()?))?)?;
    let relations =
        Names::Session { state, scope: &scope, temporary: scope.temporary.as_deref() }.qualify(&mut expr)?;
    if relations.counts.keys().any(|read| read.is_temporary() && !table.is_temporary()) {
        return Err(Error::unsupported("the policy of a permanent table cannot read a temporary one"));
    }
    let own = Item { alias: None, table: Some(table.clone()) };
    let mut finder = Finder { sql: &whole, scopes: vec![vec![own]], ..Finder::new(state) };
    if let ControlFlow::Break(error) = expr.walk(&mut finder) {
        return Err(error);
    }
    let tables = relations.counts.keys().chain([table]);
    let condition = RowCondition {
        pinned: finder.pinned(tables),
        pieces: finder.pieces(BEFORE_CONDITION.len()..whole.len() - 1),
        is_postgresql: engine.dialect().is_postgresql(),
        bindings: bind_calls(&mut expr, state, &scope),
    };
    match relations.counts.keys().find(|name| condition.reads().all(|read| read != *name)) {
        Some(name) => Err(Error::unsupported(format!("this way of naming table {name} is not supported in a policy"))),
        None => Ok(condition),
    }
}

/// The byte at which a position in a text is.
pub(super) fn offset(sql: &str, at: Location) -> Option<usize> {
    let [line, column] = [at.line, at.column].map(|number| usize::try_from(number).ok()?.checked_sub(1));
    let start: usize = sql.split_inclusive('\n').take(line?).map(str::len).sum();
    let letters = sql[start..].char_indices().map(|(at, _)| start + at);
    letters.chain([sql.len()]).nth(column?)
}

/// Something in a `FROM`.
#[derive(Clone)]
struct Item {
    alias: Option<String>,
    /// `None` for a subquery or a function.
    table: Option<TableName>,
}

impl Item {
    fn is_called(&self, name: &str) -> bool {
        self.alias.as_ref().or(self.table.as_ref().map(|table| &table.table)).is_some_and(|own| own == name)
    }

    fn qualifier(&self, table: &TableName) -> Piece {
        let plain = |alias: &String| Piece::Text(ancho_semantics::functions::quoting::quote_ident(alias));
        self.alias.as_ref().map_or_else(|| Piece::Qualifier(table.clone()), plain)
    }
}

/// Finds which table or column each name of a condition means.
struct Finder<'a> {
    state: &'a ClusterState,
    sql: &'a str,
    /// Innermost last.
    scopes: Vec<Vec<Item>>,
    /// The `WITH` queries so far.
    defined: BTreeSet<String>,
    /// By its first byte: where a name ends, and what stands for it. A bare column of a subquery is marked as a guess.
    found: BTreeMap<usize, (usize, Vec<Piece>, bool)>,
    /// A form may give a column another name or none, so bare names in subqueries stay as they are.
    is_unclear: bool,
    /// Any column may be read without its name in the text.
    reads_unnamed: bool,
}

impl<'a> Finder<'a> {
    fn new(state: &'a ClusterState) -> Self {
        let (defined, found) = (BTreeSet::new(), BTreeMap::new());
        Self { state, sql: "", scopes: Vec::new(), defined, found, is_unclear: false, reads_unnamed: false }
    }

    /// Where these parts of a name are written. The schema that a name was given is not.
    fn place(&self, parts: &[&Ident]) -> Option<Range<usize>> {
        let start = parts.iter().find_map(|part| offset(self.sql, part.span.start))?;
        let last = parts.last()?;
        let (from, end) = (offset(self.sql, last.span.start)?, offset(self.sql, last.span.end)?);
        let is_there = self.sql.get(from..end)?.eq_ignore_ascii_case(&last.to_string());
        (is_there && !self.sql[..start].trim_end().ends_with('.')).then_some(start..end)
    }

    fn has_column(&self, item: &Item, column: &str) -> bool {
        let columns = item.table.as_ref().and_then(|table| self.state.columns_of(table));
        columns.is_some_and(|columns| columns.index_of(column).is_ok())
    }

    fn item(&self, is_meant: impl Fn(&Item) -> bool) -> Option<Item> {
        self.scopes.iter().rev().flatten().find(|item| is_meant(item)).cloned()
    }

    fn name(&mut self, written: &[Ident]) {
        let parts = Vec::from_iter(written.iter().map(folded));
        // `table.column`, perhaps after a schema and before a field.
        let qualified = (1..parts.len().min(4)).find_map(|at| {
            let item = self.item(|item| item.is_called(&parts[at - 1]))?;
            (item.table.is_none() || self.has_column(&item, &parts[at])).then_some((item, at))
        });
        let bare = || Some((self.item(|item| self.has_column(item, &parts[0]))?, 0));
        let Some((item, at)) = qualified.or_else(bare) else {
            self.reads_unnamed |= self.item(|item| item.is_called(&parts[0])).is_some();
            return;
        };
        let Some(table) = item.table.clone() else { return };
        let Some(place) = self.place(&Vec::from_iter(&written[..=at])) else {
            self.is_unclear = true;
            return;
        };
        // In a subquery, a renamed column could be taken for one of another table.
        let is_nested = self.scopes.len() > 1;
        let mut pieces = if is_nested { vec![item.qualifier(&table), Piece::Text(".".to_owned())] } else { Vec::new() };
        pieces.push(Piece::Column(table, parts[at].clone()));
        self.found.insert(place.start, (place.end, pieces, is_nested && at == 0));
    }

    fn table_of(&self, factor: &TableFactor) -> Option<TableName> {
        let TableFactor::Table { name, args: None, .. } = factor else { return None };
        let parts: Vec<String> = name.0.iter().map(|part| part.as_ident().map(folded)).collect::<Option<_>>()?;
        match parts.as_slice() {
            [table] if self.defined.contains(table) => None,
            [table] => Some(TableName { schema: DEFAULT_SCHEMA.to_owned(), table: table.clone() }),
            [.., schema, table] => Some(TableName { schema: schema.clone(), table: table.clone() }),
            [] => None,
        }
    }

    fn items(&mut self, from: &[TableWithJoins]) -> Vec<Item> {
        let mut items = Vec::new();
        for list in from {
            for factor in [&list.relation].into_iter().chain(list.joins.iter().map(|join| &join.relation)) {
                let alias = match factor {
                    TableFactor::Table { alias, .. } | TableFactor::Derived { alias, .. } => alias.as_ref(),
                    _ => None,
                };
                let table = self.table_of(factor).filter(|_| alias.is_none_or(|alias| alias.columns.is_empty()));
                self.is_unclear |= table.as_ref().is_none_or(|table| self.state.columns_of(table).is_none());
                items.push(Item { alias: alias.map(|alias| folded(&alias.name)), table });
            }
        }
        items
    }

    /// The columns that the text may read by a name that is no piece of its own.
    fn pinned<'t>(&self, tables: impl Iterator<Item = &'t TableName>) -> BTreeSet<(TableName, String)> {
        let (text, mut pinned) = (self.sql.to_lowercase(), BTreeSet::new());
        for table in tables {
            let columns = self.state.columns_of(table).into_iter().flat_map(|columns| columns.fields().iter());
            let is_pinned =
                |name: &&String| self.reads_unnamed || (self.is_unclear && text.contains(&name.to_lowercase()));
            pinned.extend(
                columns.map(|column| column.name()).filter(is_pinned).map(|name| (table.clone(), name.clone())),
            );
        }
        pinned
    }

    fn pieces(&self, within: Range<usize>) -> Vec<Piece> {
        let (mut all, mut done) = (Vec::new(), within.start);
        for (start, (end, pieces, is_guess)) in &self.found {
            if *start >= done && *end <= within.end && !(*is_guess && self.is_unclear) {
                all.push(Piece::Text(self.sql[done..*start].to_owned()));
                all.extend(pieces.iter().cloned());
                done = *end;
            }
        }
        all.push(Piece::Text(self.sql[done..within.end].to_owned()));
        all.retain(|piece| !matches!(piece, Piece::Text(text) if text.is_empty()));
        all
    }
}

impl Visitor for Finder<'_> {
    type Break = Error;

    // Its `ORDER BY` is visited after its `SELECT`.
    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Error> {
        self.defined.extend(query.with.iter().flat_map(|with| &with.cte_tables).map(|own| folded(&own.alias.name)));
        let items =
            if let SetExpr::Select(select) = query.body.as_ref() { self.items(&select.from) } else { Vec::new() };
        self.is_unclear |= query.with.is_some() || (items.is_empty() && query.order_by.is_some());
        self.scopes.push(items);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<Error> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Error> {
        let mut joins = select.from.iter().flat_map(|list| &list.joins).map(|join| join.to_string().to_uppercase());
        self.reads_unnamed |= joins.clone().any(|join| join.contains("NATURAL "));
        self.is_unclear |= joins.any(|join| join.contains("USING"))
            || select.projection.iter().any(|item| matches!(item, SelectItem::ExprWithAlias { .. }));
        let items = self.items(&select.from);
        self.scopes.push(items);
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &Select) -> ControlFlow<Error> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Error> {
        let (TableFactor::Table { name, .. } | TableFactor::Function { name, .. }) = factor else {
            return ControlFlow::Continue(());
        };
        let parts = Vec::from_iter(name.0.iter().filter_map(|part| part.as_ident()));
        let last = parts.last().map(|last| folded(last)).unwrap_or_default();
        match self.table_of(factor).zip(self.place(&parts)) {
            Some((table, place)) => drop(self.found.insert(place.start, (place.end, vec![Piece::Table(table)], false))),
            None if last.starts_with("read_") || as_of::FUNCTIONS.contains(&last.as_str()) => {
                return ControlFlow::Break(Error::unsupported(
                    "files and former versions are not supported in a policy",
                ));
            }
            None => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Error> {
        match expr {
            Expr::Identifier(name) => self.name(std::slice::from_ref(name)),
            Expr::CompoundIdentifier(parts) => self.name(parts),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
