//! Inspects listed files and merges their columns into one schema.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{
    error::{Error, ErrorKind, Result, panic_text},
    object_stores::SourceFile,
    parameters::{CSV_HAS_HEADER, TypeFlag},
    source::{Format, ReadOptions},
};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::runtime::SpawnedTask;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::{ObjectMeta, ObjectStore};

use crate::{
    Columns, Inspect, Inspection,
    columns::Known,
    hive::{self, Directory},
    is_text, lacks_header,
    merge::{Detail, Merger, Placement, check_digits},
    note::{Note, Notes, Subject},
    scan::{ColumnMapping, FileOrigin, FileVersion, ScanFile},
};

/// Files of which only the footer is read, inspected at the same time.
const FOOTERS_AT_ONCE: usize = 16;

/// The same for text files, which are read whole and need buffers.
const TEXTS_AT_ONCE: usize = 4;

/// Inspected files with one schema.
pub struct Survey {
    pub schema: SchemaRef,
    /// For each field of `schema`, its index in the mappings and in the files' constants.
    pub order: Vec<usize>,
    pub mappings: Vec<ColumnMapping>,
    pub files: Vec<ScanFile>,
    /// The files' own types of the columns to which `unsupported_type_action` applies.
    pub unsupported: HashMap<String, DataType>,
    /// An error if a column that must keep its values would not. For `COPY`, it is `Unsupported`.
    pub exact: Result<()>,
    /// What was decided about the files without being stated, as sentences.
    pub notes: Vec<String>,
}

/// A listed file and what is to be found out about it.
struct Listed {
    file: SourceFile,
    directories: Vec<Directory>,
    wanted: Inspect,
    notes: Vec<Note>,
    details: Vec<Detail>,
}

/// Fails if a file cannot be read or does not fit `columns`. `key` names the columns of the primary key.
pub async fn survey(
    origin: &FileOrigin,
    store: &Arc<dyn ObjectStore>,
    found: Vec<ObjectMeta>,
    one_location: bool,
    (columns, key): (Columns, &[String]),
) -> Result<Survey> {
    let from = &origin.from;
    let options = Arc::new(origin.options.clone());

    let inferred = matches!(columns, Columns::Inferred { .. });
    let must_share = inferred && options.format == Format::Csv;
    let has_header = options.format == Format::Csv && options.csv.has_header;
    let (is_copy, known) = (columns.is_copy(), Arc::new(columns.known()));
    let mut merger = Merger::new(columns, lacks_header(&options));
    let mut listed = Vec::new();
    for meta in found {
        // A text file without a byte has no rows and no columns; in a binary format it is corrupt.
        if meta.size == 0 && is_text(&options) {
            continue;
        }
        let path = meta.location.to_string();
        let named_alone = one_location && path == from.path().trim_start_matches('/');
        let has_directories = options.hive_partitioning && !(named_alone && inferred);
        let directories = if has_directories { hive::directories(&path) } else { Vec::new() };
        // Without a header, a file that is named alone is first expected to have all columns.
        let wanted = merger.inspect(if named_alone { &[] } else { directories.as_slice() });
        let file = SourceFile::new(Arc::clone(store), meta, origin.name_of(&path));
        listed.push(Listed { file, wanted, directories, notes: Vec::new(), details: Vec::new() });
    }

    let at_once = if is_text(&options) { TEXTS_AT_ONCE } else { FOOTERS_AT_ONCE };
    let mut inspected = inspect_all(listed, Arc::clone(&options), known, at_once);
    let mut mappings: HashMap<ColumnMapping, usize> = HashMap::new();
    let (mut files, mut any_column, mut notes) = (Vec::new(), false, Notes::default());
    let mut changed = None;
    while let Some((Listed { file, directories, notes: more, details, .. }, inspection)) = inspected.try_next().await? {
        let columns = &inspection.columns;
        if columns.is_empty() && inspection.splits.is_empty() {
            continue;
        }
        if must_share && any_column && !columns.is_empty() && !merger.knows_any(columns) {
            return Err(Error::invalid(format!(
                "file {} shares no column with the files before it, so its first line may be a row; add a \
                 header, set {CSV_HAS_HEADER} to false if no file has one, or load the files separately",
                file.name()
            )));
        }
        any_column |= !columns.is_empty();
        if is_copy && has_header && !columns.is_empty() && directories.is_empty() && !merger.knows_any(columns) {
            return Err(Error::invalid(format!(
                "file {} has a column `{}`, and none of those to load; if its first line is a row, set \
                 {CSV_HAS_HEADER} to false",
                file.name(),
                columns[0].name
            )));
        }
        let Placement { mapping, constants } =
            merger.add(file.name(), columns, details, &directories).map_err(|error| with_remedies(error, &more))?;
        notes.add(file.name(), more, &mapping);
        for (index, field) in merger.exact_in(&mapping) {
            match check_digits(&file, &options, &inspection, index, &field).await {
                // A later column may have a value that does not convert at all.
                Err(error) if is_copy && error.kind == ErrorKind::Invalid => changed = Some(error),
                checked => checked?,
            }
        }
        let Inspection { splits, layout, .. } = inspection;
        let next = mappings.len();
        let mapping = *mappings.entry(mapping).or_insert(next);
        let file = FileVersion::from(file.meta());
        files.push(ScanFile { file, layout, mapping, constants, splits, in_order: false });
    }
    if !any_column && !is_copy {
        return Err(Error::invalid(format!("{from} holds empty files only, which do not tell the columns")));
    }

    let remarks = merger.settle(key, options.infers_only_strings);
    let mixed = notes.mixed_spellings();
    let marked = notes.marked_keys(key.iter().filter_map(|name| merger.find(name)));
    for column in mixed.iter().map(|(column, _)| *column).chain(marked) {
        merger.keep_text(column);
    }
    let mut given = Arc::unwrap_or_clone(merger.inspect(&[]).names.unwrap_or_default());
    if options.infers_only_strings {
        given.extend(merger.keep_all_text());
    }
    let (schema, order) = merger.finish(&from.to_string())?;
    let mut mappings: Vec<(ColumnMapping, usize)> = mappings.into_iter().collect();
    mappings.sort_by_key(|(_, number)| *number);
    let mappings = mappings.into_iter().map(|(mapping, _)| mapping).collect();
    let unsupported = merger.unsupported(&schema, &order);
    check_spellings(&schema, &order, &mixed)?;
    let notes = [notes.sentences(&schema, &order, &given, files.len()), remarks].concat();
    let exact = match changed.map_or_else(|| merger.check_exact(), Err) {
        Err(error) if is_copy => Err(Error::unsupported(error.message)),
        exact => exact,
    };
    Ok(Survey { schema, order, mappings, files, unsupported, exact, notes })
}

