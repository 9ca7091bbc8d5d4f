//! The Compose file and the Helm chart pass their tools' checks, and the commands that they render form a secure cluster.
//!
//! No container runs. Compose talks to no daemon, and Helm only to a mock.
use std::{fs, path::Path, time::Duration};

use ancho_core::tls::NODE_NAME;
use ancho_integration::{conda, run, turns};
use anyhow::{Context, bail, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use serde::Deserialize;
use serde_json::Value;
use tokio::process::Command;

use super::{
    kubernetes::ApiServer,
    loopback::{Container, Deployment, Probe, image_env},
    output, root,
};

const COMPOSE: &str = "docker-compose=5.5.1";
pub const HELM: &str = "kubernetes-helm=4.2.0";

/// A tool in `deploy/`, without the user's settings.
pub async fn tool(package: &'static str, name: &str) -> anyhow::Result<Command> {
    let dir = tokio::task::spawn_blocking(move || conda::install(package)).await??;
    let mut tool = Command::new(dir.join("bin").join(name));
    tool.env_clear().env("HOME", &dir).env("DOCKER_HOST", format!("unix://{}/none", dir.display()));
    tool.current_dir(root().join("deploy"));
    Ok(tool)
}

pub fn text(value: &Value) -> anyhow::Result<&str> {
    value.as_str().with_context(|| format!("{value} is no string"))
}

pub fn words(value: &Value) -> anyhow::Result<Vec<String>> {
    Ok(serde_json::from_value(value.clone())?)
}

pub fn items(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// The services of the Compose file with `ANCHO_SECURITY` set to `mode`. The first is `init`.
async fn services(deployment: &Deployment, mode: &str) -> anyhow::Result<Vec<Container>> {
    let mut compose = tool(COMPOSE, "docker-compose").await?;
    compose.env("ANCHO_SECURITY", mode).env("ANCHO_HOSTS", deployment.hosts()).args(["config", "--format", "json"]);
    let config: Value = serde_json::from_str(&output(&mut compose).await?)?;
    let mut containers = Vec::new();
    for (name, service) in config["services"].as_object().context("services")? {
        let (mut env, mut mounts, mut probes) = (image_env()?, Vec::new(), Vec::new());
        for (variable, value) in service["environment"].as_object().context("environment")? {
            env.push((variable.clone(), text(value)?.to_owned()));
        }
        for volume in items(&service["volumes"]) {
            mounts.push((text(&volume["source"])?.to_owned(), text(&volume["target"])?.to_owned()));
        }
        if let Some(check) = service.get("healthcheck") {
            probes.push(Probe::Exec(words(&check["test"])?.split_off(1)));
        }
        let (args, grace) = if name == "init" {
            (words(&service["entrypoint"])?.iter().map(|word| word.replace("$$", "$")).collect(), Duration::ZERO)
        } else {
            ensure!(service["depends_on"]["init"]["condition"] == "service_completed_successfully", "{name}");
            ensure!(mounts[0].0 == *name && mounts[0].1 == "/var/lib/ancho", "{name}: {mounts:?}");
            ensure!(service["logging"]["options"]["max-size"] == "50m", "the log of {name} has no limit");
            (words(&service["command"])?, humantime::parse_duration(text(&service["stop_grace_period"])?)?)
        };
        containers.push(Container { host: name.clone(), args, env, mounts, probes, grace });
    }
    containers.sort_by_key(|container| container.host != "init");
    Ok(containers)
}

/// Runs the service `init`, and leaves the others in the deployment.
async fn compose_init(deployment: &mut Deployment, mode: &str) -> anyhow::Result<()> {
    deployment.containers = services(deployment, mode).await?;
    let args = &deployment.containers[0].args;
    let mut init = deployment.command(0, &args[0], &args[1..])?;
    deployment.containers.remove(0);
    output(&mut init).await.map(drop)
}

pub fn fails_with<T>(result: anyhow::Result<T>, expected: &str) -> anyhow::Result<()> {
    let error = result.err().with_context(|| format!("no error where {expected:?} was expected"))?.to_string();
    // The first line repeats the command.
    ensure!(error.lines().skip(1).any(|line| line.contains(expected)), "{error}");
    Ok(())
}

#[test]
fn the_compose_file_forms_a_cluster() {
    run(async {
        let _turn = turns::shared().await?;
        let mut deployment = Deployment::new()?;
        compose_init(&mut deployment, "").await?;
        deployment.check().await
    });
}

#[test]
fn compose_keeps_its_secrets_and_secures_an_old_cluster_only_when_told() {
    run(async {
        let mut deployment = Deployment::new()?;
        fs::create_dir(deployment.volume("scheduler-1")?.join("raft"))?;
        fails_with(compose_init(&mut deployment, "").await, "ANCHO_SECURITY=insecure")?;
        compose_init(&mut deployment, "insecure").await?;
        for container in &deployment.containers {
            for (name, _) in &container.env {
                ensure!(!name.contains("TLS") && !name.contains("PASSWORD"), "{} has {name}", container.host);
            }
        }

        let volumes = deployment.volume("")?;
        let files = ["ca/ca.key", "tls/ca.crt", "tls/node.crt", "tls/node.key", "auth/admin-password"];
        let secrets = || files.iter().map(|file| fs::read(volumes.join(file))).collect::<Result<Vec<_>, _>>();
        let first = secrets()?;
        compose_init(&mut deployment, "prefer").await?;
        fails_with(compose_init(&mut deployment, "").await, "ANCHO_SECURITY=prefer")?;
        compose_init(&mut deployment, "require").await?;
        compose_init(&mut deployment, "").await?;
        ensure!(secrets()? == first, "a secret has changed");
        Ok(())
    });
}

/// The first container of each pod of a StatefulSet.
fn pods(set: &Value, objects: &[Value], deployment: &Deployment) -> anyhow::Result<Vec<Container>> {
    let first = set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0);
    let count = set["spec"]["replicas"].as_u64().context("replicas")?;
    (first..first + count).map(|ordinal| container(set, ordinal, 0, objects, deployment)).collect()
}

/// The container at `index` in a pod of a StatefulSet in the namespace `db`.
pub fn container(
    set: &Value,
    ordinal: u64,
    index: usize,
    objects: &[Value],
    deployment: &Deployment,
) -> anyhow::Result<Container> {
    let pod = &set["spec"]["template"]["spec"];
    let container = &pod["containers"][index];
    let (name, service) = (text(&set["metadata"]["name"])?, text(&set["spec"]["serviceName"])?);
    ensure!(container["env"][0]["name"] == "POD_NAME", "{container}");
    let pod_name = format!("{name}-{ordinal}");
    let mut env = image_env()?;
    for variable in container["env"].as_array().context("env")? {
        let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str().unwrap_or_default() {
            "" => text(&variable["value"])?.to_owned(),
            "metadata.name" => pod_name.clone(),
            "metadata.labels['apps.kubernetes.io/pod-index']" => ordinal.to_string(),
            "metadata.labels['topology.kubernetes.io/zone']" => format!("zone-{ordinal}"),
            "metadata.annotations['ancho/join']" => String::new(),
            other => bail!("the test does not know the field {other}"),
        };
        env.push((text(&variable["name"])?.to_owned(), value));
    }
    let mut mounts = Vec::new();
    for mount in items(&container["volumeMounts"]) {
        let volume = format!("{}-{pod_name}", text(&mount["name"])?);
        if let Some(source) = items(&pod["volumes"]).iter().find(|source| source["name"] == mount["name"]) {
            for part in items(&source["projected"]["sources"]).iter().chain([source]) {
                project(part, objects, &deployment.volume(&volume)?)?;
            }
        }
        mounts.push((volume, text(&mount["mountPath"])?.to_owned()));
    }
    let mut probes = Vec::new();
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"].into_iter().filter_map(|kind| container.get(kind))
    {
        probes.push(match probe.get("httpGet") {
            Some(get) => {
                Probe::Http { port: get["port"].as_u64().context("port")?, path: text(&get["path"])?.to_owned() }
            }
            None => Probe::Exec(words(&probe["exec"]["command"])?),
        });
    }
    let args = words(container.get("command").unwrap_or(&container["args"]))?;
    Ok(Container {
        host: format!("{pod_name}.{service}.db.svc"),
        args: args.iter().map(|arg| arg.replace("$(POD_NAME)", &pod_name)).collect(),
        env,
        mounts,
        probes,
        grace: Duration::from_secs(pod["terminationGracePeriodSeconds"].as_u64().context("grace period")?),
    })
}

fn find<'a>(objects: &'a [Value], kind: &str, name: &str) -> anyhow::Result<&'a Value> {
    let found = objects.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == name);
    found.with_context(|| format!("no {kind} {name}"))
}

