//! How the columns of a source arrive: the mapping that a dataset keeps, and the warnings of `apply`.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_connectors::file::{Listing, with_unsupported_types};
use ancho_control::state::{ClusterState, TableName};
use ancho_core::{
    convert::type_name,
    error::{Error, Result},
    source::{
        Location,
        remote::{
            Remote, RemoteKind,
            http::pagination,
            mapping::{POSTGRES_SWITCHES, has_native_types, read_unsupported_as_text, wide_columns, widen},
        },
    },
    spec::DatasetSpec,
    storable,
    table_options::UnsupportedTypeAction,
};
use ancho_files::Columns;
use ancho_planner::catalog::definition::with_storable_types;
use ancho_sources::{comparison::Difference, table::SourceTableRef};
use arrow::datatypes::{Schema, SchemaRef};
use tokio::time::timeout;

use super::source::selection;
use crate::context::StatementContext;

/// An apply that changes nothing does not otherwise wait for its source.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Records in `params` how the types of a remote source are mapped. A dataset that exists goes on as it was loaded unless
/// the spec says otherwise: its types stay, and keys with and without padding would be different rows. Returns a warning
/// if it has to.
pub(super) fn settle_mapping(state: &ClusterState, spec: &mut DatasetSpec) -> Option<String> {
    let keeps_rows = spec.appends() && !spec.acceleration.recreate;
    let is_table = spec.source.remote_table().is_some();
    let wants_text = UnsupportedTypeAction::of(&spec.acceleration.params) == UnsupportedTypeAction::String && is_table;
    let selected = selection(spec);
    let Location::Remote(remote) = &mut spec.source.from else { return None };
    let was = state.table(&TableName::of_dataset(&spec.name)).and_then(|table| table.dataset.as_ref()?.spec().ok());
    let former = was.as_ref().and_then(|was| was.source.remote()).filter(|former| former.kind == remote.kind);
    let mut unchanged = Vec::new();
    if remote.kind == RemoteKind::Postgres {
        for switch in POSTGRES_SWITCHES {
            let stored = former.map(|former| switch.get(former).unwrap_or(false));
            let wanted = switch.get(remote).or(stored).unwrap_or(true);
            let is_on = stored.filter(|_| keeps_rows).unwrap_or(wanted);
            switch.set(remote, is_on);
            unchanged.extend((is_on != wanted).then(|| format!("`{}` is not changed", switch.key)));
        }
    }
    if remote.kind == RemoteKind::Http && is_table {
        pagination::set_default(remote, was.as_ref().and_then(|was| was.source.remote_table()));
    }
    if let Some(former) = former.filter(|_| has_native_types(remote) && !spec.acceleration.recreate) {
        wide_columns(former).for_each(|name| widen(remote, name));
    }
    // Earlier releases did not record it, and that alone is no reason for a new copy.
    let is_as_stored = former == Some(&*remote)
        && was.as_ref().is_some_and(|was| {
            UnsupportedTypeAction::of(&was.acceleration.params) == UnsupportedTypeAction::String
                && selection(was) == selected
        })
        && !spec.acceleration.recreate;
    if wants_text && !is_as_stored {
        read_unsupported_as_text(remote);
    }
    (!unchanged.is_empty()).then(|| {
        format!(
            "dataset {}: {}, since the dataset appends to its stored rows; apply it once with `mode: file_create`",
            spec.name,
            unchanged.join(" and ")
        )
    })
}

async fn open(remote: &Remote) -> Result<SourceTableRef> {
    let opened = timeout(DESCRIBE_TIMEOUT, Box::pin(ancho_sources::open(remote))).await;
    opened.map_err(|_| Error::unavailable("the source does not answer"))?
}

/// Asks the source which columns it compares in another way.
pub(super) async fn differences(remote: &Remote) -> Result<Vec<(String, Difference)>> {
    Ok(open(remote).await?.differences())
}

/// Warnings about the columns of an applied dataset.
pub(super) async fn warnings(engine: &StatementContext, spec: &DatasetSpec) -> Vec<String> {
    let Some(table) = engine.node().state().table(&TableName::of_dataset(&spec.name)).cloned() else {
        return Vec::new();
    };
    // A load may have widened columns.
    let loaded = table.dataset.as_ref().and_then(|dataset| dataset.spec().ok());
    let found = Box::pin(of_columns(loaded.as_ref().unwrap_or(spec), &table.schema.0)).await;
    let found = found.unwrap_or_else(|error| vec![format!("its column types were not checked: {}", error.message)]);
    let of_stream = super::streams::warning(&engine.node().state(), spec, table.id);
    found.iter().chain(&of_stream).map(|warning| format!("dataset {}: {warning}", spec.name)).collect()
}

async fn of_columns(spec: &DatasetSpec, stored: &SchemaRef) -> Result<Vec<String>> {
    let warns = UnsupportedTypeAction::of(&spec.acceleration.params) == UnsupportedTypeAction::Warn
        && selection(spec).is_none();
    let (mut warnings, mut left_out) = (Vec::new(), Vec::<(String, String)>::new());
    match spec.source.remote_table() {
        Some(_) if spec.is_topic() => {}
        Some(remote)
            if remote.kind.is_database()
                || (warns && !matches!(remote.kind, RemoteKind::Localpod | RemoteKind::Cdc | RemoteKind::Sink)) =>
        {
            let source = open(remote).await?;
            warnings = [of_comparisons(remote, source.differences(), stored), source.warnings()].concat();
            left_out = unstorable(&source.schema());
            left_out.extend(source.unsupported_columns().into_iter().map(|column| (column.name, column.source_type)));
        }
        None if warns && !spec.source.is_published() => {
            let columns = Columns::Inferred { declared: Vec::new(), stored: Some(Arc::clone(stored)) };
            let files = Listing::of(&spec.source).await?.open(columns).await?;
            with_unsupported_types(files, |schema| {
                left_out.extend(unstorable(schema));
                with_storable_types(schema, UnsupportedTypeAction::Ignore)
            })?;
        }
        _ => {}
    }
    left_out.retain(|(name, _)| warns && stored.index_of(name).is_err());
    warnings.extend(
        left_out
            .iter()
            .map(|(name, own)| format!("column `{name}` is left out, since its type {own} is not supported")),
    );
    Ok(warnings)
}

/// The names and types of the columns to which `unsupported_type_action` applies.
fn unstorable(schema: &Schema) -> Vec<(String, String)> {
    let refused = schema.fields().iter().filter(|field| storable::check_column(field).is_err());
    refused.map(|field| (field.name().clone(), type_name(field.data_type()))).collect()
}

/// Names the stored columns that the source compares in another way.
fn of_comparisons(remote: &Remote, found: Vec<(String, Difference)>, stored: &Schema) -> Vec<String> {
    let mut columns: BTreeMap<Difference, Vec<String>> = BTreeMap::new();
    for (column, difference) in found {
        if stored.field_with_name(&column).is_ok_and(|field| !field.data_type().is_primitive()) {
            columns.entry(difference).or_default().push(format!("`{column}`"));
        }
    }
    let warning = |(difference, columns): (Difference, Vec<String>)| {
        let can_trim = difference == Difference::Padding && remote.kind == RemoteKind::Postgres;
        let remedy = if can_trim { ", or set `pg_char_padding: trim`" } else { "" };
        let (columns, explanation) = (columns.join(", "), difference.explanation());
        format!("Ancho compares {columns} byte by byte, but {explanation}{remedy}")
    };
    columns.into_iter().map(warning).collect()
}
