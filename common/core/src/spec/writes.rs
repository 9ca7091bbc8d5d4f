//! Where a statement's writes to a dataset go: `access`, `acceleration.write_mode` and `replication`.
use serde_norway::Value;

use super::{
    acceleration::AccelerationSpec,
    dataset::DatasetSpec,
    modes::{CHANGES_MODE, DISABLED_MODE, Declared, FULL_MODE},
    settings, stored,
};
use crate::table::{
    fields::{Fields, KeyPath, Problems},
    source::remote::RemoteKind,
    table_options::durability::{self, DURABILITY, Durability},
};

const WRITES: &str = "writes";
const MAX_PENDING: &str = "max_pending_writes";
const DEFAULT_MAX_PENDING: u64 = 1_000_000;
/// The leader holds the keys of all pending writes in memory.
const LARGEST_MAX_PENDING: u64 = 10_000_000;
const WRITE_MODE: &str = "write_mode";
const READ: &str = "read";
const READ_WRITE: &str = "read_write";
const ACCELERATION: &str = "acceleration";
const THROUGH: &str = "write_through";
const BACK: &str = "write_back";
const ALTERNATIVES: &str = "write `write_mode: acceleration` to keep writes in Ancho, or `access: read` to refuse them";

/// What becomes of a statement that writes to a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writes {
    /// It changes the stored rows, unless a refresh could undo that: then it is refused.
    Default,
    /// `access: read`
    Refused,
    /// It changes the stored rows only, although a refresh can undo that.
    UntilRefresh,
    /// It changes the stored rows only, although they follow a change stream.
    Local,
    /// It commits in the source, and returns once the stored rows show it.
    Through,
    /// It commits here, and is delivered to the source afterwards.
    Back,
}

impl Writes {
    /// Of a stored definition. Most definitions need not be parsed for that.
    #[must_use]
    pub fn of_definition(definition: &str) -> Self {
        let spec = definition.contains("\"dataset.writes\"").then(|| DatasetSpec::from_definition(definition).ok());
        spec.flatten().map_or(Self::Default, |spec| spec.writes())
    }

    /// Whether the source gets the writes.
    #[must_use]
    pub fn reach_source(self) -> bool {
        matches!(self, Self::Through | Self::Back)
    }

    /// Whether the owner has accepted that loads undo writes.
    #[must_use]
    pub fn may_be_undone(self) -> bool {
        matches!(self, Self::UntilRefresh | Self::Local)
    }

    /// Whether all rows must be deleted one by one, since replacing them would bypass the source or its stream.
    #[must_use]
    pub fn go_by_row(self) -> bool {
        self.reach_source() || self == Self::Local
    }
}

impl DatasetSpec {
    /// Where writes go.
    #[must_use]
    pub fn writes(&self) -> Writes {
        match stored::get(&self.acceleration.params, WRITES) {
            None => Writes::Default,
            Some(ACCELERATION) if self.is_streamed() => Writes::Local,
            Some(ACCELERATION) => Writes::UntilRefresh,
            Some(THROUGH) => Writes::Through,
            Some(BACK) => Writes::Back,
            Some(_) => Writes::Refused,
        }
    }

    /// How many row changes may wait for the source with write-back.
    #[must_use]
    pub fn max_pending_writes(&self) -> u64 {
        let stored = stored::get(&self.acceleration.params, MAX_PENDING);
        stored.and_then(|text| text.parse().ok()).unwrap_or(DEFAULT_MAX_PENDING)
    }
}

/// Checks the value of `write_mode`. [`read`] checks it against the rest of the dataset.
pub(super) fn check_mode(fields: &mut Fields<'_>, params: &stored::Params, problems: &mut Problems) {
    let mode = fields.one_of(WRITE_MODE, &[THROUGH, BACK, ACCELERATION], problems);
    if mode == Some(ACCELERATION) && settings::keeps_repeats(params) {
        let text = "with `pk_conflict_detection: none`, an INSERT of a stored key adds a second row";
        problems.warn(&fields.path(WRITE_MODE), text);
    }
}

