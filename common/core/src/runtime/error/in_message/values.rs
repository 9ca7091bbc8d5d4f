//! Strings that cannot be cast. Executors send these errors with the SQLSTATE of the dialect `ancho`.
use crate::runtime::error::{Condition, Error};

const UNREADABLE: &str = "' cannot be read as ";

/// The error for a string that is no value of an Arrow type.
pub(in crate::runtime::error) fn unreadable(text: &str, to: &str) -> Error {
    let temporal = ["Date", "Time", "Interval", "Duration"].iter().any(|name| to.starts_with(name));
    let condition = if temporal { Condition::BadDateTime } else { Condition::BadCast };
    Error::invalid(format!("'{text}{UNREADABLE}{to}")).with(condition)
}

/// PostgreSQL's SQLSTATE, if the string has the form of its type but is out of range.
pub(in crate::runtime::error) fn condition(error: &Error) -> Option<Condition> {
    let (text, to) = error.message.strip_prefix('\'')?.rsplit_once(UNREADABLE)?;
    match error.condition? {
        Condition::BadCast if to.starts_with("Int") && text.parse::<i128>().is_ok() => {
            Some(Condition::NumberOutOfRange)
        }
        Condition::BadDateTime if has_only_fields(text) => Some(Condition::DateTimeOverflow),
        _ => None,
    }
}

/// Whether a text has the form of a date or time, so that only the value of a field can be wrong.
fn has_only_fields(text: &str) -> bool {
    (text.contains(':') || text.matches('-').count() == 2)
        && text.split(['-', ':', ' ', '.']).all(|field| field.parse::<u32>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_out_of_range_keeps_its_sqlstate_in_postgresql_over_grpc() {
        for (text, to, state) in [
            ("99999999999", "Int32", "22003"),
            ("x", "Int32", "22P02"),
            ("2024-02-30", "Date32", "22008"),
            ("x", "Date32", "22007"),
        ] {
            let received = Error::from(tonic::Status::from(unreadable(text, to)));
            assert_eq!(received.into_postgresql().sqlstate(), state, "{text}");
        }
    }
}
