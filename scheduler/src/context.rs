//! What statements, datasets and admin actions run on: the state, sessions, retries and the current transaction.
use std::{borrow::Cow, ops::Deref, path::PathBuf, sync::Arc, time::Duration};

use ancho_control::{
    placement::growth::GrowthPolicy,
    raft::RaftNode,
    state::{ClusterState, Command, NewTable, Table},
};
use ancho_core::{
    compute::workload::Workload,
    dialect::SqlDialect,
    error::{Error, ErrorKind, Result, is_join_out_of_memory},
    spool::Budget,
};
use ancho_exec::plan::{
    changes::{KeyRule, UpdateForm},
    channels::Channels,
};
use ancho_frontend::{
    caller::Caller,
    request::RequestContext,
    session::{Isolation, Session, Settings, listing},
};
use ancho_planner::{
    attempt::Attempt,
    catalog::{
        files::FileTables,
        loads::RunningLoads,
        past::{PastTables, Refusal},
        postgres::Connection,
        scope::Scope,
        session_functions::SessionValues,
    },
    distribute::suspects::Suspects,
    optimizer::hints::DisabledRules,
    options::PlanOptions,
    refusal::{PlanError, PlanResult},
    session::Sessions,
};
use ancho_sql::passes::Sought;
use arrow::array::RecordBatch;
use datafusion::logical_expr::LogicalPlan;
use futures::FutureExt;
use parking_lot::Mutex;

use super::{
    retry::{until_alone, until_served},
    write::{WriteKind, Writer, asked_by, check_takes_writes, scheduler_name, transaction::not_undoable},
};
use crate::{
    audit::AuditLog,
    files::{AnnouncedFiles, CallOpener, FileGuard, LocalFiles, Purpose},
    filter_counts::ClusterFilterCounts,
    locks::Locks,
    peers::Peers,
    permit::Permit,
    plan_cache::{Key, PlanCache},
    queries::{Queries, Viewer},
    rerun::RerunQueue,
    results_cache::ResultsCache,
    snapshot::Publisher,
    spool,
    temporary::TemporarySchemas,
    working_columns::WorkingColumns,
    write::{
        drafts::Translation,
        draws::Draws,
        foreign_keys::checks_of,
        held::Held,
        key_work::{Inserted, KeyWork},
        load::{Begun, TableLoad},
        pushes::Pushes,
        replaced::replaced,
        serializable::Reads,
        transaction::{Transaction, Transactions},
    },
};

/// What all statements of a scheduler share. It has no user, so it runs none itself.
#[derive(Debug)]
pub struct Engine {
    node: RaftNode,
    sessions: Sessions,
    channels: Channels,
    writer: Writer,
    publisher: Publisher,
    /// The statements of all schedulers.
    pub(crate) registry: Queries,
    pub(crate) filter_counts: Arc<ClusterFilterCounts>,
    pub(crate) usage: Arc<crate::usage::History>,
    pub(crate) working_columns: Arc<WorkingColumns>,
    pub(crate) plans: PlanCache,
    /// Those of short paths, which a flood of other statements must not evict.
    pub(crate) templates: PlanCache,
    pub(crate) results: ResultsCache,
    pub(crate) temporary: Arc<TemporarySchemas>,
    pub(crate) locks: Arc<Locks>,
    pub(crate) version_pins: Arc<crate::version_pins::VersionPins>,
    pub(crate) spools: Arc<Budget>,
    pub(crate) pushes: Pushes,
    patience: Patience,
    reruns: RerunQueue,
    pub(crate) transactions: Transactions,
    /// Folders with local files that statements may read and write.
    pub(crate) local_files: LocalFiles,
    announced_files: Arc<AnnouncedFiles>,
    /// See [`PlacementPolicy::tolerance`](ancho_control::placement::PlacementPolicy::tolerance).
    pub(crate) balance_tolerance: u8,
    pub(crate) audit: AuditLog,
    /// New passwords get a SCRAM verifier.
    pub(crate) stores_scram: bool,
    /// That of the PostgreSQL port.
    pub(crate) max_connections: usize,
}

