//! The commands of `ancho bench` from the outside, on clusters of processes.
use std::{fs, path::Path, process::Command};

use serde_json::Value;

/// Runs a benchmark at the smallest scale in `dir`, and gives what it printed and its JSON report.
fn bench(dir: &Path, arguments: &str) -> (String, Value) {
    bench_with(dir, &format!("{arguments} --scale 0.001 --buckets 2 --repeat 1 --data-dir data"))
}

/// The same with no further arguments than that for the report.
fn bench_with(dir: &Path, arguments: &str) -> (String, Value) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ancho"));
    command.arg("bench").args(arguments.split(' '));
    command.args(["--json", "report.json"]);
    let output = command.current_dir(dir).env_remove("RUST_LOG").output().expect("the binary starts");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}\n{}", String::from_utf8_lossy(&output.stderr));
    let report = fs::read(dir.join("report.json")).expect("a report");
    (text, serde_json::from_slice(&report).expect("JSON"))
}

/// The binary of the last release in a full run, or else this one.
fn baseline() -> String {
    std::env::var("ANCHO_RELEASED_BINARY").unwrap_or_else(|_| env!("CARGO_BIN_EXE_ancho").to_owned())
}

#[test]
fn events_are_verified_charted_and_run_by_concurrent_clients() {
    let dir = tempfile::tempdir().expect("a folder");
    let (text, report) =
        bench(dir.path(), "events --warmup 0 --queries 2,11,17 --verify --clients 2 --chart chart.svg");
    assert!(text.contains("events: 3 passed, 0 failed\n") && text.ends_with("clients: passed\n"), "{text}");
    assert_eq!(report["verified_against"], "answers of duckdb");
    assert_eq!(report["queries"][0]["results"][0]["rows"], 15);
    assert_eq!(report["summaries"][0]["queries"], 3);
    assert!(report["concurrent"]["results"][1]["queries_per_second"].is_number(), "{text}");
    let chart = fs::read_to_string(dir.path().join("chart.svg")).expect("a chart");
    assert!(chart.contains(">Q11 latest rows<"), "{chart}");
}

#[test]
fn all_events_queries_agree_on_ancho_duckdb_and_clickhouse() {
    let dir = tempfile::tempdir().expect("a folder");
    let (text, report) = bench(dir.path(), "events --warmup 0 --verify --peers duckdb,clickhouse --clients 2");
    assert!(text.contains("events: 20 passed, 0 failed\n"), "{text}");
    assert_eq!(report["summaries"][1]["peer"], "clickhouse", "{text}");
    assert_eq!(report["summaries"][1]["queries"], 20, "{text}");
    assert!(report["concurrent"]["results"][2]["queries_per_second"].is_number(), "{text}");
}

#[test]
fn dashboard_is_listed_with_the_other_benchmarks_and_reads_its_flags() {
    let dir = tempfile::tempdir().expect("a directory");
    let run = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ancho"));
        command.arg("bench").args(arguments).current_dir(dir.path()).output().expect("the binary starts")
    };
    let help = String::from_utf8_lossy(&run(&["--help"]).stdout).into_owned();
    assert!(
        help.starts_with("Measure a cluster") && help.contains("  tpch ") && help.contains("  dashboard "),
        "{help}"
    );
    let output = run(&["dashboard", "--binary", "missing", "--data-dir", "."]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("find missing"), "{error}");
}

#[test]
fn a_closed_pipe_is_no_failure() {
    let dir = tempfile::tempdir().expect("a directory");
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_ancho"));
    command.args("bench control --executors 10 --partitions 100 --json report.json".split(' '));
    let output = command.current_dir(dir.path()).stdout(writer).output().expect("the binary starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(dir.path().join("report.json").exists());
}

#[test]
fn a_condition_that_a_peer_would_not_share_is_refused() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ancho"));
    let output =
        command.args(["bench", "tpch", "--cold", "--peers", "datafusion"]).output().expect("the binary starts");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("--cold is not supported with other peers"), "{error}");
}

/// A test for each section, since they mostly wait. Only targets that are counts are asserted.
#[cfg(target_os = "linux")]
mod store {
    mod full {
        use crate::bench_with;

