//! What a connector tells about a whole database: its tables, and what keeps them from being followed.
use ancho_core::error::Result;
use ancho_macros::async_trait;

/// A database, or a catalog of lake tables.
#[async_trait]
pub trait SourceCatalog: Send + Sync {
    /// All tables and views, without partitions and the system's own. A listing is complete, or an error.
    async fn tables(&self) -> Result<Listing>;

    /// Everything in the server's settings and the user's privileges that prevents a change stream.
    async fn check(&self) -> Result<Vec<Obstacle>> {
        Ok(Vec::new())
    }

    /// The server's settings that allow a change stream, but let it harm the server.
    async fn warnings(&self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// As [`check`](Self::check), with the [`warnings`](Self::warnings) if the same request gives them.
    async fn examine(&self) -> Result<Findings> {
        Ok(Findings { obstacles: self.check().await?, warnings: None })
    }
}

#[derive(Debug, Default)]
pub struct Findings {
    pub obstacles: Vec<Obstacle>,
    /// `None` if they take a request of their own.
    pub warnings: Option<Vec<String>>,
}

#[derive(Debug, Clone, Default)]
pub struct Listing {
    /// The schema of a table that is named without one.
    pub default_schema: String,
    /// Whether tables are listed regardless of privileges. Only then does a missing one count as dropped.
    pub is_exhaustive: bool,
    pub tables: Vec<ListedTable>,
}

#[derive(Debug, Clone, Default)]
pub struct ListedTable {
    pub schema: String,
    pub name: String,
    /// The `from` of its dataset.
    pub from: String,
    /// What stays the same when it is renamed, if the source tells.
    pub identity: Option<String>,
    /// Views are stored only if `include` names them without a wildcard.
    pub is_view: bool,
    pub unreadable: Option<Obstacle>,
    /// Why it can be read, but has no change stream.
    pub unstreamable: Option<Obstacle>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle {
    pub problem: String,
    /// The statement or step that removes it; empty if there is none.
    pub remedy: String,
}

impl Obstacle {
    pub fn new(problem: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { problem: problem.into(), remedy: remedy.into() }
    }
}
