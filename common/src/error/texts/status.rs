//! A gRPC status that ended a call between the tasks of a query.
use tonic::Code;

use crate::error::Error;

/// How tonic starts the message of a stream that broke; the code then depends on the HTTP/2 reason.
pub(super) const H2_ERROR: &str = "h2 protocol error";

/// The highest number of a gRPC code.
const LAST_CODE: i32 = Code::Unauthenticated as i32;

/// What a status means to the statement.
pub(in crate::error) fn of(code: Code, message: &str) -> Error {
    if let Some(own) = Error::from_marked(message) {
        return own;
    }
    if matches!(code, Code::Unavailable | Code::Unknown | Code::Cancelled) || message.starts_with(H2_ERROR) {
        return lost_executor(message);
    }
    Error::internal(format!("a call between the tasks of the statement failed ({code}): {message}"))
}

/// The same for a status that another process noticed and passed on as `code: '…', message: "…", source: …`.
pub(super) fn formatted(text: &str) -> Error {
    let found = (0..=LAST_CODE).map(Code::from_i32).find_map(|code| {
        let rest = text.strip_prefix(&format!("code: '{code}'"))?;
        Some(of(code, &rest.strip_prefix(", message: \"").map(unquoted).unwrap_or_default()))
    });
    found.unwrap_or_else(|| Error::internal(text))
}

/// A string in Rust's debug form, from behind its opening quote to its closing one.
fn unquoted(quoted: &str) -> String {
    let (mut text, mut letters) = (String::new(), quoted.chars());
    while let Some(letter) = letters.next() {
        match letter {
            '"' => break,
            '\\' => text.extend(letters.next().map(|escaped| if "nrt".contains(escaped) { ' ' } else { escaped })),
            _ => text.push(letter),
        }
    }
    text
}

pub(super) fn lost_executor(detail: &str) -> Error {
    Error::unavailable(format!("an executor was lost while the statement ran ({detail}); try again"))
}
