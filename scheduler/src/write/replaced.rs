//! Errors of work on a table that another session has replaced.
use ancho_control::state::Table;
use ancho_core::error::{Error, ErrorKind};

use super::Writer;

impl Writer {
    /// Turns `NotFound` into a conflict if another run would find a table under the name.
    pub(crate) async fn unless_replaced(&self, error: Error, table: &Table) -> Error {
        if error.kind != ErrorKind::NotFound {
            return error;
        }
        let Ok(state) = self.node.linearizable().await else { return error };
        if state.table(&table.name).is_some_and(|now| now.id != table.id) { replaced(table) } else { error }
    }
}

pub(crate) fn replaced(table: &Table) -> Error {
    Error::conflict(format!("table {} was dropped or replaced meanwhile; nothing was changed, try again", table.name))
}