fn with_remedies(mut error: Error, notes: &[Note]) -> Error {
    for note in notes.iter().filter(|note| note.subject == Subject::Remedy) {
        error.message = format!("{}. Note that {}", error.message, note.text);
    }
    error
}

/// Fails if a column must be read as dates or numbers although the files disagree on their spelling.
fn check_spellings(schema: &Schema, order: &[usize], mixed: &[(usize, String)]) -> Result<()> {
    for (field, column) in schema.fields().iter().zip(order) {
        if (field.data_type().is_temporal() || field.data_type().is_numeric())
            && let Some((_, why)) = mixed.iter().find(|(mixed, _)| mixed == column)
        {
            let advice = format!("load the files separately, or declare the column as TEXT{TypeFlag}");
            return Err(Error::invalid(format!("column `{}` {why}; {advice}", field.name())));
        }
    }
    Ok(())
}

/// Inspects files in parallel, and returns them in order.
fn inspect_all(
    listed: Vec<Listed>,
    options: Arc<ReadOptions>,
    known: Arc<Known>,
    at_once: usize,
) -> stream::BoxStream<'static, Result<(Listed, Inspection)>> {
    stream::iter(listed)
        .map(move |listed| inspect(listed, Arc::clone(&options), Arc::clone(&known)))
        .buffered(at_once)
        .boxed()
}

async fn inspect(listed: Listed, options: Arc<ReadOptions>, known: Arc<Known>) -> Result<(Listed, Inspection)> {
    let (file, wanted) = (listed.file.clone(), listed.wanted.clone());
    let work = async move { crate::inspect_with_notes(&file, &options, &wanted, &known).await };
    match SpawnedTask::spawn(work).await {
        Ok(inspected) => {
            inspected.map(|(inspection, notes, details)| (Listed { notes, details, ..listed }, inspection))
        }
        // A corrupt file may make a library panic.
        Err(stopped) => Err(match stopped.try_into_panic() {
            Ok(panic) => Error::invalid(format!("file {} cannot be read: {}", listed.file.name(), panic_text(&*panic))),
            Err(_) => Error::unavailable("the scheduler is stopping"),
        }),
    }
}