/// Writes the files that a volume, or a part of a projected one, takes from a Secret or a ConfigMap.
fn project(source: &Value, objects: &[Value], dir: &Path) -> anyhow::Result<()> {
    let (secret, map) = (&source["secret"], &source["configMap"]);
    for item in items(&secret["items"]) {
        let data = &find(objects, "Secret", text(secret.get("secretName").unwrap_or(&secret["name"]))?)?["data"];
        fs::write(dir.join(text(&item["path"])?), STANDARD.decode(text(&data[text(&item["key"])?])?)?)?;
    }
    for item in items(&map["items"]) {
        let data = &find(objects, "ConfigMap", text(&map["name"])?)?["data"];
        fs::write(dir.join(text(&item["path"])?), text(&data[text(&item["key"])?])?)?;
    }
    Ok(())
}

/// The objects of the release `test` in the namespace `db`, with the values of one `--set`.
async fn render(server: &ApiServer, values: &str) -> anyhow::Result<Vec<Value>> {
    let mut helm = tool(HELM, "helm").await?;
    helm.args([
        "template",
        "test",
        "helm/ancho",
        "--namespace",
        "db",
        "--dry-run=server",
        "--disable-openapi-validation",
    ]);
    let rendered = output(helm.args(["--is-upgrade", "--kube-apiserver", server.url(), "--set", values])).await?;
    Ok(serde_norway::Deserializer::from_str(&rendered).map(Value::deserialize).collect::<Result<_, _>>()?)
}

