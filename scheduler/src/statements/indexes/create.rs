//! `CREATE INDEX` in PostgreSQL's grammar.
use std::ops::ControlFlow;

use ancho_control::state::{
    ClusterState, ConstraintChange, Table, TableName,
    details::{BTREE, Expression, IndexForm, Key, METHODS},
    lookup::existing,
};
use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
    ignored::note,
    sql_text::quoted_identifier,
    walk::walk_expressions_mut,
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{federation::check_stores_rows, names::Names, object_name};
use ancho_sql::parse::statement::takes;
use datafusion::logical_expr::sqlparser::{
    ast::{BinaryOperator, Expr, Ident, Spanned},
    parser::Parser,
    tokenizer::{Span, Token},
};
use futures::FutureExt;

use super::{
    edit,
    tuning::{Options, index_options},
};
use crate::statements::constraints::options::ignores_case;
use crate::{
    context::StatementContext,
    statements::{
        constraints::{
            alter::add_index,
            declare::{Declared, Rule, check_name, free_name},
            text::{self, to_sql},
        },
        reading::{end, identifier, list, name, object, parameters, unreadable, words},
    },
};

/// As in PostgreSQL.
const MAX_COLUMNS: usize = 32;
const MAX_NAME_BYTES: usize = 63;

#[derive(Debug, Clone)]
pub struct CreateIndex {
    pub(super) table: TableName,
    pub(super) is_unique: bool,
    /// It is unique, and more than a `UNIQUE` constraint over its keys.
    is_computed: bool,
    name: Option<String>,
    if_not_exists: bool,
    form: IndexForm,
    /// Each column that it names, as written.
    columns: Vec<Ident>,
    span: Span,
}

impl CreateIndex {
    /// Reads what follows `CREATE`.
    pub(super) fn read(parser: &mut Parser<'_>, names: &Names<'_>) -> Result<Self> {
        let is_unique = takes(parser, "UNIQUE");
        words(parser, "INDEX")?;
        if takes(parser, "CONCURRENTLY") {
            note("CONCURRENTLY");
        }
        let if_not_exists = takes(parser, "IF NOT EXISTS");
        let own_name = if takes(parser, "ON") { None } else { Some(index_name(parser)?) };
        // No table inherits from another.
        takes(parser, "ONLY");
        let mut table = object(parser)?;
        let span = table.span();
        names.existing(&mut table)?;
        let (mut columns, mut form) = (Vec::new(), IndexForm { method: method(parser)?, ..IndexForm::default() });
        form.keys = list(parser, |parser| key(parser, &mut columns))?;
        if takes(parser, "INCLUDE") {
            note("INCLUDE");
            let included = list(parser, identifier)?;
            form.included = included.iter().map(folded).collect();
            columns.extend(included);
        }
        let equates_nulls = !takes(parser, "NULLS DISTINCT") && takes(parser, "NULLS NOT DISTINCT");
        if takes(parser, "WITH") {
            Options::Set(index_options(parameters(parser)?)?).apply(&mut form.options);
        }
        if takes(parser, "TABLESPACE") {
            note("TABLESPACE");
            name(parser)?;
        }
        let predicate = if takes(parser, "WHERE") { Some(parser.parse_expr().map_err(unreadable)?) } else { None };
        end(parser)?;
        if form.keys.len() + form.included.len() > MAX_COLUMNS {
            return Err(Error::invalid(format!("an index may have {MAX_COLUMNS} columns")).at(span));
        }
        let is_plain =
            |keys: Vec<String>| predicate.as_ref().is_none_or(|condition| only_skips_nulls(condition, &keys));
        let is_computed = is_unique && !form.key_columns().is_some_and(is_plain);
        if is_unique {
            if let Some(name) =
                form.keys.iter().filter_map(|key| key.collation.as_deref()).find(|name| ignores_case(name))
            {
                let text =
                    format!("COLLATE {name} in a unique index is not supported; index an expression such as lower(…)");
                return Err(Error::unsupported(text).at(span));
            }
            check_unique(&form, is_computed, equates_nulls).map_err(|error| error.at(span))?;
        }
        form.predicate = predicate.map(|condition| expression(condition, &mut columns)).transpose()?;
        Ok(Self {
            table: object_name(&table)?,
            is_unique,
            is_computed,
            name: own_name,
            if_not_exists,
            form,
            columns,
            span,
        })
    }

