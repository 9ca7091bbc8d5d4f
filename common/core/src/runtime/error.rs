//! The error that crosses every boundary of Ancho: a coarse kind that says what the caller should do, and a text.
//!
//! One table maps a kind to its code, gRPC status, HTTP status, SQLSTATE and whether a retry can help.
//!
//! The kind travels where no value or identifier can reach: in the metadata of a gRPC status, and as the type inside
//! [`DataFusionError::External`]. Between the tasks of a query only the string of that variant is kept, so an error displays
//! as `ancho[code]: …`, or with a finer [`Condition`] as `ancho[code/sqlstate]: …`. This mark counts only at the very start.
mod calls;
mod condition;
mod culprit;
mod details;
mod engine;
mod panics;
mod spelling;
mod stores;
mod texts;
mod variant;
mod withheld;

use std::{error::Error as StdError, fmt, iter::successors};

use datafusion::error::DataFusionError;
use serde::{Deserialize, Serialize};
use tonic::Code;

use details::Details;
use variant::Variant;

pub use condition::Condition;
pub use culprit::Culprit;
pub use details::FileFault;
pub use panics::panic_text;
pub use spelling::is_misspelling;
pub use stores::store_kind;
pub use texts::questions::server_selection_cause;
pub use texts::{
    library_phrases,
    questions::{is_join_out_of_memory, is_not_grpc, unknown_explain_format},
    store::StoreResponse,
};

/// How to avoid that a decimal overflows.
pub const DECIMAL_ADVICE: &str = "cast the values to DOUBLE or to a smaller scale";

/// What went wrong, as far as the caller's next step depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorKind {
    /// The statement, value or setting is wrong; sending it again cannot help.
    Invalid,
    /// A value that does not fit its type came up; other rows may give an answer, these never will.
    OutOfRange,
    /// A named thing does not exist.
    NotFound,
    /// A named thing exists already.
    AlreadyExists,
    /// The request is understood but not offered.
    Unsupported,
    /// Another write came first; the statement changed nothing and can be sent again.
    Conflict,
    /// A partition or node cannot serve now; nothing was changed; send it again.
    Unavailable,
    /// The route used is out of date; schedulers re-plan on it, clients should never see it.
    StaleRoute,
    /// Memory, disk or a queue is full.
    Exhausted,
    /// The outcome of a write is not known; asking with the same request id resolves it.
    Unknown,
    /// Stored data is damaged or missing.
    Corrupt,
    /// The caller or an operator ended it.
    Cancelled,
    /// It did not end within its time.
    Deadline,
    /// A fault of Ancho's own.
    Internal,
    /// The credentials are missing, wrong or expired.
    Unauthenticated,
    /// The user lacks a role or a privilege.
    PermissionDenied,
}

struct Row {
    kind: ErrorKind,
    code: &'static str,
    grpc: Code,
    http: u16,
    sqlstate: &'static str,
    retryable: bool,
    /// For the reference page, in Markdown.
    meaning: &'static str,
}

