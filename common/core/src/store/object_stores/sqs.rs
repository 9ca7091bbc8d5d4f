//! A client of an SQS queue, in its JSON protocol: long polls and deletes.
use std::{fmt, time::Duration};

use serde::Deserialize;
use serde_json::{Value, json};
use url::Url;

use super::{AwsClient, AwsRefusal};
use crate::{
    runtime::error::{Error, Result},
    table::source::S3Options,
};

/// The longest wait for a message that SQS allows.
const WAIT_SECONDS: u64 = 20;
/// For a whole request, with that wait.
const TIMEOUT: Duration = Duration::from_secs(WAIT_SECONDS + 10);
/// The most messages that SQS receives or deletes in one request.
const BATCH: usize = 10;

/// A received message. The queue delivers it again unless it is deleted.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct QueueMessage {
    /// Its text.
    #[serde(default)]
    pub body: String,
    receipt_handle: String,
}

/// See the module.
pub struct Queue {
    url: String,
    /// Requests go to the root of the queue's host.
    endpoint: Url,
    client: AwsClient,
}

impl Queue {
    /// The queue at `url`, with the credentials and the proxy of a bucket. No request is made yet.
    ///
    /// # Errors
    /// `Invalid` if `url` is none, or the options name a variable that is not set here.
    pub fn open(url: &str, bucket: &str, options: &S3Options) -> Result<Self> {
        let invalid =
            |e: &dyn fmt::Display| Error::invalid(format!("queue {url} cannot be reached as configured: {e}"));
        let endpoint = Url::parse(url).and_then(|url| url.join("/")).map_err(|e| invalid(&e))?;
        let region = region_of(&endpoint).or_else(|| options.region.clone());
        let options = S3Options { region, allow_http: endpoint.scheme() == "http", ..options.clone() };
        let client = AwsClient::new("sqs", bucket, &options, TIMEOUT).map_err(|e| invalid(&e.message))?;
        Ok(Self { url: url.to_owned(), endpoint, client })
    }

    /// Waits up to 20 s for messages.
    ///
    /// # Errors
    /// The queue does not answer, or refuses the request.
    pub async fn receive(&self) -> Result<Vec<QueueMessage>> {
        let request = json!({ "QueueUrl": self.url, "MaxNumberOfMessages": BATCH, "WaitTimeSeconds": WAIT_SECONDS });
        let response = self.call("ReceiveMessage", &request).await?;
        let messages = Option::<Vec<QueueMessage>>::deserialize(&response["Messages"]);
        Ok(messages.map_err(|e| self.failed("ReceiveMessage", &e))?.unwrap_or_default())
    }

    /// Deletes received messages.
    ///
    /// # Errors
    /// The queue does not answer, or keeps one of them.
    pub async fn delete(&self, messages: &[QueueMessage]) -> Result<()> {
        for batch in messages.chunks(BATCH) {
            let entries: Vec<Value> = (0..)
                .zip(batch)
                .map(|(id, message): (u32, _)| json!({ "Id": id.to_string(), "ReceiptHandle": message.receipt_handle }))
                .collect();
            let request = json!({ "QueueUrl": self.url, "Entries": entries });
            let response = self.call("DeleteMessageBatch", &request).await?;
            if let Some(kept) = response["Failed"].get(0) {
                return Err(self.failed("DeleteMessageBatch", &kept["Code"]));
            }
        }
        Ok(())
    }

    async fn call(&self, action: &str, body: &Value) -> Result<Value> {
        let response = self.client.call(&self.endpoint, &format!("AmazonSQS.{action}"), body).await;
        let response = response.map_err(|e| self.failed(action, &e.message))?;
        response.map_err(|AwsRefusal { status, code }| self.failed(action, &format!("{status} ({code})")))
    }

    fn failed(&self, action: &str, why: &dyn fmt::Display) -> Error {
        Error::unavailable(format!("queue {}: {action}: {why}", self.url))
    }
}

/// The region in the host name of an AWS endpoint. Behind an SNS topic it may differ from the bucket's.
fn region_of(endpoint: &Url) -> Option<String> {
    let host = endpoint.host_str().filter(|host| host.contains(".amazonaws.com") || host.ends_with(".api.aws"))?;
    host.split('.').skip_while(|label| !["sqs", "sqs-fips"].contains(label)).nth(1).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use http::StatusCode;

    use super::*;
    use crate::table::source::Secret;

    #[test]
    fn the_region_is_in_the_host_names_of_aws() {
        for (host, region) in [
            ("sqs.eu-west-1.amazonaws.com", Some("eu-west-1")),
            ("sqs.cn-north-1.amazonaws.com.cn", Some("cn-north-1")),
            ("vpce-1.sqs.us-east-2.vpce.amazonaws.com", Some("us-east-2")),
            ("sqs.example.org", None),
        ] {
            assert_eq!(region_of(&Url::parse(&format!("https://{host}/")).unwrap()).as_deref(), region);
        }
    }

    /// A queue on the loopback address that gives this response to every request.
    async fn responding(status: StatusCode, body: &'static str) -> Queue {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let routes: Router = Router::new().fallback(move || async move { (status, body) });
        tokio::spawn(axum::serve(listener, routes).into_future());
        let options = S3Options {
            endpoint: Some(endpoint.clone()),
            key: Some(Secret::new("key")),
            secret: Some(Secret::new("secret")),
            ..S3Options::default()
        };
        Queue::open(&format!("{endpoint}/1/events"), "bucket", &options).unwrap()
    }

    #[tokio::test]
    async fn responses_give_messages_or_the_code_of_an_error() {
        assert!(responding(StatusCode::OK, "{}").await.receive().await.unwrap().is_empty());

        let both = r#"{"Messages": [{"Body": "text", "ReceiptHandle": "r"}], "Failed": [{"Code": "InvalidHandle"}]}"#;
        let queue = responding(StatusCode::OK, both).await;
        let messages = queue.receive().await.unwrap();
        assert_eq!(messages[0].body, "text");
        assert!(queue.delete(&messages).await.unwrap_err().message.contains("InvalidHandle"));

        let refusal = r#"{"__type": "com.amazonaws.sqs#QueueDoesNotExist", "message": "a token"}"#;
        let error = responding(StatusCode::BAD_REQUEST, refusal).await.receive().await.unwrap_err();
        assert!(error.message.ends_with("ReceiveMessage: 400 Bad Request (QueueDoesNotExist)"), "{error}");
    }
}
