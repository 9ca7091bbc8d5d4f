//! `LIKE` and `ILIKE` for patterns of literal text and `%`, by substring search. Arrow compiles a regular expression for each batch.

use ancho_kernels::encode::strings::INLINE;
use arrow::array::{Array, ByteView, StringViewArray};
use arrow::buffer::{BooleanBuffer, Buffer};
use memchr::memmem::{Finder, find};

/// Shorter text occurs too often to be worth locating in whole buffers.
const MIN_RARE_BYTES: usize = 3;
/// The only other characters that fold to ASCII letters: the Kelvin sign and the long s.
const FOLDED_TO_ASCII: [&str; 2] = ["\u{212A}", "\u{17F}"];

/// A pattern with text between two `%`, or an ASCII pattern with any `%` that ignores case.
#[derive(Debug)]
pub(super) struct Like {
    prefix: Vec<u8>,
    inner: Vec<Finder<'static>>,
    suffix: Vec<u8>,
    negated: bool,
    ignores_case: bool,
}

impl Like {
    pub(super) fn parse(pattern: &str, negated: bool, ignores_case: bool) -> Option<Self> {
        if pattern.contains(['_', '\\']) || ignores_case && !pattern.is_ascii() {
            return None;
        }
        let pattern = if ignores_case { pattern.to_ascii_lowercase() } else { pattern.to_owned() };
        let mut parts = pattern.split('%');
        let (prefix, suffix) = (parts.next()?.into(), parts.next_back()?.into());
        let inner: Vec<_> = parts.filter(|part| !part.is_empty()).map(|part| Finder::new(part).into_owned()).collect();
        (ignores_case || !inner.is_empty()).then_some(Self { prefix, inner, suffix, negated, ignores_case })
    }

    /// The rows for which the predicate is true. `None` if that takes Unicode's case folding.
    pub(super) fn evaluate(&self, strings: &StringViewArray) -> Option<BooleanBuffer> {
        let mut buffers = strings.data_buffers().to_vec();
        if self.ignores_case {
            for buffer in &mut buffers {
                folds_as_ascii(buffer).then_some(())?;
                *buffer = Buffer::from_vec(buffer.iter().map(u8::to_ascii_lowercase).collect::<Vec<u8>>());
            }
        }
        let longest = self.inner.iter().max_by_key(|part| part.needle().len());
        let rare = longest.filter(|part| part.needle().len() >= MIN_RARE_BYTES);
        let mut places = rare.and_then(|part| Places::of(part, strings, &buffers));
        let (views, shortest, mut is_known) = (strings.views(), longest.map_or(0, |part| part.needle().len()), true);
        let mut inlined =
            Inlined { part: rare.filter(|_| !self.ignores_case), views: views.inner().as_slice(), next: None };
        let passing = BooleanBuffer::collect_bool(strings.len(), |row| {
            let (view, length) = (ByteView::from(views[row]), views[row] as u32 as usize);
            let matches = if length > INLINE {
                places.as_mut().is_none_or(|places| places.may_contain(view))
                    && strings.is_valid(row)
                    && self.matches(&buffers[view.buffer_index as usize][view.offset as usize..][..length])
            } else if length >= shortest && inlined.may_contain(row) {
                let mut text = (views[row] >> 32).to_le_bytes();
                if self.ignores_case {
                    is_known &= folds_as_ascii(&text);
                    text.make_ascii_lowercase();
                }
                self.matches(&text[..length])
            } else {
                false
            };
            matches != self.negated
        });
        is_known.then(|| strings.nulls().map_or_else(|| passing.clone(), |nulls| &passing & nulls.inner()))
    }

    fn matches(&self, text: &[u8]) -> bool {
        // An empty vector points to no memory, and `memcmp` is very slow there, even for no bytes.
        let rest = if self.prefix.is_empty() { Some(text) } else { text.strip_prefix(&self.prefix[..]) };
        let between =
            if self.suffix.is_empty() { rest } else { rest.and_then(|rest| rest.strip_suffix(&self.suffix[..])) };
        between.is_some_and(|between| {
            self.inner
                .iter()
                .try_fold(between, |rest, part| rest.get(part.find(rest)? + part.needle().len()..))
                .is_some()
        })
    }
}

fn folds_as_ascii(text: &[u8]) -> bool {
    text.is_ascii() || FOLDED_TO_ASCII.iter().all(|other| find(text, other.as_bytes()).is_none())
}

/// Where some text starts in the buffers of an array: one search of each is much faster than one for each string.
struct Places {
    /// Buffer and offset in one number, ascending, and then the largest number.
    starts: Vec<u64>,
    /// The first of them that is not before the last string asked about.
    next: usize,
}

impl Places {
    /// `None` if the buffers mostly hold other strings, or the text occurs more often than there are rows.
    fn of(part: &Finder, strings: &StringViewArray, buffers: &[Buffer]) -> Option<Self> {
        let held: usize = buffers.iter().map(|buffer| buffer.len()).sum();
        (held / 4 <= strings.total_buffer_bytes_used()).then_some(())?;
        let mut starts = Vec::new();
        for (number, buffer) in buffers.iter().enumerate() {
            let mut from = 0;
            // Occurrences may overlap, and one may span two strings.
            while let Some(found) = part.find(&buffer[from..]) {
                (starts.len() < strings.len()).then_some(())?;
                starts.push(((number as u64) << 32) + (from + found) as u64);
                from += found + 1;
            }
        }
        starts.push(u64::MAX);
        Some(Self { starts, next: 0 })
    }

