//! What datasets over queries depend on. No I/O.
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ancho_control::state::{ClusterState, TableName};
use ancho_core::{
    error::{Error, Result},
    spec::DatasetSpec,
};

use crate::datasets::{checkpoint::Checkpoint, origin::digest};

type Names = BTreeSet<TableName>;

/// The tables and views that the query of a dataset names.
pub(crate) fn reads(spec: &DatasetSpec) -> Names {
    spec.query().map(|query| TableName::read_by(&query)).unwrap_or_default()
}

/// Which names each view and dataset reads.
pub(crate) struct Graph<'a> {
    state: &'a ClusterState,
    datasets: BTreeMap<TableName, Names>,
}

impl<'a> Graph<'a> {
    /// That of a state in which `declared` replace the datasets and views of their names.
    pub(crate) fn of(state: &'a ClusterState, declared: &[DatasetSpec]) -> Self {
        let stored = state
            .listed()
            .filter_map(|table| table.query().map(|query| (table.name.clone(), TableName::read_by(&query))));
        let declared = declared.iter().map(|spec| (TableName::of_dataset(&spec.name), reads(spec)));
        Self { state, datasets: stored.chain(declared).collect() }
    }

    /// All that `name` reads, directly or not.
    ///
    /// # Errors
    /// `Invalid`, naming the members of a cycle through `name`.
    pub(crate) fn ancestors(&self, name: &TableName) -> Result<Names> {
        let mut reader_of: BTreeMap<&TableName, &TableName> = BTreeMap::new();
        let mut open = VecDeque::from([name]);
        while let Some(reader) = open.pop_front() {
            let reads = self.datasets.get(reader).or_else(|| self.state.view(reader).map(|view| &view.reads));
            for read in reads.into_iter().flatten() {
                if read == name {
                    let path = std::iter::successors(Some(reader), |at| reader_of.get(*at).copied());
                    let path = path.fold(name.to_string(), |rest, at| format!("{at} -> {rest}"));
                    return Err(Error::invalid(format!("{name} would read itself: {path}")));
                }
                reader_of.entry(read).or_insert_with(|| {
                    open.push_back(read);
                    reader
                });
            }
        }
        Ok(reader_of.into_keys().cloned().collect())
    }
}

/// The names that a query reads, with those in its plain views.
pub(crate) fn inputs(state: &ClusterState, spec: &DatasetSpec) -> Names {
    let mut names = reads(spec);
    let views = state.views_below(&names).unwrap_or_default();
    names.extend(views.iter().flat_map(|view| view.reads.iter().cloned()));
    names
}

/// A digest that changes with each commit to an input, and when one is replaced.
pub(crate) fn versions(state: &ClusterState, spec: &DatasetSpec) -> String {
    digest(inputs(state, spec).iter().map(|name| match state.table(name) {
        Some(table) => {
            let shown = state.pinned_copy(table).unwrap_or(table);
            format!("{} {}", shown.id, shown.version)
        }
        None => state.view(name).map(|view| view.sql.clone()).unwrap_or_default(),
    }))
}

/// The [`versions`] of the inputs, if the dataset follows them and was loaded from others.
pub(crate) fn unseen_versions(state: &ClusterState, spec: &DatasetSpec) -> Option<String> {
    if !spec.follows_inputs() {
        return None;
    }
    let seen = Checkpoint::of(state, state.table(&TableName::of_dataset(&spec.name))?).inputs;
    Some(versions(state, spec)).filter(|now| seen.as_ref() != Some(now))
}
