//! PostgreSQL's SQLSTATEs for the libraries' errors. Ancho's own get theirs where they are raised.
//!
//! The suite's comparisons with PostgreSQL provoke them.
use crate::runtime::error::{
    Condition::{BadArgument, BadCast, BadDateTime, TypeMismatch, UnknownFunction},
    Error,
    Refinement::{self, Of},
};

/// The start of a message after its [rewording](super::wording), and its SQLSTATE.
const STARTS: &[(&str, Refinement)] = &[
    ("cannot coerce arithmetic expression ", Of(UnknownFunction)),
    ("cannot infer common argument type for comparison ", Of(UnknownFunction)),
    ("there isn't a common type to coerce ", Of(UnknownFunction)),
    ("can not find compatible types to compare ", Of(UnknownFunction)),
    ("failed to coerce types ", Of(UnknownFunction)),
    ("cannot create filter with non-boolean ", Of(TypeMismatch)),
    ("incompatible inputs for Union", Of(TypeMismatch)),
    ("types don't match ", Of(TypeMismatch)),
    ("there is no function coalesce(", Of(TypeMismatch)),
    ("there is no function array_element(", Of(TypeMismatch)),
    ("failed to coerce then ", Of(TypeMismatch)),
    ("cannot automatically convert ", Of(TypeMismatch)),
    ("invalid Unicode scalar value", Of(BadArgument)),
    ("step cannot be zero", Of(BadArgument)),
    ("negative count not allowed", Refinement::BadSubstring),
    ("month value '", Refinement::DateTimeOverflow),
    ("OFFSET must be", Refinement::BadOffset),
    ("invalid window frame: ", Refinement::Windowing),
    ("NTILE requires a positive ", Refinement::BadNtile),
];

/// The SQLSTATE of a library's error, where PostgreSQL has another one.
pub(crate) fn refinement(error: &Error) -> Option<Refinement> {
    let message = &error.message;
    let unreadable = message.strip_prefix('\'').and_then(|rest| rest.rsplit_once("' cannot be read as "));
    match (error.condition, unreadable) {
        (Some(BadCast), Some((text, to))) if to.starts_with("Int") && text.parse::<i128>().is_ok() => {
            Some(Refinement::NumberOutOfRange)
        }
        (Some(BadDateTime), Some((text, _))) if has_only_fields(text) => Some(Refinement::DateTimeOverflow),
        (None, _) if message.starts_with('\'') && message.ends_with("can be viewed with 'SHOW'") => {
            Some(Refinement::UnknownObject)
        }
        _ => STARTS.iter().find(|(start, _)| message.starts_with(start)).map(|(_, state)| *state),
    }
}

/// Whether a text has the form of a date or time, so that only the value of a field can be wrong.
fn has_only_fields(text: &str) -> bool {
    (text.contains(':') || text.matches('-').count() == 2)
        && text.split(['-', ':', ' ', '.']).all(|field| field.parse::<u32>().is_ok())
}
