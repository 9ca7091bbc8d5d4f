//! A data file on the local disk: whole, or in two pieces of which it shares the first with other files.
//!
//! ```text
//! <id>.base     a hard link to the bytes of an older file, the base
//! <id>.suffix   the bytes that follow: new segments and a footer
//! ```
//!
//! One after the other they are an ordinary Vortex file, of the length and SHA-256 that the metastore records. So every copy
//! is a whole file, and the file system frees a base with its last link. A whole file takes precedence over pieces.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::layout;

/// A smaller file is copied, and never becomes a base.
pub(crate) const MIN_BASE_BYTES: u64 = 64 << 10;

/// One file of the file system.
pub(crate) struct Piece {
    pub(crate) path: PathBuf,
    pub(crate) handle: File,
}

/// See the module.
pub(crate) struct LocalFile {
    base: Option<Piece>,
    /// 0 without a base.
    base_bytes: u64,
    /// The suffix, or the whole file.
    own: Piece,
}

impl LocalFile {
    /// `path` is that of the whole file, here and below.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let (base, own) = find(path, |path| Ok(Piece { handle: File::open(path)?, path: path.to_path_buf() }))?;
        let base_bytes = match &base {
            Some(base) => base.handle.metadata()?.len(),
            None => 0,
        };
        Ok(Self { base, base_bytes, own })
    }

    pub(crate) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.base.iter().chain([&self.own])
    }

    pub(crate) fn bytes(&self) -> io::Result<u64> {
        Ok(self.base_bytes + self.own.handle.metadata()?.len())
    }

    /// Where so many bytes from an offset on are: in which piece, at which offset, and how many.
    pub(crate) fn locate(&self, offset: u64, length: usize) -> impl Iterator<Item = (&Piece, u64, usize)> {
        let in_base = self.base_bytes.saturating_sub(offset).min(length as u64) as usize;
        let rest = (&self.own, offset.saturating_sub(self.base_bytes), length - in_base);
        self.base.iter().map(move |base| (base, offset, in_base)).chain([rest]).filter(|(_, _, length)| *length > 0)
    }

    /// Blocks.
    pub(crate) fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        for (piece, at, length) in self.locate(offset, buffer.len()) {
            piece.handle.read_exact_at(&mut buffer[done..done + length], at)?;
            done += length;
        }
        Ok(())
    }

    /// The piece that a file derived from this one can share, and its length. Never a suffix, so there are no chains.
    pub(crate) fn into_base(self) -> io::Result<(PathBuf, u64)> {
        match self.base {
            Some(base) => Ok((base.path, self.base_bytes)),
            None => Ok((self.own.path, self.own.handle.metadata()?.len())),
        }
    }

    /// Gives its bytes a second name.
    pub(crate) fn link(&self, path: &Path) -> io::Result<()> {
        let Some(own_base) = &self.base else { return fs::hard_link(&self.own.path, path) };
        let [base, suffix] = layout::pieces(path);
        fs::hard_link(&own_base.path, base).and_then(|()| fs::hard_link(&self.own.path, suffix))
    }
}

/// The length of a data file, and when it was changed last. Opens nothing.
pub(crate) fn metadata(path: &Path) -> io::Result<(u64, Option<SystemTime>)> {
    let (base, own) = find(path, stat)?;
    let (base_bytes, base_modified) = base.map_or((0, None), |base| (base.len(), base.modified().ok()));
    Ok((base_bytes + own.len(), own.modified().ok().max(base_modified)))
}

pub(crate) fn exists(path: &Path) -> bool {
    metadata(path).is_ok()
}

/// Whether it is there, but not under this path.
pub(crate) fn is_in_pieces(path: &Path) -> bool {
    matches!(find(path, stat), Ok((Some(_), _)))
}

fn stat(path: &Path) -> io::Result<fs::Metadata> {
    fs::metadata(path)
}

/// Looks at the base, if there is one, and at the rest.
fn find<T>(path: &Path, look: impl Fn(&Path) -> io::Result<T>) -> io::Result<(Option<T>, T)> {
    let whole = || look(path).map(|whole| (None, whole));
    let pieces = || -> io::Result<(Option<T>, T)> {
        let [base, suffix] = layout::pieces(path);
        Ok((Some(look(&base)?), look(&suffix)?))
    };
    let is_missing = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
    match whole() {
        // A repair may put a whole file in the place of the pieces at any time.
        Err(error) if is_missing(&error) => {
            pieces().or_else(|error| if is_missing(&error) { whole() } else { Err(error) })
        }
        found => found,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_read_as_one_file_unless_there_is_a_whole_one() {
        let dir = tempfile::tempdir().unwrap();
        let (path, linked) = (dir.path().join("a.vortex"), dir.path().join("b.vortex"));
        let ([base, suffix], bytes) = (layout::pieces(&path), b"0123456789");
        fs::write(&base, &bytes[..6]).unwrap();
        assert!(!exists(&path));
        fs::write(&suffix, &bytes[6..]).unwrap();
        LocalFile::open(&path).unwrap().link(&linked).unwrap();
        let file = LocalFile::open(&linked).unwrap();
        for start in 0..=10 {
            for end in start..=10 {
                let mut found = vec![0_u8; end - start];
                file.read_exact_at(&mut found, start as u64).unwrap();
                assert_eq!(found, bytes[start..end]);
            }
        }
        assert_eq!(file.read_exact_at(&mut [0; 6], 5).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        assert_eq!((metadata(&path).unwrap().0, is_in_pieces(&path)), (10, true));
        assert_eq!(LocalFile::open(&path).unwrap().into_base().unwrap(), (base.clone(), 6));

        fs::write(&path, b"whole").unwrap();
        assert_eq!((metadata(&path).unwrap().0, is_in_pieces(&path)), (5, false));
        layout::remove_file(&path).unwrap();
        assert!(!path.exists() && !base.exists() && !suffix.exists() && exists(&linked));
    }
}