#[rustfmt::skip]
const TABLE: &[Row] = &[
    Row { kind: ErrorKind::Invalid,       code: "invalid",        grpc: Code::InvalidArgument,    http: 400, sqlstate: "42000", retryable: false,
          meaning: "the statement, a value or a setting is wrong" },
    Row { kind: ErrorKind::OutOfRange,    code: "out_of_range",   grpc: Code::OutOfRange,         http: 400, sqlstate: "22003", retryable: false,
          meaning: "a value does not fit its type" },
    Row { kind: ErrorKind::NotFound,      code: "not_found",      grpc: Code::NotFound,           http: 404, sqlstate: "42P01", retryable: false,
          meaning: "a table, file or other named object does not exist" },
    Row { kind: ErrorKind::AlreadyExists, code: "already_exists", grpc: Code::AlreadyExists,      http: 409, sqlstate: "42P07", retryable: false,
          meaning: "the name is taken" },
    Row { kind: ErrorKind::Unsupported,   code: "unsupported",    grpc: Code::Unimplemented,      http: 501, sqlstate: "0A000", retryable: false,
          meaning: "the request is understood but not supported" },
    Row { kind: ErrorKind::Conflict,      code: "conflict",       grpc: Code::Aborted,            http: 409, sqlstate: "40001", retryable: true,
          meaning: "another write committed first; nothing was changed" },
    Row { kind: ErrorKind::Unavailable,   code: "unavailable",    grpc: Code::Unavailable,        http: 503, sqlstate: "57P03", retryable: true,
          meaning: "a partition or node cannot serve now; nothing was changed" },
    Row { kind: ErrorKind::StaleRoute,    code: "stale_route",    grpc: Code::Unavailable,        http: 503, sqlstate: "57P03", retryable: true,
          meaning: "a partition moved; schedulers replan, so clients should not see it" },
    Row { kind: ErrorKind::Exhausted,     code: "exhausted",      grpc: Code::ResourceExhausted,  http: 429, sqlstate: "53000", retryable: true,
          meaning: "memory, a disk or a queue is full" },
    Row { kind: ErrorKind::Unknown,       code: "unknown",        grpc: Code::Unknown,            http: 500, sqlstate: "08007", retryable: false,
          meaning: "the outcome of a write is unknown; resend it with the same [request ID](clients.md#retrying-writes-safely)" },
    Row { kind: ErrorKind::Corrupt,       code: "corrupt",        grpc: Code::DataLoss,           http: 500, sqlstate: "XX001", retryable: false,
          meaning: "stored data is [corrupt or missing](operations.md#corruption)" },
    Row { kind: ErrorKind::Cancelled,     code: "cancelled",      grpc: Code::Cancelled,          http: 499, sqlstate: "57014", retryable: false,
          meaning: "the client cancelled it or disconnected" },
    Row { kind: ErrorKind::Deadline,      code: "deadline",       grpc: Code::DeadlineExceeded,   http: 504, sqlstate: "57014", retryable: true,
          meaning: "the request timed out" },
    Row { kind: ErrorKind::Internal,      code: "internal",       grpc: Code::Internal,           http: 500, sqlstate: "XX000", retryable: false,
          meaning: "a bug in Ancho" },
    Row { kind: ErrorKind::Unauthenticated, code: "unauthenticated", grpc: Code::Unauthenticated, http: 401, sqlstate: "28000", retryable: false,
          meaning: "the credentials are missing, wrong or expired" },
    Row { kind: ErrorKind::PermissionDenied, code: "permission_denied", grpc: Code::PermissionDenied, http: 403, sqlstate: "42501", retryable: false,
          meaning: "the user lacks a role or a privilege" },
];

impl ErrorKind {
    /// Every kind.
    pub fn all() -> impl Iterator<Item = Self> {
        TABLE.iter().map(|row| row.kind)
    }

    /// What it tells a user, as Markdown for the reference page.
    #[must_use]
    pub fn meaning(self) -> &'static str {
        self.row().meaning
    }

    fn row(self) -> &'static Row {
        // Every kind has a row (tested), the first stands in for the compiler.
        TABLE.iter().find(|r| r.kind == self).unwrap_or(&TABLE[0])
    }

    /// Stable short name, as in `ancho[unavailable]`.
    #[must_use]
    pub fn code(self) -> &'static str {
        self.row().code
    }

    /// The gRPC status a client sees.
    #[must_use]
    pub fn grpc(self) -> Code {
        self.row().grpc
    }

    /// The HTTP status a client sees.
    #[must_use]
    pub fn http(self) -> u16 {
        self.row().http
    }

    /// The SQLSTATE of the kind, where no condition says it better.
    #[must_use]
    pub fn sqlstate(self) -> &'static str {
        self.row().sqlstate
    }

    /// Sending the same statement again can succeed, and cannot apply it twice.
    #[must_use]
    pub fn retryable(self) -> bool {
        self.row().retryable
    }

    fn from_code(code: &str) -> Option<Self> {
        TABLE.iter().find(|r| r.code == code).map(|r| r.kind)
    }
}

