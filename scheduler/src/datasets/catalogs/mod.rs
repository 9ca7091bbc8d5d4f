//! The spec's `catalogs`. An apply stores one; the leader then makes its datasets (`leader`), as `plan` decides.
pub(crate) mod leader;
mod plan;

use std::{sync::Arc, time::Duration};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{
        ClusterState, Command, TableName,
        source_catalogs::{CatalogPhase, SourceCatalog, SourceCatalogChange},
    },
};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    spec::{CatalogSpec, ClusterSpec, DatasetSpec},
};
use ancho_sources::discovery::Findings;
use serde_json::{Value, json};
use tokio::time::timeout;

pub(crate) use self::plan::Plan;
use crate::context::StatementContext;

const LISTING_TIMEOUT: Duration = Duration::from_secs(120);
/// How often an apply that waits makes sure that the cluster still has a leader.
const LEADER_CHECK: Duration = Duration::from_secs(10);

/// Checks that the user may declare these catalogs and name their locations.
pub(crate) async fn admit(engine: &StatementContext, catalogs: &[CatalogSpec]) -> Result<()> {
    for spec in catalogs {
        let state = engine.node().linearizable().await?;
        state.check_owns_source(&spec.name)?;
        let datasets = vec![DatasetSpec { name: spec.name.clone(), ..spec.template()? }];
        let shared = ClusterSpec { datasets, ..ClusterSpec::default() };
        Box::pin(engine.check_spec(&shared)).await?;
    }
    Ok(())
}

/// Asks the source what keeps its changes from being followed, and for its tables. Nothing is changed.
pub(crate) async fn inspect(node: &RaftNode, spec: &CatalogSpec, last: &Plan) -> Result<(Findings, Plan)> {
    let template = spec.template()?;
    let remote = template.source.remote().ok_or_else(|| Error::internal("a catalog has no remote source"))?;
    let source = ancho_sources::catalog(remote)?;
    // From then on, the streams report what they lack.
    let is_followed = node.state().subscriptions().values().any(|subscription| {
        let definition = node.state().definition_of(&subscription.dataset).map(DatasetSpec::from_definition);
        definition.is_some_and(|dataset| dataset.is_ok_and(|dataset| dataset.catalog() == template.catalog()))
    });
    let asked = async {
        let findings =
            if template.is_streamed() && !is_followed { source.examine().await? } else { Findings::default() };
        Ok::<_, Error>((findings, source.tables().await?))
    };
    let answer = timeout(LISTING_TIMEOUT, asked).await;
    let (findings, listing) = answer.map_err(|_| Error::unavailable("the source does not list its tables"))??;
    let state = node.linearizable().await?;
    Ok((findings, Plan::new(&state, spec, &listing, last)?))
}

pub(crate) async fn change(node: &RaftNode, change: SourceCatalogChange) -> Result<()> {
    Box::pin(propose(node, Command::SourceCatalog(Box::new(change)))).await.map(drop)
}

/// Stores a catalog, and waits until the leader has tried each table. Returns the entries of an apply's `changes`.
pub(super) async fn apply(node: &RaftNode, spec: &CatalogSpec, warnings: &mut Vec<String>) -> Result<Vec<Value>> {
    let before = node.linearizable().await?;
    change(node, SourceCatalogChange::Apply(spec.clone())).await?;
    let (mut states, mut state) = (node.watch(), node.linearizable().await?);
    loop {
        let catalog = state.source_catalogs().get(&spec.name).filter(|catalog| !catalog.is_stopped);
        let catalog = catalog.ok_or_else(|| Error::conflict(format!("catalog {} was stopped meanwhile", spec.name)))?;
        if catalog.is_settled() {
            return Ok(changes(&before, &state, catalog, warnings));
        }
        state = match timeout(LEADER_CHECK, states.changed()).await {
            Ok(Ok(())) => Arc::clone(&states.borrow_and_update()),
            Ok(Err(_)) => return Err(Error::unavailable("this scheduler is stopping; try again")),
            Err(_) => node.linearizable().await?,
        };
    }
}

fn changes(
    before: &ClusterState,
    now: &ClusterState,
    catalog: &SourceCatalog,
    warnings: &mut Vec<String>,
) -> Vec<Value> {
    let name = &catalog.spec.name;
    let failed = |table: &str, why: &str| json!({ "table": table, "action": "failed", "detail": why, "error": ErrorKind::Unavailable });
    if let Some(error) = &catalog.error {
        return vec![failed(&format!("{name}.*"), error)];
    }
    if catalog.tables.is_empty() {
        warnings.push(format!("catalog {name}: it selects no table yet"));
    }
    let mut changes = Vec::new();
    for (from, entry) in &catalog.tables {
        let problem = entry.problem.as_ref().map(|it| explained(it, entry.remedy.as_deref().unwrap_or_default()));
        if entry.phase == CatalogPhase::Failed {
            changes.push(failed(&entry.dataset, &problem.unwrap_or_default()));
            continue;
        }
        warnings.extend(problem.map(|problem| format!("catalog {name}, table {}: {problem}", entry.source)));
        warnings.extend(entry.warnings.iter().cloned());
        let table = now.table(&TableName::of_dataset(&entry.dataset)).filter(|_| entry.phase == CatalogPhase::Applied);
        let Some(table) = table else { continue };
        let action = match before.table(&table.name).filter(|former| former.load.is_none()) {
            None => "created",
            Some(former) if former.id != table.id => "replaced",
            Some(_) if before.definition_of(&entry.dataset) != now.definition_of(&entry.dataset) => "adjusted",
            Some(_) => "unchanged",
        };
        changes.push(json!({ "table": entry.dataset, "action": action, "detail": from, "rows": table.rows() }));
    }
    let gone = before.datasets_of_catalog(name).into_keys().filter(|dataset| now.definition_of(dataset).is_none());
    changes.extend(gone.map(|dataset| json!({ "table": dataset, "action": "dropped" })));
    changes
}

fn explained(problem: &str, remedy: &str) -> String {
    if remedy.is_empty() { problem.to_owned() } else { format!("{problem} (to fix it: {remedy})") }
}
