//! A query's tokens without the literals that its `WHERE` clauses compare columns with, and without its outermost `OFFSET`.
//!
//! Like a [`Shape`](super::Shape), it only says which queries may share a plan. Whether they do is decided by planning
//! the [parameterized](FilterShape::parameterized) text.
use std::{cmp::Ordering, ops::Range};

use super::{
    Kind, Literal, Scanner, Text, Token, Verb,
    shape::literal,
    text::{MAX_SHORT_BYTES, is_clear},
};

/// The planner takes no longer list of parameters.
const MAX_LIST: usize = 8;
const COMPARISONS: [&str; 7] = ["=", "<>", "!=", "<", "<=", ">", ">="];
/// Begin a clause whose literals may decide on names or types, or be ordinals.
const CLAUSES: [&str; 9] = ["select", "group", "having", "window", "qualify", "order", "limit", "offset", "fetch"];
const SET_OPERATORS: [&str; 3] = ["union", "intersect", "except"];

#[derive(Debug)]
pub struct FilterShape<'a> {
    sql: &'a str,
    /// Equal for queries that differ only in `conditions`, comments and the length of white space.
    pub key: String,
    /// The literals of each comparison, `BETWEEN`, `IN` list and search pattern, and last that of the `OFFSET`.
    pub conditions: Vec<Vec<Literal>>,
    /// For each of them, the direction in which it may be rounded to the next value of its column's type.
    pub roundings: Vec<Vec<Ordering>>,
    /// Where each of them is.
    places: Vec<Vec<Range<usize>>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Clause {
    /// `WITH` and `FROM`.
    Tables,
    Where,
    Other,
    /// Anything in parentheses of another clause, except a subquery.
    Nested,
}

/// A literal and the indices of its tokens.
type Found = (Literal, Range<usize>);

impl<'a> FilterShape<'a> {
    /// `None` unless it is a query with such literals, and without placeholders and hints.
    pub fn of(text: &'a Text) -> Option<Self> {
        let sql = text.as_str();
        if !matches!(text.verb(), Verb::Select | Verb::With) || sql.len() > MAX_SHORT_BYTES {
            return None;
        }
        let mut tokens: Vec<Token<'a>> = Vec::new();
        for token in Scanner::DEFAULT.tokens(sql) {
            if token.kind == Kind::Parameter || !is_clear(&token, tokens.last()) {
                return None;
            }
            if !token.is_blank() {
                tokens.push(token);
            }
        }
        let found = conditions(sql, &tokens)?;
        let (mut key, mut at) = (String::with_capacity(sql.len()), 0);
        let mut lifted = found.iter().flatten().map(|(_, indices)| indices).peekable();
        while let Some(token) = tokens.get(at) {
            if at > 0 && tokens[at - 1].end() < token.start {
                key.push(' ');
            }
            let indices = lifted.next_if(|indices| indices.start == at);
            key.push_str(if indices.is_some() { "?" } else { token.text });
            at = indices.map_or(at + 1, |indices| indices.end);
        }
        let place = |(_, indices): &Found| tokens[indices.start].start..tokens[indices.end - 1].end();
        let places = found.iter().map(|all| all.iter().map(place).collect()).collect();
        let conditions = found.iter().map(|all| all.iter().map(|(value, _)| value.clone()).collect()).collect();
        let direction = |(_, indices): &Found| rounding(&tokens[..indices.start]);
        let roundings = found.iter().map(|all| all.iter().map(direction).collect()).collect();
        (!found.is_empty()).then_some(Self { sql, key, conditions, roundings, places })
    }

    /// The text with `$1`, `$2`, … for the literals of the conditions with these indices, which ascend.
    pub fn parameterized(&self, conditions: &[usize]) -> String {
        let (mut text, mut copied) = (String::with_capacity(self.sql.len()), 0);
        let places = conditions.iter().filter_map(|index| self.places.get(*index)).flatten();
        for (index, place) in places.enumerate() {
            text.push_str(&self.sql[copied..place.start]);
            text.push_str(&format!("${}", index + 1));
            copied = place.end;
        }
        text + &self.sql[copied..]
    }
}

/// Whether a `LIKE` pattern has a `%`, another character and no escape. The optimizer may turn others into simpler conditions.
pub fn is_search_pattern(pattern: &str) -> bool {
    pattern.contains('%') && pattern.chars().any(|letter| letter != '%') && !pattern.contains('\\')
}

fn is_any(token: &Token<'_>, words: &[&str]) -> bool {
    words.iter().any(|word| token.is(word))
}

