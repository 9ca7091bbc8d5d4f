//! Packages from npm, installed once for all tests.
use std::{
    fs::{self, File},
    path::PathBuf,
    process::Command,
};

use ancho_integration::turns::scratch_dir;
use anyhow::{Context, ensure};

/// The path of `file` in `node_modules`, after installing the pinned packages if they are not there yet. Spaces separate
/// them. Blocks.
pub(crate) fn install(packages: &str, file: &str) -> anyhow::Result<PathBuf> {
    let dir = scratch_dir()?.join(packages.replace(['@', '/', ' '], "-"));
    fs::create_dir_all(&dir)?;
    let lock = File::create(dir.join("lock"))?;
    lock.lock()?;
    let (path, stamp) = (dir.join("node_modules").join(file), dir.join("installed"));
    if !(stamp.is_file() && path.exists()) {
        let mut npm = Command::new("npm");
        npm.args(["install", "--ignore-scripts", "--no-audit", "--no-fund", "--no-update-notifier"]);
        npm.args(packages.split(' ')).arg("--prefix").arg(&dir);
        let output = npm.output().context("run npm: the test needs Node.js 26 and npm")?;
        ensure!(output.status.success(), "npm cannot install {packages}: {}", String::from_utf8_lossy(&output.stderr));
        fs::write(stamp, packages)?;
    }
    Ok(path)
}
