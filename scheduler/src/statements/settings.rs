//! `SET`, `RESET`, `SHOW` and `USE`: the settings of a session.
//!
//! A change takes effect at once, and a rollback undoes it.
mod commands;
mod parse;
mod role;
pub(super) mod set_config;

use std::sync::Arc;

use ancho_core::{
    calendar::written_dates::posix_zone,
    dialect::SqlDialect,
    error::{Condition, Error, Result},
};
use ancho_frontend::{
    service::StatementKind,
    session::{Session, Settings, commands::SessionCommand, listing, quoted, undo::Lasts},
};
use ancho_planner::catalog::{CATALOG, INFORMATION_SCHEMA, SYSTEM_SCHEMA};
use arrow::{
    array::{ArrayRef, RecordBatch, StringArray},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use futures::FutureExt;

use self::set_config::Setter;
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
    /// `SET LOCAL`.
    SetLocal {
        /// The setting.
        name: &'static str,
        /// Its value until the transaction ends.
        value: Option<String>,
    },
    /// `SET TRANSACTION`, as settings and their values.
    SetModes(Vec<(&'static str, String)>),
    /// About savepoints, prepared statements, or all of the session.
    Session(SessionCommand),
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
            Self::Show(_) | Self::ShowAll | Self::Session(SessionCommand::ShowCustom(_)) => StatementKind::Query,
            _ => StatementKind::Update,
        }
    }

    /// The columns of its result.
    pub(super) fn schema(&self, dialect: SqlDialect) -> SchemaRef {
        let names = match self {
            Self::Show(name) if dialect.is_postgresql() => vec![listing::spelled(name)],
            Self::Session(SessionCommand::ShowCustom(name)) => vec![name.as_str()],
            Self::ShowAll if dialect.is_postgresql() => vec!["name", "setting"],
            Self::Show(name) => vec![*name],
            Self::ShowAll => vec!["name", "value"],
            _ => Vec::new(),
        };
        Arc::new(Schema::new(names.into_iter().map(|name| Field::new(name, DataType::Utf8, false)).collect::<Vec<_>>()))
    }
}

impl StatementContext {
    /// Runs `SHOW`.
    pub(super) fn show_settings(&self, statement: &SettingStatement) -> Result<RecordBatch> {
        let settings = self.shown_settings();
        let columns: Vec<ArrayRef> = match statement {
            SettingStatement::Show(name) => vec![Arc::new(StringArray::from(vec![settings.get(name)?]))],
            SettingStatement::Session(SessionCommand::ShowCustom(name)) => {
                vec![Arc::new(StringArray::from(vec![settings.get(name)?]))]
            }
            SettingStatement::ShowAll => {
                let mut names: Vec<&str> = Settings::names().collect();
                names.sort_unstable();
                if self.dialect().is_postgresql() {
                    names = listing::all(&settings).iter().map(|listed| listed.name).collect();
                }
                let values = names.iter().map(|name| settings.get(name)).collect::<Result<Vec<_>>>()?;
                vec![Arc::new(StringArray::from(names)), Arc::new(StringArray::from(values))]
            }
            _ => return Err(Error::invalid("this statement yields no rows; run it as an update")),
        };
        RecordBatch::try_new(statement.schema(self.dialect()), columns)
            .map_err(|e| Error::internal(format!("show settings: {e}")))
    }

    /// Runs the statements that yield no rows.
    pub(super) async fn change_settings(&self, statement: SettingStatement) -> Result<u64> {
        match statement {
            SettingStatement::Set { name, value } => self.assign(name, value, false, Setter::Statement).await?,
            SettingStatement::SetLocal { name, value } => self.assign(name, value, true, Setter::Statement).await?,
            SettingStatement::SetModes(modes) => {
                for (name, value) in modes {
                    self.assign(name, Some(value), false, Setter::Statement).await?;
                }
            }
            SettingStatement::ResetAll => self.reset_all()?,
            SettingStatement::Use { name, may_be_catalog } => self.use_schema(&name, may_be_catalog).await?,
            SettingStatement::Session(command) => self.run_session_command(command).boxed().await?,
            SettingStatement::Show(_) | SettingStatement::ShowAll => {
                return Err(Error::invalid("this statement yields rows; run it as a query"));
            }
        }
        Ok(0)
    }

