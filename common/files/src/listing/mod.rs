//! Finds the files that a source names: one file, a directory or a pattern.
//!
//! DataFusion's listing is not used: it remembers old listings, and its patterns match single names only.
pub(crate) mod names;
mod pattern;
mod table_formats;
#[cfg(test)]
mod tests;

use std::collections::HashSet;

use ancho_core::{
    error::{Error, ErrorKind, Result, StoreResponse, store_kind},
    object_stores::head,
    parameters::FILE_EXTENSION,
    source::{Format, Location, ReadOptions},
};
use futures::{TryStreamExt, future::try_join_all};
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, path::Path};

use self::{
    names::{Candidate, Evidence, any_has_extension, candidates, is_hidden},
    pattern::{Expansion, expand, is_pattern},
};

/// Requests made at the same time.
const AT_ONCE: usize = 16;

/// The files that a location names, at least one, sorted by path.
///
/// # Errors
/// `NotFound` if there is none: a typing error must not load as an empty table. `Invalid` if rows would be left out, or
/// the files belong to a table format.
pub async fn list(store: &dyn ObjectStore, from: &Location, options: &ReadOptions) -> Result<Vec<ObjectMeta>> {
    let usual = names::wanted_extension(options).unwrap_or_else(|| names::extensions(options)[0].to_owned());
    let listing = Listing { store, from, options, usual };
    let path = from.path().trim_start_matches('/');
    let mut files = if is_pattern(path) {
        listing.pattern_or_name(path).await?
    } else if path.is_empty() || path.ends_with('/') {
        listing.directory(path).await?
    } else {
        listing.file(path).await?
    };
    files.sort_by(|a, b| a.location.cmp(&b.location));
    Ok(files)
}

struct Listing<'a> {
    store: &'a dyn ObjectStore,
    from: &'a Location,
    options: &'a ReadOptions,
    /// The extension that messages name.
    usual: String,
}

