//! JSON objects, one after the other or in one array. Each object is a row, and its keys are the columns.
mod arrays;
#[doc(hidden)]
pub mod messages;
mod records;
mod shape;
pub(crate) mod sieve;
#[cfg(test)]
mod tests;
mod value;

use std::{collections::HashMap, sync::Arc};

use ancho_core::{
    convert::{TextRules, quoted, spelling},
    error::{Error, Result},
    object_stores::SourceFile,
    source::ReadOptions,
};
use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::Field,
};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use serde::{Deserialize, Serialize};

use self::{
    arrays::{Rules, Sparse},
    records::Records,
    shape::{Keys, Observer},
    value::Invalid,
};
use super::{
    format::{Column, Inspect, Inspection, ReadTask},
    note::{Note, Subject},
    text::{self, Chunks, MAX_COLUMNS, Splits, Start, Tasks},
};
pub use crate::compat::inspect_jsonl as inspect;

/// Bytes in which the bracket of a top-level array is looked for.
const HEAD_BYTES: usize = 64 << 10;

/// Most values of a batch. Rows with few of many keys are much larger in memory than in the file.
const BATCH_VALUES: usize = 4 << 20;

#[derive(Serialize, Deserialize)]
struct Layout {
    /// Of the columns.
    keys: Vec<String>,
    /// Other spellings of keys, each with its column.
    aliases: Vec<(String, usize)>,
    is_array: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_multiline: bool,
    start: Start,
}

/// JSON numbers always have a decimal point.
fn rules(options: &ReadOptions) -> TextRules {
    TextRules { decimal_comma: Some(false), ..options.text.clone() }
}

/// The columns and splits of a file, from all of its rows.
pub(crate) async fn inspect_with_notes(
    file: &SourceFile,
    options: &ReadOptions,
    wanted: &Inspect,
) -> Result<(Inspection, Vec<Note>)> {
    let mut chunks = Chunks::open(file, options).await?;
    let head = chunks.window(HEAD_BYTES).await?.0;
    let (is_array, is_multiline) = (head.trim_ascii_start().starts_with(b"["), records::is_multiline(head));
    let mut records = Records::new(is_array, is_multiline);
    let mut splits = Splits::new(file, &chunks, !is_array);
    let mut tasks = Tasks::<Keys>::default();
    let (mut keys, mut dates) = (Keys::default(), None);
    loop {
        let chunk = match chunks.next(&mut records, usize::MAX).await {
            Ok(Some(chunk)) => chunk,
            Ok(None) => break,
            Err(error) => return Err(tasks.first_error(error).await),
        };
        splits.add(&chunk);
        if dates.is_none()
            && let Some(first) = records.found.first()
        {
            dates = Some(local_dates(&chunk.text()?[first.clone()]));
        }
        let (found, rules, types) = (std::mem::take(&mut records.found), rules(options), wanted.types);
        let names = wanted.names.clone();
        let work = move || -> Result<Keys> {
            let text = chunk.text()?;
            let (mut observer, mut keys) = (Observer::new(&rules, types, names.as_deref()), Keys::default());
            for record in found {
                observer.object(&mut keys, &text[record], 0).map_err(|invalid| chunk.error(invalid.locate(text)))?;
            }
            Ok(keys)
        };
        if let Some(done) = tasks.push(work).await? {
            merge(file, &mut keys, done)?;
        }
    }
    while let Some(done) = tasks.pop().await? {
        merge(file, &mut keys, done)?;
    }
    let (keys, aliases) = keys.join_spellings(wanted.names.as_deref());
    let (keys, shapes): (Vec<_>, Vec<_>) = keys.entries.into_iter().unzip();
    let columns = text::fill_names(keys.clone())
        .into_iter()
        .zip(shapes)
        .map(|(name, shape)| Column { name, values: shape.into_column() });
    let notes = dates.unwrap_or_default().into_iter().filter_map(|(key, text)| {
        Some(Note { subject: Subject::Text(keys.iter().position(|known| *known == key)?), text })
    });
    let notes: Vec<Note> = notes.collect();
    let layout = text::encode_layout(&Layout { keys, aliases, is_array, is_multiline, start: splits.start() })?;
    Ok((Inspection { columns: columns.collect(), splits: splits.finish(), layout }, notes))
}

