//! Reads `from` and `params` of a dataset whose source may be remote. Statements read files only, through [`SourceSpec::of`].
use url::Url;

use super::{
    FileFormat, Location, Secret, SourceSpec,
    columns::read_columns,
    http_file,
    remote::{Remote, RemoteKind, SUPPORTED, http, mapping},
};
use crate::{
    runtime::error::Result,
    table::fields::{Fields, Problems, string_map},
};

/// Limit on `from` and `params` together: they are in every copy of the cluster's state.
const MAX_BYTES: usize = 64 << 10;

/// Connectors of the spec format that Ancho lacks, and what to use instead.
const ALTERNATIVES: &[(&str, &str)] = &[("cayenne", "Cayenne tables are created with CREATE TABLE")];

impl Location {
    /// The local files that using the location opens.
    pub fn local_paths(&self) -> Result<Vec<String>> {
        match self {
            Self::File(path) => Ok(vec![path.clone()]),
            Self::S3 { .. } => Ok(Vec::new()),
            Self::Cloud(cloud) => cloud.local_files().map(Secret::resolve).collect(),
            Self::Remote(remote) => (remote.kind.declaration().local_paths)(remote),
        }
    }
}

impl SourceSpec {
    /// The source, unless it consists of files in a file system or object store.
    #[must_use]
    pub fn remote(&self) -> Option<&Remote> {
        match &self.from {
            Location::Remote(remote) => Some(remote),
            Location::File(_) | Location::S3 { .. } | Location::Cloud(_) => None,
        }
    }

    /// The same without a file at a URL, whose columns are found as those of other files are.
    #[must_use]
    pub fn remote_table(&self) -> Option<&Remote> {
        self.remote().filter(|_| self.format == FileFormat::Remote)
    }

    /// Reads `from`, `params` and `columns` of a dataset.
    pub(crate) fn read_any(dataset: &mut Fields<'_>, problems: &mut Problems) -> Option<Self> {
        let from = dataset.get("from").and_then(|(_, from)| from.as_str()).unwrap_or_default().trim();
        if let Some(kind) = RemoteKind::of(from) {
            return read_remote(dataset, kind, from, problems);
        }
        let Some(connector) = other_connector(from) else { return Self::read(dataset, problems) };
        let _ = (dataset.get("params"), dataset.get("columns"));
        let instead = alternative(connector).unwrap_or(SUPPORTED);
        problems.add(&dataset.path("from"), format!("the connector `{connector}` is not supported: {instead}"));
        None
    }
}

fn alternative(connector: &str) -> Option<&'static str> {
    ALTERNATIVES.iter().find(|(known, _)| *known == connector).map(|(_, instead)| *instead)
}

/// The name in `connector:table` or `connector.example/path`. URLs and paths are left to [`Location::parse`].
fn other_connector(from: &str) -> Option<&str> {
    if alternative(from).is_some() {
        return Some(from);
    }
    let (name, rest) = from.split_at(from.find([':', '/'])?);
    let is_name = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.'))
        && !["file", "s3", "gs", "abfs", "abfss"].contains(&name);
    let is_prefix = if rest.starts_with(':') { !rest.starts_with("://") } else { name.contains('.') };
    (is_name && is_prefix).then_some(name)
}

fn read_remote(dataset: &mut Fields<'_>, kind: RemoteKind, from: &str, problems: &mut Problems) -> Option<SourceSpec> {
    let params = string_map(dataset, "params", problems);
    let bytes = from.len() + params.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
    let params = params.into_iter().map(|(name, value)| (name, Secret::new(value))).collect();
    let mut remote = Remote { kind, from: from.to_owned(), params };
    let file = if kind == RemoteKind::Http { http::file_path(&remote) } else { None };
    let (format, columns) = match file {
        Some(path) => (http_file::read(dataset, &mut remote, path, problems), Vec::new()),
        None => (Some(FileFormat::Remote), read_columns(dataset, problems)),
    };
    let bytes = bytes + columns.iter().map(|(name, sql)| name.len() + sql.len()).sum::<usize>();
    // These messages do not repeat `from`, which may contain a password.
    let refusal = if bytes > MAX_BYTES {
        format!("`from` and `params` have {bytes} bytes, and the limit is {MAX_BYTES}")
    } else if kind.is_database() && remote.target().starts_with("//") {
        "name the table or topic after the colon, as in postgres:public.orders; the server goes in `params`".to_owned()
    } else if Url::parse(remote.target()).is_ok_and(|url| url.password().is_some()) {
        "a password in the URL would be stored: give credentials in `params`, as ${secrets:NAME}".to_owned()
    } else {
        for problem in remote.problems() {
            let url = problem.param.as_ref().filter(|name| name.ends_with("_connection_string"));
            if url.and_then(|name| remote.params.get(name)).is_some_and(Secret::is_url_without_secret) {
                continue;
            }
            let path = problem.param.map_or_else(|| dataset.path("from"), |name| dataset.path("params").key(&name));
            problems.add(&path, problem.message);
        }
        for name in remote.params.keys().filter(|name| (kind.declaration().is_ignored)(name)) {
            problems.warn(&dataset.path("params").key(name), "it has no effect in Ancho");
        }
        mapping::set_written_types(&mut remote, columns);
        return Some(SourceSpec { from: Location::Remote(remote), format: format?, s3: None });
    };
    problems.add(&dataset.path("from"), refusal);
    None
}
