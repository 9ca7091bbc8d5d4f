//! Programs from conda-forge, installed once by micromamba.
use std::{
    fs::{self, File},
    path::PathBuf,
    process::Command,
};

use ancho_benchmarks::postgres::succeed;
use anyhow::Context;

use crate::turns::scratch_dir;

/// The directory of a package such as `postgresql=18.6`, installed if it is not there yet. Blocks.
///
/// # Errors
/// micromamba is missing, or fails.
pub fn install(package: &str) -> anyhow::Result<PathBuf> {
    let name = package.replace('=', "-");
    let scratch = scratch_dir()?;
    let lock = File::create(scratch.join(format!("{name}.lock")))?;
    lock.lock()?;
    let dir = scratch.join(name);
    let stamp = dir.join("installed");
    if !stamp.is_file() {
        if dir.exists() {
            fs::remove_dir_all(&dir)?;
        }
        let mut micromamba = Command::new("micromamba");
        micromamba.args(["create", "-y", "-q", "--override-channels", "-c", "conda-forge", package, "-p"]).arg(&dir);
        succeed(&mut micromamba).with_context(|| format!("install {package}: this test needs micromamba"))?;
        fs::write(stamp, package)?;
    }
    Ok(dir)
}
