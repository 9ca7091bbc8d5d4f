//! A cluster with authentication in this process, for the tests that go through a whole API.
use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use ancho_core::identity::Secret;
use ancho_executor::{Executor, ExecutorHandle, ExecutorOptions};
use ancho_integration::{client::Client, ports::free_port};
use ancho_scheduler::{Scheduler, SchedulerHandle, SchedulerOptions, authentication::AuthOptions};
use anyhow::Result;
use futures::future::try_join_all;
use tempfile::TempDir;

use super::jwt::Provider;

pub(super) const ADMIN_PASSWORD: &str = "correct-horse";
/// The user `admin` with that password.
pub(super) const ADMIN_AUTHORIZATION: &str = "Basic YWRtaW46Y29ycmVjdC1ob3JzZQ==";
pub(super) const LIMIT: Duration = Duration::from_secs(60);

pub(super) struct Server {
    pub(super) schedulers: Vec<SchedulerHandle>,
    pub(super) executors: Vec<ExecutorHandle>,
    /// The directory of `--local-files`.
    pub(super) files: PathBuf,
    /// The schedulers accept its JWTs.
    pub(super) provider: Provider,
    _dir: TempDir,
}

impl Server {
    pub(super) async fn start(schedulers: u64, executors: usize, token_lifetime: Duration) -> Result<Self> {
        Self::start_with(schedulers, executors, token_lifetime, false).await
    }

    pub(super) async fn start_with(
        schedulers: u64,
        executors: usize,
        token_lifetime: Duration,
        scram: bool,
    ) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let files = dir.path().canonicalize()?.join("files");
        std::fs::create_dir(&files)?;
        let provider = Provider::new()?;
        let auth = AuthOptions {
            admin_password: Some(Secret::new(ADMIN_PASSWORD)),
            token_lifetime,
            scram,
            login_failures: u16::MAX,
            jwt: Some(provider.publish(&dir.path().join("jwks.json"))?),
        };

        let mut addresses = BTreeMap::new();
        for id in 1..=schedulers {
            addresses.insert(id, SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()?)));
        }
        let peers: BTreeMap<u64, String> = addresses.iter().map(|(id, at)| (*id, format!("http://{at}"))).collect();
        let mut starting = Vec::new();
        for (id, internal) in addresses {
            let mut options = SchedulerOptions {
                auth: Some(auth.clone()),
                audit_log: Some(dir.path().join("audit.log")),
                node_id: Some(id),
                internal,
                peers: peers.clone(),
                local_files: vec![files.clone()],
                ..SchedulerOptions::new(dir.path().join(format!("scheduler-{id}")))
            };
            options.postgres.address = Some((Ipv4Addr::LOCALHOST, 0).into());
            starting.push(Scheduler::start(options));
        }
        let schedulers = try_join_all(starting).await?;
        schedulers[0].node().wait_ready(LIMIT).await?;
        let mut started = Vec::new();
        for number in 0..executors {
            let urls: Vec<String> = peers.values().cloned().collect();
            let options = ExecutorOptions::new(dir.path().join(format!("executor-{number}")), urls);
            started.push(Executor::start(options).await?);
        }
        let server = Self { schedulers, executors: started, files, provider, _dir: dir };
        server.wait_for_executors().await?;
        Ok(server)
    }

    /// Waits until exactly the executors that run are up.
    pub(super) async fn wait_for_executors(&self) -> Result<()> {
        let (mut state, wanted) = (self.schedulers[0].node().watch(), self.executors.len());
        tokio::time::timeout(LIMIT, state.wait_for(|state| state.live_executors().count() == wanted)).await??;
        Ok(())
    }

    pub(super) fn http_url(&self, scheduler: usize) -> String {
        format!("http://{}", self.schedulers[scheduler].http_addr().unwrap())
    }

    pub(super) fn postgres_url(&self, user: &str, password: &str) -> String {
        format!("postgresql://{user}:{password}@{}/ancho", self.schedulers[0].postgres_addr().unwrap())
    }

    /// A client without credentials.
    pub(super) fn client(&self) -> Result<Client> {
        Ok(Client::new(&format!("grpc://{}", self.schedulers[0].flight_addr()))?)
    }

    pub(super) fn admin(&self) -> Result<Client> {
        Ok(self.client()?.with_header("authorization", ADMIN_AUTHORIZATION)?)
    }

    pub(super) async fn stop(self) {
        for executor in self.executors {
            executor.shutdown().await;
        }
        for scheduler in self.schedulers {
            scheduler.shutdown().await;
        }
    }
}
