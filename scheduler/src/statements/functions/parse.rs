//! Reads `CREATE FUNCTION` and `DROP FUNCTION`.
use std::collections::HashSet;

use ancho_control::state::functions::{
    Bindings, Function, FunctionType, MAX_FUNCTION_BYTES, Parameter, Volatility, bad_function,
};
use ancho_core::ignored::note;
use ancho_core::{
    dialect::{SqlDialect, folded},
    error::{Culprit, Error, Result},
    limits::too_large,
    sql_text::{Text, Verb, position_of, significant},
};
use ancho_planner::catalog::{functions::FunctionName, names::Names, object_name, scope::Scope};
use ancho_sql::parse::statement::{after_keywords, end, expect, takes};
use datafusion::logical_expr::sqlparser::{
    ast::{DataType, ExactNumberInfo},
    parser::Parser,
    tokenizer::{Span, Token},
};

use super::{FunctionStatement, Target, places::Places};
use crate::statements::reading::{syntax, unreadable};

#[rustfmt::skip]
const PSEUDO_TYPES: [&str; 8] = [
    "anyarray", "anycompatible", "anyelement", "anynonarray", "event_trigger", "record", "trigger", "void",
];
/// Options that cannot change a result.
const IGNORED: [&str; 5] = ["PARALLEL SAFE", "PARALLEL RESTRICTED", "PARALLEL UNSAFE", "LEAKPROOF", "NOT LEAKPROOF"];
const REFUSED: [&str; 7] =
    ["SECURITY DEFINER", "EXTERNAL SECURITY DEFINER", "BEGIN ATOMIC", "SET", "SUPPORT", "TRANSFORM", "WINDOW"];

/// Whether a text that begins with `CREATE` or `DROP` is about a function.
pub(in crate::statements) fn is_about_function(text: &Text) -> bool {
    let object = significant(text).skip(1).find(|token| !token.is("OR") && !token.is("REPLACE"));
    object.is_some_and(|token| token.is("FUNCTION"))
}

pub(in crate::statements) fn statement(text: &Text, names: &Names<'_>) -> Result<FunctionStatement> {
    if text.len() > MAX_FUNCTION_BYTES {
        return Err(too_large(format!("a statement about functions exceeds the limit of {MAX_FUNCTION_BYTES} bytes")));
    }
    if text.verb() == Verb::Drop {
        return after_keywords(text, |parser| drop_functions(parser, names));
    }
    let (head, returned) = split_at_return(text);
    after_keywords(&Text::new(head), |parser| create(parser, text, returned, names))
}

/// The statement before `RETURN`, and the expression after it as written, with its byte offset.
fn split_at_return(sql: &str) -> (&str, Option<(&str, usize)>) {
    let (mut depth, mut is_past_parameters) = (0, false);
    let mut tokens = significant(sql).skip_while(|token| {
        depth += i32::from(token.is("(")) - i32::from(token.is(")"));
        is_past_parameters |= token.is(")");
        !(depth == 0 && is_past_parameters && token.is("RETURN"))
    });
    let Some(word) = tokens.next() else { return (sql, None) };
    let last = tokens.filter(|token| !token.is(";")).last().unwrap_or(word);
    let end = last.start + last.text.len();
    let value = sql[word.start + word.text.len()..end].trim_start();
    (&sql[..word.start], Some((value, end - value.len())))
}

fn unsupported(what: &str) -> Error {
    Error::unsupported(format!("a function with {what} is not supported"))
}

