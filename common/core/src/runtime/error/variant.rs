//! The variant of a library error and its message, also where a hop between processes left only a string.
use datafusion::error::DataFusionError;

/// A variant of [`DataFusionError`], or of the Arrow error in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Variant {
    Plan,
    Execution,
    Internal,
    NotImplemented,
    Exhausted,
    /// An error of another type: Ancho's own, a gRPC status, a regular expression, Vortex.
    External,
    Cast,
    Parse,
    Compute,
    Argument,
    Overflow,
    /// Any other Arrow error; its message keeps Arrow's prefix.
    Arrow,
    Other,
}

/// What `Display` puts before the message of each variant.
const PREFIXES: &[(&str, Variant)] = &[
    ("Error during planning: ", Variant::Plan),
    ("Execution error: ", Variant::Execution),
    ("Internal error: ", Variant::Internal),
    ("This feature is not implemented: ", Variant::NotImplemented),
    ("Resources exhausted: ", Variant::Exhausted),
    ("External error: ", Variant::External),
    ("Arrow error: ", Variant::Arrow),
    // An error that Arrow's writer got from a spill file. Between processes it loses its source.
    ("Io error: External error: ", Variant::External),
    ("Cast error: ", Variant::Cast),
    ("Parser error: ", Variant::Parse),
    ("Compute error: ", Variant::Compute),
    ("Invalid argument error: ", Variant::Argument),
    ("Arithmetic overflow: ", Variant::Overflow),
];

/// The innermost variant of a root error, with its message.
pub(super) fn of(root: &DataFusionError) -> (Variant, String) {
    let (variant, message) = match root {
        DataFusionError::Plan(message) => (Variant::Plan, message.clone()),
        DataFusionError::Execution(message) => (Variant::Execution, message.clone()),
        DataFusionError::Internal(message) => (Variant::Internal, message.clone()),
        DataFusionError::NotImplemented(message) => (Variant::NotImplemented, message.clone()),
        DataFusionError::ResourcesExhausted(message) => (Variant::Exhausted, message.clone()),
        DataFusionError::External(error) => (Variant::External, error.to_string()),
        DataFusionError::ArrowError(error, _) => (Variant::Arrow, error.to_string()),
        other => (Variant::Other, other.to_string()),
    };
    let (variant, message) = innermost(variant, &message);
    (variant, message.to_owned())
}

/// Follows the prefixes of errors that were formatted into another one.
///
/// Only the start of a message is read, and only in variants that wrap: the libraries write that part themselves.
pub(super) fn innermost(mut variant: Variant, mut message: &str) -> (Variant, &str) {
    while matches!(variant, Variant::External | Variant::Execution | Variant::Arrow)
        && let Some(inner) = PREFIXES.iter().find_map(|(prefix, inner)| Some((*inner, message.strip_prefix(prefix)?)))
    {
        (variant, message) = inner;
    }
    (variant, message)
}

/// The prefixes that [`innermost`] follows.
pub(super) fn prefixes() -> impl Iterator<Item = &'static str> {
    PREFIXES.iter().map(|(prefix, _)| *prefix)
}

#[cfg(test)]
mod tests {
    use std::io;

    use arrow::error::ArrowError;

    use super::*;
    use crate::runtime::error::Error;

    #[test]
    fn a_formatted_error_is_read_back_as_its_variant() {
        let message = || "message".to_owned();
        let errors = [
            (DataFusionError::Plan(message()), Variant::Plan),
            (DataFusionError::Execution(message()), Variant::Execution),
            (DataFusionError::Internal(message()), Variant::Internal),
            (DataFusionError::NotImplemented(message()), Variant::NotImplemented),
            (DataFusionError::ResourcesExhausted(message()), Variant::Exhausted),
            (DataFusionError::External(message().into()), Variant::External),
            (ArrowError::CastError(message()).into(), Variant::Cast),
            (ArrowError::ParseError(message()).into(), Variant::Parse),
            (ArrowError::ComputeError(message()).into(), Variant::Compute),
            (ArrowError::InvalidArgumentError(message()).into(), Variant::Argument),
            (ArrowError::ArithmeticOverflow(message()).into(), Variant::Overflow),
        ];
        for (error, variant) in errors {
            assert_eq!(of(&error), (variant, message()));
            let (found, text) = of(&DataFusionError::External(error.to_string().into()));
            assert!(found == variant && text.starts_with("message"), "{error}");
        }
    }

    #[test]
    fn an_error_inside_an_io_error_keeps_its_kind_without_its_source() {
        let own = Error::exhausted("no room to spill rows");
        let failed = io::Error::other(DataFusionError::External(Box::new(own.clone())));
        // What datafusion-distributed rebuilds on the receiving side.
        let remote = DataFusionError::from(ArrowError::IoError(failed.to_string(), io::ErrorKind::Other.into()));
        let formatted = DataFusionError::External(remote.to_string().into());
        for error in [DataFusionError::from(ArrowError::from(failed)), remote, formatted] {
            assert_eq!(Error::from(error), own);
        }
    }

    #[test]
    fn a_prefix_inside_a_message_is_part_of_the_message() {
        for prefix in prefixes() {
            let message = format!("{prefix}x");
            assert_eq!(of(&DataFusionError::Plan(message.clone())), (Variant::Plan, message.clone()));
            assert_eq!(of(&ArrowError::CastError(message.clone()).into()), (Variant::Cast, message));
        }
    }
}
