//! Clients of a cluster's PostgreSQL port, in a Python process.

use anyhow::Context;
use serde::Deserialize;
use serde_json::{Value, json};

use super::shapes::{Query, Shape};
use crate::{peer::Peer, python::PythonEnv, runner::ConcurrentRun};

/// The program of the process; its protocol is described at its top.
const SCRIPT: &str = concat!(
    include_str!("../../python/serve.py"),
    include_str!("../../python/clients.py"),
    include_str!("../../python/postgres_port.py")
);

pub(super) struct Port {
    peer: Peer,
    prepared: bool,
}

impl Port {
    /// Opens `clients` connections. With shapes to `prepare`, they send values as parameters instead of as literals.
    pub(super) async fn connect(
        python: &PythonEnv,
        url: &str,
        clients: usize,
        prepare: &[Shape],
    ) -> anyhow::Result<Self> {
        let mut peer = Peer::start("PostgreSQL client", python, SCRIPT)?;
        let texts: Vec<&str> = prepare.iter().map(|shape| shape.sql).collect();
        peer.request(json!({"op": "connect", "url": url, "clients": clients, "prepare": texts})).await?;
        Ok(Self { peer, prepared: !prepare.is_empty() })
    }

    /// Runs each script on a connection. Returns the times, and each query's rows as tab-separated text.
    pub(super) async fn run(&mut self, scripts: &[Vec<Query>]) -> anyhow::Result<(ConcurrentRun, Vec<String>)> {
        let prepared = self.prepared;
        let statement = |query: &Query| {
            if prepared {
                json!({"sql": query.shape, "parameters": query.parameters})
            } else {
                json!({"sql": query.sql, "parameters": null})
            }
        };
        let scripts: Vec<Vec<Value>> = scripts.iter().map(|script| script.iter().map(statement).collect()).collect();
        let answer = self.peer.request(json!({"op": "clients", "scripts": scripts})).await?;
        let run = ConcurrentRun::deserialize(&answer).context("read the clients' times")?;
        let answers = Vec::<String>::deserialize(&answer["answers"]).context("read the clients' rows")?;
        Ok((run, answers))
    }
}
