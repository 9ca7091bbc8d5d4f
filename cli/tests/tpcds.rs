//! `ancho bench tpcds` from the outside: generated data, a cluster of processes, and DuckDB as the judge.
use std::{
    env, fs,
    path::Path,
    process::{Command, Output},
};

fn bench(dir: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ancho"));
    command.args(["bench", "tpcds", "--scale", "0.01", "--warmup", "0", "--repeat", "1", "--data-dir"]).arg(dir);
    command.args(arguments).env_remove("RUST_LOG").output().expect("the binary starts")
}

#[test]
fn tpcds_answers_are_those_of_duckdb() {
    let dir = tempfile::tempdir().expect("a folder");
    let json = dir.path().join("report.json");
    let mut arguments = vec!["--verify", "--peers", "duckdb", "--json", json.to_str().expect("a UTF-8 path")];
    let full = env::var("ANCHO_GATE").is_ok_and(|gate| gate == "full");
    if !full {
        // Q36 sorts by a key that it does not return; Q59 has decimal quotients and a tie at its LIMIT.
        arguments.extend(["--queries", "36,59"]);
    }
    // The generated files and DuckDB's database are kept from run to run.
    let output = bench(&Path::new(env!("CARGO_TARGET_TMPDIR")).join("tpcds"), &arguments);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}\n{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.ends_with(&format!("tpcds: {} passed, 0 failed\n", if full { 99 } else { 2 })), "{text}");

    let report: serde_json::Value = serde_json::from_slice(&fs::read(json).expect("a report")).expect("JSON");
    assert_eq!(report["verified_against"], "answers of duckdb");
    let queries = report["queries"].as_array().expect("queries");
    assert!(queries.iter().any(|query| query["number"] == 59 && query["results"][0]["rows"] == 100), "{text}");
    assert!(queries.iter().all(|query| query["results"][1]["error"].is_null()), "a reference is wrong: {text}");
}

#[test]
fn an_unknown_tpcds_query_is_refused_before_anything_is_generated() {
    let dir = tempfile::tempdir().expect("a folder");
    let output = bench(dir.path(), &["--queries", "1,100"]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("there is no TPC-DS query 100"), "{error}");
    assert_eq!(fs::read_dir(dir.path()).expect("listed").count(), 0);
}