        /// Runs a section with its flags. Its measures must begin with `names`.
        /// Returns the ratio of each to what it is compared with.
        fn ratios<const N: usize>(section: &str, names: [&str; N]) -> ([f64; N], String) {
            let dir = tempfile::tempdir().expect("a directory");
            let flags = "--latency 1ms --data-dir data";
            let (text, report) = bench_with(dir.path(), &format!("store --only {section} {flags}"));
            assert!(text.ends_with("failures: 0\n"), "{text}");
            let measures = report["measures"].as_array().expect("measures");
            assert_eq!(measures.len(), N, "{text}");
            let ratios = std::array::from_fn(|at| {
                let measure = &measures[at];
                assert!(measure["name"].as_str().is_some_and(|name| name.trim().starts_with(names[at])), "{text}");
                let [ancho, peer] = ["ancho", "peer_figure"].map(|key| measure[key].as_f64().expect(&text));
                assert!(peer > 0.0, "{text}");
                ancho / peer
            });
            (ratios, text)
        }

        #[test]
        fn the_cleanup_is_measured() {
            ratios("cleanup --objects 2500", ["clean-up of 2500 objects"]);
        }

        /// At this scale no file is large enough to be read from the store, so owners send all.
        #[test]
        fn tpch_is_measured_with_a_lost_disk_and_a_join() {
            let names = [
                "imports",
                "TPC-H, first",
                "TPC-H",
                "a lost disk",
                "until all keys",
                "filling",
                "an executor joins",
                "p95",
            ];
            ratios("tpch --scale 0.001", names);
        }

        #[test]
        fn the_first_q6_reads_little_more_than_its_columns() {
            let ([read], text) = ratios("first-query --scale 0.05", ["the first Q6"]);
            assert!(read > 0.0 && read <= 1.3, "{text}");
        }

        /// In much smaller files, the segments with the hot rows are more than a quarter.
        #[test]
        fn hot_rows_need_no_request_also_after_a_full_scan() {
            let ([_, before, _, after], text) =
                ratios("cache --rows 6000000", ["the hot tenth", "requests", "after a full scan", "requests"]);
            assert_eq!([before, after], [0.0; 2], "{text}");
        }

        #[test]
        fn a_dashboard_is_measured_beside_a_compute_group() {
            ratios("groups", ["a dashboard beside a busy group", "with that load on the owners"]);
        }

        #[test]
        fn growth_is_measured() {
            ratios("growth --rows 4000000", ["two join two", "the slowest query"]);
        }

        #[test]
        fn no_query_fails_during_scale_in() {
            ratios("scale-in", ["drain", "SIGTERM"]);
        }

        #[test]
        fn a_small_commit_takes_at_most_four_puts() {
            let (ratios, text) =
                ratios("commits", ["a commit: bucket(1)", "a commit: bucket(16)", "a commit: bucket(16)"]);
            assert!(ratios.iter().all(|ratio| *ratio <= 1.0), "{text}");
        }

        #[test]
        fn a_mirror_reads_at_most_100_kb_for_a_new_row() {
            let ([read], text) = ratios("mirror --rows 1100000", ["a mirror after one new row"]);
            assert!(read <= 1.0, "{text}");
        }

        #[test]
        fn one_key_of_a_former_version_is_read_by_ranges() {
            let ([read, _], text) = ratios("undo --rows 1100000", ["one key AS OF", "UNDROP"]);
            assert!(read <= 0.05, "{text}");
        }
    }
}

mod schema {
    mod full {
        use super::super::{aims, bench_with};

        #[test]
        fn schema_measures_every_target_with_right_answers() {
            let dir = tempfile::tempdir().expect("a directory");
            let (text, report) = bench_with(dir.path(), "schema --rows 2000 --repeat 1 --data-dir data");
            assert!(text.ends_with("failures: 0\n"), "{text}");
            assert_eq!(aims(&report), [&[1.1; 2][..], &[1.0; 17], &[1.3]].concat(), "{text}");
        }
    }
}