fn create(
    parser: &mut Parser<'_>,
    text: &Text,
    returned: Option<(&str, usize)>,
    names: &Names<'_>,
) -> Result<FunctionStatement> {
    let or_replace = takes(parser, "OR REPLACE");
    expect(parser, "FUNCTION").map_err(syntax)?;
    if takes(parser, "IF NOT EXISTS") {
        return Err(Error::unsupported("CREATE FUNCTION IF NOT EXISTS is not supported; write OR REPLACE"));
    }
    let mut name = parser.parse_object_name(false).map_err(unreadable)?;
    names.created(&mut name, false)?;
    let listed = parameters(parser).map_err(|error| error.at(parser.get_current_token().span))?;
    let (mut parameters, mut types, mut seen, mut repeated) = (Vec::new(), Vec::new(), HashSet::new(), None::<Span>);
    for (parameter, name_span, type_span) in listed {
        if parameter.name.clone().is_some_and(|own| !seen.insert(own)) {
            repeated = repeated.or(Some(name_span));
        }
        parameters.push(parameter);
        types.push(type_span);
    }
    let repeated = repeated.unwrap_or(Span::empty());
    let Options { returns, language, volatility, is_strict, body } =
        options(parser, text).map_err(|error| error.at(parser.get_current_token().span))?;
    let (sql, start, length) = match (body, returned) {
        (None, Some(("", _))) => return Err(syntax("RETURN needs an expression")),
        (None, Some((value, start))) => (format!("SELECT {value}"), start, value.len()),
        (Some(_), None) if language.is_none() => return Err(bad_function("a function with AS needs LANGUAGE SQL")),
        (Some((query, start)), None) => (query.clone(), start, query.len()),
        _ => return Err(bad_function("a function has one body: write RETURN and an expression")),
    };
    let (returns, span) = returns.ok_or_else(|| bad_function("a function needs RETURNS and a type"))?;
    types.push(span);
    let function = Function {
        name: object_name(&name)?,
        parameters,
        returns,
        volatility: volatility.unwrap_or(Volatility::Volatile),
        is_strict: is_strict.unwrap_or(false),
        sql: SqlDialect::parsing().view(&sql),
        bindings: Bindings::new(),
        owner: None,
    };
    Ok(FunctionStatement::Create {
        function,
        or_replace,
        places: Box::new(Places { statement: text.clone(), types, repeated, start, length }),
    })
}

#[derive(Default)]
struct Options {
    returns: Option<(FunctionType, Span)>,
    language: Option<()>,
    volatility: Option<Volatility>,
    is_strict: Option<bool>,
    /// With its byte offset.
    body: Option<(String, usize)>,
}

fn once<T>(option: &mut Option<T>, value: T) -> Result<()> {
    option.replace(value).map_or(Ok(()), |_| Err(syntax("an option of the function is repeated or contradicted")))
}

/// Reads up to the end of the statement.
fn options(parser: &mut Parser<'_>, sql: &str) -> Result<Options> {
    let volatilities =
        [("IMMUTABLE", Volatility::Immutable), ("STABLE", Volatility::Stable), ("VOLATILE", Volatility::Volatile)];
    let mut options = Options::default();
    loop {
        if takes(parser, "STRICT") || takes(parser, "RETURNS NULL ON NULL INPUT") {
            once(&mut options.is_strict, true)?;
        } else if takes(parser, "CALLED ON NULL INPUT") {
            once(&mut options.is_strict, false)?;
        } else if takes(parser, "RETURNS SETOF") || takes(parser, "RETURNS TABLE") {
            return Err(unsupported("RETURNS SETOF or TABLE"));
        } else if takes(parser, "RETURNS") {
            let span = parser.peek_token_ref().span;
            once(&mut options.returns, (function_type(parser.parse_data_type().map_err(unreadable)?)?, span))?;
        } else if let Some((_, volatility)) = volatilities.into_iter().find(|(word, _)| takes(parser, word)) {
            once(&mut options.volatility, volatility)?;
        } else if takes(parser, "LANGUAGE") {
            let language = parser.parse_identifier().map_err(unreadable)?.value;
            if !language.eq_ignore_ascii_case("sql") {
                return Err(Error::unsupported(format!("LANGUAGE {language} is not supported; only SQL is")));
            }
            once(&mut options.language, ())?;
        } else if takes(parser, "AS") {
            let quoted = parser.next_token();
            let (body, opening) = match quoted.token {
                Token::DollarQuotedString(string) => (string.value, 2 + string.tag.map_or(0, |tag| tag.len())),
                Token::SingleQuotedString(text) => (text, 1),
                Token::EscapedStringLiteral(text) => (text, 2),
                other => return Err(syntax(format!("AS needs the body in quotes, not {other}"))),
            };
            let [line, column] =
                [quoted.span.start.line, quoted.span.start.column].map(|count| usize::try_from(count).unwrap_or(0));
            let start = position_of(sql, Culprit::Token(line, column, None)).unwrap_or(0);
            once(&mut options.body, (body, start + opening))?;
        } else if takes(parser, "COST") {
            parser.parse_number_value().map_err(unreadable)?;
            note("COST");
        } else if let Some(option) = IGNORED.into_iter().find(|words| takes(parser, words)) {
            note(option);
        } else if let Some(option) = REFUSED.into_iter().find(|words| takes(parser, words)) {
            return Err(unsupported(option));
        } else if !takes(parser, "SECURITY INVOKER") && !takes(parser, "EXTERNAL SECURITY INVOKER") {
            return end(parser).map(|()| options).map_err(|why| syntax(why).at(parser.peek_token_ref().span));
        }
    }
}

