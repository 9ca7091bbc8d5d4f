//! What a `cdc:` dataset needs: no source describes its table, or can fill it again.
use super::dataset::DatasetSpec;
use crate::table::{
    fields::{KeyPath, Problems},
    source::remote::{RemoteKind, mapping},
    table_options::IN_MEMORY,
};

impl DatasetSpec {
    /// Whether a client sends its changes.
    #[must_use]
    pub fn is_pushed(&self) -> bool {
        self.source.remote().is_some_and(|remote| remote.kind == RemoteKind::Cdc)
    }

    pub(super) fn check_pushed(&self, path: &KeyPath, problems: &mut Problems) {
        let Some(remote) = self.source.remote().filter(|_| self.is_pushed()) else { return };
        if !mapping::has_columns(remote) {
            problems.add(&path.key("columns"), "missing: `cdc:` needs the name and the type of each column");
        }
        let (path, acceleration) = (path.key("acceleration"), &self.acceleration);
        if !self.follows_changes() {
            problems.add(&path, "`cdc:` has no source to query: write `enabled: true`");
        } else if acceleration.primary_key.is_empty() {
            problems.add(&path.key("primary_key"), "missing: changes are applied by key");
        }
        if acceleration.recreate || acceleration.params.contains_key(IN_MEMORY) {
            problems.add(&path.key("mode"), "the rows of `cdc:` cannot be loaded again: write `file`");
        }
    }
}
