//! Remembers the profiles of filtered scans. They are most of the work of an estimate, and every rule asks again.
use std::{ptr, sync::Arc};

use datafusion::logical_expr::{Filter, LogicalPlan};
use parking_lot::Mutex;

use super::profile::{Profile, Source};
use crate::catalog::table::scanned_table;

/// They are searched one by one.
const MAX_ENTRIES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct FilteredScans(Mutex<Vec<(Filter, u64, Profile)>>);

impl FilteredScans {
    /// The profile of an equal node, with the identity of this one: two scans of a table are independent.
    pub(super) fn get(&self, node: &LogicalPlan) -> Option<Profile> {
        let (filter, version) = key(node)?;
        let mut profile = self.0.lock().iter().find(|known| known.1 == version && known.0 == *filter)?.2.clone();
        let mut own = None;
        for column in &mut profile.columns {
            column.relation.id = ptr::from_ref::<LogicalPlan>(&filter.input).addr();
            if let Some((source, _)) = &mut column.origin {
                *source = Arc::clone(own.get_or_insert_with(|| Arc::new(Source::clone(source))));
            }
        }
        Some(profile)
    }

    /// Does nothing for any other kind of node.
    pub(super) fn keep(&self, node: &LogicalPlan, profile: &Profile) {
        let Some((filter, version)) = key(node) else { return };
        let mut known = self.0.lock();
        if known.len() < MAX_ENTRIES {
            known.push((filter.clone(), version, profile.clone()));
        }
    }
}

/// With the table's version, which comparing scans ignores.
fn key(node: &LogicalPlan) -> Option<(&Filter, u64)> {
    let LogicalPlan::Filter(filter) = node else { return None };
    let LogicalPlan::TableScan(scan) = filter.input.as_ref() else { return None };
    Some((filter, scanned_table(scan)?.version))
}
