//! Finds the current metadata file of a table without a catalog.
use std::io::{Cursor, Read};

use ancho_core::{
    error::{Error, Result},
    object_stores::store_error,
    source::remote::Remote,
};
use bytes::Bytes;
use datafusion::datasource::file_format::file_compression_type::FileCompressionType;

use super::metadata::Metadata;
use crate::lake::{blocking, storage::Storage};

/// Of a metadata file, a manifest or a deletion vector.
pub(super) const MAX_METADATA_BYTES: u64 = 256 << 20;
const VERSION_HINT: &str = "version-hint.text";

/// Reads the metadata file that the source names, or the current one of the directory that it names.
pub(super) async fn load(remote: &Remote) -> Result<(Storage, Metadata)> {
    let target = remote.target().trim_end_matches('/');
    let storage = Storage::new(remote, target)?;
    let location = if stem(target).is_some() { target.to_owned() } else { current(&storage, target).await? };
    let bytes = read_file(&storage, &location).await?;
    let metadata = blocking(move || Metadata::parse(&decompress(bytes)?).map_err(|error| error.context(&location)));
    Ok((storage, metadata.await?))
}

/// A whole file of metadata.
pub(super) async fn read_file(storage: &Storage, location: &str) -> Result<Bytes> {
    let file = storage.file(location).await?;
    if file.size() > MAX_METADATA_BYTES {
        return Err(too_large(location));
    }
    file.range(0..file.size()).await
}

pub(super) fn too_large(what: &str) -> Error {
    Error::unsupported(format!("{what} is larger than {} MiB", MAX_METADATA_BYTES >> 20))
}

async fn current(storage: &Storage, table: &str) -> Result<String> {
    let directory = format!("{table}/metadata");
    let listing = storage.store.list_with_delimiter(Some(&storage.key(&directory)?)).await;
    let objects = listing.map_err(|error| store_error(&format!("{directory} cannot be listed"), &error))?.objects;
    let names: Vec<&str> = objects.iter().filter_map(|object| object.location.filename()).collect();
    let mut hint = None;
    if names.contains(&VERSION_HINT) {
        let bytes = read_file(storage, &format!("{directory}/{VERSION_HINT}")).await?;
        hint = Some(String::from_utf8_lossy(&bytes).trim().to_owned());
    }
    Ok(format!("{directory}/{}", choose(&names, hint.as_deref())?))
}

/// The name of the current metadata file, among those in the directory.
fn choose<'a>(names: &[&'a str], hint: Option<&str>) -> Result<&'a str> {
    let mut files: Vec<&'a str> = names.iter().copied().filter(|name| stem(name).is_some()).collect();
    files.sort_unstable();
    let having =
        |wanted: u64| -> Vec<&'a str> { files.iter().copied().filter(|name| version(name) == Some(wanted)).collect() };
    let candidates: Vec<&'a str> = match hint.map(|hint| (hint, hint.parse::<u64>())) {
        _ if files.is_empty() => return Err(Error::not_found("no Iceberg table was found: it has no metadata file")),
        Some((_, Ok(mut newest))) => {
            // Such a table commits by renaming to `vN`, and writes the hint afterwards.
            while newest < u64::MAX && having(newest + 1).iter().any(|name| name.starts_with('v')) {
                newest += 1;
            }
            having(newest)
        }
        Some((hint, Err(_))) => {
            files.iter().copied().filter(|name| *name == hint || stem(name) == Some(hint)).collect()
        }
        // A table was dropped and created again, so the highest version may be the old table's.
        None if having(0).len() > 1 => having(0),
        None => match files.iter().map(|name| version(name)).collect::<Option<Vec<u64>>>() {
            Some(versions) => having(versions.into_iter().max().unwrap_or(0)),
            None => files.clone(),
        },
    };
    match candidates.as_slice() {
        [only] => Ok(*only),
        [] => Err(Error::invalid(format!("{VERSION_HINT} names a metadata file that does not exist"))),
        [one, other, ..] => Err(Error::invalid(format!(
            "the current metadata file is ambiguous ({one}, {other}): name a metadata file or the table's catalog"
        ))),
    }
}

/// The name of a metadata file without its suffix.
fn stem(name: &str) -> Option<&str> {
    [".gz.metadata.json", ".metadata.json", ".metadata.json.gz"].into_iter().find_map(|end| name.strip_suffix(end))
}

/// Of `v12.metadata.json` or `00012-UUID.metadata.json`. A name that is only a UUID has none.
fn version(name: &str) -> Option<u64> {
    let stem = stem(name)?;
    let digits = stem.strip_prefix('v').or_else(|| stem.split('-').next().filter(|_| stem.len() != 36))?;
    digits.parse().ok()
}

fn decompress(bytes: Bytes) -> Result<Bytes> {
    if !bytes.starts_with(&[0x1f, 0x8b]) {
        return Ok(bytes);
    }
    let mut json = Vec::new();
    let mut reader = FileCompressionType::GZIP.convert_read(Cursor::new(bytes))?.take(MAX_METADATA_BYTES + 1);
    reader
        .read_to_end(&mut json)
        .map_err(|error| Error::invalid(format!("the Iceberg metadata is corrupt or truncated: {error}")))?;
    if json.len() as u64 > MAX_METADATA_BYTES {
        return Err(too_large("the metadata file"));
    }
    Ok(json.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_current_file_is_found_or_the_choice_is_refused() {
        for (stems, hint, expected) in [
            ("v9 v10.gz", None, Some("v10.gz")),
            ("v1 v2 v3", Some("1"), Some("v3")),
            ("00001-a 00002-b", Some("1"), Some("00001-a")),
            ("00001-a 00001-b", Some("00001-b"), Some("00001-b")),
            ("00001-a 00001-b 00002-c", None, Some("00002-c")),
            ("00001-a 00001-b", None, None),
            ("00000-a 00001-b 00000-c", None, None),
            ("v1 copy", None, None),
            ("v1", Some("7"), None),
        ] {
            let file = |stem: &str| format!("{stem}.metadata.json");
            let files: Vec<String> = stems.split(' ').map(file).collect();
            let names: Vec<&str> = files.iter().map(String::as_str).chain(["snap-1.avro"]).collect();
            assert_eq!(choose(&names, hint).ok(), expected.map(file).as_deref(), "{stems}");
        }
    }
}
