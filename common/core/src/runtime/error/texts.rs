//! The only module that matches the wording of library errors, for those that have no type of their own.
//!
//! A pattern names a variant and the start of its message. The libraries write that start themselves; values and
//! identifiers come later, so they cannot select a pattern. `tests` provokes the real error of each one.
pub(super) mod parser;
pub(super) mod questions;
pub(super) mod status;
pub(super) mod store;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod transport_tests;
pub(super) mod wording;

use Meaning::{Internal, Invalid, OutOfRange, Unsupported, Worded};

use super::{
    Condition, Error, beyond_nanoseconds,
    variant::{self, Variant},
};

/// What a matched error is.
#[derive(Clone, Copy)]
enum Meaning {
    Invalid(Condition),
    Internal(Condition),
    OutOfRange,
    Unsupported,
    /// The function gets the whole message.
    Worded(fn(&str) -> Error),
}

/// How the context starts that DataFusion adds to an error of an optimizer rule.
pub(super) const OPTIMIZER_RULE: &str = "Optimizer rule '";

/// In names that the optimizer gives to subqueries which it makes joins of.
pub(super) const DECORRELATED: &str = "__correlated_sq";

/// In a pattern, stands for a number.
const NUMBER: char = '#';
/// In a pattern, stands for the name of a function.
const FUNCTION: char = '@';

