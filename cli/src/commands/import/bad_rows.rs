//! `--bad-rows`: writes the rows that would fail the load to a report, and loads copies of their files without them.
use std::{
    fs::File,
    io::{self, BufWriter, Write},
    path::Path,
};

use ancho_common::{error::Error, source::Location};
use ancho_connectors::file::{BadRow, Sieve, text_files};
use anyhow::{Context, ensure};
use serde_json::json;

use super::{paths::Sources, scratch::Scratch};
use crate::output::counted;

/// Replaces the locations, and returns a note if there are bad rows.
pub(super) async fn set_aside(
    sources: &mut Sources,
    sieve: &Sieve,
    report: &Path,
    scratch: &mut Scratch,
) -> anyhow::Result<Option<String>> {
    let (options, files) = text_files(&sources.spec, &sources.locations).await.context("--bad-rows")?;
    let shown = report.display();
    ensure!(!report.exists(), "--bad-rows: {shown} exists; remove it, or name another file");
    let (mut out, mut locations, mut good, mut bad) = (None, Vec::new(), 0, 0);
    for file in &files {
        let name = scratch.with_names(file.name());
        let mut record = |row: BadRow| {
            append(&mut out, report, &name, &row).map_err(|error| Error::invalid(format!("write {shown}: {error}")))
        };
        let found = sieve.run(file, &options, &mut record).await?;
        (good, bad) = (good + found.good_rows, bad + found.bad_rows);
        // All are copied, since a copy is plain UTF-8 and the files share their options.
        let own = Path::new(file.name().trim_start_matches('/')).with_file_name("rows.txt");
        let path = scratch.path(&own, &name)?;
        locations.push((path, found));
    }
    let Some(mut out) = out else { return Ok(None) };
    out.flush().with_context(|| format!("write {shown}"))?;
    ensure!(good > 0, "all rows are bad, so nothing is loaded; {shown} says why");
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
