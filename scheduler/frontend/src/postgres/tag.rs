//! Command tags, from which clients learn what a statement did and to how many rows.
use ancho_core::sql_text::{Verb, significant};

use crate::service::StatementKind;

/// Words between `CREATE` and the kind of object.
const MODIFIERS: [&str; 9] =
    ["OR", "REPLACE", "GLOBAL", "LOCAL", "TEMP", "TEMPORARY", "UNLOGGED", "UNIQUE", "RECURSIVE"];

#[derive(Clone)]
pub(super) enum Tag {
    Counted(&'static str),
    Plain(String),
}

impl Tag {
    pub fn of(sql: &str, kind: StatementKind) -> Self {
        let verb = Verb::of(sql);
        match verb {
            Verb::Show | Verb::Explain => Self::Plain(verb.keywords().to_owned()),
            _ if kind == StatementKind::Query => Self::Counted("SELECT"),
            Verb::Insert => Self::Counted("INSERT 0"),
            Verb::Select | Verb::Update | Verb::Delete | Verb::Merge | Verb::Copy => Self::Counted(verb.keywords()),
            Verb::With => outer_words(sql)
                .find(|word| matches!(word.as_str(), "INSERT" | "UPDATE" | "DELETE" | "MERGE" | "SELECT"))
                .map_or(Self::Counted("SELECT"), |word| Self::of(&word, kind)),
            Verb::CreateMaterialized | Verb::ReplaceMaterialized => {
                let words: Vec<String> = outer_words(sql).filter(|word| word != ";").collect();
                match words.as_slice() {
                    [.., no, data] if no == "NO" && data == "DATA" => {
                        Self::Plain(Verb::CreateMaterialized.keywords().to_owned())
                    }
                    _ => Self::Counted("SELECT"),
                }
            }
            Verb::Lock => Self::Plain("LOCK TABLE".to_owned()),
            Verb::Set if outer_words(sql).nth(1).as_deref() == Some("CONSTRAINTS") => {
                Self::Plain("SET CONSTRAINTS".to_owned())
            }
            Verb::Truncate => Self::Plain("TRUNCATE TABLE".to_owned()),
            Verb::CreateUser | Verb::AlterUser | Verb::DropUser => Self::Plain(verb.keywords().replace("USER", "ROLE")),
            Verb::CreateGroup | Verb::AlterGroup | Verb::DropGroup => {
                Self::Plain(verb.keywords().replace("GROUP", "ROLE"))
            }
            Verb::Grant | Verb::Revoke if !outer_words(sql).any(|word| word == "ON" || word == "FILES") => {
                Self::Plain(format!("{} ROLE", verb.keywords()))
            }
            Verb::Alter if outer_words(sql).nth(1).as_deref() == Some("DEFAULT") => {
                Self::Plain("ALTER DEFAULT PRIVILEGES".to_owned())
            }
            Verb::Create | Verb::Alter | Verb::Drop | Verb::Discard => {
                let mut words = outer_words(sql)
                    .skip(1)
                    .skip_while(|word| verb == Verb::Create && MODIFIERS.contains(&word.as_str()));
                let object = words.next().unwrap_or_default();
                if verb == Verb::Create && object == "TABLE" && words.any(|word| word == "AS") {
                    return Self::Counted("SELECT");
                }
                Self::Plain(format!("{} {object}", verb.keywords()))
            }
            Verb::Unknown => Self::Plain(outer_words(sql).next().unwrap_or_default()),
            _ => Self::Plain(verb.keywords().to_owned()),
        }
    }

    pub fn text(&self, rows: u64) -> String {
        match self {
            Self::Counted(words) => format!("{words} {rows}"),
            Self::Plain(words) => words.clone(),
        }
    }
}

/// The tokens outside parentheses, in upper case.
fn outer_words(sql: &str) -> impl Iterator<Item = String> {
    let mut depth = 0;
    significant(sql).filter_map(move |token| {
        depth += i32::from(token.is("(")) - i32::from(token.is(")"));
        (depth == 0).then(|| token.text.to_ascii_uppercase())
    })
}
