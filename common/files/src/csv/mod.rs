//! CSV and TSV files.
//!
//! An empty field is NULL and `""` is an empty string, and values may contain line breaks. Arrow's reader can neither
//! tell the first two apart nor report stray quotes, so records are tokenized here.
mod detect;
mod rows;
mod sample;
mod syntax;
#[cfg(test)]
mod tests;
mod tokenizer;

use std::{collections::HashSet, sync::Arc};

use ancho_core::{
    convert::Guess,
    error::{Error, Result},
    object_stores::SourceFile,
    source::ReadOptions,
};
use arrow::array::RecordBatch;
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use serde::{Deserialize, Serialize};

use self::{detect::Head, rows::RowFormat, syntax::Syntax};
use super::{
    format::{Column, Inspect, Inspection, ReadTask, Values},
    text::{self, Chunks, Cut, Cutter, Fault, Splits, Start, Tasks},
};

/// Bytes from which the dialect is detected, unless the first records are longer.
const SAMPLE_BYTES: usize = 256 << 10;

#[derive(Serialize, Deserialize)]
struct Layout {
    format: RowFormat,
    start: Start,
}

/// The columns and splits of a file, with types from all of its rows if they are wanted.
///
/// # Errors
/// The file is not valid CSV, or its dialect is ambiguous; the message names it and the line.
pub async fn inspect(file: &SourceFile, options: &ReadOptions, wanted: &Inspect) -> Result<Inspection> {
    let mut chunks = Chunks::open(file, options).await?;
    let Head { format, names, .. } = read_head(&mut chunks, options, wanted).await?;
    let mut splits = Splits::new(file, &chunks, true);
    let mut guesses = vec![Guess::default(); names.len()];
    let mut tasks = Tasks::<Vec<Guess>>::default();
    let (mut syntax, options) = (format.syntax, Arc::new(options.clone()));
    loop {
        let chunk = match chunks.next(&mut syntax, usize::MAX).await {
            Ok(Some(chunk)) if format.columns > 0 => chunk,
            Ok(_) => break,
            Err(error) => return Err(tasks.first_error(error).await),
        };
        splits.add(&chunk);
        if wanted.types {
            let settled: Vec<bool> = guesses.iter().map(Guess::is_text).collect();
            let options = Arc::clone(&options);
            let work = move || format.guess(chunk.text()?, &settled, &options).map_err(|fault| chunk.error(fault));
            if let Some(done) = tasks.push(work).await? {
                merge(&mut guesses, &done);
            }
        } else if splits.stop_early() {
            break;
        }
    }
    while let Some(done) = tasks.pop().await? {
        merge(&mut guesses, &done);
    }
    if format.syntax.delimiter == b';' {
        guesses.iter_mut().for_each(Guess::doubt_points);
    }
    let columns = names.into_iter().zip(guesses).map(|(name, guess)| Column { name, values: Values::Text(guess) });
    let layout = text::encode_layout(&Layout { format, start: splits.start() })?;
    Ok(Inspection { columns: columns.collect(), splits: splits.finish(), layout })
}

fn merge(guesses: &mut [Guess], others: &[Guess]) {
    for (guess, other) in guesses.iter_mut().zip(others) {
        guess.merge(other);
    }
}

/// Consumes what precedes the first row.
async fn read_head(chunks: &mut Chunks, options: &ReadOptions, wanted: &Inspect) -> Result<Head> {
    let mut dialect = options.csv.clone();
    let mut skip = dialect.skip_rows.unwrap_or(0);
    let (bytes, last) = chunks.window(16).await?;
    if let Some((delimiter, len)) = detect::separator_hint(bytes, last) {
        dialect.delimiter = dialect.delimiter.or(Some(delimiter));
        skip = skip.saturating_sub(1);
        chunks.take(len);
    }
    while skip > 0 {
        let Some(skipped) = chunks.next(&mut Lines, skip).await? else { break };
        skip -= skipped.rows;
    }
    let mut len = SAMPLE_BYTES;
    let head = loop {
        let (bytes, last) = chunks.window(len).await?;
        match detect::head(bytes, last, &dialect, wanted) {
            Ok(Some(head)) => break head,
            Ok(None) => len = chunks.widen(len, Syntax::ADVICE)?,
            Err(fault) => return Err(chunks.error(fault)),
        }
    };
    chunks.take(head.header.start);
    let header = chunks.take(head.header.len());
    header.text()?;
    let mut seen = HashSet::new();
    if let Some(name) = head.names.iter().find(|name| !seen.insert(*name)) {
        let message = format!("the header names the column {name:?} twice; rename one, or check csv_has_header");
        return Err(header.error(Fault::new(0, message)));
    }
    Ok(head)
}

/// Lines whatever their quotes, as `csv_skip_rows` counts them.
struct Lines;

impl Cutter for Lines {
    const ADVICE: &'static str = "is this a CSV file?";

    fn cut(&mut self, bytes: &[u8], last: bool, max_rows: usize) -> Result<Cut, Fault> {
        let mut cut = Cut::default();
        while cut.len < bytes.len() && cut.rows < max_rows {
            let Some((_, next)) = text::line_end(bytes, cut.len, last) else { break };
            cut = Cut { len: next, rows: cut.rows + 1 };
        }
        Ok(cut)
    }
}

/// The rows of a split, in the task's types. An error names the file, the line and the column.
pub fn read(file: SourceFile, options: Arc<ReadOptions>, task: ReadTask) -> BoxStream<'static, Result<RecordBatch>> {
    stream::once(Reader::open(file, options, task))
        .map_ok(|reader| stream::try_unfold(reader, Reader::next_batch))
        .try_flatten()
        .boxed()
}

struct Reader {
    chunks: Chunks,
    format: RowFormat,
    options: Arc<ReadOptions>,
    task: ReadTask,
}

impl Reader {
    async fn open(file: SourceFile, options: Arc<ReadOptions>, task: ReadTask) -> Result<Self> {
        let Layout { format, start } = text::decode_layout(&task.layout)?;
        if format.columns == 0 || task.columns.iter().any(|column| *column >= format.columns) {
            return Err(Error::internal(format!("a scan asks for a column that file {} lacks", file.name())));
        }
        let chunks = Chunks::of_split(&file, &options, start, &task.split).await?;
        Ok(Self { chunks, format, options, task })
    }

    async fn next_batch(mut self) -> Result<Option<(RecordBatch, Self)>> {
        while let Some(chunk) = self.chunks.next(&mut self.format.syntax, self.task.batch_size).await? {
            if chunk.rows > 0 {
                let arrays = self.format.arrays(chunk.text()?, chunk.rows, &self.task, &self.options);
                let arrays = arrays.map_err(|fault| chunk.error(fault))?;
                return Ok(Some((text::batch(&self.task.schema, arrays, chunk.rows)?, self)));
            }
        }
        Ok(None)
    }
}