/// A kind and a text. The text is lower case and says what is wrong and what to do.
#[derive(Debug, Clone, Eq)]
pub struct Error {
    /// What the caller should do.
    pub kind: ErrorKind,
    /// What happened, to read.
    pub message: String,
    /// What happened, for programs, where the kind is coarser than SQL is.
    pub condition: Option<Condition>,
    details: Option<Box<Details>>,
}

/// An error is the same with and without its details, which not every way between nodes keeps.
impl PartialEq for Error {
    fn eq(&self, other: &Self) -> bool {
        (self.kind, self.condition, &self.message) == (other.kind, other.condition, &other.message)
    }
}

/// Result with Ancho's error.
pub type Result<T, E = Error> = std::result::Result<T, E>;

macro_rules! constructor {
    ($name:ident, $kind:ident) => {
        #[doc = concat!("An error of kind [`ErrorKind::", stringify!($kind), "`].")]
        pub fn $name(message: impl Into<String>) -> Self {
            Self::new(ErrorKind::$kind, message)
        }
    };
}

impl Error {
    /// Any kind. Credentials in the message's URLs are hidden.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: crate::runtime::redact::urls_in(message.into()), condition: None, details: None }
    }

    constructor!(invalid, Invalid);
    constructor!(out_of_range, OutOfRange);
    constructor!(not_found, NotFound);
    constructor!(already_exists, AlreadyExists);
    constructor!(unsupported, Unsupported);
    constructor!(conflict, Conflict);
    constructor!(unavailable, Unavailable);
    constructor!(stale_route, StaleRoute);
    constructor!(exhausted, Exhausted);
    constructor!(unknown, Unknown);
    constructor!(corrupt, Corrupt);
    constructor!(internal, Internal);
    constructor!(unauthenticated, Unauthenticated);
    constructor!(permission_denied, PermissionDenied);

    /// Reads an error back from its displayed form, which DataFusion's prefixes may precede. Any other text is an error of
    /// kind `fallback`, whatever marks stand inside it.
    #[must_use]
    pub fn from_text(text: &str, fallback: ErrorKind) -> Self {
        let marked = match variant::innermost(Variant::External, text) {
            (Variant::External | Variant::Execution | Variant::Exhausted, inner) => Self::from_marked(inner),
            _ => None,
        };
        marked.unwrap_or_else(|| Self::new(fallback, text))
    }

    /// The inverse of `Display`.
    fn from_marked(text: &str) -> Option<Self> {
        let (details, text) = details::split(text);
        let (mark, message) = text.strip_prefix("ancho[")?.split_once("]: ")?;
        let (code, state) = mark.split_once('/').unwrap_or((mark, ""));
        let kind = ErrorKind::from_code(code)?;
        Some(Self { condition: Condition::of_sqlstate(state, kind), details, ..Self::new(kind, message) })
    }

    /// The same error with this condition. One with the SQLSTATE of the error's kind counts as none.
    #[must_use]
    pub fn with(self, condition: Condition) -> Self {
        let condition = Some(condition).filter(|condition| condition.sqlstate() != self.kind.sqlstate());
        Self { condition, ..self }
    }

    /// The same error with the SQLSTATE of its kind.
    #[must_use]
    pub fn without_condition(self) -> Self {
        Self { condition: None, ..self }
    }

    /// Whether it has this condition.
    #[must_use]
    pub fn has_condition(&self, condition: Condition) -> bool {
        self.condition == Some(condition)
    }

    /// The SQLSTATE that clients see.
    #[must_use]
    pub fn sqlstate(&self) -> &'static str {
        self.condition.map_or_else(|| self.kind.sqlstate(), Condition::sqlstate)
    }

    /// The value of the header `retry-after`, in seconds, for an error that has one.
    #[must_use]
    pub fn retry_after(&self) -> Option<&'static str> {
        self.has_condition(Condition::Overloaded).then_some("1")
    }

    /// Prefixes the text with what was being done. The ends of a [failed call](Self::failed_call) stay in front.
    #[must_use]
    pub fn context(mut self, doing: &str) -> Self {
        let at = self.call_prefix_len();
        self.message.insert_str(at, &format!("{}: ", crate::runtime::redact::urls(doing)));
        // The name is then one in what was being done, such as the query of a view, and need not be in the statement.
        if self.unresolved_name().is_some() { self.edited(|details| details.name = None) } else { self }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.condition {
            None => write!(f, "ancho[{}]: {}", self.kind.code(), self.message),
            Some(condition) => write!(f, "ancho[{}/{}]: {}", self.kind.code(), condition.sqlstate(), self.message),
        }
    }
}

