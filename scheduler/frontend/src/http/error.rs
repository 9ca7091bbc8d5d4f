//! Errors as HTTP responses.
use ancho_core::error::{Error, ErrorKind};
use axum::{
    Json,
    response::{IntoResponse, Response},
};
use http::{Method, StatusCode, Uri};
use serde::{Deserialize, Serialize};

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

impl IntoResponse for ErrorBody {
    fn into_response(self) -> Response {
        let kind = ErrorKind::all().find(|kind| kind.code() == self.code).unwrap_or(ErrorKind::Internal);
        let status = StatusCode::from_u16(kind.http()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        (status, Json(self)).into_response()
    }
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
