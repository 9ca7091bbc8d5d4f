//! Where the rows of a dataset come from, and how to read them.
pub(crate) mod cloud;
mod columns;
mod connector;
mod data_format;
mod format;
mod format_params;
mod http_file;
pub mod json_path;
mod location;
mod options;
pub(crate) mod prefix;
pub mod remote;
mod s3;
pub mod secret;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};
use serde_norway::{Mapping, Value};

use self::{cloud::Cloud, columns::read_columns, format_params::read_format, prefix::snapshot_prefix, s3::read_s3};
pub use self::{
    data_format::{Format, is_geojson_name},
    format::{CsvOptions, FileFormat},
    location::Location,
    options::{Compression, CsvDialect, ReadOptions, long_option_name},
    s3::{S3Options, s3_options},
    secret::Secret,
};
use crate::{
    runtime::error::Error,
    table::fields::{Fields, KeyPath, Problems, SpecError, string_map},
    values::parameters::Parameter,
};

/// A checked source.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SourceSpec {
    /// A file, a folder (ends with `/`), a glob or a remote source.
    pub from: Location,
    /// How the files are read.
    pub format: FileFormat,
    /// How S3 is reached; `None` for other stores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Options>,
}

/// Parameters of sources that the format knows and Ancho does not offer yet.
const NOT_YET: &[&str] = &["schema_source_path"];

impl SourceSpec {
    /// In [`Self::of`], each parameter of this name is an item of the list `csv_null`.
    pub const NULL_ITEM: &'static str = "csv_null[]";

    /// Of a location and parameters by the names that datasets have for them.
    ///
    /// # Errors
    /// `Invalid`, with every problem found.
    pub fn of(from: &str, params: impl IntoIterator<Item = (String, String)>) -> Result<Self, Error> {
        Self::checked(from, params).map_err(|(_, error)| error)
    }