impl std::error::Error for Error {}

impl From<Error> for DataFusionError {
    fn from(error: Error) -> Self {
        match error.kind {
            // Operators that can spill look for this variant.
            ErrorKind::Exhausted => DataFusionError::ResourcesExhausted(error.to_string()),
            _ => DataFusionError::External(error.into_carried()),
        }
    }
}

/// Longest text put into a status: HTTP/2 header blocks are limited, and a cut text beats a broken stream.
const MAX_STATUS_TEXT: usize = 3 * 1024;

impl From<Error> for tonic::Status {
    fn from(error: Error) -> Self {
        let mut text = error.to_string();
        if text.len() > MAX_STATUS_TEXT {
            let cut = (0..=MAX_STATUS_TEXT).rev().find(|i| text.is_char_boundary(*i)).unwrap_or(0);
            text.truncate(cut);
            text.push_str(" … (cut)");
        }
        let mut status = tonic::Status::new(error.kind.grpc(), text);
        error.put_details_into(&mut status);
        let metadata = status.metadata_mut();
        for (key, value) in [
            ("x-ancho-code", error.kind.code()),
            ("x-ancho-sqlstate", error.sqlstate()),
            ("x-ancho-retryable", if error.kind.retryable() { "true" } else { "false" }),
        ] {
            metadata.insert(key, tonic::metadata::MetadataValue::from_static(value));
        }
        if let Some(seconds) = error.retry_after() {
            metadata.insert("retry-after", tonic::metadata::MetadataValue::from_static(seconds));
        }
        status
    }
}

impl From<tonic::Status> for Error {
    fn from(status: tonic::Status) -> Self {
        let fallback = match status.code() {
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => ErrorKind::Invalid,
            Code::NotFound => ErrorKind::NotFound,
            Code::AlreadyExists => ErrorKind::AlreadyExists,
            Code::Unimplemented => ErrorKind::Unsupported,
            Code::Aborted => ErrorKind::Conflict,
            Code::Unavailable => ErrorKind::Unavailable,
            Code::ResourceExhausted => ErrorKind::Exhausted,
            Code::DataLoss => ErrorKind::Corrupt,
            Code::Cancelled => ErrorKind::Cancelled,
            Code::DeadlineExceeded => ErrorKind::Deadline,
            Code::Unauthenticated => ErrorKind::Unauthenticated,
            Code::PermissionDenied => ErrorKind::PermissionDenied,
            _ => ErrorKind::Internal,
        };
        if texts::status::is_connection_lost(&status) {
            return Self::unavailable(format!("connection lost: {}", status.message()));
        }
        // Without a mark, `OutOfRange` is how tonic refuses a message that is too large.
        let condition = (status.code() == Code::OutOfRange).then_some(Condition::LimitExceeded);
        let unmarked = || Self { condition, ..Self::new(fallback, status.message()) };
        let error = Self::from_marked(status.message()).unwrap_or_else(unmarked).with_details_of(&status);
        let header = |key: &str| status.metadata().get(key).and_then(|value| value.to_str().ok());
        match header("x-ancho-code").and_then(ErrorKind::from_code) {
            Some(kind) => Self {
                kind,
                condition: header("x-ancho-sqlstate").and_then(|state| Condition::of_sqlstate(state, kind)),
                ..error
            },
            None => error,
        }
    }
}

