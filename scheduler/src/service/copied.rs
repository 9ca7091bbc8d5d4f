//! The columns that `COPY` takes from a client, or gives to it.
use std::sync::Arc;

use ancho_core::{
    alter::visible,
    error::{Error, Result},
};
use ancho_frontend::service::CopiedTable;
use ancho_planner::catalog::federation::writable;
use arrow::datatypes::{Fields, Schema, SchemaRef};

use crate::{context::StatementContext, permit::Written};

impl StatementContext {
    /// A read is authorized by its query. `NotFound` for one of a view.
    pub(super) async fn copied_columns(&self, copied: CopiedTable<'_>) -> Result<SchemaRef> {
        let state = self.state().await?;
        let name = self.named_table(&copied.name.iter().map(String::as_str).collect::<Vec<_>>(), &state);
        let table = if copied.is_written {
            let name = name?;
            // The ingestion checks the columns that it gets.
            self.ingested(&name.to_string(), self.admit_append(&name, Written::First(0), &state))?;
            writable(&state, &name)?
        } else {
            name.ok()
                .and_then(|name| state.table(&name).cloned())
                .ok_or_else(|| Error::not_found("it is not a table"))?
        };
        let (columns, generated) = (visible(&table.schema.0), table.generation()?.expressions);
        let columns: Fields =
            columns.fields().iter().filter(|field| !generated.contains_key(field.name())).cloned().collect();
        Ok(Arc::new(Schema::new(columns)))
    }
}
