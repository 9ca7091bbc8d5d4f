//! Which of the files in a directory hold rows, judged by their names.
use ancho_core::source::{Format, ReadOptions};
use object_store::ObjectMeta;

/// Compressions that the text readers undo.
const READABLE: &[&str] = &["gz", "gzip", "zst", "zstd"];

const UNREADABLE: &[&str] = &["bz2", "xz", "lzma", "zip", "7z", "lz4", "lzo", "snappy", "sz", "br", "deflate"];

/// Extensions of delimited text that other text has too. The first that occurs is read, if there is no `.csv` file.
const DELIMITED: &[&str] = &["tsv", "tab", "tbl", "psv", "dat", "txt"];

/// Files that accompany data, without an extension or as `.txt`.
const COMPANIONS: &[&str] = &[
    "authors",
    "changelog",
    "checksums",
    "copying",
    "dockerfile",
    "licence",
    "license",
    "makefile",
    "manifest",
    "md5sums",
    "notice",
    "readme",
    "sha256sums",
    "success",
    "version",
];

/// What writers leave beside their files, by the convention of Hive and Spark: `.part.csv.crc`, `_temporary/`,
/// `_SUCCESS`. A directory or pattern does not name it, unless the pattern begins with that character too.
pub(super) fn is_hidden(name: &str) -> bool {
    name.starts_with('.') || (name.starts_with('_') && !name.contains('='))
}

/// The extensions of a format, the usual one first.
pub(crate) fn extensions(options: &ReadOptions) -> &'static [&'static str] {
    match options.format {
        Format::Parquet => &["parquet", "parq", "pq"],
        Format::Csv if options.csv.delimiter == Some(b'\t') => &["tsv", "tab", "csv"],
        Format::Csv => &["csv"],
        Format::Jsonl if options.is_geojson => &["geojson", "geojsonl", "json", "jsonl", "ndjson"],
        Format::Jsonl => &["jsonl", "ndjson", "json"],
        Format::Vortex => &["vortex"],
    }
}

/// The extension that the options ask for, in lower case and without its dot.
pub(super) fn wanted_extension(options: &ReadOptions) -> Option<String> {
    let extension = options.extension.as_deref()?.trim_start_matches('.');
    (!extension.is_empty()).then(|| extension.to_lowercase())
}

/// A file name in lower case, without the suffix of its compression, and that suffix.
fn decompressed(name: &str) -> (String, Option<&'static str>) {
    let name = name.to_lowercase();
    let known = name.rsplit_once('.').and_then(|(inner, suffix)| {
        let suffix = READABLE.iter().chain(UNREADABLE).copied().find(|known| *known == suffix)?;
        Some((inner.to_owned(), Some(suffix)))
    });
    known.unwrap_or((name, None))
}

/// The extension that a pattern spells out, as `dat` in `*.dat.gz`.
pub(super) fn extension_of(pattern: &str) -> Option<String> {
    let (name, _) = decompressed(pattern.rsplit('/').next()?);
    let (_, extension) = name.rsplit_once('.')?;
    extension.chars().all(char::is_alphanumeric).then(|| extension.to_owned())
}

/// Why a file is taken to hold rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    /// It has an extension of the format, or the one that was asked for.
    Extension,
    /// It has no extension, as the files of Hive and Trino.
    NoExtension,
    /// It has this one of [`DELIMITED`].
    Delimited(usize),
}

/// A file that may hold rows.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) file: ObjectMeta,
    pub(super) evidence: Evidence,
    /// The suffix that says that it is compressed.
    pub(super) compression: Option<&'static str>,
}

impl Candidate {
    /// Whether it is a delimited file that must not be skipped, as `.dat` and `.txt` files may be.
    fn is_surely_data(&self) -> bool {
        self.file.size > 0
            && matches!(self.evidence, Evidence::Delimited(at) if !matches!(DELIMITED[at], "dat" | "txt"))
    }

    /// Whether the name says that it is compressed in a way that the format's reader does not undo.
    pub(super) fn is_packed(&self, format: Format) -> bool {
        let text = matches!(format, Format::Csv | Format::Jsonl);
        self.compression.is_some_and(|suffix| !(text && READABLE.contains(&suffix)))
    }
}

/// Whether any has the extension of the format.
pub(super) fn any_has_extension(candidates: &[Candidate]) -> bool {
    candidates.iter().any(|candidate| candidate.evidence == Evidence::Extension)
}

/// The files that may hold rows. `spelled` is the extension in the pattern that found them.
pub(super) fn candidates(files: Vec<ObjectMeta>, options: &ReadOptions, spelled: Option<&str>) -> Vec<Candidate> {
    let wanted = wanted_extension(options).map(|extension| format!(".{extension}"));
    let judge = |file: ObjectMeta| {
        let full = file.location.filename()?;
        let (name, compression) = decompressed(full);
        let evidence = match (&wanted, name.rsplit_once('.')) {
            (Some(wanted), _) => (name.ends_with(wanted.as_str()) || full.to_lowercase().ends_with(wanted.as_str()))
                .then_some(Evidence::Extension)?,
            (None, Some((_, own))) if spelled == Some(own) || extensions(options).contains(&own) => Evidence::Extension,
            (None, Some((stem, own))) if options.format == Format::Csv && !COMPANIONS.contains(&stem) => {
                Evidence::Delimited(DELIMITED.iter().position(|known| *known == own)?)
            }
            (None, None) if file.size > 0 && !is_hidden(&name) && !COMPANIONS.contains(&name.as_str()) => {
                Evidence::NoExtension
            }
            (None, _) => return None,
        };
        Some(Candidate { file, evidence, compression })
    };
    let mut found: Vec<Candidate> = files.into_iter().filter_map(judge).collect();
    let best = best_evidence(&found);
    found.retain(|c| c.evidence == Evidence::NoExtension || Some(c.evidence) == best || c.is_surely_data());
    found
}

fn best_evidence(candidates: &[Candidate]) -> Option<Evidence> {
    candidates.iter().map(|c| c.evidence).filter(|evidence| *evidence != Evidence::NoExtension).min()
}

/// A delimited file of another kind than those that are read.
pub(super) fn of_another_kind(candidates: &[Candidate]) -> Option<&Candidate> {
    let best = best_evidence(candidates);
    candidates.iter().find(|c| c.is_surely_data() && Some(c.evidence) != best)
}
