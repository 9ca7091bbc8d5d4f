//! Paths on the command line as the locations of one source.
use std::{
    fs,
    io::Read,
    path::{Component, Path, PathBuf},
};

use ancho_core::source::{FileFormat, Format, Location, SourceSpec, is_geojson_name};
use anyhow::{Context, bail, ensure};

use super::{options::FileOptions, unpack};

/// Extensions of text in any format.
const PLAIN_TEXT: [&str; 6] = ["txt", "log", "dat", "tab", "tbl", "psv"];

/// How the files are read, and where they are.
pub(super) struct Sources {
    pub(super) spec: SourceSpec,
    pub(super) locations: Vec<Location>,
}

/// Whether the path has wildcards that are not just part of an existing name.
pub(super) fn is_pattern(path: &Path) -> bool {
    path.to_string_lossy().contains(['*', '?', '[']) && !path.exists()
}

/// The reader of JSON heeds such a name too.
pub(super) fn is_geojson(path: &Path) -> bool {
    path.file_name().is_some_and(|name| is_geojson_name(&name.to_string_lossy()))
}

/// An absolute path without `..`. Other symbolic links stay, since their names may tell the format.
pub(super) fn absolute(written: &Path) -> anyhow::Result<PathBuf> {
    if written == Path::new("-") {
        return Ok(written.to_owned());
    }
    let name = written.display();
    ensure!(
        !written.to_string_lossy().contains("://"),
        "{name} is a URL: import reads local files; use COPY or a dataset"
    );
    let mut path = PathBuf::new();
    for part in std::path::absolute(written).with_context(|| format!("find {name}"))?.components() {
        path.push(part);
        if part == Component::ParentDir {
            path = fs::canonicalize(&path).with_context(|| format!("find {name}"))?;
        }
    }
    if !is_pattern(&path) {
        fs::metadata(&path).with_context(|| format!("read {name}"))?;
    }
    Ok(path)
}

/// The source of these absolute paths, which must have one format.
pub(super) fn sources(paths: &[PathBuf], options: &FileOptions) -> anyhow::Result<Sources> {
    let mut specs = Vec::new();
    for path in paths {
        let is_directory = path.is_dir();
        let example = match (options.states_format(), is_directory) {
            (true, _) => None,
            (false, true) => example_file(path)?,
            (false, false) => renamed_by_content(path)?,
        };
        let spec = options.source(example.as_deref().unwrap_or(path));
        let spec = spec.map_err(|error| error.context(&path.display().to_string()))?;
        // Joining nothing adds the slash that marks a directory.
        let location = if is_directory { path.join("") } else { path.clone() };
        specs.push(SourceSpec { from: Location::File(location.display().to_string()), ..spec });
    }
    let spec = specs.first().context("no file is named")?.clone();
    if let Some(other) = specs.iter().find(|other| other.format != spec.format) {
        bail!("{} and {} differ in format: import them one after the other", spec.from.path(), other.from.path());
    }
    Ok(Sources { spec, locations: specs.into_iter().map(|spec| spec.from).collect() })
}

/// For a text file whose extension tells no format, a path with the extension that its first bytes show.
fn renamed_by_content(path: &Path) -> anyhow::Result<Option<PathBuf>> {
    let is_plain = path.extension().is_some_and(|own| PLAIN_TEXT.iter().any(|known| own.eq_ignore_ascii_case(known)));
    if !is_plain || !path.is_file() {
        return Ok(None);
    }
    let mut head = Vec::new();
    fs::File::open(path)
        .and_then(|file| file.take(unpack::HEAD_BYTES).read_to_end(&mut head))
        .with_context(|| format!("read {}", path.display()))?;
    Ok(Some(path.with_file_name(unpack::name_by_content(&head))))
}

/// A file in the directory or its Hive directories whose extension tells the format of all.
fn example_file(directory: &Path) -> anyhow::Result<Option<PathBuf>> {
    let mut example: Option<(PathBuf, FileFormat)> = None;
    let (mut waiting, mut geojson) = (vec![directory.to_owned()], None);
    while let Some(directory) = waiting.pop() {
        let listing = || format!("list {}", directory.display());
        for entry in fs::read_dir(&directory).with_context(listing)? {
            let entry = entry.with_context(listing)?;
            let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
            if entry.file_type().with_context(listing)?.is_dir() {
                if name.contains('=') && !name.starts_with('.') {
                    waiting.push(path);
                }
            } else if !name.starts_with(['.', '_']) && Format::of_path(&name).is_some() {
                let format = FileOptions::default().source(&path)?.format;
                let (first, known) = example.get_or_insert_with(|| (path.clone(), format.clone()));
                ensure!(
                    *known == format,
                    "{} and {} differ in format: choose one with --format",
                    first.display(),
                    path.display()
                );
            } else if !name.starts_with(['.', '_']) && is_geojson(&path) {
                geojson = Some(path);
            }
        }
    }
    Ok(example.map(|(path, _)| path).or(geojson))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_file_has_the_format_of_its_first_bytes() {
        let dir = tempfile::tempdir().unwrap();
        for (name, text, format) in [("a.txt", "a;b\n1;2\n", Format::Csv), ("b.LOG", "{\"a\":1}\n", Format::Jsonl)] {
            let paths = [dir.path().join(name)];
            fs::write(&paths[0], text).unwrap();
            let found = sources(&paths, &FileOptions::default()).unwrap();
            assert_eq!(found.spec.read_options().unwrap().format, format);
            assert_eq!(found.locations, [Location::File(paths[0].display().to_string())]);
        }
    }

    #[test]
    fn a_directory_has_the_format_of_its_files() {
        let dir = tempfile::tempdir().unwrap();
        let paths = [dir.path().to_owned()];
        fs::create_dir(dir.path().join("k=1")).unwrap();
        for name in ["k=1/a.tsv", "_log.json", "README"] {
            fs::write(dir.path().join(name), "").unwrap();
        }
        let found = sources(&paths, &FileOptions::default()).unwrap();
        assert_eq!(found.spec.read_options().unwrap().csv.delimiter, Some(b'\t'));
        assert_eq!(found.locations, [Location::File(format!("{}/", dir.path().display()))]);

        fs::write(dir.path().join("b.parquet"), "").unwrap();
        let Err(error) = sources(&paths, &FileOptions::default()) else { panic!("two formats were taken") };
        assert!(error.to_string().contains("--format"), "{error}");
    }
}
