//! Infers the types of JSON values.
use std::collections::{HashMap, HashSet};

use ancho_core::{
    convert::{Guess, TextRules},
    parameters::TypeFlag,
};
use arrow::datatypes::{DataType, Field};

use super::value::{self, Invalid, Kind};
use crate::{format::Values, text::MAX_COLUMNS};

/// Most levels of objects and arrays in a column. Plans and batches with deeper types cannot be sent between nodes.
const MAX_DEPTH: usize = 20;

/// What is known of the values under one key.
#[derive(Debug, Default)]
pub(super) enum Shape {
    #[default]
    Null,
    Boolean,
    Number(Guess),
    /// Strings that may all be dates or timestamps.
    Temporal(Guess),
    /// Other strings, or values of several kinds.
    Text,
    List(Box<Shape>),
    Struct(Box<Keys>),
}

/// The keys of objects, in the order in which they first occur.
#[derive(Debug, Default)]
pub(super) struct Keys {
    pub entries: Vec<(String, Shape)>,
    index: HashMap<String, usize>,
    /// The keys in lower case.
    folded: HashSet<String>,
    /// Those of `folded` that one object has in several spellings.
    distinct: HashSet<String>,
}

/// Observes the records of one chunk.
pub(super) struct Observer<'r> {
    rules: &'r TextRules,
    /// Otherwise only the top-level keys are collected.
    types: bool,
    /// Distinct keys so far, on all levels.
    keys: usize,
    /// The columns whose types are declared or stored.
    named: Option<&'r HashSet<String>>,
    /// What has ended the inference of the current column.
    excess: Option<Excess>,
}

#[derive(Clone, Copy)]
enum Excess {
    Keys,
    Depth,
}

pub(super) fn too_many_keys() -> String {
    format!("the objects have more distinct keys than the limit of {MAX_COLUMNS} columns")
}

impl<'r> Observer<'r> {
    pub fn new(rules: &'r TextRules, types: bool, named: Option<&'r HashSet<String>>) -> Self {
        Self { rules, types, keys: 0, named, excess: None }
    }

