//! The parser of paths: DuckDB's plain ones, and the SQL/JSON path language.
use std::{cmp::Ordering, sync::Arc};

use ancho_core::{
    convert::quoted,
    error::{Condition, Error, Result},
};
use regex::Regex;
use serde_json::Value;

use super::decimal::Decimal;
use crate::regexes;

/// The parser recurses for each pair of brackets.
const MAX_NESTING: usize = 32;
/// The evaluation recurses for each accessor and operator.
const MAX_PARTS: usize = 200;
/// The level `last` of `.**{…}`.
pub(super) const LAST_LEVEL: usize = usize::MAX;

/// A path of the SQL/JSON path language.
pub(super) struct Path {
    /// `None` if it names no mode, which means `lax`.
    pub(super) is_strict: Option<bool>,
    pub(super) expr: Expr,
}

pub(super) enum Expr {
    Root,
    Current,
    Last,
    Variable(String),
    /// As JSON.
    Literal(String),
    Access(Box<Expr>, Vec<Accessor>),
    Signed {
        is_negative: bool,
        operand: Box<Expr>,
    },
    Arithmetic(Box<Expr>, char, Box<Expr>),
    Predicate(Box<Predicate>),
}

pub(super) enum Predicate {
    And(Box<Predicate>, Box<Predicate>),
    Or(Box<Predicate>, Box<Predicate>),
    Not(Box<Predicate>),
    IsUnknown(Box<Predicate>),
    Exists(Expr),
    Compare(Expr, fn(Ordering) -> bool, Expr),
    StartsWith(Expr, Expr),
    Matches(Expr, Arc<Regex>),
}

pub(super) enum Accessor {
    Key(String),
    /// Of a plain path: from the end if it is negative.
    Index(i64),
    AnyKey,
    AnyElement,
    /// The first and the last level, where the value itself has level 0.
    Descendants(usize, usize),
    /// Positions, or the ends of ranges.
    Subscripts(Vec<(Expr, Option<Expr>)>),
    Filter(Box<Predicate>),
    Type,
    Size,
    Numeric(fn(Decimal) -> Decimal),
}

/// The accessors of a plain path that starts with `$`. Its keys need no quotes, and it has no expressions.
pub(super) fn plain(text: &str) -> Result<Vec<Accessor>> {
    let mut parser = Parser::new(text, true);
    parser.expect("$")?;
    let accessors = parser.accessors()?;
    if parser.rest.is_empty() { Ok(accessors) } else { Err(parser.expected(".key, .\"key\" or [index]")) }
}

pub(super) fn standard(text: &str) -> Result<Path> {
    let mut parser = Parser::new(text, false);
    let is_strict = if parser.keyword("strict") { Some(true) } else { parser.keyword("lax").then_some(false) };
    let expr = parser.disjunction()?;
    if parser.rest.trim().is_empty() { Ok(Path { is_strict, expr }) } else { Err(parser.expected("the end")) }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    is_plain: bool,
    nesting: usize,
    parts: usize,
    /// How many of each enclose the current position.
    filters: usize,
    subscripts: usize,
}

/// Tokens.
impl<'a> Parser<'a> {
    fn new(text: &'a str, is_plain: bool) -> Self {
        Self { text, rest: text, is_plain, nesting: 0, parts: 0, filters: 0, subscripts: 0 }
    }

    fn invalid(&self, cause: &str) -> Error {
        let condition = if self.is_plain { Condition::BadArgument } else { Condition::Syntax };
        Error::invalid(format!("invalid JSON path {}: {cause}", quoted(self.text))).with(condition)
    }

    fn expected(&self, what: &str) -> Error {
        let place = if self.rest.is_empty() { "its end".to_owned() } else { quoted(self.rest) };
        self.invalid(&format!("expected {what} at {place}"))
    }

    fn unsupported(&self, what: &str) -> Error {
        Error::unsupported(format!("JSON path {}: {what} is not supported", quoted(self.text)))
    }

    fn count_part(&mut self) -> Result<()> {
        self.parts += 1;
        if self.is_plain || self.parts <= MAX_PARTS {
            return Ok(());
        }
        let message = format!("a JSON path may have at most {MAX_PARTS} accessors and operators");
        Err(Error::invalid(message).with(Condition::LimitExceeded))
    }

