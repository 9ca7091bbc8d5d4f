//! The name of a catalog object, which says what state it was taken from. Pure.
use ancho_core::snapshot::names::escaped;
use uuid::Uuid;

use crate::state::ClusterState;

/// The folder of all clusters' catalogs.
pub(super) const ROOT: &str = "v1/catalog";

pub(super) fn folder(cluster_id: &str) -> String {
    format!("{ROOT}/{}", escaped(cluster_id))
}

/// Within a cluster, the newer catalog has the greater name. Those written after a restore are newer than any that
/// the former schedulers may still write.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub(super) cluster_id: String,
    restored_at: u64,
    revision: u64,
    timeline: Uuid,
    unique: Uuid,
}

impl Name {
    pub(super) fn new(state: &ClusterState) -> Self {
        Self {
            cluster_id: escaped(&state.cluster_id),
            restored_at: state.history().restored_at,
            revision: state.revision,
            timeline: state.history().current(),
            unique: Uuid::new_v4(),
        }
    }

    pub(super) fn parse(key: &str) -> Option<Self> {
        let (cluster_id, file) = key.strip_prefix(ROOT)?.strip_prefix('/')?.split_once('/')?;
        let mut parts = file.strip_suffix(".json")?.split('_');
        Some(Self {
            cluster_id: cluster_id.to_owned(),
            restored_at: parts.next()?.parse().ok()?,
            revision: parts.next()?.parse().ok()?,
            timeline: parts.next()?.parse().ok()?,
            unique: parts.next()?.parse().ok()?,
        })
    }

    /// Its key below the location.
    #[must_use]
    pub fn key(&self) -> String {
        let Self { cluster_id, restored_at, revision, timeline, unique } = self;
        format!("{ROOT}/{cluster_id}/{restored_at:020}_{revision:020}_{timeline}_{unique}.json")
    }

    /// Whether a state descends from this catalog, or was restored after it.
    #[must_use]
    pub fn is_known_to(&self, state: &ClusterState) -> bool {
        let history = state.history();
        self.cluster_id == escaped(&state.cluster_id)
            && (self.restored_at < history.restored_at
                || history.includes(state.revision, self.timeline, self.revision))
    }
}
