//! Files as tables: plans statements that call `read_parquet` and its kind.
use std::{ops::ControlFlow, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    walk::Walk,
};
use ancho_sql::ast::file_calls::{self, FileCall, STAND_IN, stand_in};
use datafusion::{
    catalog::{TableFunctionArgs, TableFunctionImpl},
    common::TableReference,
    datasource::TableProvider,
    error::Result as DfResult,
    execution::SessionState,
    logical_expr::{
        LogicalPlan, TableScan,
        sqlparser::ast::{ObjectNamePart, TableFactor, VisitorMut},
    },
    sql::parser::Statement,
};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::{columns, described, postgres, time_zone, views};

/// Opens the files of a call. The scheduler implements it, so that the planner knows no connector.
pub trait FileOpener: std::fmt::Debug + Send + Sync {
    /// The files as they are now.
    ///
    /// # Errors
    /// They may not or cannot be read, or an option is wrong.
    fn open<'a>(
        &'a self,
        session: &'a SessionState,
        call: &'a FileCall,
    ) -> BoxFuture<'a, Result<Arc<dyn TableProvider>>>;
}

/// The files that one statement reads, as an extension of its sessions. Each call is opened once, however often the statement
/// is planned.
#[derive(Debug)]
pub struct FileTables {
    opener: Box<dyn FileOpener>,
    opened: Mutex<Vec<(FileCall, Arc<dyn TableProvider>)>>,
}

impl FileTables {
    /// With nothing opened yet.
    #[must_use]
    pub fn new(opener: Box<dyn FileOpener>) -> Self {
        Self { opener, opened: Mutex::default() }
    }

    async fn table(&self, session: &SessionState, call: FileCall) -> Result<Arc<dyn TableProvider>> {
        let known = self.opened.lock().iter().find(|(known, _)| *known == call).map(|(_, table)| Arc::clone(table));
        if let Some(table) = known {
            return Ok(table);
        }
        let table = self.opener.open(session, &call).await?;
        self.opened.lock().push((call, Arc::clone(&table)));
        Ok(table)
    }
}

/// As [`ancho_sql::passes::plan`], after opening the files and planning the views that the statement reads.
///
/// # Errors
/// The statement is wrong, or its files cannot be opened.
pub async fn plan(session: &SessionState, statement: Statement) -> Result<LogicalPlan> {
    // Its type is erased, since callers nest futures up to the compiler's limit.
    futures::FutureExt::boxed(plan_for(session, statement, false)).await
}

/// The same, as [`ancho_sql::passes::plan_for`].
pub(crate) async fn plan_for(
    session: &SessionState,
    mut statement: Statement,
    is_for_client: bool,
) -> Result<LogicalPlan> {
    let has_views = views::prepare(session, &mut statement).await?;
    let key = described::key(session, &statement);
    let shown = described::shown_columns(session, &statement);
    let mut plan = plan_tagged(session, statement, "", is_for_client).await?;
    if let Some(shown) = shown {
        plan = described::with_only(plan, &shown)?;
    }
    if let Some(key) = key {
        return described::with_key(plan, &key);
    }
    if has_views {
        views::check_size(&plan)?;
    }
    Box::pin(columns::fill(session, plan)).await
}

/// The same once its views are planned. `tag` tells its scans of files from those of other parts of the final plan.
pub(super) async fn plan_tagged(
    session: &SessionState,
    mut statement: Statement,
    tag: &str,
    is_for_client: bool,
) -> Result<LogicalPlan> {
    let calls = match &mut statement {
        Statement::Statement(sql) => {
            let calls = file_calls::take(sql)?;
            if !calls.is_empty() && !tag.is_empty() {
                let _: ControlFlow<()> = sql.walk_mut(&mut Tag(tag));
            }
            calls
        }
        _ => Vec::new(),
    };
    let with_files = match calls.is_empty() {
        true => None,
        false => Some(Box::pin(with_tables(session, calls, tag)).await?),
    };
    postgres::plan(with_files.as_deref().unwrap_or(session), statement, is_for_client).await
}

/// The session with the stand-ins of the calls.
async fn with_tables(session: &SessionState, calls: Vec<FileCall>, tag: &str) -> Result<Box<SessionState>> {
    let files = session.config().get_extension::<FileTables>();
    let files = files.ok_or_else(|| Error::unsupported("files cannot be read in this session"))?;
    let mut extended = Box::new(session.clone());
    for (index, call) in calls.into_iter().enumerate() {
        let mut table = files.table(session, call).await?;
        let name = stand_in(index) + tag;
        if let Some(zone) = time_zone::of(session) {
            table = time_zone::localized(table, TableReference::bare(name.as_str()), &zone)?;
        }
        extended.register_udtf(&name, Arc::new(Opened(table)));
    }
    // The limit on planning time applies to one poll, and inspecting files is not planning.
    tokio::task::yield_now().await;
    Ok(extended)
}

/// Appends a text to the name of each stand-in.
struct Tag<'a>(&'a str);

impl VisitorMut for Tag<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } = factor
            && let [ObjectNamePart::Identifier(function)] = name.0.as_mut_slice()
            && function.value.starts_with(STAND_IN)
        {
            function.value.push_str(self.0);
        }
        ControlFlow::Continue(())
    }
}

/// Whether a scan is that of a call.
pub(crate) fn is_file_scan(scan: &TableScan) -> bool {
    scan.table_name.table().starts_with(STAND_IN)
}

#[derive(Debug)]
struct Opened(Arc<dyn TableProvider>);

impl TableFunctionImpl for Opened {
    fn call_with_args(&self, _: TableFunctionArgs<'_, '_>) -> DfResult<Arc<dyn TableProvider>> {
        Ok(Arc::clone(&self.0))
    }
}
