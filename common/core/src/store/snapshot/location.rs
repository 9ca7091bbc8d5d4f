//! Where snapshots go.
use std::{collections::BTreeMap, fmt, path::PathBuf, sync::Arc, time::Duration};

use object_store::{
    BackoffConfig, ClientConfigKey, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey},
    client::ReqwestConnector,
    path::Path,
};
use serde::{Deserialize, Serialize};

use super::{address::Address, events::S3Object, store::SnapshotStore};
use crate::{
    runtime::error::{Error, Result},
    store::object_stores::{Counted, bucket_builder, open_cloud, with_single_deletes},
    table::source::{FileFormat, Location, S3Options, SourceSpec, cloud::Cloud, prefix::snapshot_prefix, s3_options},
};

/// How long a request is retried, beyond the time that one attempt may take. What lasts longer is tried again from above,
/// where it shows.
const RETRY_TIME: Duration = Duration::from_secs(20);
const RETRIES: usize = 4;
/// The pauses add up to more than a second, since Google Cloud Storage takes one write per object and second.
const SHORTEST_PAUSE: Duration = Duration::from_millis(300);
/// The request timeout of `object_store` where none is set.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// A folder or a prefix in a bucket, and how it is reached. Secrets in it are references to the environment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotLocation {
    /// Without a slash at its end.
    place: Location,
    #[serde(default)]
    s3: S3Options,
}

impl fmt::Display for SnapshotLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.place.fmt(f)
    }
}

impl SnapshotLocation {
    /// Of a URL, and parameters by the names that datasets have for them.
    ///
    /// # Errors
    /// Says what is wrong with the URL or which parameter is, and what to write.
    pub fn parse(url: &str, params: &BTreeMap<String, String>) -> Result<Self, String> {
        if Cloud::takes(url.trim()) {
            return Ok(Self { place: Location::Cloud(Cloud::parse(url.trim(), params)?), s3: S3Options::default() });
        }
        let place = snapshot_prefix(Location::parse(url.trim())?)?;
        let s3 = match &place {
            Location::S3 { .. } => s3_options(params)?,
            Location::File(_) | Location::Cloud(_) | Location::Remote(_) => match params.keys().next() {
                Some(name) => return Err(format!("`{name}` is a setting for s3:// locations: remove it")),
                None => S3Options::default(),
            },
        };
        Ok(Self { place, s3 })
    }

    /// What a dataset names as its source.
    ///
    /// # Errors
    /// As [`parse`](Self::parse).
    pub fn of(source: &SourceSpec) -> Result<Self, String> {
        Ok(Self { place: snapshot_prefix(source.from.clone())?, s3: source.s3.clone().unwrap_or_default() })
    }

    /// As the source of a dataset that shows what is published here.
    #[must_use]
    pub fn as_source(&self) -> SourceSpec {
        let s3 = matches!(self.place, Location::S3 { .. }).then(|| self.s3.clone());
        SourceSpec { from: self.place.clone(), format: FileFormat::Snapshot, s3 }
    }

    /// A folder in this place.
    #[must_use]
    pub fn below(&self, folder: &str) -> Self {
        let below = |path: &str| if path.is_empty() { folder.to_owned() } else { format!("{path}/{folder}") };
        let place = match &self.place {
            Location::File(path) => Location::File(below(path)),
            Location::S3 { bucket, key } => Location::S3 { bucket: bucket.clone(), key: below(key) },
            Location::Cloud(cloud) => Location::Cloud(cloud.below(folder)),
            Location::Remote(_) => self.place.clone(),
        };
        Self { place, s3: self.s3.clone() }
    }

    /// Which objects it stands for.
    #[must_use]
    pub fn address(&self) -> Address {
        let server = match &self.place {
            Location::Cloud(cloud) => cloud.server(),
            _ => self.s3.endpoint.clone().unwrap_or_default(),
        };
        Address::new(&self.to_string(), &server)
    }

    /// Another URL of the same scheme, reached in the same way.
    ///
    /// # Errors
    /// As [`parse`](Self::parse).
    pub fn at(&self, url: &str) -> Result<Self, String> {
        let place = match (&self.place, Self::parse(url, &BTreeMap::new())?.place) {
            (Location::Cloud(own), Location::Cloud(other)) => {
                let mut moved = own.clone();
                moved.url = other.url;
                Location::Cloud(moved)
            }
            (_, other) => other,
        };
        Ok(Self { place, s3: self.s3.clone() })
    }

    /// The object with this key in the location; `None` unless that is in S3.
    #[must_use]
    pub fn s3_object(&self, key: &str) -> Option<S3Object> {
        match self.below(key).place {
            Location::S3 { bucket, key } => Some(S3Object { bucket, key }),
            Location::File(_) | Location::Cloud(_) | Location::Remote(_) => None,
        }
    }

