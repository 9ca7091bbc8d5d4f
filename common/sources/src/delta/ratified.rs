//! The commits of a table with `catalogManaged`. Its catalog ratifies them, and the log gets them only later.
use ancho_core::error::{Error, Result};
use delta_kernel::LogPath;
use serde::Deserialize;
use url::Url;

use super::engine::kernel_error;

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Ratified {
    pub(super) latest_table_version: u64,
    /// Those that the log may lack.
    commits: Option<Vec<Commit>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Commit {
    version: u64,
    file_name: String,
    file_size: u64,
    file_modification_timestamp: i64,
}

impl Ratified {
    /// The oldest first.
    pub(super) fn log_tail(&self, table: &Url) -> Result<Vec<LogPath>> {
        let mut commits: Vec<&Commit> = self.commits.iter().flatten().collect();
        commits.sort_by_key(|commit| commit.version);
        commits.into_iter().map(|commit| commit.path(table)).collect()
    }
}

impl Commit {
    fn path(&self, table: &Url) -> Result<LogPath> {
        // The kernel joins it to a URL, so a path or another URL would leave the table.
        let is_name = self.file_name.starts_with(&format!("{:020}.", self.version))
            && self.file_name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-'));
        if !is_name {
            return Err(Error::invalid(format!("the catalog names no staged commit for version {}", self.version)));
        }
        LogPath::staged_commit(table.clone(), &self.file_name, self.file_modification_timestamp, self.file_size)
            .map_err(kernel_error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_a_file_of_its_version_in_the_table() {
        let table = Url::parse("s3://lake/t/").unwrap();
        let name = "00000000000000000007.3a0d65cd-4a56-49a8-937b-95f9e3ee90e5.json";
        for (version, file_name, is_valid) in [
            (7, name.to_owned(), true),
            (8, name.to_owned(), false),
            (7, format!("s3://other/{name}"), false),
            (7, format!("{name}/../../../../u/_delta_log/_staged_commits/{name}"), false),
        ] {
            let commit = Commit { version, file_name, file_size: 1, file_modification_timestamp: 0 };
            assert_eq!(commit.path(&table).is_ok(), is_valid, "{}", commit.file_name);
        }
    }
}