/// Variant, start of the message, meaning. The first match counts.
#[rustfmt::skip]
const PATTERNS: &[(Variant, &str, Meaning)] = &[
    // Values that cannot be read.
    (Variant::Arrow,     "Divide by zero error",                       Worded(wording::division_by_zero)),
    (Variant::Cast,      "Cannot cast string '",                       Worded(wording::unreadable)),
    (Variant::Cast,      "Cannot cast value '",                        Worded(wording::unreadable)),
    (Variant::Argument,  "Cannot cast string to decimal ",             Invalid(Condition::BadCast)),
    (Variant::Parse,     "Error parsing timestamp from ",              Worded(wording::unreadable_timestamp)),
    (Variant::Execution, "Error parsing timestamp from ",              Worded(wording::unreadable_timestamp)),
    (Variant::Parse,     "Invalid input syntax for type interval",     Invalid(Condition::BadDateTime)),
    (Variant::Parse,     "Invalid timezone ",                          Invalid(Condition::BadDateTime)),
    (Variant::Execution, "Date part '",                                Worded(wording::unknown_date_part)),
    (Variant::Execution, "Unsupported date_trunc granularity",         Invalid(Condition::BadArgument)),
    (Variant::External,  "regex parse error",                          Invalid(Condition::BadPattern)),
    (Variant::Compute,   "Regular expression did not compile",         Worded(wording::bad_regex)),
    (Variant::Execution, "Regular expression did not compile",         Worded(wording::bad_regex)),
    (Variant::Internal,  "failed to call 'regex_match_dyn_scalar' ",   Worded(wording::bad_regex)),
    (Variant::Execution, "invalid Unicode scalar value",               Invalid(Condition::BadArgument)),
    (Variant::Plan,      "Step cannot be zero",                        Invalid(Condition::BadArgument)),
    (Variant::Execution, "negative count not allowed",                 Invalid(Condition::BadSubstring)),
    (Variant::Execution, "Month value '",                              Invalid(Condition::DateTimeOverflow)),
    (Variant::Execution, "NTILE requires a positive ",                 Invalid(Condition::BadNtile)),
    // Values that do not fit.
    (Variant::Overflow,  "",                                           Worded(wording::overflow)),
    (Variant::Cast,      "Can't cast value ",                          Worded(wording::too_large)),
    (Variant::Cast,      "Cannot cast to Decimal",                     Worded(wording::decimal_overflow)),
    (Variant::Cast,      "Cannot cast Date64 value ",                  OutOfRange),
    (Variant::Cast,      "value of # is out of range ",                OutOfRange),
    (Variant::Cast,      "Overflow converting ",                       Worded(|_| beyond_nanoseconds())),
    (Variant::Execution, "Cannot cast Date# value # to Timestamp(ns",  Worded(wording::timestamp_out_of_range)),
    (Variant::Parse,     "Error parsing column # at line #: Parser error: #T#:#:#+#:# would overflow", Worded(|_| beyond_nanoseconds())),
    (Variant::Execution, "Cannot cast Timestamp(",                     Worded(wording::timestamp_out_of_range)),
    (Variant::Argument,  "# is too large to store in a Decimal",       OutOfRange),
    (Variant::Argument,  "# is too small to store in a Decimal",       OutOfRange),
    (Variant::Parse,     "parse decimal overflow",                     OutOfRange),
    (Variant::Compute,   "Cannot cast to Interval",                    OutOfRange),
    (Variant::Compute,   "Date arithmetic overflow",                   OutOfRange),
    (Variant::Compute,   "Decimal overflow",                           OutOfRange),
    (Variant::Compute,   "Int#Array overflow on ",                     Worded(wording::overflow)),
    (Variant::Compute,   "Overflow while rounding",                    OutOfRange),
    (Variant::Compute,   "Signed integer overflow",                    OutOfRange),
    (Variant::Execution, "Arithmetic Overflow in AvgAccumulator",      Worded(wording::average_overflow)),
    (Variant::Execution, "Cannot generate date range where stop ",     OutOfRange),
    (Variant::Execution, "Cannot generate timestamp range where start + step", OutOfRange),
    (Variant::Execution, "Decimal value # with scale # overflows",     OutOfRange),
    (Variant::Execution, "Overflow happened on ",                      Worded(wording::overflow)),
    (Variant::Execution, "start position overflow",                    OutOfRange),
    (Variant::Execution, "string size overflow",                       OutOfRange),
    // Names.
    (Variant::Plan,      "table '",                                    Worded(wording::unknown_table)),
    (Variant::Plan,      "Invalid function '",                         Worded(wording::unknown_function)),
    (Variant::Plan,      "Function '",                                 Worded(wording::wrong_arguments)),
    (Variant::Internal,  "Function '@' failed to match any signature", Worded(wording::wrong_arguments)),
    (Variant::Plan,      "The function '",                             Worded(wording::wrong_arguments)),
    (Variant::Plan,      "For function '",                             Worded(wording::wrong_arguments)),
    (Variant::Plan,      "Internal error: Function '",                 Worded(wording::wrong_arguments)),
    (Variant::Plan,      "Execution error: Function '",                Worded(wording::wrong_arguments)),
    (Variant::Plan,      "Failed to coerce arguments to satisfy a call", Worded(wording::wrong_arguments)),
    (Variant::Plan,      "'@' does not support zero arguments",        Worded(wording::no_arguments)),
    (Variant::Plan,      "'",                                          Worded(wording::unknown_variable)),
    (Variant::Plan,      "@ does not support type ",                   Worded(wording::wrong_arguments)),
    (Variant::NotImplemented, "Unsupported SQL type ",                 Worded(wording::unknown_type)),
    (Variant::Plan,      "No value found for placeholder",             Invalid(Condition::UnboundParameter)),
    (Variant::Execution, "Placeholder '",                              Invalid(Condition::UnboundParameter)),
    (Variant::Plan,      "Column for ",                                Invalid(Condition::UnknownColumn)),
    (Variant::Plan,      "Projections require unique expression names", Invalid(Condition::DuplicateColumn)),
    // The shape of a statement.
    (Variant::Plan,      "Correlated scalar subquery in the GROUP BY", Invalid(Condition::Grouping)),
    (Variant::Plan,      "LIMIT must be",                              Invalid(Condition::BadLimit)),
    (Variant::Plan,      "OFFSET must be",                             Invalid(Condition::BadOffset)),
    (Variant::Plan,      "Invalid window frame: ",                     Invalid(Condition::Windowing)),
    (Variant::Plan,      "Substring without for/from",                 Worded(wording::substring_without_position)),
    // Types.
    (Variant::Plan,      "Cannot infer common argument type for comparison ", Invalid(Condition::UnknownFunction)),
    (Variant::Plan,      "Cannot coerce",                              Invalid(Condition::UnknownFunction)),
    (Variant::Plan,      "There isn't a common type to coerce ",       Invalid(Condition::UnknownFunction)),
    (Variant::Plan,      "Can not find compatible types to compare ",  Invalid(Condition::UnknownFunction)),
    (Variant::Internal,  "Failed to coerce types ",                    Invalid(Condition::UnknownFunction)),
    (Variant::Plan,      "Cannot infer common",                        Invalid(Condition::TypeMismatch)),
    (Variant::Plan,      "Cannot create filter with non-boolean ",     Invalid(Condition::TypeMismatch)),
    (Variant::Plan,      "Incompatible inputs for Union",              Invalid(Condition::TypeMismatch)),
    (Variant::Plan,      "Failed to coerce then ",                     Invalid(Condition::TypeMismatch)),
    (Variant::Plan,      "Cannot automatically convert ",              Invalid(Condition::TypeMismatch)),
    (Variant::Execution, "Types don't match ",                         Invalid(Condition::TypeMismatch)),
    (Variant::Plan,      "Cannot get result type for",                 Invalid(Condition::TypeMismatch)),
    (Variant::Plan,      "Join condition must be boolean",             Invalid(Condition::TypeMismatch)),
    (Variant::NotImplemented, "Unsupported CAST from",                 Invalid(Condition::NoCast)),
    // What DataFusion does not support, and reports in another variant or as a syntax tree.
    (Variant::NotImplemented, "Physical plan does not support logical expression", Worded(wording::subquery)),
    (Variant::Cast,      "Casting from ",                              Unsupported),
    (Variant::Execution, "AVG(DISTINCT) for ",                         Unsupported),
    (Variant::Execution, "INTERVAL expression cannot be ",             Worded(wording::frame_interval)),
    (Variant::Plan,      "Check constraints ",                         Unsupported),
    (Variant::Plan,      "Foreign key constraints ",                   Unsupported),
    (Variant::Plan,      "Indexes are not ",                           Unsupported),
    (Variant::Plan,      "PRIMARY KEY USING INDEX ",                   Unsupported),
    (Variant::Plan,      "UNIQUE USING INDEX ",                        Unsupported),
    (Variant::Plan,      "Nested EXPLAINs ",                           Unsupported),
    (Variant::Plan,      "EXPLAIN VERBOSE with FORMAT ",               Unsupported),
    // Failures that another attempt or another plan avoids.
    (Variant::External,  "code: '",                                    Worded(status::formatted)),
    (Variant::Execution, "Worker::execute_task timed-out while waiting for the plan", Worded(status::lost_executor)),
    (Variant::Execution, "Expects PARTITION BY expression to be ordered", Internal(Condition::UnorderedWindowInput)),
];

