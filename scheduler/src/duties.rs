//! The list of a scheduler's background duties.
use std::sync::{Arc, atomic::AtomicBool};

use ancho_control::{
    raft::RaftNode,
    sessions::{SessionManager, absence::Absence},
};
use ancho_core::{compute::Compute, duty::Supervisor};
use ancho_exec::plan::channels::Channels;
use tokio::time::Instant;

use crate::{
    admin::names,
    cold_tier,
    context::{Engine, StatementContext},
    datasets::{catalogs, mirroring, refresher, reloading, retention, streams, topics},
    departures, disks, failover, former_owners, health, locks, relayout, reorders,
    snapshot::{self, automatic, backups, history, journals},
    spreading, temporary,
    write::abandoned,
};

/// What the duties work on.
#[derive(Clone)]
pub(crate) struct Parts {
    pub(crate) node: RaftNode,
    pub(crate) sessions: SessionManager,
    pub(crate) channels: Channels,
    pub(crate) engine: Arc<Engine>,
    /// Runs statements as the cluster itself.
    pub(crate) cluster: Arc<StatementContext>,
    pub(crate) compute: Compute,
    pub(crate) absence: Absence,
    pub(crate) refresh_concurrency: usize,
    pub(crate) started: Instant,
    /// What the probe on the metrics port answers, if there is one.
    pub(crate) has_quorum: Option<Arc<AtomicBool>>,
}

pub(crate) fn start(duties: &Supervisor, parts: &Parts) {
    let Parts { node, engine, cluster, .. } = parts;
    parts.sessions.start(duties);

    duties.always("executor_probes", engine, Engine::probe_executors);
    duties.always("suspicions", parts, |p| {
        failover::report(p.node, p.channels, p.sessions, p.engine.suspects().suspicions())
    });
    duties.leading("leader_announcement", parts, |p| failover::announce(p.node, p.channels));
    duties.always("version_pins", parts, |p| Arc::clone(&p.engine.version_pins).run(p.node, p.channels));
    duties.leading("former_owners", parts, |p| {
        former_owners::release(p.node, p.engine.peers(), Arc::clone(&p.engine.version_pins))
    });
    duties.leading("departures", parts, |p| departures::run(p.node, p.absence));
    duties.always("temporary_schemas", parts, |p| temporary::renew(p.node, Arc::clone(&p.engine.temporary)));
    duties.leading("abandoned_schemas", node, temporary::expire);
    duties.always("locks", parts, |p| locks::renew(Arc::clone(&p.engine.locks)));
    duties.leading("abandoned_locks", node, locks::expire);
    duties.leading("abandoned_writes", engine.writer(), abandoned::run);
    duties.leading("abandoned_columns", cluster, StatementContext::sweep_working_columns);
    duties.leading(relayout::DUTY, parts, |p| relayout::run(p.cluster, p.compute));
    duties.leading("former_layouts", node, relayout::release_former);
    duties.leading(spreading::DUTY, parts, |p| spreading::run(p.cluster, p.compute));
    duties.always("scan_counts", parts, |p| reorders::report_scans(p.node, p.channels, p.engine.filter_counts.local()));
    duties.leading("executor_names", parts, |p| names::record(p.node, p.channels));
    duties.leading("disk_space", parts, |p| disks::record(p.node, p.channels));

    duties.leading(automatic::DUTY, parts, |p| automatic::run(p.node, p.engine.publisher().clone()));
    duties.leading(backups::DUTY, parts, |p| backups::follow(p.node, p.channels));
    duties.leading(snapshot::checkpoints::DUTY, parts, |p| snapshot::checkpoints::run(p.node, p.channels));
    duties.leading("missing_journals", parts, |p| backups::complete_journals(p.node, p.channels));
    duties.leading("journal_history", node, history::run);
    duties.leading("emptied_partitions", parts, |p| history::emptied::run(p.node, p.engine.writer().clone()));
    duties.always("journal_cleanup", parts, |p| journals::clean_hourly(p.node, p.channels));
    duties.leading(cold_tier::DUTY, parts, |p| cold_tier::run(p.node, p.channels));

    duties.always("startup_refresh", parts, |p| refresher::announce(p.node, p.started));
    duties.leading(refresher::DUTY, parts, |p| refresher::run(p.cluster, p.compute, p.refresh_concurrency));
    duties.leading(streams::DUTY, parts, |p| streams::run(p.cluster, p.compute));
    duties.leading("change_stream_assignment", parts, |p| streams::assignment::run(p.node, p.engine.peers()));
    duties.always(streams::following::DUTY, parts, |p| streams::following::run(p.cluster, p.compute));
    duties.always("change_stream_lag", cluster, streams::status::run);
    duties.leading(topics::DUTY, parts, |p| topics::run(p.cluster, p.compute));
    duties.leading(catalogs::leader::DUTY, parts, |p| catalogs::leader::run(p.cluster, p.compute));
    duties.leading(mirroring::DUTY, parts, |p| mirroring::run(p.node, p.cluster, p.compute));
    duties.leading(reloading::DUTY, parts, |p| reloading::run(p.cluster, p.compute, p.absence));
    duties.leading(retention::DUTY, parts, |p| retention::run(p.cluster, p.compute));

    duties.always("usage_history", parts, |p| Arc::clone(&p.engine.usage).record(p.node, p.channels));
    duties.always("statement_usage", engine, |engine| async move { engine.registry.local.sample_usage().await });
    duties.always("disk_metrics", node, disks::measure);
    duties.always("snapshot_metrics", node, snapshot::metrics::run);
    duties.always("journal_metrics", node, backups::metrics::run);
    duties.always("refresh_metrics", cluster, refresher::metrics::run);
    if let Some(has_quorum) = parts.has_quorum.clone() {
        duties.always("health", node, move |node| health::run(node, Arc::clone(&has_quorum)));
    }
}