    pub(super) async fn run(&self, engine: &StatementContext, caller: &Caller) -> Result<u64> {
        let state = engine.state().await?;
        let table = existing(&state, &self.table).map_err(|error| error.at(self.span))?;
        check_stores_rows(&table)?;
        let shown = ancho_core::alter::visible(&table.schema.0);
        let is_missing = |column: &&Ident| shown.column_with_name(&folded(column)).is_none();
        if let Some(column) = self.columns.iter().find(is_missing) {
            let error = Error::invalid(format!("column {} of table {} does not exist", folded(column), table.name));
            return Err(error.with(Condition::UnknownColumn).at(column.span));
        }
        let is_taken = |name: &str| self.is_taken(&state, &table, name);
        let name = match &self.name {
            Some(name) if is_taken(name) && self.if_not_exists => return Ok(0),
            Some(name) if is_taken(name) => {
                return Err(Error::already_exists(format!("index {name} already exists")).naming(&name));
            }
            Some(name) => name.clone(),
            None => free_name(&self.default_name(), |name| is_taken(name) || table.has_index(name)),
        };
        let name = &name;
        if self.is_computed {
            let steps = |engine: StatementContext| async move { self.add_computed(&engine, name).await }.boxed();
            return engine.atomically(caller, steps).await;
        }
        let Some(columns) = self.form.key_columns() else { return self.store(engine, caller, name).await };
        if self.is_unique {
            let constraint = Declared { name: Some(name.clone()), rule: Rule::Unique(columns) };
            engine.add_constraint(table.id, &constraint, true).boxed().await?;
            if self.form.is_plain() {
                return engine.writer().nothing(&table, caller).await;
            }
            return edit(engine, &self.table, caller, &|_, _, change| self.describe(change, name)).await;
        }
        self.store(engine, caller, name).await
    }

    /// Adds a unique index with an expression or a condition, as steps of the transaction.
    async fn add_computed(&self, engine: &StatementContext, name: &str) -> Result<u64> {
        let table = existing(&*engine.state().await?, &self.table)?;
        if table.dataset.is_some() {
            return Err(Error::unsupported("only a table can have a unique index with an expression or WHERE"));
        }
        let condition = self.form.predicate.as_ref().map(|own| own.sql(quoted_identifier));
        // PostgreSQL computes nothing for the rows that the condition leaves out.
        let guarded = |sql: String| match &condition {
            Some(condition) => format!("CASE WHEN {condition} THEN {sql} END"),
            None => sql,
        };
        let written = |key: &Key| match key.value.as_column() {
            Some(column) => quoted_identifier(column),
            None => guarded(key.value.sql(quoted_identifier)),
        };
        let (columns, mut keys) = (self.form.key_columns(), Vec::from_iter(self.form.keys.iter().map(written)));
        keys.extend(columns.is_some().then(|| guarded("true".to_owned())));
        let rule = Rule::Computed(keys.iter().map(|sql| text::parse(sql)).collect::<Result<_>>()?);
        engine.add_constraint(table.id, &Declared { name: Some(name.to_owned()), rule }, false).boxed().await?;
        let add = |state: &ClusterState, table: &Table, change: &mut ConstraintChange| {
            // It speeds up the search for duplicates, which also works without it.
            if let Some(Err(error)) = columns.as_ref().map(|columns| add_index(state, table, change, name, columns)) {
                engine.request.notices.add(format!("each write searches the table for duplicates: {}", error.message));
            }
            self.describe(change, name)
        };
        edit(engine, &self.table, &Caller::default(), &add).await
    }

    fn is_taken(&self, state: &ClusterState, table: &Table, name: &str) -> bool {
        let full = TableName { schema: table.name.schema.clone(), table: name.to_owned() };
        // `SHOW CREATE TABLE` writes a unique index as a constraint and an index of one name.
        let is_of_other = || state.table_of_any_index(&full.schema, name).is_some_and(|other| other.id != table.id);
        let is_of_key = || !table.primary_key.is_empty() && table.key_name() == name;
        state.table_of_index(&full.schema, name).is_some() || state.has_relation(&full) || is_of_other() || is_of_key()
    }

    /// As PostgreSQL chooses it.
    fn default_name(&self) -> String {
        let mut labels = Vec::new();
        for label in self.form.keys.iter().map(|key| key.value.label()).chain(self.form.included.iter().cloned()) {
            let label = free_name(&label, |name| labels.iter().any(|other: &String| other == name));
            labels.push(label);
        }
        let (mut table, mut columns) = (self.table.table.clone(), labels.join("_"));
        while table.len() + columns.len() + "__idx".len() > MAX_NAME_BYTES {
            if table.len() > columns.len() {
                table.pop()
            } else {
                columns.pop()
            };
        }
        format!("{table}_{columns}_idx")
    }

    /// Stores an index that is not unique, and puts it to use if it can find exact values.
    async fn store(&self, engine: &StatementContext, caller: &Caller, name: &str) -> Result<u64> {
        check_name(name)?;
        let finds_values = [BTREE, "hash"].contains(&self.form.method.as_str()) && self.form.predicate.is_none();
        let columns = self.form.key_columns().filter(|_| finds_values);
        let add = |state: &ClusterState, table: &Table, change: &mut ConstraintChange| {
            if state.table_of_index(&table.name.schema, name).is_some() {
                return Err(Error::already_exists(format!("index {name} already exists")).naming(&name));
            }
            let why = match columns.as_ref().map(|columns| add_index(state, table, change, name, columns)) {
                Some(Ok(())) if self.form.is_plain() => return Ok(()),
                Some(Ok(())) => return self.describe(change, name),
                Some(Err(error)) => error.message,
                None => "only a btree or hash index over columns, without WHERE, is".to_owned(),
            };
            engine.request.notices.add(format!("index {name} is stored, but not used: {why}"));
            self.describe(change, name)
        };
        edit(engine, &self.table, caller, &add).await
    }

