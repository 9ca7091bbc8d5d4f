//! JSON: a row on each line, or rows in an array anywhere in a document. Mostly a row is an object, whose keys are the columns.
mod arrays;
mod example;
pub mod messages;
mod records;
mod shape;
pub(crate) mod sieve;
mod strings;
mod structure;
#[cfg(test)]
mod tests;
mod value;
mod verdict;
mod walk;

use std::{collections::HashMap, ops::Range, sync::Arc};

use ancho_core::{
    convert::{TextRules, quoted, spelling},
    error::{Error, ErrorKind, Result},
    object_stores::SourceFile,
    parameters::{CSV_HAS_HEADER, JSON_COLUMN, JSON_PATH},
    source::{ReadOptions, json_path::JsonPath},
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

pub(crate) use self::shape::Shape;
use self::{
    arrays::{Rules, Sparse},
    example::Places,
    records::Records,
    shape::{Keys, Observer, Whole},
    structure::{HEAD_BYTES, Structure},
    value::Invalid,
};
use super::{
    columns::Known,
    format::{Column, Inspect, Inspection, ReadTask},
    note::{Note, Subject},
    text::{self, Chunk, Chunks, Cutter, MAX_COLUMNS, MAX_RECORD_BYTES, Splits, Start, Tasks},
};

/// Most values of a batch. Rows with few of many keys are much larger in memory than in the file.
const BATCH_VALUES: usize = 4 << 20;

/// Most columns of a new table whose only row has a key for each row.
const MAX_KEYED_COLUMNS: usize = 1000;

#[derive(Serialize, Deserialize)]
struct Layout {
    /// Of the columns.
    keys: Vec<String>,
    /// Other spellings of keys, each with its column.
    aliases: Vec<(String, usize)>,
    structure: Structure,
    start: Start,
}

/// What an inspection finds besides the columns and splits.
pub(crate) struct Findings {
    pub notes: Vec<Note>,
    /// For each column. Those of all files together decide its type.
    pub shapes: Vec<Shape>,
}

/// JSON numbers always have a decimal point.
fn rules(options: &ReadOptions) -> TextRules {
    TextRules { decimal_comma: Some(false), ..options.text.clone() }
}

/// What the tasks of an inspection share.
struct Inference {
    file: Arc<str>,
    structure: Structure,
    whole: Whole,
    rules: TextRules,
    wanted: Inspect,
}

impl Inference {
    fn observer<'r>(&'r self, places: Places<'r>) -> Observer<'r> {
        Observer::new(&self.rules, self.wanted.types, self.wanted.names.as_deref()).in_file(&self.whole, places)
    }

    fn keys(&self, chunk: &Chunk, records: &[Range<usize>]) -> Result<Keys> {
        let (text, mut keys) = (chunk.text()?, Keys::default());
        let mut observer = self.observer(Places::new(Arc::clone(&self.file), text, chunk.line()));
        let located = |invalid: Invalid<'_>| chunk.error(invalid.locate(text));
        observer.members(&mut keys, &self.structure.fixed_cells(), 0).map_err(located)?;
        for record in records.iter().filter(|_| !self.structure.is_whole()) {
            let cells = self.structure.cells(&text[record.clone()]).map_err(located)?;
            observer.members(&mut keys, &cells, 0).map_err(located)?;
        }
        Ok(keys)
    }
}

/// The columns and splits of a file, from all of its rows.
pub(crate) async fn inspect_with_notes(
    file: &SourceFile,
    options: &ReadOptions,
    wanted: &Inspect,
    known: &Known,
) -> Result<(Inspection, Findings)> {
    let mut chunks = Chunks::open(file, options).await?;
    let structure = Structure::detect(&mut chunks, file.name(), options, known).await?;
    let likely = walk::likely_path(chunks.window(HEAD_BYTES).await?.0);
    let mut likely = likely.filter(|path| options.json_path.as_ref() != Some(path));
    let (mut records, whole) = (structure.records(), structure.whole_columns(known));
    let mut splits = Splits::new(file, &chunks, structure.is_divisible());
    let inference = Arc::new(Inference {
        file: file.name().into(),
        structure,
        whole,
        rules: rules(options),
        wanted: wanted.clone(),
    });
    let (mut tasks, structure) = (Tasks::<Keys>::default(), &inference.structure);
    let (mut keys, mut dates, mut rows) = (Keys::default(), Vec::new(), 0);
    loop {
        let chunk = match chunks.next(&mut records, usize::MAX).await {
            Ok(Some(chunk)) => chunk,
            Ok(None) => break,
            // The document is too large for a row, or lacks the stated path.
            Err(error) if rows == 0 && !(options.json_path.is_some() && records.has_arrived()) => {
                if likely.is_none() && options.json_path.is_none() {
                    likely = chunks.window(MAX_RECORD_BYTES).await.ok().and_then(|(bytes, _)| walk::likely_path(bytes));
                }
                return Err(with_path_advice(error, likely.as_ref()));
            }
            Err(error) => return Err(tasks.first_error(error).await),
        };
        splits.add(&chunk);
        if let Some(first) = records.found.first().filter(|_| rows == 0) {
            let first = &chunk.text()?[first.clone()];
            (dates, likely) = (local_dates(structure, first), inner_path(first, options.json_path.as_ref()));
        }
        rows += chunk.rows;
        let (found, inference) = (std::mem::take(&mut records.found), Arc::clone(&inference));
        if let Some(done) = tasks.push(move || inference.keys(&chunk, &found)).await? {
            merge(file, &mut keys, done)?;
        }
    }
    let inner = likely.filter(|_| rows == 1 && structure.has_objects());
    let keyed = inner.as_ref().filter(|path| path.has_members());
    while let Some(done) = tasks.pop().await.map_err(|error| with_path_advice(error, keyed))? {
        merge(file, &mut keys, done).map_err(|error| with_path_advice(error, keyed))?;
    }
    if keyed.is_some() && wanted.names.is_none() && keys.entries.len() > MAX_KEYED_COLUMNS {
        let wide = format!("file {}: the document is one row of {} columns", file.name(), keys.entries.len());
        return Err(with_path_advice(Error::invalid(wide), keyed));
    }
    let (keys, aliases) = keys.join_spellings(wanted.names.as_deref());
    let mut notes = remedies(structure, &keys, inner.as_ref());
    let (keys, shapes): (Vec<_>, Vec<_>) = keys.entries.into_iter().unzip();
    let columns = text::fill_names(keys.clone()).into_iter().zip(&shapes);
    let columns = columns.map(|(name, shape)| Column { name, values: shape.clone().into_column() }).collect();
    notes.extend(dates.into_iter().filter_map(|(key, text)| {
        Some(Note { subject: Subject::Text(keys.iter().position(|known| *known == key)?), text })
    }));
    let layout = text::encode_layout(&Layout { keys, aliases, structure: structure.clone(), start: splits.start() })?;
    Ok((Inspection { columns, splits: splits.finish(), layout }, Findings { notes, shapes }))
}

/// The path to what looks like rows within a row. Below a `stated` path, only the members of an object count.
fn inner_path(row: &str, stated: Option<&JsonPath>) -> Option<JsonPath> {
    let inner = walk::likely_path(row.as_bytes())?;
    let Some(stated) = stated else { return Some(inner) };
    inner.has_members().then(|| JsonPath([stated.0.clone(), inner.0].concat()))
}

fn path_advice(path: &JsonPath) -> String {
    if path.has_members() {
        return format!("for a row for each key, set {JSON_PATH} to '{path}'");
    }
    format!("for a row for each item of `{path}`, set {JSON_PATH} to '{path}'")
}

fn with_path_advice(mut error: Error, likely: Option<&JsonPath>) -> Error {
    if let Some(path) = likely.filter(|_| error.kind == ErrorKind::Invalid) {
        error.message = format!("{}; {}", error.message, path_advice(path));
    }
    error
}

/// Notes on the options that would give other rows or columns. `inner` leads to the rows within the file's only row.
fn remedies(structure: &Structure, keys: &Keys, inner: Option<&JsonPath>) -> Vec<Note> {
    let rows = inner.map(|path| format!("the document is read as one row; {}", path_advice(path)));
    let header = structure
        .has_header()
        .then(|| format!("the first array is read as the header; if it is a row, set {CSV_HAS_HEADER} to false"));
    let columns = (structure.has_objects() && keys.are_data()).then(|| {
        format!(
            "most rows have few of the {} keys, and each key is a column; to load each row as one JSON value, set \
             {JSON_COLUMN} to a column's name",
            keys.entries.len()
        )
    });
    [rows, header, columns].into_iter().flatten().map(|text| Note { subject: Subject::Remedy, text }).collect()
}

/// The keys whose strings are dates only with a stated format, each with a note.
fn local_dates(structure: &Structure, record: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (key, string) in structure.cells(record).unwrap_or_default() {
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

/// The rows at a path of the documents in a text, as they are written.
///
/// # Errors
/// `Invalid` if the text is not JSON, has nothing at the path, or has more than `max_rows` there.
pub fn rows_at<'t>(text: &'t str, path: &JsonPath, max_rows: usize) -> Result<Vec<&'t str>> {
    let mut records = Records::new(Some(path.clone()), false);
    if let Err(fault) = records.cut(text.as_bytes(), true, max_rows + 1) {
        return Err(Error::invalid(fault.message));
    }
    if records.found.len() > max_rows {
        return Err(Error::invalid(format!("`{path}` has more items than the limit of {max_rows}")));
    }
    // The parser's message would quote the text.
    let checked = |row: Range<usize>| value::checked(&text[row]).map_err(|_| Error::invalid("a row is not valid JSON"));
    records.found.into_iter().map(checked).collect()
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
    structure: Structure,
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
        let Layout { keys, aliases, structure, start } = text::decode_layout(&task.layout)?;
        let wanted: Option<HashMap<String, usize>> =
            task.columns.iter().map(|column| Some((keys.get(*column)?.clone(), *column))).collect();
        let Some(mut wanted) = wanted else {
            return Err(Error::internal(format!("a scan asks for a column that file {} lacks", file.name())));
        };
        wanted.extend(aliases.into_iter().filter(|(_, column)| task.columns.contains(column)));
        let leaves: usize = task.schema.fields().iter().map(|field| arrays::leaves(field.data_type())).sum();
        let max_rows = task.batch_size.min(BATCH_VALUES / leaves.max(1));
        let chunks = Chunks::of_split(&file, &options, start, &task.split).await?;
        let (records, rules) = (structure.records(), rules(&options));
        Ok(Self { chunks, structure, records, wanted, width: keys.len(), max_rows, rules, task })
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
            for (key, value) in self.structure.cells(&content[record.clone()])? {
                if let Some(column) = self.wanted.get(&*key) {
                    values[*column].push((row, value));
                }
            }
        }
        let rules = Rules { text: &self.rules, skips_new_keys: false, message: None };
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
    let array = arrays::column(values, records.found.len(), field, rules);
    let checked = array.and_then(|array| match text::refused_null(field, array.as_ref()) {
        Some(row) => Err(Invalid::null(&content[records.found[row].clone()])),
        None => Ok(array),
    });
    checked.map_err(|invalid| invalid.under(field.name()))
}