fn parameters(parser: &mut Parser<'_>) -> Result<Vec<(Parameter, Span, Span)>> {
    parser.expect_token(&Token::LParen).map_err(unreadable)?;
    let mut all = Vec::new();
    while !parser.consume_token(&Token::RParen) {
        if !all.is_empty() {
            parser.expect_token(&Token::Comma).map_err(unreadable)?;
        }
        all.push(parameter(parser)?);
    }
    Ok(all)
}

/// `[IN] [name] [IN] type`, and where the name and the type begin.
fn parameter(parser: &mut Parser<'_>) -> Result<(Parameter, Span, Span)> {
    let mut name = None;
    let mut name_span = Span::empty();
    loop {
        takes(parser, "IN");
        if let Some(mode) = ["OUT", "INOUT", "VARIADIC"].into_iter().find(|mode| takes(parser, mode)) {
            return Err(unsupported(&format!("a parameter that is {mode}")));
        }
        let span = parser.peek_token_ref().span;
        // Only what follows tells a type from a name.
        let last_type = parser.maybe_parse(|parser| {
            let data_type = parser.parse_data_type()?;
            if takes(parser, "DEFAULT") || parser.consume_token(&Token::Eq) {
                return Ok(None);
            }
            match parser.peek_token().token {
                Token::Comma | Token::RParen => Ok(Some(data_type)),
                _ => parser.expected("a comma", parser.peek_token()),
            }
        });
        match last_type.map_err(unreadable)? {
            Some(Some(data_type)) => {
                return Ok((Parameter { name, data_type: function_type(data_type)? }, name_span, span));
            }
            Some(None) => return Err(unsupported("a default for a parameter")),
            None if name.is_none() => {
                name = Some(folded(&parser.parse_identifier().map_err(unreadable)?));
                name_span = span;
            }
            None => return Err(syntax("write each parameter as [name] type")),
        }
    }
}

/// Its OID is found when the statement runs.
fn function_type(data_type: DataType) -> Result<FunctionType> {
    let data_type = match data_type {
        other if !SqlDialect::parsing().is_postgresql() => other,
        // PostgreSQL neither cuts nor rounds arguments and results.
        DataType::Varchar(_) | DataType::CharacterVarying(_) | DataType::CharVarying(_) => DataType::Varchar(None),
        DataType::Char(_) | DataType::Character(_) => DataType::Char(None),
        DataType::Numeric(_) | DataType::Decimal(_) => DataType::Numeric(ExactNumberInfo::None),
        other => other,
    };
    let sql = data_type.to_string();
    if PSEUDO_TYPES.iter().any(|name| name.eq_ignore_ascii_case(&sql)) {
        return Err(unsupported(&format!("the type {sql}")));
    }
    Ok(FunctionType { sql, oid: 0 })
}

