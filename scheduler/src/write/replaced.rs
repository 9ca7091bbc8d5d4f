//! Errors of work on a table that another session has replaced.
use ancho_control::state::Table;
use ancho_core::error::{Error, ErrorKind};
use ancho_frontend::caller::Caller;

use super::Writer;

impl Writer {
    /// Turns `NotFound` into a conflict if another run would find a table under the name. In the dialect `ancho` that
    /// is only one that has gained a primary key, since releases report a replaced table as missing.
    pub(crate) async fn unless_replaced(&self, error: Error, table: &Table, caller: &Caller) -> Error {
        if error.kind != ErrorKind::NotFound {
            return error;
        }
        let Ok(state) = self.node.linearizable().await else { return error };
        let Some(now) = state.table(&table.name).filter(|now| now.id != table.id) else { return error };
        let has_new_key = table.primary_key.is_empty() && !now.primary_key.is_empty();
        if has_new_key || caller.context().settings.dialect().is_postgresql() { replaced(table) } else { error }
    }
}

pub(crate) fn replaced(table: &Table) -> Error {
    Error::conflict(format!("table {} was dropped or replaced meanwhile; nothing was changed, try again", table.name))
}