/// How the literal after these tokens may be rounded: `r >= 0.1` holds from the next value above 0.1 on.
fn rounding(before: &[Token<'_>]) -> Ordering {
    let [.., first, last] = before else { return Ordering::Equal };
    match (first.text, last.text) {
        ("<", ">") => Ordering::Equal,
        (">", "=") | (_, "<") => Ordering::Greater,
        ("<", "=") | (_, ">") => Ordering::Less,
        _ if last.is("between") => Ordering::Greater,
        _ if last.is("and") => Ordering::Less,
        _ => Ordering::Equal,
    }
}

/// Whether this token closes the `lower(…)` or `upper(…)` before a `LIKE`.
fn ends_case_change(tokens: &[Token<'_>], at: usize) -> bool {
    tokens[at].is(")")
        && tokens.get(at + 1).is_some_and(|next| is_any(next, &["like", "ilike"]))
        && tokens[..at]
            .windows(2)
            .rfind(|pair| pair[1].is("("))
            .is_some_and(|pair| is_any(&pair[0], &["lower", "upper"]))
}

/// `None` if a parenthesis closes that is not open.
fn conditions<'a>(sql: &'a str, tokens: &[Token<'a>]) -> Option<Vec<Vec<Found>>> {
    let (mut clause, mut outer, mut found) = (Clause::Tables, Vec::new(), Vec::new());
    for (at, token) in tokens.iter().enumerate() {
        if token.is("(") {
            outer.push(clause);
        }
        clause = match clause {
            _ if token.is(")") => outer.pop()?,
            _ if token.is("(") && tokens.get(at + 1).is_some_and(|next| is_any(next, &["select", "with"])) => {
                Clause::Tables
            }
            Clause::Other if token.is("(") => Clause::Nested,
            Clause::Nested => Clause::Nested,
            _ if is_any(token, &CLAUSES) => Clause::Other,
            _ if is_any(token, &SET_OPERATORS) => Clause::Tables,
            Clause::Other if token.is("from") => Clause::Tables,
            Clause::Tables if token.is("where") => Clause::Where,
            same => same,
        };
        let is_name = token.text.starts_with('"')
            || (token.kind == Kind::Word && !token.text.starts_with(|first: char| first.is_ascii_digit()));
        if clause == Clause::Where && (is_name || ends_case_change(tokens, at)) {
            found.extend(operands(sql, tokens, at + 1));
        } else if outer.is_empty() && token.is("offset") {
            found.extend(offset(tokens, at + 1).map(|rows| vec![rows]));
        }
    }
    Some(found)
}

/// The integer at this index, if it is the whole operand of an `OFFSET`.
fn offset(tokens: &[Token<'_>], at: usize) -> Option<Found> {
    let rows = tokens.get(at).filter(|token| token.text.bytes().all(|byte| byte.is_ascii_digit()))?;
    let ends = tokens.get(at + 1).is_none_or(|next| is_any(next, &[";", "row", "rows", "limit", "fetch", "for"]));
    ends.then(|| (Literal::Number(rows.text.to_owned()), at..at + 1))
}

/// The literals of the operator at this index, if they are all of its other operands.
fn operands<'a>(sql: &'a str, tokens: &[Token<'a>], at: usize) -> Option<Vec<Found>> {
    let is = |index: usize, word: &str| tokens.get(index).is_some_and(|token| token.is(word));
    let read = |index: usize| operand(sql, tokens.get(index..)?).map(|(value, length)| (value, index..index + length));
    let (found, end) = if is(at, "between") {
        let low = read(at + 1).filter(|low| is(low.1.end, "and"))?;
        let high = read(low.1.end + 1)?;
        let end = high.1.end;
        (vec![low, high], end)
    } else if is(at, "in") && is(at + 1, "(") {
        let (mut items, mut end) = (Vec::new(), at + 1);
        while items.is_empty() || is(end, ",") {
            let item = read(end + 1)?;
            end = item.1.end;
            items.push(item);
        }
        if !is(end, ")") || items.len() > MAX_LIST {
            return None;
        }
        (items, end + 1)
    } else if is(at, "like") || is(at, "ilike") {
        let pattern =
            read(at + 1).filter(|found| matches!(&found.0, Literal::Text(text) if is_search_pattern(text)))?;
        let end = pattern.1.end;
        (vec![pattern], end)
    } else {
        let signs = tokens.get(at..)?.iter().take_while(|token| is_any(token, &["<", ">", "=", "!"])).count();
        let (last, first) = (&tokens[at + signs.checked_sub(1)?], tokens.get(at + signs)?);
        // The parser may take a minus sign for a part of the operator.
        if !COMPARISONS.contains(&&sql[tokens[at].start..last.end()]) || (first.is("-") && first.start == last.end()) {
            return None;
        }
        let value = read(at + signs)?;
        let end = value.1.end;
        (vec![value], end)
    };
    let ends = |next: &Token<'_>| {
        is_any(next, &[")", ";", "and", "or"]) || is_any(next, &CLAUSES) || is_any(next, &SET_OPERATORS)
    };
    tokens.get(end).is_none_or(ends).then_some(found)
}

/// As [`literal`], which also reads a string that is cast to a date or timestamp, and a sum of two integers.
fn operand<'a>(sql: &'a str, tokens: &[Token<'a>]) -> Option<(Literal, usize)> {
    let are = |at: usize, words: &[&str]| {
        words.iter().enumerate().all(|(index, word)| tokens.get(at + index).is_some_and(|token| token.is(word)))
    };
    let cast = |text: String, at: usize| {
        if are(at, &["date"]) {
            return Some(Literal::Date(text));
        }
        are(at, &["timestamp"]).then_some(Literal::Timestamp(text))
    };
    if are(0, &["cast", "("]) && are(3, &["as"]) && are(5, &[")"]) {
        let (Literal::Text(text), _) = literal(sql, &tokens[2..])? else { return None };
        return Some((cast(text, 4)?, 6));
    }
    match literal(sql, tokens)? {
        (Literal::Text(text), _) if are(1, &[":", ":"]) && tokens[1].end() == tokens[2].start => {
            Some((cast(text, 3)?, 4))
        }
        (Literal::Number(left), at) if are(at, &["+"]) || are(at, &["-"]) => {
            let (left, right) = (left.parse::<i32>().ok()?, tokens.get(at + 1)?.text.parse::<i32>().ok()?);
            // No dialect computes in fewer bits.
            let sum = if are(at, &["+"]) { left.checked_add(right) } else { left.checked_sub(right) };
            Some((Literal::Number(sum?.to_string()), at + 2))
        }
        other => Some(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parameterized(sql: &str) -> Option<String> {
        let text = Text::new(sql);
        FilterShape::of(&text).map(|shape| shape.parameterized(&Vec::from_iter(0..shape.conditions.len())))
    }

    #[test]
    fn only_what_filters_compare_columns_with_is_left_out() {
        for (sql, expected) in [
            (
                "SELECT a = 1, count(*) FILTER (WHERE b = 2) FROM t WHERE c >= -3 GROUP BY 1 HAVING d = 4 LIMIT 5",
                "SELECT a = 1, count(*) FILTER (WHERE b = 2) FROM t WHERE c >= $1 GROUP BY 1 HAVING d = 4 LIMIT 5",
            ),
            (
                "SELECT * FROM t JOIN u ON a = 1 WHERE d BETWEEN DATE '2020-01-01' AND 'x' AND (t.\"S\" NOT IN ('a', 2.5))",
                "SELECT * FROM t JOIN u ON a = 1 WHERE d BETWEEN $1 AND $2 AND (t.\"S\" NOT IN ($3, $4))",
            ),
            (
                "WITH w AS (SELECT k FROM t WHERE k<>1) SELECT (SELECT 1 FROM u WHERE j = 2) FROM w WHERE k = 3;",
                "WITH w AS (SELECT k FROM t WHERE k<>$1) SELECT (SELECT 1 FROM u WHERE j = $2) FROM w WHERE k = $3;",
            ),
            (
                "SELECT round(a / (SELECT sum(b = 1) FROM t WHERE c > 2), d = 3) FROM t HAVING e = 4",
                "SELECT round(a / (SELECT sum(b = 1) FROM t WHERE c > $1), d = 3) FROM t HAVING e = 4",
            ),
        ] {
            assert_eq!(parameterized(sql).as_deref(), Some(expected));
        }
        for filter in
            ["a = 1 * 2", "f(a) = 1", "a = 1e3", "a<-1", "a << 1", "a IN (1, b)", "a LIKE 'x'", "a = 'x'::time"]
        {
            assert_eq!(parameterized(&format!("SELECT 1 FROM t WHERE {filter}")), None, "{filter}");
        }
        for sql in [
            "DELETE FROM t WHERE k = 1",
            "SELECT 1 FROM t WHERE k = 1 AND v = $1",
            "/*+ disable_rules(all) */ SELECT 1 FROM t WHERE k = 1",
            "SELECT 1 FROM t WHERE k = 1)",
            "SELECT 1 FROM t WHERE k =",
        ] {
            assert_eq!(parameterized(sql), None, "{sql}");
        }
    }

    #[test]
    fn only_the_outermost_offset_is_left_out() {
        for (rest, expected) in [
            ("t WHERE a = 1 LIMIT 5 OFFSET 10;", Some("t WHERE a = $1 LIMIT 5 OFFSET $2;")),
            ("(SELECT 1 OFFSET 2) t offset 3 ROWS", Some("(SELECT 1 OFFSET 2) t offset $1 ROWS")),
            ("t LIMIT 5", None),
            ("t OFFSET 1 + 2", None),
            ("t OFFSET 1.5", None),
            ("t OFFSET -1", None),
        ] {
            let expected = expected.map(|rest| format!("SELECT 1 FROM {rest}"));
            assert_eq!(parameterized(&format!("SELECT 1 FROM {rest}")), expected, "{rest}");
        }
    }

    #[test]
    fn only_patterns_that_search_are_left_out() {
        assert_eq!(
            parameterized("SELECT a LIKE 'x%' FROM t WHERE a ILIKE '%x_y%' AND b NOT LIKE 'it''s%' LIMIT 5").as_deref(),
            Some("SELECT a LIKE 'x%' FROM t WHERE a ILIKE $1 AND b NOT LIKE $2 LIMIT 5")
        );
        assert_eq!(
            parameterized("SELECT 1 FROM t WHERE LOWER(t.a) LIKE 'x%' AND trim(b) LIKE 'x%'").as_deref(),
            Some("SELECT 1 FROM t WHERE LOWER(t.a) LIKE $1 AND trim(b) LIKE 'x%'")
        );
        for pattern in ["''", "'%%'", "'x_'", r"'x\%'", "'x%' ESCAPE '!'", "'x%' || b", "ANY ('x%')", "DATE 'x%'"] {
            assert_eq!(parameterized(&format!("SELECT 1 FROM t WHERE a LIKE {pattern}")), None, "{pattern}");
        }
    }

    #[test]
    fn casts_to_times_and_sums_of_integers_are_literals() {
        let (date, time) = (Literal::Date("x".into()), Literal::Timestamp("x".into()));
        for (operand, expected) in [
            ("'x'::DATE", Some(date.clone())),
            ("CAST('x' AS date)", Some(date)),
            ("'x' :: timestamp", Some(time.clone())),
            ("cast('x' as timestamp)", Some(time)),
            ("-1 + 3", Some(Literal::Number("2".into()))),
            ("1-3", Some(Literal::Number("-2".into()))),
            ("'x'::timestamp(0)", None),
            ("'x'::timestamp with time zone", None),
            ("CAST('x' AS timestamp(0))", None),
            ("CAST(1 AS date)", None),
            ("1 + 2 * 3", None),
            ("1 + 2.5", None),
            ("1.5 + 2", None),
            ("2147483647 + 1", None),
        ] {
            let text = Text::new(&format!("SELECT 1 FROM t WHERE a = {operand} AND b"));
            let found = FilterShape::of(&text).map(|shape| shape.conditions);
            assert_eq!(found, expected.map(|value| vec![vec![value]]), "{operand}");
        }
    }

    #[test]
    fn a_bound_may_be_rounded_so_that_it_passes_the_same_values() {
        use Ordering::{Equal, Greater, Less};
        for (test, expected) in [
            (">= 1", vec![Greater]),
            ("< 1", vec![Greater]),
            ("<= 1", vec![Less]),
            ("> /* < */ 1", vec![Less]),
            ("NOT BETWEEN 1 AND 2", vec![Greater, Less]),
            ("= 1", vec![Equal]),
            ("<> 1", vec![Equal]),
            ("!= 1", vec![Equal]),
            ("IN (1, 2)", vec![Equal, Equal]),
        ] {
            let text = Text::new(&format!("SELECT 1 FROM t WHERE a {test}"));
            assert_eq!(FilterShape::of(&text).unwrap().roundings, [expected], "{test}");
        }
    }

    #[test]
    fn conditions_are_parameterized_one_by_one() {
        let text = Text::new("/* 7 */ SELECT 1  FROM t WHERE a = 'it''s' AND b IN (1, 2) AND c < 3");
        let shape = FilterShape::of(&text).unwrap();
        assert_eq!(shape.key, "SELECT 1 FROM t WHERE a = ? AND b IN (?, ?) AND c < ?");
        assert_eq!(shape.conditions[0], [Literal::Text("it's".into())]);
        assert!(shape.parameterized(&[1]).ends_with("a = 'it''s' AND b IN ($1, $2) AND c < 3"));
    }
}
