//! Turns standard input, pipes, zip archives and workbooks into files that the readers take.
use std::{
    fs::{self, File},
    io::{self, BufReader, Read, Write},
    path::{Path, PathBuf},
};

use ancho_core::source::Format;
use anyhow::{Context, bail, ensure};
use glob::Pattern;
use zip::ZipArchive;

use super::{scratch::Scratch, workbook};

const MAX_MEMBERS: usize = 10_000;
const LISTED_MEMBERS: usize = 20;
/// So many tell the format.
pub(super) const HEAD_BYTES: u64 = 4096;

#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Archives and workbooks")]
pub(super) struct UnpackOptions {
    /// The sheet of an .xlsx workbook; by default the first visible one that has a value
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// The files of a .zip archive to load, by name or pattern; needed if it has several
    #[arg(long, value_name = "PATTERN")]
    member: Option<String>,
    /// Limit on what archives, workbooks, standard input and --bad-rows unpack to, in TMPDIR
    #[arg(long, value_name = "MIB", default_value_t = 16_384)]
    pub(super) max_unpacked_mb: u64,
    #[arg(skip)]
    pub(super) cells: workbook::SheetOptions,
}

/// The input as ordinary files, directories and patterns.
#[derive(Default)]
pub(super) struct Unpacked {
    pub(super) paths: Vec<PathBuf>,
    pub(super) notes: Vec<String>,
    /// How many of the paths are sheets, in CSV.
    pub(super) sheets: usize,
    archives: usize,
}

pub(super) fn is_stream(path: &Path) -> bool {
    path == Path::new("-") || fs::metadata(path).is_ok_and(|found| !found.is_file() && !found.is_dir())
}

pub(super) fn is_packed(path: &Path) -> bool {
    ["zip", "xlsx", "xlsm"].iter().any(|known| path.extension().is_some_and(|own| own.eq_ignore_ascii_case(known)))
        && !path.is_dir()
}

impl Unpacked {
    pub(super) fn of(paths: &[PathBuf], options: &UnpackOptions, scratch: &mut Scratch) -> anyhow::Result<Self> {
        let mut all = Self::default();
        for path in paths {
            if is_stream(path) {
                let shown = if path == Path::new("-") { "<stdin>".to_owned() } else { path.display().to_string() };
                let saved = save(path, &shown, scratch).with_context(|| format!("read {shown}"))?;
                all.add(saved, true, options, scratch)?;
            } else if is_packed(path) && !path.exists() {
                let found = glob::glob(&path.to_string_lossy())?.collect::<Result<Vec<_>, _>>()?;
                ensure!(!found.is_empty(), "no file matches {}", path.display());
                found.into_iter().try_for_each(|path| all.add(path, true, options, scratch))?;
            } else {
                all.add(path.clone(), true, options, scratch)?;
            }
        }
        ensure!(options.sheet.is_none() || all.sheets > 0, "--sheet needs an .xlsx workbook");
        ensure!(options.member.is_none() || all.archives > 0, "--member needs a .zip archive");
        ensure!(
            all.sheets == 0 || all.sheets == all.paths.len(),
            "import workbooks and other files one after the other"
        );
        Ok(all)
    }

    fn add(
        &mut self,
        path: PathBuf,
        is_outer: bool,
        options: &UnpackOptions,
        scratch: &mut Scratch,
    ) -> anyhow::Result<()> {
        if !is_packed(&path) {
            self.paths.push(path);
            return Ok(());
        }
        let shown = scratch.with_names(&path.display().to_string());
        let reading = || format!("read {shown}");
        let mut archive = ZipArchive::new(BufReader::new(File::open(&path).with_context(reading)?))
            .with_context(|| format!("{shown} is corrupt, has a password, or is not what its extension says"))?;
        if archive.index_for_name("[Content_Types].xml").is_some() {
            // The workbook's reader has no limit of its own, and stated sizes can be false.
            for index in 0..archive.len() {
                let mut part = archive.by_index(index).with_context(reading)?;
                io::copy(&mut part, &mut scratch.limited(io::sink())).with_context(reading)?;
            }
            let sheet =
                workbook::to_csv(&path, &shown, options.sheet.as_deref(), options.cells, scratch, &mut self.notes);
            self.paths.push(sheet.with_context(reading)?);
            self.sheets += 1;
            return Ok(());
        }
        ensure!(is_outer, "{shown} is an archive within an archive: unpack the outer one first");
        self.archives += 1;
        let all = members(&mut archive).with_context(reading)?;
        let chosen = choose(&all, options.member.as_deref()).with_context(reading)?;
        if chosen.len() < all.len() {
            self.notes.push(format!("of the {} files in {shown}, it reads {}", all.len(), listed(&chosen)));
        }
        for (index, name) in chosen {
            let shown = format!("{shown}/{}", name.display());
            let (target, unpacking) = (scratch.path(&name, &shown)?, || format!("unpack {shown}"));
            copy(archive.by_index(index).with_context(unpacking)?, &target, scratch).with_context(unpacking)?;
            self.add(target, false, options, scratch)?;
        }
        Ok(())
    }
}

