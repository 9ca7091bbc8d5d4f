//! Where files are.
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{cloud::Cloud, remote::Remote};

/// A place that holds files. Not a parsed URL, since globs are none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Location {
    /// An absolute path on the machines that read it: `file:///data/orders/*.parquet`.
    File(String),
    /// A bucket, and a key, prefix or glob in it: `s3://lake/orders/`.
    S3 {
        /// Name of the bucket.
        bucket: String,
        /// What follows the bucket, without the leading slash.
        key: String,
    },
    /// A source that is not files. Only datasets have one: [`Location::parse`] never returns it.
    Remote(Remote),
    /// A key, prefix or glob in Google Cloud Storage or Azure.
    #[serde(untagged)]
    Cloud(Cloud),
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "file://{path}"),
            Self::Cloud(cloud) => cloud.url.fmt(f),
            Self::Remote(remote) => remote.from.fmt(f),
            Self::S3 { bucket, key } => write!(f, "s3://{bucket}/{key}"),
        }
    }
}

impl Location {
    /// Reads `file:///path`, `s3://bucket/key`, `gs://bucket/key` or `abfs[s]://container[@host]/key`.
    ///
    /// # Errors
    /// Says what is wrong and what to write.
    pub fn parse(text: &str) -> Result<Self, String> {
        let Some((scheme, rest)) = text.split_once("://") else {
            return Err(format!("`{text}` is not a URL: write file:///absolute/path or s3://bucket/prefix/"));
        };
        match scheme {
            "file" if rest.starts_with('/') => Ok(Self::File(rest.to_owned())),
            "file" => Err(format!("`{text}` has no absolute path: write file:///absolute/path, with three slashes")),
            "s3" => {
                let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
                if bucket.is_empty() || bucket.contains(['*', '?', '[', '@', ':']) {
                    return Err(format!("`{text}` names no bucket: write s3://bucket/prefix/"));
                }
                Ok(Self::S3 { bucket: bucket.to_owned(), key: key.to_owned() })
            }
            _ if Cloud::takes(text) => Cloud::files(text).map(Self::Cloud),
            other => Err(format!("the scheme `{other}` is not supported: use file://, s3://, gs:// or abfss://")),
        }
    }

    /// The URL that [`path`](Self::path) is below: of the file system, the bucket or the container.
    #[must_use]
    pub fn root(&self) -> String {
        match self {
            Self::File(_) => "file:///".to_owned(),
            Self::S3 { bucket, .. } => format!("s3://{bucket}/"),
            Self::Cloud(cloud) => format!("{}/", cloud.split().0),
            Self::Remote(remote) => remote.from.clone(),
        }
    }

    /// What names the files: the path, or the key in the bucket.
    #[must_use]
    pub fn path(&self) -> &str {
        match self {
            Self::Cloud(cloud) => cloud.split().1,
            Self::File(path) => path,
            Self::S3 { key, .. } => key,
            Self::Remote(remote) => remote.target(),
        }
    }
}
