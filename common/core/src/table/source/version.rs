//! Which cluster version can store a source in a dataset's definition.
use super::{FileFormat, Location, S3Options, SourceSpec};
use crate::runtime::release::ClusterVersion;

impl SourceSpec {
    /// The oldest cluster version at which every scheduler can load it.
    #[must_use]
    pub fn since(&self) -> ClusterVersion {
        let of_form = match (&self.format, &self.from) {
            (FileFormat::Snapshot, _) => ClusterVersion::V1,
            (_, Location::Remote(remote)) => remote.since(remote.kind.declaration().modes[0]),
            (FileFormat::Files(_) | FileFormat::Remote, _) | (_, Location::Cloud(_)) => ClusterVersion::V2,
            (FileFormat::Parquet | FileFormat::Csv(_), Location::File(_) | Location::S3 { .. }) => ClusterVersion::V1,
        };
        let of_options = match &self.format {
            FileFormat::Files(options) if options.more_nulls().next().is_some() || options.rows_after_header() > 0 => {
                ClusterVersion::V4
            }
            FileFormat::Files(options) if options.shapes_json() => ClusterVersion::V4,
            FileFormat::Files(options) if options.has_newer() => options.format.since().max(ClusterVersion::V3),
            _ => ClusterVersion::V1,
        };
        let is_anonymous = self.s3.as_ref().is_some_and(S3Options::is_anonymous);
        of_form.max(of_options).max(if is_anonymous { ClusterVersion::V3 } else { ClusterVersion::V1 })
    }

    /// The form to store at `version`. Version 1 accepts `csv_delimiter: ','` but does not record that it was stated.
    #[must_use]
    pub fn stored_at(&self, version: ClusterVersion) -> Self {
        if version == ClusterVersion::V1
            && let FileFormat::Files(options) = &self.format
            && options.csv.delimiter == Some(b',')
        {
            let mut options = options.as_ref().clone();
            options.csv.delimiter = None;
            if let format @ FileFormat::Csv(_) = FileFormat::of(options, None) {
                return Self { format, ..self.clone() };
            }
        }
        self.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_stores_what_the_first_release_accepted() {
        let (v1, v2) = (ClusterVersion::V1, ClusterVersion::V2);
        let cases: [(&str, &[(&str, &str)], ClusterVersion); 12] = [
            ("file:///a.parquet", &[], v1),
            ("s3://b/a.csv.gz", &[("csv_delimiter", ";"), ("csv_has_header", "false")], v1),
            ("file:///a.csv", &[("csv_delimiter", ",")], v1),
            ("file:///a.csv", &[("csv_delimiter", ","), ("csv_null", "NA")], v2),
            ("file:///a.csv", &[(SourceSpec::NULL_ITEM, "NA")], v2),
            ("file:///a.csv", &[(SourceSpec::NULL_ITEM, "NA"), (SourceSpec::NULL_ITEM, "-")], ClusterVersion::V4),
            ("file:///a.csv", &[("csv_skip_after_header", "1")], ClusterVersion::V4),
            ("file:///a.jsonl", &[], v2),
            ("file:///a.json", &[("json_path", "data")], ClusterVersion::V4),
            ("file:///a.geojson", &[], ClusterVersion::V4),
            ("file:///a.vortex", &[], v2),
            ("gs://b/a.parquet", &[], v2),
        ];
        for (from, params, since) in cases {
            let params = params.iter().map(|(name, value)| (name.to_string(), value.to_string()));
            let source = SourceSpec::of(from, params).unwrap();
            let stored = source.stored_at(v1);
            assert_eq!(stored.since(), since, "{source:?}");
            assert!(stored.same_source(&source) && source.stored_at(v2) == source, "{source:?}");
        }
    }
}
