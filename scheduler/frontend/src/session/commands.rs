//! Parses the statements about savepoints, prepared statements and the reset of a session.
use ancho_core::{
    error::{Condition, Error, Result},
    sql_text::{Kind, Scanner, Token, Verb},
};

pub use super::prepared::NamedStatement;

const MAX_NAME_BYTES: usize = 200;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionCommand {
    Savepoint(String),
    Release(String),
    RollBackTo(String),
    Prepare(String, NamedStatement),
    Deallocate(Deallocate),
    DiscardAll,
    DiscardTemporary,
    /// `SET CONSTRAINTS`, with each name after its schema. There are none for `ALL`.
    SetConstraints {
        names: Vec<(Option<String>, String)>,
        defers: bool,
    },
    /// `SET` or `RESET` of a setting such as `app.tenant`.
    SetCustom {
        name: String,
        value: Option<String>,
        is_local: bool,
    },
    ShowCustom(String),
    DiscardSequences,
    /// Releases what no session holds: channels or plans.
    Nothing,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Deallocate {
    All,
    Named(String),
}

impl SessionCommand {
    /// `None` for a statement of another kind.
    #[must_use]
    pub fn parse(sql: &str) -> Option<Result<Self>> {
        use Verb::{Discard, Prepare, Release, Rollback, Savepoint, Unlisten};
        let verb = Verb::of(sql);
        if verb == Verb::Set {
            return set_constraints(sql);
        }
        if !matches!(verb, Savepoint | Release | Rollback | Prepare | Verb::Deallocate | Discard | Unlisten) {
            return None;
        }
        let tokens = arguments(sql);
        let parsed = match (verb, tokens.as_slice()) {
            (Savepoint, rest) => name(rest).map(Self::Savepoint),
            (Release, rest) => name(without(rest, "savepoint")).map(Self::Release),
            (Rollback, rest) => match without(without(rest, "work"), "transaction") {
                [to, rest @ ..] if to.is("to") => {
                    let named = name(without(rest, "savepoint")).map(Self::RollBackTo);
                    return Some(named.ok_or_else(|| syntax_error("ROLLBACK TO [SAVEPOINT] name")));
                }
                _ => return None,
            },
            (Prepare, [first, rest @ ..]) => name(&[*first])
                .zip(NamedStatement::parse(sql, rest))
                .map(|(name, statement)| Self::Prepare(name, statement)),
            (Verb::Deallocate, rest) => match without(rest, "prepare") {
                [all] if all.is("all") => Some(Self::Deallocate(Deallocate::All)),
                rest => name(rest).map(Deallocate::Named).map(Self::Deallocate),
            },
            (Discard, [what]) if what.is("all") => Some(Self::DiscardAll),
            (Discard, [what]) if what.is("temp") || what.is("temporary") => Some(Self::DiscardTemporary),
            (Discard, [what]) if what.is("sequences") => Some(Self::DiscardSequences),
            (Discard, [what]) if what.is("plans") => Some(Self::Nothing),
            (Unlisten, [what]) if what.is("*") || name(&[*what]).is_some() => Some(Self::Nothing),
            _ => None,
        };
        Some(parsed.ok_or_else(|| syntax_error(verb.syntax())))
    }
}

fn set_constraints(sql: &str) -> Option<Result<SessionCommand>> {
    Scanner::DEFAULT.tokens(sql).filter(|token| !token.is_blank()).nth(1).filter(|word| word.is("constraints"))?;
    let qualified = |tokens: &[Token<'_>]| match tokens {
        [schema, dot, own] if dot.text == "." => Some((Some(name(&[*schema])?), name(&[*own])?)),
        _ => Some((None, name(tokens)?)),
    };
    let parsed = match arguments(sql).as_slice() {
        [_, names @ .., mode] if mode.is("deferred") || mode.is("immediate") => match names {
            [all] if all.is("all") => Some(Vec::new()),
            _ => names.split(|token| token.text == ",").map(qualified).collect(),
        }
        .map(|names| SessionCommand::SetConstraints { names, defers: mode.is("deferred") }),
        _ => None,
    };
    Some(parsed.ok_or_else(|| syntax_error("SET CONSTRAINTS {ALL | name, …} {DEFERRED | IMMEDIATE}")))
}

pub(crate) fn deallocates(sql: &str) -> Option<Deallocate> {
    if let SessionCommand::Deallocate(which) = SessionCommand::parse(sql)?.ok()? { Some(which) } else { None }
}

#[must_use]
pub fn failed_transaction() -> Error {
    Error::invalid("an earlier statement of the transaction failed; send ROLLBACK, or ROLLBACK TO a savepoint")
        .with(Condition::FailedTransaction)
}

pub(super) fn syntax_error(syntax: &str) -> Error {
    Error::invalid(format!("write {syntax}")).with(Condition::Syntax)
}

/// The tokens between the first word and the final semicolons.
pub(super) fn arguments(sql: &str) -> Vec<Token<'_>> {
    let tokens = Scanner::DEFAULT.tokens(sql).filter(|token| token.unterminated || !token.is_blank());
    let mut tokens: Vec<Token<'_>> = tokens.skip(1).collect();
    while tokens.pop_if(|token| token.is(";")).is_some() {}
    tokens
}

/// Without an optional keyword. If nothing follows it, it is a name.
fn without<'a, 'b>(tokens: &'a [Token<'b>], word: &str) -> &'a [Token<'b>] {
    match tokens {
        [first, rest @ ..] if first.is(word) && !rest.is_empty() => rest,
        _ => tokens,
    }
}

pub(super) fn name(tokens: &[Token<'_>]) -> Option<String> {
    let name = match tokens {
        [word] if word.kind == Kind::Word => word.text.to_ascii_lowercase(),
        [quoted] if !quoted.unterminated => quoted.text.strip_prefix('"')?.strip_suffix('"')?.replace("\"\"", "\""),
        _ => return None,
    };
    (1..=MAX_NAME_BYTES).contains(&name.len()).then_some(name)
}
