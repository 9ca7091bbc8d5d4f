//! What all files together say about the type of one column.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{
    convert::{Guess, TextRules, common_type, without_null_types},
    error::{Error, Result},
    parameters::TypeFlag,
    text_types::TextType,
};
use arrow::datatypes::{DataType, Field, FieldRef};

use crate::{Values, jsonl::Shape};

/// What a reader knows of a column beyond its [`Values`].
#[derive(Debug, Default)]
pub(crate) enum Detail {
    #[default]
    None,
    Marked(TextType),
    /// Of a JSON file. It takes the place of the values, since only all files together tell the type.
    Shape(Box<Shape>),
}

/// A column of the source.
#[derive(Debug, Default)]
pub(super) struct Merged {
    pub(super) name: String,
    /// A file stores it; otherwise it comes from directories alone.
    pub(super) in_files: bool,
    /// How many files say that it has no NULL.
    pub(super) required_in: usize,
    /// Its type in the first file where `unsupported_type_action` applies to it.
    pub(super) unsupported: Option<DataType>,
    /// The common type of the files that have types, and the file that made it so.
    typed: Option<(DataType, String)>,
    /// The text values, and the file that last changed the type that they suggest.
    text: Option<(Guess, String)>,
    /// The numbers in the lists and structs of text files, by their path of struct fields in lower case.
    nested: HashMap<Vec<String>, Guess>,
    /// Raised only if the type is not declared.
    conflict: Option<Error>,
    /// The values of JSON files, until [`Self::settle`].
    shape: Option<Shape>,
    /// That of the files that have values, if they agree.
    text_type: Option<TextType>,
}

impl Merged {
    pub(super) fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// Takes the column of a file into account.
    pub(super) fn add(&mut self, file: &str, values: &Values, detail: Detail) {
        self.in_files = true;
        let text_type = match detail {
            Detail::Shape(shape) => return self.shape.get_or_insert_default().add_file(*shape),
            Detail::Marked(text_type) => Some(text_type),
            Detail::None => None,
        };
        if !matches!(values, Values::Typed { data_type: DataType::Null, .. }) {
            self.text_type = text_type.filter(|_| self.is_empty() || self.text_type == text_type);
        }
        match values {
            Values::Text(guess) => self.add_text(file, guess),
            Values::Typed { data_type, nullable, unsupported, .. } => {
                if self.unsupported.is_none() {
                    self.unsupported.clone_from(unsupported);
                }
                self.required_in += usize::from(!nullable);
                self.add_typed(file, data_type);
            }
            Values::Json => self.add_typed(file, &DataType::Utf8),
            Values::Nested { data_type, leaves } => {
                self.add_typed(file, data_type);
                for (path, values) in leaves {
                    if let Values::Text(guess) = values {
                        let path = path.iter().map(|key| key.to_lowercase()).collect();
                        self.nested.entry(path).or_default().merge(guess);
                    }
                }
            }
        }
    }

    /// Ends the inference for JSON files, and returns its notes. A key is no `JSON`, in which `"a"` has quotes.
    pub(super) fn settle(&mut self, stored: Option<&DataType>, is_key: bool, with_files: bool) -> Vec<String> {
        let Some(mut shape) = self.shape.take() else { return Vec::new() };
        shape.settle(&self.name, stored);
        // The names of directories are no JSON either.
        let may_be_json = !is_key && self.text.is_none();
        let notes = shape.notes(&self.name, may_be_json, with_files);
        let values = shape.into_column();
        let detail =
            if may_be_json && matches!(values, Values::Json) { Detail::Marked(TextType::Json) } else { Detail::None };
        self.add("of JSON", &values, detail);
        notes
    }

    /// Whether no value tells its type.
    pub(super) fn is_empty(&self) -> bool {
        self.typed.as_ref().is_none_or(|(data_type, _)| data_type.is_null())
            && self.text.as_ref().is_none_or(|(guess, _)| matches!(guess.data_type(), Ok(DataType::Null)))
    }

    /// Takes the value of a Hive directory into account.
    pub(super) fn add_directory(&mut self, file: &str, value: &str) {
        self.add_text(file, &directory_guess(value));
    }

    pub(super) fn keep_text(&mut self) {
        if let Some((guess, _)) = &mut self.text {
            guess.observe("a string", &TextRules::default());
        }
    }

    /// As [`Self::keep_text`], even if a stated format has refused a value.
    pub(super) fn force_text(&mut self) {
        if let Some((guess, _)) = &mut self.text {
            *guess = Guess::default();
        }
        self.keep_text();
    }

    fn add_text(&mut self, file: &str, more: &Guess) {
        let (guess, decided_by) = self.text.get_or_insert_default();
        let before = guess.data_type().ok();
        guess.merge(more);
        if guess.data_type().ok() != before {
            file.clone_into(decided_by);
        }
    }

    fn add_typed(&mut self, file: &str, data_type: &DataType) {
        let common = match &self.typed {
            None => data_type.clone(),
            Some((known, _)) if known == data_type => return,
            Some((known, first)) => match common_type(known, data_type) {
                Some(common) if common == *known => return,
                Some(common) => common,
                None => {
                    let conflict = self.mismatch((known, first.as_str()), (data_type, file));
                    self.conflict.get_or_insert(conflict);
                    return;
                }
            },
        };
        self.typed = Some((common, file.to_owned()));
    }

    fn mismatch(&self, (a, in_a): (&DataType, &str), (b, in_b): (&DataType, &str)) -> Error {
        Error::invalid(format!(
            "column `{}` is {a} in file {in_a} and {b} in file {in_b}, and no type holds both; declare the \
             column's type{TypeFlag}, or load the files separately",
            self.name
        ))
    }

