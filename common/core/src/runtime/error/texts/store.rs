//! The HTTP response behind an error of `object_store`, which keeps the type that holds it private.
use std::fmt;

use crate::runtime::error::causes;

/// How the message of that type starts.
pub(in crate::runtime::error) const ANSWER: &str = "Server returned non-2xx status code: ";
/// How it starts for a redirect without a target, which is how S3 answers in the wrong region.
const BARE_REDIRECT: &str = "Received redirect without LOCATION";
/// The codes of a missing object: in S3 and Google Cloud Storage, in Azure, and in its hierarchical namespaces.
const MISSING_KEY: [&str; 3] = ["NoSuchKey", "BlobNotFound", "PathNotFound"];

/// An error response of an object store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreResponse {
    /// The HTTP status.
    pub status: u16,
    /// The status line and the body.
    text: String,
}

impl StoreResponse {
    /// Of a response that has not become an error yet.
    pub(crate) fn new(status: u16, body: &[u8]) -> Self {
        Self { status, text: format!("{status}: {}", String::from_utf8_lossy(body)) }
    }

    /// The response that caused an error, if the store sent one. The outer messages name the object and are not searched.
    #[must_use]
    pub fn of(error: &object_store::Error) -> Option<Self> {
        causes(error).skip(1).find_map(|cause| {
            let text = cause.to_string();
            if text.starts_with(BARE_REDIRECT) {
                return Some(Self { status: 301, text: "301 Moved Permanently".to_owned() });
            }
            let text = text.strip_prefix(ANSWER)?.to_owned();
            Some(Self { status: text.get(..3)?.parse().ok()?, text })
        })
    }

    /// S3's name of the error, such as `NoSuchBucket`.
    #[must_use]
    pub fn code(&self) -> Option<&str> {
        self.element("Code")
    }

    /// Whether the store itself says that it has no such object. The response to a `HEAD` never does, since it has no body.
    #[must_use]
    pub fn is_missing_key(&self) -> bool {
        // OneLake answers in JSON.
        let is_named = |code: &&str| self.code() == Some(*code) || self.text.contains(&format!(r#""code":"{code}""#));
        self.status == 404 && MISSING_KEY.iter().any(is_named)
    }

    /// Whether the bucket or container does not exist.
    #[must_use]
    pub fn is_missing_bucket(&self) -> bool {
        matches!(self.code(), Some("NoSuchBucket" | "ContainerNotFound"))
    }

    /// Whether the request is wrong, so that repeating it cannot help. 408 and 429 ask for patience, and a 404 without a code
    /// is how a proxy answers while the store behind it restarts.
    #[must_use]
    pub fn is_refusal(&self) -> bool {
        match self.status {
            404 => self.code().is_some() || self.is_missing_key(),
            408 | 429 => false,
            status => (400..500).contains(&status) || self.is_wrong_region(),
        }
    }

    /// Whether the bucket is in another region than the request was made for.
    #[must_use]
    pub fn is_wrong_region(&self) -> bool {
        match self.code() {
            Some("AuthorizationHeaderMalformed") => self.element("Region").is_some(),
            Some("IllegalLocationConstraintException") => true,
            _ => self.status == 301,
        }
    }

    /// The content of an XML element. Names of objects in the body are escaped, so they cannot pose as one.
    fn element(&self, name: &str) -> Option<&str> {
        let (_, rest) = self.text.split_once(&format!("<{name}>"))?;
        rest.split_once(&format!("</{name}>")).map(|(content, _)| content.trim())
    }
}

impl fmt::Display for StoreResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.code(), self.element("Message")) {
            (Some(code), Some(message)) => write!(f, "{} {code}: {message}", self.status),
            (Some(code), None) => write!(f, "{} {code}", self.status),
            (None, _) => f.write_str(self.text.lines().next().unwrap_or_default().trim_end_matches([' ', ':'])),
        }?;
        if self.is_wrong_region() {
            let region = self.element("Region").unwrap_or("the bucket's region");
            write!(f, "; the bucket is in another region: set `s3_region` to {region}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use object_store::{ObjectStore, ObjectStoreExt, RetryConfig, aws::AmazonS3Builder, path::Path};
    use tokio::{
        io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
        net::TcpListener,
    };

    use super::*;

    /// A client of a server that gives every request this response, or closes the connection.
    async fn store(response: Option<(&'static str, &'static str)>) -> impl ObjectStore {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let mut lines = BufReader::new(socket).lines();
                while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
                if let Some((status, body)) = response {
                    let head = format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}", body.len());
                    lines.get_mut().write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
                }
            }
        });
        AmazonS3Builder::new()
            .with_endpoint(endpoint)
            .with_allow_http(true)
            .with_bucket_name("bucket")
            .with_access_key_id("key")
            .with_secret_access_key("secret")
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .build()
            .unwrap()
    }

    #[tokio::test]
    async fn the_response_is_found_whatever_the_object_is_called() {
        let path = Path::parse(format!("{ANSWER}400 <Code>NotImplemented</Code>")).unwrap();
        let missing = "<Error><Code>NoSuchBucket</Code><Message>It does not exist</Message></Error>";
        let skewed = "<Error><Code>RequestTimeTooSkewed</Code></Error>";
        let region = "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>";
        let moved = "301 Moved Permanently; the bucket is in another region: set `s3_region` to the bucket's region";
        let named = "400 AuthorizationHeaderMalformed; the bucket is in another region: set `s3_region` to eu-west-1";
        for (response, expected) in [
            (Some(("301 Moved Permanently", "")), Some((moved, true))),
            (Some(("400 Bad Request", region)), Some((named, true))),
            (Some(("404 Not Found", missing)), Some(("404 NoSuchBucket: It does not exist", true))),
            (Some(("404 Not Found", "no route")), Some(("404 Not Found: no route", false))),
            (Some(("403 Forbidden", "")), Some(("403 Forbidden", true))),
            (Some(("403 Forbidden", skewed)), Some(("403 RequestTimeTooSkewed", true))),
            (Some(("429 Too Many Requests", "")), Some(("429 Too Many Requests", false))),
            (Some(("501 Not Implemented", "")), Some(("501 Not Implemented", false))),
            (Some(("503 Service Unavailable", "")), Some(("503 Service Unavailable", false))),
            (None, None),
        ] {
            let store = store(response).await;
            let errors =
                [store.get(&path).await.unwrap_err(), store.list_with_delimiter(Some(&path)).await.unwrap_err()];
            for error in errors {
                let found = StoreResponse::of(&error).map(|found| (found.to_string(), found.is_refusal()));
                assert_eq!(found, expected.map(|(text, refusal)| (text.to_owned(), refusal)), "{error}");
            }
        }
    }
}
