//! What leaves the service: denials and changes go into the audit log, and errors quote no secret.
use ancho_core::error::{ErrorKind, Result};
use ancho_sql::redact::{redacted, redacted_error};
use serde_json::Value;

use super::positions::with_position;
use crate::{authorization::actions::is_audited, context::StatementContext};

impl StatementContext {
    /// The outcome of preparing a statement, which changes nothing.
    pub(super) fn prepared<T>(&self, sql: &str, outcome: Result<T>) -> Result<T> {
        self.audited(sql, false, outcome)
    }

    /// The outcome of running a statement.
    pub(super) fn ran<T>(&self, sql: &str, outcome: Result<T>) -> Result<T> {
        self.audited(sql, true, outcome)
    }

    fn audited<T>(&self, sql: &str, has_run: bool, outcome: Result<T>) -> Result<T> {
        let outcome = outcome.map_err(|error| self.with_near_table(self.hide_columns(error)));
        let outcome = outcome.map_err(|error| redacted_error(with_position(error, sql), sql));
        let event = self.permit.lock().event;
        if (has_run && event.is_some()) || is_denial(&outcome) {
            self.record(event.unwrap_or("statement"), &redacted(sql), &outcome);
        }
        outcome
    }

    /// The outcome of bulk ingestion into `table`.
    pub(super) fn ingested<T>(&self, table: &str, outcome: Result<T>) -> Result<T> {
        let event = self.permit.lock().event;
        if event.is_some() || is_denial(&outcome) {
            self.record(event.unwrap_or("statement"), &format!("ingest into {table}"), &outcome);
        }
        outcome
    }

    /// The outcome of an admin action. Of its body, only the fields that name its subject are recorded.
    pub(super) fn acted<T>(&self, name: &str, body: &[u8], outcome: Result<T>) -> Result<T> {
        const SHOWN: [&str; 13] = [
            "table",
            "executor",
            "node_id",
            "url",
            "from",
            "partition",
            "create",
            "pin",
            "unpin",
            "restore",
            "take_over",
            "dry_run",
            "accept_loss",
        ];
        if is_audited(name, body) || is_denial(&outcome) {
            let object = match serde_json::from_slice::<Value>(body) {
                Ok(Value::Object(mut fields)) => {
                    fields.retain(|key, _| SHOWN.contains(&key.as_str()));
                    format!("{name} {}", Value::Object(fields))
                }
                _ => name.to_owned(),
            };
            self.record("admin_action", &ancho_core::redact::urls_in(object), &outcome);
        }
        outcome
    }

    fn record<T>(&self, event: &str, object: &str, outcome: &Result<T>) {
        self.audit.record(&self.request, event, object, outcome.as_ref().map(|_| ()));
    }
}

fn is_denial<T>(outcome: &Result<T>) -> bool {
    outcome.as_ref().is_err_and(|error| error.kind == ErrorKind::PermissionDenied)
}
