//! Keeps the password of a URL as a file in the directory of secrets, where all nodes share one.
use std::{
    env, fs,
    io::{self, Write},
    os::unix::fs::DirBuilderExt,
};

use ancho_core::{
    error::{Error, Result},
    source::secret::{DIRECTORY_VARIABLE, SHARED_VARIABLE},
};
use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;

/// A file that only its owner can read. It is deleted unless it is kept.
pub(super) struct Password(NamedTempFile);

impl Password {
    pub(super) fn on_trial(password: &str) -> Result<Self> {
        let is_shared = env::var(SHARED_VARIABLE).is_ok_and(|value| value == "true");
        let Some(directory) = env::var_os(DIRECTORY_VARIABLE).filter(|path| is_shared && !path.is_empty()) else {
            return Err(Error::invalid(format!(
                "this cluster cannot keep a password: give it to each node as a variable, or as a file in \
                 {DIRECTORY_VARIABLE}, and write ${{secrets:NAME}} in its place in the URL"
            )));
        };
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory).map_err(not_stored)?;
        let mut file = tempfile::Builder::new().prefix("TRIAL_").tempfile_in(directory).map_err(not_stored)?;
        file.write_all(password.as_bytes()).map_err(not_stored)?;
        Ok(Self(file))
    }

    pub(super) fn reference(&self) -> String {
        format!("${{secrets:{}}}", self.0.path().file_name().unwrap_or_default().to_string_lossy())
    }

    /// Returns its reference from now on. That depends only on the account, so a new password changes no definition.
    pub(super) fn keep(self, account: &str) -> Result<String> {
        let name = format!("FOLLOW_{}", &hex::encode(Sha256::digest(account.as_bytes()))[..24]);
        let path = self.0.path().with_file_name(&name);
        self.0.as_file().sync_all().map_err(not_stored)?;
        self.0.persist(&path).map_err(|failed| not_stored(failed.error))?;
        fs::File::open(path.with_file_name(".")).and_then(|directory| directory.sync_all()).map_err(not_stored)?;
        Ok(format!("${{secrets:{name}}}"))
    }
}

fn not_stored(error: io::Error) -> Error {
    Error::invalid(format!("store the password in {DIRECTORY_VARIABLE}: {error}"))
}
