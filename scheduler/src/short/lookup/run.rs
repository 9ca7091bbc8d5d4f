//! From the values of a template's parameters to its rows.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::{
    placement::compute_groups::{GroupReaders, members},
    state::{ClusterState, Executor, Partition, Table},
};
use ancho_core::{
    error::Result,
    ids::ExecutorId,
    lookup::{MAX_LOOKUPS, Target},
};
use ancho_exec::plan::session::plan_key;
use ancho_planner::lookup::KeyedScan;
use ancho_proto::v1::{GetLookup, GetResult};
use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    compute::concat_batches,
    datatypes::Schema,
};
use futures::future::join_all;

use super::{owners::Owners, template::Template};
use crate::short::{Runner, values::Values};

/// Bound rows whose look-ups are sent together.
const ROWS_AT_ONCE: usize = 64;
/// Larger replies are worked on by the compute runtime.
pub(crate) const MAX_LIGHT_BYTES: usize = 64 << 10;
/// Results are held until the last bound row has its own, so that the ordinary path can still take over.
const MAX_HELD_BYTES: usize = 32 << 20;

/// One run of a template on the state that it was checked on. `None` always means that the ordinary path is to run.
pub(super) struct Run<'a> {
    pub(super) runner: &'a Runner,
    pub(super) owners: &'a Owners,
    pub(super) template: &'a Arc<Template>,
    pub(super) state: &'a ClusterState,
    /// The compute group that reads in place of the owners.
    pub(super) group: Option<&'a str>,
}

/// The look-ups for one executor, with the bound row that each is for.
struct Call<'a> {
    owner: &'a Executor,
    rows: Vec<usize>,
    lookups: Vec<GetLookup>,
}

impl<'a> Run<'a> {
    /// The results for each row of values, in their order.
    pub(super) async fn rows(&self, mut values: Vec<Values>) -> Option<Vec<RecordBatch>> {
        let (mut batches, mut bytes) = (Vec::new(), 0);
        while !values.is_empty() {
            if bytes > MAX_HELD_BYTES {
                return None;
            }
            let some: Vec<_> = values.drain(..values.len().min(ROWS_AT_ONCE)).collect();
            let found = self.fetch(&some).await?;
            let size: usize =
                found.iter().flatten().map(|result| result.rows.as_ref().map_or(0, |rows| rows.len())).sum();
            let rows = if size <= MAX_LIGHT_BYTES && self.template.plan.steps.are_light() {
                finish(self.template, &some, &found)
            } else {
                let template = Arc::clone(self.template);
                self.runner.compute.run(async move { Ok(finish(&template, &some, &found)) }).await.ok()?
            }?;
            bytes += rows.iter().map(RecordBatch::get_array_memory_size).sum::<usize>();
            batches.extend(rows);
        }
        Some(batches)
    }

    /// What the owners answer for each row of values.
    async fn fetch(&self, values: &[Values]) -> Option<Vec<Vec<GetResult>>> {
        let mut found = vec![Vec::new(); values.len()];
        let Some(scan) = &self.template.plan.scan else { return Some(found) };
        for (row, result) in ask(self.owners, self.lookups(scan, values)?).await? {
            found[row].push(result);
        }
        Some(found)
    }

    /// Each look-up with its owner and its row of values.
    fn lookups(&self, scan: &KeyedScan, values: &[Values]) -> Option<Vec<(&'a Executor, usize, GetLookup)>> {
        let (table, mut lookups) = (self.state.tables.get(&scan.table)?, Vec::new());
        let group = self.group_readers(table);
        for (row, values) in values.iter().enumerate() {
            for (partition, keys) in self.template.plan.split(table, &values.all, &values.items)? {
                lookups.push((
                    self.reader(group.as_ref(), partition)?,
                    row,
                    scan.shape.request(target(partition), &keys).ok()?,
                ));
            }
        }
        Some(lookups)
    }

    /// The members that read a table, if the statement runs on a compute group.
    pub(super) fn group_readers(&self, table: &Table) -> Option<GroupReaders<'a>> {
        let (group, suspects) = (self.group?, self.runner.engine.suspects());
        Some(GroupReaders::new(members(self.state, group, &plan_key(), &suspects.unreachable()), table))
    }

    /// A member of the `group`, or else the first owner that serves, since the primary has a commit first. Of several, one
    /// that is not avoided.
    pub(super) fn reader(&self, group: Option<&GroupReaders<'a>>, partition: &Partition) -> Option<&'a Executor> {
        if let Some(group) = group {
            return group.reader(partition);
        }
        let state = self.state;
        if partition.owners.len() == 1 {
            return state.serving_primary(partition);
        }
        let avoided = self.runner.engine.suspects().problems();
        let mut serving = partition.owners.iter().filter_map(|owner| state.serving(owner, partition));
        serving.find(|owner| !avoided.contains_key(&owner.url))
    }
}

/// Sends look-ups to their owners in few calls. Each result comes with the number that its look-up had.
pub(super) async fn ask(
    owners: &Owners,
    lookups: Vec<(&Executor, usize, GetLookup)>,
) -> Option<Vec<(usize, GetResult)>> {
    let (mut calls, mut open) = (Vec::<Call<'_>>::new(), BTreeMap::<&ExecutorId, Call<'_>>::new());
    for (owner, row, lookup) in lookups {
        let call = open.entry(&owner.id).or_insert_with(|| Call { owner, rows: Vec::new(), lookups: Vec::new() });
        call.rows.push(row);
        call.lookups.push(lookup);
        if call.lookups.len() == MAX_LOOKUPS {
            calls.extend(open.remove(&owner.id));
        }
    }
    calls.extend(open.into_values());
    let (mut rows, mut answers) = (Vec::new(), Vec::new());
    for call in calls {
        rows.push(call.rows);
        answers.push(owners.get(call.owner, call.lookups));
    }
    let mut found = Vec::new();
    for (rows, results) in rows.into_iter().zip(join_all(answers).await) {
        found.extend(rows.into_iter().zip(results?));
    }
    Some(found)
}

pub(crate) fn target(partition: &Partition) -> Target {
    let commit = partition.commits.iter().rev().find(|commit| commit.version == partition.version);
    let write_id = commit.map(|commit| commit.write_id);
    Target { partition: partition.id, epoch: partition.epoch, version: partition.version, write_id }
}

/// The results for rows of values as at most one batch.
fn finish(template: &Template, values: &[Values], found: &[Vec<GetResult>]) -> Option<Vec<RecordBatch>> {
    let mut results = Vec::new();
    for (values, found) in values.iter().zip(found) {
        let inputs = match &template.plan.scan {
            Some(scan) => found.iter().map(|result| declined(scan.shape.rows(result))?).collect::<Option<Vec<_>>>()?,
            None => {
                let one_row = RecordBatchOptions::new().with_row_count(Some(1));
                vec![RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &one_row).ok()?]
            }
        };
        for rows in joined(inputs)? {
            results.extend(declined(template.plan.steps.run(rows, &values.all).map_err(Into::into))?);
        }
    }
    joined(results)
}

pub(crate) fn declined<T>(outcome: Result<T>) -> Option<T> {
    outcome.inspect_err(|error| tracing::debug!(%error, "a look-up takes the ordinary path")).ok()
}

/// The same rows in at most one batch.
fn joined(batches: Vec<RecordBatch>) -> Option<Vec<RecordBatch>> {
    match batches.as_slice() {
        [first, _, ..] => Some(vec![concat_batches(first.schema_ref(), &batches).ok()?]),
        _ => Some(batches),
    }
}