impl Listing<'_> {
    fn failed(&self, error: &object_store::Error) -> Error {
        unreadable(self.from, error)
    }

    /// A single file is read whatever its extension is.
    async fn file(&self, path: &str) -> Result<Vec<ObjectMeta>> {
        let path = parse(path).map_err(|e| self.failed(&e))?;
        match head(self.store, &path).await {
            Ok(file) => self.named(file).await,
            Err(error) if store_kind(&error) == ErrorKind::NotFound => {
                Err(Error::not_found(format!("{} is no file; check the path, and end a directory with `/`", self.from)))
            }
            Err(error) => Err(self.failed(&error)),
        }
    }

    async fn named(&self, file: ObjectMeta) -> Result<Vec<ObjectMeta>> {
        let found = candidates(vec![file.clone()], self.options, None);
        if any_has_extension(&found) { self.readable(found).await } else { Ok(vec![file]) }
    }

    /// Brackets and question marks also occur in names, as in `report[1].csv`. What exists under that name is meant.
    async fn pattern_or_name(&self, path: &str) -> Result<Vec<ObjectMeta>> {
        if !path.contains('*')
            && let Ok(literal) = parse(path)
        {
            if path.ends_with('/') {
                let listed = self.store.list_with_delimiter(Some(&literal)).await;
                if listed.is_ok_and(|listed| !listed.objects.is_empty() || !listed.common_prefixes.is_empty()) {
                    return self.directory(path).await;
                }
            } else if let Ok(file) = self.store.head(&literal).await {
                return self.named(file).await;
            }
        }
        self.pattern(path).await
    }

    async fn pattern(&self, path: &str) -> Result<Vec<ObjectMeta>> {
        let Self { from, usual, .. } = self;
        let matched = expand(self.store, path).await.map_err(|e| match e {
            Expansion::Pattern(e) => Error::invalid(format!("{from} is not a pattern of paths: {e}")),
            Expansion::Store(e) => self.failed(&e),
        })?;
        let spelled = names::extension_of(path);
        let found = candidates(without_directory_markers(matched), self.options, spelled.as_deref());
        let fixed: Vec<&str> = path.split('/').filter(|p| !p.is_empty()).take_while(|p| !is_pattern(p)).collect();
        self.refuse_table_formats(&fixed.join("/"), &found, &[]).await?;
        let files = self.readable(found).await?;
        if files.is_empty() {
            let extension = names::wanted_extension(self.options).or(spelled).unwrap_or_else(|| usual.clone());
            return Err(Error::not_found(format!("no `.{extension}` file matches {from}; check the pattern")));
        }
        Ok(files)
    }

    async fn directory(&self, path: &str) -> Result<Vec<ObjectMeta>> {
        let Self { from, usual, .. } = self;
        let directory = parse(path).map_err(|e| self.failed(&e))?;
        let listed: Vec<ObjectMeta> =
            self.store.list(Some(&directory)).try_collect().await.map_err(|e| self.failed(&e))?;
        let (mut direct, mut nested) = (Vec::new(), Vec::new());
        for file in without_directory_markers(listed) {
            match is_direct(&directory, &file.location) {
                Some(true) => direct.push(file),
                Some(false) => nested.push(file),
                None => {}
            }
        }
        let (direct, nested) = (candidates(direct, self.options, None), candidates(nested, self.options, None));
        self.refuse_table_formats(directory.as_ref(), &direct, &nested).await?;
        // To read them or to skip them would both be a guess.
        let plain = any_has_extension(&direct);
        let doubtful =
            |c: &&Candidate| !c.is_packed(self.options.format) && (c.evidence == Evidence::Extension || !plain);
        if let Some(nested) = nested.iter().find(doubtful) {
            return Err(Error::invalid(format!(
                "{from} holds files in subdirectories, such as /{}; write `{from}**` to read those as well, or \
                 `{from}*` for the files of the directory itself",
                nested.file.location
            )));
        }
        let files = self.readable(direct).await?;
        if files.is_empty() {
            return Err(Error::not_found(format!(
                "{from} holds no `.{usual}` file; check the path, or name another extension with `{}`{}",
                FILE_EXTENSION.0,
                FILE_EXTENSION.flag()
            )));
        }
        Ok(files)
    }

    async fn refuse_table_formats(&self, root: &str, direct: &[Candidate], nested: &[Candidate]) -> Result<()> {
        let files: Vec<&str> = direct.iter().chain(nested).map(|c| c.file.location.as_ref()).collect();
        if self.options.format != Format::Parquet || files.is_empty() {
            return Ok(());
        }
        table_formats::refuse(self.store, self.from, root, &files).await
    }

    /// The candidates that are read.
    async fn readable(&self, candidates: Vec<Candidate>) -> Result<Vec<ObjectMeta>> {
        if let Some(other) = names::of_another_kind(&candidates) {
            return Err(Error::invalid(format!(
                "{} holds delimited files of several kinds, such as /{}; choose one with `{}`{}",
                self.from,
                other.file.location,
                FILE_EXTENSION.0,
                FILE_EXTENSION.flag()
            )));
        }
        let plain = any_has_extension(&candidates);
        let mut files = Vec::with_capacity(candidates.len());
        for candidates in candidates.chunks(AT_ONCE) {
            let mut checks = Vec::with_capacity(candidates.len());
            for candidate in candidates {
                checks.push(self.is_read(candidate, plain && candidate.evidence == Evidence::NoExtension));
            }
            let read = try_join_all(checks).await?;
            files.extend(candidates.iter().zip(read).filter(|(_, read)| *read).map(|(c, _)| c.file.clone()));
        }
        Ok(files)
    }

    /// A `stray` file has no extension although others have. It is skipped if it is plainly of another kind.
    async fn is_read(&self, candidate: &Candidate, stray: bool) -> Result<bool> {
        let (file, format) = (&candidate.file, self.options.format);
        let magic: Option<&[u8]> = match format {
            Format::Parquet => Some(b"PAR1"),
            Format::Vortex => Some(b"VTXF"),
            Format::Csv | Format::Jsonl => None,
        };
        if !(candidate.is_packed(format) || (stray && magic.is_some())) {
            return Ok(true);
        }
        // Names such as `x.parquet.gzip` often tell how the pages inside are compressed.
        if let Some(magic) = magic.filter(|_| file.size >= 4) {
            let start = self.store.get_range(&file.location, 0..4).await.map_err(|e| self.failed(&e))?;
            if start.starts_with(magic) {
                return Ok(true);
            }
        }
        if stray {
            return Ok(false);
        }
        let instead = if magic.is_some() { "" } else { ", compress it with gzip or zstd" };
        Err(Error::invalid(format!(
            "{} names /{}, whose compression is not supported; decompress it{instead}, or leave it out with a pattern \
             such as `*.{}`",
            self.from, file.location, self.usual
        )))
    }
}

/// Whether a file belongs to the directory itself, as those in Hive directories do too; `None` if it is hidden.
fn is_direct(directory: &Path, file: &Path) -> Option<bool> {
    let parts: Vec<_> = file.prefix_match(directory)?.collect();
    let (name, between) = parts.split_last()?;
    let hidden = is_hidden(name.as_ref()) || between.iter().any(|part| is_hidden(part.as_ref()));
    (!hidden).then(|| between.iter().all(|part| part.as_ref().contains('=')))
}

/// Some writers put an empty object where a directory is, and Spark calls its directories `x.parquet`.
fn without_directory_markers(mut files: Vec<ObjectMeta>) -> Vec<ObjectMeta> {
    if files.iter().any(|file| file.size == 0) {
        let mut directories = HashSet::new();
        for file in &files {
            let path: &str = file.location.as_ref();
            directories.extend(path.match_indices('/').map(|(end, _)| path[..end].to_owned()));
        }
        files.retain(|file| file.size > 0 || !directories.contains(&file.location.to_string()));
    }
    files
}

fn unreadable(from: &Location, error: &object_store::Error) -> Error {
    use object_store::Error as Cause;
    let refusal = StoreResponse::of(error).filter(StoreResponse::is_refusal);
    let cause = match (error, refusal) {
        (Cause::PermissionDenied { .. } | Cause::Unauthenticated { .. } | Cause::NotFound { .. }, _) | (_, None) => {
            error.to_string()
        }
        (_, Some(refusal)) => format!("the store answers {refusal}"),
    };
    Error::new(store_kind(error), format!("{from} cannot be listed: {cause}"))
}

fn parse(path: &str) -> object_store::Result<Path> {
    Ok(Path::parse(path.trim_end_matches('/'))?)
}