/// The engine as one statement sees it. Each is made for a request, or explicitly for the cluster.
#[derive(Debug, Clone)]
pub struct StatementContext {
    engine: Arc<Engine>,
    /// The request that it serves: the user and the session's settings.
    pub(crate) request: RequestContext,
    /// What the request's statement needs. Clones for the same request share it.
    pub(crate) permit: Arc<Mutex<Permit>>,
    /// The transaction whose statements it runs; otherwise each commits by itself.
    within: Option<Arc<Transaction>>,
    /// The state whose versions it reads, if it repeats a query.
    snapshot: Option<Arc<ClusterState>>,
    /// Optimizer rules that the statement at hand switches off.
    disabled_rules: DisabledRules,
    /// The files that the statement at hand has opened, if it keeps them from step to step.
    kept_files: Option<Arc<FileTables>>,
    /// Set while the parts of a statement with DML in `WITH` run.
    pub(crate) held: Option<Arc<Held>>,
    /// Set while a statement makes several writes, whose foreign keys are enforced after the last.
    pub(crate) key_work: Option<Arc<KeyWork>>,
    /// Set while an insert of a transaction stages rows whose foreign keys are checked next.
    pub(crate) inserted: Option<Arc<Inserted>>,
    /// For the plain inserts of a transaction, in place of the table's.
    pub(crate) key_rule: Option<KeyRule>,
    /// Set while a failed statement is bound again, for the position of its error.
    pub(crate) sought: Option<Arc<Sought>>,
    /// The identity values that the short path drew for the statement before it declined.
    pub(crate) declined_draws: Option<Arc<Draws>>,
    /// Set for an update. Other work ends by being dropped.
    caller: Option<Arc<Caller>>,
    /// The statement at hand has reserved its tables.
    is_reserved: bool,
    /// See [`Workload::is_urgent`].
    is_urgent: bool,
    /// The statement at hand changes no table, so it may run on a compute group.
    only_reads: bool,
    /// The statement at hand copies a table or checks a constraint, so it must see every row and column.
    pub(crate) bypasses_policies: bool,
    /// The statement at hand is planned but not run, so its functions have no side effects.
    pub(crate) only_explains: bool,
}

impl Deref for StatementContext {
    type Target = Engine;

    fn deref(&self) -> &Engine {
        &self.engine
    }
}

/// How long statements wait, and how often they say that they go on.
#[derive(Debug, Clone, Copy)]
pub struct Patience {
    /// Longest wait for a partition without a serving owner.
    pub partition_wait: Duration,
    /// Time between two renewals of a load: a small part of the time after which the leader gives one up.
    pub load_renewal: Duration,
    /// Longest time without a statement of an open transaction.
    pub transaction_idle: Duration,
}

impl Engine {
    /// Over this scheduler's part of the group.
    pub(crate) fn new(
        node: RaftNode,
        sessions: Sessions,
        channels: Channels,
        patience: Patience,
        local_files: Arc<[PathBuf]>,
        balance_tolerance: u8,
    ) -> Self {
        let publisher = Publisher::new(node.clone(), channels.clone(), patience.partition_wait);
        let sessions = sessions.named(scheduler_name(&node)).collecting_statistics();
        let locks = Locks::new(node.clone());
        let writer = Writer::new(node.clone(), channels.clone())
            .with_locks(Arc::clone(&locks))
            .with_sessions(sessions.clone())
            .waiting(patience.partition_wait);
        let transactions = Transactions::new(writer.clone(), patience.transaction_idle);
        let registry = Queries::new(node.clone(), channels.clone());
        Self {
            registry,
            locks,
            working_columns: Arc::new(WorkingColumns::new(Peers::new(node.clone(), channels.clone()))),
            usage: Arc::default(),
            filter_counts: Arc::new(ClusterFilterCounts::new(Peers::new(node.clone(), channels.clone()))),
            node,
            sessions,
            channels,
            writer,
            publisher,
            plans: PlanCache::default(),
            templates: PlanCache::default(),
            results: ResultsCache::default(),
            temporary: Arc::default(),
            version_pins: Arc::default(),
            pushes: Pushes::default(),
            spools: Budget::quota(spool::DEFAULT_BYTES),
            patience,
            reruns: RerunQueue::default(),
            transactions,
            local_files: LocalFiles { directories: local_files, ..LocalFiles::default() },
            announced_files: Arc::default(),
            balance_tolerance,
            audit: AuditLog::default(),
            stores_scram: false,
            max_connections: 0,
        }
    }

