//! What is on an executor's disk: files against what the metastores name, and disks that are small enough to fill.
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, bail, ensure};
use rusqlite::{Connection, OpenFlags};

/// The data files of each partition are exactly those that its metastore names, and no write is staged.
///
/// # Errors
/// Names what is left over or missing.
pub(super) fn check_tidy(partitions: &Path) -> anyhow::Result<()> {
    let mut seen = 0;
    for partition in fs::read_dir(partitions).with_context(|| partitions.display().to_string())? {
        let dir = partition?.path();
        let there = data_files(&dir)?;
        let metastore = Connection::open_with_flags(dir.join("partition.db"), OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        let evicts = metastore.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'remote_files'")?.exists([])?;
        let remote = if evicts { "EXCEPT SELECT path FROM remote_files" } else { "" };
        let mut named = metastore.prepare(&format!("SELECT path FROM files EXCEPT SELECT path FROM tail {remote}"))?;
        let named = named.query_map([], |row| row.get(0))?.collect::<Result<BTreeSet<String>, _>>()?;
        let staged: i64 =
            metastore.query_row("SELECT count(*) FROM writes WHERE version IS NULL", [], |row| row.get(0))?;
        if named != there {
            let left: Vec<_> = there.difference(&named).collect();
            let missing: Vec<_> = named.difference(&there).collect();
            bail!("{}: {left:?} are left over, {missing:?} are missing", dir.display());
        }
        ensure!(staged == 0, "{}: {staged} writes are still staged", dir.display());
        seen += there.len();
    }
    ensure!(seen > 0, "{} holds no file at all", partitions.display());
    Ok(())
}

/// The data files of a partition. Two pieces count as the file that they make up; a stray piece keeps its own name.
fn data_files(partition: &Path) -> anyhow::Result<BTreeSet<String>> {
    let mut names: BTreeSet<String> = fs::read_dir(partition.join("files"))?
        .map(|entry| Ok(format!("files/{}", entry?.file_name().to_string_lossy())))
        .collect::<std::io::Result<_>>()?;
    let stems: Vec<String> = names.iter().filter_map(|name| name.strip_suffix(".base")).map(str::to_owned).collect();
    for stem in stems {
        let [base, suffix, whole] = ["base", "suffix", "vortex"].map(|extension| format!("{stem}.{extension}"));
        if names.contains(&suffix) && names.insert(whole) {
            names.remove(&base);
            names.remove(&suffix);
        }
    }
    Ok(names)
}

/// The suffixes of the data files that share a base, in all partitions.
pub(crate) fn suffixes(partitions: &Path) -> anyhow::Result<BTreeSet<PathBuf>> {
    let mut found = BTreeSet::new();
    for partition in fs::read_dir(partitions)? {
        // A partition that is being copied or removed may have no files.
        let Ok(files) = fs::read_dir(partition?.path().join("files")) else { continue };
        let paths = files.flatten().map(|file| file.path());
        found.extend(paths.filter(|path| path.extension().is_some_and(|extension| extension == "suffix")));
    }
    Ok(found)
}

/// A disk of its own for a folder.
#[derive(Debug)]
pub(crate) struct SmallDisk {
    dir: PathBuf,
}

impl SmallDisk {
    /// Mounts an empty disk in memory over a folder and copies there what the folder holds.
    pub(crate) fn mount_over(dir: &Path, bytes: u64) -> anyhow::Result<Self> {
        let aside = dir.with_extension("aside");
        fs::rename(dir, &aside)?;
        fs::create_dir(dir)?;
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &format!("size={bytes}"), "tmpfs"]).arg(dir);
        let mounted = mount.output().context("run mount")?;
        let reason = String::from_utf8_lossy(&mounted.stderr);
        ensure!(mounted.status.success(), "this test needs the right to mount, else `make test` skips it: {reason}");
        let disk = Self { dir: dir.to_owned() };
        let copied = Command::new("cp").arg("-a").arg(aside.join(".")).arg(dir).status()?;
        ensure!(copied.success(), "cannot copy {}", aside.display());
        Ok(disk)
    }

    fn ballast(&self) -> PathBuf {
        self.dir.join("ballast")
    }

    /// Takes all of it but `free` bytes.
    pub(crate) fn fill(&self, free: u64) -> anyhow::Result<()> {
        fs::write(self.ballast(), [])?;
        let bytes = ancho_core::disk::Disk::of(&self.dir, free)?.usable_bytes();
        match fs::write(self.ballast(), vec![0; usize::try_from(bytes)?]) {
            // The node has written meanwhile.
            Err(error) if error.kind() == std::io::ErrorKind::StorageFull => Ok(()),
            written => Ok(written?),
        }
    }

    /// Whether the failpoint has filled it.
    pub(super) fn is_full(&self) -> bool {
        self.ballast().exists()
    }

    /// Takes away what fills it.
    pub(crate) fn make_room(&self) -> anyhow::Result<()> {
        fs::remove_file(self.ballast()).context("take the ballast away")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // The test may have failed with processes on it: they keep it until they end.
        let _ = Command::new("umount").arg("-l").arg(&self.dir).status();
    }
}
