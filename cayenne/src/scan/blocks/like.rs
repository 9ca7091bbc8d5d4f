//! `LIKE` for patterns of literal text and `%`, by substring search. Arrow compiles a regular expression for each batch.

use arrow::array::{Array, ByteView, StringViewArray};
use arrow::buffer::BooleanBuffer;
use memchr::memmem::Finder;

/// A view holds a string of at most this many bytes itself.
const INLINE_BYTES: usize = 12;
/// Shorter text occurs too often to be worth locating in whole buffers.
const MIN_RARE_BYTES: usize = 3;

/// A pattern with text between two `%`.
#[derive(Debug)]
pub(super) struct Like {
    prefix: Vec<u8>,
    inner: Vec<Finder<'static>>,
    suffix: Vec<u8>,
    negated: bool,
}

impl Like {
    pub(super) fn parse(pattern: &str, negated: bool) -> Option<Self> {
        if pattern.contains(['_', '\\']) {
            return None;
        }
        let mut parts = pattern.split('%');
        let (prefix, suffix) = (parts.next()?.into(), parts.next_back()?.into());
        let inner: Vec<_> = parts.filter(|part| !part.is_empty()).map(|part| Finder::new(part).into_owned()).collect();
        (!inner.is_empty()).then_some(Self { prefix, inner, suffix, negated })
    }

    /// The rows for which the predicate is true.
    pub(super) fn evaluate(&self, strings: &StringViewArray) -> BooleanBuffer {
        let longest = self.inner.iter().max_by_key(|part| part.needle().len());
        let rare = longest.filter(|part| part.needle().len() >= MIN_RARE_BYTES);
        let mut places = rare.and_then(|part| Places::of(part, strings));
        let views = strings.views();
        let passing = BooleanBuffer::collect_bool(strings.len(), |row| {
            let may_match = places.as_mut().is_none_or(|places| places.may_contain(views[row]));
            (may_match && self.matches(strings.value(row).as_bytes())) != self.negated
        });
        strings.nulls().map_or_else(|| passing.clone(), |nulls| &passing & nulls.inner())
    }

    fn matches(&self, text: &[u8]) -> bool {
        let between = text.strip_prefix(&self.prefix[..]).and_then(|rest| rest.strip_suffix(&self.suffix[..]));
        between.is_some_and(|between| {
            self.inner
                .iter()
                .try_fold(between, |rest, part| rest.get(part.find(rest)? + part.needle().len()..))
                .is_some()
        })
    }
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
    fn of(part: &Finder, strings: &StringViewArray) -> Option<Self> {
        let held: usize = strings.data_buffers().iter().map(|buffer| buffer.len()).sum();
        (held / 4 <= strings.total_buffer_bytes_used()).then_some(())?;
        let mut starts = Vec::new();
        for (number, buffer) in strings.data_buffers().iter().enumerate() {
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

    fn may_contain(&mut self, view: u128) -> bool {
        let view = ByteView::from(view);
        if view.length as usize <= INLINE_BYTES {
            return true;
        }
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

#[cfg(test)]
mod tests {
    use arrow::array::{AsArray, UInt32Array};
    use arrow::compute::kernels::comparison::{like, nlike};
    use arrow::compute::take;

    use super::*;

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
                assert_eq!(Like::parse(pattern, negated).unwrap().evaluate(strings), expected, "{pattern}");
            }
        }
        assert!(
            ["a", "a%", "%", "%%", "a%b", "%a_%", "%a\\%%"].iter().all(|other| Like::parse(other, false).is_none())
        );
    }
}