    pub fn object<'a>(&mut self, keys: &mut Keys, object: &'a str, depth: usize) -> Result<(), Invalid<'a>> {
        let members =
            value::members(object).inspect_err(|invalid| self.excess = invalid.is_too_wide.then_some(Excess::Keys))?;
        for (position, (key, value)) in members.iter().enumerate() {
            let value: &'a str = value;
            let known = keys.entries.len();
            let index = keys.find_or_add(key, position);
            self.keys += keys.entries.len() - known;
            // The current column alone is then over the limit.
            if self.keys > 2 * MAX_COLUMNS {
                self.excess = Some(Excess::Keys);
                return Err(Invalid::new(value, too_many_keys()));
            }
            if self.types
                && let Err(invalid) = self.value(&mut keys.entries[index].1, value, depth)
            {
                if depth > 0 || !self.falls_back_to_text(key) {
                    return Err(invalid.under(key));
                }
                keys.entries[index].1 = Shape::Text;
            }
            if depth == 0 && self.keys > MAX_COLUMNS {
                self.keys = keys.shrink();
                if self.keys > MAX_COLUMNS {
                    return Err(Invalid::new(value, too_many_keys()));
                }
            }
        }
        if keys.folded.len() < keys.entries.len() {
            let mut seen = HashSet::new();
            keys.distinct.extend(members.iter().map(|(key, _)| fold(key)).filter(|key| !seen.insert(key.clone())));
        }
        Ok(())
    }

    fn falls_back_to_text(&mut self, column: &str) -> bool {
        match self.excess.take() {
            Some(Excess::Keys) => true,
            Some(Excess::Depth) => self.named.is_some_and(|names| names.iter().any(|name| fold(name) == fold(column))),
            None => false,
        }
    }

    fn value<'a>(&mut self, shape: &mut Shape, value: &'a str, depth: usize) -> Result<(), Invalid<'a>> {
        let kind = value::kind(value);
        if matches!(shape, Shape::Null) {
            *shape = match kind {
                Kind::Null => Shape::Null,
                Kind::Boolean => Shape::Boolean,
                Kind::Number => Shape::Number(Guess::default()),
                Kind::String => Shape::Temporal(Guess::default()),
                Kind::Array => Shape::List(Box::default()),
                Kind::Object => Shape::Struct(Box::default()),
            };
        }
        match (&mut *shape, kind) {
            (_, Kind::Null) | (Shape::Text, _) | (Shape::Boolean, Kind::Boolean) => {}
            // In other text, `12E3` is a code.
            (Shape::Number(guess), Kind::Number) if value.contains('E') => {
                guess.observe(&value.to_ascii_lowercase(), self.rules);
            }
            // In other text, a column of only `NaN` and `Infinity` has words.
            (Shape::Number(guess), Kind::Number) if value.ends_with(['N', 'y']) => {
                guess.observe("0", self.rules);
                guess.observe(value, self.rules);
            }
            (Shape::Number(guess), Kind::Number) => guess.observe(value, self.rules),
            (Shape::Temporal(guess), Kind::String) if self.may_be_temporal(value, depth) => {
                guess.observe(&value::text(value)?, self.rules);
            }
            (Shape::List(_), Kind::Array) | (Shape::Struct(_), Kind::Object) if depth >= MAX_DEPTH => {
                self.excess = Some(Excess::Depth);
                return Err(Invalid::new(
                    value,
                    format!("the value is nested deeper than {MAX_DEPTH} levels; declare the column as TEXT{TypeFlag}"),
                ));
            }
            (Shape::List(item), Kind::Array) => {
                for value in value::items(value)? {
                    self.value(item, value, depth + 1)?;
                }
            }
            (Shape::Struct(keys), Kind::Object) => self.object(keys, value, depth + 1)?,
            _ => *shape = Shape::Text,
        }
        Ok(())
    }

    /// Whether a string, with its quotes, begins like a date with the year first or may have a format that the user gave.
    fn may_be_temporal(&self, string: &str, depth: usize) -> bool {
        let has_format = self.rules.date_format.is_some() || self.rules.timestamp_format.is_some();
        matches!(string.as_bytes(), [b'"', b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, _, _, ..])
            // Deeper down, this would change the types of stored structs.
            || (depth == 0 && matches!(string.as_bytes(), [b'"', b'0'..=b'9', _, _, _, b'/', _, _, b'/', _, _, _, ..]))
            || (has_format && string.len() > 2)
    }
}

impl Keys {
    /// Most objects have their keys in one order, so `position` is tried first.
    fn find_or_add(&mut self, key: &str, position: usize) -> usize {
        if self.entries.get(position).is_some_and(|(known, _)| known == key) {
            return position;
        }
        if let Some(index) = self.index.get(key) {
            return *index;
        }
        self.folded.insert(fold(key));
        self.index.insert(key.to_owned(), self.entries.len());
        self.entries.push((key.to_owned(), Shape::Null));
        self.entries.len() - 1
    }

    /// Joins keys that differ only in case, unless one object or `names` has several of their spellings. Also returns
    /// the spellings that were dropped on the top level, each with the index of its key.
    pub fn join_spellings(mut self, names: Option<&HashSet<String>>) -> (Self, Vec<(String, usize)>) {
        let mut seen = HashSet::new();
        self.distinct
            .extend(names.into_iter().flatten().map(|name| fold(name)).filter(|key| !seen.insert(key.clone())));
        let (mut joined, mut aliases) = (Self::default(), Vec::new());
        let mut first: HashMap<String, usize> = HashMap::new();
        for (key, shape) in self.entries {
            let (folded, next) = (fold(&key), joined.entries.len());
            let mut index = if self.distinct.contains(&folded) { next } else { *first.entry(folded).or_insert(next) };
            if index == next {
                index = joined.find_or_add(&key, next);
            } else {
                aliases.push((key, index));
            }
            joined.entries[index].1.merge(shape);
        }
        for (_, shape) in &mut joined.entries {
            shape.join_spellings();
        }
        (joined, aliases)
    }

