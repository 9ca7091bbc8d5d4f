//! Refresh modes, and which of them each source supports.
use crate::table::{
    fields::{Fields, Problems, alternatives},
    source::remote::RemoteKind,
};

/// The refresh mode of datasets whose rows are replaced by each refresh.
pub const FULL_MODE: &str = "full";
/// The refresh mode of datasets that grow.
pub const APPEND_MODE: &str = "append";
/// The refresh mode of datasets whose source is a log of changes.
pub const CHANGES_MODE: &str = "changes";
/// The refresh mode of datasets that mirror what another cluster publishes.
pub const SNAPSHOT_MODE: &str = "snapshot";
/// The refresh mode of datasets that keep the responses of an HTTP source for a while.
pub const CACHING_MODE: &str = "caching";
/// The refresh mode of datasets that are never refreshed, those without acceleration included.
pub const DISABLED_MODE: &str = "disabled";

/// What the keys of a dataset say that those of its acceleration depend on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Declared<'a> {
    pub(super) name: &'a str,
    /// The source is what another cluster publishes.
    pub(super) published: bool,
    pub(super) remote: Option<RemoteKind>,
    pub(super) time_column: Option<&'a str>,
}

impl Declared<'_> {
    /// The modes of the source, its default first.
    fn modes(&self) -> &'static [&'static str] {
        match self.remote {
            _ if self.published => &[SNAPSHOT_MODE],
            None => &[FULL_MODE, APPEND_MODE, CHANGES_MODE, DISABLED_MODE],
            Some(kind) => kind.declaration().modes,
        }
    }

    /// `refresh_mode`, or the source's default.
    pub(super) fn read_mode(&self, fields: &mut Fields<'_>, problems: &mut Problems) -> &'static str {
        let modes = self.modes();
        let Some((path, given)) = fields.text("refresh_mode", problems) else { return modes[0] };
        if let Some(mode) = modes.iter().copied().find(|mode| *mode == given) {
            return mode;
        }
        let problem = if ![FULL_MODE, APPEND_MODE, CHANGES_MODE, CACHING_MODE, DISABLED_MODE].contains(&given) {
            format!("`{given}` is not a refresh mode: write {}", alternatives(modes))
        } else if self.published {
            "the source is a snapshot, which is served as it is: write `snapshot`, or remove the key".to_owned()
        } else if given == CHANGES_MODE {
            format!(
                "this source does not support `{given}`: write {}; changes come from `postgres:`, `mysql:`, `mongodb:`, \
                 a log in files, or other databases through `debezium:`",
                alternatives(modes)
            )
        } else {
            format!("this source does not support `{given}`: write {}", alternatives(modes))
        };
        problems.add(&path, problem);
        modes[0]
    }

    /// Whether refreshes in this mode have a start and an end, so that they can be scheduled and retried.
    pub(super) fn is_scheduled(&self, mode: &str) -> bool {
        is_batch(mode) || (mode == CHANGES_MODE && self.remote.is_none())
    }

    pub(super) fn is_query(&self) -> bool {
        self.remote == Some(RemoteKind::Localpod)
    }

    pub(super) fn is_topic(&self) -> bool {
        self.remote == Some(RemoteKind::Kafka)
    }

    pub(super) fn is_sink(&self) -> bool {
        self.remote == Some(RemoteKind::Sink)
    }

    /// Whether the source has the table's rows, so that queries can read it instead.
    pub(super) fn can_fall_back(&self, mode: &str) -> bool {
        (is_batch(mode) && !self.is_query() && !self.is_topic())
            || (mode == CHANGES_MODE && self.remote == Some(RemoteKind::Postgres))
    }
}

/// Whether a refresh is a query to the source.
pub(super) fn is_batch(mode: &str) -> bool {
    mode == FULL_MODE || mode == APPEND_MODE
}

/// Whether rows are loaded from the source.
pub(super) fn loads(mode: &str) -> bool {
    is_batch(mode) || mode == CHANGES_MODE
}
