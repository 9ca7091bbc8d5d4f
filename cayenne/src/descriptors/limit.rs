//! The limit of open files, and how reaching it shows.

use std::fs::File;
use std::io;

use rustix::process::{Resource, getrlimit};

pub use crate::error::is_out_of_descriptors;

/// Descriptors of an open metastore: the database, the log and its index, and the log once more to sync it.
const OF_A_METASTORE: usize = 4;

/// How many files this process may have open: the soft limit of `ulimit -n`.
pub fn descriptor_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The system's refusal, if too few descriptors are left for a metastore. SQLite does not say why it cannot open a file.
pub(crate) fn shortage() -> Option<io::Error> {
    let opened: io::Result<Vec<File>> = (0..OF_A_METASTORE).map(|_| File::open("/dev/null")).collect();
    opened.err().filter(|error| is_out_of_descriptors(error))
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;
    use crate::error::Error;

    #[test]
    fn a_lack_of_descriptors_is_found_behind_other_errors_and_is_no_damage() {
        for errno in [Errno::MFILE, Errno::NFILE] {
            let direct = Error::io("open", "f", errno.into());
            assert!(direct.is_out_of_descriptors() && direct.is_retryable() && !direct.is_damage());
            assert!(is_out_of_descriptors(&io::Error::other(direct)));
        }
        assert!(!Error::io("open", "f", Errno::ACCESS.into()).is_out_of_descriptors());
    }
}
