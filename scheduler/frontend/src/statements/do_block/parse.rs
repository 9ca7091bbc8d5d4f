//! Parses a `DO` block: the part of PL/pgSQL that has no variables. Statements and expressions stay text.
use ancho_core::{
    error::{Condition, Error, Result},
    limits::too_complex,
    sql_text::{Kind, Token, Verb, significant},
};

use super::conditions;

/// How deep blocks and `IF` may nest.
const MAX_DEPTH: usize = 32;
/// The words that end a list of statements.
const ENDINGS: [&str; 6] = ["end", "exception", "when", "elsif", "elseif", "else"];
const UNSUPPORTED: [&str; 12] =
    ["for", "foreach", "while", "loop", "case", "get", "open", "call", "assert", "exit", "continue", "<"];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Sql(String),
    /// `EXECUTE`, with the expression that gives the statements.
    Execute(String),
    Block(Block),
    /// The branches with their conditions, and those of `ELSE`.
    If(Vec<(String, Vec<Step>)>, Vec<Step>),
    Raise(Raise),
    /// `RAISE` alone, in a handler.
    RaiseAgain,
    Return,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Block {
    pub steps: Vec<Step>,
    /// Each with the SQLSTATEs that it catches, or their prefixes.
    pub handlers: Vec<(Vec<String>, Vec<Step>)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Level {
    /// Only PostgreSQL's log would get it.
    Log,
    Notice,
    Warning,
    Exception,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Raise {
    pub level: Level,
    /// The message around its placeholders, so one more than `arguments`.
    pub pieces: Vec<String>,
    pub arguments: Vec<String>,
}

pub(super) fn parse(sql: &str) -> Result<Block> {
    let mut tokens: Vec<Token<'_>> = significant(sql).skip(1).collect();
    while tokens.pop_if(|token| token.is(";")).is_some() {}
    let (body, language) = match tokens.as_slice() {
        [body] => (body, None),
        [word, language, body] | [body, word, language] if word.is("language") => (body, Some(language)),
        _ => return Err(syntax(format!("write {}", Verb::Do.syntax()))),
    };
    if language.is_some_and(|language| !language.text.trim_matches(['\'', '"']).eq_ignore_ascii_case("plpgsql")) {
        return Err(Error::unsupported("DO supports only the language plpgsql"));
    }
    let body = string(body).ok_or_else(|| syntax(format!("write {}", Verb::Do.syntax())))?;
    let mut parser = Parser { text: &body, tokens: significant(&body).collect(), at: 0 };
    let block = parser.block(0)?;
    parser.takes(";");
    if parser.at < parser.tokens.len() { Err(parser.unexpected("the end")) } else { Ok(block) }
}

/// What is between single quotes or dollar quotes.
fn string(token: &Token<'_>) -> Option<String> {
    if token.kind != Kind::Quoted || token.unterminated {
        return None;
    }
    match token.text.strip_prefix('$') {
        Some(rest) => {
            let tag = &token.text[..rest.find('$')? + 2];
            Some(token.text.strip_prefix(tag)?.strip_suffix(tag)?.to_owned())
        }
        None => Some(token.text.strip_prefix('\'')?.strip_suffix('\'')?.replace("''", "'")),
    }
}

fn syntax(text: impl Into<String>) -> Error {
    Error::invalid(text).with(Condition::Syntax)
}

fn unsupported(what: &str) -> Error {
    Error::unsupported(format!("{what} is not supported in a DO block"))
}

struct Parser<'a> {
    text: &'a str,
    tokens: Vec<Token<'a>>,
    at: usize,
}

impl Parser<'_> {
    fn is_at(&self, words: &[&str]) -> bool {
        self.tokens.get(self.at).is_some_and(|token| words.iter().any(|word| token.is(word)))
    }

    fn takes(&mut self, word: &str) -> bool {
        let is_next = self.is_at(&[word]);
        self.at += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, word: &str) -> Result<()> {
        if self.takes(word) { Ok(()) } else { Err(self.unexpected(word)) }
    }

    fn unexpected(&self, expected: &str) -> Error {
        // A string may be a secret.
        let found = self.tokens.get(self.at).map_or("its end", |token| match token.kind {
            Kind::Quoted => "a string",
            _ => token.text,
        });
        syntax(format!("syntax error in the DO block: expected {expected}, found {found}"))
    }

    /// The text up to one of these words, outside of parentheses and `CASE`.
    fn until(&mut self, ends: &[&str]) -> Result<String> {
        let (first, mut depth) = (self.at, 0_usize);
        while !(self.is_at(&[";"]) || (depth == 0 && self.is_at(ends))) && self.at < self.tokens.len() {
            if self.is_at(&["(", "[", "case"]) {
                depth += 1;
            } else if self.is_at(&[")", "]", "end"]) {
                depth = depth.saturating_sub(1);
            }
            self.at += 1;
        }
        let taken = &self.tokens[first..self.at];
        let (start, last) =
            taken.first().zip(taken.last()).ok_or_else(|| self.unexpected("a statement or expression"))?;
        Ok(self.text[start.start..last.start + last.text.len()].to_owned())
    }

    fn block(&mut self, depth: usize) -> Result<Block> {
        if self.takes("declare") && !self.is_at(&["begin"]) {
            return Err(unsupported("a variable"));
        }
        self.expect("BEGIN")?;
        let (steps, mut handlers) = (self.steps(depth)?, Vec::new());
        if self.takes("exception") {
            while handlers.is_empty() || self.is_at(&["when"]) {
                self.expect("WHEN")?;
                let mut states = vec![self.condition()?];
                while self.takes("or") {
                    states.push(self.condition()?);
                }
                self.expect("THEN")?;
                handlers.push((states, self.steps(depth)?));
            }
        }
        self.expect("END")?;
        Ok(Block { steps, handlers })
    }

    fn condition(&mut self) -> Result<String> {
        let is_code = self.takes("sqlstate");
        let token = *self.tokens.get(self.at).ok_or_else(|| self.unexpected("a condition"))?;
        let state = match is_code {
            true => string(&token).filter(|code| code.len() == 5).ok_or_else(|| self.unexpected("a SQLSTATE"))?,
            false => conditions::sqlstate(token.text)?.to_owned(),
        };
        self.at += 1;
        // That of a class stands for all its members.
        Ok(state.strip_suffix("000").unwrap_or(&state).to_owned())
    }

    fn steps(&mut self, depth: usize) -> Result<Vec<Step>> {
        if depth >= MAX_DEPTH {
            return Err(too_complex(format!("a DO block may be nested {MAX_DEPTH} levels deep")));
        }
        let mut steps = Vec::new();
        while !self.is_at(&ENDINGS) {
            steps.extend(self.step(depth + 1)?);
            self.expect(";")?;
        }
        Ok(steps)
    }

    fn step(&mut self, depth: usize) -> Result<Option<Step>> {
        Ok(Some(if self.takes("null") {
            return Ok(None);
        } else if self.is_at(&["begin", "declare"]) {
            Step::Block(self.block(depth)?)
        } else if self.takes("if") {
            self.branches(depth)?
        } else if self.takes("raise") {
            self.raise()?
        } else if self.takes("return") {
            Step::Return
        } else if self.takes("perform") {
            Step::Sql(format!("SELECT {}", self.until(&[])?))
        } else if self.takes("execute") {
            let statements = self.until(&["into", "using"])?;
            if self.is_at(&["into", "using"]) {
                return Err(unsupported("EXECUTE with INTO or USING"));
            }
            Step::Execute(statements)
        } else if self.is_at(&UNSUPPORTED) {
            return Err(unsupported(&self.tokens[self.at].text.to_ascii_uppercase()));
        } else if self.is_at(&["select"]) {
            return Err(unsupported("SELECT (write PERFORM)"));
        } else {
            Step::Sql(self.until(&[])?)
        }))
    }

    fn branches(&mut self, depth: usize) -> Result<Step> {
        let mut branches = Vec::new();
        while branches.is_empty() || self.takes("elsif") || self.takes("elseif") {
            let condition = self.until(&["then"])?;
            self.expect("THEN")?;
            branches.push((condition, self.steps(depth)?));
        }
        let otherwise = if self.takes("else") { self.steps(depth)? } else { Vec::new() };
        self.expect("END")?;
        self.expect("IF")?;
        Ok(Step::If(branches, otherwise))
    }

    fn raise(&mut self) -> Result<Step> {
        const LEVELS: [(&str, Level); 6] = [
            ("debug", Level::Log),
            ("log", Level::Log),
            ("info", Level::Notice),
            ("notice", Level::Notice),
            ("warning", Level::Warning),
            ("exception", Level::Exception),
        ];
        if self.is_at(&[";"]) {
            return Ok(Step::RaiseAgain);
        }
        let level = LEVELS.into_iter().find(|(word, _)| self.takes(word)).map_or(Level::Exception, |(_, level)| level);
        let format = self.tokens.get(self.at).and_then(string).ok_or_else(|| unsupported("RAISE without a message"))?;
        self.at += 1;
        let mut arguments = Vec::new();
        while self.takes(",") {
            arguments.push(self.until(&[",", "using"])?);
        }
        // A client acts on the options of an error, but only prints a notice.
        if self.takes("using") {
            if level == Level::Exception {
                return Err(unsupported("RAISE EXCEPTION with USING"));
            }
            self.until(&[])?;
        }
        let (mut pieces, mut piece, mut letters) = (Vec::new(), String::new(), format.chars().peekable());
        while let Some(letter) = letters.next() {
            if letter == '%' && letters.next_if_eq(&'%').is_none() {
                pieces.push(std::mem::take(&mut piece));
            } else {
                piece.push(letter);
            }
        }
        if pieces.len() != arguments.len() {
            return Err(syntax("RAISE needs one argument for each % in its message"));
        }
        pieces.push(piece);
        Ok(Step::Raise(Raise { level, pieces, arguments }))
    }
}
