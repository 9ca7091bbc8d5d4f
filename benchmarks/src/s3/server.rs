//! A running S3 server with one bucket.

use std::{
    fs,
    net::{Ipv4Addr, TcpListener},
    path::Path,
    process::Child,
    time::{Duration, Instant},
};

use anyhow::Context;
use object_store::{
    ObjectStore, RetryConfig,
    aws::{AmazonS3, AmazonS3Builder},
};

const START_TIMEOUT: Duration = Duration::from_secs(120);
const REGION: &str = "us-east-1";
/// A secret can only be given as a variable, and the nodes inherit this one.
const SECRET_VARIABLE: &str = "PATH";

/// Ends when dropped.
pub struct Server {
    endpoint: String,
    client: AmazonS3,
    child: Child,
}

impl Server {
    /// Also the access key.
    pub const BUCKET: &'static str = "bench";

    /// Starts it with its data in `dir`, and waits for the bucket.
    pub async fn start(dir: &Path) -> anyhow::Result<Self> {
        let binary = tokio::task::spawn_blocking(super::install).await??;
        // Held until all are chosen, so that they differ.
        let mut listeners = Vec::new();
        let mut free_port = || {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            let port = listener.local_addr()?.port();
            listeners.push(listener);
            anyhow::Ok(port)
        };
        let port = free_port()?;
        let mut command = super::command(&binary, dir, Self::BUCKET, port, free_port)?;
        drop(listeners);
        let (endpoint, secret) = (format!("http://127.0.0.1:{port}"), std::env::var(SECRET_VARIABLE)?);
        command.env("AWS_ACCESS_KEY_ID", Self::BUCKET).env("AWS_SECRET_ACCESS_KEY", &secret);
        let client = AmazonS3Builder::new()
            .with_endpoint(&endpoint)
            .with_allow_http(true)
            .with_region(REGION)
            .with_bucket_name(Self::BUCKET)
            .with_access_key_id(Self::BUCKET)
            .with_secret_access_key(secret)
            .with_retry(RetryConfig { max_retries: 3, ..RetryConfig::default() })
            .build()?;
        let server = Self { endpoint, client, child: command.spawn().context("start the S3 server")? };
        let start = Instant::now();
        while let Err(error) = server.client.list_with_delimiter(None).await {
            if start.elapsed() > START_TIMEOUT {
                return Err(error).context("wait for the S3 server");
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(server)
    }

    /// The parameters with which a cluster reaches it.
    pub fn params(&self) -> [(&'static str, String); 4] {
        Self::params_at(self.endpoint.clone())
    }

    /// The same through a proxy.
    pub fn params_at(endpoint: String) -> [(&'static str, String); 4] {
        [
            ("s3_endpoint", endpoint),
            ("s3_region", REGION.to_owned()),
            ("s3_key", Self::BUCKET.to_owned()),
            ("s3_secret", format!("${{env:{SECRET_VARIABLE}}}")),
        ]
    }

    /// As `host:port`.
    pub fn address(&self) -> &str {
        self.endpoint.trim_start_matches("http://")
    }

    /// The CPU time that it has taken.
    pub fn cpu_seconds(&self) -> anyhow::Result<f64> {
        crate::scale_out::cpu_seconds(self.child.id())
    }

    /// Uploads the files of `dir` below `prefix`, and returns their URL.
    pub async fn upload(&self, dir: &Path, prefix: &str) -> anyhow::Result<String> {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let key = object_store::path::Path::from(format!("{prefix}/{}", entry.file_name().display()));
            let mut writer = object_store::buffered::BufWriter::new(std::sync::Arc::new(self.client.clone()), key);
            tokio::io::copy(&mut tokio::fs::File::open(entry.path()).await?, &mut writer).await?;
            tokio::io::AsyncWriteExt::shutdown(&mut writer).await?;
        }
        Ok(format!("s3://{}/{prefix}/", Self::BUCKET))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
