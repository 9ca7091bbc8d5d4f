//! Sends the requests of one source: credentials, redirects, retries and the meaning of a status.
use std::{ops::Range, time::Duration};

use ancho_core::{
    compute::on_network,
    error::{Error, ErrorKind, Result},
    source::{
        Secret,
        remote::http::{Options, Retries},
    },
};
use base64::{Engine, prelude::BASE64_STANDARD};
use reqwest::{
    StatusCode,
    header::{
        ACCEPT_ENCODING, AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, IF_MATCH, LOCATION, RANGE,
    },
};
use tokio::time::{Instant, timeout_at};
use url::Url;

use super::{
    body::{self, Body, Limits, timed_out},
    connections::{pool, request_error},
    links,
    retry::{Failure, Tries},
};

const MAX_REDIRECTS: usize = 10;

pub(super) const CHECK_CREDENTIALS: &str = "; check `http_username`, `http_password` and `http_headers`";

/// It has resolved secrets, and so no `Debug`.
pub(super) struct Client {
    http: reqwest::Client,
    /// `from`, with its port and query.
    pub(super) base: Url,
    /// Sent only to the origin of `base`.
    credentials: HeaderMap,
    timeout: Duration,
    retries: Retries,
    /// Follows the status if the server refuses the credentials.
    pub(super) advice: &'static str,
    /// The statuses of errors whose responses are returned, since their bodies tell what they mean.
    pub(super) passes: &'static [u16],
}

/// One request.
pub(super) struct Call<'a> {
    pub(super) url: &'a Url,
    /// With one, the method is POST.
    pub(super) body: &'a str,
    /// Not empty. Without `version`, the server may answer with the whole file, or with 416.
    pub(super) range: Option<Range<u64>>,
    /// An entity tag. Unless the server sends a range of that version, the error is a `Conflict`.
    pub(super) version: Option<&'a str>,
    pub(super) limits: Limits,
}

pub(super) struct Response {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Body,
    /// After redirects.
    url: Url,
    /// No other origin had a say in it.
    is_trusted: bool,
}

impl Client {
    pub(super) fn new(options: &Options) -> Result<Self> {
        let resolve = |value: &Option<Secret>| value.as_ref().map(Secret::resolve).transpose();
        let mut base = options.url.clone();
        base.set_query(resolve(&options.query)?.as_deref());
        if let Some(port) = resolve(&options.port)? {
            let port = port.trim().parse::<u16>().ok();
            port.and_then(|port| base.set_port(Some(port)).ok())
                .ok_or_else(|| Error::invalid("http_port: this is not a port number"))?;
        }
        let mut credentials = options.headers.resolve()?;
        if let Some(username) = resolve(&options.username)? {
            let pair = format!("{username}:{}", resolve(&options.password)?.unwrap_or_default());
            let value = HeaderValue::from_str(&format!("Basic {}", BASE64_STANDARD.encode(pair)));
            let mut value = value.map_err(|error| Error::internal(format!("encode credentials: {error}")))?;
            value.set_sensitive(true);
            credentials.insert(AUTHORIZATION, value);
        }
        let (timeout, retries) = (options.timeout, options.retries);
        Ok(Self { http: pool(options)?, base, credentials, timeout, retries, advice: CHECK_CREDENTIALS, passes: &[] })
    }

    /// The whole response. Errors quote neither the URL nor the body, which may have credentials.
    pub(super) async fn fetch(&self, call: &Call<'_>) -> Result<Response> {
        let mut tries = Tries::new(self.retries);
        loop {
            let failure = match on_network(Box::pin(self.attempt(call))).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            tries.pause(failure).await?;
        }
    }

    /// The page that a response links to. Once another origin has answered, no later page gets the credentials.
    pub(super) fn next_page(&mut self, response: &Response) -> Result<Option<Url>> {
        if !response.is_trusted {
            self.credentials.clear();
        }
        let next = links::next(&response.headers).map(|link| redirect(&response.url, Some(link)));
        next.transpose().map_err(|error| error.context("the link to the next page"))
    }

