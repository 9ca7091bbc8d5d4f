//! Files as tables: plans statements that call `read_parquet` and its kind.
use std::sync::Arc;

use ancho_common::error::{Error, Result};
use ancho_sql::{
    ast::file_calls::{self, FileCall, STAND_IN, stand_in},
    passes,
};
use datafusion::{
    catalog::{TableFunctionArgs, TableFunctionImpl},
    datasource::TableProvider,
    error::Result as DfResult,
    execution::SessionState,
    logical_expr::{LogicalPlan, TableScan},
    sql::parser::Statement,
};
use futures::future::BoxFuture;
use parking_lot::Mutex;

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

/// As [`passes::plan`], after opening the files that the statement reads.
///
/// # Errors
/// The statement is wrong, or its files cannot be opened.
pub async fn plan(session: &SessionState, mut statement: Statement) -> Result<LogicalPlan> {
    let calls = match &mut statement {
        Statement::Statement(sql) => file_calls::take(sql)?,
        _ => Vec::new(),
    };
    let with_files = match calls.is_empty() {
        true => None,
        false => Some(Box::pin(with_tables(session, calls)).await?),
    };
    passes::plan(with_files.as_deref().unwrap_or(session), statement).await
}

/// The session with the stand-ins of the calls.
async fn with_tables(session: &SessionState, calls: Vec<FileCall>) -> Result<Box<SessionState>> {
    let files = session.config().get_extension::<FileTables>();
    let files = files.ok_or_else(|| Error::unsupported("files cannot be read in this session"))?;
    let mut extended = Box::new(session.clone());
    for (index, call) in calls.into_iter().enumerate() {
        let table = files.table(session, call).await?;
        extended.register_udtf(&stand_in(index), Arc::new(Opened(table)));
    }
    // The limit on planning time applies to one poll, and inspecting files is not planning.
    tokio::task::yield_now().await;
    Ok(extended)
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