/// Reads the keys of a dataset, and stores where its writes go unless that is the default.
pub(super) fn read(
    dataset: &mut Fields<'_>,
    declared: &Declared<'_>,
    acceleration: &mut AccelerationSpec,
    problems: &mut Problems,
) {
    let access = dataset.one_of("access", &[READ, READ_WRITE], problems);
    let (replicates, max_pending) = read_replication(dataset, problems);
    let written = dataset.get("acceleration").map_or(&Value::Null, |(_, value)| value);
    let is_accelerated = stored::get(&acceleration.params, stored::ENABLED).is_none();
    let mode = written[WRITE_MODE].as_str().filter(|_| is_accelerated);
    let (access_path, mode_path) = (dataset.path("access"), dataset.path("acceleration").key(WRITE_MODE));
    if (replicates || max_pending.is_some()) && (mode != Some(BACK) || access == Some(READ)) {
        let text = "it has no effect unless writes are delivered by `write_mode: write_back`";
        problems.warn(&dataset.path("replication"), text);
    }
    let refresh_mode = acceleration.refresh_mode.clone();
    let is_streamed = refresh_mode == CHANGES_MODE && declared.remote.is_some();
    let is_postgres = declared.remote == Some(RemoteKind::Postgres);
    let can_write_through = is_postgres && (is_streamed || refresh_mode == FULL_MODE);
    let keeps_writes = is_accelerated && (refresh_mode == DISABLED_MODE || declared.is_topic());
    let writes = match (access, mode) {
        (Some(READ), _) => {
            if mode.is_some() {
                problems.warn(&mode_path, "it has no effect: `access: read` refuses all writes");
            }
            (!declared.published).then_some(READ)
        }
        (Some(_), _) if declared.published => {
            problems.add(&access_path, "a snapshot is served as it is: write `read`, or remove the key");
            None
        }
        (_, Some(BACK)) => {
            if check_write_back(&dataset.path("acceleration"), written, is_postgres, acceleration, problems)
                && !replicates
            {
                let text = "missing: `write_mode: write_back` acknowledges writes before the source has them; write \
                            `true` to accept that";
                problems.add(&dataset.path("replication").key("enabled"), text);
            }
            // Pending writes are nowhere else, so replicas count as they do for a table without a source.
            if durability::replicas(&acceleration.params) > 1 {
                let replicated = || Durability::Replicated.as_str().to_owned();
                acceleration.params.entry(DURABILITY.to_owned()).or_insert_with(replicated);
            }
            stored::set(&mut acceleration.params, MAX_PENDING, max_pending.as_deref());
            Some(BACK)
        }
        (_, Some(THROUGH)) | (Some(_), None) if can_write_through => {
            if !is_streamed {
                let text = "with `refresh_mode: full`, each write reloads the dataset; `changes` avoids that";
                problems.warn(if mode.is_some() { &mode_path } else { &access_path }, text);
            }
            Some(THROUGH)
        }
        (_, Some(THROUGH)) => {
            let needs = "`write_through` needs a PostgreSQL source and `refresh_mode: changes` or `full`";
            problems.add(&mode_path, format!("{needs}; {ALTERNATIVES}"));
            None
        }
        (Some(_), None) if !keeps_writes => {
            let text = format!(
                "writes are refused: they reach only a PostgreSQL source with `refresh_mode: changes` or `full`; \
                 {ALTERNATIVES}"
            );
            problems.warn(&access_path, text);
            None
        }
        (_, Some(ACCELERATION)) if is_streamed => {
            let text = "the source's changes overwrite what is written, and a new copy of the table discards it";
            problems.warn(&mode_path, text);
            Some(ACCELERATION)
        }
        (_, Some(ACCELERATION)) if !declared.published && !declared.is_topic() && !declared.is_sink() => {
            if refresh_mode == FULL_MODE {
                problems.warn(&mode_path, "each refresh discards what was written");
            }
            Some(ACCELERATION)
        }
        _ => None,
    };
    stored::set(&mut acceleration.params, WRITES, writes);
}

/// Whether it is enabled, and its limit.
fn read_replication(dataset: &mut Fields<'_>, problems: &mut Problems) -> (bool, Option<String>) {
    let Some(mut section) = dataset.section("replication", problems) else { return (false, None) };
    let enabled = section.boolean("enabled", problems).is_some_and(|(_, enabled)| enabled);
    let limit = section.scalar(MAX_PENDING, problems);
    if let Some((path, text)) = &limit
        && !text.parse::<u64>().is_ok_and(|limit| (1..=LARGEST_MAX_PENDING).contains(&limit))
    {
        problems.add(path, format!("`{text}` is not a whole number from 1 to {LARGEST_MAX_PENDING}"));
    }
    section.finish(&[], problems);
    (enabled, limit.map(|(_, text)| text))
}

