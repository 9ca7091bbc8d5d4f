//! Requests to the REST API of a catalog.
use std::time::Duration;

use ancho_core::{
    compute::on_network,
    error::{Error, ErrorKind, Result},
    object_stores::AwsClient,
    source::{
        Location,
        remote::{http::Retries, lake},
    },
    tls::http_client_builder,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Client, Request, RequestBuilder, Response, redirect::Policy};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use super::tokens::{Login, Token};
use crate::http::{
    connections::transport_error,
    retry::{Failure, Tries},
};

const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// Of one listing.
const MAX_PAGES: usize = 10_000;
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
/// As many as in Iceberg's Java client.
const MAX_RETRIES: usize = 5;
const RETRY_FOR: Duration = Duration::from_secs(60);

pub struct Rest {
    pub client: Client,
    pub token: Option<String>,
    /// It signs `GET` requests.
    pub signer: Option<AwsClient>,
    /// The request for a token, if `token` is not stated.
    login: Option<Request>,
    is_loopback: bool,
    /// What to check if the catalog denies a request.
    credentials: &'static str,
}

/// How an API continues a listing.
pub struct Paging {
    pub parameter: &'static str,
    pub next: &'static str,
}

impl Rest {
    pub fn new(timeout: Duration, is_loopback: bool, credentials: &'static str) -> Result<Self> {
        // A redirect could take the credentials elsewhere.
        let builder = http_client_builder(None)?.timeout(timeout).redirect(Policy::none());
        let client = if is_loopback { builder.no_proxy() } else { builder }.build().map_err(request_error)?;
        Ok(Self { client, token: None, signer: None, login: None, is_loopback, credentials })
    }

    /// Takes a request of OAuth 2.0's client credentials grant, which is sent whenever a token is needed.
    pub fn log_in_with(&mut self, request: RequestBuilder) -> Result<()> {
        self.login = Some(request.build().map_err(request_error)?);
        Ok(())
    }

    pub async fn json<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T> {
        let request = request.build().map_err(request_error)?;
        let body = Box::pin(on_network(self.authorized(&request))).await.map_err(|error| match error.kind {
            // That kind would stand for the credentials of Ancho's own client.
            ErrorKind::Unauthenticated => Error::invalid(error.message),
            _ => error,
        })?;
        serde_json::from_slice(&body).map_err(unexpected)
    }

    /// The elements of the array `field` in all pages.
    pub async fn list<T: DeserializeOwned>(
        &self,
        url: &str,
        query: &[(&str, &str)],
        field: &str,
        paging: &Paging,
    ) -> Result<Vec<T>> {
        let (mut all, mut request) = (Vec::new(), self.client.get(url).query(query));
        for _ in 0..MAX_PAGES {
            let page: Value = self.json(request).await?;
            all.extend(Option::<Vec<T>>::deserialize(&page[field]).map_err(unexpected)?.unwrap_or_default());
            let Some(token) = page[paging.next].as_str().filter(|token| !token.is_empty()) else { return Ok(all) };
            request = self.client.get(url).query(query).query(&[(paging.parameter, token)]);
        }
        Err(Error::unsupported(format!("the catalog's listing has more than {MAX_PAGES} pages")))
    }

    /// Whether a table is in local files. That is an error unless the catalog is local too.
    pub fn is_local(&self, location: &str) -> Result<bool> {
        let is_local = matches!(lake::location(location).map_err(Error::invalid)?, Location::File(_));
        if is_local && !self.is_loopback {
            return Err(Error::unsupported("the table is in local files, which only a catalog on localhost may name"));
        }
        Ok(is_local)
    }

    async fn authorized(&self, request: &Request) -> Result<Vec<u8>> {
        let Some(for_token) = &self.login else { return self.retried(request, self.token.as_deref()).await };
        let login = Login::of(for_token);
        if let Some(token) = login.kept() {
            match self.retried(request, Some(token.as_str())).await {
                // It may be revoked, or older than a grant.
                Err(error) if error.kind == ErrorKind::Unauthenticated => login.forget(),
                response => return response,
            }
        }
        let answer = self.retried(for_token, None).await;
        let answer = answer.and_then(|body| serde_json::from_slice::<Token>(&body).map_err(unexpected));
        let token = login.keep(answer).map_err(|error| error.context("request an OAuth token"))?;
        self.retried(request, Some(token.as_str())).await
    }

    /// No request changes the catalog, so each may be repeated.
    async fn retried(&self, request: &Request, token: Option<&str>) -> Result<Vec<u8>> {
        let mut tries = Tries::new(Retries::exponential(MAX_RETRIES, RETRY_FOR));
        loop {
            let failure = match Box::pin(self.send(request, token)).await {
                Ok(body) => return Ok(body),
                Err(failure) => failure,
            };
            tries.pause(failure).await?;
        }
    }

    async fn send(&self, request: &Request, token: Option<&str>) -> Result<Vec<u8>, Failure> {
        let request = request.try_clone().ok_or_else(|| Error::internal("a request to a catalog is a stream"))?;
        let mut request = RequestBuilder::from_parts(self.client.clone(), request);
        if let Some(token) = token {
            request = request.bearer_auth(token);
        }
        let mut request = request.build().map_err(request_error)?;
        if let Some(signer) = &self.signer {
            let url = request.url().clone();
            let mut headers = signer.sign_get(&url).await?;
            // The client writes it, in the form of its HTTP version.
            headers.remove("host");
            request.headers_mut().extend(headers);
        }
        let mut response = self.client.execute(request).await.map_err(request_error)?;
        if !response.status().is_success() {
            return Err(Failure::new(self.refusal(&response), response.headers()));
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(request_error)? {
            body.extend_from_slice(&chunk);
            if body.len() > MAX_RESPONSE_BYTES {
                let limit = MAX_RESPONSE_BYTES >> 20;
                return Err(Error::unsupported(format!("the catalog's response is larger than {limit} MiB")).into());
            }
        }
        Ok(body)
    }

    /// It leaves out the response's body, which may repeat credentials.
    fn refusal(&self, response: &Response) -> Error {
        let status = response.status();
        // AWS writes `[NAMESPACE#]TYPE[:URL]`.
        let aws_type = response.headers().get("x-amzn-errortype").and_then(|value| value.to_str().ok());
        let is_throttled = aws_type.unwrap_or_default().split([':', '#']).any(|part| part == "ThrottlingException");
        let (kind, advice) = match status.as_u16() {
            _ if is_throttled => (ErrorKind::Unavailable, " (ThrottlingException)".to_owned()),
            // 419 is Iceberg's status for an expired token.
            401 | 403 | 419 => (ErrorKind::Unauthenticated, format!(": check {}", self.credentials)),
            404 => (ErrorKind::NotFound, String::new()),
            408 | 429 | 500.. => (ErrorKind::Unavailable, String::new()),
            _ => (ErrorKind::Invalid, String::new()),
        };
        Error::new(kind, format!("the catalog answers {status}{advice}"))
    }
}

/// A name as one segment of a path.
pub fn segment(name: &str) -> String {
    utf8_percent_encode(name, RESERVED).to_string()
}

fn unexpected(error: serde_json::Error) -> Error {
    Error::invalid(format!("the response is not that of a catalog of this kind (line {})", error.line()))
}

fn request_error(error: reqwest::Error) -> Error {
    transport_error("the catalog cannot be reached", error)
}