#[cfg(all(target_os = "linux", feature = "kafka"))]
mod pipeline {
    mod full {
        use crate::{aims, baseline, bench_with};

        /// The aims of these sections at the smallest sizes, all of whose answers were right.
        fn aims_of(sections: &str, flags: &str) -> Vec<f64> {
            let dir = tempfile::tempdir().expect("a directory");
            let arguments = format!("pipeline --only {sections} {flags} --repeat 1 --data-dir data");
            let (text, report) = bench_with(dir.path(), &arguments);
            assert!(text.ends_with("failures: 0\n"), "{text}");
            assert_eq!(report["notes"], serde_json::json!([]), "{text}");
            let table = text.split_once("the figures that have an aim:\n").expect("a table").1;
            assert_eq!(table.lines().count(), aims(&report).len() + 1, "{text}");
            aims(&report)
        }

        #[test]
        fn paths_agree_with_plain_columns_and_clickhouse_and_load_beside_a_baseline() {
            let baseline = baseline();
            assert_eq!(
                aims_of("paths,load", &format!("--documents 20000 --baseline {baseline}")),
                [1.5, 1.0, 1.1, 1.6]
            );
        }

        #[test]
        fn each_message_of_a_backlog_and_of_a_stream_arrives_once() {
            assert_eq!(aims_of("backlog,lag", "--messages 5000 --rate 500 --duration 2s"), [0.3, 1.0]);
        }

        #[test]
        fn views_refresh_incrementally_and_agree_with_duckdb() {
            assert_eq!(aims_of("views", "--rows 20000"), [0.1, 0.1, 2.0, 2.0]);
        }
    }
}

#[cfg(target_os = "linux")]
mod conditions {
    mod full {
        use std::fs;

        use crate::{aims, bench, bench_with};

        #[test]
        fn web_and_log_queries_agree_with_duckdb() {
            let dir = tempfile::tempdir().expect("a directory");
            for (suite, count) in [("web", 30), ("log", 32)] {
                let (text, _) = bench(dir.path(), &format!("events --suite {suite} --warmup 0 --verify --new-texts"));
                assert!(text.ends_with(&format!("events: {count} passed, 0 failed\n")), "{text}");
            }
        }

        #[test]
        fn writes_leave_the_kept_data_unchanged_for_runs_under_other_conditions() {
            let dir = tempfile::tempdir().expect("a directory");
            let run = |flags: &str| bench(dir.path(), &format!("tpch --queries 1,6 --verify --peers duckdb {flags}"));
            run("--writes");
            let (text, report) = run("--reuse --growth --warmup 0");
            assert_eq!(report["scale"], 0.01);
            assert!(report["growth"]["queries"][1]["times"][0].is_number(), "{text}");

            let cluster = dir.path().join("data/tpch-0.001.cluster-2x2");
            let loaded = || fs::metadata(cluster.join("loaded")).and_then(|file| file.modified()).expect("a time");
            let before = loaded();
            let (text, report) =
                run("--reuse --restart pass --cold --memory 256MiB --segment-cache 8MiB --plans plans");
            assert_eq!(loaded(), before);
            let launch = fs::read_to_string(cluster.join("launch.json")).expect("the nodes' flags");
            assert!(launch.contains("\"268435456\"") && launch.contains("\"8388608\""), "{launch}");
            for (engine, process) in [("ancho", "executor-2"), ("duckdb", "duckdb")] {
                assert_eq!(report["processes"][engine][process]["pids"].as_array().map(Vec::len), Some(2), "{report}");
                assert!(text.contains(&format!("peak memory of {engine}: ")), "{text}");
            }
            assert!(fs::read_to_string(dir.path().join("plans/q6.txt")).expect("a plan").contains("planning="));
        }

