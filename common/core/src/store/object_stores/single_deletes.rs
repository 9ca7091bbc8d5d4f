//! Deletes objects one by one on servers that refuse a batch, the only request that `object_store` deletes with: S3 servers
//! without `DeleteObjects`, and OneLake.
use std::{fmt, sync::Arc, time::Duration};

use ancho_macros::async_trait;
use futures::future::try_join_all;
use http::{
    Method, StatusCode, Uri,
    header::{AUTHORIZATION, CONTENT_TYPE},
};
use object_store::{
    ClientOptions,
    aws::{AmazonS3, AmazonS3Builder},
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
    },
    path::Path,
    signer::Signer,
};
use tokio::sync::OnceCell;

use super::{Counted, NetworkConnector};
use crate::runtime::error::StoreResponse;

/// How servers answer a request that they do not know.
const NOT_SUPPORTED: [StatusCode; 3] =
    [StatusCode::BAD_REQUEST, StatusCode::METHOD_NOT_ALLOWED, StatusCode::NOT_IMPLEMENTED];
const AT_ONCE: usize = 32;
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(15 * 60);

/// The same configuration, for a client that counts its requests and falls back to `DeleteObject`.
pub(crate) fn with_single_deletes(builder: AmazonS3Builder) -> AmazonS3Builder {
    let signer = Arc::new(LazySigner { builder: builder.clone(), client: OnceCell::new() });
    builder.with_http_connector(Connector { network: Counted(NetworkConnector::new()), api: Api::S3(signer) })
}

/// Connects clients of Azure that fall back to `Delete Blob`.
pub(super) fn with_single_blob_deletes(network: impl HttpConnector) -> impl HttpConnector {
    Connector { network, api: Api::Azure }
}

/// A second client of the bucket, built only for a server that needs it.
struct LazySigner {
    builder: AmazonS3Builder,
    client: OnceCell<AmazonS3>,
}

impl LazySigner {
    async fn delete_request(&self, key: &str) -> Result<HttpRequest, HttpError> {
        let client = self.client.get_or_try_init(|| async { self.builder.clone().build() }).await.map_err(failed)?;
        let path = Path::parse(key).map_err(failed)?;
        let url = client.signed_url(Method::DELETE, &path, SIGNATURE_LIFETIME).await.map_err(failed)?;
        http::Request::delete(url.as_str()).body(HttpRequestBody::empty()).map_err(failed)
    }
}

// The builder would print its secrets.
impl fmt::Debug for LazySigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LazySigner").finish_non_exhaustive()
    }
}

#[derive(Debug, Clone)]
enum Api {
    S3(Arc<LazySigner>),
    Azure,
}

impl Api {
    fn is_batch(&self, request: &HttpRequest) -> bool {
        let query = request.uri().query().filter(|_| request.method() == Method::POST).unwrap_or_default();
        match self {
            // An anonymous client has no credentials to sign with.
            Self::S3(_) => query == "delete" && request.headers().contains_key(AUTHORIZATION),
            Self::Azure => query.split('&').any(|pair| pair == "comp=batch"),
        }
    }

    /// A request for each object of a batch, and the response to the batch if all succeed.
    async fn split(&self, uri: &Uri, batch: &str) -> Result<(Vec<HttpRequest>, HttpResponse), HttpError> {
        match self {
            Self::S3(signer) => {
                let keys: Vec<&str> =
                    batch.split("<Key>").filter_map(|rest| Some(rest.split_once("</Key>")?.0)).collect();
                let (mut requests, mut deleted) = (Vec::new(), String::new());
                for key in keys {
                    requests.push(signer.delete_request(&unescape(key)).await?);
                    deleted.extend(["<Deleted><Key>", key, "</Key></Deleted>"]);
                }
                Ok((requests, HttpResponse::new(format!("<DeleteResult>{deleted}</DeleteResult>").into())))
            }
            Self::Azure => {
                let requests = batch.split("\r\nDELETE ").skip(1).map(|part| subrequest(uri, part));
                // The client takes an object for deleted unless a part says otherwise.
                let accepted = "--batch\r\nContent-ID: 0\r\n\r\nHTTP/1.1 202 Accepted\r\n\r\n--batch--\r\n".to_owned();
                let response = http::Response::builder().header(CONTENT_TYPE, "multipart/mixed; boundary=batch");
                Ok((requests.collect::<Result<_, _>>()?, response.body(accepted.into()).map_err(failed)?))
            }
        }
    }
}

/// A part of an Azure batch is a whole request, with its own authorization. `part` begins after the method.
fn subrequest(batch: &Uri, part: &str) -> Result<HttpRequest, HttpError> {
    let mut lines = part.lines();
    let target = lines.next().and_then(|line| line.split(' ').next()).unwrap_or_default();
    let mut uri = batch.clone().into_parts();
    uri.path_and_query = Some(target.parse::<http::uri::PathAndQuery>().map_err(failed)?);
    let mut request = http::Request::delete(Uri::from_parts(uri).map_err(failed)?);
    for (name, value) in lines.map_while(|line| line.split_once(": ")) {
        request = request.header(name, value);
    }
    request.body(HttpRequestBody::empty()).map_err(failed)
}

#[derive(Debug)]
struct Connector<C> {
    network: C,
    api: Api,
}

impl<C: HttpConnector> HttpConnector for Connector<C> {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Service { http: self.network.connect(options)?, api: self.api.clone() }))
    }
}

#[derive(Debug)]
struct Service {
    http: HttpClient,
    api: Api,
}

impl Service {
    /// Returns the response unless the object is gone.
    async fn delete(&self, request: HttpRequest) -> Result<Option<HttpResponse>, HttpError> {
        let (parts, body) = self.http.execute(request).await?.into_parts();
        let body = body.bytes().await?;
        let is_gone = parts.status.is_success() || StoreResponse::new(parts.status.as_u16(), &body).is_missing_key();
        Ok((!is_gone).then(|| HttpResponse::from_parts(parts, body.into())))
    }
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let body = request.body().as_bytes().filter(|_| self.api.is_batch(&request));
        let batch = body.map(|body| (request.uri().clone(), String::from_utf8_lossy(body).into_owned()));
        let response = self.http.execute(request).await?;
        let Some((uri, batch)) = batch.filter(|_| NOT_SUPPORTED.contains(&response.status())) else {
            return Ok(response);
        };

        let (requests, deleted) = self.api.split(&uri, &batch).await?;
        for some in requests.chunks(AT_ONCE) {
            let refusals = try_join_all(some.iter().map(|request| self.delete(request.clone()))).await?;
            if let Some(refusal) = refusals.into_iter().flatten().next() {
                return Ok(refusal);
            }
        }
        Ok(deleted)
    }
}

fn unescape(xml: &str) -> String {
    let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")];
    entities.into_iter().fold(xml.to_owned(), |text, (entity, character)| text.replace(entity, character))
}

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}