    pub(crate) fn set_growth(&mut self, policy: GrowthPolicy) {
        self.writer.growth = policy;
    }

    /// The context of a request's statement, outside of any transaction.
    pub(crate) fn for_request(self: &Arc<Self>, request: &RequestContext) -> StatementContext {
        StatementContext {
            engine: Arc::clone(self),
            request: request.clone(),
            permit: Arc::default(),
            within: None,
            snapshot: None,
            disabled_rules: DisabledRules::default(),
            kept_files: None,
            held: None,
            key_work: None,
            inserted: None,
            key_rule: None,
            sought: None,
            declined_draws: None,
            caller: None,
            is_reserved: false,
            is_urgent: false,
            only_reads: false,
            bypasses_policies: false,
            only_explains: false,
        }
    }

    /// The context of the cluster's own work, which has every privilege.
    pub(crate) fn as_cluster(self: &Arc<Self>) -> StatementContext {
        self.for_request(&RequestContext::default())
    }

    /// What a request's user and session change about the meaning of a statement.
    pub(crate) fn scope_of(&self, request: &RequestContext) -> Scope {
        let RequestContext { settings, session, .. } = request;
        Scope {
            user: request.current_user().to_owned(),
            search_path: settings.search_path.clone(),
            temporary: session.as_ref().and_then(|session| self.temporary.of(session)),
            time_zone: settings.time_zone.as_deref().map(Arc::from),
        }
    }

    /// The key of a request's statement. To store a plan, take it after the plan's state was read.
    pub(crate) fn key_for(&self, request: &RequestContext, text: &str, values: Option<&RecordBatch>) -> Option<Key> {
        let key = Key::of(self.scope_of(request), request.settings.dialect(), text, values)?;
        Some(key.read_by(request, &self.node().state()))
    }

    /// Longest time that a statement is tried again.
    pub(crate) fn partition_wait(&self) -> Duration {
        self.patience.partition_wait
    }

    /// The dataset loads that this scheduler runs.
    pub(crate) fn loads(&self) -> &RunningLoads {
        self.sessions.loads()
    }

    /// The executors that this scheduler avoids.
    pub(crate) fn suspects(&self) -> &Suspects {
        self.sessions.suspects()
    }

    /// Looks for slow and unreachable executors until it is dropped.
    pub(crate) async fn probe_executors(self: Arc<Self>) {
        // On connections of their own, so that probes do not queue behind rows.
        self.suspects().probe(&scheduler_name(&self.node), &Channels::default(), self.node.watch()).await;
    }

    /// What the nodes say of their disks.
    pub(crate) async fn disks(&self) -> Vec<ancho_planner::catalog::disks::DiskReport> {
        crate::disks::gather(&self.node, &self.channels).await
    }

    pub(crate) fn peers(&self) -> Peers {
        Peers::new(self.node.clone(), self.channels.clone())
    }

    pub(crate) fn channels(&self) -> &Channels {
        &self.channels
    }

    /// The replicated state behind this engine.
    pub(crate) fn node(&self) -> &RaftNode {
        &self.node
    }

    /// Creates a table and begins its load.
    pub(crate) async fn begin_load(&self, table: NewTable) -> Result<TableLoad> {
        match TableLoad::begin(&self.node, table, self.patience.load_renewal).await? {
            Begun::Load(load) => Ok(load),
            Begun::Exists(_) => Err(Error::internal("a table that was to be made anew was kept")),
        }
    }

    /// How often a load is renewed.
    pub(crate) fn load_renewal(&self) -> Duration {
        self.patience.load_renewal
    }

    /// What makes snapshots of tables.
    pub(crate) fn publisher(&self) -> &Publisher {
        &self.publisher
    }

