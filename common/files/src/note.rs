//! What a reader decided without being told, for the user to check.
use std::collections::{BTreeMap, HashSet};

use arrow::datatypes::Schema;

/// Of all files together.
const MAX_NOTES: usize = 200;

#[derive(Debug)]
pub(crate) struct Note {
    pub subject: Subject,
    pub text: String,
}

/// Columns are given by their index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subject {
    File,
    /// As `File`, on an option that gives other columns. An error about the columns has it too.
    Remedy,
    /// It holds unless the column is read as a string.
    Typed(usize),
    /// As `Typed`, with whether the day is before the month.
    Dates(usize, bool),
    /// As `Typed`, for numbers with a decimal comma.
    DecimalCommas(usize),
    /// All its points could separate thousands. That is said only if another file has decimal commas.
    Points(usize),
    /// As `Typed`, for a word such as `NA` that is read as NULL.
    NullMarker(usize),
    /// It holds if the column is inferred as a string.
    Text(usize),
}

impl Note {
    pub(crate) fn of_file(text: impl Into<String>) -> Self {
        Self { subject: Subject::File, text: text.into() }
    }
}

/// The notes of several files, on the merged columns.
#[derive(Default)]
pub(crate) struct Notes {
    /// With the first file that has each, and how many more do.
    notes: Vec<(Note, String, usize)>,
    omitted: usize,
    /// The first file with each [`Subject::Dates`].
    dates: BTreeMap<(usize, bool), String>,
    /// The same for [`Subject::DecimalCommas`].
    decimal_commas: BTreeMap<usize, String>,
    /// The same for [`Subject::Points`], with its text.
    points: BTreeMap<usize, (String, String)>,
    /// The same for [`Subject::NullMarker`].
    null_markers: BTreeMap<usize, String>,
}

impl Notes {
    pub(crate) fn add(&mut self, file: &str, notes: Vec<Note>, mapping: &[Option<usize>]) {
        let merged = |column: usize| mapping.iter().position(|index| *index == Some(column));
        for Note { subject, text } in notes {
            let subject = match subject {
                Subject::File | Subject::Remedy => Some(Subject::File),
                Subject::Typed(column) => merged(column).map(Subject::Typed),
                Subject::Dates(column, day_first) => merged(column).map(|column| {
                    self.dates.entry((column, day_first)).or_insert_with(|| file.to_owned());
                    Subject::Typed(column)
                }),
                Subject::DecimalCommas(column) => merged(column).map(|column| {
                    self.decimal_commas.entry(column).or_insert_with(|| file.to_owned());
                    Subject::Typed(column)
                }),
                Subject::Points(column) => {
                    if let Some(column) = merged(column) {
                        self.points.entry(column).or_insert_with(|| (file.to_owned(), text));
                    }
                    continue;
                }
                Subject::NullMarker(column) => merged(column).map(|column| {
                    self.null_markers.entry(column).or_insert_with(|| file.to_owned());
                    Subject::Typed(column)
                }),
                Subject::Text(column) => merged(column).map(Subject::Text),
            };
            let Some(subject) = subject else { continue };
            let is_same =
                |known: &Note| known.subject == subject && (known.text == text || matches!(subject, Subject::Text(_)));
            match self.notes.iter().position(|(known, ..)| is_same(known)) {
                Some(known) => self.notes[known].2 += 1,
                None if self.notes.len() < MAX_NOTES => self.notes.push((Note { subject, text }, file.to_owned(), 0)),
                None => self.omitted += 1,
            }
        }
    }

    /// The columns whose spelling the files disagree on, and why. One mistyped date would turn round all of its file.
    pub(crate) fn mixed_spellings(&mut self) -> Vec<(usize, String)> {
        let mut mixed = Vec::new();
        for ((column, _), day) in self.dates.iter().filter(|((_, day_first), _)| *day_first) {
            if let Some(month) = self.dates.get(&(*column, false)) {
                let why = format!("has the day first in file {day} and the month first in file {month}");
                let text = format!("stays text, since it {why}; for dates, load the files separately");
                self.notes.push((Note { subject: Subject::Text(*column), text }, month.clone(), 0));
                mixed.push((*column, why));
            }
        }
        for (column, commas) in &self.decimal_commas {
            if let Some((file, readings)) = self.points.get(column) {
                let why = format!("has decimal commas in file {commas}, but in file {file}, {readings}");
                let text = format!("stays text, since it {why}; or load the files separately");
                self.notes.retain(|(note, ..)| note.subject != Subject::Text(*column));
                self.notes.push((Note { subject: Subject::Text(*column), text }, file.clone(), 0));
                mixed.push((*column, why));
            }
        }
        mixed
    }

    /// The columns of a key that have a NULL marker, which only a string can keep.
    pub(crate) fn marked_keys(&mut self, key: impl Iterator<Item = usize>) -> Vec<usize> {
        let mut marked = Vec::new();
        for (column, file) in key.filter_map(|column| self.null_markers.remove_entry(&column)) {
            let text = "stays text, since it has a word for a missing value and a key cannot be NULL".to_owned();
            self.notes.push((Note { subject: Subject::Text(column), text }, file, 0));
            marked.push(column);
        }
        marked
    }

    /// `order` has the merged column of each field, and `given` the names whose types were not inferred.
    pub(crate) fn sentences(
        self,
        schema: &Schema,
        order: &[usize],
        given: &HashSet<String>,
        files: usize,
    ) -> Vec<String> {
        let field = |column: usize| order.iter().position(|index| *index == column).map(|at| schema.field(at));
        let sentences = self.notes.into_iter().filter_map(|(Note { subject, text }, file, more)| {
            let column = match subject {
                Subject::File | Subject::Remedy => None,
                Subject::Typed(column)
                | Subject::Dates(column, _)
                | Subject::DecimalCommas(column)
                | Subject::Points(column)
                | Subject::NullMarker(column) => Some(field(column).filter(|field| !field.data_type().is_string())?),
                Subject::Text(column) => {
                    Some(field(column).filter(|field| field.data_type().is_string() && !given.contains(field.name()))?)
                }
            };
            let column = column.map(|field| format!("column `{}` ", field.name())).unwrap_or_default();
            Some(match more {
                _ if files == 1 => format!("{column}{text}"),
                0 => format!("file {file}: {column}{text}"),
                _ => format!("file {file} and {more} more: {column}{text}"),
            })
        });
        sentences.chain((self.omitted > 0).then(|| format!("{} more notes are left out", self.omitted))).collect()
    }
}
