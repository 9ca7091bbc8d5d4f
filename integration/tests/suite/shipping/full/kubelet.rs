//! Stands in for a kubelet: it runs the containers of the release `test` as processes, and stops them when their pod is deleted.
use std::{collections::BTreeMap, fs};

use anyhow::{Context, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::{process::Child, time::timeout};

use super::control_plane::{CORE, ControlPlane, SETS};
use crate::shipping::{
    containers::{container, items, text, words},
    loopback::{Container, Deployment, PATIENCE},
    output,
};

const SCHEDULER_HOST: &str = "test-ancho-scheduler-1.test-ancho-scheduler.db.svc";

/// A running pod of an executor.
struct Pod {
    /// The executor's position in the deployment. The container `scale-in` follows it.
    node: usize,
    executor: Child,
    sidecar: Child,
    pre_stop: Vec<String>,
    token: String,
}

pub struct Kubelet {
    pods: BTreeMap<u64, Pod>,
    _scheduler: Child,
    pub deployment: Deployment,
    pub plane: ControlPlane,
}

fn pod_path(ordinal: u64) -> String {
    format!("{CORE}/pods/test-ancho-executor-{ordinal}")
}

/// What volumes are made of.
async fn sources(plane: &ControlPlane) -> anyhow::Result<Vec<Value>> {
    let mut objects = Vec::new();
    for (kind, plural) in [("Secret", "secrets"), ("ConfigMap", "configmaps")] {
        let list = plane.get(&format!("{CORE}/{plural}")).await?;
        for item in items(&list["items"]) {
            objects.push(json!({"kind": kind, "metadata": item["metadata"], "data": item["data"]}));
        }
    }
    Ok(objects)
}

impl Kubelet {
    /// Installs the chart with the values of one `--set`, and starts its only scheduler.
    pub async fn install(values: &str) -> anyhow::Result<Self> {
        let (plane, mut deployment) = (ControlPlane::start().await?, Deployment::new()?);
        let hosts = deployment.hosts();
        plane
            .helm(&format!("install test helm/ancho --set scheduler.replicas=1,security.hosts={{{hosts}}},{values}"))
            .await?;
        let set = plane.get(&format!("{SETS}/test-ancho-scheduler")).await?;
        let objects = sources(&plane).await?;
        let scheduler = container(&set, 1, 0, &objects, &deployment)?;
        deployment.containers.push(scheduler);
        let scheduler = deployment.start(0)?;
        deployment.wait_healthy(0).await?;
        Ok(Self { pods: BTreeMap::new(), _scheduler: scheduler, deployment, plane })
    }

    /// Adds a pod's containers to the deployment, unless a former pod of that name has, and returns the position of the first.
    fn place(&mut self, executor: Container, mut sidecar: Container) -> usize {
        let containers = &mut self.deployment.containers;
        if let Some(node) = containers.iter().position(|known| known.host == executor.host) {
            return node;
        }
        sidecar.host.insert_str(0, "scale-in.");
        for (_, value) in &mut sidecar.env {
            *value = value.replace("//test-ancho.db.svc:", &format!("//{SCHEDULER_HOST}:"));
        }
        containers.extend([executor, sidecar]);
        containers.len() - 2
    }

    /// Writes a token that is valid as long as the pod exists, and returns it.
    async fn project_token(&self, pod: &Value) -> anyhow::Result<String> {
        let volume =
            items(&pod["spec"]["volumes"]).iter().find(|volume| volume["name"] == "scale-in").context("volume")?;
        let source = items(&volume["projected"]["sources"]).iter().find_map(|part| part.get("serviceAccountToken"));
        let (source, name) = (source.context("token")?, text(&pod["metadata"]["name"])?);
        let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": name, "uid": pod["metadata"]["uid"]});
        let request = json!({"spec": {"expirationSeconds": source["expirationSeconds"], "boundObjectRef": owner}});
        let path = format!("{CORE}/serviceaccounts/{}/token", text(&pod["spec"]["serviceAccountName"])?);
        let issued = self.plane.post(&path, request).await?;
        let token = text(&issued["status"]["token"])?;
        fs::write(self.deployment.volume(&format!("scale-in-{name}"))?.join(text(&source["path"])?), token)?;
        Ok(token.to_owned())
    }

    /// Runs an executor's pod, once the StatefulSet's controller has created it.
    pub async fn start(&mut self, ordinal: u64) -> anyhow::Result<()> {
        let path = pod_path(ordinal);
        let pod = self.plane.wait_for(&path, |pod| pod["spec"]["nodeName"].is_null()).await?;
        // Only a pod on a node is deleted gracefully.
        let binding =
            json!({"metadata": {"name": pod["metadata"]["name"]}, "target": {"kind": "Node", "name": "test"}});
        self.plane.post(&format!("{path}/binding"), binding).await?;
        let set = self.plane.get(&format!("{SETS}/test-ancho-executor")).await?;
        let objects = sources(&self.plane).await?;
        let executor = container(&set, ordinal, 0, &objects, &self.deployment)?;
        let sidecar = container(&set, ordinal, 1, &objects, &self.deployment)?;
        let node = self.place(executor, sidecar);
        let token = self.project_token(&pod).await?;

        let args = &self.deployment.containers[node + 1].args;
        let mut command = self.deployment.command(node + 1, &args[0], &args[1..])?;
        command.env("KUBERNETES_SERVICE_HOST", "127.0.0.1").env("KUBERNETES_SERVICE_PORT", self.plane.port.to_string());
        let (sidecar, executor) = (command.spawn()?, self.deployment.start(node)?);
        self.deployment.wait_healthy(node).await?;
        let status = json!({"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}});
        self.plane.send(Method::PATCH, &format!("{path}/status"), status).await?;
        let pre_stop = words(&pod["spec"]["containers"][0]["lifecycle"]["preStop"]["exec"]["command"])?;
        self.pods.insert(ordinal, Pod { node, executor, sidecar, pre_stop, token });
        Ok(())
    }

    /// The token of a running pod's service account.
    pub fn token(&self, ordinal: u64) -> &str {
        &self.pods[&ordinal].token
    }

    /// Waits until a pod is deleted, and signals its container without a hook.
    pub async fn begin_stop(&self, ordinal: u64) -> anyhow::Result<()> {
        self.plane.wait_for(&pod_path(ordinal), |pod| pod["metadata"]["deletionTimestamp"].is_string()).await?;
        let id = self.pods[&ordinal].sidecar.id().context("the container scale-in has ended")?;
        Ok(kill(Pid::from_raw(i32::try_from(id)?), Signal::SIGTERM)?)
    }

    /// Runs the executor's hook, then stops it, and waits for the other container.
    pub async fn finish_stop(&mut self, ordinal: u64) -> anyhow::Result<()> {
        let mut pod = self.pods.remove(&ordinal).context("the pod does not run")?;
        let mut hook = self.deployment.command(pod.node, &pod.pre_stop[0], &pod.pre_stop[1..])?;
        timeout(PATIENCE, output(&mut hook)).await.context("the preStop hook")??;
        self.deployment.stop(pod.node, &mut pod.executor).await?;
        let status = timeout(PATIENCE, pod.sidecar.wait()).await.context("the container scale-in")??;
        ensure!(status.success(), "the container scale-in: {status}");
        self.release(ordinal).await
    }

    pub async fn stop(&mut self, ordinal: u64) -> anyhow::Result<()> {
        self.begin_stop(ordinal).await?;
        self.finish_stop(ordinal).await
    }

    /// Ends a pod as the failure of its machine would.
    pub async fn kill(&mut self, ordinal: u64) -> anyhow::Result<()> {
        let mut pod = self.pods.remove(&ordinal).context("the pod does not run")?;
        pod.sidecar.kill().await?;
        pod.executor.kill().await?;
        self.release(ordinal).await
    }

    async fn release(&self, ordinal: u64) -> anyhow::Result<()> {
        self.plane.send(Method::DELETE, &pod_path(ordinal), json!({"gracePeriodSeconds": 0})).await.map(drop)
    }
}
