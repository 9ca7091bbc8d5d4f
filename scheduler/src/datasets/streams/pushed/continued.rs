//! Updates that leave out unchanged values. If one is sent again, later events may have deleted or moved its row.
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use ancho_control::state::Table;
use ancho_core::error::{Error, Result};
use ancho_sources::{
    changes::{Changes, Operation},
    push::Sent,
};

use super::super::keyed::{Keys, listed};
use crate::{context::StatementContext, datasets::apply::loadable};

/// Makes sure that each such update continues a row.
pub(super) async fn settle(
    engine: &StatementContext,
    table: &Arc<Table>,
    changes: &mut Changes,
    sent: &[Sent],
    is_truncated: bool,
) -> Result<()> {
    if changes.unchanged.is_empty() {
        return Ok(());
    }
    let encoder = &Keys::of(table)?;
    let encoded = encoder.of_rows(&changes.rows)?;
    let (keys, mut needed) = (listed(&encoded), Vec::new());
    for update in &changes.unchanged {
        needed.extend([keys[update.row], keys[update.old_key_row.unwrap_or(update.row)]]);
    }
    let (needed, id) = (if is_truncated { &needed[..0] } else { &needed[..] }, table.id);
    let stored =
        engine.attempts(|state, attempt| async move { encoder.stored(&attempt, &loadable(&state, id)?, needed).await });
    let stored = Box::pin(stored).await?;
    rewrite(changes, &keys, stored.iter().map(Vec::as_slice).collect(), sent)
}

fn rewrite<'a>(changes: &mut Changes, keys: &[&'a [u8]], mut present: HashSet<&'a [u8]>, sent: &[Sent]) -> Result<()> {
    let mut updates: HashMap<_, _> = changes.unchanged.drain(..).map(|update| (update.row, update)).collect();
    let mut real_deletes = HashSet::new();
    for (row, key) in keys.iter().copied().enumerate() {
        if let Some(mut update) = updates.remove(&row) {
            // After a repeated change of the key, the values are under the new one.
            update.old_key_row = update.old_key_row.filter(|delete| real_deletes.contains(delete));
            if update.old_key_row.is_some() || present.contains(key) {
                changes.unchanged.push(update);
            } else if sent[row].may_be_repeat {
                changes.operations[row] = Operation::Delete;
            } else {
                return Err(Error::invalid(format!(
                    "event {}: it leaves out unchanged values of a row that is not stored; set REPLICA IDENTITY FULL on \
                     the table and take a new snapshot",
                    sent[row].number
                )));
            }
        }
        if changes.operations[row] == Operation::Upsert {
            present.insert(key);
        } else if present.remove(key) {
            real_deletes.insert(row);
        }
    }
    Ok(())
}
