//! Which locations can hold snapshots.
use object_store::path::Path;

use super::Location;

/// A location that can take snapshots, without a slash at its end.
pub(crate) fn snapshot_prefix(location: Location) -> Result<Location, String> {
    let url = location.to_string();
    Ok(match location {
        cloud @ Location::Cloud(_) => cloud,
        Location::Remote(_) => return Err(format!("`{url}` cannot hold snapshots: name a folder or a bucket")),
        Location::File(path) if path.contains(['*', '?', '[']) => return Err(no_pattern(&url)),
        Location::File(path) => {
            let trimmed = path.trim_end_matches('/');
            if trimmed.is_empty() {
                return Err("the root of the file system is no place for snapshots: name a folder".to_owned());
            }
            Location::File(trimmed.to_owned())
        }
        Location::S3 { key, .. } if key.contains(['*', '?', '[']) => return Err(no_pattern(&url)),
        Location::S3 { bucket, .. } if bucket.ends_with("--x-s3") => {
            return Err(format!(
                "`{bucket}` is a directory bucket of one zone, which is lost with it: name a general-purpose bucket"
            ));
        }
        Location::S3 { bucket, key } => {
            Path::parse(key.trim_end_matches('/')).map_err(|e| format!("`{url}` is no prefix in a bucket: {e}"))?;
            Location::S3 { bucket, key: key.trim_end_matches('/').to_owned() }
        }
    })
}

fn no_pattern(url: &str) -> String {
    format!("`{url}` is a pattern: name one folder or prefix")
}
