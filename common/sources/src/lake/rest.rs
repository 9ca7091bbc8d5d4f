//! Requests to the REST API of a catalog.
use std::time::Duration;

use ancho_common::{
    compute::on_network,
    error::{Error, ErrorKind, Result},
    object_stores::AwsClient,
    source::{Location, remote::lake},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Client, RequestBuilder, redirect::Policy};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use crate::http::connections::transport_error;

const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// Of one listing.
const MAX_PAGES: usize = 10_000;
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

pub struct Rest {
    pub client: Client,
    pub token: Option<String>,
    /// It signs `GET` requests.
    pub signer: Option<AwsClient>,
    is_loopback: bool,
    /// What to check if the catalog denies a request.
    credentials: &'static str,
}

/// How an API continues a listing.
pub struct Paging {
    pub parameter: &'static str,
    pub next: &'static str,
}

#[derive(Deserialize)]
struct Token {
    access_token: String,
}

impl Rest {
    pub fn new(timeout: Duration, is_loopback: bool, credentials: &'static str) -> Result<Self> {
        // A redirect could take the credentials elsewhere.
        let builder = Client::builder().timeout(timeout).redirect(Policy::none());
        let client = if is_loopback { builder.no_proxy() } else { builder }.build().map_err(request_error)?;
        Ok(Self { client, token: None, signer: None, is_loopback, credentials })
    }

    /// Sends a request of OAuth 2.0's client credentials grant, and keeps the token.
    pub async fn log_in(&mut self, request: RequestBuilder) -> Result<()> {
        let token: Token = self.json(request).await.map_err(|error| error.context("request an OAuth token"))?;
        self.token = Some(token.access_token);
        Ok(())
    }

    pub async fn json<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T> {
        serde_json::from_slice(&Box::pin(on_network(self.send(request))).await?).map_err(unexpected)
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

    /// Errors leave out the response's body, which may repeat credentials.
    async fn send(&self, mut request: RequestBuilder) -> Result<Vec<u8>> {
        if let Some(token) = &self.token {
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
        let status = response.status();
        if !status.is_success() {
            let (kind, advice) = match status.as_u16() {
                401 | 403 => (ErrorKind::Invalid, format!(": check {}", self.credentials)),
                404 => (ErrorKind::NotFound, String::new()),
                408 | 429 | 500.. => (ErrorKind::Unavailable, String::new()),
                _ => (ErrorKind::Invalid, String::new()),
            };
            return Err(Error::new(kind, format!("the catalog answers {status}{advice}")));
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(request_error)? {
            body.extend_from_slice(&chunk);
            if body.len() > MAX_RESPONSE_BYTES {
                let limit = MAX_RESPONSE_BYTES >> 20;
                return Err(Error::unsupported(format!("the catalog's response is larger than {limit} MiB")));
            }
        }
        Ok(body)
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
