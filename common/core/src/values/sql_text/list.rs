//! The list of keys of a `SELECT`, `UPDATE` or `DELETE`. A [shape](super::Shape) has one item in its place, so that one
//! template serves lists of any length.
use std::ops::Range;

use super::{Kind, Literal, Token, shape::literal, text::MAX_SHORT_BYTES};

/// The items of an `IN` list of up to so many stay separate parameters, which any column can be compared with.
const MAX_SEPARATE_ITEMS: usize = 8;
/// The same for the lists and arrays of a query, which more often filter other columns.
const MAX_SEPARATE_IN_QUERY: usize = 64;

/// `IN (1, 2, …)`, `IN ((1, 'a'), …)`, `= ANY(ARRAY[1, 2, …])` or `= ANY($1)`.
#[derive(Debug, Clone)]
pub struct List {
    /// The positions of the parameters that stand for one item.
    pub parameters: Range<usize>,
    /// Item by item. Empty if the list is the value of its parameter.
    pub literals: Vec<Literal>,
    /// Whether it follows `ANY`.
    pub is_array: bool,
    /// Where it is, with its operator.
    pub(super) place: Range<usize>,
}

impl List {
    /// The list whose operator is the token `at`, and how many tokens they take. The parameters of a list of literals
    /// still count from 0.
    pub(super) fn at(sql: &str, tokens: &[Token<'_>], at: usize) -> Option<(Self, usize)> {
        let (operand, operator) = (tokens.get(at.checked_sub(1)?)?, &tokens[at]);
        let ends_operand = matches!(operand.kind, Kind::Word | Kind::Quoted) || operand.text == ")";
        if !ends_operand || operand.is("not") {
            return None;
        }
        let mut reader = Reader { sql, tokens, at: at + 1, literals: Vec::new() };
        let is_array = operator.text == "=";
        let parameters = if is_array {
            reader.array()?
        } else if operator.is("in") {
            reader.items()?
        } else {
            return None;
        };
        let place = operator.start..tokens[reader.at - 1].end();
        Some((Self { parameters, literals: reader.literals, is_array, place }, reader.at - at))
    }

    /// Whether a query's shape has one item in its place.
    pub(super) fn is_lifted_in_query(&self) -> bool {
        self.is_bound() || self.literals.len() > MAX_SEPARATE_IN_QUERY * self.parameters.len()
    }

    /// Whether the client binds it.
    pub fn is_bound(&self) -> bool {
        self.literals.is_empty()
    }

    /// What the key of a shape has in its place. The last mark keeps the next token apart from the number.
    pub(super) fn key(&self) -> String {
        match self.is_bound() {
            true => format!("IN ?${}?", self.parameters.end),
            false => format!("IN ?{}?", self.parameters.len()),
        }
    }

    /// What the parameterized text has in its place.
    pub(super) fn parameterized(&self) -> String {
        let item: Vec<String> = self.parameters.clone().map(|position| format!("${}", position + 1)).collect();
        match item.as_slice() {
            [only] => format!(" IN ({only})"),
            row => format!(" IN (({}))", row.join(", ")),
        }
    }
}

struct Reader<'a> {
    sql: &'a str,
    tokens: &'a [Token<'a>],
    at: usize,
    literals: Vec<Literal>,
}

impl Reader<'_> {
    /// Passes the next token if it is this one.
    fn skip(&mut self, text: &str) -> bool {
        let is_next = self.tokens.get(self.at).is_some_and(|token| token.is(text));
        self.at += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, text: &str) -> Option<()> {
        self.skip(text).then_some(())
    }

    /// Reads literals between commas, and the token that closes them. Returns how many they were.
    fn literals_until(&mut self, closing: &str) -> Option<usize> {
        let before = self.literals.len();
        loop {
            let (value, length) = literal(self.sql, &self.tokens[self.at..])?;
            self.literals.push(value);
            self.at += length;
            if !self.skip(",") {
                return self.expect(closing).map(|()| self.literals.len() - before);
            }
        }
    }

    /// What follows `IN`.
    fn items(&mut self) -> Option<Range<usize>> {
        self.expect("(")?;
        let mut width = 1;
        if self.skip("(") {
            width = self.literals_until(")")?;
            while self.skip(",") {
                self.expect("(")?;
                self.literals_until(")").filter(|count| *count == width)?;
            }
            self.expect(")")?;
        } else {
            self.literals_until(")")?;
        }
        (self.literals.len() > MAX_SEPARATE_ITEMS * width).then_some(0..width)
    }

    /// What follows `=`.
    fn array(&mut self) -> Option<Range<usize>> {
        self.expect("any")?;
        self.expect("(")?;
        let position = if self.skip("array") {
            self.expect("[")?;
            self.literals_until("]")?;
            0
        } else {
            let number = parameter(self.tokens.get(self.at..self.at + 2)?)?;
            // Anywhere else, the parameter would have to be the list too.
            let uses = self.tokens.windows(2).filter(|pair| parameter(pair) == Some(number));
            if self.sql.len() > MAX_SHORT_BYTES || uses.count() > 1 {
                return None;
            }
            self.at += 2;
            usize::from(number).checked_sub(1)?
        };
        self.expect(")")?;
        Some(position..position + 1)
    }
}