    fn nested(&mut self, parse: fn(&mut Self) -> Result<Expr>) -> Result<Expr> {
        if self.nesting == MAX_NESTING {
            let message = format!("a JSON path may be nested at most {MAX_NESTING} levels deep");
            return Err(Error::invalid(message).with(Condition::LimitExceeded));
        }
        self.nesting += 1;
        let expr = parse(self)?;
        self.nesting -= 1;
        Ok(expr)
    }

    fn peek(&mut self) -> &'a str {
        if !self.is_plain {
            self.rest = self.rest.trim_start();
        }
        self.rest
    }

    fn eat(&mut self, symbol: &str) -> bool {
        let Some(rest) = self.peek().strip_prefix(symbol) else { return false };
        self.rest = rest;
        true
    }

    fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.eat(symbol) { Ok(()) } else { Err(self.expected(symbol)) }
    }

    fn take_while(&mut self, mut belongs: impl FnMut(char) -> bool) -> &'a str {
        let all = self.rest;
        let (taken, rest) = all.split_at(all.find(|character: char| !belongs(character)).unwrap_or(all.len()));
        self.rest = rest;
        taken
    }

    fn word(&mut self) -> &'a str {
        self.peek();
        self.take_while(is_letter)
    }

    fn keyword(&mut self, keyword: &str) -> bool {
        let before = self.peek();
        let is_found = self.word().eq_ignore_ascii_case(keyword);
        if !is_found {
            self.rest = before;
        }
        is_found
    }

    /// A string in these quotes, if one follows. In a plain path, a backslash only protects the next character.
    fn string(&mut self, quote: &str) -> Result<Option<String>> {
        if !self.eat(quote) {
            return Ok(None);
        }
        let (mut content, mut is_escaped, is_plain) = (String::new(), false, self.is_plain);
        self.take_while(|character| {
            let is_inside = is_escaped || !quote.starts_with(character);
            is_escaped = !is_escaped && character == '\\';
            if is_inside && !(is_plain && is_escaped) {
                content.push(character);
            }
            is_inside
        });
        self.expect(quote)?;
        if is_plain || !content.contains('\\') {
            return Ok(Some(content));
        }
        let unescaped = serde_json::from_str::<String>(&format!("\"{content}\""));
        unescaped.map(Some).map_err(|_| self.unsupported("an escape that JSON does not have"))
    }

    fn required_string(&mut self) -> Result<String> {
        self.string("\"")?.ok_or_else(|| self.expected("a string"))
    }

    fn number(&mut self) -> Result<String> {
        let (before, mut previous) = (self.rest, ' ');
        let digits = self.take_while(|character| {
            let is_sign = matches!(character, '+' | '-') && matches!(previous, 'e' | 'E');
            previous = character;
            is_sign || character == '.' || is_letter(character)
        });
        let Some(number) = Decimal::parse(digits) else {
            self.rest = before;
            return Err(self.expected("a number"));
        };
        Ok(number.to_string())
    }
}

fn is_letter(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_' || !character.is_ascii()
}

