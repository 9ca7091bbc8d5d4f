//! What a file scan reads, and how that is divided among streams.
use ancho_core::{
    error::{Error, Result},
    source::{Location, ReadOptions, S3Options},
};
use chrono::DateTime;
use object_store::{ObjectMeta, path::Path};
use serde::{Deserialize, Serialize};

use crate::Split;

/// Less work is not worth a stream of its own.
const MIN_SHARE: u64 = 1 << 20;

/// What opening a file costs, in bytes read.
const OPEN_COST: u64 = 64 << 10;

/// Files with at most so many rows, or at most [`MIN_SHARE`] bytes, are read by one stream and so keep their order.
const SMALL_FILE_ROWS: u64 = 8192;

/// Where the files are and how they are read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileOrigin {
    /// The source as the user wrote it, with the settings of a Google or Azure store.
    pub from: Location,
    /// How S3 is reached. Each scan has its own, as one query may read several buckets.
    pub s3: S3Options,
    pub options: ReadOptions,
}

impl FileOrigin {
    /// The name of a file in messages: a local path or a URL.
    #[must_use]
    pub fn name_of(&self, path: &str) -> String {
        let root = self.from.root();
        format!("{}{path}", root.strip_prefix("file://").unwrap_or(&root))
    }
}

/// The version of a file that was inspected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileVersion {
    pub path: String,
    size: u64,
    /// Seconds and nanoseconds since the epoch.
    modified: (i64, u32),
    e_tag: Option<String>,
    version: Option<String>,
}

impl From<&ObjectMeta> for FileVersion {
    fn from(meta: &ObjectMeta) -> Self {
        Self {
            path: meta.location.to_string(),
            size: meta.size,
            modified: (meta.last_modified.timestamp(), meta.last_modified.timestamp_subsec_nanos()),
            e_tag: meta.e_tag.clone(),
            version: meta.version.clone(),
        }
    }
}

impl FileVersion {
    /// As the store described it.
    ///
    /// # Errors
    /// The path is not valid, which that of a listed file always is.
    pub fn meta(&self) -> Result<ObjectMeta> {
        Ok(ObjectMeta {
            location: Path::parse(&self.path).map_err(|e| Error::internal(e.to_string()))?,
            last_modified: DateTime::from_timestamp(self.modified.0, self.modified.1).unwrap_or_default(),
            size: self.size,
            e_tag: self.e_tag.clone(),
            version: self.version.clone(),
        })
    }
}

/// For each column of a scan, its index among the columns of a file, if the file has it.
pub type ColumnMapping = Vec<Option<usize>>;

/// Splits of one file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanFile {
    pub file: FileVersion,
    /// From the inspection.
    pub layout: String,
    /// Index into the scan's mappings, which files with the same columns share.
    pub mapping: usize,
    /// Columns whose value is in the name of a Hive directory. Other columns that the file lacks are NULL.
    pub constants: Vec<(usize, String)>,
    /// In the file's order.
    pub splits: Vec<Split>,
    /// The order of the rows matters, so one stream reads all splits.
    pub in_order: bool,
}

impl ScanFile {
    /// Stored size of the splits.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.splits.iter().map(|split| split.bytes).fold(0, u64::saturating_add)
    }

    /// Rows of the splits, if known.
    #[must_use]
    pub fn rows(&self) -> Option<u64> {
        self.splits.iter().try_fold(0_u64, |rows, split| Some(rows.saturating_add(split.rows?)))
    }

    /// The runs of splits that may go to different streams.
    pub fn pieces(&self) -> impl Iterator<Item = &[Split]> {
        let small = self.bytes() <= MIN_SHARE || self.rows().is_some_and(|rows| rows <= SMALL_FILE_ROWS);
        self.splits.chunks(if self.in_order || small { self.splits.len().max(1) } else { 1 })
    }

    fn with_splits(&self, splits: &[Split]) -> Self {
        Self {
            file: self.file.clone(),
            layout: self.layout.clone(),
            mapping: self.mapping,
            constants: self.constants.clone(),
            splits: splits.to_vec(),
            in_order: self.in_order,
        }
    }
}