fn copy(mut from: impl Read, to: &Path, scratch: &mut Scratch) -> io::Result<()> {
    let mut file = scratch.create(to)?;
    io::copy(&mut from, &mut file)?;
    file.flush()
}

/// Files are read twice, which a stream cannot be. Its first bytes give it an extension.
fn save(path: &Path, shown: &str, scratch: &mut Scratch) -> anyhow::Result<PathBuf> {
    let mut input: Box<dyn Read> =
        if path == Path::new("-") { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    let mut head = Vec::new();
    (&mut input).take(HEAD_BYTES).read_to_end(&mut head)?;
    let saved = scratch.path(Path::new(name_by_content(&head)), shown)?;
    copy(head.as_slice().chain(input), &saved, scratch)?;
    Ok(saved)
}

/// A name whose extension is the format that these first bytes show.
pub(super) fn name_by_content(head: &[u8]) -> &'static str {
    let start: Vec<u8> = match head {
        [0xff, 0xfe, rest @ ..] | [0xfe, 0xff, _, rest @ ..] => rest.iter().copied().step_by(2).collect(),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => rest.to_vec(),
    };
    match start.trim_ascii_start() {
        [b'P', b'A', b'R', b'1', 0x15, ..] => "input.parquet",
        [b'V', b'T', b'X', b'F', ..] => "input.vortex",
        [b'P', b'K', 3, 4, ..] => "input.zip",
        [b'{', ..] => "input.json",
        [b'[', rest @ ..] if matches!(rest.trim_ascii_start(), [b'{' | b'[', ..]) => "input.json",
        // Compressed text needs --format.
        [0x1f, 0x8b, ..] | [0x28, 0xb5, 0x2f, 0xfd, ..] => "input",
        _ => "input.csv",
    }
}

type Member = (usize, PathBuf);

/// The files of an archive by name, without hidden ones and links.
fn members(archive: &mut ZipArchive<BufReader<File>>) -> anyhow::Result<Vec<Member>> {
    ensure!(archive.len() <= MAX_MEMBERS, "it has more than {MAX_MEMBERS} files: unpack it first");
    let mut members = Vec::new();
    for index in 0..archive.len() {
        let entry = archive.by_index_raw(index)?;
        if entry.is_file() {
            let name = entry.enclosed_name().context("the path of a file leads out of the archive")?;
            if !name.iter().any(|part| part == "__MACOSX" || (part != "." && part.as_encoded_bytes().starts_with(b".")))
            {
                members.push((index, name));
            }
        }
    }
    members.sort_by(|a, b| a.1.cmp(&b.1));
    Ok(members)
}

fn choose(all: &[Member], wanted: Option<&str>) -> anyhow::Result<Vec<Member>> {
    let pattern = wanted.and_then(|wanted| Pattern::new(wanted).ok());
    let is_chosen = |path: &Path| match wanted {
        Some(wanted) => path.ends_with(wanted) || pattern.as_ref().is_some_and(|pattern| pattern.matches_path(path)),
        None => all.len() == 1 || Format::of_path(&path.to_string_lossy()).is_some() || is_packed(path),
    };
    let chosen: Vec<Member> = all.iter().filter(|(_, path)| is_chosen(path)).cloned().collect();
    match chosen.len() {
        _ if all.is_empty() => bail!("it has no files"),
        0 => bail!("choose among its files with --member: {}", listed(all)),
        2.. if wanted.is_none() => bail!(
            "it has several data files; choose one with --member, or those of one table with a pattern such as '*.csv': {}",
            listed(&chosen)
        ),
        _ => Ok(chosen),
    }
}

fn listed(members: &[Member]) -> String {
    let names: Vec<_> = members.iter().take(LISTED_MEMBERS).map(|(_, name)| name.to_string_lossy()).collect();
    names.join(", ") + if members.len() > LISTED_MEMBERS { ", …" } else { "" }
}
