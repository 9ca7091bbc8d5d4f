//! PostgreSQL's SQLSTATEs for the libraries' errors. Ancho's own get theirs where they are raised.
//!
//! The suite's comparisons with PostgreSQL provoke them.
use crate::runtime::error::{
    Condition::{BadArgument, TypeMismatch, UnknownFunction},
    Error,
    Refinement::{self, Of},
};

/// The start of a library's message, with its first word in [lower case](super::wording::lower_case), and its SQLSTATE.
const STARTS: &[(&str, Refinement)] = &[
    ("cannot coerce arithmetic expression ", Of(UnknownFunction)),
    ("cannot infer common argument type for comparison ", Of(UnknownFunction)),
    ("there isn't a common type to coerce ", Of(UnknownFunction)),
    ("can not find compatible types to compare ", Of(UnknownFunction)),
    ("failed to coerce types ", Of(UnknownFunction)),
    ("cannot create filter with non-boolean ", Of(TypeMismatch)),
    ("incompatible inputs for Union", Of(TypeMismatch)),
    ("types don't match ", Of(TypeMismatch)),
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
    if error.condition.is_none() && message.starts_with('\'') && message.ends_with("can be viewed with 'SHOW'") {
        return Some(Refinement::UnknownObject);
    }
    STARTS.iter().find(|(start, _)| message.starts_with(start)).map(|(_, state)| *state)
}
