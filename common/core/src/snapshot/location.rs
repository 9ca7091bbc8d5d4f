//! Where snapshots go.
use std::{collections::BTreeMap, fmt, path::PathBuf, sync::Arc, time::Duration};

use object_store::{RetryConfig, path::Path};
use serde::{Deserialize, Serialize};

use super::store::SnapshotStore;
use crate::{
    error::{Error, Result},
    object_stores::bucket_builder,
    source::{FileFormat, Location, S3Options, SourceSpec, cloud::Cloud, prefix::snapshot_prefix, s3_options},
};

/// Longest time that one request is repeated by itself. What lasts longer is tried again from above, where it shows.
const RETRY_TIME: Duration = Duration::from_secs(20);
const RETRIES: usize = 4;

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
            Location::File(_) | Location::Cloud(_) => match params.keys().next() {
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
        };
        Self { place, s3: self.s3.clone() }
    }

    /// Opens it. Nothing is asked of the store yet.
    ///
    /// # Errors
    /// `Invalid` where a variable that it names is not set here, or the client cannot be made of it.
    pub fn open(&self) -> Result<SnapshotStore> {
        let retry = RetryConfig { max_retries: RETRIES, retry_timeout: RETRY_TIME, ..RetryConfig::default() };
        match &self.place {
            Location::Cloud(cloud) => {
                let (client, prefix) = cloud.open(retry)?;
                Ok(SnapshotStore::bucket(client, prefix, self.to_string()))
            }
            Location::File(path) => Ok(SnapshotStore::folder(PathBuf::from(path), self.to_string())),
            Location::S3 { bucket, key } => {
                let client = bucket_builder(bucket, &self.s3)?.with_retry(retry).build();
                let client =
                    client.map_err(|e| Error::invalid(format!("{self} cannot be reached as configured: {e}")))?;
                let prefix = Path::parse(key).map_err(|e| Error::invalid(format!("{self}: {e}")))?;
                Ok(SnapshotStore::bucket(Arc::new(client), prefix, self.to_string()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
