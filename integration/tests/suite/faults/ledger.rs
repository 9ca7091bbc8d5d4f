//! A load whose every answer is known. Each writer has rows of its own in a table and changes them step by step, each step in
//! several partitions; a reader must see each writer's rows as they were after some step, none older than what was acknowledged.
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicI64, Ordering::SeqCst},
    },
    time::Duration,
};

use ancho_common::error::ErrorKind;
use ancho_integration::{
    Client,
    client::{Failure, first_column},
};
use anyhow::{Context, bail, ensure};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

const WRITERS: i64 = 2;
/// Keys of one writer, and of one of its inserts.
const RANGE: i64 = 1_000_000;
const ROWS: i64 = 6;
/// Each statement ends within this, and writers get on within this when a fault is over.
const PATIENCE: Duration = Duration::from_secs(90);

/// What a step does, to keys counted from the writer's first.
enum Step {
    Insert(i64),
    Update(i64),
    Delete(i64),
}

impl Step {
    fn number(n: i64) -> Self {
        match n % 4 {
            0 | 2 => Self::Insert(n * ROWS),
            1 => Self::Update(n % 3),
            _ => Self::Delete(n % 17),
        }
    }

    fn sql(&self, table: &str, writer: i64) -> String {
        let first = writer * RANGE;
        let own = format!("k BETWEEN {first} AND {}", first + RANGE - 1);
        match self {
            Self::Insert(from) => {
                format!("INSERT INTO {table} (k, v) SELECT value + {first}, 1 FROM range({from}, {})", from + ROWS)
            }
            Self::Update(rest) => format!("UPDATE {table} SET v = v + 1 WHERE {own} AND (k - {first}) % 3 = {rest}"),
            Self::Delete(rest) => format!("DELETE FROM {table} WHERE {own} AND (k - {first}) % 17 = {rest}"),
        }
    }

    fn apply(&self, rows: &mut BTreeMap<i64, i64>) {
        match *self {
            Self::Insert(from) => rows.extend((from..from + ROWS).map(|k| (k, 1))),
            Self::Update(rest) => rows.iter_mut().filter(|(k, _)| *k % 3 == rest).for_each(|(_, v)| *v += 1),
            Self::Delete(rest) => rows.retain(|k, _| k % 17 != rest),
        }
    }
}

/// A writer's rows after so many steps, as [`Shared::read`] asks for them.
fn after(steps: i64) -> String {
    let mut rows = BTreeMap::new();
    (0..steps).for_each(|n| Step::number(n).apply(&mut rows));
    format!("{} {}", rows.len(), rows.iter().map(|(k, v)| (k + 1) * v).sum::<i64>())
}

/// The load on one table.
pub(crate) struct Ledger {
    shared: Arc<Shared>,
    tasks: JoinSet<anyhow::Result<()>>,
}

struct Shared {
    table: String,
    clients: Vec<Client>,
    /// Statements may fail with errors that invite another try.
    may_fail: bool,
    /// Steps of each writer.
    acknowledged: [AtomicI64; WRITERS as usize],
    over: AtomicBool,
    /// Tolerated errors that a scheduler answered with, as opposed to broken connections.
    server_errors: Mutex<Vec<String>>,
    longest_stall: Mutex<Duration>,
}

impl Ledger {
    /// Makes the table and begins; `key` is `PRIMARY KEY` or empty.
    pub(crate) async fn start(
        clients: &[Client],
        table: &str,
        key: &str,
        options: &str,
        may_fail: bool,
    ) -> anyhow::Result<Self> {
        // Files are rewritten all the time, so that replicas and journals have to follow.
        let options = format!("cayenne_compaction_trigger_files = 3, {options}");
        let create =
            format!("CREATE TABLE {table} (k BIGINT {key}, v BIGINT) WITH ({options}) PARTITION BY (bucket(3, k))");
        clients[0].update(&create).await?;
        let (table, clients) = (table.to_owned(), clients.to_vec());
        let shared = Arc::new(Shared {
            table,
            clients,
            may_fail,
            acknowledged: Default::default(),
            over: false.into(),
            server_errors: Mutex::default(),
            longest_stall: Mutex::default(),
        });
        let mut tasks = JoinSet::new();
        for writer in 0..WRITERS {
            tasks.spawn(Arc::clone(&shared).write(writer));
        }
        tasks.spawn(Arc::clone(&shared).read_on());
        Ok(Self { shared, tasks })
    }

