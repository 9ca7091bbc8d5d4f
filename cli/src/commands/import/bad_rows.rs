//! `--bad-rows`: writes the rows that would fail the load to a report, and loads copies of their files without them.
use std::{
    fs::{self, File},
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
};

use ancho_connectors::file::text_files;
use ancho_core::{error::Error, source::Location};
use ancho_files::{BadRow, Sieve};
use anyhow::{Context, bail, ensure};
use serde_json::json;

use super::{
    paths::{Sources, is_geojson},
    scratch::Scratch,
};
use crate::output::counted;

/// The file of bad rows, created with the first. It is removed when this is dropped, unless it is to be kept.
pub(super) struct Report {
    path: PathBuf,
    out: Option<BufWriter<File>>,
    is_kept: bool,
}

impl Report {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, out: None, is_kept: false }
    }

    pub(super) fn keep(&mut self) {
        self.is_kept = true;
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        if self.out.take().is_some() && !self.is_kept {
            // The import has an error of its own to tell.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Replaces the locations, and returns a note if there are bad rows.
pub(super) async fn set_aside(
    sources: &mut Sources,
    sieve: &Sieve,
    report: &mut Report,
    scratch: &mut Scratch,
) -> anyhow::Result<Option<String>> {
    let (options, files) = text_files(&sources.spec, &sources.locations).await.context("--bad-rows")?;
    let shown = report.path.display().to_string();
    ensure!(!report.path.exists(), "--bad-rows: {shown} exists; remove it, or name another file");
    let (mut locations, mut good, mut bad) = (Vec::new(), 0, 0);
    for file in &files {
        let name = scratch.with_names(file.name());
        let mut record = |row: BadRow| {
            append(&mut report.out, &report.path, &name, &row)
                .map_err(|error| Error::invalid(format!("write {shown}: {error}")))
        };
        let found = sieve.run(file, &options, &mut record).await?;
        (good, bad) = (good + found.good_rows, bad + found.bad_rows);
        // All are copied, since a copy is plain UTF-8 and the files share their options.
        let own = Path::new(file.name().trim_start_matches('/'));
        let own = own.with_file_name(if is_geojson(own) { "rows.geojson" } else { "rows.txt" });
        let path = scratch.path(&own, &name)?;
        locations.push((path, found));
    }
    let Some(out) = &mut report.out else { return Ok(None) };
    out.flush().with_context(|| format!("write {shown}"))?;
    if good == 0 {
        report.keep();
        bail!("all rows are bad, so nothing is loaded; {shown} says why");
    }
    let is_named_alone = matches!(&sources.locations[..], [only] if Path::new(only.path()).is_file());
    sources.locations.clear();
    for (file, (path, found)) in files.iter().zip(locations) {
        found.copy_good_rows(file, &options, &mut scratch.create(&path)?).await?;
        sources.locations.push(Location::File(path.display().to_string()));
    }
    if is_named_alone {
        sources.spec.from = sources.locations[0].clone();
    }
    Ok(Some(format!("{} set aside in {shown}", counted(bad, "bad row"))))
}

fn append(out: &mut Option<BufWriter<File>>, report: &Path, file: &str, row: &BadRow) -> io::Result<()> {
    let out = match out {
        Some(out) => out,
        None => out.insert(BufWriter::new(File::create_new(report)?)),
    };
    writeln!(
        out,
        "{}",
        json!({"file": file, "line": row.line, "column": row.column, "reason": row.reason, "text": row.text})
    )
}
