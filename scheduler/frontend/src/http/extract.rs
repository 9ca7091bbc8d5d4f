//! The parts of a request, with errors in the form of all others.
use ancho_core::error::{Error, Result};
use axum::{
    body::Bytes,
    extract::{FromRequest, FromRequestParts, Path, Query, Request},
    response::Response,
};
use http::{StatusCode, Uri, request::Parts};
use serde::de::DeserializeOwned;

use super::error::{HttpError, told};

/// Largest request body: statements with long lists of values.
pub(super) const MAX_BODY_BYTES: usize = 16 * 1024 * 1024;

/// The body of a request.
pub(super) struct WholeBody(pub(super) Bytes);

impl<S: Send + Sync> FromRequest<S> for WholeBody {
    type Rejection = Response;

    async fn from_request(request: Request, state: &S) -> Result<Self, Response> {
        Bytes::from_request(request, state).await.map(Self).map_err(|rejection| {
            let error = match rejection.status() {
                StatusCode::PAYLOAD_TOO_LARGE => format!(
                    "the body has more than the {} MiB that are taken; send fewer values per statement, or many rows by COPY or by \
                     bulk ingestion over Flight SQL",
                    MAX_BODY_BYTES >> 20
                ),
                _ => format!("the body cannot be read: {}", rejection.body_text()),
            };
            told(rejection.status(), Error::invalid(error))
        })
    }
}

/// The one parameter in a route's path.
pub(super) struct Name(pub(super) String);

impl<S: Send + Sync> FromRequestParts<S> for Name {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, HttpError> {
        match Path::<String>::from_request_parts(parts, state).await {
            Ok(Path(name)) => Ok(Self(name)),
            Err(rejection) => Err(Error::invalid(rejection.body_text()).into()),
        }
    }
}

/// The parameters after the `?` of a URL.
pub(super) fn options<T: DeserializeOwned>(uri: &Uri) -> Result<T> {
    match Query::try_from_uri(uri) {
        Ok(Query(options)) => Ok(options),
        Err(rejection) => Err(Error::invalid(rejection.body_text())),
    }
}