    pub(crate) fn writer(&self) -> &Writer {
        &self.writer
    }
}

impl StatementContext {
    /// The context of another statement in the same transaction.
    pub(crate) fn for_request(&self, request: &RequestContext) -> Self {
        Self {
            within: self.within.clone(),
            caller: self.caller.clone(),
            declined_draws: self.declined_draws.clone(),
            key_work: self.key_work.clone(),
            ..self.engine.for_request(request)
        }
    }

    /// The same, for an update.
    pub(crate) fn called_by(self, caller: &Caller) -> Self {
        Self { caller: Some(Arc::new(caller.clone())), ..self }
    }

    /// Who can end the waits of the statement. It does not carry the request's ID.
    pub(crate) fn caller(&self) -> Caller {
        self.caller.as_deref().map(Caller::unnamed).unwrap_or_default()
    }

    /// The same, for what the cluster does itself on behalf of a request.
    pub(crate) fn as_cluster(&self) -> Self {
        self.engine.as_cluster()
    }

    /// What the request's user and session change about the meaning of a statement.
    pub(crate) fn scope(&self) -> Scope {
        self.scope_of(&self.request)
    }

    pub(crate) fn dialect(&self) -> SqlDialect {
        self.request.settings.dialect()
    }

    /// The isolation level of statements outside a transaction, and of transactions that choose none.
    pub(crate) fn default_isolation(&self) -> Isolation {
        self.request.settings.isolation.unwrap_or(Isolation::Serializable)
    }

    /// The request's settings, with the isolation levels that are in force.
    pub(crate) fn settings(&self) -> Settings {
        let (mut settings, default) = (self.request.settings.clone(), self.default_isolation());
        settings.isolation = Some(default);
        settings.session_authorization = Some(self.request.session_user().to_owned());
        settings.transaction_read_only = self.within.as_ref().and_then(|transaction| transaction.read_only());
        settings.transaction_isolation = self.within.as_ref().map(|transaction| transaction.isolation(default));
        settings
    }

    /// The same, with those that only report on the user and the scheduler.
    pub(crate) fn shown_settings(&self) -> Settings {
        let mut settings = self.settings();
        (settings.is_superuser, settings.max_connections) = (self.is_admin(), self.max_connections);
        settings
    }

    /// The context inside a transaction.
    pub(crate) fn inside(&self, transaction: &Arc<Transaction>) -> Self {
        Self { within: Some(Arc::clone(transaction)), ..self.clone() }
    }

    /// The same outside any transaction, reading the versions of `snapshot` from their current owners.
    pub(crate) fn reading(&self, snapshot: &Arc<ClusterState>) -> Self {
        Self { within: None, snapshot: Some(Arc::clone(snapshot)), ..self.clone() }
    }

