//! Adds a table of nearly that name to the error about a missing one.
use ancho_control::state::is_temporary_schema;
use ancho_core::error::{Error, ErrorKind, is_misspelling};
use ancho_planner::catalog::{DEFAULT_SCHEMA, INFORMATION_SCHEMA, SYSTEM_SCHEMA};
use datafusion::common::utils::quote_identifier;

use crate::context::StatementContext;

impl StatementContext {
    pub(super) fn with_near_table(&self, mut error: Error) -> Error {
        if error.kind == ErrorKind::NotFound
            && let Some(missing) = error.unresolved_name()
            && let Some(near) = self.near_table(missing)
        {
            error.message += &format!("; did you mean {near}?");
        }
        error
    }

    /// It is one that the user may list.
    fn near_table(&self, missing: &str) -> Option<String> {
        let (schema, name) = missing.rsplit_once('.').unwrap_or((DEFAULT_SCHEMA, missing));
        let tables = self.listing().ok()?.tables;
        // A transaction may lack a table that is listed.
        let others = tables.iter().filter(|table| table.schema != schema || table.name != name);
        let near = others.filter(|table| is_misspelling(name, &table.name)).min_by_key(|table| {
            let is_system = [SYSTEM_SCHEMA, INFORMATION_SCHEMA].contains(&table.schema.as_str());
            (is_system && table.schema != schema, table.name != name, table.schema != schema)
        })?;
        let table = quote_identifier(&near.name);
        let is_clear = is_temporary_schema(&near.schema) || (schema == DEFAULT_SCHEMA && near.schema == schema);
        Some(if is_clear { table.into_owned() } else { format!("{}.{table}", quote_identifier(&near.schema)) })
    }
}
