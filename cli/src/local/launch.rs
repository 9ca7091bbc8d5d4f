//! `launch.json`: how each process of a local cluster was started, so that it can be started the same way again.
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::Context;
use serde::{Deserialize, Serialize};

use super::file::{ProcessMark, replace};

const FILE: &str = "launch.json";

/// The content of `launch.json`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Launches {
    /// The binaries were chosen with `--binary`, so `ancho up` must not replace them with its own.
    pub(super) pinned: bool,
    /// By the name of the node.
    pub(super) nodes: BTreeMap<String, Launch>,
}

/// How one node was started last.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Launch {
    pub(super) binary: Binary,
    pub(super) arguments: Vec<String>,
    /// The process that this describes. Release e145004 starts others without a record.
    pub(super) process: ProcessMark,
    /// An upgrade is restarting the node, which has not proved healthy yet; `binary` is the one to go back to.
    pub(super) on_trial: bool,
    /// A command that runs in place of `binary`, and executes it.
    #[serde(skip)]
    pub(super) command: Vec<String>,
}

/// A program file at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Binary {
    pub(super) path: PathBuf,
    /// Size and modification time, which tell a file from one installed over it.
    stamp: Option<(u64, SystemTime)>,
}

impl Binary {
    pub(super) fn at(path: &Path) -> Self {
        let stamp = fs::metadata(path).and_then(|file| Ok((file.len(), file.modified()?))).ok();
        Self { path: path.to_owned(), stamp }
    }
}

impl Launches {
    /// Empty where there is no file.
    pub(super) fn read(dir: &Path) -> anyhow::Result<Self> {
        let path = dir.join(FILE);
        let read = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(io::Error::from),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error),
        };
        read.with_context(|| format!("read {}", path.display()))
    }

    pub(super) fn write(&self, dir: &Path) -> anyhow::Result<()> {
        replace(&dir.join(FILE), self)
    }

    /// The binary that was chosen for a node; for a new node, that of another one.
    pub(super) fn pinned_binary(&self, name: &str) -> Option<&Path> {
        let launch = self.nodes.get(name).or_else(|| self.nodes.values().next());
        launch.filter(|_| self.pinned).map(|launch| launch.binary.path.as_path())
    }

    /// Copies each running binary whose file was replaced or removed to `bin/`, so that its nodes can go back to it.
    /// Returns the files for which that failed: it needs Linux's `/proc`.
    pub(super) fn save_replaced_binaries(&mut self, dir: &Path) -> Vec<PathBuf> {
        let running = self.nodes.values().filter(|launch| !launch.on_trial && launch.process.is_alive());
        let mut replaced: Vec<(Binary, u32)> = Vec::new();
        for launch in running.filter(|launch| launch.binary != Binary::at(&launch.binary.path)) {
            if replaced.iter().all(|(binary, _)| *binary != launch.binary) {
                replaced.extend(launch.process.pid.map(|pid| (launch.binary.clone(), pid)));
            }
        }
        let mut lost = Vec::new();
        for (binary, pid) in replaced {
            let copy = dir.join("bin").join(format!("ancho-{pid}"));
            if fs::create_dir_all(dir.join("bin")).and_then(|()| fs::copy(format!("/proc/{pid}/exe"), &copy)).is_err() {
                let _ = fs::remove_file(&copy);
                lost.push(binary.path);
                continue;
            }
            for launch in self.nodes.values_mut().filter(|launch| launch.binary == binary) {
                launch.binary = Binary::at(&copy);
            }
        }
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn launches(binary: &Path, pid: u32) -> Launches {
        let process = ProcessMark { pid: Some(pid), started: None };
        let launch =
            Launch { binary: Binary::at(binary), arguments: Vec::new(), process, on_trial: false, command: Vec::new() };
        Launches { pinned: false, nodes: BTreeMap::from([("executor-1".to_owned(), launch)]) }
    }

    #[test]
    fn only_a_chosen_binary_is_remembered_and_new_nodes_get_it_too() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(Launches::read(dir.path()).expect("no file").pinned_binary("executor-1"), None);
        let mut written = launches(Path::new("/opt/ancho"), 1);
        assert_eq!(written.pinned_binary("executor-1"), None);
        written.pinned = true;
        written.write(dir.path()).expect("written");
        let read = Launches::read(dir.path()).expect("read");
        assert_eq!(read.pinned_binary("executor-2"), Some(Path::new("/opt/ancho")));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_binary_that_is_replaced_while_it_runs_is_saved() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("ancho");
        fs::write(&path, "old").expect("written");
        let mut child = std::process::Command::new("sleep").arg("60").spawn().expect("sleep");
        let mut launches = launches(&path, child.id());
        assert!(launches.save_replaced_binaries(dir.path()).is_empty());
        assert_eq!(launches.nodes["executor-1"].binary.path, path);

        fs::write(&path, "newer").expect("written");
        assert!(launches.save_replaced_binaries(dir.path()).is_empty());
        let saved = fs::read(&launches.nodes["executor-1"].binary.path).expect("the copy");
        assert!(saved == fs::read(format!("/proc/{}/exe", child.id())).expect("the program"));
        child.kill().expect("killed");
        child.wait().expect("ended");
    }
}
