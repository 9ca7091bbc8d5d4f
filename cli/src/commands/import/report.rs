//! What an import says of its decisions.
use std::io::{self, Write};

use ancho_core::{calendar::infinity, error::Result};
use arrow::{array::RecordBatch, datatypes::Schema, util::display::FormatOptions};
use comfy_table::Table;
use futures::{TryStreamExt, stream::BoxStream};

use super::table::type_of;
use crate::{
    output::{self, escaped},
    shell::complete::quoted,
};

const FIRST_ROWS: usize = 10;
const CELL_CHARACTERS: usize = 40;

pub(super) fn decisions(mut out: impl Write, schema: &Schema, notes: &[String]) -> io::Result<()> {
    let columns: Vec<String> =
        schema.fields().iter().map(|field| format!("{} {}", quoted(field.name()), type_of(field))).collect();
    writeln!(out, "columns: {}", escaped(&columns.join(", ")))?;
    notes.iter().try_for_each(|note| writeln!(out, "note: {}", escaped(note)))
}

/// The first rows, and the number of all. Reading them finds the errors that a load would.
pub(super) async fn preview(schema: &Schema, mut batches: BoxStream<'_, Result<RecordBatch>>) -> Result<(Table, u64)> {
    let names: Vec<_> = schema.fields().iter().map(|field| escaped(field.name())).collect();
    let (mut table, mut count) = (output::table(&names.iter().map(|name| &**name).collect::<Vec<&str>>()), 0);
    while let Some(batch) = batches.try_next().await? {
        for row in 0..batch.num_rows().min(FIRST_ROWS.saturating_sub(count)) {
            let mut cells = Vec::new();
            for column in batch.columns() {
                let text = infinity::formatter(column.as_ref(), &FormatOptions::new().with_null("NULL"))?
                    .value(row)
                    .to_string();
                cells.push(match text.char_indices().nth(CELL_CHARACTERS) {
                    Some((end, _)) => format!("{}…", escaped(&text[..end])),
                    None => escaped(&text).into_owned(),
                });
            }
            table.add_row(cells);
        }
        count += batch.num_rows();
    }
    Ok((table, count as u64))
}
