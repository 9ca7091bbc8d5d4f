//! The dependency rules of `ARCHITECTURE.md`.
use std::fs;

use super::{all_files, imports::graph, members, root};

/// The workspace crates that each of these may depend on, tests included.
const CRATES: &[(&str, &[&str])] = &[
    ("common/types", &[]),
    ("cayenne", &["ancho-types"]),
    ("common/core", &["ancho-types", "ancho-proto"]),
    ("common/exec", &["ancho-core", "ancho-proto"]),
    ("common/sources", &["ancho-common"]),
    ("scheduler/control", &["ancho-core", "ancho-proto"]),
    ("scheduler/frontend", &["ancho-core"]),
    ("scheduler/sql", &["ancho-common"]),
    ("scheduler/connectors", &["ancho-common", "ancho-sources", "ancho-sql"]),
    ("scheduler/planner", &["ancho-common", "ancho-proto", "ancho-control", "ancho-sql"]),
    ("executor", &["ancho-common", "ancho-proto", "ancho-sources", "cayenne"]),
    ("simulation", &["ancho-common", "ancho-proto", "ancho-control", "ancho-executor"]),
];

/// The scheduler's modules. Each may import only those after it.
const SCHEDULER: &[&str] = &[
    "compat",
    "node",
    "service",
    "short",
    "admin",
    "authorization",
    "statements",
    "authentication",
    "datasets",
    "context",
    "files",
    "snapshot",
    "write",
    "retry",
    "plan_cache",
    "planning",
    "temporary",
    "queries",
    "admission",
    "cold_tier",
    "scrub",
    "filter_counts",
    "disks",
    "version_pins",
    "working_columns",
    "health",
    "peers",
    "permit",
    "audit",
];

#[test]
fn top_level_modules_import_each_other_in_no_cycle() {
    for member in members() {
        // What remains once modules without remaining imports are taken away is on a cycle, or imports one.
        let mut left = graph(&member);
        while let Some(leaf) = left.keys().find(|module| left[*module].iter().all(|to| !left.contains_key(to))).cloned()
        {
            left.remove(&leaf);
        }
        assert!(left.is_empty(), "{member} has a cycle among {left:#?}");
    }
}

#[test]
fn the_modules_of_the_scheduler_are_layers() {
    let graph = graph("scheduler");
    assert!(graph["statements"].contains("context"), "imports are found: {graph:?}");
    for (module, imports) in &graph {
        let at = SCHEDULER.iter().position(|layer| layer == module).unwrap_or_else(|| panic!("{module} has no layer"));
        let back: Vec<_> = imports.iter().filter(|to| SCHEDULER[..at].contains(&to.as_str())).collect();
        assert!(back.is_empty(), "{module} imports {back:?}, which are above it");
    }
}

#[test]
fn crates_depend_only_on_the_layers_below() {
    for (member, allowed) in CRATES {
        let manifest = fs::read_to_string(root().join(member).join("Cargo.toml")).unwrap();
        let names = manifest.lines().filter_map(|line| Some(line.split_once(" = ")?.0));
        for name in names.filter(|name| name.starts_with("ancho-") || *name == "cayenne") {
            assert!(name == "ancho-features" || allowed.contains(&name), "{member} must not depend on {name}");
        }
    }
}

/// Lines of product code, outside of `allowed`, that have one of the patterns.
fn lines_with(patterns: &[&str], allowed: &str) -> Vec<String> {
    let mut found = Vec::new();
    for path in all_files().iter().map(|path| path.to_string_lossy()) {
        let is_product =
            ["common/", "scheduler/", "executor/", "cli/src/", "cayenne/src/"].iter().any(|dir| path.starts_with(dir));
        let is_test = path.contains("/tests/") || path.ends_with("tests.rs");
        if !is_product || !path.ends_with(".rs") || is_test || path.starts_with(allowed) {
            continue;
        }
        let source = fs::read_to_string(root().join(&*path)).unwrap();
        let product = source.split("mod tests {").next().unwrap_or_default();
        let lines = product.lines().filter(|line| patterns.iter().any(|pattern| line.contains(pattern)));
        found.extend(lines.map(|line| format!("{path}: {}", line.trim())));
    }
    found
}

#[test]
fn one_module_builds_grpc_channels_and_servers() {
    let found = lines_with(
        &[
            "Server::builder(",
            "from_shared(",
            " Endpoint::new(",
            "Endpoint::try_from(",
            "Endpoint::from_static(",
            "Channel::from_static(",
        ],
        "common/core/src/rpc.rs",
    );
    assert!(found.is_empty(), "use ancho_core::rpc: {found:#?}");
}

#[test]
fn no_connection_between_nodes_bypasses_tls() {
    let mut found = lines_with(&[".connect_lazy()", "endpoint.connect()"], "common/core/src/rpc.rs");
    found.extend(lines_with(&["TcpIncoming", "axum::serve("], "common/core/src/tls/"));
    // The CLI is a client.
    found.retain(|line| !line.starts_with("cli/"));
    assert!(found.is_empty(), "use ancho_core::rpc::channel and ancho_core::tls::Listener: {found:#?}");
}

#[test]
fn one_module_instantiates_the_walk_over_syntax_trees() {
    let patterns = [
        ".visit(&mut ",
        ".visit(visitor",
        ".visit(self",
        "Visit::visit",
        "VisitMut::visit",
        "visit_expressions",
        "visit_relations",
        "visit_statements",
    ];
    let found = lines_with(&patterns, "common/core/src/walk.rs");
    assert!(found.is_empty(), "use ancho_core::walk, or the whole walk is compiled once more: {found:#?}");
}

#[test]
fn one_module_matches_the_text_of_errors() {
    let patterns = [
        "message.contains(",
        "message.starts_with(",
        "message.ends_with(",
        "to_string().contains(",
        "message().contains(",
        "message().starts_with(",
        "= status.message()",
    ];
    let found = lines_with(&patterns, "common/core/src/error/");
    assert!(found.is_empty(), "branch on the error's type: {found:#?}");
}
