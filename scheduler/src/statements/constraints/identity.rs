//! Identity columns in DDL: their options, their text, and `ALTER COLUMN`.
use ancho_control::state::{GenerationChange, Identity, IdentityKind, Sequence, Table};
use ancho_core::error::{Condition, Error, Result};
use ancho_core::ignored::note;
use ancho_sql::parse::identity::BEFORE_NAME;
use arrow::datatypes::Field;
use datafusion::logical_expr::sqlparser::ast::{GeneratedAs, SequenceOptions};

use super::{declare::Shape, serial};

/// What `ALTER COLUMN` does to an identity or generated column.
#[derive(Debug, Clone)]
pub(crate) enum Alteration {
    /// With the name for its sequence, if one is given.
    Add(Identity, Option<String>),
    /// Options for [`set_options`].
    Set(String),
    DropIdentity {
        if_exists: bool,
    },
    DropExpression {
        if_exists: bool,
    },
}

/// Where `RESTART` continues.
pub(crate) enum Restart {
    AtStart,
    At(i64),
}

/// `GENERATED … AS IDENTITY (…)`, and its `SEQUENCE NAME`.
pub(crate) fn declared(kind: &GeneratedAs, options: Option<&[SequenceOptions]>) -> Result<(Identity, Option<String>)> {
    let mut identity =
        Identity::new(if *kind == GeneratedAs::ByDefault { IdentityKind::ByDefault } else { IdentityKind::Always });
    let (mut text, mut name) = (String::new(), None);
    for option in options.unwrap_or_default().iter().map(ToString::to_string) {
        let (own, given) =
            option.split_once(BEFORE_NAME).map_or((option.as_str(), None), |(own, name)| (own, Some(name)));
        text += own;
        name = name.or(given.map(str::to_owned));
    }
    set_options(&mut identity, &text).map(|_| (identity, name))
}

/// Applies the options of a sequence or of an identity column.
pub(crate) fn set_options(identity: &mut Identity, text: &str) -> Result<Option<Restart>> {
    let text = text.to_lowercase().replace("- ", "-").replace("+ ", "+");
    let mut words = text.split_whitespace().filter(|word| !["set", "by", "with"].contains(word)).peekable();
    let expected = |what: &str, found: Option<&str>| {
        let text = format!("sequence options: expected {what}, found {}", found.unwrap_or("nothing"));
        Error::invalid(text).with(Condition::Syntax)
    };
    let number = |word: Option<&str>| {
        word.and_then(|word| word.parse::<i64>().ok()).ok_or_else(|| expected("a 64-bit integer", word))
    };
    let mut restart = None;
    while let Some(word) = words.next() {
        match word {
            "start" => identity.start = Some(number(words.next())?),
            "increment" => identity.increment = number(words.next())?,
            "minvalue" => identity.min = Some(number(words.next())?),
            "maxvalue" => identity.max = Some(number(words.next())?),
            "cycle" => identity.cycle = true,
            "cache" => match number(words.next())? {
                ..=0 => return Err(Error::invalid("CACHE must be greater than zero").with(Condition::BadArgument)),
                1 => {}
                size => note(format!("CACHE {size}")),
            },
            "restart" => {
                restart = Some(match words.next_if(|word| !word.starts_with(char::is_alphabetic)) {
                    None => Restart::AtStart,
                    value => Restart::At(number(value)?),
                });
            }
            _ => match (word, words.next()) {
                ("no", Some("minvalue")) => identity.min = None,
                ("no", Some("maxvalue")) => identity.max = None,
                ("no", Some("cycle")) => identity.cycle = false,
                ("generated", Some("always")) => identity.kind = IdentityKind::Always,
                ("generated", Some("default")) => identity.kind = IdentityKind::ByDefault,
                _ => return Err(expected("an option such as INCREMENT BY 2", Some(word))),
            },
        }
    }
    Ok(restart)
}

/// The sequence of an identity that a column can have.
pub(super) fn checked(identity: &Identity, column: &Field, primary_key: &[String]) -> Result<Sequence> {
    if identity.cycle && primary_key.contains(column.name()) {
        return Err(Error::unsupported(format!(
            "column {}: CYCLE is not supported in a primary key, where a repeated value would replace a row",
            column.name()
        )));
    }
    identity.sequence(column)
}

