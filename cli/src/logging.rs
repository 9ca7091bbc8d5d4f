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

/// The other crates that a filter on `ancho_scheduler` selects.
const SCHEDULER_CRATES: [&str; 5] =
    ["ancho_control", "ancho_frontend", "ancho_sql", "ancho_planner", "ancho_connectors"];

/// The filter, with the level of `ancho_scheduler` for all crates of the scheduler.
fn with_aliases(filter: &str) -> String {
    let levels = filter.split(',').filter_map(|directive| directive.strip_prefix("ancho_scheduler"));
    let levels = levels.filter(|level| !level.starts_with(':'));
    let added = levels.flat_map(|level| SCHEDULER_CRATES.map(|name| format!("{name}{level},")));
    // Of two directives for one target the later wins, so the user's own come last.
    added.collect::<String>() + filter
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
    fn a_filter_on_the_scheduler_selects_all_its_crates() {
        for (filter, target, selected) in [
            ("ancho_scheduler=debug,warn", "ancho_scheduler::node", true),
            ("ancho_scheduler=debug,warn", "ancho_control::raft::node", true),
            ("ancho_scheduler=debug,warn", "ancho_core::spec", false),
            ("ancho_scheduler", "ancho_frontend::server", true),
            ("ancho_scheduler::queries=debug", "ancho_control::sessions", false),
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