        #[test]
        fn dashboard_measures_every_target_and_agrees_with_duckdb() {
            let dir = tempfile::tempdir().expect("a directory");
            let flags = "--scale 0.001 --duration 300ms --clients 1,3 --buckets 4 --data-dir data";
            let (text, report) = bench_with(dir.path(), &format!("dashboard {flags}"));
            assert!(text.ends_with("failures: 0\n"), "{text}");
            let measures = report["measures"].as_array().expect("measures");
            for (name, aim) in [
                ("dashboard, first runs", None),
                ("dashboard, 1 client", Some(1.0)),
                ("dashboard, prepared, 3 clients", Some(1.0)),
                ("two days, 1 client", Some(1.5)),
                ("joins on 4 executors, total", Some(1.15)),
                ("web analytics, medians", Some(0.8)),
                ("web analytics, first runs", Some(1.0)),
                ("short queries beside 4 long queries, p50", Some(1.5)),
                ("inserts beside an import, p50", Some(1.5)),
                ("short queries beside 8 large queries, p50", Some(1.5)),
                ("long join alone", None),
                ("prepared look-ups by key, 16 clients", Some(0.5)),
            ] {
                let measure = measures.iter().find(|measure| measure["name"] == name);
                let found = measure.map(|measure| (measure["ancho"].as_f64() > Some(0.0), measure["aim"].as_f64()));
                assert_eq!(found, Some((true, aim)), "{name} in {text}");
            }
            assert_eq!(text.matches("scheduler's CPU for each query").count(), 6, "{text}");
            assert!(text.contains("long queries beside short ones, by CPU time"), "{text}");
        }

        #[test]
        fn aged_measures_every_target_and_agrees_with_duckdb() {
            let dir = tempfile::tempdir().expect("a directory");
            let flags = "--rows 5000 --repeat 1 --commit-every 50ms --settle 1s --buckets 2 --data-dir data";
            let (text, report) = bench_with(dir.path(), &format!("aged {flags}"));
            assert!(text.ends_with("failures: 0\n"), "{text}");
            assert_eq!(
                aims(&report),
                [1.0, 0.95, 0.8, 2.0, 0.7, 3.0, 2.0, 2.0, 2.0, 4.0, 4.0, 4.0, 1.2, 1.2, 1.0, 1.0],
                "{text}"
            );
            let measures = report["measures"].as_array().expect("measures");
            for measure in measures {
                assert!(measure["ancho"].is_number() && measure["peer_figure"].as_f64() > Some(0.0), "{measure}");
            }
            let compaction = measures.iter().find(|measure| measure["name"] == "rows that compaction rewrote");
            assert_eq!(compaction.and_then(|measure| measure["peer_figure"].as_f64()), Some(1030.0), "{text}");
            for kind in ["current data files", "former data files", "metastores", "logs of metastores"] {
                let name = format!("disk in use, settled: {kind}");
                let found = measures.iter().find(|measure| measure["name"] == name.as_str());
                assert!(found.and_then(|measure| measure["ancho"].as_f64()).is_some(), "{name}: {text}");
            }
            assert_eq!(text.matches(", first run").count(), 12, "{text}");
            let runs = report["sections"]["queries"]["runs"].as_array().expect("runs");
            for engine in ["ancho", "duckdb"] {
                let spans = |labels: &[&str]| -> Vec<[f64; 2]> {
                    let is_meant = |label: &str| labels.iter().any(|start| label.starts_with(start));
                    let own = runs.iter().filter(|run| run["engine"] == engine);
                    let own = own.filter(|run| run["label"].as_str().is_some_and(is_meant));
                    own.map(|run| ["start", "end"].map(|key| run[key].as_f64().expect("a time"))).collect()
                };
                let (writes, all) =
                    (spans(&["during writes: upsert", "during writes: delete"]), spans(&["during writes: "]));
                assert_eq!(writes.len(), 20, "{engine}");
                let overlaps = |run: &&[f64; 2]| writes.iter().any(|write| run[0] < write[1] && write[0] < run[1]);
                assert!(all.iter().filter(overlaps).count() > writes.len(), "no query of {engine} ran beside a write");
            }
            assert_eq!(fs::read_dir(dir.path().join("data")).expect("the data directory").count(), 0);
        }