/// Returns whether the source supports write-back at all.
fn check_write_back(
    path: &KeyPath,
    written: &Value,
    is_postgres: bool,
    acceleration: &AccelerationSpec,
    problems: &mut Problems,
) -> bool {
    if !is_postgres {
        let needs = "`write_back` needs a source that applies a row in one atomic step, which only PostgreSQL does";
        problems.add(&path.key(WRITE_MODE), format!("{needs}; {ALTERNATIVES}"));
        return false;
    }
    if acceleration.refresh_mode != CHANGES_MODE {
        let text = "`write_mode: write_back` needs `changes`: any other refresh would discard pending writes";
        problems.add(&path.key("refresh_mode"), text);
    }
    if let Some(mode @ ("memory" | "file_create")) = written["mode"].as_str() {
        problems
            .add(&path.key("mode"), format!("`write_mode: write_back` needs `file`: `{mode}` loses pending writes"));
    }
    for key in [stored::RETENTION_PERIOD, stored::RETENTION_SQL] {
        if !written[key].is_null() {
            let text = "it could evict a row before `write_mode: write_back` has delivered it: remove one of them";
            problems.add(&path.key(key), text);
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::ClusterSpec;

    const FILE: &str = "from: 'file:///data/', params: {file_format: parquet}";
    const POSTGRES: &str = "from: 'postgres:orders', params: {pg_host: db, pg_db: shop, pg_user: me}";
    const CHANGES: &str = "refresh_mode: changes";
    const OPT_IN: &str = "replication: {enabled: true},";

    fn parse(source: &str, keys: &str, acceleration: &str) -> Result<(DatasetSpec, Vec<String>), Vec<String>> {
        let yaml = format!("datasets: [{{name: orders, {source}, {keys} acceleration: {{{acceleration}}}}}]");
        match ClusterSpec::parse(&yaml) {
            Ok(mut spec) => Ok((spec.datasets.remove(0), spec.warnings)),
            Err(problems) => Err(problems.into_iter().map(|problem| problem.path).collect()),
        }
    }

    #[test]
    fn the_keys_decide_where_writes_go_and_moot_ones_get_a_notice() {
        for (source, keys, acceleration, expected, notice) in [
            (FILE, "", "", Writes::Default, None),
            (FILE, "", "write_mode: acceleration", Writes::UntilRefresh, Some("discards")),
            (FILE, "access: read,", "", Writes::Refused, None),
            (FILE, "access: read,", "write_mode: write_through", Writes::Refused, Some("write_mode")),
            (FILE, "access: read_write,", "", Writes::Default, Some("are refused")),
            (FILE, "access: read_write,", "refresh_mode: disabled", Writes::Default, None),
            (FILE, "access: read_write,", "write_mode: acceleration", Writes::UntilRefresh, Some("discards")),
            (FILE, OPT_IN, "", Writes::Default, Some("replication")),
            (POSTGRES, "", CHANGES, Writes::Default, None),
            (POSTGRES, "access: read_write,", CHANGES, Writes::Through, None),
            (POSTGRES, "", "write_mode: write_through", Writes::Through, Some("reloads")),
            (POSTGRES, "", "refresh_mode: changes, write_mode: acceleration", Writes::Local, Some("discards")),
            (POSTGRES, OPT_IN, "refresh_mode: changes, write_mode: write_back", Writes::Back, None),
        ] {
            let (spec, warnings) = parse(source, keys, acceleration).unwrap();
            assert_eq!(Writes::of_definition(&spec.definition()), expected, "{keys} {acceleration}");
            assert_eq!(warnings.len(), usize::from(notice.is_some()), "{keys} {acceleration}: {warnings:?}");
            assert!(warnings.iter().zip(notice).all(|(warning, words)| warning.contains(words)), "{warnings:?}");
        }
    }

    #[test]
    fn bad_values_are_refused_by_their_path() {
        let back = |more: &str| format!("{CHANGES}, write_mode: write_back, {more}");
        for (source, keys, acceleration, path) in [
            (FILE, "access: write,", String::new(), "access"),
            (FILE, "replication: {enabled: maybe},", String::new(), "replication.enabled"),
            (FILE, "replication: {max_pending_writes: 0},", String::new(), "replication.max_pending_writes"),
            (FILE, "", "write_mode: later".to_owned(), "acceleration.write_mode"),
            (FILE, "", "write_mode: write_through".to_owned(), "acceleration.write_mode"),
            (FILE, OPT_IN, "write_mode: write_back".to_owned(), "acceleration.write_mode"),
            (POSTGRES, OPT_IN, "write_mode: write_back".to_owned(), "acceleration.refresh_mode"),
            (POSTGRES, "", back(""), "replication.enabled"),
            (POSTGRES, OPT_IN, back("mode: memory"), "acceleration.mode"),
            (POSTGRES, OPT_IN, back("mode: file_create"), "acceleration.mode"),
            (POSTGRES, OPT_IN, back("retention_sql: 'DELETE FROM orders WHERE a'"), "acceleration.retention_sql"),
            (POSTGRES, OPT_IN, back("params: {pk_conflict_detection: none}"), "acceleration.refresh_mode"),
        ] {
            let paths = parse(source, keys, &acceleration).unwrap_err();
            assert_eq!(paths, [format!("datasets[0].{path}")], "{keys} {acceleration}");
        }
    }

    #[test]
    fn replicas_of_pending_writes_are_a_promise() {
        let (spec, _) = parse(POSTGRES, OPT_IN, "refresh_mode: changes, write_mode: write_back, replicas: 2").unwrap();
        assert_eq!(Durability::of(&spec.table_params(), true), Durability::Replicated);
    }
}
