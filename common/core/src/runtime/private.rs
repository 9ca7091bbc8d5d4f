//! Directories that other accounts of the machine cannot enter.
use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::Path,
};

use tempfile::TempDir;

const OWNER: u32 = 0o700;
/// The bits of the group and of all other accounts.
const OTHERS: u32 = 0o077;
/// Marks a directory that all accounts share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Creates a directory with mode 700, or gives an existing one that mode.
///
/// One that is shared or belongs to another account, as the root of a volume may, keeps its mode. So callers
/// also close what they put directly into it.
///
/// # Errors
/// The file system refuses.
pub fn directory(path: &Path) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    fs::DirBuilder::new().recursive(true).mode(OWNER).create(path)?;
    if fs::metadata(path)?.permissions().mode() & STICKY != 0 { Ok(()) } else { close(path) }
}

/// Takes all rights on a file or directory from other accounts, unless it belongs to one of them.
///
/// # Errors
/// The file system refuses.
pub fn close(path: &Path) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & OTHERS == 0 {
        return Ok(());
    }
    match fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS)) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            tracing::warn!(path = %path.display(), %error, "other accounts keep their rights on it");
            Ok(())
        }
        other => other,
    }
}

/// A new directory in `TMPDIR`.
///
/// # Errors
/// The file system refuses.
pub fn temporary(prefix: &str) -> io::Result<TempDir> {
    tempfile::Builder::new().prefix(prefix).permissions(Permissions::from_mode(OWNER)).tempdir()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_and_existing_directories_are_closed_but_shared_ones_stay() {
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o1777;
        let root = temporary("ancho-test-").unwrap();
        let path = root.path().join("a/b");
        directory(&path).unwrap();
        assert_eq!([mode(root.path()), mode(&path)], [0o700; 2]);
        for (before, after) in [(0o755, 0o700), (0o770, 0o700), (0o1777, 0o1777)] {
            fs::set_permissions(&path, Permissions::from_mode(before)).unwrap();
            directory(&path).unwrap();
            assert_eq!(mode(&path), after);
        }
    }
}
