//! Reads the statements about sequences and enum types.
use std::collections::BTreeSet;

use ancho_control::state::{Identity, IdentityKind};
use ancho_core::ignored::note;
use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
    sql_text::{Text, Verb, significant},
};
use ancho_planner::catalog::{names::Names, object_name};
use ancho_sql::parse::statement::{after_keywords, end, expect, takes};
use datafusion::logical_expr::sqlparser::{
    ast::{DataType, ObjectName},
    parser::Parser,
    tokenizer::Token,
};

use super::{
    Action, Kind, ObjectStatement,
    enums::EnumAction,
    sequences::{Ownership, SequenceOptions},
};
use crate::statements::{
    constraints::identity::set_options,
    reading::{self, syntax, unreadable},
};

const MODIFIERS: [&str; 6] = ["ON", "TEMP", "TEMPORARY", "LOCAL", "GLOBAL", "UNLOGGED"];
const OPTIONS: [&str; 9] = ["as", "cache", "cycle", "increment", "maxvalue", "minvalue", "owned", "restart", "start"];

impl ObjectStatement {
    /// `None` for a statement about something else.
    pub(in crate::statements) fn parse(text: &Text, names: &Names<'_>) -> Result<Option<Self>> {
        let verb = text.verb();
        if !matches!(verb, Verb::Create | Verb::Alter | Verb::Drop | Verb::Comment) {
            return Ok(None);
        }
        let (kind, keyword) = match significant(text).skip(1).find(|token| MODIFIERS.iter().all(|word| !token.is(word)))
        {
            Some(token) if token.is("SEQUENCE") => (Kind::Sequence, "SEQUENCE"),
            Some(token) if token.is("TYPE") => (Kind::Type, "TYPE"),
            _ => return Ok(None),
        };
        after_keywords(text, |parser| {
            let read = statement(parser, (verb, kind, keyword), names);
            let statement = read.map_err(|error| error.at(parser.get_current_token().span))?;
            end(parser).map_err(|why| syntax(why).at(parser.peek_token().span))?;
            Ok(Some(statement))
        })
    }
}

fn statement(
    parser: &mut Parser<'_>,
    (verb, kind, keyword): (Verb, Kind, &str),
    names: &Names<'_>,
) -> Result<ObjectStatement> {
    let mut is_temporary = false;
    if (verb, kind) == (Verb::Create, Kind::Sequence) {
        let _ = takes(parser, "LOCAL") || takes(parser, "GLOBAL");
        is_temporary = takes(parser, "TEMP") || takes(parser, "TEMPORARY");
        if takes(parser, "UNLOGGED") {
            note("UNLOGGED");
        }
    } else if verb == Verb::Comment {
        expect(parser, "ON").map_err(syntax)?;
    }
    expect(parser, keyword).map_err(syntax)?;
    let is_optional = match (verb, kind) {
        (Verb::Create, Kind::Sequence) => takes(parser, "IF NOT EXISTS"),
        (Verb::Drop, _) | (Verb::Alter, Kind::Sequence) => takes(parser, "IF EXISTS"),
        _ => false,
    };
    let mut all = Vec::new();
    while all.is_empty() || (verb == Verb::Drop && parser.consume_token(&Token::Comma)) {
        let mut name = parser.parse_object_name(false).map_err(unreadable)?;
        match (verb, kind) {
            (Verb::Create, _) => names.created(&mut name, is_temporary)?,
            (_, Kind::Sequence) => names.existing(&mut name)?,
            (_, Kind::Type) => names.existing_type(&mut name)?,
        }
        all.push(object_name(&name)?);
    }
    let action = match (verb, kind) {
        (Verb::Create, Kind::Sequence) => Action::CreateSequence(options(parser, names)?),
        (Verb::Create, Kind::Type) => Action::Enum(EnumAction::Create(labels(parser)?)),
        (Verb::Drop, _) => Action::Drop { cascade: !takes(parser, "RESTRICT") && takes(parser, "CASCADE") },
        (Verb::Comment, _) => {
            expect(parser, "IS").map_err(syntax)?;
            let text = if takes(parser, "NULL") { None } else { Some(string(parser)?) };
            Action::Comment(text.filter(|text| !text.is_empty()))
        }
        _ if takes(parser, "RENAME TO") => Action::RenameTo(reading::name(parser)?),
        _ if takes(parser, "SET SCHEMA") => Action::SetSchema(reading::name(parser)?),
        (_, Kind::Sequence) if takes(parser, "SET LOGGED") || takes(parser, "SET UNLOGGED") => {
            note("LOGGED or UNLOGGED");
            Action::AlterSequence(SequenceOptions::default())
        }
        (_, Kind::Sequence) => match options(parser, names)? {
            none if none == SequenceOptions::default() => return Err(syntax("ALTER SEQUENCE needs an option")),
            options => Action::AlterSequence(options),
        },
        (_, Kind::Type) => Action::Enum(change_of_labels(parser)?),
    };
    Ok(ObjectStatement { kind, names: all, is_optional, action })
}

