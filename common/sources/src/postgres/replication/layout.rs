//! What a position keeps of a table's columns, to tell whether they were only added to or widened since.
use std::fmt;

use arrow::datatypes::Schema;

use super::{
    definition::{Attribute, Definition},
    position::hash,
};

const INT8: u32 = 20;
const INT2: u32 = 21;
const INT4: u32 = 23;
const TEXT: u32 = 25;
pub(super) const FLOAT4: u32 = 700;
const FLOAT8: u32 = 701;
const VARCHAR: u32 = 1043;
const NUMERIC: u32 = 1700;
const UNLIMITED: u32 = u32::MAX;

/// A type, as one of a family whose members differ only in size.
#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    family: (u32, i32),
    /// A cast to less of it fails.
    range: i32,
    /// A cast to less of it rounds or cuts.
    detail: Option<u32>,
}

impl Extent {
    pub(super) fn of(type_oid: u32, modifier: i32) -> Self {
        let (family, range, detail) = match (type_oid, modifier.saturating_sub(4)) {
            (INT2, _) => (INT8, 2, None),
            (INT4, _) => (INT8, 4, None),
            (INT8, _) => (INT8, 8, None),
            (FLOAT4, _) => (FLOAT8, 0, Some(4)),
            (FLOAT8, _) => (FLOAT8, 0, Some(8)),
            (TEXT | VARCHAR, length) => (TEXT, 0, Some(u32::try_from(length).unwrap_or(UNLIMITED))),
            // The scale has 11 bits with a sign.
            (NUMERIC, packed @ 0..) if packed & 0x400 == 0 => {
                (NUMERIC, (packed >> 16) - (packed & 0x3ff), Some(packed.cast_unsigned() & 0x3ff))
            }
            _ => return Self { family: (type_oid, modifier), range: 0, detail: None },
        };
        Self { family: (family, 0), range, detail }
    }

    pub(super) fn fits(self, wider: Self) -> bool {
        self.family == wider.family && self.range <= wider.range && self.detail <= wider.detail
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Layout {
    /// The last column's number at the time of the copy. Changes in the log may lack later columns.
    pub copied: i16,
    /// The same, when a followed column was last added.
    pub last: i16,
    /// A hash of the followed columns, with the families of their types.
    families: u32,
    /// A hash of the expressions of virtual columns, which change without a rewrite.
    expressions: u32,
    details: Vec<u32>,
    members: Vec<Members>,
}

/// The members of a column's type. `ALTER TYPE` changes the text of stored values, unless it only adds a label.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Members {
    column: i16,
    count: usize,
    hash: u32,
}

impl Members {
    fn of(column: &Attribute) -> Option<Self> {
        (!column.members.is_empty()).then(|| Self::first(column.members.len(), column))
    }

    fn first(count: usize, column: &Attribute) -> Self {
        Self { column: column.number, count, hash: hash(column.members.iter().take(count).cloned()) }
    }

    fn differ_from(&self, column: &Attribute) -> bool {
        self.column == column.number && *self != Self::first(self.count, column)
    }

    fn parse(text: &str) -> Option<Self> {
        let [column, count, hash] = <[u32; 3]>::try_from(numbers(text)?).ok()?;
        Some(Self { column: i16::try_from(column).ok()?, count: usize::try_from(count).ok()?, hash })
    }
}

impl Layout {
    pub(super) fn of(definition: &Definition, followed: &Schema) -> Self {
        Self::up_to(definition, followed, definition.last_column)
    }

    fn up_to(definition: &Definition, followed: &Schema, last: i16) -> Self {
        let old = || definition.columns.iter().filter(move |column| column.number <= last);
        let columns = || old().filter(|column| followed.index_of(&column.name).is_ok());
        let extent = |column: &Attribute| Extent::of(column.type_oid, column.type_modifier);
        let family = |column: &Attribute| {
            let (oid, modifier) = extent(column).family;
            format!("{} {oid} {modifier} {}", column.number, column.name)
        };
        Self {
            copied: last,
            last,
            families: hash(columns().map(family)),
            expressions: hash(old().filter_map(|column| column.expression.map(|oid| oid.to_string()))),
            details: columns().filter_map(|column| extent(column).detail).collect(),
            members: columns().filter_map(Members::of).collect(),
        }
    }

    /// For the same columns, of which fewer may be followed than were copied.
    pub(super) fn advance(&self, definition: &Definition, followed: &Schema) -> Result<Self, String> {
        for column in definition.columns.iter().filter(|column| followed.index_of(&column.name).is_ok()) {
            if self.members.iter().any(|members| members.differ_from(column)) {
                return Err(format!("the type of column `{}` was altered", column.name));
            }
        }
        let now = Self { copied: self.copied, ..Self::up_to(definition, followed, self.last) };
        if now.expressions == self.expressions { Ok(now) } else { Err("a generated column was altered".to_owned()) }
    }

    /// The present layout, if no column has lost detail, and the old rows have one value in each new one.
    pub(super) fn evolve(&self, definition: &Definition, followed: &Schema, is_rewritten: bool) -> Option<Self> {
        let old = self.advance(definition, followed).ok()?;
        if old.families != self.families || old.details.iter().zip(&self.details).any(|(now, before)| now < before) {
            return None;
        }
        let added: Vec<&Attribute> = definition.columns.iter().filter(|column| column.number > self.last).collect();
        if added.iter().all(|column| followed.index_of(&column.name).is_err()) {
            // A rewrite makes the catalog forget the values for changes that lack a column.
            return Some(if is_rewritten { Self { copied: self.last, ..old } } else { old });
        }
        let is_filled = |column: &&Attribute| definition.heaps.iter().any(|heap| heap.filled.contains(&column.name));
        // Each partition may have a value of its own.
        let has_values = |column: &&Attribute| column.generated || (is_filled(column) && definition.kind != 'r');
        // The log names columns, and one that came and went may have had the name of a new one.
        let none_dropped = usize::try_from(definition.last_column - self.last) == Ok(added.len());
        (none_dropped && !is_rewritten && !added.iter().any(has_values))
            .then(|| Self { copied: self.copied, ..Self::of(definition, followed) })
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(',');
        let numbers = numbers(parts.next()?)?;
        let members = parts.map(Members::parse).collect::<Option<Vec<_>>>()?;
        let (&[copied, last, families, expressions], details) = numbers.split_first_chunk::<4>()?;
        let (copied, last) = (i16::try_from(copied).ok()?, i16::try_from(last).ok()?);
        Some(Self { copied, last, families, expressions, details: details.to_vec(), members })
    }
}

fn numbers(text: &str) -> Option<Vec<u32>> {
    let number = |field: &str| if field.is_empty() { Some(UNLIMITED) } else { u32::from_str_radix(field, 16).ok() };
    text.split('.').map(number).collect()
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}.{:x}.{:x}.{:x}", self.copied, self.last, self.families, self.expressions)?;
        self.details
            .iter()
            .try_for_each(|detail| if *detail == UNLIMITED { f.write_str(".") } else { write!(f, ".{detail:x}") })?;
        self.members.iter().try_for_each(|Members { column, count, hash }| write!(f, ",{column:x}.{count:x}.{hash:x}"))
    }
}
