//! Stored expressions as PostgreSQL would print them. Dumps contain that text, and migration tools compare it with their
//! models.
use ancho_core::{
    dialect::NUMERIC_SCALE,
    postgres::{Base, PgType},
    sql_text::{Kind, Scanner, significant},
};

const CLOCKS: [&str; 5] = ["CURRENT_TIMESTAMP", "CURRENT_DATE", "CURRENT_TIME", "LOCALTIMESTAMP", "LOCALTIME"];

/// The words that continue the name of a type.
const TYPE_WORDS: [&str; 6] = ["PRECISION", "VARYING", "WITH", "WITHOUT", "TIME", "ZONE"];

/// An expression without the spellings that storing it has added.
pub(super) fn plain(sql: &str) -> String {
    with_plain_types(&without_additions(sql))
}

/// Writes the types after `::` in lower case.
fn with_plain_types(sql: &str) -> String {
    let (mut text, mut is_in_type) = (String::new(), false);
    for token in Scanner::DEFAULT.tokens(sql) {
        let is_word = token.kind == Kind::Word;
        let is_type = is_word && (text.ends_with("::") || (is_in_type && TYPE_WORDS.contains(&token.text)));
        match token.text {
            "VARCHAR" if is_type => text.push_str("character varying"),
            word if is_type => text.push_str(&word.to_ascii_lowercase()),
            other => text.push_str(other),
        }
        is_in_type = is_type || (is_in_type && token.text == " ");
    }
    text
}

fn without_additions(sql: &str) -> String {
    let numeric = format!("NUMERIC(76,{NUMERIC_SCALE})");
    let (mut text, mut from) = (String::new(), 0);
    for token in Scanner::DEFAULT.tokens(sql).filter(|token| token.kind != Kind::Quoted) {
        let added = [(numeric.as_str(), "numeric"), ("ancho_jsonb(", "(")];
        if let Some((spelling, plain)) =
            added.into_iter().find(|(spelling, _)| sql[token.start..].starts_with(spelling))
        {
            text.extend([&sql[from..token.start], plain]);
            from = token.start + spelling.len();
        }
    }
    text + &sql[from..]
}

/// An expression without the parentheses around it.
pub(super) fn unwrapped(mut sql: &str) -> &str {
    while let Some(inner) = sql.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')) {
        let mut depth = 0;
        let is_balanced = significant(inner).all(|token| {
            depth += i32::from(token.is("(")) - i32::from(token.is(")"));
            depth >= 0
        });
        if !is_balanced {
            break;
        }
        sql = inner;
    }
    sql
}

/// The text of a default for a column of this type, or of the enum type with this name. Anything but a constant or a clock
/// stays as it was written.
pub(super) fn of_default(sql: &str, column: PgType, enum_name: Option<String>) -> String {
    let upper = sql.to_ascii_uppercase();
    match upper.as_str() {
        "TRUE" | "FALSE" | "NOW()" => sql.to_ascii_lowercase(),
        clock if CLOCKS.contains(&clock) => upper.clone(),
        _ if sql.starts_with('-') && sql.parse::<i32>().is_ok() => format!("'{sql}'::integer"),
        _ if sql.parse::<i32>().is_err() && sql.parse::<i64>().is_ok() => format!("'{sql}'::bigint"),
        _ if sql.starts_with('-') && sql.contains('.') && sql.parse::<f64>().is_ok() => format!("'{sql}'::numeric"),
        _ => of_string(sql, column, enum_name).unwrap_or_else(|| sql.to_owned()),
    }
}

/// `None` unless it is a string, with or without a cast to a built-in type.
fn of_string(sql: &str, column: PgType, enum_name: Option<String>) -> Option<String> {
    let literal = significant(sql).next().filter(|first| first.start == 0)?.text;
    let value = literal.strip_prefix('\'')?.strip_suffix('\'')?;
    if let Some(name) = enum_name {
        return (sql == literal).then(|| format!("{literal}::{name}"));
    }
    let pg_type = match &sql[literal.len()..] {
        "" => column,
        rest => PgType::from_name(&rest.strip_prefix("::")?.to_ascii_lowercase())?,
    };
    let is_unsigned = value.starts_with(|first: char| first.is_ascii_digit());
    Some(match pg_type.base {
        _ if pg_type.array => format!("{literal}::{}", pg_type.sql_name(-1)),
        Base::Int4 if is_unsigned && value.parse::<i32>().is_ok() => value.to_owned(),
        Base::Numeric if is_unsigned && value.contains('.') && value.parse::<f64>().is_ok() => value.to_owned(),
        Base::Bool => match value.to_ascii_lowercase().as_str() {
            "1" | "t" | "true" | "y" | "yes" | "on" => "true".to_owned(),
            "0" | "f" | "false" | "n" | "no" | "off" => "false".to_owned(),
            _ => return None,
        },
        // `character` would have the length 1.
        Base::BpChar if sql == literal || sql.ends_with("bpchar") => format!("{literal}::bpchar"),
        Base::BpChar | Base::Char => return None,
        _ => format!("{literal}::{}", pg_type.sql_name(-1)),
    })
}