    fn describe(&self, change: &mut ConstraintChange, name: &str) -> Result<()> {
        change.constraints.details.indexes.insert(name.to_owned(), self.form.clone());
        Ok(())
    }
}

/// The name, and the `ON` after it.
fn index_name(parser: &mut Parser<'_>) -> Result<String> {
    let own = name(parser)?;
    if parser.consume_token(&Token::Period) {
        let text = "an index is in the schema of its table, so its name has none";
        return Err(Error::unsupported(text).at(parser.peek_token().span));
    }
    words(parser, "ON").map(|()| own)
}

fn method(parser: &mut Parser<'_>) -> Result<String> {
    if !takes(parser, "USING") {
        return Ok(BTREE.to_owned());
    }
    let written = identifier(parser)?;
    let method = folded(&written);
    if METHODS.iter().any(|(known, _)| *known == method) {
        return Ok(method);
    }
    let error = Error::not_found(format!("access method {method} does not exist"));
    Err(error.with(Condition::UnknownObject).at(written.span))
}

fn key(parser: &mut Parser<'_>, columns: &mut Vec<Ident>) -> Result<Key> {
    // As an expression, a column with the name of a type or function might be misread.
    let mut value = match (parser.peek_token().token, parser.peek_nth_token(1).token) {
        (Token::Word(_), Token::Word(_) | Token::Comma | Token::RParen) => Expr::Identifier(identifier(parser)?),
        _ => parser.parse_expr().map_err(unreadable)?,
    };
    let mut collation = if takes(parser, "COLLATE") { Some(object(parser)?) } else { None };
    if let Expr::Collate { expr, collation: name } = value {
        (value, collation) = (*expr, Some(name));
    }
    let is_order = |word: &str| ["ASC", "DESC", "NULLS"].iter().any(|order| word.eq_ignore_ascii_case(order));
    let class = match parser.peek_token().token {
        Token::Word(word) if !is_order(&word.value) => Some(object(parser)?.to_string().to_lowercase()),
        _ => None,
    };
    let is_descending = !takes(parser, "ASC") && takes(parser, "DESC");
    let has_nulls_first = takes(parser, "NULLS FIRST") || (!takes(parser, "NULLS LAST") && is_descending);
    if is_descending || has_nulls_first || class.is_some() || collation.is_some() {
        note("an order, collation or operator class in an index");
    }
    let collation = collation.and_then(|name| name.0.last()?.as_ident().map(folded)).filter(|name| name != "default");
    Ok(Key { value: expression(value, columns)?, collation, class, is_descending, has_nulls_first })
}

fn unnested(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}

/// The stored form, which is in parentheses unless it is a column or a call. Only a unique index computes it.
fn expression(written: Expr, columns: &mut Vec<Ident>) -> Result<Expression> {
    const MARK: char = '\0';
    if to_sql(&written).contains(MARK) {
        return Err(Error::invalid("an expression of an index cannot contain a zero byte").at(written.span()));
    }
    let mut expr = match written {
        plain @ (Expr::Identifier(_) | Expr::Function(_)) => plain,
        other => match unnested(&other) {
            plain @ (Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Function(_)) => plain.clone(),
            inner => Expr::Nested(Box::new(inner.clone())),
        },
    };
    let refused = walk_expressions_mut(&mut expr, |part| {
        let column = match &*part {
            Expr::Identifier(name) => Some(name.clone()),
            Expr::CompoundIdentifier(names) => names.last().cloned(),
            Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. } => {
                return ControlFlow::Break(part.span());
            }
            _ => None,
        };
        if let Some(column) = column {
            *part = Expr::Identifier(Ident::new(format!("{MARK}{}{MARK}", folded(&column))));
            columns.push(column);
        }
        ControlFlow::Continue(())
    });
    match refused.break_value() {
        Some(span) => Err(Error::unsupported("a subquery in an index is not supported").at(span)),
        None => Ok(Expression(to_sql(&expr).split(MARK).map(str::to_owned).collect())),
    }
}

fn check_unique(form: &IndexForm, is_computed: bool, equates_nulls: bool) -> Result<()> {
    let what = if form.method != BTREE {
        format!("is not supported by the access method {}", form.method)
    } else if equates_nulls {
        "with NULLS NOT DISTINCT is not supported".to_owned()
    } else if is_computed && !form.included.is_empty() {
        "with an expression or WHERE does not support INCLUDE".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::unsupported(format!("a unique index {what}")))
}

/// Whether it leaves out only rows with a NULL in the key, which conflict with no other.
fn only_skips_nulls(condition: &Expr, keys: &[String]) -> bool {
    match unnested(condition) {
        Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
            only_skips_nulls(right, keys) && only_skips_nulls(left, keys)
        }
        Expr::IsNotNull(value) => matches!(unnested(value), Expr::Identifier(name) if keys.contains(&folded(name))),
        _ => false,
    }
}
