//! Tells a mistyped name from another name.

/// Whether `written` is `name` but for its case and one slip: a wrong, missing, added or swapped letter. Short names
/// are all that close to each other.
#[must_use]
pub fn is_misspelling(written: &str, name: &str) -> bool {
    let [written, name] = [written, name].map(|text| text.to_lowercase().chars().collect::<Vec<_>>());
    let same = written.iter().zip(&name).take_while(|(a, b)| a == b).count();
    match (&written[same..], &name[same..]) {
        ([], []) => true,
        ([a, b, rest @ ..], [d, c, other @ ..]) if (a, b, rest) == (c, d, other) => true,
        _ if written.len().max(name.len()) < 4 => false,
        (a, b) => a.get(1..) == Some(b) || Some(a) == b.get(1..) || a.get(1..) == b.get(1..),
    }
}
