//! The setting `dialect`, and how the parser and the binder learn it.
use std::cell::Cell;

use datafusion::prelude::SessionConfig;

/// Whose meaning a statement has where Ancho and PostgreSQL differ.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum SqlDialect {
    /// That of earlier releases.
    #[default]
    Ancho,
    /// PostgreSQL's values, types and column names.
    PostgreSql,
}

thread_local! {
    static PARSING: Cell<SqlDialect> = const { Cell::new(SqlDialect::Ancho) };
}

/// Begins the stored query of a view in PostgreSQL's dialect.
const VIEW_PREFIX: &str = "/* dialect: postgresql */ ";

impl SqlDialect {
    /// `in_dialect('name', value)` binds an expression in a dialect, whatever the session's.
    pub const FUNCTION: &str = "in_dialect";

    /// An expression that keeps the meaning which it has in this dialect.
    #[must_use]
    pub fn expression(self, sql: &str) -> String {
        format!("{}('{}', {sql})", Self::FUNCTION, self.name())
    }

    /// The stored form of a view's query.
    #[must_use]
    pub fn view(self, sql: String) -> String {
        if self.is_postgresql() && !sql.starts_with(VIEW_PREFIX) { format!("{VIEW_PREFIX}{sql}") } else { sql }
    }

    /// The dialect of a stored query or expression, and its text as it was written.
    #[must_use]
    pub fn of_stored(sql: &str) -> (Self, &str) {
        let expression = || sql.strip_prefix(Self::FUNCTION)?.strip_prefix("('postgresql', ")?.strip_suffix(')');
        sql.strip_prefix(VIEW_PREFIX).or_else(expression).map_or((Self::Ancho, sql), |text| (Self::PostgreSql, text))
    }

    /// The value of the setting.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Ancho => "ancho",
            Self::PostgreSql => "postgresql",
        }
    }

    /// The inverse of [`Self::name`], in any case.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Ancho, Self::PostgreSql].into_iter().find(|dialect| dialect.name().eq_ignore_ascii_case(name))
    }

    #[must_use]
    pub fn is_postgresql(self) -> bool {
        self == Self::PostgreSql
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