/// As `CREATE TABLE` has it.
pub(super) fn to_sql(identity: &Identity) -> String {
    let kind = match identity.kind {
        IdentityKind::Always => "ALWAYS",
        IdentityKind::ByDefault | IdentityKind::Serial => "BY DEFAULT",
        IdentityKind::AutoIncrement => return "AUTO_INCREMENT".to_owned(),
    };
    let increment = (identity.increment != 1).then_some(identity.increment);
    let numbers = [
        ("START WITH", identity.start),
        ("INCREMENT BY", increment),
        ("MINVALUE", identity.min),
        ("MAXVALUE", identity.max),
    ];
    let mut options: Vec<String> =
        numbers.into_iter().filter_map(|(name, value)| Some(format!("{name} {}", value?))).collect();
    options.extend(identity.cycle.then(|| "CYCLE".to_owned()));
    let options = if options.is_empty() { String::new() } else { format!(" ({})", options.join(" ")) };
    format!("GENERATED {kind} AS IDENTITY{options}")
}

impl Alteration {
    /// From the words after the column, in lower case.
    pub(crate) fn parse(words: &str) -> Result<Self> {
        let (action, if_exists) = words.strip_suffix(" if exists").map_or((words, false), |action| (action, true));
        match action {
            "drop identity" => Ok(Self::DropIdentity { if_exists }),
            "drop expression" => Ok(Self::DropExpression { if_exists }),
            _ => set_options(&mut Identity::new(IdentityKind::Always), words).map(|_| Self::Set(words.to_owned())),
        }
    }

    pub(crate) fn apply(&self, table: &Table, column: &str, change: &mut GenerationChange) -> Result<()> {
        let field = Shape::of(table).column(column)?;
        let refused = |why: &str| {
            Err(Error::invalid(format!("column {column} of table {} {why}", table.name)).with(Condition::WrongState))
        };
        let generation = &mut change.generation;
        // A `SERIAL` was an identity before cluster version 4, so it still takes these changes.
        if matches!(self, Self::Set(_) | Self::DropIdentity { if_exists: false }) {
            serial::make_identity(generation, field);
        }
        let is_serial = generation.identities.get(column).is_some_and(|identity| identity.serial.is_some());
        let (identity, restart) = match self {
            Self::DropIdentity { if_exists } => {
                let is_done = (!is_serial && generation.identities.remove(column).is_some()) || *if_exists;
                return if is_done { Ok(()) } else { refused("is not an identity column") };
            }
            Self::DropExpression { if_exists } => {
                let is_done = generation.expressions.remove(column).is_some() || *if_exists;
                return if is_done { Ok(()) } else { refused("is not a generated column") };
            }
            Self::Add(..) if generation.has(column) || change.base.constraints.defaults.contains_key(column) => {
                return refused("already has a default, an identity or a generation expression");
            }
            Self::Add(..)
                if field.is_nullable()
                    && !table.primary_key.contains(field.name())
                    && table.not_null_check(column).is_none() =>
            {
                return refused("must be NOT NULL to become an identity column");
            }
            Self::Add(identity, name) => {
                if let Some(name) = name {
                    generation.sequences.entry(column.to_owned()).or_default().push(serial::requested(name.clone()));
                }
                (*identity, Some(Restart::AtStart))
            }
            Self::Set(options) => {
                let Some(mut identity) = generation.identities.get(column).copied().filter(|_| !is_serial) else {
                    return refused("is not an identity column");
                };
                let restart = set_options(&mut identity, options)?;
                if identity.kind == IdentityKind::AutoIncrement && identity != Identity::new(identity.kind) {
                    return refused("has AUTO_INCREMENT, which takes no options; SET GENERATED BY DEFAULT first");
                }
                (identity, restart)
            }
        };
        let sequence = checked(&identity, field, &table.primary_key)?;
        generation.identities.insert(column.to_owned(), identity);
        if let Some(restart) = restart {
            let next = if let Restart::At(value) = restart { value } else { sequence.start };
            Identity { start: Some(next), ..identity }.sequence(field)?;
            change.restarts.insert(column.to_owned(), next);
        }
        change.unverified.extend(table.skips_given_values(column, &identity).then(|| column.to_owned()));
        Ok(())
    }
}