/// The error and its sources. Of several errors the first one is followed; the others are often its consequences.
pub(crate) fn causes<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    successors(Some(error), |cause| (*cause).source())
}

impl From<tonic::transport::Error> for Error {
    fn from(error: tonic::transport::Error) -> Self {
        let mut texts: Vec<_> = causes(&error).map(ToString::to_string).collect();
        // tonic's wrapper shows the text of its source.
        texts.dedup();
        Self::unavailable(texts.join(": "))
    }
}

/// The error for a distant value that has to be a plain `TIMESTAMP`.
#[must_use]
pub fn beyond_nanoseconds() -> Error {
    Error::out_of_range(
        "a value is out of range for TIMESTAMP, which counts nanoseconds from 1677-09-21 to 2262-04-11; \
         use TIMESTAMP(6), which reaches 9999-12-31",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_survives_a_trip_as_text_and_as_status() {
        for row in TABLE {
            let plain = Error::new(row.kind, "table orders: partition 3 has no owner");
            for error in Condition::ALL.iter().map(|c| plain.clone().with(*c)).chain([plain.clone()]) {
                assert_eq!(Error::from_text(&format!("External error: {error}"), ErrorKind::Internal), error);
                let status = tonic::Status::from(error.clone());
                assert_eq!(
                    status.metadata().get("x-ancho-sqlstate").map(|s| s.as_bytes()),
                    Some(error.sqlstate().as_bytes())
                );
                assert_eq!(Error::from(status), error);
                assert_eq!(Error::from(DataFusionError::from(error.clone())), error);
            }
        }
    }

    #[test]
    fn a_mark_inside_a_message_is_part_of_the_message() {
        for (outer, inner) in TABLE.iter().flat_map(|outer| TABLE.iter().map(move |inner| (outer.kind, inner.kind))) {
            let value = Error::new(inner, "x").with(Condition::DuplicateKey).to_string();
            for message in [value.clone(), format!("assertion failed: {value}"), format!("External error: {value}")] {
                let error = Error::new(outer, message);
                let local = DataFusionError::from(error.clone());
                let remote = DataFusionError::External(local.to_string().into()).context(value.as_str());
                assert_eq!(Error::from(local), error);
                assert_eq!(Error::from(remote), error);
                assert_eq!(Error::from(tonic::Status::from(error.clone())), error);
                assert_eq!(Error::from_text(&error.to_string(), ErrorKind::Internal), error);
            }
            let quoted = format!("cannot read '{value}'");
            assert_eq!(Error::from_text(&quoted, outer).kind, outer);
            assert_eq!(Error::from(tonic::Status::not_found(quoted)).kind, ErrorKind::NotFound);
            for library in [DataFusionError::Execution(value.clone()), DataFusionError::Plan(value)] {
                assert_eq!(Error::from(library).sqlstate(), "42000");
            }
        }
    }

    #[test]
    fn a_connection_that_closes_is_no_cancelled_statement() {
        for (text, kind) in
            [("operation was canceled", ErrorKind::Unavailable), ("Timeout expired", ErrorKind::Cancelled)]
        {
            let mut status = tonic::Status::cancelled(text);
            status.set_source(std::sync::Arc::new(std::io::Error::other(text)));
            assert_eq!(Error::from(status).kind, kind);
        }
    }

    #[test]
    fn a_long_text_is_cut_and_keeps_its_kind() {
        let status = tonic::Status::from(Error::conflict("ä".repeat(1 << 20)));
        assert!(status.message().len() < 4096);
        assert_eq!(Error::from(status).kind, ErrorKind::Conflict);
    }
}