    /// Waits until each writer has made so many steps more.
    pub(crate) async fn advance(&mut self, steps: i64) -> anyhow::Result<()> {
        let (before, begun) = (self.shared.steps(), Instant::now());
        while self.shared.steps().iter().zip(before).any(|(now, before)| *now < before + steps) {
            if let Some(ended) = self.tasks.try_join_next() {
                ended??;
            }
            ensure!(begun.elapsed() < PATIENCE, "writers of {} do not get on", self.shared.table);
            sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    /// The errors that schedulers have answered with.
    pub(crate) fn server_errors(&self) -> Vec<String> {
        self.shared.server_errors.lock().unwrap().clone()
    }

    /// The longest time from the first try of a statement to its success.
    pub(crate) fn longest_stall(&self) -> Duration {
        *self.shared.longest_stall.lock().unwrap()
    }

    /// Ends the load; the table holds every acknowledged write once, whichever replica is asked.
    pub(crate) async fn check(&mut self) -> anyhow::Result<()> {
        self.shared.over.store(true, SeqCst);
        while let Some(ended) = timeout(PATIENCE, self.tasks.join_next()).await.context("the load does not end")? {
            ended??;
        }
        for turn in 0..4 {
            self.shared.read(turn, 0).await??;
        }
        Ok(())
    }
}

impl Shared {
    fn steps(&self) -> [i64; WRITERS as usize] {
        self.acknowledged.each_ref().map(|steps| steps.load(SeqCst))
    }

    fn client(&self, turn: usize) -> Client {
        self.clients[turn % self.clients.len()].clone()
    }

    fn succeeded(&self, first_try: &mut Option<Instant>) {
        let took = first_try.take().map_or(Duration::ZERO, |at| at.elapsed());
        let mut longest = self.longest_stall.lock().unwrap();
        *longest = took.max(*longest);
    }

    fn tolerate(&self, failure: &Failure) -> anyhow::Result<()> {
        let passes = !failure.from_server || failure.kind().retryable() || failure.kind() == ErrorKind::Unknown;
        ensure!(self.may_fail && passes, "a statement on {} fails: {failure}", self.table);
        if failure.from_server {
            self.server_errors.lock().unwrap().push(format!("{}: {failure}", self.table));
        }
        Ok(())
    }

    async fn write(self: Arc<Self>, writer: i64) -> anyhow::Result<()> {
        let acknowledged = &self.acknowledged[usize::try_from(writer)?];
        let mut first_try = None;
        for turn in 0.. {
            first_try.get_or_insert_with(Instant::now);
            let n = acknowledged.load(SeqCst);
            let client =
                self.client(turn).with_header("x-ancho-request-id", &format!("{}-{writer}-{n}", self.table))?;
            let sql = Step::number(n).sql(&self.table, writer);
            match timeout(PATIENCE, client.update(&sql)).await.with_context(|| format!("no end of {sql}"))? {
                Ok(_) => {
                    acknowledged.store(n + 1, SeqCst);
                    self.succeeded(&mut first_try);
                }
                Err(failure) => self.tolerate(&failure).context(sql)?,
            }
            if self.over.load(SeqCst) && acknowledged.load(SeqCst) > n {
                break;
            }
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    async fn read_on(self: Arc<Self>) -> anyhow::Result<()> {
        let mut first_try = None;
        for turn in (0..).take_while(|_| !self.over.load(SeqCst)) {
            first_try.get_or_insert_with(Instant::now);
            match self.read(turn, 1).await? {
                Ok(()) => self.succeeded(&mut first_try),
                Err(failure) => self.tolerate(&failure)?,
            }
            sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }

    /// Judges one answer, while each writer has so many steps `under_way`.
    async fn read(&self, turn: usize, under_way: i64) -> anyhow::Result<Result<(), Failure>> {
        let of = |writer| {
            let own = format!("FILTER (WHERE k / {RANGE} = {writer})");
            format!("concat(count(*) {own}, ' ', coalesce(sum((k % {RANGE} + 1) * v) {own}, 0))")
        };
        let sql = format!(
            "SELECT concat_ws(',', {}) FROM {}",
            (0..WRITERS).map(of).collect::<Vec<_>>().join(", "),
            self.table
        );
        let before = self.steps();
        let answer = match timeout(PATIENCE, self.client(turn).query(&sql)).await.context("no end of a query")? {
            Ok(answer) => first_column(&answer)?.concat(),
            Err(failure) => return Ok(Err(failure)),
        };
        for ((seen, least), most) in answer.split(',').zip(before).zip(self.steps()) {
            if !(least..=most + under_way).any(|steps| after(steps) == seen) {
                bail!("{} shows '{seen}' between steps {least} ('{}') and {most}", self.table, after(least));
            }
        }
        Ok(Ok(()))
    }
}
