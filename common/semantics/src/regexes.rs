//! Regular expressions that stay compiled from batch to batch, and `regexp_replace` with a constant one.
use std::{
    borrow::Cow,
    sync::{Arc, LazyLock},
};

use arrow::array::{Array, ArrayRef, StringViewArray, StringViewBuilder};
use parking_lot::RwLock;
use regex::{CaptureLocations, Regex};

/// Few, since a compiled expression may take 10 MiB.
const CACHED: usize = 8;

/// `None` if the pattern or a flag is invalid.
pub(crate) fn compiled(pattern: &str, flags: &str) -> Option<Arc<Regex>> {
    static RECENT: RwLock<Vec<Arc<Regex>>> = RwLock::new(Vec::new());
    let pattern = if flags.is_empty() { Cow::Borrowed(pattern) } else { Cow::Owned(format!("(?{flags}){pattern}")) };
    if let Some(known) = RECENT.read().iter().find(|known| known.as_str() == pattern) {
        return Some(Arc::clone(known));
    }
    let regex = Arc::new(Regex::new(&pattern).ok()?);
    let mut recent = RECENT.write();
    recent.truncate(CACHED - 1);
    recent.insert(0, Arc::clone(&regex));
    Some(regex)
}

/// As DataFusion's `regexp_replace`, which is left to report an invalid pattern.
pub(crate) fn replace(texts: &StringViewArray, pattern: &str, replacement: &str, flags: &str) -> Option<ArrayRef> {
    static GROUP: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(r"\\{1,2}(\d+)").ok());
    let replacement = GROUP.as_ref()?.replace_all(replacement, "$${$1}");
    let (regex, limit) = (compiled(pattern, &flags.replace('g', ""))?, usize::from(!flags.contains('g')));
    let mut head = head_of(pattern).filter(|_| flags.is_empty() && replacement == "${1}").and_then(FirstGroup::new);
    let mut results = StringViewBuilder::with_capacity(texts.len());
    for text in texts {
        let Some(text) = text else {
            results.append_null();
            continue;
        };
        match head.as_mut().filter(|_| !text.contains('\n')) {
            Some(head) => results.append_value(head.find(text).unwrap_or(text)),
            None => results.append_value(regex.replacen(text, limit, &*replacement)),
        }
    }
    Some(Arc::new(results.finish()))
}

struct FirstGroup(CaptureLocations, Arc<Regex>);

impl FirstGroup {
    fn new(pattern: &str) -> Option<Self> {
        compiled(pattern, "").map(|regex| Self(regex.capture_locations(), regex))
    }

    /// `None` if the pattern does not match.
    fn find<'a>(&mut self, text: &'a str) -> Option<&'a str> {
        self.1.captures_read(&mut self.0, text)?;
        Some(self.0.get(1).map_or("", |(start, end)| &text[start..end]))
    }
}

/// Of a pattern that covers a whole line and ends with `.*`, the part before that. Finding groups is slow for each byte.
fn head_of(pattern: &str) -> Option<&str> {
    let head = pattern.strip_suffix('$').unwrap_or(pattern).strip_suffix(".*")?;
    let is_anchored = head.strip_prefix('^').is_some_and(|rest| !rest.starts_with(['*', '?', '+', '{']));
    let has_flags = head.matches("(?").count() > head.matches("(?:").count();
    (is_anchored && !has_flags && !head.contains('|') && !head.ends_with('\\')).then_some(head)
}

#[cfg(test)]
mod tests {
    use arrow::array::AsArray;

    use super::*;

    #[test]
    fn a_shortened_pattern_replaces_as_the_whole_one() {
        let texts = ["ab/c", "ab/c\nd", "", "xab..", "ab..x", "ä/b", "a/b/c/", "x/y/z"];
        for pattern in [
            "^([^/]+)/.*$",
            "^(a)?b.*",
            "^x|(b).*$",
            r"^(ab)\.*$",
            "^?(b).*$",
            "^(?U)(a).*",
            "^a.*$",
            "^.*/([^/]+).*$",
            "^.*/b?(.).*",
            "^.*?/(.).*",
        ] {
            let found = replace(&StringViewArray::from_iter_values(texts), pattern, r"\1", "").unwrap();
            let expected = texts.map(|text| Regex::new(pattern).unwrap().replace(text, "${1}"));
            assert_eq!(found.as_string_view(), &StringViewArray::from_iter_values(expected), "{pattern}");
        }
    }
}