    /// The same, for a statement that may begin with a hint.
    pub(crate) fn hinted(&self, sql: &str) -> Result<Cow<'_, Self>> {
        let disabled_rules = DisabledRules::of(sql)?;
        Ok(match disabled_rules == self.disabled_rules {
            true => Cow::Borrowed(self),
            false => Cow::Owned(Self { disabled_rules, ..self.clone() }),
        })
    }

    /// The same without the rules that rely on estimates, if a wrong one may have caused `error`.
    pub(crate) fn without_estimates_after(&self, error: &Error) -> Option<Self> {
        let disabled_rules = self.disabled_rules.and_cost_based().filter(|_| is_join_out_of_memory(error))?;
        Some(Self { disabled_rules, ..self.clone() })
    }

    /// The same, for one statement that is planned in several steps, all of which must see the same files.
    pub(crate) fn keeping_files(self) -> Self {
        Self { kept_files: Some(self.file_tables()), ..self }
    }

    /// The context of another statement of the same request, which commits by itself.
    pub(crate) fn outside_transaction(&self) -> Self {
        self.engine.for_request(&self.request)
    }

    /// Whose sessions and statements the user may see.
    pub(crate) fn viewer(&self) -> Viewer {
        Viewer::of(&self.request.principal).admin_if(self.is_admin())
    }

    /// The same, for the parts of a statement with DML in `WITH`.
    pub(crate) fn holding(&self, held: &Arc<Held>) -> Self {
        Self { held: Some(Arc::clone(held)), ..self.clone() }
    }

    /// The same, for an insert whose rows are listed.
    pub(crate) fn listing_rows(&self, inserted: &Arc<Inserted>) -> Self {
        Self { inserted: Some(Arc::clone(inserted)), ..self.clone() }
    }

    /// The same, to locate an error.
    pub(crate) fn seeking(&self, sought: Sought) -> Self {
        Self { sought: Some(Arc::new(sought)), ..self.for_request(&self.request) }
    }

    /// The same, for a statement that has reserved its tables.
    pub(crate) fn under_reservation(&self) -> Self {
        Self { is_reserved: true, ..self.clone() }
    }

    /// The same, for a batch of a stream that is small, or one that is not.
    pub(crate) fn urgent_if(&self, is_urgent: bool) -> Self {
        Self { is_urgent, ..self.clone() }
    }

    /// The same without row policies and column grants, for copies and constraint checks. The client must not get its rows.
    pub(crate) fn bypassing_policies(&self) -> Self {
        Self { bypasses_policies: true, ..self.clone() }
    }

    /// The same, for a statement that only reads, or for one that does not.
    pub(crate) fn only_reading(&self, only_reads: bool) -> Cow<'_, Self> {
        match self.request.settings.compute_group.is_none() {
            true => Cow::Borrowed(self),
            false => Cow::Owned(Self { only_reads, ..self.clone() }),
        }
    }

    /// The compute group that runs the statement's plans. Only owners have what a transaction has written.
    fn compute_group(&self) -> Option<&str> {
        let group = self.request.settings.compute_group.as_deref().filter(|_| self.only_reads)?;
        self.within.as_ref().is_none_or(|transaction| transaction.is_unchanged()).then_some(group)
    }

    /// What the statement's plans may use, by its class as it is now, and not in a transaction's snapshot.
    pub(crate) fn workload(&self) -> Workload {
        let class =
            self.request.settings.workload_class.as_ref().and_then(|name| self.node.state().workload_class(name));
        let is_awaited = self.is_reserved || self.within.as_ref().is_some_and(|transaction| transaction.is_reserved());
        Workload { is_awaited, is_urgent: self.is_urgent, ..class.unwrap_or_default().workload }
    }

    fn file_tables(&self) -> Arc<FileTables> {
        self.kept_files.clone().unwrap_or_else(|| self.new_file_tables(Purpose::Run))
    }

    fn new_file_tables(&self, purpose: Purpose) -> Arc<FileTables> {
        let (guard, announced) = (self.file_guard(), Arc::clone(&self.announced_files));
        Arc::new(FileTables::new(Box::new(CallOpener {
            guard,
            announced,
            purpose,
            notices: self.request.notices.clone(),
        })))
    }

    pub(crate) fn file_guard(&self) -> FileGuard {
        let mut request = RequestContext::default();
        (request.principal, request.settings) = (self.request.principal.clone(), self.request.settings.clone());
        FileGuard { local_files: self.local_files.clone(), node: self.node.clone(), request: Box::new(request) }
    }

    /// Comes before a transaction may take its snapshot.
    async fn keep_layouts(&self) -> Result<()> {
        let Some(transaction) = &self.within else { return Ok(()) };
        let claiming = self.transactions.keep_layouts(transaction).boxed();
        match &self.caller {
            Some(caller) => caller.unless_gone_leaving("nothing was changed", claiming).boxed().await,
            None => claiming.await,
        }
    }

    /// What statements read, the newest state being this.
    fn seen(&self, newest: Arc<ClusterState>) -> Arc<ClusterState> {
        if let Some(snapshot) = &self.snapshot {
            return Arc::new(newest.as_of(snapshot));
        }
        self.within.as_ref().map_or_else(|| Arc::clone(&newest), |transaction| transaction.sees(&newest))
    }

    pub(crate) fn attempt(&self, state: &Arc<ClusterState>, options: PlanOptions) -> Result<Attempt> {
        self.attempt_with(state, options, self.file_tables())
    }

    /// An attempt that only plans. The files that it inspects are kept for the statement's run.
    pub(crate) fn announcing(&self, state: &Arc<ClusterState>) -> Result<Attempt> {
        Self { only_explains: true, ..self.clone() }.attempt_with(
            state,
            PlanOptions::default(),
            self.new_file_tables(Purpose::Announce),
        )
    }

    fn connection(&self, settings: Arc<Settings>) -> Connection {
        let (registry, viewer) = (self.registry.clone(), self.viewer());
        let backends = move || {
            let (registry, viewer) = (registry.clone(), viewer.clone());
            async move { registry.backends(&viewer).await }.boxed()
        };
        Connection {
            process_id: self.request.session.as_ref().map(Session::process_id),
            settings: Box::new(move || listing::all(&settings)),
            backends: Box::new(backends),
        }
    }

    fn attempt_with(&self, state: &Arc<ClusterState>, options: PlanOptions, files: Arc<FileTables>) -> Result<Attempt> {
        self.check_permit(state)?;
        if let Some(transaction) = &self.within {
            transaction.check_resumed()?;
            transaction.check_partitions(&self.node.state())?;
        }
        let staged = self.within.as_ref().map(|transaction| transaction.staged()).unwrap_or_default();
        let (mut session, running) =
            self.sessions.open_on(state, options, staged, self.workload(), self.compute_group())?;
        session.config_mut().set_extension(files);
        session.config_mut().set_extension(Arc::new(self.dialect()));
        session.config_mut().set_extension(crate::snapshot::past::tables(state));
        if let Some(transaction) = &self.within {
            session.config_mut().set_extension(Arc::clone(transaction.reads()));
        }
        session.config_mut().set_extension(Arc::new(self.registry.rows_for(&self.request.principal)));
        session.config_mut().set_extension(Arc::new(self.registry.activity_for(&self.request.principal)));
        session.config_mut().set_extension(Arc::new(self.filter_counts.for_session()));
        session.config_mut().set_extension(Arc::new(crate::reorders::reports(&self.node, &self.channels)));
        session.config_mut().set_extension(Arc::new(crate::scrub::reports(&self.node, &self.channels)));
        session.config_mut().set_extension(self.version_pins.follow(&running, state));
        session.config_mut().set_extension(Arc::new(crate::disks::reports(&self.node, &self.channels)));
        self.registry.follow(&self.request, &running);
        let mut session = self.disabled_rules.apply(session)?;
        // This also fixes the level of a transaction, before the statement reads.
        let (scope, settings) = (self.scope(), self.shown_settings());
        let (user, schema) = (scope.user.clone(), scope.current_schema(state).map(str::to_owned));
        let settings = Arc::new(settings);
        session.config_mut().set_extension(Arc::new(self.connection(Arc::clone(&settings))));
        SessionValues { user, schema, setting: Box::new(move |name| settings.get(name)) }.register(&mut session)?;
        session.config_mut().set_extension(Arc::new(self.effects()));
        if let Some(held) = &self.held {
            held.register(&mut session)?;
        }
        if let Some(sought) = &self.sought {
            session.config_mut().set_extension(Arc::clone(sought));
        }
        scope.apply(&mut session, state)?;
        self.guard(&mut session, state)?;
        if self.disabled_rules != DisabledRules::default() || self.request.settings.time_zone.is_some() {
            ancho_planner::session::renew_headers(session.config_mut(), &running)?;
        }
        Ok(Attempt::new(session, running).counting_filters(self.filter_counts.local()))
    }

    /// Refuses a statement that cannot be rolled back, if this is in a transaction.
    pub(crate) fn check_outside_transaction(&self, what: &str) -> Result<()> {
        if self.within.is_some() { Err(not_undoable(what)) } else { Ok(()) }
    }

    /// Writes rows as a statement's own write or as a part of the transaction; how many rows of the table it concerned.
    pub(crate) async fn write_rows(
        &self,
        attempt: &Attempt,
        (state, table): (&ClusterState, &Table),
        input: LogicalPlan,
        kind: WriteKind<'_>,
        caller: &Caller,
    ) -> PlanResult<u64> {
        // An update of some columns assigns none of a foreign key, and a transaction refuses an overwrite.
        if checks_of(state, table, kind).is_empty()
            || UpdateForm::of(input.schema().fields()).is_some()
            || (kind.overwrites() && self.within.is_some())
        {
            return Box::pin(self.write_unchecked(attempt, (state, table), input, kind, caller)).await;
        }
        self.write_linked(attempt, (state, table), input, kind, caller).await
    }

    /// The same without regard to foreign keys.
    pub(crate) async fn write_unchecked(
        &self,
        attempt: &Attempt,
        (state, table): (&ClusterState, &Table),
        input: LogicalPlan,
        kind: WriteKind<'_>,
        caller: &Caller,
    ) -> PlanResult<u64> {
        check_takes_writes(state, table, kind)?;
        let policy = self.row_policy(attempt, table, kind)?;
        let mut written = if let Some(transaction) = &self.within {
            let (staged, translation) = (transaction.staged(), Translation::of(state, table, kind.form())?);
            let (stored, input) = match &translation {
                Some(translation) => (&translation.stored, translation.plan(input, kind.form())?),
                None => (table, input),
            };
            let writer = self.writer.with_key_rule(self.key_rule).with_log(transaction.log());
            let writer = writer.with_draws(Draws::of(attempt)).with_policy(policy).with_inserted(self.inserted.clone());
            let mut write = writer.write_within(attempt, (state, stored), input, kind, caller, &staged).await;
            if let (Some(translation), Err(failure)) = (&translation, &mut write) {
                translation.reword(&mut failure.error);
            }
            write.map(|write| write.map_or(0, |write| transaction.staged_more(write)))
        } else {
            let writer = self.writer.with_reads(attempt.session().config().get_extension::<Reads>());
            writer
                .with_draws(Draws::of(attempt))
                .with_policy(policy)
                .write(attempt, state, table, input, kind, caller)
                .await
        };
        if let Err(failure) = &mut written {
            let error = Box::pin(self.writer.unless_replaced(failure.error.clone(), table)).await;
            let reads = attempt.session().config().get_extension::<Reads>();
            let has_read = reads.is_some_and(|reads| reads.set.table_ids().contains(&table.id));
            failure.error = self.write_error(error, (state, table), kind, has_read);
        }
        written
    }

    /// What a client is told of a write that failed. One that `has_read` its table may avoid a key in another run.
    pub(crate) fn write_error(
        &self,
        mut error: Error,
        (state, table): (&ClusterState, &Table),
        kind: WriteKind<'_>,
        has_read: bool,
    ) -> Error {
        if kind == WriteKind::Append
            && !has_read
            && !crate::write::key_rule::replaces(state, table, self.dialect())
            && self.transaction().is_none_or(|transaction| transaction.only_inserts(table.id))
        {
            error = crate::write::key_rule::lost_key(error, &table.name.shown());
        }
        let error = self.hide_values(error, &table.name, matches!(kind, WriteKind::Change(_)));
        // No option helps a statement that has its own rule.
        if self.key_rule.is_some() { error } else { crate::write::key_rule::with_remedy(error, state, table, kind) }
    }

    /// Runs `work` on the newest state until it does not fail for a reason that passes.
    pub(crate) async fn attempts<T, F, Fut>(&self, work: F) -> Result<T>
    where
        F: Fn(Arc<ClusterState>, Attempt) -> Fut,
        Fut: Future<Output = PlanResult<T>>,
    {
        self.keep_layouts().await?;
        let files = self.file_tables();
        let reruns = self.reruns.for_statement(self.caller.clone());
        until_served(&self.node, self.patience.partition_wait, Some(reruns), |state, retry| {
            let state = self.seen(state);
            let attempt = self.attempt_with(&state, retry.options, Arc::clone(&files));
            if let Some(refusal) = retry.refusal()
                && let Ok(attempt) = &attempt
            {
                let newest = self.within.is_some().then(|| self.node.state());
                PastTables::prefer_after(attempt.session(), Refusal { newest, ..refusal });
            }
            let work = &work;
            // Boxed, here and at the entries: the nested futures of a statement are too deep for the compiler otherwise.
            async move { Box::pin(work(state, attempt?)).await.map_err(|failure| self.after_failure(failure)) }
        })
        .await
    }

    /// A statement that was killed or has timed out is not tried again.
    fn after_failure(&self, failure: PlanError) -> PlanError {
        self.suspects().observe(&failure.error);
        // No executor will serve the snapshot's table again.
        if let Some(transaction) = &self.within
            && matches!(failure.error.kind, ErrorKind::Unavailable | ErrorKind::StaleRoute)
            && let (state, reads) = (self.node.state(), transaction.reads().tables())
            && let Some(gone) = reads.iter().find(|reads| !state.tables.contains_key(&reads.table().id))
        {
            return replaced(gone.table()).into();
        }
        let is_retried =
            matches!(failure.error.kind, ErrorKind::Unavailable | ErrorKind::StaleRoute | ErrorKind::Conflict);
        self.registry.stop_reason(&self.request).filter(|_| is_retried).map_or(failure, PlanError::from)
    }

    /// As [`attempts`](Self::attempts), for work that other writes may come between: then it starts again.
    pub(crate) async fn write_attempts<T, F, Fut>(&self, work: F) -> Result<T>
    where
        F: Fn(Arc<ClusterState>, Attempt) -> Fut,
        Fut: Future<Output = PlanResult<T>>,
    {
        match self.within {
            None => until_alone(self.patience.partition_wait, || self.attempts(&work)).await,
            // Its snapshot stays the same, so the same would come of it.
            Some(_) => self.attempts(&work).await,
        }
    }

    /// What statements read now.
    pub(crate) async fn state(&self) -> Result<Arc<ClusterState>> {
        self.keep_layouts().await?;
        let state = self.seen(self.node.linearizable().await?);
        self.check_permit(&state)?;
        Ok(state)
    }

    /// The transaction that statements are part of.
    pub(crate) fn transaction(&self) -> Option<&Arc<Transaction>> {
        self.within.as_ref()
    }

    /// Plans over uncommitted DDL, or without the user's policies, are neither cached nor looked up.
    pub(crate) fn sees_own_definitions(&self) -> bool {
        self.bypasses_policies || self.transaction().is_some_and(|transaction| transaction.is_defining())
    }

    /// Makes, drops or alters a table, once if the client named its request.
    ///
    /// # Errors
    /// Those of the command, and of the log.
    pub(crate) async fn define(&self, command: Command, caller: &Caller) -> Result<u64> {
        let owned = Box::pin(self.check_definition(&command)).await?;
        ancho_control::state::locations::check_place(&self.node.state(), &command)?;
        let command = match &self.within {
            Some(transaction) => self.define_within(transaction, command, owned.clone()).await?,
            None => Some(command),
        };
        let Some(command) = command else { return Ok(0) };
        let adjusted = if let Command::SetParams { table, .. } = &command { Some(*table) } else { None };
        let command = match caller.may_repeat() {
            true => Command::Named { request: asked_by(caller, 0), command: Box::new(command) },
            false => command,
        };
        let command = match owned {
            Some((user, name)) => Command::Owned { user, name, command: Box::new(command) },
            None => command,
        };
        self.writer().propose_for(caller, command).await?;
        if let Some(table) = adjusted {
            Box::pin(self.begin_journals(table)).await?;
        }
        Ok(0)
    }

    /// What a table promises from now on also holds for the rows that it has.
    pub(crate) async fn begin_journals(&self, table: ancho_core::ids::TableId) -> Result<()> {
        let caller = &self.caller();
        let begun = self.write_attempts(|state, _| async move {
            if let Some(table) = state.tables.get(&table) {
                let upload = self.writer().begin_journals(&state, table).boxed();
                caller.await_store_leaving("the upload was aborted", upload).await?;
            }
            Ok(0)
        });
        let told = "the options are set, but the table's rows are not in the object store yet; set them again";
        begun.await.map(drop).map_err(|e| e.context(told))
    }
}
