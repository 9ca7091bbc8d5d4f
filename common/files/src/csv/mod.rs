//! CSV and TSV files.
//!
//! An empty field is NULL and `""` is an empty string, and values may contain line breaks. Arrow's reader can neither
//! tell the first two apart nor report stray quotes, so records are tokenized here.
#[cfg(test)]
mod advice_tests;
mod amounts;
mod detect;
mod header;
mod inference;
mod rows;
mod sample;
mod sections;
pub(crate) mod sieve;
mod spellings;
mod syntax;
#[cfg(test)]
mod tests;
mod title;
mod tokenizer;

use std::sync::Arc;

use ancho_core::{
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

use self::{
    detect::Head,
    inference::{Collisions, Evidence, Observed, Trial},
    rows::{Leniency, Reading, Readings, RowFormat},
    sections::{Names, Sections},
    syntax::Syntax,
};
use super::{
    format::{Column, Inspect, Inspection, ReadTask, Values},
    note::{Note, Subject},
    text::{self, Chunks, Cut, Cutter, Fault, Splits, Start, Tasks},
};

/// Bytes from which the dialect is detected, unless the first records are longer.
const SAMPLE_BYTES: usize = 256 << 10;
/// Of one batch.
const MAX_PADDED_FIELDS: usize = 4 << 20;

#[derive(Serialize, Deserialize)]
struct Layout {
    format: RowFormat,
    start: Start,
    readings: Readings,
}

/// The columns and splits of a file, with types from all of its rows if they are wanted.
///
/// # Errors
/// The file is not valid CSV, or its dialect is ambiguous; the message names it and the line.
pub(crate) async fn inspect_with_notes(
    file: &SourceFile,
    options: &ReadOptions,
    wanted: &Inspect,
) -> Result<(Inspection, Vec<Note>)> {
    let (mut chunks, options) = (Chunks::open(file, options).await?, Arc::new(options.clone()));
    chunks.window(SAMPLE_BYTES).await?;
    let doubt = chunks.encoding_doubt(SAMPLE_BYTES);
    let (inspection, mut notes, search) = Box::pin(inspect_chunks(chunks, file, &options, wanted)).await?;
    notes.extend(doubt.map(Note::of_file));
    notes.extend(Box::pin(find_collisions(search, file, &options, wanted)).await?);
    Ok((inspection, notes))
}

/// Also returns the notes that come at no cost, and the search for more. `chunks` are all of the file.
async fn inspect_chunks(
    mut chunks: Chunks,
    file: &SourceFile,
    options: &Arc<ReadOptions>,
    wanted: &Inspect,
) -> Result<(Inspection, Vec<Note>, Collisions)> {
    let Head { format, names, subheader_end, guarded, mut notes, .. } = read_head(&mut chunks, options, wanted).await?;
    let mut splits = Splits::new(file, &chunks, true);
    let mut sections = Sections::new(format.syntax, guarded.is_some(), options);
    let header = Arc::new(guarded.unwrap_or_default());
    let mut observed = observe(chunks, (format, header), (&mut splits, &mut sections), options, wanted).await?;
    notes.extend(sections.notes());
    let mut trials = Box::pin(try_spellings(observed.trials(options), file, options, wanted)).await?;
    observed.conclude(&mut trials, options);
    observed.excuse_strays(subheader_end);
    notes.extend(observed.odd_rows.notes(options));
    let search = observed.collisions(&trials);
    let evidence = Evidence::new(&observed.columns, &trials, format.syntax.delimiter, options);
    let (mut columns, mut readings) = (Vec::new(), Readings::new());
    let takes_no_markers = wanted.is_copy && options.csv.null.is_none();
    for (index, (name, column)) in names.into_iter().zip(observed.columns).enumerate() {
        let (guess, mut reading) = column.decide((index, &name), &evidence, &mut notes);
        // Not all its values were observed, and it may be declared or stored with another type.
        if wanted.names.is_some() && !guess.is_typed() {
            reading.leniency = Leniency::MarkersAndUnits;
        }
        if takes_no_markers {
            reading.leniency = Leniency::Strict;
        }
        if reading != Reading::default() {
            readings.insert(index, reading);
        }
        columns.push(Column { name, values: Values::Text(guess) });
    }
    notes.retain(|note| !(takes_no_markers && matches!(note.subject, Subject::NullMarker(_))));
    let layout = text::encode_layout(&Layout { format, start: splits.start(), readings })?;
    Ok((Inspection { columns, splits: splits.finish(), layout }, notes, search))
}

/// Finds the splits, and observes the values if types are wanted.
async fn observe(
    mut chunks: Chunks,
    (format, header): (RowFormat, Arc<Names>),
    (splits, sections): (&mut Splits, &mut Sections<'_>),
    options: &Arc<ReadOptions>,
    wanted: &Inspect,
) -> Result<Observed> {
    let (mut observed, mut tasks, mut syntax) =
        (Observed::new(format.columns), Tasks::<Observed>::default(), format.syntax);
    loop {
        let chunk = match chunks.next(&mut syntax, usize::MAX).await {
            Ok(Some(chunk)) if format.columns > 0 => chunk,
            Ok(_) => break,
            Err(error) => return Err(tasks.first_error(error).await),
        };
        splits.add(&chunk);
        if wanted.types {
            sections.check(&chunk, &mut chunks).await?;
            let open: Vec<bool> = observed.columns.iter().map(|column| !column.guess.is_text()).collect();
            let (header, options) = (Arc::clone(&header), Arc::clone(options));
            let work = move || Observed::of(&format, &chunk, &open, &header, &options);
            if let Some(done) = tasks.push(work).await? {
                observed.merge(done);
            }
        } else if splits.stop_early() {
            break;
        }
    }
    while let Some(done) = tasks.pop().await? {
        observed.merge(done);
    }
    Ok(observed)
}

/// Reads the file again, for as long as any of the trials holds.
async fn try_spellings(
    mut trials: Vec<Trial>,
    file: &SourceFile,
    options: &Arc<ReadOptions>,
    wanted: &Inspect,
) -> Result<Vec<Trial>> {
    if trials.is_empty() {
        return Ok(trials);
    }
    let mut chunks = Chunks::open(file, options).await?;
    let format = read_head(&mut chunks, options, wanted).await?.format;
    let (mut tasks, mut syntax) = (Tasks::<Vec<Trial>>::default(), format.syntax);
    while trials.iter().any(|trial| trial.guess.is_typed()) {
        let done = match chunks.next(&mut syntax, usize::MAX).await? {
            Some(chunk) => {
                let (trials, options) = (trials.clone(), Arc::clone(options));
                let work = move || Trial::run(trials, &format, &chunk, &options);
                tasks.push(work).await?.unwrap_or_default()
            }
            None => match tasks.pop().await? {
                Some(done) => done,
                None => break,
            },
        };
        trials.iter_mut().zip(done).for_each(|(trial, done)| trial.merge(done));
    }
    Ok(trials)
}

/// Reads the file again, until each of the search's columns has a note or too many values.
async fn find_collisions(
    mut search: Collisions,
    file: &SourceFile,
    options: &Arc<ReadOptions>,
    wanted: &Inspect,
) -> Result<Vec<Note>> {
    if search.is_done() {
        return Ok(Vec::new());
    }
    let mut chunks = Chunks::open(file, options).await?;
    let format = read_head(&mut chunks, options, wanted).await?.format;
    let (mut tasks, mut syntax) = (Tasks::<Collisions>::default(), format.syntax);
    while !search.is_done() {
        let Some(chunk) = chunks.next(&mut syntax, usize::MAX).await? else { break };
        let options = Arc::clone(options);
        let work = move || search.run(&format, &chunk, &options);
        search = match tasks.push(work).await? {
            Some(done) => done,
            None => tasks.pop().await?.unwrap_or_default(),
        };
    }
    Ok(search.notes)
}

/// Consumes what precedes the first row.
async fn read_head(chunks: &mut Chunks, options: &ReadOptions, wanted: &Inspect) -> Result<Head> {
    let mut options = options.clone();
    let mut skip = options.csv.skip_rows.unwrap_or(0);
    let (bytes, last) = chunks.window(16).await?;
    if let Some((delimiter, len)) = detect::separator_hint(bytes, last) {
        options.csv.delimiter = options.csv.delimiter.or(Some(delimiter));
        skip = skip.saturating_sub(1);
        chunks.take(len);
    }
    while skip > 0 {
        let Some(skipped) = chunks.next(&mut Lines, skip).await? else { break };
        skip -= skipped.rows;
    }
    let (mut len, above) = (SAMPLE_BYTES, chunks.take(0).line() - 1);
    let head = loop {
        let (bytes, last) = chunks.window(len).await?;
        match detect::head(bytes, last, above, &options, wanted) {
            Ok(Some(head)) => break head,
            Ok(None) => len = chunks.widen(len, Syntax::ADVICE)?,
            Err(fault) => return Err(chunks.error(fault)),
        }
    };
    chunks.take(head.header.start);
    chunks.take(head.header.len()).text()?;
    // Empty rows count too, or a row of values would be skipped in their place.
    let mut syntax = Syntax { skip_blank_lines: false, ..head.format.syntax };
    let mut rows = options.rows_after_header;
    while rows > 0 {
        let Some(skipped) = chunks.next(&mut syntax, rows).await? else { break };
        rows -= skipped.rows;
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
    readings: Readings,
    options: Arc<ReadOptions>,
    task: ReadTask,
}

impl Reader {
    async fn open(file: SourceFile, options: Arc<ReadOptions>, task: ReadTask) -> Result<Self> {
        let Layout { format, start, readings } = text::decode_layout(&task.layout)?;
        if format.columns == 0 || task.columns.iter().any(|column| *column >= format.columns) {
            return Err(Error::internal(format!("a scan asks for a column that file {} lacks", file.name())));
        }
        let chunks = Chunks::of_split(&file, &options, start, &task.split).await?;
        Ok(Self { chunks, format, readings, options, task })
    }

    async fn next_batch(mut self) -> Result<Option<(RecordBatch, Self)>> {
        // Padding makes many fields of few bytes.
        let most = if self.format.pads { MAX_PADDED_FIELDS / self.format.columns } else { usize::MAX };
        while let Some(chunk) = self.chunks.next(&mut self.format.syntax, self.task.batch_size.min(most)).await? {
            if chunk.rows > 0 {
                let arrays = self.format.arrays(chunk.text()?, chunk.rows, &self.task, &self.options, &self.readings);
                let arrays = arrays.map_err(|fault| chunk.error(fault))?;
                return Ok(Some((text::batch(&self.task.schema, arrays, chunk.rows)?, self)));
            }
        }
        Ok(None)
    }
}
