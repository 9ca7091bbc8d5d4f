//! A value that is built from files, and built again when they change.
use std::{path::PathBuf, sync::Arc};

use parking_lot::{Mutex, RwLock};

use super::pem::PemFile;
use crate::runtime::error::{Error, Result};

/// Contents are compared, since times of modification say little behind the symbolic links of a mounted secret.
pub(super) struct Reloading<T, const N: usize> {
    paths: [PathBuf; N],
    build: fn(&[PemFile; N]) -> Result<T>,
    current: RwLock<Arc<T>>,
    seen: Mutex<Seen<N>>,
}

struct Seen<const N: usize> {
    loaded: [PemFile; N],
    last: Result<[PemFile; N]>,
    is_reported: bool,
}

impl<T, const N: usize> Reloading<T, N> {
    pub(super) fn load(paths: [PathBuf; N], build: fn(&[PemFile; N]) -> Result<T>) -> Result<Self> {
        let files = read(&paths)?;
        let current = RwLock::new(Arc::new(build(&files)?));
        let seen = Mutex::new(Seen { loaded: files.clone(), last: Ok(files), is_reported: false });
        Ok(Self { paths, build, current, seen })
    }

    pub(super) fn get(&self) -> Arc<T> {
        self.current.read().clone()
    }

    /// Loads files that have changed and then stayed the same since the previous call: a certificate and its key are not
    /// replaced at the same instant. Returns whether it did.
    ///
    /// Bad files keep the value as it is. They are reported once but tried again, since a certificate may become valid.
    pub(super) fn poll(&self) -> Result<bool> {
        let files = read(&self.paths);
        let mut seen = self.seen.lock();
        if files != seen.last {
            seen.last = files;
            seen.is_reported = false;
            return Ok(false);
        }
        if files.as_ref().is_ok_and(|files| *files == seen.loaded) {
            return Ok(false);
        }
        match files.and_then(|files| (self.build)(&files).map(|value| (value, files))) {
            Ok((value, files)) => {
                *self.current.write() = Arc::new(value);
                seen.loaded = files;
                Ok(true)
            }
            Err(_) if seen.is_reported => Ok(false),
            Err(error) => {
                seen.is_reported = true;
                Err(error)
            }
        }
    }
}

fn read<const N: usize>(paths: &[PathBuf; N]) -> Result<[PemFile; N]> {
    let files = paths.iter().map(|path| PemFile::read(path)).collect::<Result<Vec<_>>>()?;
    files.try_into().map_err(|_| Error::internal("a TLS file was not read"))
}
