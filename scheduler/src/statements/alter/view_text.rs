//! Edits the query of a view after a table or a column was renamed. Pure.
//!
//! The rest of the text stays as it was written, and the view keeps the names of its columns.
use std::{collections::BTreeSet, ops::ControlFlow};

use ancho_control::state::{ClusterState, TEMPORARY_SCHEMA, Table, TableName, View};
use ancho_core::{
    dialect::{SqlDialect, folded},
    error::{Error, Result},
    sql_text::{Kind, Scanner},
    walk::{Walk, walk_expressions},
};
use ancho_planner::catalog::{DEFAULT_SCHEMA, names::Names, views::ViewQuery};
use ancho_sql::parse::{as_of, statement::standard};
use datafusion::{
    common::TableReference,
    logical_expr::sqlparser::{
        ast::{Expr, FunctionArg, FunctionArgExpr, Ident, Spanned, Statement as Sql, TableFactor, Value, Visitor},
        tokenizer::{Location, Span},
    },
    sql::parser::Statement,
};

use crate::statements::show_create::{identifier, literal};

/// Stands for `public` while names are resolved, which tells a table from a common table expression.
const PUBLIC: &str = "__ancho_public";

/// An item of a `FROM` clause.
#[derive(Debug)]
struct Source {
    /// The table or view that it names.
    relation: Option<TableName>,
    /// What qualifies its columns.
    label: Option<String>,
    /// Of the name, or of the string by which `AS OF` names it.
    span: Span,
    has_alias: bool,
    renames_columns: bool,
    is_past: bool,
    /// A function, whose columns are not known here.
    is_opaque: bool,
}

#[derive(Default)]
struct Sources(Vec<Source>);

impl Visitor for Sources {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        let (mut parts, mut span, mut is_past) = (Vec::new(), Span::empty(), false);
        let alias = match factor {
            TableFactor::Table { name, alias, args: None, .. } => {
                parts = name.0.iter().filter_map(|part| part.as_ident().map(folded)).collect();
                span = name.span();
                alias.as_ref()
            }
            TableFactor::Table { name, alias, args: Some(args), .. } => {
                if as_of::FUNCTIONS.contains(&name.to_string().to_lowercase().as_str())
                    && let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(value)))) = args.args.first()
                    && let Value::SingleQuotedString(text) = &value.value
                {
                    (parts, span, is_past) = (TableReference::from(text.as_str()).to_vec(), value.span, true);
                }
                alias.as_ref()
            }
            TableFactor::Derived { alias, .. } | TableFactor::NestedJoin { alias, .. } => alias.as_ref(),
            _ => None,
        };
        let relation = match parts.as_slice() {
            [.., schema, table] if schema == PUBLIC => Some(TableName::public(table)),
            [.., schema, table] => Some(TableName { schema: schema.clone(), table: table.clone() }),
            _ => None,
        };
        self.0.push(Source {
            relation,
            label: alias.map(|alias| folded(&alias.name)).or(parts.pop()),
            span,
            has_alias: alias.is_some(),
            renames_columns: alias.is_some_and(|alias| !alias.columns.is_empty()),
            is_past,
            is_opaque: !matches!(
                factor,
                TableFactor::Table { args: None, .. } | TableFactor::Derived { .. } | TableFactor::NestedJoin { .. }
            ),
        });
        ControlFlow::Continue(())
    }
}

/// The query of a view, and the edits to its text.
struct Query<'a> {
    view: &'a View,
    sources: Vec<Source>,
    /// Each name in an expression, with its qualifiers.
    names: Vec<Vec<Ident>>,
    edits: Vec<(Span, String)>,
}

impl<'a> Query<'a> {
    fn of(view: &'a View) -> Result<Self> {
        let dialect = SqlDialect::of_stored(&view.sql).0;
        let Statement::Statement(written) =
            dialect.parse(|| standard(&view.sql, |parser| Ok(parser.parse_statement()?)))?
        else {
            return Err(Error::internal(format!("view {} has no query", view.name)));
        };
        let (mut resolved, mut marked) = (Sql::clone(&written), view.clone());
        for read in view.reads.iter().filter(|read| read.schema == DEFAULT_SCHEMA) {
            marked.bindings.entry(read.table.clone()).or_insert_with(|| PUBLIC.to_owned());
        }
        Names::View(&marked).qualify(&mut resolved)?;
        let (mut sources, mut found, mut names) = (Sources::default(), Sources::default(), Vec::new());
        let _ = (written.walk(&mut sources), resolved.walk(&mut found));
        for (source, found) in sources.0.iter_mut().zip(found.0) {
            source.relation = found.relation;
        }
        let _: ControlFlow<()> = walk_expressions(&written, |expr| {
            match expr {
                Expr::Identifier(name) => names.push(vec![name.clone()]),
                Expr::CompoundIdentifier(parts) => names.push(parts.clone()),
                _ => {}
            }
            ControlFlow::Continue(())
        });
        Ok(Self { view, sources: sources.0, names, edits: Vec::new() })
    }

