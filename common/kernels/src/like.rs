//! `LIKE` for patterns that differ from row to row, where compiling each would cost more than matching it.

/// The bytes before the first wildcard or escape.
pub fn literal_length(pattern: &str) -> usize {
    pattern.bytes().position(|byte| matches!(byte, b'%' | b'_' | b'\\')).unwrap_or(pattern.len())
}

/// The string with one form of each letter, as by Unicode's simple case folding.
pub fn fold_case<'a>(text: &str, folded: &'a mut String) -> &'a str {
    fn only(mut letters: impl Iterator<Item = char>) -> Option<char> {
        letters.next().filter(|_| letters.next().is_none())
    }
    folded.clear();
    if text.is_ascii() {
        folded.push_str(text);
        folded.make_ascii_lowercase();
        return folded;
    }
    for letter in text.chars() {
        let upper = only(letter.to_uppercase()).filter(|_| letter != 'ı').unwrap_or(letter);
        folded.push(only(upper.to_lowercase()).unwrap_or(upper));
    }
    folded
}

/// A backslash escapes the next character, and is an ordinary one at the end.
pub fn is_match(text: &str, pattern: &str) -> bool {
    if let Some(rest) = pattern.strip_prefix('%') {
        match rest.split_at(literal_length(rest)) {
            (literal, "") => return text.ends_with(literal),
            (literal, "%") => return text.contains(literal),
            (literal, _) if !text.contains(literal) => return false,
            _ => {}
        }
    }
    let after_character =
        |at: usize| (at + 1..text.len()).find(|end| text.is_char_boundary(*end)).unwrap_or(text.len());
    // `retry` has both positions behind the last `%`, which takes one more character after each mismatch.
    let (mut at, mut rest, mut retry) = (0, pattern.as_bytes(), None);
    while let Some(byte) = text.as_bytes().get(at) {
        let advanced = match rest {
            [b'%'] => return true,
            [b'%', after @ ..] => {
                retry = Some((at, after));
                retry
            }
            [b'_', after @ ..] => Some((after_character(at), after)),
            [b'\\', wanted, after @ ..] | [wanted, after @ ..] => (wanted == byte).then_some((at + 1, after)),
            [] => None,
        };
        if advanced.is_none() {
            retry = retry.map(|(start, after)| (after_character(start), after));
        }
        let Some(next) = advanced.or(retry) else { return false };
        (at, rest) = next;
    }
    rest.iter().all(|byte| *byte == b'%')
}
