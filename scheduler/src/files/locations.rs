//! The one check of every local path and URL that a client names.
//!
//! | who | files in SQL | datasets, snapshot locations, certificates | URLs, `${env:…}` |
//! |---|---|---|---|
//! | not an admin | in `--local-files`, as far as `guard` allows | no | no |
//! | an admin | in `--local-files` | anywhere; in `--local-files` with `--restrict-local-files` | yes |
use std::{
    collections::BTreeSet,
    fs,
    io::{self, ErrorKind as IoErrorKind},
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::Location,
};

/// Characters that make a path a pattern.
pub(super) const WILDCARDS: [char; 3] = ['*', '?', '['];

/// The directories that a scheduler opens to its clients.
#[derive(Debug, Clone, Default)]
pub(crate) struct LocalFiles {
    pub(crate) directories: Arc<[PathBuf]>,
    /// `--restrict-local-files`.
    pub(crate) binds_admins: bool,
    /// The scheduler's keys, password file and audit log.
    pub(crate) private: Arc<[PathBuf]>,
}

/// What a location is named for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Use {
    /// One statement reads or writes it.
    Statement,
    /// The cluster keeps using it: a dataset's source, or a place for snapshots and journals.
    Declaration,
}

impl LocalFiles {
    /// Checks that a client may name `location`. `what` is the statement, function or key that names it.
    ///
    /// # Errors
    /// `PermissionDenied`; `Invalid` for a statement's path outside the directories, where no flag or role is the cause.
    pub(crate) async fn check(&self, is_admin: bool, purpose: Use, what: &str, location: &Location) -> Result<()> {
        if !is_admin && (purpose == Use::Declaration || !matches!(location, Location::File(_))) {
            return Err(Error::permission_denied(format!(
                "permission denied: {what} with {location} needs the role admin"
            )));
        }
        let is_confined = !is_admin || self.binds_admins;
        if !is_confined && (purpose == Use::Declaration || !matches!(location, Location::File(_))) {
            return Ok(());
        }
        let kind = if is_confined { ErrorKind::PermissionDenied } else { ErrorKind::Invalid };
        for path in location.local_paths()? {
            let refused = |why: &str| Error::new(kind, format!("{what} may not use file://{path}: {why}"));
            if !is_within(Path::new(&path), &self.directories) {
                return Err(refused(&self.rule()));
            }
            if is_confined {
                let (own, directories) = (path.clone(), Arc::clone(&self.directories));
                let checked = tokio::task::spawn_blocking(move || stays_within(&own, &directories)).await;
                match checked.map_err(|e| Error::internal(format!("checking a path ended abnormally: {e}")))? {
                    Ok(true) => {}
                    Ok(false) => return Err(refused("a symbolic link leads out of the folders of --local-files")),
                    Err(error) => return Err(refused(&format!("its symbolic links cannot be checked: {error}"))),
                }
            }
        }
        Ok(())
    }

    fn rule(&self) -> String {
        let listed: Vec<String> = self.directories.iter().map(|directory| directory.display().to_string()).collect();
        let listed =
            if listed.is_empty() { ", and there are none".to_owned() } else { format!(": {}", listed.join(", ")) };
        format!(
            "local files are open to it only in the folders that schedulers are started with (--local-files FOLDER){listed}"
        )
    }
}

/// By its text alone.
fn is_within(path: &Path, directories: &[PathBuf]) -> bool {
    path.components().all(|part| matches!(part, Component::RootDir | Component::Normal(_)))
        && directories.iter().any(|directory| path.starts_with(directory))
}

/// Whether no symbolic link leads out of the directories: in the path, or below the directory or pattern that it names.
fn stays_within(path: &str, directories: &[PathBuf]) -> io::Result<bool> {
    let real: Vec<PathBuf> = directories.iter().map(|directory| resolved(directory)).collect::<io::Result<_>>()?;
    all_reachable(path, &mut |next| real.iter().any(|directory| next.starts_with(directory)))
}

