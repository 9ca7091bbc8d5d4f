//! The setting `dialect`, how the parser and the binder learn it, and how stored SQL names it.
//!
//! Stored text is never rewritten. It names the release whose meaning it has, and without one has that of 0.3.0.
use std::{borrow::Cow, cell::Cell};

use datafusion::prelude::SessionConfig;

/// Whose meaning a statement has where Ancho and PostgreSQL differ.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum SqlDialect {
    /// DuckDB's values, by and large.
    #[default]
    Ancho,
    /// PostgreSQL's values, types and column names.
    PostgreSql,
    /// [`Self::Ancho`] with the values of 0.3.0, for what that release stored. No session has it.
    FormerAncho,
    /// The same for [`Self::PostgreSql`].
    FormerPostgreSql,
}

thread_local! {
    static PARSING: Cell<SqlDialect> = const { Cell::new(SqlDialect::Ancho) };
}

/// Before and after the name of the dialect, at the start of a query.
const COMMENT: (&str, &str) = ("/* dialect: ", " */ ");
const ALL: [SqlDialect; 4] =
    [SqlDialect::Ancho, SqlDialect::PostgreSql, SqlDialect::FormerAncho, SqlDialect::FormerPostgreSql];

fn query_in(name: &str, sql: &str) -> String {
    [COMMENT.0, name, COMMENT.1, sql].concat()
}

fn expression_in(name: &str, sql: &str) -> String {
    format!("{}('{name}', {sql})", SqlDialect::FUNCTION)
}

/// The name of a dialect at the start of a query, and the rest.
fn split_query(sql: &str) -> Option<(&str, &str)> {
    sql.strip_prefix(COMMENT.0)?.split_once(COMMENT.1)
}

fn split_expression(sql: &str) -> Option<(&str, &str)> {
    sql.strip_prefix(SqlDialect::FUNCTION)?.strip_prefix("('")?.strip_suffix(')')?.split_once("', ")
}

impl SqlDialect {
    /// `in_dialect('name', value)` binds an expression in a dialect, whatever the session's.
    pub const FUNCTION: &str = "in_dialect";

    /// An expression that has the meaning of this dialect in any statement.
    #[must_use]
    pub fn expression(self, sql: &str) -> String {
        expression_in(self.full_name(), sql)
    }

    /// The same for the query of a view.
    #[must_use]
    pub fn query(self, sql: &str) -> String {
        query_in(self.full_name(), sql)
    }

    /// The stored form of an expression in this dialect.
    #[must_use]
    pub fn stored_expression(self, sql: &str) -> String {
        self.stored_name().map_or_else(|| sql.to_owned(), |name| expression_in(name, sql))
    }

    /// The stored form of a query that was written in this dialect, unless it names its own.
    #[must_use]
    pub fn view(self, sql: &str) -> String {
        let (dialect, text) = self.of_written(sql);
        dialect.stored_name().map_or_else(|| text.to_owned(), |name| query_in(name, text))
    }

    /// The dialect of a text that was written in this one, and the text without the name of another.
    #[must_use]
    pub fn of_written(self, sql: &str) -> (Self, &str) {
        let named = split_query(sql).or_else(|| split_expression(sql));
        named.and_then(|(name, text)| Some((self.inner(name)?, text))).unwrap_or((self, sql))
    }

    /// The dialect of a stored query or expression, and its text as it was written.
    #[must_use]
    pub fn of_stored(sql: &str) -> (Self, &str) {
        let named = split_query(sql).or_else(|| split_expression(sql)).and_then(|(name, text)| {
            Some((ALL.into_iter().find(|dialect| dialect.stored_name() == Some(name))?, text))
        });
        named.unwrap_or((Self::FormerAncho, sql))
    }

    /// Stored text without its release, for people. It is also the form in which 0.3.0 stores the same text.
    #[must_use]
    pub fn shown(stored: &str) -> Cow<'_, str> {
        match Self::of_stored(stored) {
            (Self::Ancho, text) => Cow::Borrowed(text),
            (Self::PostgreSql, text) if split_query(stored).is_some() => Cow::Owned(Self::FormerPostgreSql.view(text)),
            (Self::PostgreSql, text) => Cow::Owned(Self::FormerPostgreSql.stored_expression(text)),
            _ => Cow::Borrowed(stored),
        }
    }

    /// Whether a text names a release anywhere, which 0.3.0 cannot read.
    #[must_use]
    pub fn names_release(sql: &str) -> bool {
        ALL.iter().any(|dialect| sql.contains(dialect.full_name()))
    }

    /// The value of the setting.
    #[must_use]
    pub fn name(self) -> &'static str {
        if self.is_postgresql() { "postgresql" } else { "ancho" }
    }

    fn full_name(self) -> &'static str {
        match self {
            Self::Ancho => "ancho 0.4",
            Self::PostgreSql => "postgresql 0.4",
            Self::FormerAncho => "ancho 0.3",
            Self::FormerPostgreSql => "postgresql 0.3",
        }
    }

    fn stored_name(self) -> Option<&'static str> {
        match self {
            Self::FormerAncho => None,
            Self::FormerPostgreSql => Some(self.name()),
            _ => Some(self.full_name()),
        }
    }

    /// The inverse of [`Self::name`], in any case.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Ancho, Self::PostgreSql].into_iter().find(|dialect| dialect.name().eq_ignore_ascii_case(name))
    }

    /// The dialect that a name means within this one, whose release it has unless it names another.
    #[must_use]
    pub fn inner(self, name: &str) -> Option<Self> {
        match Self::named(name) {
            Some(named) => Some(if self.is_former() { named.former() } else { named }),
            None => ALL.into_iter().find(|dialect| dialect.full_name().eq_ignore_ascii_case(name)),
        }
    }

    #[must_use]
    pub fn is_postgresql(self) -> bool {
        matches!(self, Self::PostgreSql | Self::FormerPostgreSql)
    }

    /// Whether an expression has exactly the value that 0.3.0 gave it.
    #[must_use]
    pub fn is_former(self) -> bool {
        matches!(self, Self::FormerAncho | Self::FormerPostgreSql)
    }

    /// The same dialect with the values of 0.3.0.
    #[must_use]
    pub fn former(self) -> Self {
        if self.is_postgresql() { Self::FormerPostgreSql } else { Self::FormerAncho }
    }

    /// The same dialect with today's values.
    #[must_use]
    pub fn current(self) -> Self {
        if self.is_postgresql() { Self::PostgreSql } else { Self::Ancho }
    }

    /// The dialect in which a session binds statements.
    #[must_use]
    pub fn of(config: &SessionConfig) -> Self {
        config.get_extension::<Self>().map_or(Self::Ancho, |dialect| *dialect)
    }

    /// Runs `parse` in this dialect. Parsing is synchronous, so a thread-local carries it.
    pub fn parse<T>(self, parse: impl FnOnce() -> T) -> T {
        struct Restore(SqlDialect);
        impl Drop for Restore {
            fn drop(&mut self) {
                PARSING.set(self.0);
            }
        }
        let _restore = Restore(PARSING.replace(self));
        parse()
    }

    /// The dialect of the innermost [`Self::parse`]; Ancho's outside of any.
    #[must_use]
    pub fn parsing() -> Self {
        PARSING.get()
    }
}
