//! The dependency rules of `ARCHITECTURE.md` and `docs/architecture/invariants.md`.
use std::fs;

use super::{imports::graph, members, product_sources, root};

/// The workspace crates that each of these may depend on, tests included.
const CRATES: &[(&str, &[&str])] = &[
    ("common/kernels", &[]),
    ("common/types", &["ancho-kernels"]),
    ("cayenne", &["ancho-types", "ancho-kernels"]),
    ("common/core", &["ancho-types", "ancho-proto", "ancho-kernels"]),
    ("common/semantics", &["ancho-core", "ancho-types", "ancho-kernels"]),
    ("common/files", &["ancho-core", "ancho-kernels"]),
    ("common/exec", &["ancho-core", "ancho-types", "ancho-proto", "ancho-semantics", "ancho-files", "ancho-kernels"]),
    ("common/sources", &["ancho-core", "ancho-types", "ancho-files", "ancho-exec"]),
    ("scheduler/control", &["ancho-core", "ancho-proto"]),
    ("scheduler/frontend", &["ancho-core"]),
    ("scheduler/sql", &["ancho-core", "ancho-semantics"]),
    (
        "scheduler/connectors",
        &["ancho-core", "ancho-semantics", "ancho-files", "ancho-exec", "ancho-sources", "ancho-sql"],
    ),
    (
        "scheduler/planner",
        &["ancho-core", "ancho-types", "ancho-proto", "ancho-semantics", "ancho-exec", "ancho-control", "ancho-sql"],
    ),
    (
        "executor",
        &["ancho-core", "ancho-types", "ancho-proto", "ancho-semantics", "ancho-exec", "ancho-sources", "cayenne"],
    ),
    ("simulation", &["ancho-core", "ancho-proto", "ancho-control", "ancho-executor", "ancho-sources"]),
];

/// The folders of `ancho-core`. Each may import only those after it.
const CORE: &[&str] = &["spec", "store", "table", "values", "runtime"];

/// The scheduler's modules. Each may import only those after it.
const SCHEDULER: &[&str] = &[
    "node",
    "duties",
    "spreading",
    "service",
    "short",
    "admin",
    "authorization",
    "statements",
    "authentication",
    "relayout",
    "datasets",
    "context",
    "files",
    "snapshot",
    "write",
    "retry",
    "rerun",
    "results_cache",
    "plan_cache",
    "spool",
    "planning",
    "temporary",
    "queries",
    "admission",
    "locks",
    "cold_tier",
    "collector",
    "scrub",
    "filter_counts",
    "reorders",
    "disks",
    "usage",
    "store_only",
    "survey",
    "failover",
    "departures",
    "compute_groups",
    "former_owners",
    "version_pins",
    "working_columns",
    "health",
    "peers",
    "background",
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
fn the_modules_of_the_scheduler_and_of_core_are_layers() {
    for (member, layers, (from, to)) in
        [("scheduler", SCHEDULER, ("statements", "context")), ("common/core", CORE, ("spec", "table"))]
    {
        let graph = graph(member);
        assert!(graph[from].contains(to), "imports are found: {graph:?}");
        for (module, imports) in &graph {
            let at = layers.iter().position(|layer| layer == module);
            let at = at.unwrap_or_else(|| panic!("{member}: add {module} to the layers in {}", file!()));
            let back: Vec<_> = imports.iter().filter(|to| layers[..at].contains(&to.as_str())).collect();
            assert!(back.is_empty(), "{member}: {module} imports {back:?}, which are above it");
        }
    }
}

#[test]
fn crates_depend_only_on_the_layers_below() {
    for (member, allowed) in CRATES {
        let manifest = fs::read_to_string(root().join(member).join("Cargo.toml")).unwrap();
        let names = manifest.lines().filter_map(|line| Some(line.split_once(" = ")?.0));
        for name in names.filter(|name| name.starts_with("ancho-") || *name == "cayenne") {
            let is_for_all = matches!(name, "ancho-features" | "ancho-macros");
            assert!(is_for_all || allowed.contains(&name), "{member} must not depend on {name}");
        }
    }
}

/// Lines of product code, outside of `allowed`, that have one of the patterns.
fn lines_with(patterns: &[&str], allowed: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (path, product) in product_sources().iter().filter(|(path, _)| !path.starts_with(allowed)) {
        let lines = product.lines().filter(|line| patterns.iter().any(|pattern| line.contains(pattern)));
        found.extend(lines.map(|line| format!("{path}: {}", line.trim())));
    }
    found
}

#[test]
fn every_service_call_carries_the_context_of_its_request() {
    let source = fs::read_to_string(root().join("scheduler/frontend/src/service.rs")).unwrap();
    let (_, rest) = source.split_once("pub trait Service").expect("the trait");
    let methods = rest.split_once("\n}").unwrap().0.split("    fn ").skip(1);
    for (signature, _) in methods.map(|method| method.split_once(')').unwrap()) {
        // A `Request` and a `Caller` contain one.
        let has_context = ["RequestContext", "Request<", "Caller"].iter().any(|name| signature.contains(name));
        let is_probe = ["ready(", "node_ready("].iter().any(|name| signature.starts_with(name));
        assert!(has_context || is_probe, "Service::{signature}) takes no request context");
    }

    let mut found = lines_with(&["RequestContext::default()"], "scheduler/src/context.rs");
    found.retain(|line| !line.starts_with("scheduler/frontend/src/caller.rs"));
    assert!(found.is_empty(), "the default context is an admin's; pass that of the request: {found:#?}");
}

#[test]
fn only_the_supervisor_starts_duties() {
    // The control plane and the front ends also run without a scheduler.
    let lists =
        ["/duties.rs:", "control/src/raft/start.rs:", "control/src/sessions/mod.rs:", "frontend/src/server.rs:"];
    let mut found = lines_with(&[".always(", ".leading(", ".in_term("], "common/core/src/runtime/duty/");
    found.retain(|line| !lists.iter().any(|list| line.contains(list)));
    assert!(found.is_empty(), "register a duty in the crate's duties.rs: {found:#?}");

    // A node spawns only its server. An executor adds its heartbeat thread, and the task that watches both.
    for (path, expected) in [
        ("scheduler/src/node.rs", 1),
        ("scheduler/src/duties.rs", 0),
        ("executor/src/executor.rs", 3),
        ("executor/src/duties.rs", 0),
    ] {
        let spawned = fs::read_to_string(root().join(path)).unwrap().matches("spawn(").count();
        assert!(spawned <= expected, "{path} spawns a task that nothing restarts; register it as a duty");
    }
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
        "common/core/src/runtime/rpc.rs",
    );
    assert!(found.is_empty(), "use ancho_core::rpc: {found:#?}");
}

