//! `SET`, `RESET`, `SHOW` and `USE`: the settings of a session.
//!
//! A change takes effect at once, and a rollback does not undo it.
mod parse;

use std::sync::Arc;

use ancho_common::error::{Error, Result};
use ancho_frontend::{
    service::StatementKind,
    session::{Isolation, Session, Settings, quoted},
};
use ancho_planner::catalog::{CATALOG, INFORMATION_SCHEMA, SYSTEM_SCHEMA};
use arrow::{
    array::{ArrayRef, RecordBatch, StringArray},
    datatypes::{DataType, Field, Schema, SchemaRef},
};

use crate::context::StatementContext;

/// A statement about the session's settings. Names are canonical.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SettingStatement {
    /// `SET name = value`; without a value `RESET name`.
    Set {
        /// The setting.
        name: &'static str,
        /// Its new value.
        value: Option<String>,
    },
    /// `RESET ALL`.
    ResetAll,
    /// `USE [SCHEMA] name`.
    Use {
        /// The schema.
        name: String,
        /// The name stood alone, so it may be that of the catalog.
        may_be_catalog: bool,
    },
    /// `SHOW name`.
    Show(&'static str),
    /// `SHOW ALL`.
    ShowAll,
}

impl SettingStatement {
    /// Whether it yields rows.
    #[must_use]
    pub fn kind(&self) -> StatementKind {
        match self {
            Self::Show(_) | Self::ShowAll => StatementKind::Query,
            Self::Set { .. } | Self::ResetAll | Self::Use { .. } => StatementKind::Update,
        }
    }

    /// The columns of its result.
    pub(super) fn schema(&self) -> SchemaRef {
        let names = match self {
            Self::Show(name) => vec![*name],
            Self::ShowAll => vec!["name", "value"],
            Self::Set { .. } | Self::ResetAll | Self::Use { .. } => Vec::new(),
        };
        Arc::new(Schema::new(names.into_iter().map(|name| Field::new(name, DataType::Utf8, false)).collect::<Vec<_>>()))
    }
}

impl StatementContext {
    /// Runs `SHOW`.
    pub(super) fn show_settings(&self, statement: &SettingStatement) -> Result<RecordBatch> {
        let settings = self.settings();
        let columns: Vec<ArrayRef> = match statement {
            SettingStatement::Show(name) => vec![Arc::new(StringArray::from(vec![settings.get(name)?]))],
            SettingStatement::ShowAll => {
                let mut names: Vec<&str> = Settings::names().collect();
                names.sort_unstable();
                let values = names.iter().map(|name| settings.get(name)).collect::<Result<Vec<_>>>()?;
                vec![Arc::new(StringArray::from(names)), Arc::new(StringArray::from(values))]
            }
            _ => return Err(Error::invalid("this statement yields no rows; run it as an update")),
        };
        RecordBatch::try_new(statement.schema(), columns).map_err(|e| Error::internal(format!("show settings: {e}")))
    }

    /// Runs `SET`, `RESET` and `USE`.
    pub(super) async fn change_settings(&self, statement: SettingStatement) -> Result<u64> {
        if let SettingStatement::Set {
            name: name @ ("transaction_isolation" | "default_transaction_isolation"),
            value,
        } = &statement
        {
            let mut wanted = Settings::default();
            wanted.set(name, value.as_deref())?;
            if wanted.isolation == Some(Isolation::Serializable) {
                self.require_serializable().await?;
            }
            if let Some(transaction) = self.transaction().filter(|_| *name == "transaction_isolation") {
                return transaction.choose_isolation(wanted.isolation).map(|()| 0);
            }
        }
        let session = self.request.session.as_ref().ok_or_else(|| Error::invalid("this caller has no session"))?;
        match statement {
            SettingStatement::Set { name: "search_path", value: Some(path) } => {
                let path = path.replace("\"$user\"", &quoted(self.request.principal.name()));
                session.set("search_path", Some(&path))?;
            }
            SettingStatement::Set { name, value } => session.set(name, value.as_deref())?,
            SettingStatement::ResetAll => Settings::names().try_for_each(|name| session.set(name, None))?,
            SettingStatement::Use { name, may_be_catalog } => self.use_schema(session, &name, may_be_catalog).await?,
            SettingStatement::Show(_) | SettingStatement::ShowAll => {
                return Err(Error::invalid("this statement yields rows; run it as a query"));
            }
        }
        Ok(0)
    }

    async fn use_schema(&self, session: &Session, name: &str, may_be_catalog: bool) -> Result<()> {
        if [SYSTEM_SCHEMA, INFORMATION_SCHEMA].contains(&name) || self.node().linearizable().await?.has_schema(name) {
            session.set("schema", Some(name))
        } else if may_be_catalog && name == CATALOG {
            session.set("schema", None)
        } else {
            Err(Error::not_found(format!("schema {name} does not exist")))
        }
    }
}
