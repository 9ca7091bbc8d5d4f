//! Every RPC of the internal ports, which know no users: only a node's certificate opens them.
mod full {
    use std::{fs, future::poll_fn, path::Path};

    use ancho_core::tls::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, authority};
    use ancho_integration::{cluster::processes::ProcessBuilder, run, turns};
    use anyhow::{Context, Result, ensure};
    use tonic::{
        Code, Status,
        body::Body,
        codegen::{Service, http},
        transport::{Certificate, ClientTlsConfig, Endpoint, Identity},
    };

    use super::super::{first_word, source};
    use crate::security::server::LIMIT;

    /// Those that no `.proto` file of the workspace has. The calls of `ancho.v1.Node` share one service.
    const OTHER_RPCS: [&str; 7] = [
        "/ancho.v1.Node/Queries",
        "/ancho.v1.Node/Jobs",
        "/ancho.v1.Node/TaskSummaries",
        "/ancho.v1.Tasks/Run",
        "/worker.WorkerService/CoordinatorChannel",
        "/worker.WorkerService/ExecuteTask",
        "/worker.WorkerService/GetWorkerInfo",
    ];

    fn rpcs() -> Result<Vec<String>> {
        let mut paths: Vec<String> = OTHER_RPCS.map(str::to_owned).into();
        for file in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto/proto/ancho/v1"))? {
            let (text, mut service) = (source(file?.path())?, "");
            for line in text.lines().map(str::trim) {
                if let Some(rest) = line.strip_prefix("service ") {
                    service = first_word(rest);
                } else if let Some(rest) = line.strip_prefix("rpc ") {
                    paths.push(format!("/ancho.v1.{service}/{}", first_word(rest)));
                }
            }
        }
        ensure!(paths.iter().any(|path| path == "/ancho.v1.Scheduler/Propose"), "{paths:?}");
        Ok(paths)
    }

    #[derive(Debug, PartialEq, Eq)]
    enum Answer {
        Refused,
        NotServedHere,
        Served,
    }

    /// Calls an RPC without a message, so that it has no effect where it is served.
    async fn call(address: &str, tls: Option<&ClientTlsConfig>, path: &str) -> Result<Answer> {
        let endpoint = match tls {
            Some(tls) => Endpoint::from_shared(format!("https://{address}"))?.tls_config(tls.clone())?,
            None => Endpoint::from_shared(format!("http://{address}"))?,
        };
        let mut channel = endpoint.connect_lazy();
        let request = http::Request::post(path).header("content-type", "application/grpc").body(Body::empty())?;
        let response = async {
            poll_fn(|context| channel.poll_ready(context)).await?;
            channel.call(request).await
        };
        let Ok(response) = tokio::time::timeout(LIMIT, response).await? else { return Ok(Answer::Refused) };
        Ok(match Status::from_header_map(response.headers()) {
            Some(status) if status.message().contains("requires mutual TLS") => Answer::Refused,
            Some(status) if status.code() == Code::Unimplemented => Answer::NotServedHere,
            _ => Answer::Served,
        })
    }

    fn identity(dir: &Path) -> Result<Identity> {
        Ok(Identity::from_pem(fs::read(dir.join(CERTIFICATE_FILE))?, fs::read(dir.join(KEY_FILE))?))
    }

    #[test]
    fn every_internal_rpc_needs_a_node_certificate() {
        run(async {
            let _turn = turns::shared().await?;
            let (own, foreign) = (tempfile::tempdir()?, tempfile::tempdir()?);
            authority::init(own.path(), &[])?;
            authority::init(foreign.path(), &[])?;
            let flags = format!("--tls-dir {}", own.path().display());
            let builder = ProcessBuilder::default().schedulers(1).executors(1).executor_flags(&flags);
            let cluster = builder.scheduler_flags(&format!("{flags} --tls-plaintext-clients")).start().await?;
            let status = cluster.client(0)?.status().await?;
            let mut addresses = Vec::new();
            for nodes in ["schedulers", "executors"] {
                let url = status[nodes][0]["url"].as_str().and_then(|url| url.split_once("://"));
                addresses.push(url.context("no URL")?.1);
            }

            let anonymous =
                ClientTlsConfig::new().ca_certificate(Certificate::from_pem(fs::read(own.path().join(CA_FILE))?));
            let stranger = anonymous.clone().identity(identity(foreign.path())?);
            let node = anonymous.clone().identity(identity(own.path())?);
            let others = [("plaintext", None), ("no certificate", Some(&anonymous)), ("another CA", Some(&stranger))];
            let mut failures = Vec::new();
            for path in rpcs()? {
                let mut of_node = Vec::new();
                for address in &addresses {
                    for (name, tls) in others {
                        let answer = call(address, tls, &path).await?;
                        if answer != Answer::Refused {
                            failures.push(format!("{path} at {address} with {name}: {answer:?}"));
                        }
                    }
                    of_node.push(call(address, Some(&node), &path).await?);
                }
                if of_node.contains(&Answer::Refused) || !of_node.contains(&Answer::Served) {
                    failures.push(format!("{path} with a node's certificate: {of_node:?}"));
                }
            }
            ensure!(failures.is_empty(), "{}", failures.join("\n"));
            cluster.stop().await
        });
    }
}