/// The keys whose strings are dates only with a stated format, each with a note.
fn local_dates(object: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (key, string) in value::members(object).unwrap_or_default() {
        let Ok(text) = value::text(string) else { continue };
        let formats = spelling::date_formats(&text);
        if !formats.is_empty() && !formats.contains(&"%Y-%m-%d") {
            let advice = spelling::date_advice(&text, &formats);
            found.push((key.into_owned(), format!("stays text; if {} is a date, {advice}", quoted(&text))));
        }
    }
    found
}

fn merge(file: &SourceFile, keys: &mut Keys, other: Keys) -> Result<()> {
    keys.merge(other);
    if keys.shrink() > MAX_COLUMNS {
        return Err(Error::invalid(format!("file {}: {}", file.name(), shape::too_many_keys())));
    }
    Ok(())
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
    records: Records,
    /// The file's column for each key that is read.
    wanted: HashMap<String, usize>,
    /// Columns of the file.
    width: usize,
    max_rows: usize,
    rules: TextRules,
    task: ReadTask,
}

impl Reader {
    async fn open(file: SourceFile, options: Arc<ReadOptions>, task: ReadTask) -> Result<Self> {
        let Layout { keys, aliases, is_array, is_multiline, start } = text::decode_layout(&task.layout)?;
        let wanted: Option<HashMap<String, usize>> =
            task.columns.iter().map(|column| Some((keys.get(*column)?.clone(), *column))).collect();
        let Some(mut wanted) = wanted else {
            return Err(Error::internal(format!("a scan asks for a column that file {} lacks", file.name())));
        };
        wanted.extend(aliases.into_iter().filter(|(_, column)| task.columns.contains(column)));
        let leaves: usize = task.schema.fields().iter().map(|field| arrays::leaves(field.data_type())).sum();
        let max_rows = task.batch_size.min(BATCH_VALUES / leaves.max(1));
        let chunks = Chunks::of_split(&file, &options, start, &task.split).await?;
        let (records, rules) = (Records::new(is_array, is_multiline), rules(&options));
        Ok(Self { chunks, records, wanted, width: keys.len(), max_rows, rules, task })
    }

    async fn next_batch(mut self) -> Result<Option<(RecordBatch, Self)>> {
        while let Some(chunk) = self.chunks.next(&mut self.records, self.max_rows).await? {
            if chunk.rows > 0 {
                let content = chunk.text()?;
                let columns = self.columns(content).map_err(|invalid| chunk.error(invalid.locate(content)))?;
                return Ok(Some((text::batch(&self.task.schema, columns, chunk.rows)?, self)));
            }
        }
        Ok(None)
    }

    /// Of the records that were found last.
    fn columns<'a>(&self, content: &'a str) -> Result<Vec<ArrayRef>, Invalid<'a>> {
        let mut values: Vec<Sparse<'a>> = vec![Vec::new(); self.width];
        for (row, record) in self.records.found.iter().enumerate() {
            for (key, value) in value::members(&content[record.clone()])? {
                if let Some(column) = self.wanted.get(&*key) {
                    values[*column].push((row, value));
                }
            }
        }
        let rules = Rules { text: &self.rules, skips_new_keys: false };
        let fields = self.task.schema.fields().iter().zip(&self.task.columns);
        fields.map(|(field, index)| column(field, &values[*index], (&self.records, content), rules)).collect()
    }
}

fn column<'a>(
    field: &Field,
    values: &Sparse<'a>,
    (records, content): (&Records, &'a str),
    rules: Rules<'_>,
) -> Result<ArrayRef, Invalid<'a>> {
    let array = arrays::build(values, records.found.len(), field.data_type(), rules);
    let checked = array.and_then(|array| match text::refused_null(field, array.as_ref()) {
        Some(row) => Err(Invalid::null(&content[records.found[row].clone()])),
        None => Ok(array),
    });
    checked.map_err(|invalid| invalid.under(field.name()))
}
