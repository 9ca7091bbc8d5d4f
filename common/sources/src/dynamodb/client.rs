//! Calls of DynamoDB and of its streams, which wait while the table is throttled.
use std::{sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    object_stores::{AwsClient, AwsRefusal},
    source::remote::{Remote, dynamodb::Options},
};
use serde::de::DeserializeOwned;
use serde_json::Value;
use url::Url;

/// With the delays below, about half a minute.
const RETRIES: u32 = 13;
const FIRST_DELAY: Duration = Duration::from_millis(50);
const MAX_DELAY: Duration = Duration::from_secs(5);
/// Without any response; enough for a connection that the server had closed.
const RECONNECTS: u32 = 2;

#[derive(Clone)]
pub(super) struct Client {
    pub options: Arc<Options>,
    aws: Arc<AwsClient>,
}

impl Client {
    pub(super) fn new(remote: &Remote) -> Result<Self> {
        let options = Options::resolve(remote)?;
        let aws = AwsClient::new("dynamodb", "table", &options.aws, options.timeout)?;
        Ok(Self { options: Arc::new(options), aws: Arc::new(aws) })
    }

    pub(super) async fn table<T: DeserializeOwned>(&self, action: &str, request: &Value) -> Result<T> {
        self.call("dynamodb", "DynamoDB", action, request).await
    }

    /// `Corrupt` if the stream or its records are gone.
    pub(super) async fn stream<T: DeserializeOwned>(&self, action: &str, request: &Value) -> Result<T> {
        let response = self.call("streams.dynamodb", "DynamoDBStreams", action, request).await;
        response.map_err(|error| if error.kind == ErrorKind::NotFound { Error::corrupt(error.message) } else { error })
    }

    async fn call<T: DeserializeOwned>(&self, host: &str, api: &str, action: &str, request: &Value) -> Result<T> {
        let (endpoint, target) = (self.endpoint(host)?, format!("{api}_20120810.{action}"));
        let doing = format!("DynamoDB table {} in {}: {action}", self.options.table, self.aws.region());
        let mut attempt = 0;
        loop {
            let (error, retries) = match Box::pin(self.aws.call(&endpoint, &target, request)).await {
                Ok(Ok(response)) => {
                    let unexpected = |error| Error::invalid(format!("{doing}: unexpected response: {error}"));
                    return serde_json::from_value(response).map_err(unexpected);
                }
                Ok(Err(refusal)) => refused(&refusal),
                Err(error) => (error, RECONNECTS),
            };
            if attempt >= retries {
                return Err(error.context(&doing));
            }
            let delay = (FIRST_DELAY * 2_u32.pow(attempt)).min(MAX_DELAY).mul_f64(rand::random_range(0.5..1.0));
            tokio::time::sleep(delay).await;
            attempt += 1;
        }
    }

    fn endpoint(&self, host: &str) -> Result<Url> {
        if let Some(endpoint) = &self.options.endpoint {
            return Ok(endpoint.clone());
        }
        let region = self.aws.region();
        let url =
            format!("https://{host}.{region}.amazonaws.com{}", if region.starts_with("cn-") { ".cn" } else { "" });
        Url::parse(&url).map_err(|_| Error::invalid(format!("{region} is not a region")))
    }
}

/// With how often the call is worth repeating.
fn refused(AwsRefusal { status, code }: &AwsRefusal) -> (Error, u32) {
    let (kind, advice, retries) = match code.trim_end_matches("Exception") {
        "ProvisionedThroughputExceeded" | "Throttling" | "RequestLimitExceeded" | "LimitExceeded" => {
            (ErrorKind::Unavailable, ": raise the table's capacity, or lower `scan_segments`", RETRIES)
        }
        "ResourceNotFound" => (ErrorKind::NotFound, ": check the name and `dynamodb_aws_region`", 0),
        "TrimmedDataAccess" => (ErrorKind::Corrupt, ": the stream no longer has these changes", 0),
        // The stream is opened again at its stored position.
        "ExpiredIterator" => (ErrorKind::Unavailable, "", 0),
        _ if status.is_server_error() || status.as_u16() == 429 => (ErrorKind::Unavailable, "", RETRIES / 2),
        _ => (ErrorKind::Invalid, "", 0),
    };
    (Error::new(kind, format!("{status} ({code}){advice}")), retries)
}
