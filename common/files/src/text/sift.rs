//! Finds all records of a text that fail a check, and copies the text without them.
use std::{io::Write, ops::Range, sync::Arc};

use ancho_core::{
    convert::can_change,
    error::{Error, Result},
    object_stores::SourceFile,
    source::ReadOptions,
    storable::value_type,
    text_types::normalized,
};
use arrow::{
    array::{ArrayRef, RecordBatch},
    compute::cast,
    datatypes::{DataType, FieldRef, Schema},
};

use super::{Chunks, Cut, Cutter, Fault, line_end};

const WINDOW_BYTES: usize = 1 << 20;
/// Checked at once while they are good.
const MAX_ROWS: usize = 512;

/// A row that would fail a load.
#[derive(Debug)]
pub struct BadRow {
    pub line: u64,
    pub column: Option<String>,
    pub reason: String,
    pub text: String,
}

/// Is told of each bad row.
pub type OnBadRow<'a> = dyn FnMut(BadRow) -> Result<()> + Send + 'a;

/// The result for one file.
#[derive(Debug, Default)]
pub struct Sifted {
    pub good_rows: u64,
    pub bad_rows: u64,
    /// Offsets in the decoded text, ascending.
    removed: Vec<Range<u64>>,
}

/// The records of a format.
pub trait Siftable: Cutter + Clone {
    /// Whether the next line can be taken for the next record when the end of one is not found.
    const RESUMES: bool;

    /// Where the first record of the last cut starts, and the separator before it.
    fn first(&self, bytes: &[u8]) -> (usize, Option<usize>);

    /// Whether the text stays well-formed without the record that follows these bytes.
    fn can_remove(_before: &[u8]) -> bool {
        true
    }
}

/// `check` gets the cutter after a cut, with the text and the number of its rows.
pub async fn sift<C: Siftable>(
    mut chunks: Chunks,
    mut cutter: C,
    mut check: impl FnMut(&C, &str, usize) -> Result<(), Fault>,
    on_bad_row: &mut OnBadRow<'_>,
) -> Result<Sifted> {
    let (mut sifted, mut rows, mut window) = (Sifted::default(), 1, WINDOW_BYTES);
    // Whether the next record follows one that stays, such as a header, in its array.
    let mut follows_kept = true;
    loop {
        let (bytes, last) = chunks.window(window).await?;
        let mut tried = cutter.clone();
        let (cut, checked) = match tried.cut(bytes, last, rows) {
            // An error of the encoding concerns the whole file, and is reported below.
            Ok(cut) => {
                let text = str::from_utf8(&bytes[..cut.len]).ok().filter(|_| cut.rows > 0);
                let checked = text.map_or(Ok(()), |text| check(&tried, text, cut.rows));
                (cut, checked)
            }
            Err(fault) if C::RESUMES => {
                (Cut { len: line_end(bytes, fault.at, last).map_or(0, |(_, next)| next), rows: 1 }, Err(fault))
            }
            Err(fault) => return Err(chunks.error(fault)),
        };
        if cut.len == 0 || (cut.rows == 0 && !last) {
            if last {
                return Ok(sifted);
            }
            window = chunks.widen(window, C::ADVICE)?;
            continue;
        }
        // A cut with fewer rows than were asked for has what follows them too, such as a separator.
        let exact = if checked.is_err() { 1 } else { cut.rows };
        if (1..rows).contains(&exact) {
            rows = exact;
            continue;
        }
        let (offset, chunk) = (chunks.offset(), chunks.take(cut.len));
        let (text, at) = (chunk.text()?, |at: usize| offset + at as u64);
        let (start, separator) = tried.first(text.as_bytes());
        follows_kept &= separator.is_some();
        if let Err(fault) = checked {
            if !C::can_remove(&text.as_bytes()[..start]) {
                return Err(chunk.error(fault));
            }
            let Fault { column, message, .. } = fault;
            on_bad_row(BadRow {
                line: chunk.line_at(start),
                column,
                reason: message,
                text: text[start..].trim_end_matches(['\r', '\n']).to_owned(),
            })?;
            sifted.removed.push(at(separator.unwrap_or(start))..at(cut.len));
            sifted.bad_rows += 1;
        } else {
            // The first row that stays has none before it.
            let needless = separator.filter(|_| !follows_kept);
            follows_kept = true;
            sifted.removed.extend(needless.map(|separator| at(separator)..at(separator + 1)));
            sifted.good_rows += cut.rows as u64;
            rows = MAX_ROWS.min(rows * 2);
        }
        cutter = tried;
    }
}

/// Whether the field is one of `exact`, and of a type that can change a value.
pub fn must_keep(exact: &[FieldRef], field: &FieldRef) -> bool {
    let to = value_type(field.data_type());
    (can_change(to) || to.is_nested()) && exact.iter().any(|other| other.name() == field.name())
}

/// Fails if a table would refuse a string for its column. Readers leave bounds and `JSONB` to the table.
pub fn check_text_types(fields: &[FieldRef], arrays: &[ArrayRef]) -> Result<(), Fault> {
    let check = |field: &FieldRef, values: &ArrayRef| -> Result<()> {
        let schema = Arc::new(Schema::new(vec![field.as_ref().clone().with_data_type(DataType::Utf8View)]));
        let rows = RecordBatch::try_new(Arc::clone(&schema), vec![cast(values.as_ref(), &DataType::Utf8View)?])?;
        normalized(&schema, &rows)?;
        Ok(())
    };
    for (field, values) in fields.iter().zip(arrays) {
        if field.data_type().is_string() && !field.metadata().is_empty() {
            check(field, values)
                .map_err(|error| Fault { column: Some(field.name().clone()), ..Fault::new(0, error.message) })?;
        }
    }
    Ok(())
}

impl Sifted {
    /// Writes the file in plain UTF-8, without its footer and its bad rows.
    pub async fn copy_good_rows(
        &self,
        file: &SourceFile,
        options: &ReadOptions,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        let failed = |error: std::io::Error| Error::invalid(format!("file {} cannot be copied: {error}", file.name()));
        let (mut chunks, mut removed) = (Chunks::open(file, options).await?, self.removed.as_slice());
        loop {
            let offset = chunks.offset();
            removed = &removed[removed.partition_point(|range| range.end <= offset)..];
            let (end, is_kept) = match removed.first() {
                Some(range) if range.start <= offset => (range.end, false),
                next => (next.map_or(u64::MAX, |range| range.start), true),
            };
            let bytes = chunks.window((end - offset).min(WINDOW_BYTES as u64) as usize).await?.0;
            let len = bytes.len();
            if len == 0 {
                return out.flush().map_err(failed);
            }
            if is_kept {
                out.write_all(bytes).map_err(failed)?;
            }
            chunks.take(len);
        }
    }
}
