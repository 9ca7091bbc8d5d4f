//! The name by which people know an executor.
use std::{fs, path::Path};

use ancho_core::{
    node_calls::{NodeCalls, encode},
    probe::NAME_CALL,
};

/// Answers [`NAME_CALL`].
pub(crate) fn serve(calls: &NodeCalls, data_dir: &Path) {
    let name = choose(data_dir, fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim());
    calls.serve(NAME_CALL, move |_| Box::pin(std::future::ready(encode(&name))));
}

/// The executors of `ancho up` share a host and differ in their directories. Elsewhere it is usually the other way round.
fn choose(data_dir: &Path, host: &str) -> String {
    let folder = data_dir.file_name().unwrap_or_default().to_string_lossy();
    if folder.starts_with("executor-") || host.is_empty() { folder.into_owned() } else { host.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_is_that_of_the_directory_or_the_host() {
        assert_eq!(choose(Path::new("cluster/executor-2"), "laptop"), "executor-2");
        assert_eq!(choose(Path::new("/var/lib/ancho"), "db7"), "db7");
        assert_eq!(choose(Path::new("/var/lib/ancho"), ""), "ancho");
    }
}
