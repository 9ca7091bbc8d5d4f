//! Stands for the next release in upgrade tests: `ancho` with another plan key and newer cluster versions.
//!
//! It is an example so that `cargo install` and `make release` leave it out.
use std::process::ExitCode;

use ancho_core::release::{ClusterVersion, Release, VersionRange};

#[global_allocator]
static ALLOCATOR: ancho_cli::Allocator = ancho_cli::Allocator;

fn main() -> ExitCode {
    let Release { cluster_versions: VersionRange { max, .. }, plan_version } = Release::BUILT;
    let cluster_versions = VersionRange { min: max, max: ClusterVersion(max.0 + 1) };
    match (Release { cluster_versions, plan_version: plan_version + 1 }).install() {
        Ok(()) => ancho_cli::main(),
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
