//! Programs from conda-forge, installed once by micromamba.
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Context;

use crate::postgres::succeed;

/// The directory of a package such as `postgresql=18.6`, or of several with spaces between them, installed in `parent` if
/// it is not there yet. Blocks.
///
/// # Errors
/// micromamba is missing, or fails.
pub fn install(parent: &Path, package: &str) -> anyhow::Result<PathBuf> {
    let name = package.replace(['=', ' '], "-");
    let lock = File::create(parent.join(format!("{name}.lock")))?;
    lock.lock()?;
    let dir = parent.join(name);
    let stamp = dir.join("installed");
    if !stamp.is_file() {
        if dir.exists() {
            fs::remove_dir_all(&dir)?;
        }
        let mut micromamba = Command::new("micromamba");
        micromamba.args(["create", "-y", "-q", "--override-channels", "-c", "conda-forge", "-p"]).arg(&dir);
        micromamba.args(package.split(' '));
        succeed(&mut micromamba).with_context(|| format!("install {package} with micromamba"))?;
        fs::write(stamp, package)?;
    }
    Ok(dir)
}