    /// How often the text has a name, in any role.
    fn count(&self, name: &str) -> usize {
        let quoted = ancho_core::sql_text::quoted_identifier(name);
        let tokens = Scanner::DEFAULT.tokens(&self.view.sql);
        tokens
            .filter(|token| token.text == quoted || (token.kind == Kind::Word && token.text.to_lowercase() == name))
            .count()
    }

    /// Whether it may use columns without naming them. A product looks the same, which does no harm.
    fn takes_all_columns(&self) -> bool {
        let tokens = Scanner::DEFAULT.tokens(&self.view.sql).filter(|token| !token.is_blank());
        let texts: Vec<&str> = tokens.map(|token| token.text).collect();
        let is_row = |name: &Vec<Ident>| self.sources.iter().any(|source| source.label == name.last().map(folded));
        // A query that begins with `FROM` needs no `SELECT`.
        let begins_query = |at: usize| at == 0 || texts[at - 1] == "(";
        texts.windows(2).any(|pair| pair[1] == "*" && pair[0] != "(")
            || texts.iter().enumerate().any(|(at, text)| text.eq_ignore_ascii_case("from") && begins_query(at))
            || self.count("from") > self.count("select")
            || self.count("natural") > 0
            || self.names.iter().any(is_row)
    }

    fn reading(&self, name: &TableName) -> Vec<&Source> {
        self.sources.iter().filter(|source| source.relation.as_ref() == Some(name)).collect()
    }

    /// Turns `schema.table.column` into `table.column`, for a table that gets an alias.
    fn drop_schemas(&mut self, table: &TableName) {
        for name in &self.names {
            if let [.., schema, own, _] = name.as_slice()
                && (folded(schema), folded(own)) == (table.schema.clone(), table.table.clone())
            {
                self.edits.push((name[0].span.union(&own.span), identifier(&table.table)));
            }
        }
    }

    /// The view with the edited text.
    fn finish(mut self, mut view: View) -> Result<View> {
        let unsupported =
            |why: &str| Error::unsupported(format!("view {} cannot follow the rename: {why}", self.view.name));
        self.edits.sort_by_key(|(span, _)| span.start);
        self.edits.dedup();
        for (span, text) in self.edits.iter().rev() {
            let range = offset(&self.view.sql, span.start).zip(offset(&self.view.sql, span.end));
            let (start, end) = range.ok_or_else(|| unsupported("a name was not found in its text"))?;
            view.sql.replace_range(start..end, text);
        }
        let parsed = ViewQuery::parse(&view.sql, &Names::View(&view)).map_err(|error| unsupported(&error.message))?;
        Ok(View { reads: parsed.reads, ..view })
    }
}

/// The byte at a position of the parser.
fn offset(text: &str, at: Location) -> Option<usize> {
    let (line, column) =
        (usize::try_from(at.line).ok()?.checked_sub(1)?, usize::try_from(at.column).ok()?.checked_sub(1)?);
    let start: usize = text.split_inclusive('\n').take(line).map(str::len).sum();
    let mut starts = text[start..].char_indices().map(|(at, _)| start + at).chain([text.len()]);
    starts.nth(column)
}

/// With its schema, so that nothing else in the query can capture it.
fn full_name(name: &TableName) -> String {
    let schema = if name.is_temporary() { TEMPORARY_SCHEMA } else { &name.schema };
    let schema = if schema == DEFAULT_SCHEMA { schema.to_owned() } else { identifier(schema) };
    format!("{schema}.{}", identifier(&name.table))
}

