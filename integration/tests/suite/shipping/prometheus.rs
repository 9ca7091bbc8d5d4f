//! Debian's Prometheus, on loopback.
use std::{
    env,
    fs::{self, File},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use ancho_integration::ports::free_port;
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use super::{output, root};

/// `prometheus` or `promtool`, unpacked if it is not there yet.
pub async fn program(name: &str) -> anyhow::Result<Command> {
    output(Command::new("sh").arg(root().join("deploy/setup.sh")).arg("prometheus")).await?;
    let cache = match env::var_os("XDG_CACHE_HOME").filter(|dir| !dir.is_empty()) {
        Some(dir) => PathBuf::from(dir),
        None => Path::new(&env::var_os("HOME").context("HOME is not set")?).join(".cache"),
    };
    let mut command = Command::new(cache.join("ancho/prometheus").join(name));
    command.env_clear().stdin(Stdio::null()).kill_on_drop(true);
    Ok(command)
}

/// A server that scrapes the job `ancho` several times a second. Dropping it kills it.
pub struct Prometheus {
    url: String,
    client: reqwest::Client,
    _server: Child,
    dir: TempDir,
}

impl Prometheus {
    pub async fn start(targets: &[String], rules: &Value) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let config = json!({
            "global": {"scrape_interval": "500ms", "evaluation_interval": "500ms"},
            "rule_files": ["rules.yml"],
            "scrape_configs": [{"job_name": "ancho", "static_configs": [{"targets": targets}]}],
        });
        fs::write(dir.path().join("config.yml"), config.to_string())?;
        fs::write(dir.path().join("rules.yml"), rules.to_string())?;
        let address = format!("127.0.0.1:{}", free_port()?);
        let mut server = program("prometheus").await?;
        server.current_dir(dir.path()).stderr(File::create(dir.path().join("log"))?);
        server.args(["--config.file=config.yml", "--storage.tsdb.path=data", "--web.listen-address", address.as_str()]);
        let client = reqwest::Client::builder().no_proxy().timeout(Duration::from_secs(30)).build()?;
        Ok(Self { url: format!("http://{address}/api/v1/query"), client, _server: server.spawn()?, dir })
    }

    /// The samples of an instant query, each `{"metric": labels, "value": [time, text]}`.
    pub async fn query(&self, expression: &str) -> anyhow::Result<Vec<Value>> {
        let reply = self.client.get(&self.url).query(&[("query", expression)]).send().await;
        let reply = reply.with_context(|| fs::read_to_string(self.dir.path().join("log")).unwrap_or_default())?;
        let answer: Value = serde_json::from_str(&reply.text().await?)?;
        ensure!(answer["status"] == "success", "{expression}: {answer}");
        answer["data"]["result"].as_array().cloned().context("no result")
    }
}
