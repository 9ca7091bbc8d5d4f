//! Temporary files for input that the readers cannot take as it is, within a limit on their size.
use std::{
    fs::{self, File},
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
};

use anyhow::Context;

/// See the module. The caller removes the directory.
pub(super) struct Scratch {
    dir: PathBuf,
    limit_mb: u64,
    written: u64,
    /// Each file, and what the user knows it as.
    names: Vec<(String, String)>,
}

/// A writer that counts towards the limit.
pub(super) struct Limited<'a, W> {
    inner: W,
    scratch: &'a mut Scratch,
}

impl Scratch {
    pub(super) fn new(dir: PathBuf, limit_mb: u64) -> Self {
        Self { dir, limit_mb, written: 0, names: Vec::new() }
    }

    /// A new place for a file, which keeps its Hive directories and its extension.
    pub(super) fn path(&mut self, relative: &Path, shown: &str) -> anyhow::Result<PathBuf> {
        let path = self.dir.join(self.names.len().to_string()).join(relative);
        fs::create_dir_all(path.parent().unwrap_or(&self.dir)).with_context(|| format!("unpack {shown}"))?;
        self.names.push((path.display().to_string(), self.with_names(shown)));
        Ok(path)
    }

    pub(super) fn create(&mut self, path: &Path) -> io::Result<BufWriter<Limited<'_, File>>> {
        Ok(BufWriter::new(self.limited(File::create_new(path)?)))
    }

    pub(super) fn limited<W>(&mut self, inner: W) -> Limited<'_, W> {
        Limited { inner, scratch: self }
    }

    /// Replaces the paths of its files in a note, a name or an error.
    pub(super) fn with_names(&self, shown: &str) -> String {
        let named = self.names.iter().filter(|(path, _)| shown.contains(path));
        named.fold(shown.to_owned(), |text, (path, name)| {
            text.replace(&format!("file://{path}"), name).replace(path, name)
        })
    }
}

impl<W: Write> Write for Limited<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Scratch { limit_mb, written, .. } = &mut *self.scratch;
        if *written + bytes.len() as u64 > limit_mb.saturating_mul(1 << 20) {
            return Err(io::Error::other(format!(
                "the input unpacks to more than {limit_mb} MiB; raise --max-unpacked-mb"
            )));
        }
        self.inner.write(bytes).inspect(|count| *written += *count as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
