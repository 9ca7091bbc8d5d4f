//! etcd, the Kubernetes API server and some of its controllers, on loopback, with the namespace `db`.
use std::{
    fs::{self, File},
    path::Path,
    process::Stdio,
    time::Duration,
};

use ancho_integration::{cluster::processes::binary, ports::free_port, wait_until};
use anyhow::{Context, ensure};
use reqwest::{Certificate, Method, StatusCode};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::shipping::{
    containers::{HELM, tool},
    loopback::PATIENCE,
    output,
};

const SERVERS: &str = "kubernetes-server=1.34.3 etcd=3.4.16";
const ADMIN_TOKEN: &str = "token-of-the-test";

pub const CORE: &str = "/api/v1/namespaces/db";
pub const SETS: &str = "/apis/apps/v1/namespaces/db/statefulsets";

pub struct ControlPlane {
    pub port: u16,
    client: reqwest::Client,
    servers: Vec<Child>,
    dir: TempDir,
}

/// Starts a server in `dir`, with flags that are separated by white space.
async fn spawn(dir: &Path, name: &str, flags: &str) -> anyhow::Result<Child> {
    let log = File::create(dir.join(format!("{name}.log")))?;
    let mut server = tool(SERVERS, name).await?;
    server.current_dir(dir).args(flags.split_whitespace()).kill_on_drop(true);
    Ok(server.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?)
}

impl ControlPlane {
    pub async fn start() -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let mut certify = Command::new(binary()?);
        output(certify.args(["tls", "init", "--host", "localhost", "--dir", "tls"]).current_dir(dir.path())).await?;
        let ca = Certificate::from_pem(&fs::read(dir.path().join("tls/ca.crt"))?)?;
        let client = reqwest::Client::builder().no_proxy().timeout(Duration::from_secs(30));
        let client = client.tls_built_in_root_certs(false).add_root_certificate(ca).build()?;
        let mut plane = Self { port: free_port()?, client, servers: Vec::new(), dir };
        plane.start_servers().await?;

        let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
        plane.post("/api/v1/namespaces", json!({"metadata": {"name": "db", "labels": labels}})).await?;
        plane.wait_for(&format!("{CORE}/serviceaccounts/default"), |_| true).await?;
        plane.wait_for(&format!("{CORE}/configmaps/kube-root-ca.crt"), |_| true).await?;
        Ok(plane)
    }

    async fn start_servers(&mut self) -> anyhow::Result<()> {
        let (dir, port) = (self.dir.path().to_owned(), self.port);
        let url = format!("https://127.0.0.1:{port}");
        fs::write(dir.join("tokens.csv"), format!("{ADMIN_TOKEN},admin,admin,system:masters\n"))?;
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": url, "certificate-authority": "tls/ca.crt"}}],
            "users": [{"name": "test", "user": {"token": ADMIN_TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": "db"}}],
        });
        fs::write(dir.join("kubeconfig"), config.to_string())?;

        let etcd = format!("http://127.0.0.1:{}", free_port()?);
        let peer = format!("http://127.0.0.1:{}", free_port()?);
        let flags = format!(
            "--data-dir=etcd --listen-client-urls={etcd} --advertise-client-urls={etcd} --listen-peer-urls={peer}
             --initial-advertise-peer-urls={peer} --initial-cluster=default={peer}"
        );
        self.servers.push(spawn(&dir, "etcd", &flags).await?);
        // With a reconciler, the server refuses to advertise a loopback address.
        let flags = format!(
            "--etcd-servers={etcd} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port={port}
             --endpoint-reconciler-type=none --service-cluster-ip-range=10.0.0.0/24
             --tls-cert-file=tls/node.crt --tls-private-key-file=tls/node.key
             --token-auth-file=tokens.csv --anonymous-auth=false --authorization-mode=RBAC --service-account-issuer={url}
             --service-account-key-file=tls/node.crt --service-account-signing-key-file=tls/node.key"
        );
        self.servers.push(spawn(&dir, "kube-apiserver", &flags).await?);
        let is_ready = self.wait_for("/readyz", |_| true).await;
        is_ready.with_context(|| fs::read_to_string(dir.join("kube-apiserver.log")).unwrap_or_default())?;
        let flags = "--kubeconfig=kubeconfig --secure-port=0 --leader-elect=false --root-ca-file=tls/ca.crt
             --controllers=statefulset,serviceaccount,root-ca-cert-publisher,disruption,horizontalpodautoscaling,garbagecollector
             --horizontal-pod-autoscaler-sync-period=1s";
        self.servers.push(spawn(&dir, "kube-controller-manager", flags).await?);
        Ok(())
    }

    /// Runs Helm in `deploy/`, with arguments that are separated by spaces.
    pub async fn helm(&self, arguments: &str) -> anyhow::Result<()> {
        let mut helm = tool(HELM, "helm").await?;
        helm.env("KUBECONFIG", self.dir.path().join("kubeconfig")).env("HOME", self.dir.path());
        output(helm.args(arguments.split(' '))).await.map(drop)
    }

    /// The status and the body of a response. A body that is no JSON is null.
    pub async fn call(
        &self,
        token: &str,
        method: Method,
        path: &str,
        body: Value,
    ) -> anyhow::Result<(StatusCode, Value)> {
        let kind = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
        let mut request =
            self.client.request(method, format!("https://127.0.0.1:{}{path}", self.port)).bearer_auth(token);
        if !body.is_null() {
            request = request.header("content-type", kind).body(body.to_string());
        }
        let response = request.send().await?;
        let status = response.status();
        Ok((status, serde_json::from_str(&response.text().await?).unwrap_or_default()))
    }

    pub async fn send(&self, method: Method, path: &str, body: Value) -> anyhow::Result<Value> {
        let (status, reply) = self.call(ADMIN_TOKEN, method, path, body).await?;
        ensure!(status.is_success(), "{path}: {status} {reply}");
        Ok(reply)
    }

    pub async fn get(&self, path: &str) -> anyhow::Result<Value> {
        self.send(Method::GET, path, Value::Null).await
    }

    pub async fn post(&self, path: &str, body: Value) -> anyhow::Result<Value> {
        self.send(Method::POST, path, body).await
    }

    /// An object, once it exists and meets a condition.
    pub async fn wait_for(
        &self,
        path: &str,
        condition: impl Fn(&Value) -> bool + Send + Sync,
    ) -> anyhow::Result<Value> {
        let condition = &condition;
        let probe = || async move {
            let object = self.get(path).await?;
            ensure!(condition(&object), "{object}");
            Ok(Some(object))
        };
        wait_until(path, PATIENCE, probe).await
    }

    /// Sets the number of executors as an autoscaler does.
    pub async fn scale(&self, replicas: u64) -> anyhow::Result<()> {
        let path = format!("{SETS}/test-ancho-executor/scale?fieldManager=autoscaler");
        self.send(Method::PATCH, &path, json!({"spec": {"replicas": replicas}})).await.map(drop)
    }

    /// Whether the disruption budget allows it.
    pub async fn evict(&self, pod: &str) -> anyhow::Result<bool> {
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
        let (status, reply) =
            self.call(ADMIN_TOKEN, Method::POST, &format!("{CORE}/pods/{pod}/eviction"), eviction).await?;
        ensure!(status.is_success() || status == StatusCode::TOO_MANY_REQUESTS, "{reply}");
        Ok(status.is_success())
    }
}
