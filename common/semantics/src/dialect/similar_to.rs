//! `SIMILAR TO` with the SQL standard's patterns.
//!
//! DataFusion takes the pattern for a POSIX regular expression, so `%` and `_` match themselves and a match may start
//! anywhere. Here the pattern is translated first. DataFusion's changelog for 56.0.0 lists a fix as #23188.
use std::{iter::Peekable, str::Chars, sync::Arc};

use ancho_core::{
    calendar::instants::on_arrays,
    error::{Condition, Error},
    expressions::try_changed,
};
use arrow::{
    array::{AsArray, StringArray},
    datatypes::DataType,
};
use datafusion::{
    common::{Result, tree_node::Transformed, utils::take_function_args},
    logical_expr::{
        ColumnarValue, Expr, Like, LogicalPlan, Operator, ScalarFunctionArgs, ScalarUDF, Signature, Volatility,
        binary_expr, lit,
    },
};

use crate::udf::Udf;

const NAME: &str = "ancho_similar_to_regex";

/// Turns `SIMILAR TO` into a match with the translated pattern.
pub(crate) fn analyze(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    try_changed(node, |expr| Ok(as_regex_match(expr)))
}

fn as_regex_match(expr: Expr) -> Transformed<Expr> {
    let Expr::SimilarTo(Like { negated, expr, pattern, escape_char, .. }) = expr else { return Transformed::no(expr) };
    // The default escape is PostgreSQL's; the standard has none.
    let regex = function().call(vec![*pattern, lit(escape_char.unwrap_or('\\').to_string())]);
    Transformed::yes(binary_expr(*expr, if negated { Operator::RegexNotMatch } else { Operator::RegexMatch }, regex))
}

/// The function from a pattern and its escape character to a regular expression.
pub(super) fn function() -> Arc<ScalarUDF> {
    let signature = Signature::exact(vec![DataType::Utf8, DataType::Utf8], Volatility::Immutable);
    Udf::new(NAME, signature, |_| Ok(DataType::Utf8), invoke).function()
}

fn invoke(arguments: ScalarFunctionArgs) -> Result<ColumnarValue> {
    on_arrays(&arguments.args, |arrays| {
        let [patterns, escapes] = take_function_args(NAME, arrays)?;
        let rows = patterns.as_string::<i32>().iter().zip(escapes.as_string::<i32>()).map(|row| {
            let (Some(pattern), Some(escape)) = row else { return Ok(None) };
            translate(pattern, escape.chars().next()).map(Some).map_err(|reason| {
                let message = format!("invalid SIMILAR TO pattern '{pattern}': {reason}");
                Error::invalid(message).with(Condition::BadPattern).into()
            })
        });
        Ok(Arc::new(rows.collect::<Result<StringArray>>()?))
    })
}

/// What is wrong with a pattern.
type Reason = &'static str;

fn translate(pattern: &str, escape: Option<char>) -> Result<String, Reason> {
    let mut regex = String::from("(?s)^(?:");
    let mut rest = pattern.chars().peekable();
    let mut depth = 0_usize;
    while let Some(character) = rest.next() {
        match character {
            // Marks the part that PostgreSQL's `substring` returns.
            _ if Some(character) == escape && rest.next_if_eq(&'"').is_some() => {}
            _ if Some(character) == escape => push_escaped(&mut regex, rest.next())?,
            '%' => regex.push_str(".*"),
            '_' => regex.push('.'),
            '(' => {
                depth += 1;
                regex.push_str("(?:");
            }
            ')' => {
                depth = depth.checked_sub(1).ok_or("parentheses are not balanced")?;
                regex.push(')');
            }
            '|' | '*' | '+' | '?' => regex.push(character),
            '{' if rest.peek().is_some_and(char::is_ascii_digit) => {
                regex.push('{');
                regex.extend(std::iter::from_fn(|| rest.next_if(|c| c.is_ascii_digit() || *c == ',')));
                regex.push(rest.next_if_eq(&'}').ok_or("a repetition count is not closed by }")?);
            }
            '[' => push_class(&mut regex, &mut rest, escape)?,
            literal => push_literal(&mut regex, literal),
        }
    }
    if depth > 0 {
        return Err("parentheses are not balanced");
    }
    Ok(regex + ")$")
}

