//! PostgreSQL's regular expressions in the syntax of the `regex` crate.
use std::{cmp::Reverse, str::Chars};

use ancho_core::error::{Error, Result};

/// The others have only ASCII characters.
const CLASSES: [(&str, &str); 6] = [
    ("alnum", r"\p{Alphabetic}0-9"),
    ("alpha", r"\p{Alphabetic}"),
    ("lower", r"\p{Lowercase}"),
    ("print", r"\P{Cc}"),
    ("upper", r"\p{Uppercase}"),
    ("word", r"\w"),
];

/// A malformed pattern stays malformed.
pub(super) fn translated(pattern: &str, flags: &str) -> Result<String> {
    if let Some(literal) = pattern.strip_prefix("***=") {
        return Ok(regex::escape(literal));
    }
    let embedded = pattern.strip_prefix("(?").and_then(|rest| rest.split_once(')'));
    let (options, pattern) =
        embedded.filter(|(options, _)| options.chars().all(char::is_alphabetic)).unwrap_or(("", pattern));
    if let Some(option) = options.chars().find(|option| !"imnsx".contains(*option)) {
        return Err(refusal(&format!("the option {option}")));
    }
    let by_lines = flags.contains(['m', 'n']) || options.contains(['m', 'n']);
    let mut out = if options.is_empty() { String::new() } else { format!("(?{})", options.replace('n', "m")) };
    let is_expanded = flags.contains('x') || options.contains('x');
    let sorted = if is_expanded { None } else { longest_first(pattern) };
    let mut letters = sorted.as_deref().unwrap_or(pattern).chars();
    while let Some(letter) = letters.next() {
        let rest = letters.as_str();
        match letter {
            '\\' => escape(&mut letters, &mut out)?,
            '[' => bracket(&mut letters, by_lines, &mut out)?,
            '.' if !by_lines => out.push_str("(?s:.)"),
            '{' if !rest.starts_with(|next: char| next.is_ascii_digit()) => out.push_str(r"\{"),
            '{' if is_fixed_and_lazy(rest) => return Err(refusal("a lazy quantifier of two equal counts")),
            '(' if ["?=", "?!", "?<=", "?<!"].into_iter().any(|start| rest.starts_with(start)) => {
                return Err(refusal("lookahead or lookbehind"));
            }
            other => out.push(other),
        }
    }
    Ok(out)
}

/// PostgreSQL takes the longest match, and the library the first. They agree if the alternatives that end a greedy
/// pattern have fixed lengths and the longest comes first.
fn longest_first(pattern: &str) -> Option<String> {
    let (head, body, tail) = match pattern.strip_suffix(')') {
        Some(open) => {
            let start = open.rfind('(')? + 1;
            let (head, body) = open.split_at(if open[start..].starts_with("?:") { start + 2 } else { start });
            (head, body, ")")
        }
        None => ("", pattern, ""),
    };
    if !body.contains('|') || head.ends_with(r"\(") || ["*?", "+?", "??", "}?"].iter().any(|lazy| head.contains(*lazy))
    {
        return None;
    }
    let mut branches = body.split('|').map(|own| Some((length(own)?, own))).collect::<Option<Vec<_>>>()?;
    branches.sort_by_key(|branch| Reverse(branch.0));
    Some([head, Vec::from_iter(branches.iter().map(|branch| branch.1)).join("|").as_str(), tail].concat())
}

/// The number of characters in each match, if the pattern has only characters and simple classes.
fn length(pattern: &str) -> Option<usize> {
    let (mut letters, mut count) = (pattern.chars(), 0);
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => _ = letters.next().filter(|next| !next.is_alphanumeric() || "dDnrsStwW".contains(*next))?,
            '[' => {
                let is_simple = |members: &str| !matches!(members, "" | "^") && !members.contains(['[', '\\']);
                letters = letters.as_str().split_once(']').filter(|parts| is_simple(parts.0))?.1.chars();
            }
            '(' | ')' | ']' | '{' | '*' | '+' | '?' | '^' | '$' => return None,
            _ => {}
        }
        count += 1;
    }
    Some(count)
}

/// `{1,1}?`, after its brace. Its only effect is to make what it follows prefer the shortest match.
fn is_fixed_and_lazy(rest: &str) -> bool {
    let after = rest.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == ',');
    after.starts_with("}?")
        && rest[..rest.len() - after.len()].split_once(',').is_some_and(|(least, most)| least == most)
}

fn refusal(what: &str) -> Error {
    Error::unsupported(format!("{what} in a regular expression is not supported"))
}

fn escape(letters: &mut Chars<'_>, out: &mut String) -> Result<()> {
    match letters.next() {
        Some('y') => out.push_str(r"\b"),
        Some('Y') => out.push_str(r"\B"),
        Some('m') => out.push_str(r"\<"),
        Some('M') => out.push_str(r"\>"),
        Some('Z') => out.push_str(r"\z"),
        Some('b') => out.push_str(r"\x08"),
        Some('B') => out.push_str(r"\\"),
        Some('e') => out.push_str(r"\x1b"),
        Some('d') => out.push_str("[0-9]"),
        Some('D') => out.push_str("[^0-9]"),
        Some('0'..='9') => return Err(refusal("a back reference or octal escape")),
        Some(plain @ ('<' | '>' | '\u{80}'..)) => out.push(plain),
        Some(other) => out.extend(['\\', other]),
        None => out.push('\\'),
    }
    Ok(())
}

fn bracket(letters: &mut Chars<'_>, by_lines: bool, out: &mut String) -> Result<()> {
    out.push('[');
    if let Some(rest) = letters.as_str().strip_prefix('^') {
        // As a range, so that a hyphen after it starts none.
        out.push_str(if by_lines { r"^\n-\n" } else { "^" });
        *letters = rest.chars();
    }
    let start = out.len();
    while let Some(letter) = letters.next() {
        let rest = letters.as_str();
        match letter {
            ']' if out.len() > start => {
                out.push(']');
                break;
            }
            '\\' => escape(letters, out)?,
            '[' if rest.starts_with([':', '.', '=']) => {
                let class = rest.strip_prefix(':').and_then(|rest| rest.split_once(":]"));
                let (name, rest) =
                    class.filter(|(name, _)| name.len() > 1).ok_or_else(|| refusal("this bracket expression"))?;
                match CLASSES.iter().find(|(known, _)| *known == name) {
                    Some((_, members)) => out.push_str(members),
                    None => out.extend(["[:", name, ":]"]),
                }
                *letters = rest.chars();
            }
            '[' | ']' | '&' | '~' | '#' | ' ' => out.extend(['\\', letter]),
            other => out.push(other),
        }
    }
    Ok(())
}
