//! The spans of a statement: the one of its log lines, and the exported one, which follows OpenTelemetry's conventions for databases.
use ancho_core::{error::Error, sql_text::Verb, trace::Span};
use ancho_frontend::request::RequestContext;

use super::entry::Entry;

const SYSTEM: &str = "ancho";

/// Names the statement in log lines. A request without an ID has no span.
pub(crate) fn for_log(context: &RequestContext) -> tracing::Span {
    let Some(id) = context.query_id.as_deref() else { return tracing::Span::none() };
    let user = context.principal.name();
    tracing::info_span!(parent: None, "statement", query_id = %id, user = user, state = tracing::field::Empty)
}

pub(crate) fn start(context: &RequestContext, sql: &str) -> Span {
    let span = context.trace.server_span(SYSTEM);
    if !span.is_recording() {
        return span;
    }
    if let Some(operation) = operation(sql) {
        span.rename(operation);
        span.set_text("db.operation.name", operation);
    }
    span.set_text("db.system.name", SYSTEM);
    span.set_text("user.name", context.principal.name());
    if let Some(peer) = context.peer {
        span.set_text("client.address", &peer.ip().to_string());
    }
    span
}

/// Adds what `system.queries` shows of a statement that has ended, which holds no secret.
pub(crate) fn describe(span: &Span, entry: &Entry, error: Option<&Error>) {
    if !span.is_recording() {
        return;
    }
    let info = entry.info(0);
    span.set_text("db.query.text", &info.sql);
    span.set_text("ancho.query.id", &info.id);
    span.set_text("ancho.query.state", info.state.name());
    span.set_number("ancho.rows", info.rows);
    if let Some(error) = error {
        span.set_text("db.response.status_code", error.sqlstate());
        span.fail(error.kind.code(), info.error.as_deref().unwrap_or_default());
    }
}

/// The first keyword. Backends index spans by name, so an unknown word does not become one.
fn operation(sql: &str) -> Option<&'static str> {
    Verb::of(sql).keywords().split_whitespace().next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_keyword_names_a_span() {
        assert_eq!(operation(" -- a\n/* b */ (select 1)"), Some("SELECT"));
        assert_eq!(operation("merge into t"), Some("MERGE"));
        for sql in ["", "hunter2", "äöü", "/* SELECT", "selection"] {
            assert_eq!(operation(sql), None, "{sql}");
        }
    }
}