    /// The error comes with the parameter of its first problem.
    fn checked(
        from: &str,
        params: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, (Option<String>, Error)> {
        let text = |text: String| Value::String(text);
        let (nulls, params): (Vec<_>, Vec<_>) = params.into_iter().partition(|(name, _)| name == Self::NULL_ITEM);
        let nulls: Vec<Value> = nulls.into_iter().map(|(_, null)| text(null)).collect();
        let nulls = (!nulls.is_empty()).then(|| (text("csv_null".into()), Value::Sequence(nulls)));
        let params = params.into_iter().map(|(name, value)| (text(name), text(value))).chain(nulls);
        let document = Value::Mapping(Mapping::from_iter([
            (text("from".into()), text(from.into())),
            (text("params".into()), Value::Mapping(params.collect())),
        ]));
        let mut problems = Problems::default();
        let fields = Fields::open(KeyPath::root(), &document, "the source", &mut problems);
        let source = fields.and_then(|mut fields| Self::read(&mut fields, &mut problems));
        if source.as_ref().is_some_and(Self::is_published) {
            let error = Error::invalid("file_format: snapshots are read by datasets only; write `parquet` or `csv`");
            return Err((Some("file_format".to_owned()), error));
        }
        let told = |problem: &SpecError| match problem.path.strip_prefix("params.") {
            Some(name) => format!("{}: {}", Parameter(name), problem.message),
            None => problem.message.clone(),
        };
        let problems = problems.into_errors();
        let param = problems.first().and_then(|problem| problem.path.strip_prefix("params.")).map(str::to_owned);
        let problems: Vec<String> = problems.iter().map(told).collect();
        source.filter(|_| problems.is_empty()).ok_or_else(|| (param, Error::invalid(problems.join("; "))))
    }

    /// Whether it is what another cluster publishes.
    #[must_use]
    pub fn is_published(&self) -> bool {
        self.format == FileFormat::Snapshot
    }

    /// How its files are read; `None` for snapshots and remote tables.
    #[must_use]
    pub fn read_options(&self) -> Option<ReadOptions> {
        self.format.options()
    }

    /// The parameters that say whether CSV files have a header.
    pub const HEADER_PARAMS: [&'static str; 2] = [options::HAS_HEADER, "tsv_has_header"];

    /// Lets the lines of CSV files tell their header, which is the default for reading. It is not applied when the
    /// parameters are read, since files are written with a header, and stored datasets keep their setting.
    pub fn detect_header(&mut self) {
        if let Some(options) = self.read_options().filter(|options| options.format == Format::Csv) {
            self.format = FileFormat::Files(Box::new(ReadOptions { detects_header: true, ..options }));
        }
    }

    /// Whether both may have been declared with the same words. [`FileFormat::Csv`] does not record whether its comma
    /// was stated, so it also matches the options that state one.
    #[must_use]
    pub fn same_source(&self, other: &Self) -> bool {
        let states_comma = |silent: &Self, stated: &Self| {
            matches!(&silent.format, FileFormat::Csv(csv) if csv.delimiter == ',')
                && silent.read_options().is_some_and(|mut options| {
                    options.csv.delimiter = Some(b',');
                    stated.read_options() == Some(options)
                })
        };
        self.from == other.from
            && self.s3 == other.s3
            && (self.format == other.format || states_comma(self, other) || states_comma(other, self))
    }

    /// Reads `from`, `params` and `columns` of files or snapshots.
    fn read(dataset: &mut Fields<'_>, problems: &mut Problems) -> Option<Self> {
        if let Some(url) = dataset.get("from").and_then(|(_, from)| from.as_str()).filter(|url| Cloud::takes(url))
            && dataset.get("params").is_some_and(|(_, params)| params["file_format"] == "snapshot")
        {
            let mut params = string_map(dataset, "params", problems);
            params.remove("file_format");
            refuse_columns(dataset, problems);
            let cloud =
                Cloud::parse(url.trim(), &params).map_err(|problem| problems.add(&dataset.path("from"), problem));
            return Some(Self { from: Location::Cloud(cloud.ok()?), format: FileFormat::Snapshot, s3: None });
        }
        let mut from = read_from(dataset, problems);
        let empty = Value::Mapping(Mapping::new());
        let (path, value) = dataset.get("params").unwrap_or((dataset.path("params"), &empty));
        let mut value = value.clone();
        if let (Some(Location::Cloud(cloud)), Value::Mapping(params)) = (&mut from, &mut value) {
            cloud.take_params(params, &path, problems);
        }
        if value.get("csv_null").is_some_and(Value::is_null) {
            problems.add(&path.key("csv_null"), "YAML reads this as no value: write it in quotes, as in 'NULL'");
        }
        let columns = if value["file_format"] == "snapshot" {
            refuse_columns(dataset, problems);
            Vec::new()
        } else {
            read_columns(dataset, problems)
        };
        let mut params = Fields::open(path, &value, "`params`", problems)?;
        let format = read_format(&mut params, from.as_ref(), columns, problems);
        let s3 = read_s3(&mut params, from.as_ref(), problems);
        if format == Some(FileFormat::Snapshot) {
            if s3.as_ref().is_some_and(|s3| s3.is_public) {
                problems.add(&params.path("s3_auth"), s3::NOT_FOR_SNAPSHOTS);
            }
            // The dataset reads it.
            let _ = params.get("s3_queue_url");
        }
        params.finish(NOT_YET, problems);
        let source = Self { from: from?, format: format?, s3 };
        if source.is_published()
            && let Err(problem) = snapshot_prefix(source.from.clone())
        {
            problems.add(&dataset.path("from"), problem);
        }
        Some(source)
    }
}

fn refuse_columns(dataset: &mut Fields<'_>, problems: &mut Problems) {
    if let Some((path, _)) = dataset.get("columns") {
        problems.add(&path, "the source is a snapshot, which has its own column types: remove it");
    }
}

fn read_from(dataset: &mut Fields<'_>, problems: &mut Problems) -> Option<Location> {
    if dataset.get("from").is_none() {
        problems.add(&dataset.path("from"), "missing: name the source, file:///absolute/path or s3://bucket/prefix/");
        return None;
    }
    let (path, text) = dataset.text("from", problems)?;
    Location::parse(text).map_err(|message| problems.add(&path, message)).ok()
}