#[test]
fn the_helm_chart_forms_a_cluster() {
    run(async {
        let _turn = turns::shared().await?;
        output(tool(HELM, "helm").await?.args(["lint", "--strict", "helm/ancho"])).await?;
        let (server, mut deployment) = (ApiServer::start().await?, Deployment::new()?);
        fails_with(render(&server, "scheduler.replicas=2").await, "1, 3 or 5")?;
        let objects = render(&server, &format!("security.hosts={{{}}}", deployment.hosts())).await?;
        for set in objects.iter().filter(|object| object["kind"] == "StatefulSet") {
            let labels = &set["spec"]["template"]["metadata"]["labels"];
            let service = &find(&objects, "Service", text(&set["spec"]["serviceName"])?)?["spec"];
            ensure!(service["selector"] == *labels && service["publishNotReadyAddresses"] == true, "{service}");
            let budget = &find(&objects, "PodDisruptionBudget", text(&set["metadata"]["name"])?)?["spec"];
            ensure!(budget["selector"]["matchLabels"] == *labels && budget["maxUnavailable"] == 1, "{budget}");
            ensure!(!set.to_string().contains("test-ancho-ca"), "a pod has the CA's key: {set}");
            let pods = pods(set, &objects, &deployment)?;
            deployment.containers.extend(pods);
        }
        deployment.check().await
    });
}