/// Reads the name of a function, and the types of its parameters if they follow.
pub(in crate::statements) fn target(parser: &mut Parser<'_>, names: &Names<'_>) -> Result<Target> {
    let scope = if let Names::Session { scope, .. } = names { Scope::clone(scope) } else { Scope::default() };
    let name = FunctionName::of(&parser.parse_object_name(false).map_err(unreadable)?, &scope)?;
    let listed = (parser.peek_token().token == Token::LParen).then(|| parameters(parser)).transpose()?;
    let types = listed.map(|all| all.into_iter().map(|(parameter, ..)| parameter.data_type.sql).collect());
    Ok(Target { name, types })
}

fn drop_functions(parser: &mut Parser<'_>, names: &Names<'_>) -> Result<FunctionStatement> {
    expect(parser, "FUNCTION").map_err(syntax)?;
    let (if_exists, mut targets) = (takes(parser, "IF EXISTS"), Vec::new());
    while targets.is_empty() || parser.consume_token(&Token::Comma) {
        targets.push(target(parser, names)?);
    }
    let cascade = !takes(parser, "RESTRICT") && takes(parser, "CASCADE");
    end(parser).map_err(syntax)?;
    Ok(FunctionStatement::Drop { targets, if_exists, cascade })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(sql: &str) -> Result<FunctionStatement> {
        statement(&Text::new(sql), &Names::Public)
    }

    #[test]
    fn names_are_told_from_types_and_the_body_is_kept_as_written() {
        let sql =
            "create function f(IN date date, double precision, \"A\" int[]) returns text strict return - -$2; -- x";
        let FunctionStatement::Create { function, .. } = parsed(sql).unwrap() else { panic!("not a definition") };
        let each = function.parameters.iter().map(|own| (own.name.as_deref(), own.data_type.sql.as_str()));
        assert_eq!(Vec::from_iter(each), [(Some("date"), "DATE"), (None, "DOUBLE PRECISION"), (Some("A"), "INT[]")]);
        assert_eq!((&*SqlDialect::shown(&function.sql), function.is_strict), ("SELECT - -$2", true));
    }

    #[test]
    fn a_statement_may_have_32_kib() {
        let of_size = |bytes: usize| {
            let head = "CREATE FUNCTION f() RETURNS text RETURN '";
            parsed(&format!("{head}{}'", "x".repeat(bytes - head.len() - 1)))
        };
        of_size(32 << 10).unwrap();
        assert!(of_size((32 << 10) + 1).unwrap_err().has_condition(ancho_core::error::Condition::LimitExceeded));
    }

    #[test]
    fn errors_name_their_cause() {
        for (rest, state, cause) in [
            ("() RETURNS int LANGUAGE plpgsql AS ''", "0A000", "plpgsql"),
            ("() RETURNS SETOF int RETURN 1", "0A000", "SETOF"),
            ("() RETURNS void RETURN 1", "0A000", "void"),
            ("(a OUT int) RETURN 1", "0A000", "OUT"),
            ("(a int DEFAULT 1) RETURNS int RETURN a", "0A000", "default"),
            ("() RETURNS int SECURITY DEFINER RETURN 1", "0A000", "SECURITY DEFINER"),
            ("(a b c) RETURNS int RETURN 1", "42601", "[name] type"),
            ("() RETURNS int RETURN", "42601", "expression"),
            ("() RETURNS int LANGUAGE SQL AS 'SELECT 1' RETURN 1", "42P13", "one body"),
        ] {
            let error = parsed(&format!("CREATE FUNCTION f{rest}")).unwrap_err();
            assert!(error.sqlstate() == state && error.message.contains(cause), "{rest}: {error}");
        }
    }
}
