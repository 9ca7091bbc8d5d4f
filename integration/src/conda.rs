//! Programs from conda-forge, installed once by micromamba.
use std::path::PathBuf;

use crate::turns::scratch_dir;

/// The directory of a package such as `postgresql=18.6`, installed if it is not there yet. Blocks.
///
/// # Errors
/// micromamba is missing, or fails.
pub fn install(package: &str) -> anyhow::Result<PathBuf> {
    ancho_benchmarks::conda::install(&scratch_dir()?, package)
}
