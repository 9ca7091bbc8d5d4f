//! Positions of the errors that do not come from the binder alone.
use ancho_core::{
    error::{Condition, Culprit, Error, ErrorKind, Result},
    sql_text::{Kind, Text, Verb, position_of, significant, skip_comments},
};
use ancho_frontend::positions::{at_offset, moved};
use ancho_sql::passes::Sought;
use arrow::array::RecordBatch;
use futures::FutureExt;

use crate::{
    context::StatementContext,
    statements::{materialized::without_data_clause, views::query_text},
};

impl StatementContext {
    /// Adds a position to an error that arose after binding, by binding the statement again.
    pub(super) async fn located<T>(&self, sql: &Text, values: Option<&RecordBatch>, outcome: Result<T>) -> Result<T> {
        let error = match outcome {
            Err(error) if matches!(error.kind, ErrorKind::Invalid | ErrorKind::Unsupported) => error,
            other => return other,
        };
        if error.has_position() || (values.is_none() && is_about_stored_string(&error, sql)) {
            return Err(error);
        }
        // The query of a view is bound as stored SQL, and the clauses of a table are checked without their spans.
        let creates = sql.verb().keywords().starts_with("CREATE");
        let sought = match Sought::of(&error, values) {
            Some(sought) => sought,
            None if creates => Sought { error: error.clone(), parameters: None, targets: Vec::new() },
            None => return Err(error),
        };
        let is_view = creates && significant(sql).take(5).any(|token| token.is("view"));
        let view = if is_view { query_text(without_data_clause(sql).0).ok() } else { None };
        let (planned, start) = view.map_or_else(|| (sql.clone(), 0), |(query, at)| (Text::new(&query), at));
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

/// Adds a position to a missing object, a taken name, or a repeated column or a parameter in a definition's query.
/// A table is found in the text, so one that authorization hides reads exactly alike.
pub(super) fn with_position(error: Error, sql: &str) -> Error {
    use Verb::{Alter, Copy, Delete, Insert, Merge, Select, Table, Update, Values, With};
    let verb = Verb::of(sql);
    let creates = verb.keywords().starts_with("CREATE");
    let reads = creates || matches!(verb, Select | With | Values | Table | Insert | Update | Delete | Merge | Copy);
    let at = match error.culprit() {
        Some(Culprit::Name(table)) if reads && error.kind == ErrorKind::NotFound => {
            name_after(sql, table, &["from", "join", "into", "update", "using", "references", "copy"])
        }
        Some(Culprit::Name(table)) if verb == Alter && error.kind == ErrorKind::NotFound => {
            name_after(sql, table, &["table", "references"])
        }
        None if verb == Alter && is_missing(&error, Condition::UnknownObject) => {
            significant(sql).skip_while(|token| !token.is("constraint")).nth(1).map(|name| name.start)
        }
        None if creates && is_missing(&error, Condition::UnknownSchema) => qualified_new_name(sql),
        None if error.kind == ErrorKind::AlreadyExists => {
            let before = ["table", "view", "index", "constraint", "function", "to", "as"];
            // Of two constraints with one name, the second is at fault.
            error
                .taken_name()
                .and_then(|name| nth_after(sql, name, &["constraint"], 1).or_else(|| name_after(sql, name, &before)))
        }
        None if creates
            && matches!(error.condition, Some(Condition::DuplicateColumn | Condition::UnboundParameter)) =>
        {
            query_text(sql).ok().map(|(query, at)| at + query.len() - skip_comments(&query).len())
        }
        _ => None,
    };
    let Some(at) = at else { return error };
    at_offset(error, sql, at)
}

fn is_missing(error: &Error, object: Condition) -> bool {
    error.kind == ErrorKind::NotFound && error.has_condition(object)
}

/// Where the name that a definition gives begins, if it has a schema.
fn qualified_new_name(sql: &str) -> Option<usize> {
    significant(sql)
        .zip(significant(sql).skip(1))
        .take_while(|(token, _)| !token.is("(") && !token.is("as"))
        .find(|(_, next)| next.is("."))
        .map(|(token, _)| token.start)
}

/// Where a name is written, if only once; or else where it first follows one of these tokens.
fn name_after(sql: &str, name: &str, before: &[&str]) -> Option<usize> {
    position_of(sql, Culprit::Name(name)).or_else(|| nth_after(sql, name, before, 0))
}

/// Where a name follows one of these tokens, after it has done so `skipped` times.
fn nth_after(sql: &str, name: &str, before: &[&str], mut skipped: usize) -> Option<usize> {
    let mut tokens = significant(sql).peekable();
    loop {
        tokens.find(|token| before.iter().any(|word| token.is(word)))?;
        let first = tokens.next()?;
        let mut last = first;
        while tokens.next_if(|token| token.is(".")).is_some() {
            last = tokens.next()?;
        }
        if position_of(&sql[first.start..last.start + last.text.len()], Culprit::Name(name)).is_some() {
            if skipped == 0 {
                return Some(first.start);
            }
            skipped -= 1;
        }
    }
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
        let table = Error::unknown_table(&"nope");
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
