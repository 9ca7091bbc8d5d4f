//! Translates filters into a database's SQL, as far as that cannot lose rows.
//!
//! [`Translator`] takes a filter apart into comparisons of one column with constants. A [`Dialect`] writes those that
//! its database evaluates as Ancho does, or that keep more rows.
#[cfg(any(feature = "postgres", feature = "mysql"))]
mod aggregate;
#[cfg(test)]
mod tests;
mod translate;
mod value;

pub(crate) use self::{translate::Translator, value::Value};

/// The SQL of one table of a database.
pub(crate) trait Dialect {
    /// The quoted column, for a test for NULL; `None` if the database sees other NULLs in it than Ancho.
    fn column(&self, name: &str) -> Option<String>;

    /// Compares a column with constants; `None` if that could lose rows. Only `Eq` (with any of them) and `NotEq` (with
    /// all of them) get more than one.
    fn compare(&self, name: &str, comparison: Comparison, values: &[Value<'_>]) -> Option<Condition>;
}

/// SQL that is true for every row that a filter keeps. It needs no parentheses as an operand of `AND` or `OR`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Condition {
    sql: String,
    /// It is true for no other row.
    exact: bool,
}

impl Condition {
    pub(crate) fn exact(sql: String) -> Self {
        Self { sql, exact: true }
    }

    pub(crate) fn superset(sql: String) -> Self {
        Self { sql, exact: false }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    Eq,
    NotEq,
    Lt,
    LtEq,
    Gt,
    GtEq,
}

impl Comparison {
    pub(crate) fn is_ordering(self) -> bool {
        !matches!(self, Self::Eq | Self::NotEq)
    }

    /// The comparison in standard SQL.
    pub(crate) fn sql(self, left: &str, literals: &[String]) -> String {
        let operator = match self {
            Self::Eq if literals.len() > 1 => return format!("{left} IN ({})", literals.join(", ")),
            Self::NotEq if literals.len() > 1 => return format!("{left} NOT IN ({})", literals.join(", ")),
            Self::Eq => "=",
            Self::NotEq => "<>",
            Self::Lt => "<",
            Self::LtEq => "<=",
            Self::Gt => ">",
            Self::GtEq => ">=",
        };
        format!("{left} {operator} {}", literals.concat())
    }
}
