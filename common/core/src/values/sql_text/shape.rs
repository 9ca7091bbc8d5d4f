//! The shape of a statement: its tokens without the literals that applications vary from call to call.
//!
//! It is found without the parser, and only says which statements may share a template. Whether they do is decided by
//! planning the [parameterized](Shape::parameterized) text.
use std::{ops::Range, sync::Arc};

use super::{Kind, List, Literal, Token, Verb, text::MAX_SHORT_BYTES};

/// A longer query without a table has no shape.
const MAX_CONSTANT_BYTES: usize = 256;
/// After its first word, a short statement has none of these, apart from a `GROUP` right after its table.
const REFUSED: [&str; 8] = ["select", "join", "group", "union", "intersect", "except", "over", "of"];
/// Nor has an `UPDATE` or `DELETE` any of these.
const REFUSED_IN_CHANGES: [&str; 2] = ["using", "returning"];

#[derive(Debug, Clone)]
pub struct Shape {
    pub sql: Arc<str>,
    pub verb: Verb,
    /// In the order of the text: what `SET` assigns or adds, what `WHERE` compares with, or the cells of `VALUES`.
    pub literals: Vec<Literal>,
    /// The first list of the `WHERE` that may be one of keys. Its literals are not among the others.
    pub list: Option<List>,
    /// The highest `$n` of the text.
    pub placeholders: usize,
    /// If it may aggregate all rows of a table: the last part of that table's name.
    pub aggregated: Option<String>,
    /// Equal for statements that differ only in `literals`, `list`, comments and the length of white space.
    pub key: Arc<str>,
    /// If it has an `OFFSET`: the key without that number.
    pub key_of_all_pages: Option<String>,
    /// Where each literal is.
    places: Vec<Range<usize>>,
}

