//! Keeps the log of a local cluster's process small. Nothing supervises the process, so it rotates the file itself.
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use nix::unistd::{dup2_stderr, dup2_stdout};

/// Names the file that a process's output goes to.
pub(super) const LOG_VARIABLE: &str = "ANCHO_LOCAL_LOG_FILE";

const MAX_BYTES: u64 = 50 << 20;
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// Rotates the log of this process for as long as it runs, if `ancho up` has named one.
pub(crate) fn rotate_own_log() {
    let Some(path) = std::env::var_os(LOG_VARIABLE).map(PathBuf::from) else { return };
    let watch = move || {
        let mut has_failed = false;
        loop {
            thread::sleep(CHECK_EVERY);
            let outcome = redirect_if_full(&path);
            if !has_failed && let Err(error) = &outcome {
                tracing::warn!(%error, path = %path.display(), "the log cannot be rotated");
            }
            has_failed = outcome.is_err();
        }
    };
    if let Err(error) = thread::Builder::new().name("log-rotation".to_owned()).spawn(watch) {
        tracing::warn!(%error, "the log is not rotated");
    }
}

fn redirect_if_full(path: &Path) -> io::Result<()> {
    if let Some(file) = rotate(path, MAX_BYTES)? {
        dup2_stdout(&file)?;
        dup2_stderr(&file)?;
    }
    Ok(())
}

/// Moves a log of `max_bytes` or more over its predecessor, and returns the new one. A missing log is made again.
fn rotate(path: &Path, max_bytes: u64) -> io::Result<Option<File>> {
    match fs::metadata(path) {
        Ok(log) if log.len() < max_bytes => return Ok(None),
        Ok(_) => fs::rename(path, path.with_extension("log.1"))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    File::options().create(true).append(true).open(path).map(Some)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_full_log_replaces_the_one_before_it() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let (path, former) = (dir.path().join("a.log"), dir.path().join("a.log.1"));
        let mut log = rotate(&path, 4)?.expect("a missing log is made");
        for line in ["first\n", "second\n"] {
            assert!(rotate(&path, 4)?.is_none());
            log.write_all(line.as_bytes())?;
            log = rotate(&path, 4)?.expect("it is full");
            assert_eq!([fs::read_to_string(&former)?, fs::read_to_string(&path)?], [line, ""]);
        }
        assert_eq!(fs::read_dir(dir.path())?.count(), 2);
        Ok(())
    }
}
