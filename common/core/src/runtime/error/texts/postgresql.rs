//! PostgreSQL's SQLSTATE for the errors that released programs know by another one.
use crate::runtime::error::{Condition, Error};

/// The released SQLSTATE, the start of the message, a later part of it, and PostgreSQL's condition.
const CONDITIONS: &[(&str, &str, &str, Condition)] = &[
    ("42804", "cannot coerce arithmetic expression ", "", Condition::UnknownFunction),
    ("42804", "cannot infer common argument type for comparison ", "", Condition::UnknownFunction),
    ("42000", "there isn't a common type to coerce ", "", Condition::UnknownFunction),
    ("42000", "can not find compatible types to compare ", "", Condition::UnknownFunction),
    ("42000", "unary operator '-' ", "", Condition::UnknownFunction),
    ("42000", "table function '", "", Condition::UnknownFunction),
    ("42000", "cannot create filter with non-boolean ", "", Condition::TypeMismatch),
    ("42000", "incompatible inputs for Union", "", Condition::TypeMismatch),
    ("42000", "unary operator 'NOT' ", "", Condition::TypeMismatch),
    ("42000", "types don't match ", "", Condition::TypeMismatch),
    ("42883", "there is no function coalesce(", "", Condition::TypeMismatch),
    ("42000", "negative count not allowed", "", Condition::BadSubstring),
    ("42000", "month value '", "", Condition::DateTimeOverflow),
    ("42000", "invalid Unicode scalar value", "", Condition::BadArgument),
    ("42000", "invalid value \"", "", Condition::BadArgument),
    ("2201W", "OFFSET ", "", Condition::BadOffset),
    ("42803", "window functions are not allowed ", "", Condition::Windowing),
    ("42000", "aggregate function calls cannot be nested", "", Condition::Grouping),
    ("42000", "for SELECT DISTINCT, ", "", Condition::BadPosition),
    ("42000", "source table contains ", "", Condition::BadPosition),
    ("42000", "SELECT * with no tables ", "", Condition::Syntax),
    ("42701", "column ", " is set twice", Condition::Syntax),
    ("42P07", "schema ", "", Condition::DuplicateSchema),
    ("42P01", "schema ", "", Condition::UnknownSchema),
    ("42000", "schema ", " is not empty: ", Condition::HasDependents),
    ("42000", "a table has one primary key", "", Condition::BadDefinition),
    ("42000", "", " is a table, not a view", Condition::WrongObjectType),
    ("42000", "", " is a view, not a table", Condition::WrongObjectType),
    ("42000", "column ", " is GENERATED ALWAYS ", Condition::GeneratedAlways),
    ("42P07", "table ", ": column ", Condition::DuplicateColumn),
    ("42P01", "table ", ": column ", Condition::UnknownColumn),
    ("42P07", "constraint ", "", Condition::DuplicateObject),
    ("42P07", "user ", "", Condition::DuplicateObject),
    ("42601", "window ", " is not defined", Condition::UnknownType),
    ("42P01", "index ", "", Condition::UnknownType),
    ("42P01", "constraint ", "", Condition::UnknownType),
    ("42P01", "user ", "", Condition::UnknownType),
    ("42000", "unknown setting ", "", Condition::UnknownType),
    ("42000", "'", "' is not a variable ", Condition::UnknownType),
    ("22018", "", "", Condition::BadText),
];

impl Error {
    /// The same error as PostgreSQL classifies it, if that differs.
    pub(crate) fn as_in_postgresql(&self) -> Option<Self> {
        let unreadable = self.message.strip_prefix('\'').and_then(|rest| rest.rsplit_once("' cannot be read as "));
        match (self.condition, unreadable) {
            (Some(Condition::BadCast), Some((text, to))) if to.starts_with("Int") && text.parse::<i128>().is_ok() => {
                return Some(Self::out_of_range(self.message.as_str()));
            }
            (Some(Condition::BadDateTime), Some((text, _))) if has_only_fields(text) => {
                return Some(self.clone().with(Condition::DateTimeOverflow));
            }
            _ => {}
        }
        let (.., condition) = CONDITIONS.iter().find(|(state, start, part, _)| {
            *state == self.sqlstate() && self.message.starts_with(start) && self.message.contains(part)
        })?;
        Some(self.clone().with(*condition))
    }
}

/// Whether a text has the form of a date or time, so that only the value of a field can be wrong.
fn has_only_fields(text: &str) -> bool {
    (text.contains(':') || text.matches('-').count() == 2)
        && text.split(['-', ':', ' ', '.']).all(|field| field.parse::<u32>().is_ok())
}
