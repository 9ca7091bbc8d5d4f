//! PostgreSQL's SQLSTATEs for the libraries' errors. Ancho's own get theirs where they are raised.
//!
//! The suite's comparisons with PostgreSQL provoke them.
use crate::runtime::error::{
    Condition::{self, BadArgument, TypeMismatch, UnknownFunction},
    Error,
};

/// The start of a library's message, with its first word in [lower case](super::wording::lower_case), and its SQLSTATE.
const STARTS: &[(&str, Condition)] = &[
    ("cannot coerce arithmetic expression ", UnknownFunction),
    ("cannot infer common argument type for comparison ", UnknownFunction),
    ("there isn't a common type to coerce ", UnknownFunction),
    ("can not find compatible types to compare ", UnknownFunction),
    ("failed to coerce types ", UnknownFunction),
    ("cannot create filter with non-boolean ", TypeMismatch),
    ("incompatible inputs for Union", TypeMismatch),
    ("types don't match ", TypeMismatch),
    ("failed to coerce then ", TypeMismatch),
    ("cannot automatically convert ", TypeMismatch),
    ("invalid Unicode scalar value", BadArgument),
    ("step cannot be zero", BadArgument),
    ("negative count not allowed", Condition::BadSubstring),
    ("month value '", Condition::DateTimeOverflow),
    ("OFFSET must be", Condition::BadOffset),
    ("invalid window frame: ", Condition::Windowing),
    ("NTILE requires a positive ", Condition::BadNtile),
];

/// The SQLSTATE of a library's error, where PostgreSQL has another one.
pub(crate) fn condition(error: &Error) -> Option<Condition> {
    let message = &error.message;
    if error.condition.is_none() && message.starts_with('\'') && message.ends_with("can be viewed with 'SHOW'") {
        return Some(Condition::UnknownObject);
    }
    STARTS.iter().find(|(start, _)| message.starts_with(start)).map(|(_, state)| *state)
}