        #[test]
        fn parts_give_the_stored_answers_beside_a_recorded_duckdb() {
            let dir = tempfile::tempdir().expect("a directory");
            let flags = "--scale 0.01 --buckets 2 --repeat 1 --queries 1,9,13 --data-dir data";
            let (text, report) =
                bench_with(dir.path(), &format!("tpch --parts 3 --verify --peers duckdb --cold {flags}"));
            assert_eq!(report["verified_against"], "reference answers at scale 0.01");
            assert_eq!(report["summaries"][0]["queries"], 3, "{text}");
            assert!(report["stored_bytes"]["duckdb"].as_u64() > Some(0), "{report}");

            let (text, report) = bench(dir.path(), "tpch --parts 2 --queries 1,6 --verify --clients 4");
            assert_eq!(report["verified_against"], "answers of duckdb");
            assert!(report["concurrent"]["results"][1]["queries_per_second"].is_number(), "{text}");
            assert_eq!(text.matches("); ÷ duckdb: ").count(), 2, "{text}");
            assert_eq!(fs::read_dir(dir.path().join("data")).expect("the data directory").count(), 0);
        }

        #[test]
        fn imports_and_copies_have_times_and_sizes() {
            let dir = tempfile::tempdir().expect("a directory");
            let (text, report) = bench_with(dir.path(), "load --import --scale 0.001 --repeat 1 --data-dir data");
            let measures = report["measures"].as_array().expect("measures");
            assert_eq!(measures.iter().filter(|measure| measure["ancho"].as_f64() > Some(0.0)).count(), 4, "{text}");
        }
    }
}

