//! One statement from its text to its output.
use std::{io::Write, time::Instant};

use ancho_core::{
    error::Error,
    export::{escape_formula_names, escape_formulas},
};
use arrow::datatypes::{Schema, SchemaRef};
use futures::{StreamExt, stream};

use super::render::{Expanded, Format, Renderer};
use crate::{
    connection::{Connection, Outcome, Rows, is_command},
    output::{counted, time},
    progress,
};

/// How results are shown.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    /// Form of rows.
    pub format: Format,
    /// Blocks instead of table lines.
    pub expanded: Expanded,
    /// Whether the time is told.
    pub timing: bool,
    /// Whether the number of rows is told.
    pub counts: bool,
    /// Width to fit tables into.
    pub width: Option<usize>,
    /// Whether CSV values that a spreadsheet would take for formulas are escaped.
    pub escapes_formulas: bool,
    /// The rows that a table shows. The others are only counted.
    pub max_rows: Option<u64>,
}

/// Runs a statement and writes what it gives. Dropping the future ends the statement on the cluster.
///
/// # Errors
/// What the cluster answers, or that the output cannot be written. Rows that came before are written.
pub async fn run(
    connection: &mut Connection,
    sql: &str,
    settings: &Settings,
    out: &mut (dyn Write + Send),
) -> anyhow::Result<Ran> {
    let escapes = settings.escapes_formulas && settings.format == Format::Csv;
    let max_rows = settings.max_rows.filter(|_| settings.format == Format::Table).unwrap_or(u64::MAX);
    let start = Instant::now();
    let id = uuid::Uuid::new_v4().to_string();
    let watcher = connection.clone();
    let outcome = progress::of_statement(watcher, &id, Box::pin(until_first_rows(connection, sql, &id))).await;
    connection.print_notices();
    let (line, changed) = match outcome? {
        Outcome::Changed(0) if is_command(sql) => ("OK".to_owned(), true),
        Outcome::Changed(rows) => (format!("OK, {}", counted(u64::try_from(rows).unwrap_or(0), "row")), true),
        Outcome::Rows(rows) => match show(rows, settings, escapes, max_rows, out).await? {
            count if count > max_rows => {
                (format!("{}, {max_rows} shown; \\maxrows all shows all", counted(count, "row")), false)
            }
            count => (counted(count, "row"), false),
        },
    };
    let timing = if settings.timing { format!(" ({})", time(start.elapsed())) } else { String::new() };
    let rows_only = settings.format != Format::Table;
    if changed && rows_only {
        // Standard output is for rows.
        eprintln!("{line}{timing}");
    } else if (changed || settings.counts) && !rows_only {
        writeln!(out, "{line}{timing}")?;
    } else if settings.timing {
        eprintln!("{line}{timing}");
    }
    out.flush()?;
    Ok(Ran { changed })
}

/// Runs a statement until there is something to write, which a progress bar would run into.
async fn until_first_rows(connection: &mut Connection, sql: &str, id: &str) -> Result<Outcome, Error> {
    match connection.run_as(sql, Some(id)).await? {
        Outcome::Rows(Rows { schema, batches }) => {
            let mut rest = batches.fuse();
            let first = rest.next().await;
            Ok(Outcome::Rows(Rows { schema, batches: stream::iter(first).chain(rest).boxed() }))
        }
        changed @ Outcome::Changed(_) => Ok(changed),
    }
}

/// What a statement was.
#[derive(Debug, Clone, Copy)]
pub struct Ran {
    /// It gave no rows, so it may have changed tables.
    pub changed: bool,
}

async fn show(
    mut rows: Rows,
    settings: &Settings,
    escapes: bool,
    max_rows: u64,
    out: &mut (dyn Write + Send),
) -> anyhow::Result<u64> {
    let schema = std::sync::Arc::clone(&rows.schema);
    let names = if escapes { escape_formula_names(&schema) } else { std::sync::Arc::clone(&schema) };
    let mut renderer = Renderer::new(out, settings.format, settings.expanded, settings.width, names)?;
    let mut count = 0;
    while let Some(batch) = rows.batches.next().await {
        let batch = match batch {
            Ok(batch) => batch,
            Err(error) => {
                // What came is shown; the error says that it is not all.
                renderer.finish()?;
                return Err(error.into());
            }
        };
        check_schema(&schema, &batch.schema())?;
        let shown = max_rows.saturating_sub(count).min(batch.num_rows() as u64);
        count += batch.num_rows() as u64;
        let batch = batch.slice(0, shown as usize);
        renderer.add(&if escapes { escape_formulas(&batch)? } else { batch })?;
    }
    renderer.finish()?;
    Ok(count)
}

/// The names were taken from the announced schema, so rows of another one would stand under wrong names.
fn check_schema(announced: &SchemaRef, streamed: &Schema) -> Result<(), Error> {
    let same = announced.fields().len() == streamed.fields().len()
        && announced.fields().iter().zip(streamed.fields()).all(|(a, b)| a.name() == b.name());
    if same {
        return Ok(());
    }
    Err(Error::internal(format!("the server announced the columns {announced} and sent {streamed}")))
}
