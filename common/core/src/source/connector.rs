//! Reads `from` and `params` of a dataset whose source may be remote. Statements read files only, through [`SourceSpec::of`].
use url::Url;

use super::{
    FileFormat, Location, Secret, SourceSpec,
    remote::{Remote, RemoteKind, postgres},
};
use crate::fields::{Fields, Problems, string_map};

/// Limit on `from` and `params` together: they are in every copy of the cluster's state.
const MAX_BYTES: usize = 64 << 10;

const SUPPORTED: &str =
    "use file://, s3://, gs://, abfss://, http(s)://, postgres:, mysql:, debezium:, delta_lake: or iceberg:";

impl RemoteKind {
    /// The connector that the value of `from` names, if it is a remote one.
    #[must_use]
    pub fn of(from: &str) -> Option<Self> {
        Some(match from.trim().split_once(':')?.0 {
            "postgres" => Self::Postgres,
            "mysql" => Self::Mysql,
            "debezium" => Self::Debezium,
            "delta_lake" => Self::DeltaLake,
            "iceberg" => Self::Iceberg,
            "http" | "https" => Self::Http,
            _ => return None,
        })
    }
}

impl SourceSpec {
    /// The source, unless it consists of files.
    #[must_use]
    pub fn remote(&self) -> Option<&Remote> {
        match &self.from {
            Location::Remote(remote) => Some(remote),
            Location::File(_) | Location::S3 { .. } | Location::Cloud(_) => None,
        }
    }

    /// Reads `from`, `params` and `columns` of a dataset.
    pub(crate) fn read_any(dataset: &mut Fields<'_>, problems: &mut Problems) -> Option<Self> {
        let from = dataset.get("from").and_then(|(_, from)| from.as_str()).unwrap_or_default().trim();
        if let Some(kind) = RemoteKind::of(from) {
            let remote = read_remote(dataset, kind, from, problems)?;
            return Some(Self { from: Location::Remote(remote), format: FileFormat::Remote, s3: None });
        }
        let Some(connector) = other_connector(from) else { return Self::read(dataset, problems) };
        let _ = (dataset.get("params"), dataset.get("columns"));
        problems.add(&dataset.path("from"), format!("the connector `{connector}` is not supported: {SUPPORTED}"));
        None
    }
}

/// The name in `connector:table` or `connector.example/path`. URLs and paths are left to [`Location::parse`].
fn other_connector(from: &str) -> Option<&str> {
    let (name, rest) = from.split_at(from.find([':', '/'])?);
    let is_name = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.'))
        && !["file", "s3", "gs", "abfs", "abfss"].contains(&name);
    let is_prefix = if rest.starts_with(':') { !rest.starts_with("://") } else { name.contains('.') };
    (is_name && is_prefix).then_some(name)
}

fn read_remote(dataset: &mut Fields<'_>, kind: RemoteKind, from: &str, problems: &mut Problems) -> Option<Remote> {
    if let Some((path, _)) = dataset.get("columns") {
        problems.add(&path, "column types can be declared for files only: remove it");
    }
    let params = string_map(dataset, "params", problems);
    let bytes = from.len() + params.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
    let params = params.into_iter().map(|(name, value)| (name, Secret::new(value))).collect();
    let remote = Remote { kind, from: from.to_owned(), params };
    // These messages do not repeat `from`, which may contain a password.
    let is_url_based = matches!(kind, RemoteKind::DeltaLake | RemoteKind::Iceberg | RemoteKind::Http);
    let refusal = if bytes > MAX_BYTES {
        format!("`from` and `params` have {bytes} bytes, and the limit is {MAX_BYTES}")
    } else if !is_url_based && remote.target().starts_with("//") {
        "name the table or topic after the colon, as in postgres:public.orders; the server goes in `params`".to_owned()
    } else if Url::parse(remote.target()).is_ok_and(|url| url.password().is_some()) {
        "a password in the URL would be stored: give credentials in `params`, as ${secrets:NAME}".to_owned()
    } else {
        for problem in remote.problems() {
            let path = problem.param.map_or_else(|| dataset.path("from"), |name| dataset.path("params").key(&name));
            problems.add(&path, problem.message);
        }
        let is_ignored = |name: &&String| kind == RemoteKind::Postgres && super::remote::postgres::is_ignored(name);
        for name in remote.params.keys().filter(is_ignored) {
            let warning = "has no effect: Ancho manages connections and replication slots itself";
            problems.warn(&dataset.path("params").key(name), warning);
        }
        for name in remote.params.keys().filter(|name| kind == RemoteKind::Postgres && postgres::is_ignored(name)) {
            problems.warn(&dataset.path("params").key(name), "it has no effect in Ancho");
        }
        return Some(remote);
    };
    problems.add(&dataset.path("from"), refusal);
    None
}