    async fn assign(&self, name: &str, mut value: Option<String>, is_local: bool, setter: Setter) -> Result<()> {
        if name == "search_path" {
            value = value.map(|path| path.replace("\"$user\"", &quoted(self.request.current_user())));
        }
        // PostgreSQL counts such an offset west.
        let is_offset = |zone: &&str| zone.contains(':') && !zone.contains(char::is_alphabetic);
        if name == "timezone"
            && self.dialect().is_postgresql()
            && let Some(Ok(east)) = value.as_deref().filter(is_offset).and_then(posix_zone)
        {
            value = Some(east);
        }
        let mut wanted = Settings::default();
        wanted.set(name, value.as_deref())?;
        if let Some(class) = &wanted.workload_class {
            self.check_class(class).await?;
        }
        if let Some(group) = &wanted.compute_group {
            self.check_group(group).await?;
        }
        if role::NAMES.contains(&name) {
            self.check_role(name, value.as_deref()).boxed().await?;
        }
        if wanted.is_tuned(name) {
            self.request.notices.add(format!("{name} only tunes PostgreSQL, and has no effect"));
        }
        let is_mode = matches!(name, "transaction_isolation" | "transaction_read_only");
        match (self.transaction(), name) {
            (Some(transaction), "transaction_isolation") => transaction.choose_isolation(wanted.isolation),
            (Some(transaction), "transaction_read_only") => {
                transaction.choose_read_only(self.settings().is_read_only(), wanted.is_read_only())
            }
            (None, _) if setter == Setter::Function && !is_mode => {
                let entry = self.registry.local.of_request(&self.request);
                let entry = entry.ok_or_else(|| Error::invalid("this caller has no session"))?;
                let lasts = if is_local { Lasts::UntilEnd } else { Lasts::IfCommitted };
                entry.change_settings(|log| log.set(self.session()?, name, value.as_deref(), lasts))
            }
            (None, _) if is_local || is_mode => {
                self.request
                    .notices
                    .warn_as("25P01", format!("this change of {name} has no effect outside a transaction"));
                Ok(())
            }
            (_, "session_authorization") => {
                self.store_setting("role", None, is_local)?;
                self.store_setting(name, value.as_deref(), is_local)
            }
            _ => self.store_setting(name, value.as_deref(), is_local),
        }
    }

    fn store_setting(&self, name: &str, value: Option<&str>, is_local: bool) -> Result<()> {
        let session = self.session()?;
        let Some(transaction) = self.transaction() else { return session.set(name, value) };
        let lasts = if is_local { Lasts::UntilEnd } else { Lasts::IfCommitted };
        transaction.change_settings(|log| log.set(session, name, value, lasts))
    }

    fn reset_all(&self) -> Result<()> {
        self.session()?.settings().other_names().iter().try_for_each(|name| self.store_setting(name, None, false))?;
        Settings::names()
            .filter(|name| !role::NAMES.contains(name))
            .try_for_each(|name| self.store_setting(name, None, false))
    }

    fn session(&self) -> Result<&Session> {
        self.request.session.as_ref().ok_or_else(|| Error::invalid("this caller has no session"))
    }

    async fn use_schema(&self, name: &str, may_be_catalog: bool) -> Result<()> {
        let is_defining = self.transaction().is_some_and(|transaction| transaction.is_defining());
        let state = if is_defining { self.state().await? } else { self.node().linearizable().await? };
        if [SYSTEM_SCHEMA, INFORMATION_SCHEMA].contains(&name) || state.has_schema(name) {
            self.store_setting("schema", Some(name), false)
        } else if may_be_catalog && name == CATALOG {
            self.store_setting("schema", None, false)
        } else {
            Err(Error::not_found(format!("schema {name} does not exist")).with(Condition::UnknownSchema))
        }
    }
}