/// Accessors.
impl Parser<'_> {
    fn accessors(&mut self) -> Result<Vec<Accessor>> {
        let mut all = Vec::new();
        loop {
            let accessor = if self.eat(".**") || (self.is_plain && self.eat("..*")) {
                self.descendants()?
            } else if self.is_plain && self.rest.starts_with("..") && !self.rest.starts_with("...") {
                // The second point stays for a key.
                let rest = self.rest;
                self.rest = &rest[if rest.starts_with("..[") { 2 } else { 1 }..];
                Accessor::Descendants(0, LAST_LEVEL)
            } else if self.eat(".") {
                self.member()?
            } else if self.eat("[") {
                let element = self.element()?;
                self.expect("]")?;
                element
            } else if !self.is_plain && self.eat("?") {
                self.filters += 1;
                let condition = self.parenthesized()?;
                self.filters -= 1;
                Accessor::Filter(self.predicate(condition)?)
            } else {
                return Ok(all);
            };
            self.count_part()?;
            all.push(accessor);
        }
    }

    fn descendants(&mut self) -> Result<Accessor> {
        if self.is_plain || !self.eat("{") {
            return Ok(Accessor::Descendants(0, LAST_LEVEL));
        }
        let first = self.level()?;
        let last = if self.keyword("to") { self.level()? } else { first };
        self.expect("}")?;
        Ok(Accessor::Descendants(first, last))
    }

    fn level(&mut self) -> Result<usize> {
        if self.keyword("last") { Ok(LAST_LEVEL) } else { self.word().parse().map_err(|_| self.expected("a level")) }
    }

    fn member(&mut self) -> Result<Accessor> {
        if self.eat("*") {
            return Ok(Accessor::AnyKey);
        }
        if let Some(key) = self.string("\"")? {
            return Ok(Accessor::Key(key));
        }
        let name = if self.is_plain { self.take_while(|next| !matches!(next, '.' | '[')) } else { self.word() };
        if name.is_empty() || (!self.is_plain && name.starts_with(|first: char| first.is_ascii_digit())) {
            return Err(self.expected("a key"));
        }
        if self.is_plain || !self.eat("(") {
            return Ok(Accessor::Key(name.to_owned()));
        }
        let method = match name.to_ascii_lowercase().as_str() {
            "type" => Accessor::Type,
            "size" => Accessor::Size,
            "abs" => Accessor::Numeric(Decimal::abs),
            "floor" => Accessor::Numeric(Decimal::floor),
            "ceiling" => Accessor::Numeric(Decimal::ceiling),
            _ => return Err(self.unsupported(&format!("the method {}", quoted(name)))),
        };
        self.expect(")")?;
        Ok(method)
    }

    fn element(&mut self) -> Result<Accessor> {
        if self.eat("*") {
            return Ok(Accessor::AnyElement);
        }
        if self.is_plain {
            for quote in ["\"", "'"] {
                if let Some(key) = self.string(quote)? {
                    return Ok(Accessor::Key(key));
                }
            }
            let index = self.take_while(|next| next != ']');
            let index = index.strip_prefix('#').filter(|from_end| from_end.starts_with('-')).unwrap_or(index);
            return index.parse().map(Accessor::Index).map_err(|_| self.invalid("expected .key, .\"key\" or [index]"));
        }
        self.subscripts += 1;
        let mut all = Vec::new();
        while all.is_empty() || self.eat(",") {
            self.count_part()?;
            let first = self.subscript()?;
            all.push((first, if self.keyword("to") { Some(self.subscript()?) } else { None }));
        }
        self.subscripts -= 1;
        Ok(Accessor::Subscripts(all))
    }

    fn subscript(&mut self) -> Result<Expr> {
        let position = self.nested(Self::sum)?;
        self.value(position)
    }
}