    /// A nullable field of [`Self::data_type`]. A stored column that keeps its type also stays `JSON`, `UUID` or neither.
    pub(super) fn field(&self, stored: Option<&Field>) -> Result<Field> {
        let data_type = self.data_type(stored.map(Field::data_type))?;
        let text_type = match stored.filter(|stored| *stored.data_type() == data_type) {
            Some(stored) => TextType::of(stored),
            None => self.text_type.filter(|_| data_type.is_string() && self.text.is_none()),
        };
        Ok(match text_type {
            Some(text_type) => text_type.mark(Field::new(&self.name, DataType::Utf8View, true)),
            None => Field::new(&self.name, data_type, true),
        })
    }

    /// The type that holds all values: that of the stored column, if it does.
    pub(super) fn data_type(&self, stored: Option<&DataType>) -> Result<DataType> {
        if let Some(conflict) = &self.conflict {
            return Err(conflict.clone());
        }
        let typed = self.typed.as_ref().filter(|(data_type, _)| !data_type.is_null());
        if let Some(stored) = stored
            && typed.is_none_or(|(found, _)| holds(stored, found))
            && self.text.as_ref().is_none_or(|(guess, _)| holds_text(stored, guess))
            && self.widened(stored, &[]) == *stored
        {
            return Ok(stored.clone());
        }
        let found = match (typed, &self.text) {
            (None, None) => DataType::Null,
            (Some((typed, _)), None) => typed.clone(),
            (Some((typed, _)), Some((guess, _))) if guess.fits(typed) => typed.clone(),
            (None, Some((guess, file))) => self.guessed(guess, file)?,
            (Some((typed, first)), Some((guess, file))) => {
                let guessed = self.guessed(guess, file)?;
                common_type(typed, &guessed)
                    .ok_or_else(|| self.mismatch((typed, first.as_str()), (&guessed, file.as_str())))?
            }
        };
        Ok(without_null_types(&self.widened(&found, &[])))
    }

    /// The type with another in place of each nested `DOUBLE` that would round a number.
    fn widened(&self, data_type: &DataType, path: &[String]) -> DataType {
        let inner = |field: &FieldRef, path: &[String]| {
            Arc::new(field.as_ref().clone().with_data_type(self.widened(field.data_type(), path)))
        };
        match (data_type, self.nested.get(path)) {
            (DataType::List(item), _) => DataType::List(inner(item, path)),
            (DataType::Struct(fields), _) => {
                let fields = fields.iter().map(|field| {
                    let mut below = path.to_vec();
                    below.push(field.name().to_lowercase());
                    inner(field, &below)
                });
                DataType::Struct(fields.collect())
            }
            (DataType::Float64, Some(guess)) if !guess.fits(data_type) => guess.data_type().unwrap_or(DataType::Utf8),
            _ => data_type.clone(),
        }
    }

    fn guessed(&self, guess: &Guess, file: &str) -> Result<DataType> {
        match guess.data_type() {
            Ok(data_type) => Ok(data_type),
            // No option describes the names of directories, so they stay strings.
            Err(_) if !self.in_files => Ok(without_null_types(&DataType::Null)),
            Err(why) => Err(Error::invalid(format!("file {file}, column `{}`: {why}", self.name))),
        }
    }
}

/// What the value of a Hive directory says about its column.
pub(super) fn directory_guess(value: &str) -> Guess {
    let mut guess = Guess::default();
    // As numbers, `1.10` and `1.1` would be one value.
    let is_padded = value.contains('.') && value.ends_with('0') && value.parse::<f64>().is_ok();
    guess.observe(if is_padded { "a string" } else { value }, &TextRules::default());
    guess
}

/// Whether a stored column can go on taking these text values. Release 0.1.0 chose the two types below for them.
fn holds_text(stored: &DataType, guess: &Guess) -> bool {
    guess.fits(stored)
        || match stored {
            // All have an offset, and are stored in UTC.
            DataType::Timestamp(unit, None) => guess.fits(&DataType::Timestamp(*unit, Some("UTC".into()))),
            // At most 15 digits before the point, so only the fraction is rounded.
            DataType::Float64 => guess.fits(&DataType::Decimal256(76, 61)),
            _ => false,
        }
}

/// Whether a stored column can go on taking values of the type that was found. A value that it cannot take after all
/// fails the load.
fn holds(stored: &DataType, found: &DataType) -> bool {
    use DataType::{Binary, BinaryView, Dictionary, FixedSizeBinary, LargeBinary, List, Struct, Timestamp};
    use arrow::datatypes::TimeUnit::{Microsecond, Nanosecond};
    let inner = |stored: &Field, found: &Field| {
        (stored.is_nullable() || !found.is_nullable()) && holds(stored.data_type(), found.data_type())
    };
    let equivalent = match (stored, found) {
        (Dictionary(_, values), _) => holds(values, found),
        (_, Dictionary(_, values)) => holds(stored, values),
        (List(stored), List(found)) => inner(stored, found),
        (Struct(stored), Struct(found)) => {
            stored.len() == found.len()
                && stored.iter().zip(found.iter()).all(|(s, f)| s.name() == f.name() && inner(s, f))
        }
        // Release 0.1.0 stored INT96 as nanoseconds and UUIDs as bytes.
        (Timestamp(Nanosecond, stored), Timestamp(Microsecond, found)) => stored.is_some() == found.is_some(),
        (Binary | LargeBinary | BinaryView, _) => {
            found.is_string() || matches!(found, Binary | LargeBinary | BinaryView | FixedSizeBinary(_))
        }
        (FixedSizeBinary(16), _) => found.is_string(),
        _ => stored.is_string() && found.is_string(),
    };
    equivalent || stored == found || common_type(stored, found).as_ref() == Some(stored)
}
