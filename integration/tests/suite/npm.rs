//! Packages from npm, installed once for all tests.
use std::{
    fs::{self, File},
    path::PathBuf,
    process::Command,
};

use ancho_integration::turns::scratch_dir;
use anyhow::{Context, ensure};

/// The path of `file` in `node_modules`, after installing the pinned package if it is not there yet. Blocks.
pub(crate) fn install(package: &str, file: &str) -> anyhow::Result<PathBuf> {
    let dir = scratch_dir()?.join(package.replace(['@', '/'], "-"));
    fs::create_dir_all(&dir)?;
    let lock = File::create(dir.join("lock"))?;
    lock.lock()?;
    let (script, stamp) = (dir.join("node_modules").join(file), dir.join("installed"));
    if !(stamp.is_file() && script.is_file()) {
        let mut npm = Command::new("npm");
        npm.args(["install", "--ignore-scripts", "--no-audit", "--no-fund", package, "--prefix"]).arg(&dir);
        let output = npm.output().context("run npm: the test needs Node.js and npm (Debian: apt-get install npm)")?;
        ensure!(output.status.success(), "npm cannot install {package}: {}", String::from_utf8_lossy(&output.stderr));
        fs::write(stamp, package)?;
    }
    Ok(script)
}