    pub fn merge(&mut self, other: Self) {
        self.distinct.extend(other.distinct);
        for (position, (key, shape)) in other.entries.into_iter().enumerate() {
            let index = self.find_or_add(&key, position);
            self.entries[index].1.merge(shape);
        }
    }

    /// Makes strings of the columns with the most keys, which are then data, until the rest are within the limit.
    /// Returns their [`count`](Self::count).
    pub fn shrink(&mut self) -> usize {
        while self.entries.len() <= MAX_COLUMNS
            && self.count() > MAX_COLUMNS
            && let Some((_, widest)) = self.entries.iter_mut().max_by_key(|(_, shape)| shape.count_keys())
        {
            *widest = Shape::Text;
        }
        self.count()
    }

    /// On all levels.
    fn count(&self) -> usize {
        self.entries.iter().map(|(_, shape)| 1 + shape.count_keys()).sum()
    }
}

fn fold(key: &str) -> String {
    key.chars().flat_map(char::to_lowercase).collect()
}

impl Shape {
    /// The reader matches the fields of structs ignoring case, so it needs no aliases.
    fn join_spellings(&mut self) {
        match self {
            Self::List(item) => item.join_spellings(),
            Self::Struct(keys) => **keys = std::mem::take(&mut **keys).join_spellings(None).0,
            _ => {}
        }
    }

    fn merge(&mut self, other: Self) {
        match (&mut *self, other) {
            (_, Self::Null) | (Self::Boolean, Self::Boolean) => {}
            (Self::Null, other) => *self = other,
            (Self::Number(guess), Self::Number(other)) | (Self::Temporal(guess), Self::Temporal(other)) => {
                guess.merge(&other);
            }
            (Self::List(item), Self::List(other)) => item.merge(*other),
            (Self::Struct(keys), Self::Struct(other)) => keys.merge(*other),
            _ => *self = Self::Text,
        }
    }

    fn count_keys(&self) -> usize {
        match self {
            Self::List(item) => item.count_keys(),
            Self::Struct(keys) => keys.count(),
            _ => 0,
        }
    }

    /// Dates are told in full too, so that a stored column of strings can keep its type.
    pub fn into_column(self) -> Values {
        match self {
            Self::Temporal(guess) if guess.data_type().is_ok_and(|found| found.is_temporal()) => Values::Text(guess),
            other => other.into_values(),
        }
    }

    /// Numbers are told in full, since their type does not say whether a `DOUBLE` keeps them.
    fn into_values(self) -> Values {
        let data_type = self.data_type();
        match self {
            Self::Number(guess) if data_type.is_numeric() => Values::Text(guess),
            shape if data_type.is_nested() => {
                let mut leaves = Vec::new();
                shape.collect_leaves(&[], &mut leaves);
                Values::Nested { data_type, leaves }
            }
            _ => Values::Typed { data_type, nullable: true, unsupported: None },
        }
    }

    fn collect_leaves(self, path: &[String], leaves: &mut Vec<(Vec<String>, Values)>) {
        match self {
            Self::List(item) => item.collect_leaves(path, leaves),
            Self::Struct(keys) => {
                for (key, shape) in keys.entries {
                    let mut below = path.to_vec();
                    below.push(key);
                    shape.collect_leaves(&below, leaves);
                }
            }
            plain => leaves.push((path.to_vec(), plain.into_values())),
        }
    }

    /// What no other type holds is a string.
    fn data_type(&self) -> DataType {
        match self {
            Self::Null => DataType::Null,
            Self::Boolean => DataType::Boolean,
            Self::Number(guess) => guess.data_type().ok().filter(DataType::is_numeric).unwrap_or(DataType::Utf8),
            Self::Temporal(guess) => guess.data_type().ok().filter(DataType::is_temporal).unwrap_or(DataType::Utf8),
            Self::List(item) => DataType::new_list(item.data_type(), true),
            Self::Struct(keys) if !keys.entries.is_empty() => {
                let fields = keys.entries.iter().map(|(key, shape)| Field::new(key, shape.data_type(), true));
                DataType::Struct(fields.collect())
            }
            Self::Struct(_) | Self::Text => DataType::Utf8,
        }
    }
}
