//! Errors as HTTP responses.
use ancho_core::{
    error::{Culprit, Error, ErrorKind},
    sql_text::{position_of, statements},
};
use axum::{
    Json,
    response::{IntoResponse, Response},
};
use http::{Method, StatusCode, Uri};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// An error as an HTTP answer.
pub(super) struct HttpError(Error);

impl From<Error> for HttpError {
    fn from(error: Error) -> Self {
        Self(error)
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let retry_after = self.0.retry_after().map(|seconds| [("retry-after", seconds)]);
        (retry_after, ErrorBody::from(self.0).into_response()).into_response()
    }
}

/// The JSON form of an error.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ErrorBody {
    code: String,
    message: String,
    retryable: bool,
    sqlstate: String,
}

impl From<Error> for ErrorBody {
    fn from(error: Error) -> Self {
        let sqlstate = error.sqlstate().to_owned();
        Self { code: error.kind.code().to_owned(), message: error.message, retryable: error.kind.retryable(), sqlstate }
    }
}

impl ErrorBody {
    fn status(&self) -> StatusCode {
        let kind = ErrorKind::all().find(|kind| kind.code() == self.code).unwrap_or(ErrorKind::Internal);
        StatusCode::from_u16(kind.http()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

impl IntoResponse for ErrorBody {
    fn into_response(self) -> Response {
        (self.status(), Json(self)).into_response()
    }
}

/// The answer to a request whose `sql` has failed, with the error's position if that is known.
pub(super) fn located(error: Error, sql: &str) -> Response {
    let by_name = || position_in(sql, Culprit::Name(error.unresolved_name()?));
    let Some(position) = error.culprit().and_then(|culprit| position_in(sql, culprit)).or_else(by_name) else {
        return HttpError(error).into_response();
    };
    let body = ErrorBody::from(error);
    // Not a field of `ErrorBody`, which schedulers also send to each other.
    let mut fields = json!(body);
    fields["position"] = json!(position);
    (body.status(), Json(fields)).into_response()
}

/// In characters from 1, as in the PostgreSQL protocol.
fn position_in(sql: &str, culprit: Culprit<'_>) -> Option<usize> {
    // The parser counts from the start of one statement, and does not say which.
    if !matches!(culprit, Culprit::Name(_)) && statements(sql).len() > 1 {
        return None;
    }
    Some(sql.get(..position_of(sql, culprit)?)?.chars().count() + 1)
}

/// An error that has a status of its own, finer than that of its kind.
pub(super) fn told(status: StatusCode, error: Error) -> Response {
    let mut response = HttpError(error).into_response();
    *response.status_mut() = status;
    response
}

pub(super) async fn no_such_path(method: Method, uri: Uri) -> HttpError {
    let path = uri.path();
    HttpError(Error::not_found(format!(
        "{method} {path}: there is no such path; statements go to POST /v1/sql, and GET tells /health, /v1/ready and /v1/cluster"
    )))
}

pub(super) async fn no_such_method(method: Method, uri: Uri) -> Response {
    let path = uri.path();
    let error = Error::unsupported(format!(
        "{path} does not take {method}: what changes or asks something is sent by POST, statements to /v1/sql; what is only looked \
         at is fetched by GET"
    ));
    told(StatusCode::METHOD_NOT_ALLOWED, error)
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn positions_count_characters_and_are_never_guessed() {
        for (sql, culprit, position) in [
            ("SELECT 'é', nope", Culprit::Name("nope"), Some(13)),
            ("SELECT nope, nope", Culprit::Name("nope"), None),
            ("SELECT\n  )", Culprit::Token(2, 3, Some(")")), Some(10)),
            ("SELECT 1 +", Culprit::End, Some(11)),
            ("BEGIN; SELECT nope; COMMIT", Culprit::Name("nope"), Some(15)),
            ("BEGIN; SELECT 1 +; COMMIT", Culprit::End, None),
        ] {
            assert_eq!(position_in(sql, culprit), position, "{sql}");
        }
    }

    #[tokio::test]
    async fn an_answer_has_a_position_only_if_it_is_known() {
        let message = "table nowhere does not exist";
        for (sql, position) in [("SELECT * FROM nowhere", Some(15)), ("SELECT * FROM a_view", None)] {
            let response = located(Error::unknown_table(&"nowhere"), sql);
            assert_eq!(response.status(), StatusCode::NOT_FOUND);
            let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
            let mut expected =
                json!({ "code": "not_found", "message": message, "retryable": false, "sqlstate": "42P01" });
            if let Some(position) = position {
                expected["position"] = json!(position);
            }
            assert_eq!(serde_json::from_slice::<Value>(&body).unwrap(), expected, "{sql}");
        }
    }
}