    async fn attempt(&self, call: &Call<'_>) -> Result<Response, Failure> {
        let deadline = Instant::now() + self.timeout;
        let (response, is_trusted) =
            timeout_at(deadline, self.send(call)).await.map_err(|_| timed_out(self.timeout))??;
        let (status, headers, url) = (response.status(), response.headers().clone(), response.url().clone());
        match (call.version, status.as_u16()) {
            (Some(_), 200 | 412 | 416) => return Err(Error::conflict("the file has changed").into()),
            (None, 416) if call.range.is_some() => {
                return Ok(Response { status, headers, body: Body::Memory(bytes::Bytes::new()), url, is_trusted });
            }
            (_, 200 | 201 | 203..=299) => {}
            (_, code) if self.passes.contains(&code) => {}
            _ => return Err(Failure::new(refusal(status, self.advice), &headers)),
        }
        let body = body::receive(response, call.limits, deadline, self.timeout).await?;
        Ok(Response { status, headers, body, url, is_trusted })
    }

    /// The first response that is no redirect, and whether all requests stayed within the origin.
    async fn send(&self, call: &Call<'_>) -> Result<(reqwest::Response, bool)> {
        let (mut url, mut body, mut is_trusted) = (call.url.clone(), call.body, true);
        for _ in 0..=MAX_REDIRECTS {
            // Another origin must not get the credentials, nor choose a request that has them.
            is_trusted &= url.origin() == self.base.origin();
            let mut request = if body.is_empty() {
                self.http.get(url.clone())
            } else {
                self.http.post(url.clone()).header(CONTENT_TYPE, "application/json").body(body.to_owned())
            };
            if is_trusted {
                request = request.headers(self.credentials.clone());
            }
            if let Some(range) = &call.range {
                request = request.header(RANGE, format!("bytes={}-{}", range.start, range.end - 1));
            }
            if let Some(version) = call.version {
                request = request.header(IF_MATCH, version);
            }
            let response = request.header(ACCEPT_ENCODING, "identity").send().await.map_err(request_error)?;
            match response.status().as_u16() {
                301..=303 => body = "",
                307 | 308 => {}
                _ => return Ok((response, is_trusted)),
            }
            url = redirect(&url, text(response.headers(), &LOCATION))?;
        }
        Err(Error::invalid(format!("the server redirects more than {MAX_REDIRECTS} times")))
    }
}

pub(super) fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    std::str::from_utf8(headers.get(name)?.as_bytes()).ok()
}

fn redirect(from: &Url, location: Option<&str>) -> Result<Url> {
    let to = location.and_then(|location| from.join(location).ok());
    let to = to.ok_or_else(|| Error::invalid("the server redirects without a valid location"))?;
    if to.scheme() == "https" || to.scheme() == from.scheme() {
        return Ok(to);
    }
    Err(Error::invalid(format!("the server redirects from {} to {}, which is refused", from.scheme(), to.scheme())))
}

fn refusal(status: StatusCode, about_credentials: &str) -> Error {
    let (kind, advice) = match status.as_u16() {
        401 | 403 => (ErrorKind::Invalid, about_credentials),
        404 | 410 => (ErrorKind::NotFound, ""),
        202 => (ErrorKind::Unavailable, ", so its result is not ready"),
        408 | 429 | 500.. => (ErrorKind::Unavailable, ""),
        _ => (ErrorKind::Invalid, ""),
    };
    Error::new(kind, format!("the server answers {status}{advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_never_leaves_tls_or_http() {
        let to = |from: &str, location| redirect(&Url::parse(from).unwrap(), Some(location)).ok().map(String::from);
        assert_eq!(to("https://localhost/a/b?key=1", "c").as_deref(), Some("https://localhost/a/c"));
        assert_eq!(to("http://localhost/", "https://localhost/").as_deref(), Some("https://localhost/"));
        assert_eq!(to("https://localhost/", "http://localhost/"), None);
        assert_eq!(to("http://localhost/", "file:///a"), None);
    }
}
