//! Wire and stored formats must not change without a new version: `integration/golden/`, whose README says what to do.
mod commands;
mod declarations;
mod first_release;
mod kept;
mod protos;
mod stored;

use std::{
    env,
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
};

use ancho_core::release::{ClusterVersion, Release};
use anyhow::{Context, bail, ensure};

/// The highest cluster version of this source tree.
const NEWEST: ClusterVersion = Release::BUILT.cluster_versions.max;

fn workspace(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

fn golden(version: ClusterVersion, name: &str) -> PathBuf {
    workspace(&format!("integration/golden/v{version}/{name}"))
}

/// Compares with the golden file of the newest cluster version.
fn check(name: &str, actual: &str) -> anyhow::Result<()> {
    check_file(&golden(NEWEST, name), actual)
}

fn check_file(path: &Path, actual: &str) -> anyhow::Result<()> {
    compare(path, actual, env::var("ANCHO_UPDATE_GOLDEN").is_ok_and(|value| value == "1"))
}

/// With `create`, a missing file is written. An existing one is never changed.
fn compare(path: &Path, actual: &str, create: bool) -> anyhow::Result<()> {
    if !path.exists() {
        ensure!(create, "{} is missing; create it with ANCHO_UPDATE_GOLDEN=1", path.display());
        fs::create_dir_all(path.parent().context("a golden file is in a directory")?)?;
        return Ok(File::create_new(path)?.write_all(actual.as_bytes())?);
    }
    let expected = fs::read_to_string(path)?;
    if expected == actual {
        return Ok(());
    }
    let same = expected.lines().zip(actual.lines()).take_while(|(expected, actual)| expected == actual).count();
    bail!(
        "a format changed without a new version; see integration/golden/README.md\n{}:{}\n  was: {}\n  now: {}",
        path.display(),
        same + 1,
        expected.lines().nth(same).unwrap_or("(end)"),
        actual.lines().nth(same).unwrap_or("(end)"),
    )
}

/// All files at or below a path, sorted.
fn files(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if path.is_file() {
        return Ok(vec![path.to_owned()]);
    }
    let mut found = Vec::new();
    for entry in fs::read_dir(path).with_context(|| format!("read {}", path.display()))? {
        found.extend(files(&entry?.path())?);
    }
    found.sort();
    Ok(found)
}

#[test]
fn the_files_of_released_versions_are_frozen() -> anyhow::Result<()> {
    let mut command = std::process::Command::new("sha256sum");
    let done = command
        .args(["--check", "--quiet", "golden/released.sha256"])
        .current_dir(workspace("integration"))
        .output()?;
    ensure!(done.status.success(), "restore these from git:\n{}", String::from_utf8_lossy(&done.stdout));

    // The update mode would also put the file of a new format beside them.
    let listed = fs::read_to_string(workspace("integration/golden/released.sha256"))?;
    for directory in (1..=NEWEST.0).map(|version| format!("golden/v{version}/")) {
        let (frozen, found) = (listed.matches(&directory).count(), files(&workspace("integration").join(&directory))?);
        ensure!(frozen == 0 || frozen == found.len(), "{directory} is released: a new format needs a new version");
    }
    Ok(())
}

#[test]
fn the_update_mode_creates_files_and_never_overwrites_one() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("v9/format.txt");
    ensure!(compare(&path, "a\nb\n", false).is_err() && !path.exists());
    compare(&path, "a\nb\n", true)?;
    let error = compare(&path, "a\nc\n", true).err().context("a change passed")?.to_string();
    ensure!(error.contains("format.txt:2\n  was: b\n  now: c"), "{error}");
    compare(&path, "a\nb\n", false)
}
