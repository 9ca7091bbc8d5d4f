//! The process of a database server, in a temporary directory.
use std::{
    fs::{self, File},
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use ancho_integration::{conda, ports::free_port};
use tempfile::TempDir;

pub(super) struct Server {
    pub(super) port: u16,
    program: PathBuf,
    process: Option<Child>,
    dir: TempDir,
}

impl Server {
    pub(super) async fn install(package: &'static str, program: &str) -> anyhow::Result<Self> {
        let program = tokio::task::spawn_blocking(move || conda::install(package)).await??.join("bin").join(program);
        Ok(Self { port: free_port()?, program, process: None, dir: tempfile::tempdir()? })
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default().lines().rev().take(10).collect::<Vec<_>>().join("\n")
    }

    pub(super) fn command(&self, arguments: &str) -> anyhow::Result<Command> {
        let (mut command, log) = (Command::new(&self.program), File::create(self.path("log"))?);
        command.args(arguments.split_whitespace()).arg(format!("--port={}", self.port)).current_dir(self.dir.path());
        command.env_clear().stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        Ok(command)
    }

    /// Kills it if it runs.
    pub(super) fn restart(&mut self, arguments: &str) -> anyhow::Result<()> {
        self.kill();
        self.process = Some(self.command(arguments)?.spawn()?);
        Ok(())
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}