/// The `n` of `$n`.
fn parameter(tokens: &[Token<'_>]) -> Option<u16> {
    match tokens {
        [sign, number] if sign.kind == Kind::Parameter => number.text.parse().ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Shape, Text, text::MAX_SHORT_BYTES};

    fn shape(condition: &str) -> Option<Shape> {
        Text::new(&format!("DELETE FROM t WHERE {condition}")).shape().cloned()
    }

    fn numbers(count: i32) -> String {
        (0..count).map(|number| (number - 1).to_string()).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn one_item_stands_for_the_first_long_list() {
        let (nine, rows) = (numbers(9), ["(1, 'x')"; 9].join(", "));
        for (condition, expected, literals) in [
            (format!("k IN ({nine}) AND v = 2 AND w = $1"), "k  IN ($3) AND v = $2 AND w = $1", 9),
            (format!("v IN (1, 2) AND (a, b) IN ({rows})"), "v IN ($1, $2) AND (a, b)  IN (($3, $4))", 18),
            ("k=ANY(ARRAY['a', 'b'])".to_owned(), "k IN ($1)", 2),
            ("v = $1 AND k = any ($2) AND w = 3".to_owned(), "v = $1 AND k  IN ($2) AND w = $3", 0),
            ("k = ANY($1) AND v = ANY($2)".to_owned(), "k  IN ($1) AND v = ANY($2)", 0),
        ] {
            let shape = shape(&condition).unwrap();
            assert_eq!(shape.parameterized(), format!("DELETE FROM t WHERE {expected}"));
            assert_eq!(shape.list.unwrap().literals.len(), literals, "{condition}");
        }
    }

    #[test]
    fn its_length_changes_neither_the_key_nor_the_limit() {
        let of = |count| shape(&format!("k IN ({})", numbers(count)));
        assert_eq!(of(9).unwrap().key, of(10_000).unwrap().key);
        assert_ne!(shape("k = ANY($1)").unwrap().key, of(9).unwrap().key);
        assert!(of(100_000).is_none());
        assert!(shape(&format!("k IN ({}) AND v = '{}'", numbers(9), "x".repeat(MAX_SHORT_BYTES))).is_none());
    }

    #[test]
    fn a_query_keeps_more_items_separate() {
        let of = |list: String| Text::new(&format!("SELECT v FROM t WHERE k {list} LIMIT 3")).shape().cloned().unwrap();
        let listed = |count| of(format!("IN ({})", numbers(count)));
        assert_eq!(listed(65).key, listed(2000).key);
        assert_eq!(listed(65).parameterized(), "SELECT v FROM t WHERE k  IN ($1) LIMIT 3");
        assert!(listed(64).list.is_none() && of("= ANY(ARRAY[1, 2])".to_owned()).list.is_none());
        assert!(of("= ANY($1)".to_owned()).list.unwrap().is_bound());
    }

    #[test]
    fn a_stray_digit_does_not_give_it_the_key_of_another_list() {
        let key = |condition: &str| shape(condition).unwrap().key;
        assert_ne!(key("k = ANY($1)1"), key("k = ANY($11)"));
        let rows = vec![format!("({})", numbers(12)); 9].join(", ");
        assert_ne!(key(&format!("k IN ({})2", numbers(9))), key(&format!("k IN ({rows})")));
    }

    #[test]
    fn other_lists_stay_as_they_are() {
        let nine = numbers(9);
        for condition in [
            format!("k IN ({})", numbers(8)),
            format!("k = 1 AND v NOT IN ({nine})"),
            format!("k IN ({nine}, NULL)"),
            format!("k IN ({nine} + 1)"),
            format!("(a, b) IN ({}, (1, 2, 3))", ["(1, 2)"; 9].join(", ")),
            "k = 1 AND v <= ANY($1)".to_owned(),
            "k = ANY($1) OR k = $1".to_owned(),
            "k = ANY(ARRAY[])".to_owned(),
            "k = ANY($0)".to_owned(),
        ] {
            assert!(shape(&condition).unwrap().list.is_none(), "{condition}");
        }
    }
}