/// Whether a message starts as a pattern says.
fn starts_like(message: &str, pattern: &str) -> bool {
    let step = |rest: &str, wanted: char| -> Option<usize> {
        let after = match wanted {
            NUMBER => rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == '-' || c == '.'),
            FUNCTION => rest.trim_start_matches(|c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_'),
            _ => rest.strip_prefix(wanted)?,
        };
        Some(rest.len() - after.len()).filter(|taken| *taken > 0)
    };
    pattern.chars().try_fold(0, |at, wanted| Some(at + step(&message[at..], wanted)?)).is_some()
}

/// The place in [`PATTERNS`] of the one that matches.
fn position(variant: Variant, message: &str) -> Option<usize> {
    PATTERNS.iter().position(|(of, start, _)| *of == variant && starts_like(message, start))
}

/// The error that a library's message stands for, if a pattern matches it.
pub(super) fn known(variant: Variant, message: &str) -> Option<Error> {
    let (_, _, meaning) = PATTERNS[position(variant, message)?];
    Some(match meaning {
        Invalid(condition) => Error::invalid(wording::plain(message)).with(condition),
        Internal(condition) => Error::internal(wording::plain(message)).with(condition),
        OutOfRange => Error::out_of_range(wording::plain(message)),
        Unsupported => Error::unsupported(wording::plain(message)),
        Worded(word) => word(message),
    })
}

/// Every phrase of a library that has a meaning here. Tests use them as values, where they must have none.
#[must_use]
pub fn library_phrases() -> Vec<String> {
    let starts = PATTERNS.iter().map(|(_, start, _)| *start).chain(variant::prefixes());
    let starts = starts.chain([OPTIMIZER_RULE, status::H2_ERROR, store::ANSWER]).filter(|start| !start.is_empty());
    starts.map(|start| start.replace(NUMBER, "1").replace(FUNCTION, "f")).collect()
}
