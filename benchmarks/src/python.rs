//! The virtual environment with the pinned Python packages: DuckDB as a peer, and the ADBC Flight
//! SQL driver for tests with a real client.

use anyhow::{Context, ensure};
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The packages, with exact versions.
pub(crate) const REQUIREMENTS: &str = include_str!("../python/requirements.txt");

/// The project's Python, as `major.minor`.
const VERSION: &str = include_str!("../../.python-version").trim_ascii();

/// Makes the environments, also for `make`.
const SCRIPT: &str = include_str!("../python/venv.sh");

/// A Python interpreter that can import the pinned packages.
#[derive(Debug, Clone)]
pub struct PythonEnv {
    /// The interpreter to run.
    pub python: PathBuf,
}

impl PythonEnv {
    /// Finds the virtual environment in `dir`, or makes it there and installs the packages from PyPI
    /// (once; some 100 MB). Without a `dir` it lies in the user's cache folder.
    ///
    /// # Errors
    /// When the project's Python or its `venv` module is missing (the message names the version), or pip
    /// cannot install the packages.
    pub fn ensure(dir: Option<&Path>) -> anyhow::Result<Self> {
        match dir {
            Some(dir) => Self::ensure_in(dir, REQUIREMENTS),
            None => Self::ensure_cached("python", REQUIREMENTS),
        }
    }

    /// As [`PythonEnv::ensure`] for other packages, in the folder `name` of the user's cache.
    /// Packages that need another Python name it in a line such as `# python: 3.12`.
    ///
    /// # Errors
    /// As [`PythonEnv::ensure`].
    pub fn ensure_cached(name: &str, requirements: &str) -> anyhow::Result<Self> {
        Self::ensure_in(&cache_dir()?.join(name), requirements)
    }

    fn ensure_in(dir: &Path, requirements: &str) -> anyhow::Result<Self> {
        let mut script = Command::new("sh");
        script.args(["-c", SCRIPT, "venv.sh", version_for(requirements)]).arg(dir).arg(requirements);
        let output = script.output().context("run sh to make a Python environment")?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(Self { python: dir.join("bin/python") })
    }

    /// Uses an interpreter that has the packages already.
    pub fn existing(python: &Path) -> Self {
        Self { python: python.to_owned() }
    }
}

/// The lines of a requirements file that name packages.
pub(crate) fn pins(requirements: &str) -> impl Iterator<Item = &str> {
    requirements.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// `$XDG_CACHE_HOME/ancho`, or the same under `~/.cache`.
fn cache_dir() -> anyhow::Result<PathBuf> {
    let set = |name: &str| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let cache = set("XDG_CACHE_HOME").or_else(|| set("HOME").map(|home| home.join(".cache")));
    let cache =
        cache.context("no cache folder for the Python environment: set XDG_CACHE_HOME or HOME, or name a folder")?;
    Ok(cache.join("ancho"))
}

fn version_for(requirements: &str) -> &str {
    requirements.lines().find_map(|line| line.strip_prefix("# python: ")).unwrap_or(VERSION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_interpreter_is_named_with_its_version() {
        let parent = tempfile::tempdir().expect("a directory");
        let error = PythonEnv::ensure_in(&parent.path().join("env"), "# python: 0.1\n").expect_err("not there");
        assert!(error.to_string().starts_with("install Python 0.1 with its venv module"), "{error}");
    }

    #[test]
    fn packages_may_name_another_python() {
        assert_eq!(version_for(REQUIREMENTS), VERSION);
        assert_eq!(version_for("# Old.\n# python: 3.12\nold==1\n"), "3.12");
    }

    #[test]
    fn every_package_has_an_exact_version() {
        let tpcds = include_str!("../python/tpcds-requirements.txt");
        let clickhouse = include_str!("../python/clickhouse-requirements.txt");
        let kafka = include_str!("../python/kafka-requirements.txt");
        for line in [REQUIREMENTS, tpcds, clickhouse, kafka].into_iter().flat_map(pins) {
            let (name, version) = line.split_once("==").expect("name==version");
            assert!(!name.is_empty() && version.starts_with(|c: char| c.is_ascii_digit()), "{line}");
        }
    }
}