    /// Opens it. Nothing is asked of the store yet.
    ///
    /// # Errors
    /// `Invalid` where a variable that it names is not set here, or the client cannot be made of it.
    pub fn open(&self) -> Result<SnapshotStore> {
        match &self.place {
            Location::Cloud(cloud) => {
                let client = open_cloud(cloud, retry_config(DEFAULT_TIMEOUT), Counted(ReqwestConnector::default()))?;
                Ok(SnapshotStore::bucket(client, cloud.prefix().map_err(Error::invalid)?, self.to_string()))
            }
            Location::Remote(_) => Err(Error::invalid(format!("{self} cannot hold snapshots"))),
            Location::File(path) => Ok(SnapshotStore::folder(PathBuf::from(path), self.to_string())),
            Location::S3 { bucket, key } => open_bucket(bucket_builder(bucket, &self.s3)?, key, self.to_string()),
        }
    }
}

/// The objects below a prefix of an S3 bucket; `place` names it in errors.
pub(crate) fn open_bucket(builder: AmazonS3Builder, prefix: &str, place: String) -> Result<SnapshotStore> {
    let retry = retry_config(request_timeout(&builder));
    let client = with_single_deletes(builder.with_retry(retry)).build();
    let client = client.map_err(|e| Error::invalid(format!("{place} cannot be reached as configured: {e}")))?;
    let prefix = Path::parse(prefix).map_err(|e| Error::invalid(format!("{place}: {e}")))?;
    Ok(SnapshotStore::bucket(Arc::new(client), prefix, place))
}

fn request_timeout(builder: &AmazonS3Builder) -> Duration {
    let text = builder.get_config_value(&AmazonS3ConfigKey::Client(ClientConfigKey::Timeout));
    text.and_then(|text| humantime::parse_duration(&text).ok()).unwrap_or(DEFAULT_TIMEOUT)
}

