//! Clients that read and append to lists, and record what they see in a file of JSON lines.
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client, Failure,
    history::{
        Key, Outcome,
        lists::{self, Lists, Operation, Transaction},
    },
    wait_until,
};
use anyhow::ensure;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde::{Deserialize, Serialize};
use tokio::{
    task::JoinSet,
    time::{Instant, error::Elapsed, sleep, timeout},
};

use super::table::{DELETABLE, DELETED, SWEEPS, SWEPT, Table};

/// Few keys are in use at a time, so that transactions meet.
const ACTIVE_KEYS: u64 = 8;
/// After so many commits a new key replaces the oldest, so that lists stay short.
const COMMITS_PER_KEY: u64 = 16;
/// Shorter than some faults, so that clients also give up on commits.
const CALL_LIMIT: Duration = Duration::from_secs(8);

/// A line of the file. Times are microseconds since the start.
#[derive(Serialize, Deserialize)]
enum Event {
    /// With its error, if any.
    Transaction(Transaction, Option<String>),
    Fault(u64, String),
    FinalLists(Lists),
}

#[derive(Clone, Copy)]
pub(super) enum Statement {
    Read(Key),
    Append(Key),
    /// Appends by key. If the list has no row yet, that is a read of it.
    Update(Key),
    /// Of a deletable row that nobody has tried to delete.
    Delete(Key),
    /// Updates two columns of all swept rows.
    Sweep,
}

pub(super) type Workers = JoinSet<anyhow::Result<()>>;

pub(super) struct Workload {
    table: Table,
    path: PathBuf,
    file: Mutex<File>,
    start: Instant,
    /// Numbers transactions and values.
    next: AtomicU64,
    /// Acknowledged commits that wrote.
    commits: AtomicU64,
    /// Deletable rows that were handed out.
    deletes: AtomicU64,
    /// Acknowledged sweeps.
    sweeps: AtomicU64,
    is_loaded: AtomicBool,
    stop: AtomicBool,
}

