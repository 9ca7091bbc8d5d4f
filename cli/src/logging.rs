//! Log lines on standard error.
use std::io::{self, IsTerminal};

use anyhow::Context;
use clap::ValueEnum;
use tracing_subscriber::EnvFilter;

/// How log lines look.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
}

/// Log targets are module paths. A filter on a path on the left also selects the code that lives at those on the right.
/// The longest matching path applies.
const ALIASES: &[(&str, &[&str])] = &[
    ("ancho_common", &["ancho_core", "ancho_exec"]),
    ("ancho_scheduler", &["ancho_control", "ancho_frontend", "ancho_sql", "ancho_planner", "ancho_connectors"]),
    ("ancho_scheduler::frontend", &["ancho_frontend"]),
    ("ancho_scheduler::planner", &["ancho_planner", "ancho_sql::decorrelate", "ancho_sql::logical"]),
    (
        "ancho_scheduler::query",
        &[
            "ancho_scheduler::admin",
            "ancho_scheduler::context",
            "ancho_scheduler::datasets",
            "ancho_scheduler::retry",
            "ancho_scheduler::service",
            "ancho_scheduler::statements",
            "ancho_scheduler::write",
            "ancho_planner::catalog::definition",
            "ancho_connectors",
            "ancho_sql",
        ],
    ),
    ("ancho_scheduler::query::appended", &["ancho_scheduler::datasets::append"]),
    ("ancho_scheduler::query::datasets", &["ancho_scheduler::datasets"]),
    ("ancho_scheduler::query::ddl", &["ancho_scheduler::statements::ddl", "ancho_planner::catalog::definition"]),
    ("ancho_scheduler::query::retry", &["ancho_scheduler::retry"]),
    ("ancho_scheduler::query::write", &["ancho_scheduler::write"]),
    (
        "ancho_scheduler::snapshots",
        &["ancho_scheduler::snapshot", "ancho_scheduler::datasets::mirroring", "ancho_scheduler::datasets::reloading"],
    ),
    ("ancho_scheduler::snapshots::mirroring", &["ancho_scheduler::datasets::mirroring"]),
    ("ancho_scheduler::snapshots::reloading", &["ancho_scheduler::datasets::reloading"]),
];

/// The filter, preceded by a copy of each directive for each alias of its target.
fn with_aliases(filter: &str) -> String {
    let mut added: Vec<(usize, String)> = Vec::new();
    for directive in filter.split(',') {
        let matches = ALIASES.iter().filter_map(|(path, aliases)| {
            let rest = directive.strip_prefix(*path)?;
            (rest.is_empty() || rest.starts_with([':', '[', '='])).then_some((path.len(), *aliases, rest))
        });
        if let Some((length, aliases, rest)) = matches.max_by_key(|(length, ..)| *length) {
            added.extend(aliases.iter().map(|alias| (length, format!("{alias}{rest}"))));
        }
    }
    // Of two directives for one target the later wins: that of the more specific path, or the user's own.
    added.sort_by_key(|(length, _)| *length);
    let mut all = Vec::new();
    for directive in added.iter().map(|(_, directive)| directive.as_str()).chain(filter.split(',')) {
        // The public paths of `ancho-core` leave out the layer.
        if let Some(rest) = directive.strip_prefix("ancho_core::") {
            all.extend(["runtime", "store", "table", "values"].map(|layer| format!("ancho_core::{layer}::{rest}")));
        }
        all.push(directive.to_owned());
    }
    all.join(",")
}

/// Installs the subscriber of this process.
pub(crate) fn start(format: LogFormat, filter: Option<&str>, default: &str) -> anyhow::Result<()> {
    let filter = filter.filter(|text| !text.trim().is_empty()).unwrap_or(default);
    let filter = EnvFilter::try_new(with_aliases(filter)).with_context(|| format!("`{filter}` is not a log filter"))?;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr);
    let installed = match format {
        LogFormat::Text => builder.with_ansi(io::stderr().is_terminal()).try_init(),
        LogFormat::Json => builder.json().flatten_event(true).try_init(),
    };
    installed.map_err(|error| anyhow::anyhow!("start logging: {error}"))
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    #[test]
    fn a_filter_selects_the_code_that_moved_from_its_path() {
        for (filter, target, selected) in [
            ("ancho_scheduler=debug,warn", "ancho_scheduler::node", true),
            ("ancho_scheduler=debug,warn", "ancho_control::raft::node", true),
            ("ancho_scheduler=debug,warn", "ancho_core::spec", false),
            ("ancho_scheduler", "ancho_frontend::server", true),
            ("ancho_scheduler::raft=debug", "ancho_control::raft::node", true),
            ("ancho_scheduler::raft=debug", "ancho_control::sessions", false),
            ("ancho_scheduler::query=debug", "ancho_scheduler::write::load", true),
            ("ancho_scheduler::query::apply=debug", "ancho_scheduler::datasets::apply", true),
            ("ancho_scheduler::snapshots=debug", "ancho_scheduler::snapshot::publisher", true),
            ("ancho_scheduler::planner=debug", "ancho_planner::session", true),
            ("ancho_core::tls=debug", "ancho_core::runtime::tls::listener", true),
            ("ancho_core::tls=debug", "ancho_core::runtime::compute", false),
            ("ancho_common::object_stores=debug", "ancho_core::store::object_stores::new_file", true),
            ("ancho_core::tls=warn,ancho_common::tls=debug", "ancho_core::runtime::tls", false),
            ("ancho_common::plan=debug", "ancho_exec::plan::reports", true),
            ("ancho_scheduler::frontend=warn,ancho_scheduler=debug", "ancho_frontend::server", false),
            ("ancho_control=warn,ancho_scheduler=debug", "ancho_control::raft", false),
        ] {
            let expanded = with_aliases(filter);
            assert!(EnvFilter::try_new(&expanded).is_ok(), "{expanded}");
            let targets: Targets = expanded.parse().expect("a filter");
            assert_eq!(targets.would_enable(target, &Level::DEBUG), selected, "{filter}: {target}");
        }
        assert_eq!(with_aliases("info,ancho_executor=debug"), "info,ancho_executor=debug");
    }
}
