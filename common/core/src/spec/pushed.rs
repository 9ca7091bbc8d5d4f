//! What `cdc:` and `sink` datasets need: no source describes their tables, or can fill them again.
use super::{dataset::DatasetSpec, settings::keeps_repeats};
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

    /// Whether it has only the rows that statements write.
    #[must_use]
    pub fn is_sink(&self) -> bool {
        self.source.remote().is_some_and(|remote| remote.kind == RemoteKind::Sink)
    }

    pub(super) fn check_sourceless(&self, path: &KeyPath, problems: &mut Problems) {
        let Some(remote) = self.source.remote().filter(|_| self.is_pushed() || self.is_sink()) else { return };
        let kind = if self.is_sink() { "`sink`" } else { "`cdc:`" };
        if !mapping::has_columns(remote) {
            problems.add(&path.key("columns"), format!("missing: {kind} needs the name and the type of each column"));
        }
        let (path, acceleration) = (path.key("acceleration"), &self.acceleration);
        if !self.refresh().accelerated {
            problems.add(&path, format!("{kind} has no source to query: write `enabled: true`"));
        } else if self.is_pushed() && acceleration.primary_key.is_empty() {
            problems.add(&path.key("primary_key"), "missing: changes are applied by key");
        }
        if acceleration.recreate || acceleration.params.contains_key(IN_MEMORY) {
            problems.add(&path.key("mode"), format!("the rows of {kind} cannot be loaded again: write `file`"));
        }
        if self.is_sink() && keeps_repeats(&acceleration.params) {
            let text = "with `pk_conflict_detection: none`, a write to a `sink` would add a second row for a stored key: \
                        remove it";
            problems.add(&path.key("params"), text);
        }
    }
}
