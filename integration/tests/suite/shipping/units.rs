//! The commands of the systemd units, run as processes with the variables that the units and their drop-ins set.
mod full {
    use std::{fs, time::Duration};

    use ancho_integration::{run, turns};
    use anyhow::{Context, ensure};

    use crate::shipping::{
        loopback::{Container, Deployment, Probe, wait_for_rows, write_rows},
        output, root,
    };

    /// The words of all lines that set `key`.
    fn setting<'a>(unit: &'a str, key: &str) -> Vec<&'a str> {
        let lines = unit.lines().filter_map(|line| line.split_once('=')).filter(|(name, _)| *name == key);
        lines.flat_map(|(_, value)| value.split_whitespace()).collect()
    }

    /// A role on a machine of its own.
    fn service(role: &str, drop_in: Option<&str>) -> anyhow::Result<Container> {
        let dir = root().join("deploy/systemd");
        let mut unit = fs::read_to_string(dir.join(format!("ancho-{role}.service")))?;
        if let Some(name) = drop_in {
            unit += &fs::read_to_string(dir.join(format!("{name}.conf")))?;
        }
        let mut mounts = vec![(role, "/var/lib/ancho"), ("etc/tls", "/etc/ancho/tls")];
        let mut variables = setting(&unit, "Environment");
        variables.push("ANCHO_BIND=0.0.0.0");
        let path = if role == "scheduler" {
            mounts.push(("etc/auth", "/etc/ancho/auth"));
            variables.push("ANCHO_ADVERTISE_URL=http://scheduler:50052");
            "/v1/quorum"
        } else {
            variables.push("ANCHO_ADVERTISE_URL=http://executor:50053");
            variables.push("ANCHO_SCHEDULER_ADDRESS=http://scheduler:50052");
            "/v1/ready"
        };
        let unset = setting(&unit, "UnsetEnvironment");
        let env = variables.iter().filter_map(|pair| pair.split_once('=')).filter(|(name, _)| !unset.contains(name));
        let args = setting(&unit, "ExecStart").split_off(1);
        Ok(Container {
            host: role.to_owned(),
            args: args.iter().map(|arg| arg.replace("$ANCHO_ARGS", "--metrics-port=9090")).collect(),
            env: env.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            mounts: mounts.iter().map(|&(name, target)| (name.to_owned(), target.to_owned())).collect(),
            probes: vec![Probe::Http { port: 9090, path: path.to_owned() }],
            grace: Duration::from_secs(setting(&unit, "TimeoutStopSec").first().context("no timeout")?.parse()?),
        })
    }

    #[test]
    fn a_plaintext_cluster_is_secured_node_by_node() {
        const ROLES: [&str; 2] = ["scheduler", "executor"];
        run(async {
            let _turn = turns::shared().await?;
            let mut deployment = Deployment::new()?;
            let mut children = Vec::new();
            for role in ROLES {
                deployment.volume(&format!("{role}/{role}-spill"))?;
                deployment.containers.push(service(role, None)?);
            }
            for (node, role) in ROLES.into_iter().enumerate() {
                let log = deployment.refusal(node).await?;
                ensure!(log.contains("/etc/ancho/tls"), "without certificates: {log}");
                deployment.containers[node] = service(role, Some("insecure"))?;
                children.push(deployment.start(node)?);
                deployment.wait_healthy(node).await?;
            }
            write_rows(&deployment.plaintext_client()?).await?;

            let args = [deployment.volume("etc")?.display().to_string(), deployment.hosts()];
            output(&mut deployment.command(0, "ancho-init-secrets", &args)?).await?;
            for drop_in in [Some("allow"), Some("prefer"), None] {
                for (node, role) in ROLES.into_iter().enumerate() {
                    deployment.stop(node, &mut children[node]).await?;
                    deployment.containers[node] = service(role, drop_in)?;
                    children[node] = deployment.start(node)?;
                    deployment.wait_healthy(node).await?;
                    let client =
                        if drop_in.is_some() { deployment.plaintext_client()? } else { deployment.admin_client()? };
                    wait_for_rows(&client).await?;
                }
            }
            deployment.check_security().await
        });
    }
}
