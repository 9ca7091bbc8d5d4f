//! Deletes objects one by one on S3 servers that lack `DeleteObjects`, the only request that `object_store` deletes with.
use std::{fmt, sync::Arc, time::Duration};

use ancho_macros::async_trait;
use futures::future::try_join_all;
use http::{Method, StatusCode, header::AUTHORIZATION};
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
    builder.with_http_connector(Connector { network: Counted(NetworkConnector::new()), signer })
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

#[derive(Debug)]
struct Connector {
    network: Counted<NetworkConnector>,
    signer: Arc<LazySigner>,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Service { http: self.network.connect(options)?, signer: Arc::clone(&self.signer) }))
    }
}

#[derive(Debug)]
struct Service {
    http: HttpClient,
    signer: Arc<LazySigner>,
}

impl Service {
    /// Returns the response unless the object is gone.
    async fn delete(&self, escaped_key: &str) -> Result<Option<HttpResponse>, HttpError> {
        let request = self.signer.delete_request(&unescape(escaped_key)).await?;
        let (parts, body) = self.http.execute(request).await?.into_parts();
        let body = body.bytes().await?;
        let is_gone = parts.status.is_success() || StoreResponse::new(parts.status.as_u16(), &body).is_missing_key();
        Ok((!is_gone).then(|| HttpResponse::from_parts(parts, body.into())))
    }
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_delete = request.method() == Method::POST && request.uri().query() == Some("delete");
        // An anonymous client has no credentials to sign with.
        let is_signed = request.headers().contains_key(AUTHORIZATION);
        let body = request.body().as_bytes().filter(|_| is_delete && is_signed).cloned();
        let response = self.http.execute(request).await?;
        let Some(body) = body.filter(|_| NOT_SUPPORTED.contains(&response.status())) else { return Ok(response) };

        let document = String::from_utf8_lossy(&body);
        let keys: Vec<&str> = document.split("<Key>").filter_map(|rest| Some(rest.split_once("</Key>")?.0)).collect();
        for some in keys.chunks(AT_ONCE) {
            let refusals = try_join_all(some.iter().map(|key| self.delete(key))).await?;
            if let Some(refusal) = refusals.into_iter().flatten().next() {
                return Ok(refusal);
            }
        }
        let deleted: String = keys.iter().flat_map(|key| ["<Deleted><Key>", key, "</Key></Deleted>"]).collect();
        Ok(HttpResponse::new(format!("<DeleteResult>{deleted}</DeleteResult>").into()))
    }
}

fn unescape(xml: &str) -> String {
    let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")];
    entities.into_iter().fold(xml.to_owned(), |text, (entity, character)| text.replace(entity, character))
}

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}
