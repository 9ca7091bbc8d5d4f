//! A real S3 server: SeaweedFS' `weed` from PyPI, on the loopback address.
use std::{
    fs,
    path::{Path, PathBuf},
    process::Child,
    time::Duration,
};

use ancho_benchmarks::s3;
use anyhow::{Context, bail};
use bytes::Bytes;
use futures::TryStreamExt;
use object_store::{
    ObjectStore, ObjectStoreExt, PutPayload,
    aws::{AmazonS3, AmazonS3Builder},
    path::Path as Key,
};
use tempfile::TempDir;

use crate::{ports::free_port, wait::wait_until};

/// The server and one empty bucket. Ends when dropped.
#[derive(Debug)]
pub struct S3Server {
    port: u16,
    signatures: bool,
    child: Child,
    log: PathBuf,
    _dir: TempDir,
}

impl S3Server {
    /// Name of its bucket.
    pub const BUCKET: &str = "lake";
    /// Its region.
    pub const REGION: &str = "us-east-1";
    /// Id of the only key that it takes.
    pub const KEY: &str = "ancho-tests";
    /// The secret to that key.
    pub const SECRET: &str = "a-secret-for-loopback";

    /// Starts it and waits until the bucket takes objects.
    ///
    /// # Errors
    /// The package cannot be installed, or the server twice does not come up within a minute.
    pub async fn start() -> anyhow::Result<Self> {
        Self::start_with(true).await
    }

    /// The same; without `signatures` it lets anybody in.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_with(signatures: bool) -> anyhow::Result<Self> {
        let binary = tokio::task::spawn_blocking(s3::install).await??;
        // A start that has stalled is replaced, in a new directory and at new ports.
        match Self::start_once(&binary, signatures).await {
            Err(first) => Self::start_once(&binary, signatures).await.with_context(|| format!("after {first:#}")),
            started => started,
        }
    }

    async fn start_once(binary: &Path, signatures: bool) -> anyhow::Result<Self> {
        let dir = tempfile::Builder::new().prefix("ancho-s3-").tempdir().context("make a folder for the server")?;
        let log = dir.path().join("weed.log");
        let port = free_port()?;
        let mut command = s3::command(binary, dir.path(), Self::BUCKET, port, free_port)?;
        if signatures {
            command.env("AWS_ACCESS_KEY_ID", Self::KEY).env("AWS_SECRET_ACCESS_KEY", Self::SECRET);
        }
        let child = command.spawn().context("start the S3 server")?;
        let mut server = Self { port, signatures, child, log, _dir: dir };
        server.wait_ready().await?;
        Ok(server)
    }

    /// Its URL.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// The environment by which AWS clients find it.
    #[must_use]
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        vec![
            ("AWS_ENDPOINT", self.endpoint()),
            ("AWS_ALLOW_HTTP", "true".to_owned()),
            ("AWS_REGION", Self::REGION.to_owned()),
            ("AWS_ACCESS_KEY_ID", Self::KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", Self::SECRET.to_owned()),
        ]
    }

    /// Uploads a file.
    ///
    /// # Errors
    /// It cannot be read, or the server refuses it.
    pub async fn upload(&self, file: &Path, key: &str) -> anyhow::Result<()> {
        let bytes = fs::read(file).with_context(|| format!("read {}", file.display()))?;
        let stored = self.store()?.put(&Key::from(key), PutPayload::from(bytes)).await;
        stored.with_context(|| format!("upload {key}"))?;
        Ok(())
    }

    /// Removes an object.
    ///
    /// # Errors
    /// The server refuses it.
    pub async fn remove(&self, key: &str) -> anyhow::Result<()> {
        self.store()?.delete(&Key::from(key)).await.with_context(|| format!("remove {key}"))
    }

    /// An object's bytes.
    ///
    /// # Errors
    /// The server refuses it, or has none.
    pub async fn read(&self, key: &str) -> anyhow::Result<Bytes> {
        let found = self.store()?.get(&Key::from(key)).await.with_context(|| format!("read {key}"))?;
        Ok(found.bytes().await?)
    }

    /// Writes an object.
    ///
    /// # Errors
    /// The server refuses it.
    pub async fn write(&self, key: &str, bytes: Bytes) -> anyhow::Result<()> {
        let stored = self.store()?.put(&Key::from(key), PutPayload::from_bytes(bytes)).await;
        stored.with_context(|| format!("write {key}"))?;
        Ok(())
    }

    /// The keys below a folder.
    ///
    /// # Errors
    /// The server refuses it.
    pub async fn keys(&self, folder: &str) -> anyhow::Result<Vec<String>> {
        let store = self.store()?;
        let found: Vec<_> = store.list(Some(&Key::from(folder))).try_collect().await.context("list objects")?;
        Ok(found.into_iter().map(|object| object.location.to_string()).collect())
    }

    /// Its address, as `host:port`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn store(&self) -> anyhow::Result<AmazonS3> {
        AmazonS3Builder::new()
            .with_endpoint(self.endpoint())
            .with_allow_http(true)
            .with_skip_signature(!self.signatures)
            .with_region(Self::REGION)
            .with_bucket_name(Self::BUCKET)
            .with_access_key_id(Self::KEY)
            .with_secret_access_key(Self::SECRET)
            .build()
            .context("make an S3 client")
    }

    async fn wait_ready(&mut self) -> anyhow::Result<()> {
        let store = self.store()?;
        let ready = wait_until("an S3 server that takes objects", Duration::from_secs(60), || async {
            let probe = Key::from("ready");
            tokio::time::timeout(Duration::from_secs(5), store.put(&probe, PutPayload::from_static(b"x"))).await??;
            store.delete(&probe).await?;
            Ok(Some(()))
        });
        let ready = ready.await;
        if let Some(status) = self.child.try_wait()? {
            bail!("the S3 server ended ({status}): {}", fs::read_to_string(&self.log).unwrap_or_default());
        }
        ready.with_context(|| fs::read_to_string(&self.log).unwrap_or_default())
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        // It may have ended; what matters is that it does not go on.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
