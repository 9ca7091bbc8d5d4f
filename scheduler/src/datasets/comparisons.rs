//! Columns of a database that arrive as strings: the padding of `char(n)`, and warnings where comparisons differ.
use std::{collections::BTreeMap, time::Duration};

use ancho_common::{
    error::{Error, Result},
    release::ClusterVersion,
    source::{
        Location,
        remote::{
            Remote, RemoteKind,
            postgres::{set_trims_char, trims_char},
        },
    },
    spec::DatasetSpec,
};
use ancho_control::state::{ClusterState, TableName};
use ancho_sources::comparison::Difference;
use tokio::time::timeout;

use crate::context::StatementContext;

/// An apply that changes nothing does not otherwise wait for its source.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Decides whether a PostgreSQL dataset trims `char(n)`. One that exists goes on as it was loaded unless the spec says
/// otherwise, since keys with and without padding would be different rows. Returns a warning if it has to.
pub(super) fn settle_padding(state: &ClusterState, spec: &mut DatasetSpec) -> Option<String> {
    let keeps_rows = spec.appends() && !spec.acceleration.recreate;
    let Location::Remote(remote) = &mut spec.source.from else { return None };
    if remote.kind != RemoteKind::Postgres {
        return None;
    }
    let former = state.table(&TableName::public(&spec.name)).and_then(|table| table.dataset.as_ref()?.spec().ok());
    let former = former.as_ref().and_then(|former| former.source.remote()).filter(|was| was.kind == remote.kind);
    let stored = former.map(|former| trims_char(former).unwrap_or(false));
    let wanted = trims_char(remote).or(stored).unwrap_or(state.cluster_version() >= ClusterVersion::V3);
    let trims = stored.filter(|_| keeps_rows).unwrap_or(wanted);
    set_trims_char(remote, trims);
    (trims != wanted).then(|| {
        format!(
            "dataset {}: `pg_char_padding` is not changed, since the dataset appends to its stored rows; apply it once \
             with `mode: file_create`",
            spec.name
        )
    })
}

/// Asks the source which columns it compares in another way.
pub(super) async fn differences(remote: &Remote) -> Result<Vec<(String, Difference)>> {
    let opened = timeout(DESCRIBE_TIMEOUT, Box::pin(ancho_sources::open(remote))).await;
    Ok(opened.map_err(|_| Error::unavailable("the source does not answer"))??.differences())
}

/// Warnings that name the columns of an applied dataset which its source compares in another way.
pub(super) async fn warnings(engine: &StatementContext, spec: &DatasetSpec) -> Vec<String> {
    let name = &spec.name;
    let remote = spec.source.remote().filter(|remote| remote.kind.is_database());
    let table = engine.node().state().table(&TableName::public(name)).cloned();
    let (Some(remote), Some(table)) = (remote, table) else { return Vec::new() };
    let found = match differences(remote).await {
        Ok(found) => found,
        Err(error) => return vec![format!("dataset {name}: its column types were not checked: {}", error.message)],
    };
    let mut columns: BTreeMap<Difference, Vec<String>> = BTreeMap::new();
    for (column, difference) in found {
        if table.schema.0.index_of(&column).is_ok() {
            columns.entry(difference).or_default().push(format!("`{column}`"));
        }
    }
    let warning = |(difference, columns): (Difference, Vec<String>)| {
        let can_trim = difference == Difference::Padding && remote.kind == RemoteKind::Postgres;
        let remedy = if can_trim { ", or set `pg_char_padding: trim`" } else { "" };
        let (columns, explanation) = (columns.join(", "), difference.explanation());
        format!("dataset {name}: Ancho compares {columns} byte by byte, but {explanation}{remedy}")
    };
    columns.into_iter().map(warning).collect()
}