/// A regular expression whose only group is the part between the marks, which are the escape character and `"`.
pub(crate) fn with_marked_group(pattern: &str, escape: &str) -> Result<String, Reason> {
    if escape.chars().nth(1).is_some() {
        return Err("its escape is more than one character");
    }
    let (escape, mut letters) = (escape.chars().next(), pattern.char_indices());
    let (mut parts, mut start) = (Vec::new(), 0);
    while let Some((at, letter)) = letters.next() {
        if Some(letter) == escape
            && let Some((quote, '"')) = letters.next()
        {
            parts.push(&pattern[start..at]);
            start = quote + 1;
        }
    }
    let (before, marked, after) = match *parts.as_slice() {
        [] => ("", pattern, ""),
        [before] => (before, &pattern[start..], ""),
        [before, marked] => (before, marked, &pattern[start..]),
        _ => return Err("it has more than two marks"),
    };
    let part = |text: &str| translate(text, escape).map(|regex| regex["(?s)^".len()..regex.len() - 1].to_owned());
    Ok(format!("^(?U:{})({}){}$", part(before)?, part(marked)?, part(after)?))
}

fn push_literal(regex: &mut String, character: char) {
    if r"\.+*?()|[]{}^$&-~".contains(character) {
        regex.push('\\');
    }
    regex.push(character);
}

fn push_escaped(regex: &mut String, character: Option<char>) -> Result<(), Reason> {
    match character.ok_or("it ends with its escape character")? {
        // As in PostgreSQL: classes like \d, and control characters.
        class @ ('d' | 'D' | 's' | 'S' | 'w' | 'W' | 'n' | 'r' | 't') => regex.extend(['\\', class]),
        other if other.is_ascii_alphanumeric() => return Err("a letter or digit follows the escape character"),
        literal => push_literal(regex, literal),
    }
    Ok(())
}

/// Translates a bracket expression, after its `[`.
fn push_class(regex: &mut String, rest: &mut Peekable<Chars<'_>>, escape: Option<char>) -> Result<(), Reason> {
    regex.push('[');
    regex.extend(rest.next_if_eq(&'^'));
    let start = regex.len();
    loop {
        match rest.next().ok_or("brackets are not balanced")? {
            character if Some(character) == escape => push_escaped(regex, rest.next())?,
            ']' if regex.len() > start => break,
            '[' if rest.next_if_eq(&':').is_some() => {
                let name: String = std::iter::from_fn(|| rest.next_if(char::is_ascii_alphabetic)).collect();
                let is_closed = rest.next() == Some(':') && rest.next() == Some(']');
                regex.push_str(named_class(&name).filter(|_| is_closed).ok_or("a character class is not known")?);
            }
            '-' if regex.len() > start && rest.peek() != Some(&']') => regex.push('-'),
            literal => push_literal(regex, literal),
        }
    }
    regex.push(']');
    Ok(())
}

fn named_class(name: &str) -> Option<&'static str> {
    Some(match name.to_ascii_lowercase().as_str() {
        "alpha" => r"\p{Alphabetic}",
        "upper" => r"\p{Uppercase}",
        "lower" => r"\p{Lowercase}",
        "alnum" => r"\p{Alphabetic}0-9",
        "digit" => "0-9",
        "xdigit" => "[:xdigit:]",
        "space" | "whitespace" => r"\s",
        "blank" => "[:blank:]",
        "punct" => "[:punct:]",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workarounds::canary::{Rows, still_wrong};

    #[test]
    fn patterns_become_regular_expressions() {
        for (pattern, expected) in [
            ("%a_", ".*a."),
            ("(a|b){1,2}.$", r"(?:a|b){1,2}\.\$"),
            (r"#%##\#d{x}", r"%#\\\d\{x\}"),
            ("[^]a-c%[:digit:]&&-]", r"[^\]a-c%0-9\&\&\-]"),
        ] {
            assert_eq!(translate(pattern, Some('#')), Ok(format!("(?s)^(?:{expected})$")));
        }
        for pattern in ["a)|(b", "(a", "[a", "a#", "#q", "a{1", "[[:none:]]"] {
            assert!(translate(pattern, Some('#')).is_err(), "{pattern}");
        }
    }

    #[tokio::test]
    async fn datafusion_ignores_wildcards() {
        still_wrong(&["SELECT 'banana' SIMILAR TO '%a%'"], &["true"], Rows(&["false"])).await;
    }
}