#[test]
fn the_helm_chart_sets_zones() {
    run(async {
        let server = ApiServer::start().await?;
        for (values, expected) in [
            ("executor.replicas=3", Some("metadata.labels['topology.kubernetes.io/zone']")),
            ("executor.zoneField=spec.nodeName", Some("spec.nodeName")),
            ("executor.zoneField=", None),
            ("env[0].name=ANCHO_ZONE,env[0].value=own", None),
        ] {
            let objects = render(&server, values).await?;
            let pod = &find(&objects, "StatefulSet", "test-ancho-executor")?["spec"]["template"];
            let variable = items(&pod["spec"]["containers"][0]["env"]).iter().find(|v| v["name"] == "ANCHO_ZONE");
            let field = variable.and_then(|v| v["valueFrom"]["fieldRef"]["fieldPath"].as_str());
            ensure!(field == expected, "{values}: {pod}");
            let spread = &pod["spec"]["topologySpreadConstraints"][0];
            ensure!(spread["topologyKey"] == "topology.kubernetes.io/zone", "{spread}");
            ensure!(spread["labelSelector"]["matchLabels"] == pod["metadata"]["labels"], "{spread}");
        }
        Ok(())
    });
}

/// The data of the Secrets of the CA, of the nodes' certificate and of admin's password.
fn secrets(objects: &[Value]) -> [Option<Value>; 3] {
    let data = |name| find(objects, "Secret", name).ok().map(|secret| secret["data"].clone());
    ["test-ancho-ca", "test-ancho-tls", "test-ancho-admin"].map(data)
}

#[test]
fn helm_keeps_its_secrets_and_secures_an_old_release_step_by_step() {
    run(async {
        let server = ApiServer::start().await?;
        let mut old = render(&server, "security.mode=insecure").await?;
        ensure!(secrets(&old) == [None, None, None] && !serde_json::to_string(&old)?.contains("/etc/ancho"));
        // The first chart wrote no annotations.
        for object in &mut old {
            object["metadata"]["annotations"] = serde_json::json!({});
        }
        server.apply(&old);
        // `--reuse-values` from that chart leaves no `security` at all.
        fails_with(render(&server, "security=null").await, "--set security.mode=allow")?;
        fails_with(render(&server, "security.mode=off").await, "must be require")?;

        let allow = render(&server, "security.mode=allow").await?;
        server.apply(&allow);
        let first = secrets(&allow);
        ensure!(first.iter().all(Option::is_some));
        fails_with(render(&server, "security.mode=require").await, "--set security.mode=prefer")?;
        for values in ["security.mode=prefer", "security.mode=require", "image.tag=next"] {
            let objects = render(&server, values).await?;
            ensure!(secrets(&objects) == first, "{values} changes a secret");
            server.apply(&objects);
        }
        for values in ["security.certificateRevision=2", "security.hosts={db.example.com}"] {
            let [ca, node, admin] = secrets(&render(&server, values).await?);
            ensure!(ca == first[0] && node != first[1] && admin == first[2], "{values} renews only the certificate");
        }
        Ok(())
    });
}

#[test]
fn the_helm_chart_takes_other_secrets_and_sets_up_monitoring() {
    run(async {
        let server = ApiServer::start().await?;
        let own = render(&server, "security.tlsSecret=own-tls,security.adminSecret=own-admin").await?;
        ensure!(own.iter().all(|object| object["kind"] != "Secret"));
        let volumes = &find(&own, "StatefulSet", "test-ancho-scheduler")?["spec"]["template"]["spec"]["volumes"];
        ensure!(volumes[1]["secret"]["secretName"] == "own-tls" && volumes[2]["secret"]["secretName"] == "own-admin");

        let objects = render(&server, "security.issuerRef.name=own,monitoring.enabled=true").await?;
        ensure!(matches!(secrets(&objects), [None, None, Some(_)]));
        let certificate = &find(&objects, "Certificate", "test-ancho-tls")?["spec"];
        ensure!(
            certificate["secretName"] == "test-ancho-tls" && certificate["dnsNames"][0] == NODE_NAME,
            "{certificate}"
        );
        let monitor = &find(&objects, "ServiceMonitor", "test-ancho")?["spec"];
        ensure!(monitor["endpoints"][0]["relabelings"][0]["replacement"] == "ancho/db/test", "{monitor}");
        let rules = fs::read_to_string(root().join("deploy/monitoring/alerts.yml"))?;
        let rules: Value = serde_norway::from_str(&rules.replace(r#"job=~"ancho.*""#, r#"job="ancho/db/test""#))?;
        ensure!(find(&objects, "PrometheusRule", "test-ancho")?["spec"] == rules);
        Ok(())
    });
}