#[cfg(target_os = "linux")]
#[test]
fn scale_out_reads_the_cpu_time_of_every_node() {
    let dir = tempfile::tempdir().expect("a folder");
    let (text, report) = bench(dir.path(), "scale-out --warmup 0 --executors 1,2 --queries 1,3,9");
    assert!(text.contains("scale-out: CPU time on 1 ÷ on 2 executors: "), "{text}");
    for (cluster, nodes) in [(0, 2), (1, 3)] {
        let seconds = report["clusters"][cluster]["queries"][2]["node_seconds"].as_array();
        assert_eq!(seconds.map(Vec::len), Some(nodes), "{report}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn scale_out_measures_every_section_and_draws_the_curves() {
    let dir = tempfile::tempdir().expect("a directory");
    let (text, report) = bench_with(
        dir.path(),
        "scale-out --measure bucketed,keyed,weak,load,share,import,exchange,repartition --executors 1,2 --queries 3 \
         --scale 0.01 --buckets 2 --repeat 1 --reuse --chart chart.svg --data-dir data",
    );
    let measures = report["measures"].as_array().expect("measures");
    let sections: Vec<_> = measures.iter().filter_map(|measure| measure["name"].as_str()?.split(':').next()).collect();
    assert_eq!(sections.join(" "), "bucketed keyed weak load share share import exchange repartition", "{text}");
    let chart = fs::read_to_string(dir.path().join("chart.svg")).expect("a chart");
    assert_eq!((chart.matches("<polyline").count(), chart.matches("<circle").count()), (3, 6), "{chart}");
}

#[test]
fn scale_out_refuses_what_it_cannot_measure() {
    let dir = tempfile::tempdir().expect("a directory");
    for (arguments, expected) in [
        ("--quota 0", "is not a quota"),
        ("--cgroup .", "the CPU controller is not enabled"),
        ("--measure keyed --scale 0.001", "`keyed` needs --scale 0.01"),
        ("--measure weak --scale 0.001", "`weak` on the first cluster"),
        ("--measure load --bandwidth 100", "--bandwidth is not supported with `load`"),
        ("--measure share --chart chart.svg", "--chart needs"),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ancho"));
        command.args(["bench", "scale-out", "--data-dir", "."]).args(arguments.split(' '));
        let output = command.current_dir(dir.path()).output().expect("the binary starts");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(expected), "{arguments}: {error}");
    }
    assert_eq!(fs::read_dir(dir.path()).expect("listed").count(), 0);
}

#[cfg(all(target_os = "linux", feature = "postgres"))]
#[test]
fn refresh_measures_copies_lag_and_idle_appends() {
    let dir = tempfile::tempdir().expect("a folder");
    let (text, report) = bench(dir.path(), "refresh --rate 1000 --duration 2s --tables 3");
    assert!(text.ends_with("refresh: all row counts and checksums are equal\n"), "{text}");
    assert_eq!(report["copy"]["rows"], 3000);
    for side in ["psql_seconds", "full_seconds", "changes_seconds"] {
        assert_eq!(report["copy"][side].as_array().map(Vec::len), Some(1), "{report}");
    }
    let stream = &report["stream"];
    assert_eq!(stream["changed_rows"], 2000);
    assert_eq!(stream["markers"], 100);
    assert!(stream["lag_p99_ms"].is_number(), "{report}");
    assert_eq!(stream["memory"][2]["name"], "scheduler-1");
    assert_eq!(report["appends_without_reads"], serde_json::json!(["parquet", "csv"]));
    assert_eq!(report["database"]["stream"]["markers"], 100);
    assert_eq!(report["database"]["transactions"][1]["rows"], 5000);
    assert_eq!(aims(&report), [0.8, 0.8, 0.95, 1.0, 1.1, 0.95, 1.0, 1.1, 1.5]);
    assert_eq!(fs::read_dir(dir.path().join("data")).expect("the data directory").count(), 0);
}

/// The aims of a report's figures, in their order.
fn aims(report: &Value) -> Vec<f64> {
    report["measures"].as_array().expect("measures").iter().filter_map(|measure| measure["aim"].as_f64()).collect()
}

#[test]
fn short_measures_each_target_and_its_peers() {
    let dir = tempfile::tempdir().expect("a folder");
    let (text, report) = bench_with(dir.path(), "short --rows 1000 --duration 300ms --scale 0.001 --data-dir data");
    assert!(text.ends_with("failures: 0\n"), "{text}");
    assert_eq!(aims(&report), [3.0, 8.0, 8.0, 1.5, 2.0, 2.0, 0.5, 0.4, 1.0, 1.0, 1.0, 1.0, 1.0, 1.0, 10.0], "{text}");
    assert_eq!(text.matches("postgres, pgbench").count(), 4, "{text}");
    assert_eq!(text.matches("short_paths off").count(), 4, "{text}");
}

#[test]
fn storage_measures_every_section() {
    let dir = tempfile::tempdir().expect("a folder");
    let flags = "--scale 0.001 --buckets 2 --insert-seconds 1 --duration 300ms --data-dir data";
    let (text, report) = bench_with(dir.path(), &format!("storage {flags} --baseline {}", baseline()));
    assert!(text.contains("a load with a primary key  "), "{text}");
    assert!(text.starts_with("lineitem at scale 0.001, ") && text.ends_with("failures: 0\n"), "{text}");
    assert_eq!(report["scale"], 0.001);
    assert_eq!(report["executors"], 2);
    assert_eq!(report["measures"][0]["name"], "bulk load");
    assert_eq!(aims(&report)[..3], [0.7, 1.1, 0.7], "{text}");
    let left: Vec<_> = fs::read_dir(dir.path().join("data")).expect("the data directory").collect();
    assert_eq!(left.len(), 1, "only the generated files are kept: {left:?}");
}

#[cfg(target_os = "linux")]
#[test]
fn partitions_measures_small_statements_and_each_operation() {
    let dir = tempfile::tempdir().expect("a folder");
    let (text, report) = bench_with(dir.path(), "partitions --partitions 40 --duration 300ms --data-dir data");
    assert!(text.ends_with("failures: 0\n"), "{text}");
    assert_eq!(aims(&report), [1.3; 4], "{text}");
    for line in ["\nload ", "\nsnapshot ", "\nrestart ", "\nmove ", "most open files, executor-2"] {
        assert!(text.contains(line), "no {line:?} in {text}");
    }
}

#[test]
fn control_reports_a_small_cluster_and_the_chosen_one() {
    let dir = tempfile::tempdir().expect("a folder");
    let (text, report) = bench_with(dir.path(), "control --executors 6 --partitions 300 --partitions-per-table 100");
    assert_eq!(report[1]["size"]["executors"], 6, "{text}");
    assert_eq!(report[1]["size"]["partitions"], 300, "{text}");
}
