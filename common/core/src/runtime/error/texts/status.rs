//! A gRPC status that tonic made itself, or that ended a call between the tasks of a query.
use tonic::{Code, Status};

use crate::runtime::error::Error;

/// How tonic starts the message of a stream that broke; the code then depends on the HTTP/2 reason.
pub(super) const H2_ERROR: &str = "h2 protocol error";

/// How tonic starts the message of a response that ends early: between messages, and within one.
const TRUNCATED: [&str; 2] = ["protocol error: missing grpc-status trailer", "Unexpected EOF decoding stream"];

/// The highest number of a gRPC code.
const LAST_CODE: i32 = Code::Unauthenticated as i32;

/// Whether the connection or the stream broke, so that the status is not the peer's answer.
pub(crate) fn is_connection_lost(status: &Status) -> bool {
    let message = status.message();
    if std::error::Error::source(status).is_none() {
        return is_truncated(message);
    }
    // `Cancelled` is also the code of the caller's own time limit.
    status.code() == Code::Unknown
        || (status.code() == Code::Cancelled && message == "operation was canceled")
        || message.starts_with(H2_ERROR)
}

fn is_truncated(message: &str) -> bool {
    TRUNCATED.iter().any(|start| message.starts_with(start))
}

/// What a status means to the statement.
pub(crate) fn of(code: Code, message: &str) -> Error {
    if let Some(own) = Error::from_marked(message) {
        return own;
    }
    let broke = message.starts_with(H2_ERROR) || is_truncated(message);
    if broke || matches!(code, Code::Unavailable | Code::Unknown | Code::Cancelled) {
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