impl Workload {
    /// Creates the table, and a file that is named after it.
    pub(super) async fn create(client: &Client, name: &'static str) -> anyhow::Result<Arc<Self>> {
        let table = Table(name);
        table.create(client).await?;
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("history-{name}.jsonl"));
        println!("the history goes to {}", path.display());
        let file = Mutex::new(File::create(&path)?);
        let (next, commits, deletes, sweeps, is_loaded, stop) = Default::default();
        Ok(Arc::new(Self { table, path, file, start: Instant::now(), next, commits, deletes, sweeps, is_loaded, stop }))
    }

    /// Starts two writers and a reader on each client, and one sweeper. The readers go on while a fault holds up the writers.
    pub(super) async fn spawn(self: &Arc<Self>, clients: &[Client], seed: u64) -> anyhow::Result<Workers> {
        if !self.is_loaded.swap(true, Relaxed) {
            self.table.load(&clients[0]).await?;
        }
        let (mut workers, mut seeds) = (Workers::new(), StdRng::seed_from_u64(seed));
        self.stop.store(false, Relaxed);
        for client in clients {
            for append_share in [0.5, 0.5, 0.0] {
                workers.spawn(Arc::clone(self).work(client.clone(), append_share, seeds.random()));
            }
        }
        workers.spawn(Arc::clone(self).sweep(clients.to_vec(), seeds.random()));
        Ok(workers)
    }

    async fn work(self: Arc<Self>, client: Client, append_share: f64, seed: u64) -> anyhow::Result<()> {
        let mut random = StdRng::seed_from_u64(seed);
        while !self.stop.load(Relaxed) {
            let statements = self.pick(append_share, &mut random);
            let mut transaction = self.transaction();
            let result = self.attempt(&client, &statements, &mut transaction).await;
            self.record(transaction, result)?;
            sleep(Duration::from_millis(random.random_range(0..200))).await;
        }
        Ok(())
    }

    async fn sweep(self: Arc<Self>, clients: Vec<Client>, seed: u64) -> anyhow::Result<()> {
        let mut random = StdRng::seed_from_u64(seed);
        while !self.stop.load(Relaxed) {
            let mut statements = vec![Statement::Sweep];
            // A transaction carries no rows over, so both files stay.
            if random.random_bool(0.25) {
                statements.push(Statement::Read(SWEEPS));
            }
            let client = &clients[random.random_range(0..clients.len())];
            let mut transaction = self.transaction();
            let result = self.attempt(client, &statements, &mut transaction).await;
            self.sweeps.fetch_add(u64::from(result.is_ok()), Relaxed);
            self.record(transaction, result)?;
            // The disks keep the files of each sweep for ten minutes.
            let next = Instant::now() + Duration::from_millis(random.random_range(2000..8000));
            while !self.stop.load(Relaxed) && Instant::now() < next {
                sleep(Duration::from_millis(100)).await;
            }
        }
        Ok(())
    }

    /// The statements of one transaction.
    fn pick(&self, append_share: f64, random: &mut StdRng) -> Vec<Statement> {
        if append_share > 0.0 && random.random_bool(0.2) {
            let deleted = random.random_bool(0.3).then(|| DELETABLE.start + self.deletes.fetch_add(1, Relaxed));
            return match deleted {
                Some(key) if DELETABLE.contains(&key) => vec![Statement::Delete(key)],
                _ => vec![Statement::Update(self.active_key(random))],
            };
        }
        // Readers mostly send single look-ups, which leave the processor to the writers.
        let single = random.random_bool(if append_share > 0.0 { 0.2 } else { 0.9 });
        let length: u32 = if single { 1 } else { random.random_range(2..=4) };
        let statement = |_| {
            if random.random_bool(append_share) {
                return Statement::Append(self.active_key(random));
            }
            Statement::Read(match random.random_range(0..20_u32) {
                0 => SWEEPS,
                // One of the rows that were deleted last, or will be next.
                1 | 2 => {
                    let near: u64 = self.deletes.load(Relaxed) + random.random_range(0..4_u64);
                    DELETABLE.start + near.saturating_sub(3)
                }
                _ => self.active_key(random),
            })
        };
        (0..length).map(statement).collect()
    }

    fn active_key(&self, random: &mut StdRng) -> Key {
        self.commits.load(Relaxed) / COMMITS_PER_KEY + random.random_range(0..ACTIVE_KEYS)
    }

    /// A single statement runs in autocommit mode, where look-ups and changes by key take the short paths.
    async fn attempt(
        &self,
        client: &Client,
        statements: &[Statement],
        transaction: &mut Transaction,
    ) -> anyhow::Result<()> {
        if let [statement] = statements {
            if !matches!(statement, Statement::Read(_)) {
                transaction.outcome = Outcome::Unknown;
            }
            return self.execute(client, statements, transaction).await;
        }
        let open = timeout(CALL_LIMIT, client.begin()).await??;
        if let Err(error) = self.execute(&open, statements, transaction).await {
            let _ = timeout(CALL_LIMIT, open.roll_back()).await;
            return Err(error);
        }
        commit(&open, transaction).await
    }

    /// The record of a transaction that begins now.
    pub(super) fn transaction(&self) -> Transaction {
        let (number, began) = (self.next.fetch_add(1, Relaxed), self.now());
        Transaction { number, began, ended: began, operations: Vec::new(), outcome: Outcome::NotApplied }
    }

    pub(super) async fn execute(
        &self,
        client: &Client,
        statements: &[Statement],
        transaction: &mut Transaction,
    ) -> anyhow::Result<()> {
        let table = self.table;
        for &statement in statements {
            let new_value = || self.next.fetch_add(1, Relaxed);
            let (key, value, sql, expected) = match statement {
                Statement::Read(key) => {
                    let list = timeout(CALL_LIMIT, table.read(client, key)).await??;
                    transaction.operations.push(Operation::Read(key, list));
                    continue;
                }
                Statement::Append(key) => {
                    let value = new_value();
                    (key, value, table.upsert(key, value), 1)
                }
                Statement::Update(key) => {
                    let value = new_value();
                    (key, value, table.update(key, value), 1)
                }
                Statement::Delete(key) => (key, DELETED, table.delete(key), 1),
                Statement::Sweep => {
                    let value = new_value();
                    (SWEEPS, value, table.sweep(value), SWEPT.end - SWEPT.start)
                }
            };
            transaction.operations.push(Operation::Append(key, value));
            let rows = u64::try_from(timeout(CALL_LIMIT, client.update(&sql)).await??)?;
            if rows == 0 && matches!(statement, Statement::Update(_)) {
                transaction.operations.pop();
                transaction.operations.push(Operation::Read(key, Vec::new()));
            } else {
                ensure!(rows == expected, "{sql} changed {rows} rows");
            }
        }
        Ok(())
    }

    /// Records how a transaction ended. Fails if it got a malformed answer.
    pub(super) fn record(&self, mut transaction: Transaction, result: anyhow::Result<()>) -> anyhow::Result<()> {
        transaction.ended = self.now();
        let message = match result {
            Ok(()) => {
                transaction.outcome = Outcome::Applied;
                self.commits.fetch_add(u64::from(transaction.appends().next().is_some()), Relaxed);
                None
            }
            Err(error) if error.is::<Elapsed>() => Some("the client gave up".to_owned()),
            Err(error) => {
                let failure = error.downcast::<Failure>()?;
                let undecided =
                    matches!(failure.kind(), ErrorKind::Unknown | ErrorKind::Deadline | ErrorKind::Cancelled);
                if failure.from_server && !undecided {
                    transaction.outcome = Outcome::NotApplied;
                }
                Some(format!("{:?}: {failure}", failure.kind()))
            }
        };
        self.write(&Event::Transaction(transaction, message))
    }

    pub(super) fn record_fault(&self, fault: String) -> anyhow::Result<()> {
        println!("{:.1?}, {} commits: {fault}", self.start.elapsed(), self.commits.load(Relaxed));
        self.write(&Event::Fault(self.now(), fault))
    }

    fn write(&self, event: &Event) -> anyhow::Result<()> {
        let line = serde_json::to_string(event)? + "\n";
        Ok(self.file.lock().unwrap_or_else(PoisonError::into_inner).write_all(line.as_bytes())?)
    }

    fn now(&self) -> u64 {
        self.start.elapsed().as_micros() as u64
    }

    /// Fails unless so many more transactions that write are acknowledged.
    pub(super) async fn advance(&self, commits: u64) -> anyhow::Result<()> {
        let wanted = self.commits.load(Relaxed) + commits;
        wait_until(&format!("{commits} more commits"), Duration::from_secs(120), || async {
            Ok((self.commits.load(Relaxed) >= wanted).then_some(()))
        })
        .await
    }

    /// How many sweeps were acknowledged.
    pub(super) fn sweeps(&self) -> u64 {
        self.sweeps.load(Relaxed)
    }

    /// Ends the workers, records the final lists, and returns the anomaly that the file shows.
    pub(super) async fn finish(&self, client: &Client, mut workers: Workers) -> anyhow::Result<Option<String>> {
        self.stop.store(true, Relaxed);
        while let Some(ended) = workers.join_next().await {
            ended??;
        }
        let last =
            timeout(Duration::from_secs(90), self.table.read_all(client, self.is_loaded.load(Relaxed))).await??;
        self.write(&Event::FinalLists(last))?;
        anomaly_in(&self.path)
    }
}

pub(super) async fn commit(open: &Client, transaction: &mut Transaction) -> anyhow::Result<()> {
    transaction.outcome = Outcome::Unknown;
    Ok(timeout(CALL_LIMIT, open.commit()).await??)
}

fn anomaly_in(path: &Path) -> anyhow::Result<Option<String>> {
    let (mut history, mut last) = (Vec::new(), Lists::new());
    for line in fs::read_to_string(path)?.lines() {
        match serde_json::from_str::<Event>(line)? {
            Event::Transaction(transaction, _) => history.push(transaction),
            Event::FinalLists(found) => last = found,
            Event::Fault(..) => {}
        }
    }
    let mut outcomes = BTreeMap::<String, usize>::new();
    for writer in history.iter().filter(|transaction| transaction.appends().next().is_some()) {
        *outcomes.entry(format!("{:?}", writer.outcome)).or_default() += 1;
    }
    let anomaly = lists::check(&history, &last).err().map(|anomaly| anomaly.to_string());
    let verdict = anomaly.as_deref().unwrap_or("serializable, and no acknowledged write is lost");
    println!("{} transactions, with these outcomes of writers: {outcomes:?}\n{verdict}", history.len());
    Ok(anomaly)
}
