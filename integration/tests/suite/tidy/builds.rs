//! A filtered test run builds only what it runs, from the dependencies that a run of all tests builds.
use std::{env, process::Command};

use super::root;
use crate::python::interpreter;

#[test]
fn a_filter_selects_the_targets_of_its_tests() {
    let status = Command::new(interpreter())
        .args(["-B", "-m", "unittest", "discover", "--start-directory", ".ci/runner"])
        .env("ANCHO_SUITE", env::current_exe().unwrap())
        .current_dir(root())
        .status()
        .unwrap();
    assert!(status.success(), "the tests of .ci/runner: {status}");
}

mod full {
    use std::collections::BTreeSet;

    use super::{super::members, Command, root};

    /// Each package that the tests of the selection compile, with its features.
    fn packages(selection: &[&str]) -> BTreeSet<String> {
        let output = Command::new("cargo")
            .args(["tree", "--locked", "--prefix=none", "--format={p} [{f}]"])
            .args(selection)
            .current_dir(root())
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().lines().map(|line| line.replace(" (*)", "")).collect()
    }

    #[test]
    fn the_unit_tests_of_one_crate_compile_no_dependency_again() {
        let all = packages(&["--workspace"]);
        // Without unit tests, or, as the kernels, with one small dependency.
        let exempt = ["proto", "common/features", "common/macros", "common/kernels", "integration"];
        for member in members().into_iter().filter(|member| !exempt.contains(&member.as_str())) {
            let manifest = format!("--manifest-path={member}/Cargo.toml");
            let mut selection = vec![manifest.as_str()];
            if member == "common/sources" {
                selection.push("--features=all");
            }
            let own = packages(&selection);
            let again: Vec<_> = own.difference(&all).collect();
            assert!(again.is_empty(), "{member} needs other features than common/features turns on: {again:#?}");
        }
    }
}
