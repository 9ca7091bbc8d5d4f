//! What an executor reports of its build, and the one string that carries it: `0.3.0+group.bi+cluster.4-4`.
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{ClusterVersion, Release, VersionRange};

const GROUP: &str = "+group.";
const RANGE: &str = "+cluster.";

/// The release that an executor runs. It is sent and stored as a release number with build metadata.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExecutorRelease {
    pub number: String,
    /// The cluster versions that it supports.
    pub cluster_versions: VersionRange,
    /// The compute group that the executor is a member of.
    pub group: Option<String>,
}

impl ExecutorRelease {
    /// The release of this process, outside any compute group.
    #[must_use]
    pub fn current() -> Self {
        let cluster_versions = Release::current().cluster_versions;
        Self { number: env!("CARGO_PKG_VERSION").to_owned(), cluster_versions, group: None }
    }
}

impl fmt::Display for ExecutorRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.number)?;
        if let Some(group) = &self.group {
            write!(f, "{GROUP}{group}")?;
        }
        if self.cluster_versions != VersionRange::default() {
            write!(f, "{RANGE}{}-{}", self.cluster_versions.min, self.cluster_versions.max)?;
        }
        Ok(())
    }
}

/// A release without a range supports only version 1. Stored logs replay with this function, so its results must never change.
impl From<&str> for ExecutorRelease {
    fn from(text: &str) -> Self {
        let split = || {
            let (rest, range) = text.rsplit_once(RANGE)?;
            let (min, max) = range.split_once('-')?;
            Some((
                rest,
                VersionRange { min: ClusterVersion(min.parse().ok()?), max: ClusterVersion(max.parse().ok()?) },
            ))
        };
        let (rest, cluster_versions) = split().unwrap_or((text, VersionRange::default()));
        let (number, group) = rest.split_once(GROUP).map_or((rest, None), |(number, group)| (number, Some(group)));
        Self { number: number.to_owned(), cluster_versions, group: group.map(str::to_owned) }
    }
}

impl Serialize for ExecutorRelease {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ExecutorRelease {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|text| Self::from(text.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stored_form_is_read_and_written_back() {
        for (text, number, group, min, max) in [
            ("0.2.0-rc.1+cluster.2-13", "0.2.0-rc.1", None, 2, 13),
            ("0.3.0+group.bi-2+cluster.4-4", "0.3.0", Some("bi-2"), 4, 4),
            ("0.1.0", "0.1.0", None, 1, 1),
            ("", "", None, 1, 1),
            ("1+cluster.2", "1+cluster.2", None, 1, 1),
            ("1+cluster.a-b", "1+cluster.a-b", None, 1, 1),
        ] {
            let release: ExecutorRelease = serde_json::from_value(text.into()).unwrap();
            assert_eq!((release.number.as_str(), release.group.as_deref()), (number, group));
            assert_eq!(release.cluster_versions, VersionRange { min: ClusterVersion(min), max: ClusterVersion(max) });
            assert_eq!(serde_json::to_value(&release).unwrap(), text);
        }
    }
}