#[test]
fn no_connection_between_nodes_bypasses_tls() {
    let mut found = lines_with(&[".connect_lazy()", "endpoint.connect()"], "common/core/src/runtime/rpc.rs");
    found.extend(lines_with(&["TcpIncoming", "axum::serve("], "common/core/src/runtime/tls/"));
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
    let found = lines_with(&patterns, "common/core/src/values/walk.rs");
    assert!(found.is_empty(), "use ancho_core::walk, or the whole walk is compiled once more: {found:#?}");
}

#[test]
fn one_module_instantiates_the_walks_over_plans() {
    let patterns =
        ["TreeNode,", "TreeNode;", "TreeNode}", "_with_subqueries(", ".map_subqueries(", ".map_expressions("];
    let mut found = lines_with(&patterns, "common/core/src/runtime/tree.rs");
    found.retain(|line| !line.starts_with("cayenne/"));
    assert!(found.is_empty(), "use ancho_core::tree, or each call compiles the whole walk: {found:#?}");
}

#[test]
fn async_methods_of_traits_use_the_macro_that_compiles_sooner() {
    let found = lines_with(&["async_trait::async_trait", "tonic::async_trait"], "common/macros/");
    assert!(found.is_empty(), "use ancho_macros::async_trait: {found:#?}");
}

/// The lines that search or split the text of an error. A chain of calls counts as one line.
fn lines_that_read_messages(source: &str) -> Vec<String> {
    let methods = [
        "contains(",
        "starts_with(",
        "ends_with(",
        "split",
        "rsplit",
        "strip_",
        "find(",
        "rfind(",
        "matches(",
        "match_indices(",
        "trim_start_matches(",
        "trim_end_matches(",
    ];
    let is_searched = |rest: &str| {
        let rest = [".as_str()", ".to_lowercase()"].iter().find_map(|view| rest.strip_prefix(view)).unwrap_or(rest);
        rest.strip_prefix('.').is_some_and(|call| methods.iter().any(|method| call.starts_with(method)))
    };
    let names = ["message", "message()", "reason", "problem", "error.to_string()"];
    let reads = |line: &&str| {
        line.contains("to_string().contains(")
            || line.contains("= status.message()")
            || names.iter().any(|name| line.contains(name) && line.split(name).skip(1).any(is_searched))
    };
    let joined = source.lines().map(str::trim).collect::<Vec<_>>().join("\n").replace("\n.", ".");
    joined.lines().filter(reads).map(str::to_owned).collect()
}

#[test]
fn one_module_matches_the_text_of_errors() {
    for line in [
        "error.message.split(';').next()",
        "error\n    .message\n    .rsplit_once(':')",
        "WORDS.iter().any(|word| status.message().contains(word))",
        "let words: Vec<_> = message.split_whitespace().collect();",
        "reasons.retain(|reason| !reason.starts_with(PREFIX));",
    ] {
        assert_eq!(lines_that_read_messages(line).len(), 1, "{line}");
    }

    // It has one such line: a message of `COPY` is no error.
    let exceptions = ["common/sources/src/postgres/copy.rs"];
    for (path, source) in product_sources() {
        if !path.starts_with("common/core/src/runtime/error/") {
            let (found, allowed) = (lines_that_read_messages(&source), exceptions.contains(&path.as_str()));
            assert_eq!(found.len(), usize::from(allowed), "{path}: branch on the error's type: {found:#?}");
        }
    }
}
