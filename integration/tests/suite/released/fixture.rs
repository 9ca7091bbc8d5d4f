//! A copy of the stored cluster, run by today's binary.
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread::sleep,
    time::{Duration, Instant, SystemTime},
};

use ancho_integration::{
    cluster::processes::{binary, clock_library},
    ports::free_port,
};
use anyhow::{Context, ensure};
use serde_json::Value;
use tempfile::TempDir;

/// Starts a statement in a transcript; the lines up to the next one are its answer.
const PROMPT: &str = "> ";

/// The releases wrote structs, and NULL in lists, in a form that is not JSON. These give today's for the same values.
const AS_JSON: [(&str, &str); 4] = [
    (r#", ]""#, r#", null]""#),
    ("{n: ", r#"{""n"":"#),
    (", tags: [a, ", r#",""tags"":[""a"","""#),
    ("], inner: {even: ", r#"""],""inner"":{""even"":"#),
];

/// Lets the schedulers raise an archive of cluster version 1, 2 or 3, each of which has a store.
pub const RAISE_VARIABLE: &str = "ANCHO_RAISE_CLUSTER_VERSION";

pub const FIRST: &str = "e145004";
pub const SECOND: &str = "5bc81ce6";
pub const THIRD: &str = "ca846580";
pub const THIRD_COPY: &str = "ca846580/restored_copy";
pub const FOURTH: &str = "version_4";
pub const FOURTH_WHOLE: &str = "7639f35e";
pub const FIFTH: &str = "version_5";

pub fn stored(name: &str) -> PathBuf {
    stored_by(FIRST, name)
}

pub fn stored_by(release: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(release).join(name)
}

/// The standard output of a command that must succeed.
pub fn output(command: &mut Command) -> anyhow::Result<String> {
    let done = command.output().with_context(|| format!("run {command:?}"))?;
    let text = String::from_utf8(done.stdout)?;
    ensure!(done.status.success(), "{command:?}: {}\n{text}{}", done.status, String::from_utf8_lossy(&done.stderr));
    Ok(text)
}

pub fn fails_with(outcome: anyhow::Result<String>, cause: &str) -> anyhow::Result<()> {
    let error = outcome.err().with_context(|| format!("no error `{cause}`"))?.to_string();
    ensure!(error.contains(cause), "{error}");
    Ok(())
}

pub fn gives(fixture: &Fixture, sql: &str, rows: &[&str]) -> anyhow::Result<()> {
    let answer = fixture.sql(sql).with_context(|| sql.to_owned())?;
    ensure!(answer.lines().skip(1).eq(rows.iter().copied()), "{sql} gives {answer:?}, not {rows:?}");
    Ok(())
}

/// Its nodes are stopped when it is dropped.
pub struct Fixture {
    dir: TempDir,
    release: &'static str,
    /// Of the nodes.
    pub environment: Vec<(&'static str, String)>,
}

impl Fixture {
    pub fn unpack() -> anyhow::Result<Self> {
        Self::of(FIRST)
    }

    /// Unpacks the archive of a release, and gives the nodes free ports in `cluster.json`.
    pub fn of(release: &'static str) -> anyhow::Result<Self> {
        let dir = tempfile::Builder::new().prefix("ancho-released-").tempdir()?;
        output(Command::new("tar").arg("-xzf").arg(stored_by(release, "cluster.tar.gz")).arg("-C").arg(dir.path()))?;
        let path = dir.path().join("cluster.json");
        let mut cluster: Value = serde_json::from_slice(&fs::read(&path)?)?;
        let scheduler = ["flight", "internal", "http", "metrics"].map(|port| format!("/schedulers/0/{port}"));
        let executors = [0, 1].map(|executor| format!("/executors/{executor}/address"));
        for place in scheduler.iter().chain(&executors) {
            *cluster.pointer_mut(place).context(place.clone())? = format!("127.0.0.1:{}", free_port()?).into();
        }
        if let Some(port) = cluster.pointer_mut("/postgres_ports/scheduler-1") {
            *port = free_port()?.into();
        }
        let flight_url = format!("grpc://{}", cluster["schedulers"][0]["flight"].as_str().context("flight")?);
        cluster["flight_urls"][0] = flight_url.as_str().into();
        fs::write(path, cluster.to_string())?;
        Ok(Self { dir, release, environment: vec![(RAISE_VARIABLE, "true".to_owned())] })
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Every file below a folder of the cluster.
    pub fn files(&self, folder: &str) -> anyhow::Result<Vec<PathBuf>> {
        let (mut folders, mut files) = (vec![self.dir.path().join(folder)], Vec::new());
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder)? {
                let path = entry?.path();
                if path.is_dir() { folders.push(path) } else { files.push(path) }
            }
        }
        Ok(files)
    }

    pub fn remove(&self, folder: &str) -> anyhow::Result<()> {
        fs::remove_dir_all(self.dir.path().join(folder)).with_context(|| format!("remove {folder}"))
    }

    /// Writes a file of the cluster's folder, and the directories above it.
    pub fn write(&self, file: &str, content: &str) -> anyhow::Result<()> {
        let path = self.dir.path().join(file);
        fs::create_dir_all(path.parent().context("a file is in a directory")?)?;
        fs::write(path, content).with_context(|| format!("write {file}"))
    }

    /// Sets the nodes' clocks to within the retention of what was written in January 2026, which is at most 90 days.
    pub fn set_clocks_back(&mut self) -> anyhow::Result<()> {
        self.set_clocks_to("2026-01-10T00:00:00Z")
    }

    pub fn set_clocks_to(&mut self, time: &str) -> anyhow::Result<()> {
        let behind = SystemTime::now().duration_since(humantime::parse_rfc3339(time)?)?;
        self.environment.extend([
            ("LD_PRELOAD", clock_library()?.display().to_string()),
            ("FAKETIME", format!("-{}", behind.as_secs())),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
            ("NO_FAKE_STAT", "1".to_owned()),
        ]);
        Ok(())
    }

    pub fn up(&self) -> anyhow::Result<()> {
        self.ancho(&["up", "--schedulers", "1", "--executors", "2"]).map(drop)
    }

    /// Raises the cluster version from 4 to the newest.
    pub fn finalize(&self) -> anyhow::Result<()> {
        let said = self.ancho(&["cluster", "upgrade", "finalize"])?;
        ensure!(said.starts_with("raised the cluster version from 4 to"), "{said}");
        Ok(())
    }

    pub fn down(&self) -> anyhow::Result<()> {
        self.ancho(&["down"]).map(drop)
    }

    /// The output of a command on this cluster.
    pub fn ancho(&self, arguments: &[&str]) -> anyhow::Result<String> {
        output(Command::new(binary()?).args(arguments).arg("--data-dir").arg(self.dir()).envs(self.environment.clone()))
    }

    pub fn sql(&self, sql: &str) -> anyhow::Result<String> {
        self.ancho(&["sql", "--format", "csv", "-c", sql])
    }

    /// Waits until a query gives these rows.
    pub fn wait_for(&self, sql: &str, rows: &[&str]) -> anyhow::Result<()> {
        let deadline = Instant::now() + Duration::from_secs(150);
        loop {
            let answer = self.sql(sql);
            if answer.as_ref().is_ok_and(|answer| answer.lines().skip(1).eq(rows.iter().copied())) {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "{sql} gives {answer:?}, not {rows:?}");
            sleep(Duration::from_millis(300));
        }
    }

    pub fn lose_all_nodes_and_restore(&self) -> anyhow::Result<String> {
        for node in ["scheduler-1", "executor-1", "executor-2"] {
            self.remove(node)?;
        }
        self.up()?;
        self.ancho(&["cluster", "restore", "--from", &format!("file://{}/store", self.dir().display())])
    }

    /// Runs the statements of a transcript; each must get the answer that the release gave.
    pub fn replay(&self, transcript: &str) -> anyhow::Result<()> {
        self.replay_of(self.release, transcript)
    }

    /// Transcripts have plain inserts that replace rows. After finalize, they need the step that their error names.
    fn as_upsert(&self, sql: &str, error: anyhow::Error) -> anyhow::Result<String> {
        const OPTION: &str = " SET (on_conflict = 'replace')";
        let text = format!("{error:#}");
        let table = text.split_once(OPTION).and_then(|(before, _)| before.rsplit_once("ALTER TABLE "));
        let Some((_, table)) = table else { return Err(error) };
        self.sql(&format!("ALTER TABLE {table}{OPTION}"))?;
        self.sql(sql).or_else(|error| self.as_upsert(sql, error))
    }

    /// The same for a release whose tables this cluster has too. Its list of all tables is skipped.
    pub fn replay_of(&self, release: &str, transcript: &str) -> anyhow::Result<()> {
        let text = fs::read_to_string(stored_by(release, transcript))?;
        let text = text.strip_prefix(PROMPT).context("a transcript starts with a statement")?;
        for block in text.split(&format!("\n{PROMPT}")) {
            let (sql, expected) = block.split_once('\n').unwrap_or((block, ""));
            if release != self.release && sql.contains("system.tables") {
                continue;
            }
            let answer = self.sql(sql).or_else(|error| self.as_upsert(sql, error))?;
            let expected = AS_JSON.iter().fold(expected.to_owned(), |text, (old, new)| text.replace(old, new));
            let (expected, found): (Vec<_>, Vec<_>) = (expected.lines().collect(), answer.lines().collect());
            let same = expected.iter().zip(&found).take_while(|(expected, found)| expected == found).count();
            ensure!(
                expected == found,
                "{transcript}: {sql}\nline {} is {:?}, not {:?}",
                same + 1,
                found.get(same),
                expected.get(same)
            );
        }
        Ok(())
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        if let Err(error) = self.down() {
            eprintln!("{error:#}");
        }
        // The test runner shows them only if the test has failed.
        for log in self.files("logs").unwrap_or_default() {
            eprintln!("---- {}\n{}", log.display(), fs::read_to_string(&log).unwrap_or_default());
        }
    }
}