/// A view after the table or view `name` was renamed.
pub(super) fn with_relation(view: &View, name: &TableName, to: &TableName) -> Result<View> {
    let mut query = Query::of(view)?;
    let sources = query.reading(name);
    let is_label = query.count(&name.table) > sources.iter().filter(|source| !source.is_past).count();
    let needs_alias = is_label || query.count(&to.table) > 0;
    let edit = |source: &&Source| match source {
        Source { is_past: true, .. } => (source.span, literal(&full_name(to))),
        Source { has_alias: false, .. } if needs_alias => {
            (source.span, format!("{} AS {}", full_name(to), identifier(&name.table)))
        }
        _ => (source.span, full_name(to)),
    };
    query.edits = sources.iter().map(edit).collect();
    query.drop_schemas(name);
    let mut renamed = view.clone();
    renamed.bindings.retain(|table, schema| *table != name.table || *schema != name.schema);
    query.finish(renamed)
}

/// A view after a column of `table` is renamed; none if it stays as it is.
pub(super) fn with_column(
    state: &ClusterState,
    view: &View,
    table: &Table,
    (name, to): (&str, &str),
) -> Result<Option<View>> {
    let mut query = Query::of(view)?;
    let takes_all = query.takes_all_columns();
    if !takes_all && query.count(name) + query.count(to) == 0 {
        return Ok(None);
    }
    let mut renamed = view.clone();
    if let Some(spans) = uses_of(state, &query, &table.name, (name, to)) {
        query.edits = spans.into_iter().map(|span| (span, identifier(to))).collect();
        renamed.outputs.iter_mut().filter(|output| *output == name).for_each(|output| to.clone_into(output));
        return query.finish(renamed).map(Some);
    }
    // Where the name may mean something else, a subquery gives the table its former columns.
    let item = |column: &String| match column == name {
        true => format!("{} AS {}", identifier(to), identifier(name)),
        false => identifier(column),
    };
    let sources = query.reading(&table.name);
    let needs_all = takes_all || sources.iter().any(|source| source.renames_columns);
    let columns = ancho_core::alter::visible(&table.schema.0);
    let columns = columns.fields().iter().map(|field| field.name());
    let items: Vec<String> =
        columns.filter(|column| needs_all || *column == name || query.count(column) > 0).map(item).collect();
    let subquery = format!("(SELECT {} FROM {})", items.join(", "), full_name(&table.name));
    // A former version keeps the columns that it had.
    let edit = |source: &&Source| match source {
        Source { is_past: true, .. } => None,
        Source { has_alias: true, .. } => Some((source.span, subquery.clone())),
        _ => Some((source.span, format!("{subquery} AS {}", identifier(&table.name.table)))),
    };
    query.edits = sources.iter().filter_map(edit).collect();
    query.drop_schemas(&table.name);
    query.finish(renamed).map(Some)
}

/// Where a query names a column, if it is certain that a new name in these places keeps its meaning.
fn uses_of(state: &ClusterState, query: &Query<'_>, table: &TableName, (name, to): (&str, &str)) -> Option<Vec<Span>> {
    let others: BTreeSet<&TableName> = query.view.reads.iter().filter(|read| *read != table).collect();
    let another_has = |column: &str| {
        let has = |read: &&TableName| {
            let columns = state.table(read).map(|table| &table.schema).or(state.view(read).map(|view| &view.columns));
            columns.is_none_or(|columns| columns.0.index_of(column).is_ok())
        };
        others.iter().any(has) || query.sources.iter().any(|source| source.is_opaque)
    };
    let uses: Vec<&Vec<Ident>> =
        query.names.iter().filter(|parts| parts.last().is_some_and(|last| folded(last) == name)).collect();
    let is_unclear = query.count(to) > 0
        || query.count(name) != uses.len()
        || query.sources.iter().any(|source| source.is_past || source.renames_columns)
        || query.view.outputs.iter().any(|output| output != name && output.contains(name))
        || (query.takes_all_columns() && (another_has(name) || another_has(to)));
    if is_unclear {
        return None;
    }
    let mut spans = Vec::new();
    for parts in uses {
        let is_own = match parts.as_slice() {
            [.., qualifier, _] => {
                let label = Some(folded(qualifier));
                let meant: Vec<&Source> = query.sources.iter().filter(|source| source.label == label).collect();
                let all = |is: &dyn Fn(&TableName) -> bool| {
                    meant.iter().all(|source| source.relation.as_ref().is_some_and(is))
                };
                match (meant.is_empty(), all(&|read| read == table), all(&|read| read != table)) {
                    (true, ..) => return None,
                    (_, true, _) => true,
                    (_, _, true) => false,
                    _ => (!another_has(name) && !another_has(to)).then_some(true)?,
                }
            }
            _ => (!another_has(name) && !another_has(to)).then_some(true)?,
        };
        spans.extend(parts.last().filter(|_| is_own).map(|last| last.span));
    }
    Some(spans)
}
