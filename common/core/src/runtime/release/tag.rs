//! A version range as the build metadata of a release number: `0.2.0+cluster.1-2`.
//!
//! Executors report their range in this form. Release 0.1.0 stores the string as it is, so the range is replicated
//! even at cluster version 1.
use super::{ClusterVersion, VersionRange};

const MARK: &str = "+cluster.";

impl VersionRange {
    /// The release number with this range appended.
    #[must_use]
    pub fn tag(self, release: &str) -> String {
        format!("{release}{MARK}{}-{}", self.min, self.max)
    }

    /// Splits what [`tag`](Self::tag) joined. A release without a range supports only version 1.
    ///
    /// `apply` depends on this function, so its results must never change.
    #[must_use]
    pub fn untag(tagged: &str) -> (&str, Self) {
        let split = || {
            let (release, range) = tagged.rsplit_once(MARK)?;
            let (min, max) = range.split_once('-')?;
            Some((release, Self { min: ClusterVersion(min.parse().ok()?), max: ClusterVersion(max.parse().ok()?) }))
        };
        split().unwrap_or((tagged, Self::default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_read_back_and_defaults_to_version_1() {
        let range = VersionRange { min: ClusterVersion::V2, max: ClusterVersion(13) };
        assert_eq!(range.tag("0.2.0-rc.1"), "0.2.0-rc.1+cluster.2-13");
        assert_eq!(VersionRange::untag("0.2.0-rc.1+cluster.2-13"), ("0.2.0-rc.1", range));
        for plain in ["0.1.0", "", "1+cluster.2", "1+cluster.a-b"] {
            assert_eq!(VersionRange::untag(plain), (plain, VersionRange::default()));
        }
    }
}