/// The budget counts from the first attempt, so it must exceed `timeout` for a request that timed out to be retried.
fn retry_config(timeout: Duration) -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig { init_backoff: SHORTEST_PAUSE, ..BackoffConfig::default() },
        max_retries: RETRIES,
        retry_timeout: timeout.saturating_add(RETRY_TIME),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use axum::{Router, extract::Request};
    use http::{Method, StatusCode};
    use parking_lot::Mutex;

    use super::*;
    use crate::store::snapshot::store::{Look, ObjectVersion};

    /// A store on an S3 server that answers with the status that `answer` gives.
    async fn store(answer: impl Fn(&Request) -> StatusCode + Clone + Send + Sync + 'static) -> SnapshotStore {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let routes: Router = Router::new().fallback(move |request: Request| async move {
            let status = answer(&request);
            let is_missing = status == StatusCode::NOT_FOUND && request.uri().path().ends_with("gone");
            (status, [("etag", "\"1\"")], if is_missing { "<Error><Code>NoSuchKey</Code></Error>" } else { "" })
        });
        tokio::spawn(axum::serve(listener, routes).into_future());
        // Any variable that is set will do as a secret.
        let params = [("s3_endpoint", endpoint.as_str()), ("s3_key", "key"), ("s3_secret", "${env:PATH}")];
        parse("s3://bucket/p", &params).unwrap().open().unwrap()
    }

    #[test]
    fn a_request_that_timed_out_is_within_the_budget() {
        for (stated, seconds) in [(None, 30), (Some("2m"), 120)] {
            let options = S3Options { client_timeout: stated.map(str::to_owned), ..S3Options::default() };
            let timeout = request_timeout(&bucket_builder("bucket", &options).unwrap());
            assert_eq!(timeout, Duration::from_secs(seconds));
            assert!(retry_config(timeout).retry_timeout > timeout);
        }
    }

    #[tokio::test]
    async fn a_store_that_takes_one_write_per_second_gets_them_all() {
        let last = Arc::new(Mutex::new(None::<Instant>));
        let store = store(move |_| {
            let mut last = last.lock();
            if last.is_some_and(|at| at.elapsed() < Duration::from_millis(1100)) {
                return StatusCode::TOO_MANY_REQUESTS;
            }
            *last = Some(Instant::now());
            StatusCode::OK
        })
        .await;
        for _ in 0..4 {
            store.write("head", "x".into()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_poll_sends_the_last_tag_and_gets_no_body() {
        let store = store(|request| match request.headers().get("if-none-match") {
            Some(tag) if tag == "\"1\"" => StatusCode::NOT_MODIFIED,
            _ => StatusCode::FORBIDDEN,
        })
        .await;
        let version = ObjectVersion(object_store::UpdateVersion { e_tag: Some("\"1\"".to_owned()), version: None });
        assert_eq!(store.read_if_changed("head", Some(&version)).await.unwrap(), Look::Same);
        assert!(store.read_if_changed("head", None).await.is_err(), "the server refuses other reads");
    }

    #[tokio::test]
    async fn a_server_without_bulk_deletes_is_asked_for_each_object() {
        let deleted = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&deleted);
        let store = store(move |request| {
            let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
            if request.method() != Method::DELETE {
                return StatusCode::NOT_IMPLEMENTED;
            }
            if path.ends_with("locked") || !query.contains("X-Amz-Signature=") {
                return StatusCode::FORBIDDEN;
            }
            if path.ends_with("unrouted") {
                return StatusCode::NOT_FOUND;
            }
            seen.lock().push(path.to_owned());
            if path.ends_with("gone") { StatusCode::NOT_FOUND } else { StatusCode::NO_CONTENT }
        })
        .await;
        store.remove("a&b").await.unwrap();
        store.remove("gone").await.unwrap();
        assert!(store.remove("unrouted").await.unwrap_err().message.contains("404"));
        assert!(store.remove("locked").await.unwrap_err().message.contains("403"));
        assert_eq!(*deleted.lock(), ["/bucket/p/a%26b", "/bucket/p/gone"]);

        let keys: Vec<String> = (0..500).map(|number| format!("{number}-locked")).collect();
        let refusal = store.remove_all(&keys).await.unwrap_err().message;
        assert!(refusal.contains("403") && refusal.contains("499 more") && refusal.len() < 1000, "{refusal}");
    }

    #[test]
    fn a_wrong_parameter_is_refused_and_never_replaced_by_a_default() {
        let parse = |name, value| parse("s3://bucket/p", &[(name, value)]);
        for (name, good, bad) in [
            ("s3_auth", "iam_role", "key"),
            ("client_timeout", "30s", "soon"),
            ("s3_endpoint", "https://s3.test", "s3 test"),
        ] {
            assert!(parse(name, good).is_ok() && parse(name, bad).is_err(), "{name}");
        }
        assert!(parse("s3_regoin", "x").unwrap_err().contains("s3_regoin"));
    }

    fn parse(url: &str, params: &[(&str, &str)]) -> Result<SnapshotLocation, String> {
        let params = params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        SnapshotLocation::parse(url, &params)
    }

    #[test]
    fn a_location_is_a_folder_or_a_prefix() {
        assert_eq!(parse("file:///data/snapshots/", &[]).unwrap().to_string(), "file:///data/snapshots");
        assert_eq!(parse("s3://lake/a/b//", &[("s3_region", "eu")]).unwrap().to_string(), "s3://lake/a/b");
        assert_eq!(parse("s3://lake", &[]).unwrap().below("x").to_string(), "s3://lake/x");
        assert_eq!(parse("s3://lake/a/", &[]).unwrap().below("x").to_string(), "s3://lake/a/x");
        let alias = parse("s3://lake/a", &[("region", "eu")]).unwrap();
        assert_eq!(alias, parse("s3://lake/a", &[("s3_region", "eu")]).unwrap());
        let text = serde_json::to_string(&alias).unwrap();
        assert_eq!(serde_json::from_str::<SnapshotLocation>(&text).unwrap(), alias);
    }

    #[test]
    fn what_is_no_place_for_snapshots_is_refused() {
        for (url, params, what) in [
            ("snapshots/", vec![], "is not a URL"),
            ("file:///", vec![], "root of the file system"),
            ("file:///a/*", vec![], "pattern"),
            ("ftp://bucket/a", vec![], "not supported"),
            ("s3://fast--use1-az4--x-s3/a", vec![], "directory bucket"),
            ("file:///a", vec![("s3_region", "eu")], "s3_region"),
            ("s3://lake/a", vec![("s3_colour", "red")], "s3_colour"),
            ("s3://lake/a", vec![("s3_key", "k")], "s3_secret"),
            ("s3://lake/a", vec![("s3_key", "k"), ("s3_secret", "open")], "kept in the log"),
        ] {
            let error = parse(url, &params).unwrap_err();
            assert!(error.contains(what), "{url}: {error}");
        }
    }

    #[test]
    fn locations_in_other_clouds_are_read_kept_and_opened() {
        for (url, name) in
            [("gs://b/x", "gcs_skip_signature"), ("abfss://c@a.dfs.core.windows.net/x", "azure_skip_signature")]
        {
            let with = |name: &str| {
                SnapshotLocation::parse(&format!("{url}/"), &[(name.to_owned(), "true".to_owned())].into())
            };
            let location = with(name).unwrap().below("y");
            assert_eq!(location.open().unwrap().place(), format!("{url}/y"));
            let kept: SnapshotLocation = serde_json::from_str(&serde_json::to_string(&location).unwrap()).unwrap();
            assert_eq!(kept, location);
            let secret = if url.starts_with("gs") { "gcs_service_account_key" } else { "azure_account_key" };
            assert!(with(secret).unwrap_err().contains("${env:NAME}"));
            assert!(with("s3_region").unwrap_err().contains("s3_region"));
        }
    }
}
