//! The stored rows are the oracle's, and the tool that writes them works (`python/oracle`).
use std::{path::Path, process::Command};

use ancho_benchmarks::python::PythonEnv;

fn python(arguments: &[&str]) {
    let output = Command::new(PythonEnv::ensure(None).unwrap().python)
        .arg("-B")
        .args(arguments)
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("python"))
        .output()
        .unwrap();
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{stdout}{stderr}");
}

/// The few cases that PostgreSQL decides need a server; `make corpus` recomputes those too.
#[test]
fn the_stored_rows_are_those_of_duckdb() {
    python(&["-m", "oracle", "check", "--no-postgres"]);
}

#[test]
fn the_tool_passes_its_tests() {
    python(&["-m", "unittest", "oracle.test_oracle"]);
}
