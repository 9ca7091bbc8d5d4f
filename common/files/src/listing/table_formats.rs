//! Recognises Delta, Iceberg and Hudi tables. Their Parquet files include deleted and superseded rows.
use std::collections::BTreeSet;

use ancho_core::{
    error::{Error, Result},
    source::Location,
};
use futures::future::try_join_all;
use object_store::ObjectStore;

use super::{AT_ONCE, parse, unreadable};

/// The kind of table, the directory of its metadata, and a part of the name of a file in it.
const MARKERS: [(&str, &str, &str); 3] =
    [("a Delta", "_delta_log", ""), ("an Iceberg", "metadata", ".metadata.json"), ("a Hudi", ".hoodie", "")];

/// Refuses files that belong to such a table. `root` is the fixed directory of the source, without a slash at its end.
pub(super) async fn refuse(store: &dyn ObjectStore, from: &Location, root: &str, files: &[&str]) -> Result<()> {
    let directories: Vec<&str> = possible_tables(root, files).into_iter().collect();
    for directories in directories.chunks(AT_ONCE) {
        let mut checks = Vec::new();
        for directory in directories {
            for marker in MARKERS {
                checks.push(check(store, from, directory, marker, directory.len() < root.len()));
            }
        }
        try_join_all(checks).await?;
    }
    Ok(())
}

async fn check(
    store: &dyn ObjectStore,
    from: &Location,
    directory: &str,
    (kind, metadata, part): (&str, &str, &str),
    above_source: bool,
) -> Result<()> {
    let path = parse(&format!("{directory}/{metadata}")).map_err(|e| unreadable(from, &e))?;
    let listed = match store.list_with_delimiter(Some(&path)).await {
        Ok(listed) => listed.objects,
        // Access may be limited to the source itself.
        Err(_) if above_source => return Ok(()),
        Err(error) => return Err(unreadable(from, &error)),
    };
    if !listed.iter().any(|file| file.location.filename().is_some_and(|name| name.contains(part))) {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "{from} names files of {kind} table (see /{path}), which is not supported: they include deleted and replaced \
         rows; export the table as plain Parquet files"
    )))
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

fn is_partition(directory: &str) -> bool {
    directory.rsplit('/').next().is_some_and(|name| name.contains('='))
}

/// The root, the directories between it and the files, and the table whose partition or `data` directory it may be.
fn possible_tables<'a>(root: &'a str, files: &[&'a str]) -> BTreeSet<&'a str> {
    let mut top = root;
    while is_partition(top) {
        top = parent(top);
    }
    let mut found = BTreeSet::from([root, top]);
    if top.rsplit('/').next() == Some("data") {
        found.insert(parent(top));
    }
    for file in files {
        let mut directory = parent(file);
        while directory.len() > root.len() {
            if !is_partition(directory) {
                found.insert(directory);
            }
            directory = parent(directory);
        }
    }
    found
}
