//! Decides what the user of a request may do.
//!
//! * `statements` – what each kind of statement needs
//! * [`actions`] – the role that each admin action needs
//! * `columns` – the columns that a write sets and reads
//! * `intent`, `writes` – what a write does with its target, and the row policies that restrict it
//! * `definitions` – locations in specs and table options; the owners of new tables
//!
//! Queries and DML are checked by each attempt, on the state that it reads anyway. So a `REVOKE` holds on every
//! scheduler once it is acknowledged, at no extra round trip. Other statements read the state first. Below this, the
//! planner's guard keeps unreadable tables out of plans, and `files` checks paths and URLs.
pub(crate) mod actions;
mod columns;
mod definitions;
mod intent;
mod statements;
mod writes;

use std::sync::Arc;

use ancho_control::state::{Access, ClusterState, Privilege, TableName};
use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    identity::Role,
};
use ancho_frontend::request::RequestContext;
use ancho_planner::{
    catalog::guard::{Guard, RowSecurityOff, WITHHELD_CAUSE},
    reuse::ReusablePlan,
};
use datafusion::execution::SessionState;

use crate::{
    context::StatementContext,
    permit::{Declared, Need, Permit, Written, access_of, is_restricted, login_access},
    statements::statement::Statement,
};

impl StatementContext {
    /// What the request's user may do in `state`.
    pub(crate) fn access(&self, state: &ClusterState) -> Result<Access> {
        access_of(&self.request, state)
    }

    /// What the user who has logged in may do, whichever role the session has taken.
    pub(crate) fn login_access(&self, state: &ClusterState) -> Result<Access> {
        login_access(&self.request.principal, state)
    }

    /// This scheduler's state, with the roles and grants that the transaction has made.
    pub(crate) fn local_state(&self) -> Arc<ClusterState> {
        let newest = self.node().state();
        match self.transaction().filter(|transaction| transaction.is_defining()) {
            Some(transaction) => transaction.sees(&newest),
            None => newest,
        }
    }

    /// What a statement needs, for a template that is checked on each state that it runs on.
    pub(crate) fn needs_of(statement: &Statement, state: &ClusterState) -> Result<Vec<Need>> {
        statements::needs(statement, state)
    }

    /// Whether a request's user has all of `needs`. Refusing and auditing are left to the ordinary path.
    pub(crate) fn permits(request: &RequestContext, needs: &[Need], state: &ClusterState) -> bool {
        !is_restricted(request)
            || access_of(request, state).is_ok_and(|access| {
                needs.iter().all(|need| need.check(&access, state, request.settings.dialect()).is_ok())
            })
    }

    pub(crate) fn is_admin(&self) -> bool {
        !self.is_authenticated() || self.access(&self.local_state()).is_ok_and(|access| access.has_role(Role::Admin))
    }

    /// The part of a state that listings may show the user.
    pub(crate) fn visible(&self, state: Arc<ClusterState>) -> Result<Arc<ClusterState>> {
        let access = self.access(&state)?;
        let sees_all = access.has_role(Role::Admin) || (access.has_role(Role::Read) && !state.has_protection());
        Ok(if sees_all { state } else { Arc::new(state.visible_to(&access)) })
    }

    /// Also true without authentication once the session has taken a role.
    pub(crate) fn is_authenticated(&self) -> bool {
        is_restricted(&self.request)
    }

    /// A state with every acknowledged change of the user's privileges, also inside a transaction.
    async fn state_of_user(&self) -> Result<Arc<ClusterState>> {
        // Its DDL concerns the tables that it sees.
        if self.transaction().is_some() {
            return self.state().await;
        }
        if self.is_authenticated() { self.node().linearizable().await } else { Ok(self.node().state()) }
    }

    /// Checks that the user may run a statement in `state`.
    ///
    /// # Errors
    /// `PermissionDenied`, naming what the user lacks; `Unauthenticated` if the user is gone.
    pub(crate) fn authorize(&self, statement: &Statement, state: &ClusterState) -> Result<()> {
        if let Statement::User(statement) = statement {
            return statement.authorize_request(&self.request, state);
        }
        self.check(&statements::needs(statement, state)?, state)
    }

    /// Lets a parsed statement in: authorizes it now, or leaves that to its attempts.
    pub(crate) async fn admit(&self, statement: &Statement) -> Result<()> {
        let mut permit = Permit { event: statements::event(statement), ..Permit::default() };
        let is_deferred = statements::is_checked_by_attempts(statement);
        if self.is_authenticated() && is_deferred {
            permit.needs = statements::needs(statement, &self.node().state())?;
            permit.target = statements::target(statement)?;
            permit.intent = permit.target.as_ref().and_then(|target| Declared::of(statement, target));
        }
        *self.permit.lock() = permit;
        if self.is_authenticated() && !is_deferred {
            self.authorize(statement, &*self.state_of_user().await?)?;
        }
        Ok(())
    }

    /// Authorizes a statement on the state that it is planned on, and on no later one.
    pub(crate) fn admit_in_state(&self, statement: &Statement, state: &ClusterState) -> Result<()> {
        if !self.is_authenticated() {
            return Ok(());
        }
        let (event, target) = (statements::event(statement), statements::target(statement)?);
        let intent = target.as_ref().and_then(|target| Declared::of(statement, target));
        *self.permit.lock() = Permit { needs: Vec::new(), target, intent, event };
        self.authorize(statement, state)
    }

