//! Chooses the paths that get a column, and their types, by a file's first documents.

use std::borrow::Cow;
use std::collections::HashSet;

use super::numbers::Number;
use super::shred::{Kind, MAX_COLUMN_VALUE_BYTES};
use super::text::scalar_text;
use super::tree::Tree;

/// A path needs a value in one of so many rows. A list serves rarer ones as well.
const ROWS_PER_VALUE: usize = 50;
/// A type must fit this share of a path's values.
const FITTING_PERCENT: usize = 97;
/// Columns of strings that do not repeat are added while all columns take less than the documents' text divided by this.
const TEXT_PER_COLUMNS: usize = 10;
/// What a compressed string takes beside its characters.
const STRING_BYTES: usize = 2;

/// What the sample has at a path.
#[derive(Default, Clone)]
pub(super) struct Sampled<'a> {
    /// Those that a column may hold.
    values: Vec<Cow<'a, str>>,
    /// Objects, arrays and long strings too.
    pub(super) count: usize,
}

/// By the number of each path.
pub(super) fn sample<'a>(tree: &mut Tree, documents: &[&'a str]) -> Vec<Sampled<'a>> {
    let mut paths = Vec::new();
    for &json in documents {
        if !tree.walk(json, 0) {
            continue;
        }
        paths.resize(tree.nodes.len(), Sampled::default());
        for (node, range) in &tree.found {
            let value = json.get(range.clone()).unwrap_or_default();
            let Some(text) = scalar_text(value) else { continue };
            let path: &mut Sampled<'a> = &mut paths[*node];
            path.count += 1;
            if !value.starts_with(['{', '[']) && text.len() <= MAX_COLUMN_VALUE_BYTES {
                path.values.push(text);
            }
        }
    }
    paths
}

struct Candidate {
    path: usize,
    kind: Kind,
    count: usize,
    /// About what its sampled values take when they are encoded.
    bytes: usize,
    is_unique_text: bool,
}

/// At most `most` paths: numbers and repeating strings by their frequency, and then the shortest other strings.
pub(super) fn columns(paths: &[Sampled<'_>], documents: &[&str], most: usize) -> Vec<(usize, Kind)> {
    let is_frequent = |sampled: &Sampled<'_>| {
        sampled.values.len() * ROWS_PER_VALUE >= documents.len().max(1) && sampled.values.len() * 2 > sampled.count
    };
    let frequent = paths.iter().enumerate().filter(|(_, sampled)| is_frequent(sampled));
    let mut candidates: Vec<Candidate> = frequent.map(|(path, sampled)| candidate(path, &sampled.values)).collect();
    candidates.sort_by_key(|one| if one.is_unique_text { (true, one.bytes) } else { (false, usize::MAX - one.count) });
    let (budget, mut bytes) = (documents.iter().map(|json| json.len()).sum::<usize>() / TEXT_PER_COLUMNS, 0);
    let fitting = candidates.into_iter().take(most).take_while(|one| {
        bytes += one.bytes;
        !one.is_unique_text || bytes <= budget
    });
    fitting.map(|one| (one.path, one.kind)).collect()
}

fn candidate(path: usize, values: &[Cow<'_, str>]) -> Candidate {
    let count = values.len();
    let distinct: HashSet<&str> = values.iter().map(AsRef::as_ref).collect();
    let kind = number_kind(values).unwrap_or(Kind::Text);
    let is_unique_text = kind == Kind::Text && distinct.len() * 100 > count * 96;
    let bytes = match distinct.len() * 2 > count {
        true => plain_bits(values) / 8 + if kind == Kind::Text { STRING_BYTES * count } else { 0 },
        false => count * (distinct.len().ilog2() as usize + 1) / 8,
    };
    Candidate { path, kind, count, bytes, is_unique_text }
}

/// About what values take without a dictionary: each byte has the bits that tell it from the others at its position.
fn plain_bits(values: &[Cow<'_, str>]) -> usize {
    let mut positions = vec![(0_usize, [false; 256]); MAX_COLUMN_VALUE_BYTES];
    for value in values {
        for ((count, seen), byte) in positions.iter_mut().zip(value.bytes()) {
            (*count, seen[usize::from(byte)]) = (*count + 1, true);
        }
    }
    let bits = |seen: &[bool]| seen.iter().filter(|seen| **seen).count().next_power_of_two().ilog2() as usize;
    positions.iter().map(|(count, seen)| count * bits(seen)).sum()
}

fn number_kind(values: &[Cow<'_, str>]) -> Option<Kind> {
    let numbers: Vec<(Number, &str)> =
        values.iter().filter_map(|text| Some((Number::parse(text)?, text.as_ref()))).collect();
    let is_enough = |fitting: usize| fitting * 100 >= values.len() * FITTING_PERCENT;
    if is_enough(numbers.iter().filter(|(number, _)| number.integer().is_some()).count()) {
        return Some(Kind::Integer);
    }
    // Writers print `10`, `10.0` or `10.00`.
    let mut fractions: Vec<u32> = numbers.iter().map(|(number, _)| number.fraction_digits).collect();
    fractions.sort_unstable();
    fractions.dedup();
    let fits = |padding: u32| numbers.iter().filter(|(one, text)| one.stored_double(text, padding).is_some()).count();
    let (fitting, padding) = fractions.into_iter().take(3).map(|padding| (fits(padding), padding)).max()?;
    is_enough(fitting).then_some(Kind::Double { padding })
}
