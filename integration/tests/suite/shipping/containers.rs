//! The Compose file and the Helm chart pass their tools' checks, and the commands that they render form a cluster.
//!
//! No container runs, and neither tool talks to a daemon or a cluster.
use std::{
    fs::{self, File},
    path::PathBuf,
    time::Duration,
};

use ancho_integration::{run, turns};
use anyhow::{Context, bail, ensure};
use serde::Deserialize;
use serde_json::Value;
use tokio::process::Command;

use super::{
    loopback::{self, Container, Probe},
    output, root,
};

const COMPOSE: &str = "docker-compose=5.5.1";
const HELM: &str = "kubernetes-helm=4.2.0";

/// The directory of a conda-forge package, installed if it is not there yet.
async fn install(package: &str) -> anyhow::Result<PathBuf> {
    let name = package.replace('=', "-");
    let scratch = turns::scratch_dir()?;
    let lock = File::create(scratch.join(format!("{name}.lock")))?;
    lock.lock()?;
    let dir = scratch.join(name);
    let stamp = dir.join("installed");
    if !stamp.is_file() {
        if dir.exists() {
            fs::remove_dir_all(&dir)?;
        }
        let mut micromamba = Command::new("micromamba");
        micromamba.args(["create", "-y", "-q", "-c", "conda-forge", package, "-p"]).arg(&dir);
        output(&mut micromamba).await.with_context(|| format!("install {package}: this test needs micromamba"))?;
        fs::write(stamp, package)?;
    }
    Ok(dir)
}

/// A tool in `deploy/`, without the user's settings.
async fn tool(package: &str, name: &str) -> anyhow::Result<Command> {
    let dir = install(package).await?;
    let mut tool = Command::new(dir.join("bin").join(name));
    tool.env_clear().env("HOME", &dir).env("DOCKER_HOST", format!("unix://{}/none", dir.display()));
    tool.current_dir(root().join("deploy"));
    Ok(tool)
}

fn text(value: &Value) -> anyhow::Result<&str> {
    value.as_str().with_context(|| format!("{value} is no string"))
}

fn words(value: &Value) -> anyhow::Result<Vec<String>> {
    Ok(serde_json::from_value(value.clone())?)
}

#[test]
fn the_compose_file_forms_a_cluster() {
    run(async {
        let _turn = turns::shared().await?;
        let mut compose = tool(COMPOSE, "docker-compose").await?;
        let config: Value = serde_json::from_str(&output(compose.args(["config", "--format", "json"])).await?)?;
        let mut containers = Vec::new();
        for (name, service) in config["services"].as_object().context("services")? {
            let volume = &service["volumes"][0];
            ensure!(volume["source"] == *name && volume["target"] == "/var/lib/ancho", "{name}: {volume}");
            let mut probes = Vec::new();
            if let Some(check) = service.get("healthcheck") {
                probes.push(Probe::Exec(words(&check["test"])?.split_off(1)));
            }
            let mut env = Vec::new();
            for (variable, value) in service["environment"].as_object().context("environment")? {
                env.push((variable.clone(), text(value)?.to_owned()));
            }
            let grace = humantime::parse_duration(text(&service["stop_grace_period"])?)?;
            containers.push(Container { host: name.clone(), args: words(&service["command"])?, env, probes, grace });
        }
        loopback::check(containers).await
    });
}

/// The containers of a StatefulSet in the namespace `db`.
fn pods(set: &Value) -> anyhow::Result<Vec<Container>> {
    let pod = &set["spec"]["template"]["spec"];
    let container = &pod["containers"][0];
    let (name, service) = (text(&set["metadata"]["name"])?, text(&set["spec"]["serviceName"])?);
    ensure!(container["env"][0]["name"] == "POD_NAME", "{container}");
    let mut pods = Vec::new();
    let first = set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0);
    for ordinal in first..first + set["spec"]["replicas"].as_u64().context("replicas")? {
        let pod_name = format!("{name}-{ordinal}");
        let mut env = Vec::new();
        for variable in container["env"].as_array().context("env")? {
            let value = match text(&variable["valueFrom"]["fieldRef"]["fieldPath"])? {
                "metadata.name" => pod_name.clone(),
                "metadata.labels['apps.kubernetes.io/pod-index']" => ordinal.to_string(),
                "metadata.annotations['ancho/join']" => String::new(),
                other => bail!("the test does not know the field {other}"),
            };
            env.push((text(&variable["name"])?.to_owned(), value));
        }
        let mut probes = Vec::new();
        for probe in ["startupProbe", "livenessProbe", "readinessProbe"].map(|kind| &container[kind]) {
            probes.push(match probe.get("httpGet") {
                Some(get) => {
                    Probe::Http { port: get["port"].as_u64().context("port")?, path: text(&get["path"])?.to_owned() }
                }
                None => Probe::Exec(words(&probe["exec"]["command"])?),
            });
        }
        pods.push(Container {
            host: format!("{pod_name}.{service}.db.svc"),
            args: words(&container["args"])?.iter().map(|arg| arg.replace("$(POD_NAME)", &pod_name)).collect(),
            env,
            probes,
            grace: Duration::from_secs(pod["terminationGracePeriodSeconds"].as_u64().context("grace period")?),
        });
    }
    Ok(pods)
}

#[test]
fn the_helm_chart_forms_a_cluster() {
    run(async {
        let _turn = turns::shared().await?;
        output(tool(HELM, "helm").await?.args(["lint", "--strict", "helm/ancho"])).await?;
        let template = ["template", "test", "helm/ancho", "--namespace", "db"];
        let even = output(tool(HELM, "helm").await?.args(template).args(["--set", "scheduler.replicas=2"])).await;
        ensure!(even.is_err_and(|error| error.to_string().contains("1, 3 or 5")));

        let rendered = output(tool(HELM, "helm").await?.args(template)).await?;
        let objects: Vec<Value> =
            serde_norway::Deserializer::from_str(&rendered).map(Value::deserialize).collect::<Result<_, _>>()?;
        let find = |kind: &str, name: &Value| {
            let found = objects.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == *name);
            found.map(|object| object["spec"].clone()).with_context(|| format!("no {kind} {name}"))
        };
        let mut containers = Vec::new();
        for set in objects.iter().filter(|object| object["kind"] == "StatefulSet") {
            let labels = &set["spec"]["template"]["metadata"]["labels"];
            let service = find("Service", &set["spec"]["serviceName"])?;
            ensure!(service["selector"] == *labels && service["publishNotReadyAddresses"] == true, "{service}");
            let budget = find("PodDisruptionBudget", &set["metadata"]["name"])?;
            ensure!(budget["selector"]["matchLabels"] == *labels && budget["maxUnavailable"] == 1, "{budget}");
            containers.extend(pods(set)?);
        }
        loopback::check(containers).await
    });
}
