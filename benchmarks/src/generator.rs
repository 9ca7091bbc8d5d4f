//! Tables that a Python script writes, once per folder.

use crate::python::PythonEnv;
use anyhow::{Context, ensure};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs;
use std::path::Path;
use std::process::Command;

/// A script that takes a scale factor and an empty folder, fills the folder and prints a JSON object.
pub(crate) struct Generator {
    /// The benchmark's name in messages.
    pub(crate) title: &'static str,
    /// The file that describes a generated folder.
    pub(crate) manifest: &'static str,
    pub(crate) script: &'static str,
}

impl Generator {
    /// What `reuse` finds in `dir`, or else what `write` puts into an empty folder that then becomes `dir`, with the
    /// result as its manifest. The folder appears complete or not at all.
    ///
    /// # Errors
    /// When `write` fails, or `dir` holds files that were not generated.
    pub(crate) fn once<T: Serialize>(
        &self,
        dir: &Path,
        reuse: impl FnOnce() -> Option<T>,
        write: impl FnOnce(&Path) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let _lock = lock_beside(dir)?;
        if let Some(data) = reuse() {
            return Ok(data);
        }
        if dir.join(self.manifest).is_file() {
            remove(dir)?;
        }
        ensure!(
            !fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some()),
            "{} is not empty and holds no generated {} data: remove it or choose another directory",
            dir.display(),
            self.title
        );
        let staged = dir.with_added_extension("partial");
        if staged.exists() {
            remove(&staged)?;
        }
        fs::create_dir(&staged).with_context(|| format!("create {}", staged.display()))?;
        let data = write(&staged)?;
        fs::write(staged.join(self.manifest), serde_json::to_vec_pretty(&data)?)
            .and_then(|()| fs::rename(&staged, dir))
            .with_context(|| format!("write {}", dir.display()))?;
        Ok(data)
    }

    /// Runs the script, with `more` arguments after its two, and reads what it prints.
    pub(crate) fn run<T: DeserializeOwned>(
        &self,
        python: &PythonEnv,
        dir: &Path,
        scale: f64,
        more: &[&str],
    ) -> anyhow::Result<T> {
        let title = self.title;
        let output = Command::new(&python.python)
            .args(["-c", self.script])
            .arg(scale.to_string())
            .arg(dir)
            .args(more)
            .output()
            .with_context(|| format!("start {} for the {title} generator", python.python.display()))?;
        ensure!(
            output.status.success(),
            "the {title} generator failed ({}): {}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        );
        serde_json::from_slice(&output.stdout).with_context(|| format!("read the {title} generator's output"))
    }
}

fn remove(dir: &Path) -> anyhow::Result<()> {
    fs::remove_dir_all(dir).with_context(|| format!("remove {}", dir.display()))
}

/// Locks `<dir>.lock` until the file is dropped: of two processes that want to fill `dir`, the second waits.
pub(crate) fn lock_beside(dir: &Path) -> anyhow::Result<fs::File> {
    let parent = dir.parent().with_context(|| format!("{} needs a folder above it", dir.display()))?;
    fs::create_dir_all(parent).with_context(|| format!("create {}", parent.display()))?;
    let path = dir.with_added_extension("lock");
    let lock = fs::File::create(&path).with_context(|| format!("create {}", path.display()))?;
    lock.lock().with_context(|| format!("lock {}", path.display()))?;
    Ok(lock)
}
