//! A client that runs TPC-H queries in turn at every scheduler, and checks each answer against DuckDB's.
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use ancho_benchmarks::tpch::{AnswerKey, QUERIES, check_answer, schema::datasets_yaml};
use ancho_core::error::ErrorKind;
use ancho_integration::{Client, sources};
use anyhow::{Context, anyhow, bail, ensure};
use arrow::record_batch::RecordBatch;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

const QUERY_LIMIT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Readers {
    shared: Arc<Shared>,
    task: JoinSet<anyhow::Result<()>>,
}

#[derive(Default)]
struct Shared {
    answered: AtomicUsize,
    server_errors: Mutex<Vec<String>>,
    over: AtomicBool,
}

impl Readers {
    /// Loads scale 0.01 with two replicas, and begins.
    pub(super) async fn start(clients: &[Client]) -> anyhow::Result<Self> {
        let data = tokio::task::spawn_blocking(|| sources::tpch(0.01)).await??;
        let yaml = datasets_yaml(&data.dir, 3).replace("      mode: file\n", "      mode: file\n      replicas: 2\n");
        ensure!(yaml.contains("replicas"), "the spec has another form:\n{yaml}");
        clients[0].apply(&yaml).await.context("load TPC-H")?;
        let (shared, mut task) = (Arc::<Shared>::default(), JoinSet::new());
        task.spawn(Arc::clone(&shared).read_on(clients.to_vec()));
        Ok(Self { shared, task })
    }

    /// Waits for one more right answer.
    pub(super) async fn advance(&mut self) -> anyhow::Result<()> {
        let (before, begun) = (self.shared.answered.load(SeqCst), Instant::now());
        while self.shared.answered.load(SeqCst) == before {
            if let Some(ended) = self.task.try_join_next() {
                ended??;
            }
            ensure!(begun.elapsed() < QUERY_LIMIT, "no TPC-H query is answered: {:?}", self.server_errors());
            sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    /// The errors that schedulers have answered with.
    pub(super) fn server_errors(&self) -> Vec<String> {
        self.shared.server_errors.lock().unwrap().clone()
    }

    pub(super) async fn stop(&mut self) -> anyhow::Result<()> {
        self.shared.over.store(true, SeqCst);
        self.task.join_next().await.context("the reader has ended before")??
    }
}

impl Shared {
    async fn read_on(self: Arc<Self>, clients: Vec<Client>) -> anyhow::Result<()> {
        let (mut begun, mut longest) = (Instant::now(), Duration::ZERO);
        for client in clients.iter().cycle() {
            let query = &QUERIES[self.answered.load(SeqCst) % QUERIES.len()];
            let label = query.label();
            match timeout(QUERY_LIMIT, client.query(query.sql)).await.with_context(|| format!("no end of {label}"))? {
                Ok(mut answer) => {
                    longest = longest.max(begun.elapsed());
                    if answer.batches.is_empty() {
                        answer.batches.push(RecordBatch::new_empty(answer.schema));
                    }
                    check_answer(AnswerKey::Hundredth, query, &answer.batches).map_err(|m| anyhow!("{label}: {m}"))?;
                    self.answered.fetch_add(1, SeqCst);
                    begun = Instant::now() + PAUSE;
                }
                Err(failure) if !failure.from_server => {}
                Err(failure) if failure.kind() == ErrorKind::Unavailable => {
                    self.server_errors.lock().unwrap().push(format!("{label}: {failure}"));
                }
                Err(failure) => bail!("{label}: {failure}"),
            }
            if self.over.load(SeqCst) {
                break;
            }
            sleep(PAUSE).await;
        }
        println!("{} TPC-H answers; the slowest took {longest:.1?}, retries included", self.answered.load(SeqCst));
        Ok(())
    }
}