    /// Authorizes a query whose plan is cached, and still holds on `state`.
    pub(crate) fn authorize_cached(&self, plan: &ReusablePlan, state: &ClusterState) -> Result<()> {
        if !self.is_authenticated() {
            return Ok(());
        }
        let reads = plan.named().iter().cloned().map(Need::Read);
        let needs: Vec<_> = reads.chain(plan.locked().iter().cloned().map(Need::LockRows)).collect();
        self.check(&needs, state)
    }

    /// Authorizes bulk ingestion into a table that exists in `state`.
    pub(crate) fn admit_append(&self, name: &TableName, columns: Written, state: &ClusterState) -> Result<()> {
        self.check(&statements::to_append(name, columns), state)
    }

    /// Authorizes change events for a `cdc:` dataset, and audits a denial.
    pub(crate) fn admit_changes(&self, name: &TableName, state: &ClusterState) -> Result<()> {
        let needs =
            [Privilege::Insert, Privilege::Update, Privilege::Delete].map(|need| Need::Table(need, name.clone()));
        self.check(&needs, state)
            .and_then(|()| self.check(&[Need::AllRows(name.clone(), "change events")], state))
            .inspect_err(|error| self.audit.record(&self.request, "cdc", &name.to_string(), Err(error)))
    }

    /// Authorizes bulk ingestion that creates a table.
    pub(crate) async fn admit_load(&self, name: &TableName, may_replace: bool) -> Result<()> {
        self.permit.lock().event = Some(statements::DDL);
        let state = self.state_of_user().await?;
        self.check(&statements::to_create(name, may_replace), &state)
    }

    /// Checks what the admitted statement needs on a state that it reads.
    pub(crate) fn check_permit(&self, state: &ClusterState) -> Result<()> {
        if self.is_authenticated() { self.check(&self.permit.lock().needs, state) } else { Ok(()) }
    }

    /// Replaces the message of a write's error that may quote stored values, unless the user may read the table.
    /// With `reads_rows`, casts, checks and partition expressions ran over stored rows, and any of them may quote one.
    pub(crate) fn hide_values(&self, mut error: Error, table: &TableName, reads_rows: bool) -> Error {
        let is_of_values = matches!(
            error.kind,
            ErrorKind::Invalid | ErrorKind::OutOfRange | ErrorKind::Unsupported | ErrorKind::Internal
        );
        let message = match error.condition {
            Some(Condition::DuplicateKey) => {
                format!("a duplicate value violates the primary key or a unique constraint of table {table}")
            }
            // These quote no value, but they name columns.
            Some(condition @ (Condition::CheckViolation | Condition::NotNull)) => {
                if self.access(&self.local_state()).is_ok_and(|access| !access.sees_all_columns(table)) {
                    let kind = if condition == Condition::NotNull { "NOT NULL" } else { "CHECK" };
                    error.reword(format!("a row of table {table} violates a {kind} constraint"));
                }
                return error;
            }
            _ if reads_rows && is_of_values => {
                format!("a value or a constraint could not be evaluated for a row of table {table}; {WITHHELD_CAUSE}")
            }
            _ => return error,
        };
        let state = self.local_state();
        if self.check(&[Need::Table(Privilege::Select, table.clone())], &state).is_err()
            || self.access(&state).is_ok_and(|access| state.hides_part(&access, table))
        {
            error.reword(message);
        }
        error
    }

    /// Suggests no column to a user from whom some are hidden.
    pub(crate) fn hide_columns(&self, error: Error) -> Error {
        let hides =
            self.is_authenticated() && self.access(&self.local_state()).is_ok_and(|own| own.has_hidden_columns());
        if hides { error.without_suggested_columns() } else { error }
    }

    /// Replaces the message of an error that may quote a partition's key, unless the user may read its table.
    pub(crate) fn hide_partition_keys(&self, mut error: Error) -> Error {
        if !self.is_authenticated() {
            return error;
        }
        let state = self.node().state();
        // A user who was dropped meanwhile may read nothing.
        let access = self.access(&state).ok();
        if access.as_ref().is_some_and(|access| access.has_role(Role::Read) && !state.has_protection()) {
            return error;
        }
        let is_hidden = |name: &TableName| {
            error.may_quote_partition_key(&name.to_string())
                && !access
                    .as_ref()
                    .is_some_and(|access| access.holds(Privilege::Select, name) && !state.hides_part(access, name))
        };
        let partitioned = state.tables.values().filter(|table| !table.partition_spec.expressions.is_empty());
        let hidden = partitioned.map(|table| &table.name).find(|name| is_hidden(name));
        if let Some(table) = hidden {
            error.reword(format!("the statement failed in a partition of table {table}; {WITHHELD_CAUSE}"));
        }
        error
    }

    fn check(&self, needs: &[Need], state: &ClusterState) -> Result<()> {
        let access = self.access(state)?;
        needs.iter().try_for_each(|need| need.check(&access, state, self.dialect()))
    }

    /// Restricts the catalog of a session to what the user may see and read.
    pub(crate) fn guard(&self, session: &mut SessionState, state: &Arc<ClusterState>) -> Result<()> {
        // An admin has no guard, but the views that an admin reads may.
        if !self.request.settings.row_security() {
            session.config_mut().set_extension(Arc::new(RowSecurityOff));
        }
        if self.is_authenticated() && !self.bypasses_policies {
            let access = self.access(state)?;
            if !access.has_role(Role::Admin) {
                let permit = self.permit.lock();
                let target = permit.target.clone();
                if let Some((declared, name)) = permit.intent.as_ref().zip(target.clone())
                    && state.hides_part(&access, &name)
                {
                    session.config_mut().set_extension(Arc::new(declared.on(name, state)));
                }
                Guard::install(session, access, state, target);
            }
        }
        Ok(())
    }
}