/// Whether `is_allowed` holds for a path and for all directories and link targets below what it names.
pub(super) fn all_reachable(path: &str, is_allowed: &mut dyn FnMut(&Path) -> bool) -> io::Result<bool> {
    // A name with a wildcard may also be taken literally.
    let mut pending = vec![PathBuf::from(path)];
    pending.extend(path.find(WILDCARDS).and_then(|at| path[..at].rfind('/')).map(|at| PathBuf::from(&path[..=at])));
    let mut seen = BTreeSet::new();
    while let Some(next) = pending.pop() {
        let next = resolved(&next)?;
        if !is_allowed(&next) {
            return Ok(false);
        }
        if next.is_dir() && seen.insert(next.clone()) {
            for entry in fs::read_dir(&next)? {
                let entry = entry?;
                if entry.file_type().is_ok_and(|kind| kind.is_symlink() || kind.is_dir()) {
                    pending.push(entry.path());
                }
            }
        }
    }
    Ok(true)
}

/// The path without symbolic links. Its end need not exist, but must not be a link to nothing.
pub(super) fn resolved(path: &Path) -> io::Result<PathBuf> {
    for ancestor in path.ancestors() {
        match fs::canonicalize(ancestor) {
            Ok(real) => return Ok(real.join(path.strip_prefix(ancestor).map_err(io::Error::other)?)),
            Err(error) if error.kind() == IoErrorKind::NotFound && !ancestor.is_symlink() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(path.to_owned())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    async fn refusal(files: &LocalFiles, is_admin: bool, purpose: Use, url: &str) -> Option<ErrorKind> {
        files.check(is_admin, purpose, "COPY", &Location::parse(url).unwrap()).await.err().map(|error| error.kind)
    }

    #[tokio::test]
    async fn the_role_the_use_and_the_flag_decide() {
        use ErrorKind::{Invalid, PermissionDenied as Denied};
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().display();
        let directories: Arc<[PathBuf]> = Arc::new([dir.path().join("open")]);
        let inside = format!("file://{root}/open/a/b.csv");
        let (beside, above) = (format!("file://{root}/opener/b.csv"), format!("file://{root}/open/../b.csv"));
        for (is_admin, binds_admins, purpose, expected) in [
            (true, false, Use::Statement, [None, Some(Invalid), Some(Invalid), None]),
            (true, false, Use::Declaration, [None; 4]),
            (true, true, Use::Statement, [None, Some(Denied), Some(Denied), None]),
            (true, true, Use::Declaration, [None, Some(Denied), Some(Denied), None]),
            (false, false, Use::Statement, [None, Some(Denied), Some(Denied), Some(Denied)]),
            (false, false, Use::Declaration, [Some(Denied); 4]),
        ] {
            let files = LocalFiles { directories: Arc::clone(&directories), binds_admins, ..LocalFiles::default() };
            for (url, expected) in [inside.as_str(), &beside, &above, "s3://lake/b.csv"].into_iter().zip(expected) {
                assert_eq!(refusal(&files, is_admin, purpose, url).await, expected, "{is_admin} {purpose:?} {url}");
            }
        }
        assert!(LocalFiles::default().rule().contains("there are none"));
    }

    #[tokio::test]
    async fn links_may_not_lead_out() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for name in ["real/clean", "real/mixed/deep", "private"] {
            fs::create_dir_all(at(name)).unwrap();
        }
        fs::write(at("private/a.csv"), "").unwrap();
        for (target, link) in [
            ("real", "open"),
            ("real/clean", "real/clean/loop"),
            ("private", "real/out"),
            ("private/a.csv", "real/mixed/deep/a.csv"),
            ("private/new.csv", "real/dangling.csv"),
        ] {
            symlink(at(target), at(link)).unwrap();
        }
        let files = LocalFiles { directories: Arc::new([at("open")]), ..LocalFiles::default() };
        let url = |name: &str| format!("file://{}/open/{name}", dir.path().display());
        for name in ["clean/", "clean/*.csv", "clean/loop/new.csv", "new/new.csv"] {
            assert_eq!(refusal(&files, false, Use::Statement, &url(name)).await, None, "{name}");
        }
        for name in ["out/a.csv", "out/new/b.csv", "mixed/", "mixed/*/a.csv", "mixed/deep/a.csv", "dangling.csv"] {
            let refused = refusal(&files, false, Use::Statement, &url(name)).await;
            assert_eq!(refused, Some(ErrorKind::PermissionDenied), "{name}");
            assert_eq!(refusal(&files, true, Use::Statement, &url(name)).await, None, "{name}");
        }
    }
}
