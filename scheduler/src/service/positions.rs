//! Positions of the errors that do not come from the binder alone.
use ancho_common::{
    error::{Condition, Culprit, Error, ErrorKind, Result},
    sql_text::{Kind, Text, Verb, position_of, significant, skip_comments},
};
use ancho_frontend::positions::{at_offset, moved};
use ancho_sql::passes::Sought;
use arrow::array::RecordBatch;
use futures::FutureExt;

use crate::{context::StatementContext, statements::views::query_text};

impl StatementContext {
    /// Adds a position to an error that arose after binding, by binding the statement again.
    pub(super) async fn located<T>(&self, sql: &Text, values: Option<&RecordBatch>, outcome: Result<T>) -> Result<T> {
        let error = match outcome {
            Err(error) if matches!(error.kind, ErrorKind::Invalid | ErrorKind::Unsupported) => error,
            other => return other,
        };
        if values.is_none() && is_about_stored_string(&error, sql) {
            return Err(error);
        }
        // The query of a view is bound as stored SQL, in which no error has a position.
        let is_view =
            sql.verb().keywords().starts_with("CREATE") && significant(sql).take(5).any(|token| token.is("view"));
        let view = if is_view && error.culprit().is_none() { query_text(sql).ok() } else { None };
        let sought = match Sought::of(&error, values) {
            Some(sought) => sought,
            None if view.is_some() => Sought { error: error.clone(), parameters: None, targets: Vec::new() },
            None => return Err(error),
        };
        let start = view.map_or(0, |(_, at)| at);
        let planned = sql.get(start..).filter(|_| start > 0).map_or_else(|| sql.clone(), Text::new);
        let again = Box::new(self.seeking(sought));
        let found = self.request.before_deadline(again.plan_statement(&planned, None).boxed()).await.err();
        Err(match found.filter(|found| found.clone().at_position(None) == error) {
            Some(found) => moved(found, &planned, sql, |at| start + at),
            None => error,
        })
    }
}

/// Whether the error is about a string, although the statement has none.
fn is_about_stored_string(error: &Error, sql: &str) -> bool {
    let is_unreadable = matches!(error.condition, Some(Condition::BadCast | Condition::BadDateTime));
    is_unreadable && !significant(sql).any(|token| token.kind == Kind::Quoted && !token.text.starts_with('"'))
}

/// Adds a position to a missing table, or to an error in a definition. A table is found in the text, so one that
/// authorization hides reads exactly alike.
pub(super) fn with_position(error: Error, sql: &str) -> Error {
    use Verb::{Delete, Insert, Merge, Select, Table, Update, Values, With};
    let has_query = matches!(Verb::of(sql), Select | With | Values | Table | Insert | Update | Delete | Merge);
    let at = match error.culprit() {
        Some(Culprit::Name(table)) if has_query && error.kind == ErrorKind::NotFound => {
            name_after(sql, table, &["from", "join", "into", "update", "using"])
        }
        None if error.kind == ErrorKind::Invalid => in_definition(&error, sql),
        _ => None,
    };
    let Some(at) = at else { return error };
    at_offset(error, sql, at)
}

/// The place of an error in `CREATE` or `ALTER`, whose expressions are bound as stored SQL.
fn in_definition(error: &Error, sql: &str) -> Option<usize> {
    let first = significant(sql).next().filter(|token| token.is("create") || token.is("alter"))?;
    if first.is("create") && error.condition == Some(Condition::DuplicateColumn) {
        // The query that gives the columns.
        return query_text(sql).ok().map(|(query, at)| at + query.len() - skip_comments(&query).len());
    }
    position_of(sql, Culprit::Name(error.unresolved_name_in_context()?))
}

/// Where a name is written, if only once; or else where it first follows one of these tokens.
fn name_after(sql: &str, name: &str, before: &[&str]) -> Option<usize> {
    position_of(sql, Culprit::Name(name)).or_else(|| {
        let mut tokens = significant(sql).peekable();
        loop {
            tokens.find(|token| before.iter().any(|word| token.is(word)))?;
            let first = tokens.next()?;
            let mut last = first;
            while tokens.next_if(|token| token.is(".")).is_some() {
                last = tokens.next()?;
            }
            if position_of(&sql[first.start..last.start + last.text.len()], Culprit::Name(name)).is_some() {
                return Some(first.start);
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_that_the_statement_lacks_is_not_sought() {
        let error = Error::invalid("'x' cannot be read as Int32").with(Condition::BadCast);
        assert!(is_about_stored_string(&error, "SELECT \"s\"::int FROM t -- 'x'"));
        assert!(!is_about_stored_string(&Error::invalid("no"), "SELECT s::int FROM t"));
        for sql in ["SELECT 'x'::int", "SELECT E'x'::int", "SELECT $$x$$::int"] {
            assert!(!is_about_stored_string(&error, sql), "{sql}");
        }
    }

    #[test]
    fn tables_are_found_in_the_text() {
        let table = Error::not_found("table nope does not exist");
        for (sql, expected) in [
            ("SELECT 1\nFROM nope", Some((2, 6))),
            ("SELECT nope FROM nope a JOIN nope b USING (k)", Some((1, 18))),
            ("SELECT * FROM view_of_it", None),
        ] {
            let error = with_position(table.clone(), sql);
            let found = if let Some(Culprit::Token(line, at, _)) = error.culprit() { Some((line, at)) } else { None };
            assert_eq!(found, expected, "{sql}");
        }
    }
}
