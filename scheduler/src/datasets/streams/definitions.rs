//! The datasets that follow a change stream, and their new copies, read from the cluster state.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{ClusterState, Dataset, TableName};
use ancho_core::{error::Result, ids::TableId, spec::CHANGES_MODE};

use super::{Streamed, remote_of};

/// Which datasets share an apply loop.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum GroupKey {
    Source(String),
    Alone(TableId),
}

/// A definition, parsed once.
struct Known {
    definition: String,
    /// `None` for a dataset that follows no stream here.
    streamed: Option<(GroupKey, Arc<Streamed>)>,
}

#[derive(Default)]
pub(super) struct Definitions {
    known: BTreeMap<TableId, Known>,
}

impl Definitions {
    pub(super) fn read(&mut self, state: &ClusterState) {
        let mut former = std::mem::take(&mut self.known);
        for table in state.tables.values().filter(|table| table.load.is_some() || !table.is_hidden()) {
            let Some(dataset) = table.dataset.as_ref().filter(|dataset| dataset.refresh_mode == CHANGES_MODE) else {
                continue;
            };
            let known = former.remove(&table.id).filter(|known| known.definition == dataset.definition);
            let known = known.unwrap_or_else(|| {
                let is_followed = table.is_streamed() && dataset.spec().is_ok_and(|spec| table.name == TableName::of_dataset(&spec.name));
                let streamed = is_followed.then(|| streamed(table.id, dataset)).transpose().unwrap_or_else(|error| {
                    tracing::error!(dataset = %table.name, %error, "this scheduler cannot follow the dataset's changes");
                    None
                });
                Known { definition: dataset.definition.clone(), streamed }
            });
            self.known.insert(table.id, known);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// By table ID.
    pub(super) fn iter(&self) -> impl Iterator<Item = &(GroupKey, Arc<Streamed>)> {
        self.known.values().filter_map(|known| known.streamed.as_ref())
    }
}

fn streamed(table: TableId, dataset: &Dataset) -> Result<(GroupKey, Arc<Streamed>)> {
    let spec = dataset.spec()?;
    let source = ancho_sources::changes(remote_of(&spec)?)?;
    let key = source.group().map_or(GroupKey::Alone(table), GroupKey::Source);
    Ok((key, Arc::new(Streamed { table, spec, source })))
}
