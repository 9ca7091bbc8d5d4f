//! A load whose every answer is known. Each writer has rows of its own in a table and changes them step by step, each step in
//! several partitions; a reader must see each writer's rows as they were after some step, none older than what was acknowledged
//! or read before. The reader takes turns between the whole table and look-ups by key, key list and index.
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicI64, Ordering::SeqCst},
    },
    time::Duration,
};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::{Failure, sorted_rows},
    cluster::processes::Processes,
};
use anyhow::{Context, ensure};
use futures::future::join_all;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{
    evicted::{Files, PADDED_ROWS, check_padding, pad},
    model::{PADDED, RANGE, Read, Rows, Step, Write, first_match},
};

const WRITERS: i64 = 2;
/// The padded rows that belong to no writer. Their keys follow the writers', and their value is 0.
const UNCHANGED: i64 = PADDED_ROWS - WRITERS * (PADDED.end - PADDED.start);
/// Each statement ends within this, and writers get on within this when a fault is over.
const PATIENCE: Duration = Duration::from_secs(90);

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
    files: Files,
    /// Steps of each writer.
    acknowledged: [AtomicI64; WRITERS as usize],
    /// Those that a reader has seen, which may be one more.
    seen: [AtomicI64; WRITERS as usize],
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
        Self::start_with(Files::Local, clients, table, key, options, may_fail).await
    }

    /// The same. With evicted files, each writer begins with rows in them.
    pub(super) async fn start_with(
        files: Files,
        clients: &[Client],
        table: &str,
        key: &str,
        options: &str,
        may_fail: bool,
    ) -> anyhow::Result<Self> {
        // Files are rewritten all the time, so that replicas and journals have to follow.
        let indexes = if key.is_empty() { "k, v" } else { "v" };
        let options = format!("cayenne_compaction_trigger_files = 3, indexes = '{indexes}', {options}");
        let create =
            format!("CREATE TABLE {table} (k BIGINT {key}, v BIGINT) WITH ({options}) PARTITION BY (bucket(3, k))");
        clients[0].update(&create).await?;
        if files == Files::Evicted {
            let owned = format!("n < {}", PADDED_ROWS - UNCHANGED);
            let own_key = format!("n % {WRITERS} * {RANGE} + {} + n / {WRITERS}", PADDED.start);
            let key = format!("CASE WHEN {owned} THEN {own_key} ELSE {WRITERS} * {RANGE} + n END");
            pad(&clients[0], table, &format!("{key}, CASE WHEN {owned} THEN 1 ELSE 0 END")).await?;
        }
        let (table, clients) = (table.to_owned(), clients.to_vec());
        let shared = Arc::new(Shared {
            table,
            clients,
            may_fail,
            files,
            acknowledged: Default::default(),
            seen: Default::default(),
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
        self.advance_from(self.shared.steps(), steps).await
    }

    /// The same for several loads, whose steps all count from now.
    pub(super) async fn advance_all(ledgers: &mut [Self], steps: i64) -> anyhow::Result<()> {
        let before: Vec<_> = ledgers.iter().map(|ledger| ledger.shared.steps()).collect();
        for (ledger, before) in ledgers.iter_mut().zip(before) {
            ledger.advance_from(before, steps).await?;
        }
        Ok(())
    }

    async fn advance_from(&mut self, before: [i64; WRITERS as usize], steps: i64) -> anyhow::Result<()> {
        let begun = Instant::now();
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
            self.shared.read(turn, &Read::All, 0).await??;
        }
        self.shared.look_up(0, 0).await??;
        Ok(())
    }

    /// If it began with evicted files: it still has such, and they are read from the store.
    pub(super) async fn check_evicted(&self, cluster: &Processes) -> anyhow::Result<()> {
        match self.shared.files {
            Files::Local => Ok(()),
            Files::Evicted => check_padding(cluster, &self.shared.clients[0], &self.shared.table, UNCHANGED).await,
        }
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
            let writes = Step::number(n).writes(&self.table, writer)?;
            let mut sending = Vec::new();
            for (part, write) in writes.iter().enumerate() {
                let id = format!("{}-{writer}-{n}-{part}", self.table);
                sending.push(send(self.client(turn).with_header("x-ancho-request-id", &id)?, write));
            }
            let outcomes = timeout(PATIENCE, join_all(sending)).await;
            let outcomes = outcomes.with_context(|| format!("no end of {}", writes[0].sql))?;
            for (outcome, write) in outcomes.iter().zip(&writes) {
                match outcome {
                    Ok(rows) => ensure!(write.inserts.is_none_or(|own| own == *rows), "{} reports {rows}", write.sql),
                    Err(failure) => self.tolerate(failure).with_context(|| write.sql.clone())?,
                }
            }
            // Otherwise all are sent again, and those that were applied must not be applied twice.
            if outcomes.iter().all(Result::is_ok) {
                acknowledged.store(n + 1, SeqCst);
                self.succeeded(&mut first_try);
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
        for turn in (0_usize..).take_while(|_| !self.over.load(SeqCst)) {
            first_try.get_or_insert_with(Instant::now);
            let read = if turn.is_multiple_of(2) {
                self.read(turn, &Read::All, 1).await?
            } else {
                self.look_up(turn, 1).await?
            };
            match read {
                Ok(()) => self.succeeded(&mut first_try),
                Err(failure) => self.tolerate(&failure)?,
            }
            sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }

    /// Judges a look-up of each kind, among the rows that change now.
    async fn look_up(&self, turn: usize, under_way: i64) -> anyhow::Result<Result<(), Failure>> {
        for read in Read::lookups(&self.steps(), turn / 2) {
            if let Err(failure) = self.read(turn, &read, under_way).await? {
                return Ok(Err(failure));
            }
        }
        Ok(Ok(()))
    }

    /// Judges one answer, while each writer has so many steps `under_way`.
    async fn read(&self, turn: usize, read: &Read, under_way: i64) -> anyhow::Result<Result<(), Failure>> {
        let sql = read.sql(&self.table);
        let before = self.steps();
        let answer = match timeout(PATIENCE, self.client(turn).query(&sql)).await.context("no end of a query")? {
            Ok(answer) => answer,
            Err(failure) => return Ok(Err(failure)),
        };
        let after = self.steps();
        let mut found = vec![Rows::new(); WRITERS as usize + 1];
        for row in sorted_rows(&answer)? {
            let (k, v): (i64, i64) = (row[0].parse()?, row[1].parse()?);
            let own = found.get_mut(usize::try_from(k / RANGE)?).with_context(|| format!("{sql} finds {k}"))?;
            ensure!(own.insert(k % RANGE, v).is_none(), "{sql} finds {k} twice");
        }
        let (unchanged, is_padded) = (found.pop().unwrap_or_default(), self.files == Files::Evicted);
        let expected = if is_padded && matches!(read, Read::All) { UNCHANGED as usize } else { 0 };
        let is_whole = unchanged.len() == expected && unchanged.values().all(|v| *v == 0);
        ensure!(is_whole, "{sql} finds these rows of no writer: {unchanged:?}");
        let initial: Rows = PADDED.filter(|_| is_padded).map(|k| (k, 1)).collect();
        for (writer, rows) in found.iter().enumerate() {
            let (least, most) = (before[writer].max(self.seen[writer].load(SeqCst)), after[writer] + under_way);
            let steps = first_match(read, i64::try_from(writer)?, &initial, rows, least, most);
            let steps =
                steps.with_context(|| format!("{sql}: writer {writer} had no {rows:?} in steps {least} to {most}"))?;
            self.seen[writer].fetch_max(steps, SeqCst);
        }
        Ok(Ok(()))
    }
}

async fn send(client: Client, write: &Write) -> Result<i64, Failure> {
    match &write.bound {
        Some(rows) => client.update_bound(&write.sql, rows.clone()).await,
        None => client.update(&write.sql).await,
    }
}