impl Shape {
    /// `None` where the significant `tokens` show that no short path runs it.
    pub(super) fn of(sql: &Arc<str>, verb: Verb, tokens: &[Token<'_>], placeholders: usize) -> Option<Self> {
        let (mut key, mut literals, mut places) =
            (String::with_capacity(sql.len().min(MAX_SHORT_BYTES)), Vec::new(), Vec::new());
        let (mut position, mut at, mut table, mut offset) = (Position::default(), 0, None, None);
        let mut list: Option<List> = None;
        while let Some(token) = tokens.get(at) {
            let before = at.checked_sub(1).map(|before| &tokens[before]);
            if before.is_some_and(|before| before.end() < token.start) {
                key.push(' ');
            }
            if position.clause == Clause::Where
                && list.is_none()
                && let Some((found, length)) = List::at(sql, tokens, at)
                && (is_change(verb) || found.is_lifted_in_query())
            {
                at += length;
                key.push_str(&found.key());
                position.has_equality = true;
                list = Some(found);
                continue;
            }
            if position.takes_literal(&tokens[..at])
                && let Some((literal, length)) = literal(sql, &tokens[at..])
                && position.ends_literal(&tokens[at + length - 1], tokens.get(at + length))
            {
                at += length;
                key.push('?');
                literals.push(literal);
                places.push(token.start..tokens[at - 1].end());
                continue;
            }
            if token.kind == Kind::Parameter {
                tokens.get(at + 1)?.text.parse::<u16>().ok()?;
            }
            if position.clause == Clause::From && before.is_some_and(|before| before.is("from") || before.text == ".") {
                table = Some(token.text.trim_matches('"'));
            }
            if before.is_some_and(|before| before.is("offset")) && token.text.bytes().all(|byte| byte.is_ascii_digit())
            {
                offset = Some((key.len(), key.len() + token.text.len()));
            }
            position.pass(verb, before, token)?;
            key.push_str(token.text);
            at += 1;
        }
        if sql.len() - list.as_ref().map_or(0, |list| list.place.len()) > MAX_SHORT_BYTES {
            return None;
        }
        if let Some(list) = list.as_mut().filter(|list| !list.is_bound()) {
            let first = placeholders + literals.len();
            list.parameters = first..first + list.parameters.len();
        }
        let may_aggregate = position.clause == Clause::Groups || (position.clause == Clause::From && sql.contains('('));
        let aggregated = table.filter(|_| may_aggregate).map(str::to_owned);
        let may_be_short = match (verb, position.clause) {
            (Verb::Insert, clause) => clause != Clause::Start,
            (Verb::Update | Verb::Delete, _) => position.has_equality,
            (_, Clause::Start) => sql.len() <= MAX_CONSTANT_BYTES && !sql.contains('('),
            _ => position.has_equality || aggregated.is_some(),
        };
        may_be_short.then(|| Self {
            sql: sql.clone(),
            verb,
            literals,
            list,
            placeholders,
            aggregated,
            key_of_all_pages: offset.map(|(start, end)| format!("{}?{}", &key[..start], &key[end..])),
            key: key.into(),
            places,
        })
    }

    /// The text with placeholders for its literals, numbered after its own, and then for one item of its list.
    pub fn parameterized(&self) -> String {
        let numbered = self.places.iter().zip(self.placeholders + 1..);
        let mut replaced: Vec<_> = numbered.map(|(place, number)| (place, format!("${number}"))).collect();
        replaced.extend(self.list.as_ref().map(|list| (&list.place, list.parameterized())));
        replaced.sort_by_key(|(place, _)| place.start);
        let (mut text, mut copied) = (String::new(), 0);
        for (place, parameters) in replaced {
            text.push_str(&self.sql[copied..place.start]);
            text.push_str(&parameters);
            copied = place.end;
        }
        text + &self.sql[copied..]
    }
}

fn is_change(verb: Verb) -> bool {
    matches!(verb, Verb::Update | Verb::Delete)
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Clause {
    #[default]
    Start,
    From,
    Set,
    Where,
    /// `GROUP BY` without a `WHERE`, and what follows it.
    Groups,
    Values,
    AfterValues,
}

/// What the tokens so far say about the next one.
#[derive(Default)]
struct Position {
    clause: Clause,
    /// For each open parenthesis, whether it lists values.
    open: Vec<bool>,
    /// `BETWEEN` and `AND` tokens that are still to come before a bound.
    bounds: u8,
    /// The last token was the `BETWEEN` or `AND` before a bound.
    at_bound: bool,
    has_equality: bool,
}

impl Position {
    fn in_list(&self, before: Option<&Token<'_>>) -> bool {
        self.open.last() == Some(&true) && before.is_some_and(|before| matches!(before.text, "(" | ","))
    }

    fn takes_literal(&self, passed: &[Token<'_>]) -> bool {
        if self.clause == Clause::Set {
            return self.open.is_empty() && awaits_value(passed);
        }
        let before = passed.last();
        let is_compared = self.at_bound || before.is_some_and(|before| matches!(before.text, "=" | "<" | ">"));
        self.in_list(before) || (self.clause == Clause::Where && is_compared)
    }

    /// Whether a literal that ends with `last` is a whole operand or cell.
    fn ends_literal(&self, last: &Token<'_>, next: Option<&Token<'_>>) -> bool {
        next.is_none_or(|next| {
            matches!(next.text, ")" | "," | ";")
                || (self.clause == Clause::Where && next.kind == Kind::Word && last.end() < next.start)
                || (self.clause == Clause::Set && next.is("where") && last.end() < next.start)
        })
    }

    /// `None` if the token rules a short path out.
    fn pass(&mut self, verb: Verb, before: Option<&Token<'_>>, token: &Token<'_>) -> Option<()> {
        let follows = |word: &str| before.is_some_and(|before| before.is(word));
        if token.is("between") {
            self.bounds = 2;
        }
        self.at_bound = self.bounds > 0 && (token.is("between") || token.is("and"));
        self.bounds -= u8::from(self.at_bound);
        self.has_equality |= self.clause == Clause::Where
            && (token.is("in") || (token.text == "=" && !["<", ">", "!"].into_iter().any(follows)));
        match (token.text, self.clause) {
            ("(" | ",", Clause::From) => return None,
            ("(", Clause::Where) => self.open.push(follows("in") || self.in_list(before)),
            ("(", clause) => self.open.push(clause == Clause::Values && self.open.is_empty()),
            (")", _) => _ = self.open.pop()?,
            _ if token.kind != Kind::Word || before.is_none() => {}
            (_, Clause::From) if token.is("group") => self.clause = Clause::Groups,
            _ if REFUSED.iter().any(|word| token.is(word)) => return None,
            _ if is_change(verb) && REFUSED_IN_CHANGES.iter().any(|word| token.is(word)) => return None,
            _ if !self.open.is_empty() => {}
            (_, Clause::Start) if matches!(verb, Verb::Select | Verb::Delete) && token.is("from") => {
                self.clause = Clause::From;
            }
            (_, Clause::Start) if verb == Verb::Update && token.is("set") => self.clause = Clause::Set,
            (_, Clause::Set) if token.is("from") => return None,
            (_, Clause::Start) if verb == Verb::Insert && token.is("values") => self.clause = Clause::Values,
            (_, Clause::From | Clause::Set) if token.is("where") => self.clause = Clause::Where,
            (_, Clause::Values) => self.clause = Clause::AfterValues,
            _ => {}
        }
        Some(())
    }
}

/// Whether the tokens end in `a =`, `a = a +` or `a = a -`.
fn awaits_value(passed: &[Token<'_>]) -> bool {
    match passed {
        [.., last] if last.text == "=" => true,
        [.., column, equals, operand, sign] => {
            equals.text == "=" && matches!(sign.text, "+" | "-") && column.text == operand.text
        }
        _ => false,
    }
}

/// The literal that the tokens begin with, and how many of them it takes.
pub(super) fn literal<'a>(sql: &'a str, tokens: &[Token<'a>]) -> Option<(Literal, usize)> {
    let quoted = |token: &Token<'a>| token.text.strip_prefix('\'')?.strip_suffix('\'');
    let first = tokens.first()?;
    if let Some(text) = quoted(first) {
        return Some((Literal::Text(text.replace("''", "'")), 1));
    }
    if first.is("date") {
        return Some((Literal::Date(quoted(tokens.get(1)?)?.to_owned()), 2));
    }
    if first.is("timestamp") {
        return Some((Literal::Timestamp(quoted(tokens.get(1)?)?.to_owned()), 2));
    }
    let joined = |at: usize| tokens.get(at).filter(|token| at == 0 || tokens[at - 1].end() == token.start);
    let digits = |at: usize| joined(at).filter(|token| token.text.bytes().all(|byte| byte.is_ascii_digit()));
    let mut last = usize::from(first.text == "-");
    digits(last)?;
    if joined(last + 1).is_some_and(|token| token.text == ".") && digits(last + 2).is_some() {
        last += 2;
    }
    Some((Literal::Number(sql[first.start..tokens[last].end()].to_owned()), last + 1))
}

#[cfg(test)]
mod tests {
    use super::{super::text::Text, *};

    fn shape(sql: &str) -> Option<Shape> {
        Text::new(sql).shape().cloned()
    }

    #[test]
    fn only_whole_operands_and_cells_become_parameters() {
        for (sql, expected) in [
            ("SELECT 1", "SELECT 1"),
            ("SELECT v + 1, k = 2 FROM t WHERE k=-3 LIMIT 4", "SELECT v + 1, k = 2 FROM t WHERE k=$1 LIMIT 4"),
            (
                "select * from t where a = $1 and b IN (1.5, NULL, 'x')",
                "select * from t where a = $1 and b IN ($2, NULL, $3)",
            ),
            (
                "SELECT v FROM t WHERE (a, b) IN ((1, 2), (3, f(4)))",
                "SELECT v FROM t WHERE (a, b) IN (($1, $2), ($3, f(4)))",
            ),
            ("SELECT v FROM t WHERE d = DATE '2020-01-01';", "SELECT v FROM t WHERE d = $1;"),
            (
                "SELECT v FROM t WHERE k = 1 AND v BETWEEN 2 AND 3 AND 4 < w",
                "SELECT v FROM t WHERE k = $1 AND v BETWEEN $2 AND $3 AND 4 < w",
            ),
            (
                "SELECT v FROM t WHERE a = 1 + 2 OR b = 1e3 OR c = x'00'",
                "SELECT v FROM t WHERE a = 1 + 2 OR b = 1e3 OR c = x'00'",
            ),
            ("INSERT INTO t (a, b) VALUES (1, 'x'), (f(2), -3)", "INSERT INTO t (a, b) VALUES ($1, $2), (f(2), $3)"),
            ("INSERT INTO t VALUES (1) RETURNING a, (2)", "INSERT INTO t VALUES ($1) RETURNING a, (2)"),
            ("DELETE FROM t WHERE k IN (1, 2) AND v > 3", "DELETE FROM t WHERE k IN ($1, $2) AND v > $3"),
            (
                "UPDATE t SET a = -1, b = b - 2, c = a + 3, d = 4 * d, e = f(5), g = 'x' WHERE k = 6",
                "UPDATE t SET a = $1, b = b - $2, c = a + 3, d = 4 * d, e = f(5), g = $3 WHERE k = $4",
            ),
        ] {
            assert_eq!(shape(sql).unwrap().parameterized(), expected);
        }
        let literals = shape("INSERT INTO t VALUES ('it''s', '', -1.50)").unwrap().literals;
        assert_eq!(literals, [Literal::Text("it's".into()), Literal::Text("".into()), Literal::Number("-1.50".into())]);
    }

    #[test]
    fn the_key_ignores_literals_and_comments() {
        let sql = "SELECT v FROM t WHERE k = 1";
        let key = shape(sql).unwrap().key;
        assert_eq!(shape("/* trace 7 */ SELECT v\n  FROM t WHERE k = 'x' -- y").unwrap().key, key);
        assert_ne!(shape("SELECT v FROM t WHERE k = $1").unwrap().key, key);
    }

    #[test]
    fn pages_have_keys_of_their_own_and_a_common_one() {
        let page = |end: &str| shape(&format!("SELECT v FROM t WHERE k = 1 {end}")).unwrap();
        let (first, second) = (page("OFFSET 5 LIMIT 5"), page("OFFSET 10 LIMIT 5"));
        assert_ne!(first.key, second.key);
        for own in [first, second] {
            assert_eq!(own.key_of_all_pages.as_deref(), Some("SELECT v FROM t WHERE k = ? OFFSET ? LIMIT 5"));
        }
        assert_eq!(page("LIMIT 5").key_of_all_pages, None);
    }

    #[test]
    fn an_aggregate_over_all_rows_names_its_table() {
        for (sql, table) in [
            ("SELECT count(*) FROM sales", Some("sales")),
            ("SELECT g, sum(v) FROM shop.\"Sales\" s GROUP BY s.g, h HAVING sum(v) > 3 ORDER BY 1, 2", Some("Sales")),
            ("SELECT count(*) FROM sales WHERE k = 1", None),
        ] {
            let shape = shape(sql).unwrap();
            assert_eq!((shape.aggregated.as_deref(), shape.literals.is_empty()), (table, table.is_some()), "{sql}");
        }
        assert!(shape("SELECT g, count(*) FROM sales WHERE k = 1 GROUP BY g").is_none());
    }

    #[test]
    fn other_statements_have_no_shape() {
        for sql in [
            "",
            "DELETE FROM t",
            "DELETE FROM t WHERE k > 1",
            "DELETE FROM t USING u WHERE k = 1",
            "DELETE FROM t WHERE k = 1 RETURNING v",
            "UPDATE t SET v = 1",
            "UPDATE t SET v = 1 FROM u WHERE k = 1",
            "UPDATE t SET v = (SELECT 1) WHERE k = 1",
            "SELECT * FROM t",
            "(SELECT * FROM t WHERE k = 1)",
            "SELECT * FROM t WHERE k >= 1",
            "SELECT * FROM t, u WHERE k = 1",
            "SELECT * FROM t JOIN u ON a = b WHERE k = 1",
            "SELECT * FROM t WHERE k IN (SELECT 1)",
            "SELECT * FROM t VERSION AS OF 3 WHERE k = 1",
            "/*+ disable_rules(all) */ SELECT * FROM t WHERE k = 1",
            "SELECT * FROM t WHERE k = q'[a' = 'b]'",
            "SELECT * FROM t WHERE k = 'open",
            "SELECT * FROM t WHERE k = 1)",
            "SELECT repeat('x', 9)",
            "INSERT INTO t SELECT 1",
            format!("INSERT INTO t VALUES ('{}')", "x".repeat(MAX_SHORT_BYTES)).as_str(),
        ] {
            assert!(shape(sql).is_none(), "{sql}");
        }
    }
}