/// Exactly `count` groups of about equal work. Each takes consecutive splits, so one after the other they are in the
/// order of the files.
pub fn divide<'a>(files: impl Iterator<Item = &'a ScanFile>, count: usize) -> Vec<Vec<ScanFile>> {
    let cost = |splits: &[Split]| splits.iter().map(|split| split.bytes).fold(OPEN_COST, u64::saturating_add);
    let mut pieces: Vec<(usize, &ScanFile, &[Split])> = Vec::new();
    for (number, file) in files.enumerate() {
        pieces.extend(file.pieces().map(|splits| (number, file, splits)));
    }
    let mut left = pieces.iter().map(|(_, _, splits)| cost(splits)).fold(0, u64::saturating_add);
    let mut pieces = pieces.into_iter().peekable();
    let mut groups = Vec::with_capacity(count);
    for remaining in (1..=count as u64).rev() {
        let share = if remaining == 1 { u64::MAX } else { (left / remaining).max(MIN_SHARE) };
        let mut group: Vec<ScanFile> = Vec::new();
        let (mut taken, mut previous) = (0_u64, None);
        while let Some((number, file, splits)) =
            pieces.next_if(|(_, _, splits)| taken == 0 || taken.saturating_add(cost(splits) / 2) <= share)
        {
            taken = taken.saturating_add(cost(splits));
            match group.last_mut() {
                Some(last) if previous == Some(number) => last.splits.extend_from_slice(splits),
                _ => group.push(file.with_splits(splits)),
            }
            previous = Some(number);
        }
        left = left.saturating_sub(taken);
        groups.push(group);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// A file of equal splits.
    fn file(path: &str, splits: u64, bytes: u64, rows: u64) -> ScanFile {
        let split = |n: u64| Split { range: n..n + 1, first: n * rows + 1, rows: Some(rows), bytes };
        let e_tag = Some("tag".to_owned());
        ScanFile {
            file: FileVersion { path: path.into(), size: splits * bytes, modified: (7, 8), e_tag, version: None },
            layout: String::new(),
            mapping: 0,
            constants: Vec::new(),
            splits: (0..splits).map(split).collect(),
            in_order: false,
        }
    }

    #[test]
    fn splits_are_divided_evenly_and_stay_in_order() {
        let large = || file("a", 8, 16 * MIB, 100_000);
        for (files, expected) in [
            (vec![large()], [2, 2, 2, 2]),
            (vec![file("a", 2, 16 * MIB, 100_000)], [1, 1, 0, 0]),
            (vec![ScanFile { in_order: true, ..large() }, file("b", 1, 16 * MIB, 100_000)], [8, 1, 0, 0]),
            (vec![file("few rows", 8, 16 * MIB, 10)], [8, 0, 0, 0]),
            (vec![file("a", 3, 100, 10_000), file("b", 1, 100, 1), file("empty", 0, 0, 0)], [4, 0, 0, 0]),
            (Vec::new(), [0, 0, 0, 0]),
        ] {
            let groups = divide(files.iter(), 4);
            let counts: Vec<usize> = groups.iter().map(|group| group.iter().map(|f| f.splits.len()).sum()).collect();
            assert_eq!(counts, expected);
            let flat = |files: &[ScanFile]| -> Vec<(String, u64)> {
                files.iter().flat_map(|f| f.splits.iter().map(move |s| (f.file.path.clone(), s.first))).collect()
            };
            assert_eq!(flat(&groups.concat()), flat(&files));
        }
    }

    #[test]
    fn a_file_version_round_trips() {
        let version = file("odd %[1]/München%20.csv", 1, 5, 1).file;
        assert_eq!(FileVersion::from(&version.meta().unwrap()), version);
    }
}