    fn may_contain(&mut self, view: ByteView) -> bool {
        let start = (u64::from(view.buffer_index) << 32) + u64::from(view.offset);
        if self.next > 0 && self.starts[self.next - 1] >= start {
            self.next = self.starts.partition_point(|place| *place < start);
        } else if self.starts[self.next] < start {
            // Strings usually follow each other in their buffer.
            self.next += 1;
            if self.starts[self.next] < start {
                self.next = self.starts.partition_point(|place| *place < start);
            }
        }
        self.starts[self.next] < start + u64::from(view.length)
    }
}

/// The same for the short strings, which lie in the views themselves.
struct Inlined<'a> {
    part: Option<&'a Finder<'static>>,
    views: &'a [u8],
    /// The row in whose view the last search ended.
    next: Option<usize>,
}

impl Inlined<'_> {
    /// Rows must ascend.
    fn may_contain(&mut self, row: usize) -> bool {
        const VIEW: usize = size_of::<u128>();
        let Some(part) = self.part else { return true };
        if self.next.is_none_or(|next| next < row) {
            self.next = Some(part.find(&self.views[row * VIEW..]).map_or(usize::MAX, |found| row + found / VIEW));
        }
        self.next == Some(row)
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{AsArray, UInt32Array};
    use arrow::compute::kernels::comparison::{ilike, like, nlike};
    use arrow::compute::take;

    use super::*;

    #[test]
    fn case_is_ignored_as_in_arrow() {
        let letters = |n: usize| (0..n % 23).map(move |at| ["s", "K", "É", "Sk", "["][(n / (at + 1) + at) % 5]);
        let strings: StringViewArray = (0..300).map(|n| (n % 7 != 0).then(|| letters(n).collect::<String>())).collect();
        for pattern in ["%sKs%", "S%", "%k", "s%kk%K", "%{%", "%"] {
            let expected = ilike(&strings, &StringViewArray::new_scalar(pattern)).unwrap();
            let expected: BooleanBuffer = expected.iter().map(|passes| passes == Some(true)).collect();
            assert_eq!(Like::parse(pattern, false, true).unwrap().evaluate(&strings), Some(expected), "{pattern}");
        }
        for text in ["s\u{212A}", "a longer text with \u{17F}k"] {
            assert!(Like::parse("%sk%", false, true).unwrap().evaluate(&StringViewArray::from(vec![text])).is_none());
        }
        assert!(Like::parse("%é%", false, true).is_none());
    }

    #[test]
    fn short_strings_are_found_whatever_lies_between_them() {
        // The text also spans two views, or is the length in one.
        let texts = ["777", "x777", "123456789a77", "7777777777777", "77", "", "123456789777", "abc", "a\u{3}\0\0"];
        let strings: StringViewArray = (0..200).map(|n| (n % 11 != 0).then(|| texts[n * n / 7 % 9])).collect();
        for pattern in ["%777%", "%77\r%", "%\u{3}\0\0%", "x%777%"] {
            for strings in [strings.clone(), strings.slice(37, 100)] {
                let expected = like(&strings, &StringViewArray::new_scalar(pattern)).unwrap();
                let expected: BooleanBuffer = expected.iter().map(|passes| passes == Some(true)).collect();
                assert_eq!(Like::parse(pattern, false, false).unwrap().evaluate(&strings), Some(expected), "{pattern}");
            }
        }
    }

    #[test]
    fn patterns_match_as_in_arrow() {
        let letters = |n: usize| (0..n % 23).map(move |at| ["a", "b", "é", "ab", "\n"][(n / (at + 1) + at) % 5]);
        let strings: StringViewArray = (0..600).map(|n| (n % 7 != 0).then(|| letters(n).collect::<String>())).collect();
        let shuffled = take(&strings, &UInt32Array::from_iter_values((0..600).map(|n| n * 77 % 600)), None).unwrap();
        for pattern in ["%aba%", "%aba%bé%", "a%aab%b", "ab%b%ab", "%éé%%a", "%abab%abab%"] {
            for (strings, negated) in [(&strings, false), (shuffled.as_string_view(), false), (&strings, true)] {
                let scalar = StringViewArray::new_scalar(pattern);
                let expected = if negated { nlike(strings, &scalar) } else { like(strings, &scalar) }.unwrap();
                let expected: BooleanBuffer = expected.iter().map(|passes| passes == Some(true)).collect();
                assert_eq!(
                    Like::parse(pattern, negated, false).unwrap().evaluate(strings),
                    Some(expected),
                    "{pattern}"
                );
            }
        }
        assert!(
            ["a", "a%", "%", "%%", "a%b", "%a_%", "%a\\%%"]
                .iter()
                .all(|other| Like::parse(other, false, false).is_none())
        );
    }
}
