//! Finds a number that a column writes in two ways, as the versions `3.1` and `3.10` are.
use std::collections::{HashMap, hash_map::Entry};

use ancho_core::{convert::quoted, error::Result, parameters::TypeFlag, source::ReadOptions};

use crate::{
    csv::rows::RowFormat,
    note::{Note, Subject},
    text::Chunk,
};

/// Of all columns together. Codes have fewer different values.
const MAX_VALUES: usize = 200_000;

/// The digits after the last point or comma. Thousands pass too: having three digits each, they never collide.
#[inline]
fn fraction(value: &str) -> Option<&[u8]> {
    let bytes = value.as_bytes();
    let point = bytes.iter().rposition(|byte| !byte.is_ascii_digit())?;
    (matches!(bytes[point], b'.' | b',') && point + 1 < bytes.len()).then(|| &bytes[point + 1..])
}

/// A number with a fraction of this many digits, without its last zeros, plus sign and marks between thousands.
fn shortest(value: &str, digits: usize) -> String {
    let (whole, rest) = value.split_at(value.len() - digits - 1);
    let whole = whole.chars().filter(|c| c.is_ascii_digit() || *c == '-');
    whole.chain(rest.trim_end_matches('0').chars()).collect()
}

/// What the first pass keeps of a column's fractions, so that few columns need a search.
#[derive(Clone, Copy, Default)]
pub(super) struct Scales {
    /// A bit for each number of digits.
    lengths: u64,
    /// One ends in a zero that the shortest form lacks.
    is_padded: bool,
}

impl Scales {
    #[inline]
    pub fn observe(&mut self, value: &str) {
        if let Some(digits) = fraction(value) {
            self.lengths |= 1_u64 << digits.len().min(63);
            self.is_padded |= matches!(digits, [_, .., b'0']);
        }
    }

    pub fn merge(&mut self, later: Self) {
        self.lengths |= later.lengths;
        self.is_padded |= later.is_padded;
    }

    /// Programs write a fixed number of digits, or the fewest.
    pub fn may_collide(self) -> bool {
        self.is_padded && self.lengths.count_ones() > 1
    }
}

/// Values as first written, by their [`shortest`] form. `None` for one that was written in that form, as most are.
type Seen = HashMap<String, Option<Box<str>>>;

/// The search for such numbers.
#[derive(Default)]
pub(in crate::csv) struct Collisions {
    /// The columns without a note yet.
    open: Vec<(usize, Seen)>,
    pub notes: Vec<Note>,
}

impl Collisions {
    pub fn new(columns: impl Iterator<Item = usize>) -> Self {
        Self { open: columns.map(|column| (column, HashMap::new())).collect(), notes: Vec::new() }
    }

    pub fn is_done(&self) -> bool {
        self.open.is_empty()
    }

    /// Goes on with the rows of a chunk.
    pub fn run(self, format: &RowFormat, chunk: &Chunk, options: &ReadOptions) -> Result<Self> {
        let Self { mut open, mut notes } = self;
        let visited = format.visit(chunk.text()?, options, |table, starts| {
            let room = MAX_VALUES / open.len().max(1);
            open.retain_mut(|(column, seen)| {
                let Some((row, value, other)) = collision(table.column(*column, false), seen) else {
                    return seen.len() <= room;
                };
                let (value, line, other) = (quoted(value), chunk.line_at(starts[row]), quoted(&other));
                let text = format!(
                    "has {value} in line {line} and {other} above it, which are one number; if they are codes, \
                     declare the column as TEXT{TypeFlag}"
                );
                notes.push(Note { subject: Subject::Typed(*column), text });
                false
            });
        });
        visited.map_err(|fault| chunk.error(fault))?;
        Ok(Self { open, notes })
    }
}

/// The first value that was seen with other zeros: its row, itself and that form.
fn collision<'t>(values: impl Iterator<Item = Option<&'t str>>, seen: &mut Seen) -> Option<(usize, &'t str, String)> {
    for (row, value) in values.enumerate() {
        let value = value.unwrap_or_default().trim_ascii();
        let Some(digits) = fraction(value) else { continue };
        match seen.entry(shortest(value, digits.len())) {
            Entry::Vacant(place) => {
                let written = (place.key().as_str() != value).then(|| Box::<str>::from(value));
                place.insert(written);
            }
            Entry::Occupied(known) => {
                let first = known.get().as_deref().unwrap_or(known.key().as_str());
                if fraction(first) != Some(digits) {
                    return Some((row, value, first.to_owned()));
                }
            }
        }
    }
    None
}