/// Expressions, from the weakest operator to the strongest.
impl Parser<'_> {
    fn predicate(&self, expr: Expr) -> Result<Box<Predicate>> {
        match expr {
            Expr::Predicate(predicate) => Ok(predicate),
            _ => Err(self.invalid("a value stands for a condition")),
        }
    }

    fn value(&self, expr: Expr) -> Result<Expr> {
        if matches!(expr, Expr::Predicate(_)) { Err(self.invalid("a condition stands for a value")) } else { Ok(expr) }
    }

    fn tested(&mut self, predicate: Predicate) -> Result<Expr> {
        self.count_part().map(|()| Expr::Predicate(Box::new(predicate)))
    }

    fn parenthesized(&mut self) -> Result<Expr> {
        self.expect("(")?;
        let inner = self.nested(Self::disjunction)?;
        self.expect(")")?;
        Ok(inner)
    }

    fn disjunction(&mut self) -> Result<Expr> {
        let mut left = self.conjunction()?;
        while self.eat("||") {
            let right = self.conjunction()?;
            let either = Predicate::Or(self.predicate(left)?, self.predicate(right)?);
            left = self.tested(either)?;
        }
        Ok(left)
    }

    fn conjunction(&mut self) -> Result<Expr> {
        let mut left = self.comparison()?;
        while self.eat("&&") {
            let right = self.comparison()?;
            let both = Predicate::And(self.predicate(left)?, self.predicate(right)?);
            left = self.tested(both)?;
        }
        Ok(left)
    }

    fn comparison(&mut self) -> Result<Expr> {
        const OPERATORS: [(&str, fn(Ordering) -> bool); 7] = [
            ("==", Ordering::is_eq),
            ("!=", Ordering::is_ne),
            ("<>", Ordering::is_ne),
            ("<=", Ordering::is_le),
            (">=", Ordering::is_ge),
            ("<", Ordering::is_lt),
            (">", Ordering::is_gt),
        ];
        if self.eat("!") {
            let operand = self.primary()?;
            let negation = Predicate::Not(self.predicate(operand)?);
            return self.tested(negation);
        }
        let left = self.sum()?;
        let operator = OPERATORS.into_iter().find(|(symbol, _)| self.eat(symbol));
        let predicate = if let Some((_, holds)) = operator {
            let right = self.sum()?;
            Predicate::Compare(self.value(left)?, holds, self.value(right)?)
        } else if self.keyword("starts") {
            let prefix = if self.keyword("with") { self.primary()? } else { return Err(self.expected("with")) };
            Predicate::StartsWith(self.value(left)?, self.value(prefix)?)
        } else if self.keyword("like_regex") {
            Predicate::Matches(self.value(left)?, self.regex()?)
        } else if self.keyword("is") {
            if !self.keyword("unknown") {
                return Err(self.expected("unknown"));
            }
            Predicate::IsUnknown(self.predicate(left)?)
        } else {
            return Ok(left);
        };
        self.tested(predicate)
    }

    fn regex(&mut self) -> Result<Arc<Regex>> {
        let pattern = self.required_string()?;
        let flags = if self.keyword("flag") { self.required_string()? } else { String::new() };
        if let Some(other) = flags.chars().find(|flag| !"imsq".contains(*flag)) {
            return Err(self.unsupported(&format!("the flag '{other}' of like_regex")));
        }
        let pattern = if flags.contains('q') { regex::escape(&pattern) } else { pattern };
        let flags: String = "ims".chars().filter(|flag| flags.contains(*flag)).collect();
        regexes::compiled(&pattern, &flags).ok_or_else(|| {
            let message = format!("{} is not a valid regular expression", quoted(&pattern));
            Error::invalid(message).with(Condition::BadPattern)
        })
    }

    fn sum(&mut self) -> Result<Expr> {
        self.operations(&['+', '-'], Self::product)
    }

    fn product(&mut self) -> Result<Expr> {
        self.operations(&['*', '/', '%'], Self::signed)
    }

    fn operations(&mut self, operators: &[char], operand: fn(&mut Self) -> Result<Expr>) -> Result<Expr> {
        let mut left = operand(self)?;
        while let Some(operator) = self.peek().chars().next().filter(|next| operators.contains(next)) {
            self.rest = &self.peek()[1..];
            self.count_part()?;
            let right = operand(self)?;
            left = Expr::Arithmetic(Box::new(self.value(left)?), operator, Box::new(self.value(right)?));
        }
        Ok(left)
    }

    fn signed(&mut self) -> Result<Expr> {
        let is_negative = self.eat("-");
        if is_negative || self.eat("+") {
            let operand = self.nested(Self::signed)?;
            return Ok(Expr::Signed { is_negative, operand: Box::new(self.value(operand)?) });
        }
        let start = self.primary()?;
        let accessors = self.accessors()?;
        Ok(if accessors.is_empty() { start } else { Expr::Access(Box::new(start), accessors) })
    }

    fn primary(&mut self) -> Result<Expr> {
        let before = self.peek();
        if before.starts_with('(') {
            return self.parenthesized();
        } else if before.starts_with(|first: char| first.is_ascii_digit() || first == '.') {
            return self.number().map(Expr::Literal);
        } else if let Some(string) = self.string("\"")? {
            return Ok(Expr::Literal(Value::from(string).to_string()));
        } else if self.eat("$") {
            return Ok(match self.take_while(is_letter) {
                "" if self.rest.starts_with('"') => Expr::Variable(self.required_string()?),
                "" => Expr::Root,
                name => Expr::Variable(name.to_owned()),
            });
        } else if self.eat("@") {
            return if self.filters > 0 { Ok(Expr::Current) } else { Err(self.invalid("@ stands outside a filter")) };
        }
        match self.word().to_ascii_lowercase().as_str() {
            word @ ("true" | "false" | "null") => Ok(Expr::Literal(word.to_owned())),
            "last" if self.subscripts > 0 => Ok(Expr::Last),
            "last" => Err(self.invalid("last stands outside a subscript")),
            "exists" => {
                let operand = self.parenthesized()?;
                let exists = Predicate::Exists(self.value(operand)?);
                self.tested(exists)
            }
            _ => {
                self.rest = before;
                Err(self.expected("a value"))
            }
        }
    }
}
