//! Signed requests to AWS services other than S3, with the credentials and the proxy that a bucket would have.
use std::{fmt::Display, time::Duration};

use futures::TryStreamExt;
use http::{HeaderMap, HeaderValue, StatusCode, header::CONTENT_TYPE};
use object_store::{
    ClientConfigKey, ClientOptions,
    aws::{AmazonS3ConfigKey as Key, AwsAuthorizer, AwsCredential, AwsCredentialProvider},
    client::{HttpClient, HttpConnector, HttpRequest, HttpRequestBody},
};
use serde_json::Value;
use url::Url;

use super::{NetworkConnector, bucket_builder};
use crate::{
    runtime::error::{Error, Result},
    table::source::S3Options,
};

/// A page has at most 10 MiB, before it is escaped.
const MAX_RESPONSE_BYTES: usize = 32 << 20;

/// A client of one service in one region.
pub struct AwsClient {
    service: String,
    region: String,
    /// `None` if requests to buckets are not signed either.
    credentials: Option<AwsCredentialProvider>,
    client: HttpClient,
    timeout: Duration,
}

/// An error response without its message, which for a wrong signature quotes the session token.
#[derive(Debug)]
pub struct AwsRefusal {
    pub status: StatusCode,
    pub code: String,
}

impl AwsClient {
    /// `service` is its name in signatures, and `timeout` is for a whole call. No request is made yet.
    pub fn new(service: &str, bucket: &str, options: &S3Options, timeout: Duration) -> Result<Self> {
        let invalid = |error: object_store::Error| Error::invalid(error.to_string());
        let builder = bucket_builder(bucket, options)?;
        let mut client = ClientOptions::new().with_allow_http(options.allow_http).with_timeout(timeout);
        for key in [ClientConfigKey::ProxyUrl, ClientConfigKey::ProxyCaCertificate, ClientConfigKey::ProxyExcludes] {
            if let Some(value) = builder.get_config_value(&Key::Client(key)) {
                client = client.with_config(key, value);
            }
        }
        let region = builder.get_config_value(&Key::Region).unwrap_or_else(|| "us-east-1".to_owned());
        if !is_aws_name(&region) || !is_aws_name(service) {
            return Err(Error::invalid("the name of a region or service has only letters, digits and hyphens"));
        }
        let is_signed = builder.get_config_value(&Key::SkipSignature).is_none_or(|skip| skip != "true");
        let store = builder.build().map_err(invalid)?;
        Ok(Self {
            service: service.to_owned(),
            region,
            credentials: is_signed.then(|| store.credentials().clone()),
            client: NetworkConnector::new().connect(&client).map_err(invalid)?,
            timeout,
        })
    }

    #[must_use]
    pub fn region(&self) -> &str {
        &self.region
    }

    /// A call of the JSON protocol. The outer error means that there was no valid response.
    pub async fn call(&self, endpoint: &Url, target: &str, body: &Value) -> Result<Result<Value, AwsRefusal>> {
        let sent = tokio::time::timeout(self.timeout, self.send(endpoint, target, body)).await;
        let (status, response) = sent.map_err(|_| failed("it did not answer in time"))??;
        let response = serde_json::from_slice::<Value>(&response);
        if status.is_success() {
            return response.map(Ok).map_err(failed);
        }
        let response = response.unwrap_or_default();
        let code = response["__type"].as_str().and_then(|name| name.rsplit('#').next()).unwrap_or("no error code");
        Ok(Err(AwsRefusal { status, code: format!("{code:.100}") }))
    }

    /// The headers that sign a `GET` of `url`.
    pub async fn sign_get(&self, url: &Url) -> Result<HeaderMap> {
        let mut request = http::Request::get(url.as_str()).body(HttpRequestBody::empty()).map_err(failed)?;
        self.sign(&mut request).await?;
        Ok(request.into_parts().0.headers)
    }

    async fn sign(&self, request: &mut HttpRequest) -> Result<()> {
        if let Some(credentials) = &self.credentials {
            let credential = credentials.get_credential().await.map_err(failed)?;
            check_credential(&credential)?;
            AwsAuthorizer::new(&credential, &self.service, &self.region).authorize(request, None);
        }
        Ok(())
    }

    async fn send(&self, endpoint: &Url, target: &str, body: &Value) -> Result<(StatusCode, Vec<u8>)> {
        let mut request: HttpRequest = http::Request::post(endpoint.as_str())
            .header(CONTENT_TYPE, "application/x-amz-json-1.0")
            .header("x-amz-target", target)
            .body(HttpRequestBody::from(body.to_string()))
            .map_err(failed)?;
        self.sign(&mut request).await?;
        let response = self.client.execute(request).await.map_err(failed)?;
        let status = response.status();
        let (mut chunks, mut bytes) = (response.into_body().bytes_stream(), Vec::new());
        while let Some(chunk) = chunks.try_next().await.map_err(failed)? {
            if bytes.len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(failed("the response is larger than 32 MiB"));
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok((status, bytes))
    }
}

/// Whether it can be part of a host name and of a signature.
#[must_use]
pub fn is_aws_name(name: &str) -> bool {
    name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
}

/// The signer would panic.
pub(super) fn check_credential(credential: &AwsCredential) -> Result<()> {
    if credential.token.iter().chain([&credential.key_id]).all(|text| HeaderValue::from_str(text).is_ok()) {
        return Ok(());
    }
    Err(Error::invalid("the access key ID or the session token has a control character"))
}

fn failed(cause: impl Display) -> Error {
    Error::unavailable(cause.to_string())
}