fn string(parser: &mut Parser<'_>) -> Result<String> {
    match parser.next_token().token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) | Token::UnicodeStringLiteral(text) => {
            Ok(text)
        }
        Token::DollarQuotedString(text) => Ok(text.value),
        other => Err(syntax(format!("a string in single quotes is needed, not {other}"))),
    }
}

fn labels(parser: &mut Parser<'_>) -> Result<Vec<String>> {
    if !takes(parser, "AS ENUM") {
        return Err(Error::unsupported("this form of CREATE TYPE is not supported; only AS ENUM is"));
    }
    parser.expect_token(&Token::LParen).map_err(unreadable)?;
    let mut labels = Vec::new();
    while !parser.consume_token(&Token::RParen) {
        if !labels.is_empty() {
            parser.expect_token(&Token::Comma).map_err(unreadable)?;
        }
        labels.push(string(parser)?);
    }
    Ok(labels)
}

fn change_of_labels(parser: &mut Parser<'_>) -> Result<EnumAction> {
    if takes(parser, "RENAME VALUE") {
        let from = string(parser)?;
        expect(parser, "TO").map_err(syntax)?;
        return Ok(EnumAction::RenameValue { from, to: string(parser)? });
    }
    if !takes(parser, "ADD VALUE") {
        return Err(syntax("write ALTER TYPE name ADD VALUE, RENAME VALUE, RENAME TO, SET SCHEMA or OWNER TO"));
    }
    let (if_not_exists, label) = (takes(parser, "IF NOT EXISTS"), string(parser)?);
    let is_after = takes(parser, "AFTER");
    let neighbor = if is_after || takes(parser, "BEFORE") { Some(string(parser)?) } else { None };
    Ok(EnumAction::AddValue { label, if_not_exists, neighbor, is_after })
}

/// In any order, each at most once.
fn options(parser: &mut Parser<'_>, names: &Names<'_>) -> Result<SequenceOptions> {
    let (mut options, mut seen) = (SequenceOptions::default(), BTreeSet::new());
    while !matches!(parser.peek_token_ref().token, Token::EOF | Token::SemiColon) {
        let token = parser.next_token().token;
        let word = token.to_string().to_lowercase();
        let is_option = OPTIONS.contains(&word.as_str());
        if is_option && !seen.insert(word.clone()) {
            return Err(syntax(format!("the option {} is given twice", word.to_uppercase())));
        }
        match word.as_str() {
            "as" => options.bits = Some(bits(&parser.parse_data_type().map_err(unreadable)?)?),
            "owned" => options.ownership = Some(ownership(parser, names)?),
            "no" | "by" | "with" | "-" | "+" => options.numbers += &format!("{word} "),
            _ if is_option || matches!(token, Token::Number(..)) => options.numbers += &format!("{word} "),
            _ => return Err(syntax(format!("{token} is no option of a sequence"))),
        }
    }
    set_options(&mut Identity::new(IdentityKind::Always), &options.numbers)?;
    Ok(options)
}

fn bits(data_type: &DataType) -> Result<u8> {
    match data_type {
        DataType::SmallInt(None) | DataType::Int2(None) => Ok(16),
        DataType::Int(None) | DataType::Integer(None) | DataType::Int4(None) => Ok(32),
        DataType::BigInt(None) | DataType::Int8(None) => Ok(64),
        _ => {
            Err(Error::invalid("the type of a sequence must be SMALLINT, INTEGER or BIGINT")
                .with(Condition::BadArgument))
        }
    }
}

fn ownership(parser: &mut Parser<'_>, names: &Names<'_>) -> Result<Ownership> {
    expect(parser, "BY").map_err(syntax)?;
    let ObjectName(mut parts) = parser.parse_object_name(false).map_err(unreadable)?;
    match parts.pop().and_then(|part| part.as_ident().map(folded)) {
        Some(word) if parts.is_empty() && word == "none" => Ok(Ownership::None),
        Some(column) if !parts.is_empty() => {
            let mut table = ObjectName(parts);
            names.existing(&mut table)?;
            Ok(Ownership::Column(object_name(&table)?, column))
        }
        _ => Err(syntax("write OWNED BY table.column or OWNED BY NONE")),
    }
}
