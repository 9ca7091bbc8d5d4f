//! Row policies: which rows of a table a user may read and write.
//!
//! They are kept by the table's name, as grants are, so they outlast a reload or a copy. They follow renames, and go when
//! nothing has the name any more.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    error::{Condition, Error, Result},
    ids::TableId,
    limits::too_large,
};
use serde::{Deserialize, Serialize};

use super::{
    Access, ClusterState, ColumnSummary, MAX_COMMENT_BYTES, Outcome, Partitions, Privilege, TableName,
    apply::Applied,
    functions::{Bindings, Signature, bound_function},
};

/// Most policies of a cluster, and of one table.
const MAX_POLICIES: (usize, usize) = (10_000, 100);
/// Longest text of a condition.
pub const MAX_CONDITION_BYTES: usize = 16 << 10;
/// Most settings whose values select a cached plan. A statement whose policies read another one is planned each time.
const MAX_SETTINGS: usize = 32;

/// The statements that a policy is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PolicyCommand {
    All,
    Select,
    Insert,
    Update,
    Delete,
}

impl PolicyCommand {
    pub const EACH: [Self; 5] = [Self::All, Self::Select, Self::Insert, Self::Update, Self::Delete];

    #[must_use]
    pub fn keyword(self) -> &'static str {
        match self {
            Self::All => "ALL",
            Self::Select => "SELECT",
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
        }
    }
}

/// A piece of a condition's text. Names stand apart, so that a rename needs no parser.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Piece {
    Text(String),
    /// A table or view in `FROM`.
    Table(TableName),
    /// The name of a table before one of its columns.
    Qualifier(TableName),
    Column(TableName, String),
}

/// The expression of `USING` or `WITH CHECK`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowCondition {
    pub pieces: Vec<Piece>,
    pub is_postgresql: bool,
    /// The schemas of the functions that it calls.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub bindings: Bindings,
    /// Columns that it may read by a name that is in its plain text, as through `*` or `USING`. They cannot be renamed.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub pinned: BTreeSet<(TableName, String)>,
}

impl RowCondition {
    /// Its SQL, with names in the form that `quote` gives them.
    #[must_use]
    pub fn sql(&self, quote: fn(&str) -> String) -> String {
        let text = |piece: &Piece| match piece {
            Piece::Text(text) => text.clone(),
            Piece::Table(name) => format!("{}.{}", quote(&name.schema), quote(&name.table)),
            Piece::Qualifier(name) => quote(&name.table),
            Piece::Column(_, column) => quote(column),
        };
        self.pieces.iter().map(text).collect()
    }

    /// The tables and views of its subqueries.
    pub fn reads(&self) -> impl Iterator<Item = &TableName> {
        self.pieces.iter().filter_map(|piece| if let Piece::Table(name) = piece { Some(name) } else { None })
    }

    #[must_use]
    pub fn reads_column(&self, table: &TableName, column: &str) -> bool {
        self.pins(table, column)
            || self.pieces.iter().any(|piece| matches!(piece, Piece::Column(of, name) if of == table && name == column))
    }

    #[must_use]
    pub fn pins(&self, table: &TableName, column: &str) -> bool {
        self.pinned.iter().any(|(of, name)| of == table && name == column)
    }

    fn names(&self, table: &TableName) -> bool {
        self.pinned.iter().any(|(of, _)| of == table)
            || self.pieces.iter().any(
                |piece| matches!(piece, Piece::Table(of) | Piece::Qualifier(of) | Piece::Column(of, _) if of == table),
            )
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    pub is_permissive: bool,
    pub command: PolicyCommand,
    /// Users and roles, or `public`.
    pub roles: BTreeSet<String>,
    pub using: Option<RowCondition>,
    pub check: Option<RowCondition>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

impl Policy {
    pub fn conditions(&self) -> impl Iterator<Item = &RowCondition> {
        self.using.iter().chain(&self.check)
    }

    #[must_use]
    pub fn is_for(&self, access: &Access) -> bool {
        self.roles.iter().any(|role| access.inherits(role))
    }

    fn validate(&self) -> Result<()> {
        if self.comment.as_ref().is_some_and(|text| text.len() > MAX_COMMENT_BYTES) {
            return Err(too_large(format!("a comment exceeds the limit of {MAX_COMMENT_BYTES} bytes")));
        }
        let wrong = |text: &str| Err(Error::invalid(text).with(Condition::Syntax));
        match self.command {
            PolicyCommand::Select | PolicyCommand::Delete if self.check.is_some() => {
                wrong("WITH CHECK cannot be applied to SELECT or DELETE")
            }
            PolicyCommand::Insert if self.using.is_some() => wrong("only WITH CHECK is allowed for INSERT"),
            _ => Ok(()),
        }
    }
}

/// Which rows are judged: stored ones by `USING`, or new ones by `WITH CHECK`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Judged {
    Stored,
    New,
}

/// The switches and policies of one table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowSecurity {
    pub is_enabled: bool,
    /// The policies also hold for the table's owner.
    pub is_forced: bool,
    pub policies: BTreeMap<String, Policy>,
}

impl RowSecurity {
    /// What a row must pass for a user's command: one condition of each list. An empty list passes no row.
    #[must_use]
    pub fn conditions(&self, access: &Access, command: PolicyCommand, rows: Judged) -> Vec<Vec<&RowCondition>> {
        let mut all = vec![Vec::new()];
        for policy in self.policies.values() {
            let condition = policy.check.as_ref().filter(|_| rows == Judged::New).or(policy.using.as_ref());
            let applies = [PolicyCommand::All, command].contains(&policy.command) && policy.is_for(access);
            match condition.filter(|_| applies) {
                Some(condition) if policy.is_permissive => all[0].push(condition),
                Some(condition) => all.push(vec![condition]),
                None => {}
            }
        }
        all
    }

    pub fn all_conditions(&self) -> impl Iterator<Item = &RowCondition> {
        self.policies.values().flat_map(Policy::conditions)
    }
}

/// A change of one table's row security.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyChange {
    pub table: TableName,
    pub action: PolicyAction,
    /// The settings that its conditions read.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub settings: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PolicyAction {
    Create {
        name: String,
        policy: Policy,
    },
    /// Replaces the parts that are given.
    Alter {
        name: String,
        roles: Option<BTreeSet<String>>,
        using: Option<RowCondition>,
        check: Option<RowCondition>,
    },
    Rename {
        name: String,
        to: String,
    },
    Drop {
        name: String,
    },
    Comment {
        name: String,
        text: Option<String>,
    },
    /// Gives a table that `RESTORE … AS` has created all that its original has.
    Copy {
        from: TableName,
    },
    Switch {
        is_enabled: Option<bool>,
        is_forced: Option<bool>,
    },
}

/// All row security of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Policies {
    /// Ordered by name.
    tables: Vec<(TableName, Arc<RowSecurity>)>,
    /// It never shrinks, so the key of a cached plan has all that the plan read, whichever state it was made on.
    settings: BTreeSet<String>,
}

impl Policies {
    pub(super) fn is_empty(&self) -> bool {
        self.tables.is_empty() && self.settings.is_empty()
    }

    fn place(&self, name: &TableName) -> Result<usize, usize> {
        self.tables.binary_search_by(|(own, _)| own.cmp(name))
    }

    fn of(&self, name: &TableName) -> Option<&Arc<RowSecurity>> {
        self.place(name).ok().map(|at| &self.tables[at].1)
    }

    fn set(&mut self, name: &TableName, security: Option<Arc<RowSecurity>>) {
        match (self.place(name), security.filter(|own| **own != RowSecurity::default())) {
            (Ok(at), Some(security)) => self.tables[at].1 = security,
            (Ok(at), None) => drop(self.tables.remove(at)),
            (Err(at), Some(security)) => self.tables.insert(at, (name.clone(), security)),
            (Err(_), None) => {}
        }
    }
}

/// The error for a policy that a table lacks.
fn no_policy(name: &str, table: &TableName) -> Error {
    Error::not_found(format!("policy \"{name}\" for table \"{table}\" does not exist")).with(Condition::UnknownObject)
}

fn renamed(security: &mut RowSecurity, from: &TableName, to: &TableName) {
    for condition in conditions_mut(security) {
        for piece in &mut condition.pieces {
            if let Piece::Table(of) | Piece::Qualifier(of) | Piece::Column(of, _) = piece
                && of == from
            {
                of.clone_from(to);
            }
        }
        let pinned = std::mem::take(&mut condition.pinned).into_iter();
        condition.pinned = pinned.map(|(of, column)| (if of == *from { to.clone() } else { of }, column)).collect();
    }
}

fn conditions_mut(security: &mut RowSecurity) -> impl Iterator<Item = &mut RowCondition> {
    security.policies.values_mut().flat_map(|policy| policy.using.iter_mut().chain(&mut policy.check))
}

impl ClusterState {
    /// `None` for a table that has no policy, and whose switches are off.
    #[must_use]
    pub fn row_security(&self, name: &TableName) -> Option<&Arc<RowSecurity>> {
        self.policies.of(name)
    }

    pub fn all_row_security(&self) -> impl ExactSizeIterator<Item = (&TableName, &Arc<RowSecurity>)> {
        self.policies.tables.iter().map(|(name, security)| (name, security))
    }

    /// Each policy with its table and name.
    pub fn policies(&self) -> impl Iterator<Item = (&TableName, &String, &Policy)> {
        self.all_row_security()
            .flat_map(|(table, security)| security.policies.iter().map(move |(name, policy)| (table, name, policy)))
    }

    /// The tables and names of those with a condition that `depends` is true for.
    #[must_use]
    pub fn dependent_policies(&self, depends: &dyn Fn(&TableName, &RowCondition) -> bool) -> Vec<(TableName, String)> {
        let found = self.policies().filter(|(table, _, policy)| policy.conditions().any(|own| depends(table, own)));
        found.map(|(table, name, _)| (table.clone(), name.clone())).collect()
    }

    /// The same for those that call one of these functions, also through others.
    #[must_use]
    pub fn policies_calling(&self, functions: &BTreeSet<Signature>) -> Vec<(TableName, String)> {
        self.dependent_policies(&|_, condition| {
            let (mut open, mut seen) = (vec![&condition.bindings], BTreeSet::new());
            while let Some(bindings) = open.pop() {
                let called = bindings.iter().filter_map(|(key, schema)| bound_function(key, schema));
                let new = called.filter(|own| seen.insert(own.clone()));
                open.extend(new.filter_map(|own| Some(&self.function(&own)?.bindings)));
            }
            !seen.is_disjoint(functions)
        })
    }

    /// The settings that policies read, in lower case.
    #[must_use]
    pub fn policy_settings(&self) -> &BTreeSet<String> {
        &self.policies.settings
    }

    /// The row security of a table, if it holds for this user.
    #[must_use]
    pub fn restriction(&self, access: &Access, name: &TableName) -> Option<&Arc<RowSecurity>> {
        self.row_security(name)
            .filter(|own| own.is_enabled && !access.bypasses_policies() && (own.is_forced || !access.owns(name)))
    }

    /// Whether policies or column grants hide a part of a table from this user.
    #[must_use]
    pub fn hides_part(&self, access: &Access, name: &TableName) -> bool {
        self.restriction(access, name).is_some()
            || (!access.holds(Privilege::Select, name) && access.holds_on_any_column(Privilege::Select, name))
    }

    /// Checks that a user may do `what`, which concerns all rows of a table, to one that may have policies.
    ///
    /// # Errors
    /// `PermissionDenied`.
    pub fn check_whole_table(&self, access: &Access, name: &TableName, what: &str) -> Result<()> {
        let is_allowed = self.restriction(access, name).is_none() || access.owns(name);
        access.unless(is_allowed, || format!("to own table {name}, which has row-level security, for {what}"))
    }

    pub(super) fn change_policies(&mut self, change: PolicyChange) -> Applied {
        let PolicyChange { table, action, settings } = change;
        self.check_policy_table(&table)?;
        let mut security = self.row_security(&table).map(|own| RowSecurity::clone(own)).unwrap_or_default();
        let mut take = |name: &String| security.policies.remove(name).ok_or_else(|| no_policy(name, &table));
        let added = match action {
            PolicyAction::Create { name, policy } => {
                if self.policies().count() >= MAX_POLICIES.0 || security.policies.len() >= MAX_POLICIES.1 {
                    let (all, each) = MAX_POLICIES;
                    return Err(too_large(format!("a table can have {each} policies, and a cluster {all}")));
                }
                Some((name, policy))
            }
            PolicyAction::Alter { name, roles, using, check } => {
                let old = take(&name)?;
                let (roles, using, check) = (roles.unwrap_or(old.roles), using.or(old.using), check.or(old.check));
                Some((
                    name,
                    Policy {
                        is_permissive: old.is_permissive,
                        command: old.command,
                        roles,
                        using,
                        check,
                        comment: old.comment,
                    },
                ))
            }
            PolicyAction::Comment { name, text } => {
                let old = take(&name)?;
                Some((name, Policy { comment: text, ..old }))
            }
            PolicyAction::Rename { name, to } => Some((to, take(&name)?)),
            PolicyAction::Drop { name } => take(&name).map(|_| None)?,
            PolicyAction::Copy { from } => {
                security = self.row_security(&from).map(|own| RowSecurity::clone(own)).unwrap_or_default();
                renamed(&mut security, &from, &table);
                None
            }
            PolicyAction::Switch { is_enabled, is_forced } => {
                security.is_enabled = is_enabled.unwrap_or(security.is_enabled);
                security.is_forced = is_forced.unwrap_or(security.is_forced);
                None
            }
        };
        if let Some((name, policy)) = added {
            policy.validate()?;
            if let Some(role) = policy.roles.iter().find(|role| !self.has_grantee(role)) {
                return Err(Error::not_found(format!("role {role} does not exist")).with(Condition::UnknownObject));
            }
            if security.policies.insert(name.clone(), policy).is_some() {
                let text = format!("policy \"{name}\" for table \"{table}\" already exists");
                return Err(Error::already_exists(text).with(Condition::DuplicateObject));
            }
        }
        let policies = Arc::make_mut(&mut self.policies);
        policies.set(&table, Some(Arc::new(security)));
        let room = MAX_SETTINGS.saturating_sub(policies.settings.len());
        let new = Vec::from_iter(settings.into_iter().filter(|name| !policies.settings.contains(name)).take(room));
        policies.settings.extend(new);
        Ok(Outcome::Done)
    }

    /// Checks that a name is that of a table or dataset.
    ///
    /// # Errors
    /// `NotFound`; `Invalid` for a view.
    pub fn check_policy_table(&self, name: &TableName) -> Result<()> {
        if self.view(name).is_some() || self.is_materialized_view(name) {
            return Err(Error::invalid(format!("{name} is a view, not a table")).with(Condition::WrongObjectType));
        }
        if self.has_relation(name) { Ok(()) } else { Err(Error::unknown_table(&name)) }
    }

    /// Changes the row security of the tables that `concerns` is true for. The others stay shared with earlier states.
    fn edit_policies(&mut self, concerns: &dyn Fn(&RowSecurity) -> bool, edit: &dyn Fn(&mut RowSecurity)) {
        if self.policies.tables.iter().any(|(_, security)| concerns(security)) {
            let tables = Arc::make_mut(&mut self.policies).tables.iter_mut();
            tables.filter(|(_, security)| concerns(security)).for_each(|(_, security)| edit(Arc::make_mut(security)));
        }
    }

    /// Follows the rename of a table or view.
    pub(super) fn rename_in_policies(&mut self, from: &TableName, to: &TableName) {
        self.edit_policies(&|own| own.all_conditions().any(|condition| condition.names(from)), &|own| {
            renamed(own, from, to);
        });
        if let Some(security) = self.row_security(from).cloned() {
            let policies = Arc::make_mut(&mut self.policies);
            policies.set(from, None);
            policies.set(to, Some(security));
        }
    }

    /// A policy whose column is dropped stays, and fails every statement: dropping it could show more rows.
    pub(super) fn rename_column_in_policies(&mut self, table: &TableName, from: &str, to: &str) {
        self.edit_policies(&|own| own.all_conditions().any(|condition| condition.reads_column(table, from)), &|own| {
            for piece in conditions_mut(own).flat_map(|condition| &mut condition.pieces) {
                if let Piece::Column(of, name) = piece
                    && of == table
                    && name == from
                {
                    to.clone_into(name);
                }
            }
        });
    }

    /// Renames a role, or without a new name takes it out of all policies, as `DROP OWNED` does.
    pub(super) fn replace_in_policies(&mut self, role: &str, by: Option<&str>) {
        let concerns = |own: &RowSecurity| own.policies.values().any(|policy| policy.roles.contains(role));
        let edit = |own: &mut RowSecurity| {
            own.policies.retain(|_, policy| {
                if policy.roles.remove(role) {
                    policy.roles.extend(by.map(str::to_owned));
                }
                !policy.roles.is_empty()
            });
        };
        self.edit_policies(&concerns, &edit);
        let dropped = self.undo.dropped.values_mut().filter_map(|dropped| dropped.security.as_mut());
        dropped.filter(|own| concerns(own)).for_each(|own| edit(Arc::make_mut(own)));
    }

    /// Takes from a state that is shown to a user what tells of rows and columns that the user may not read.
    pub(super) fn hide_statistics(&mut self, access: &Access) {
        let is_hidden = |name: &TableName| self.hides_part(access, name) || !access.sees_all_columns(name);
        let hidden = self.tables.values().filter(|table| is_hidden(&table.name));
        let hidden: BTreeSet<TableId> = hidden.map(|table| table.id).collect();
        for id in &hidden {
            if let Some(table) = self.tables.get_mut(id).map(Arc::make_mut) {
                (table.version, table.partitions) = (0, Partitions::default());
                table.columns.fill(ColumnSummary::default());
                if !access.sees_all_columns(&table.name) {
                    table.partition_spec.expressions.clear();
                }
            }
            self.snapshots.published.remove(id);
            self.relayouts.remove(id);
        }
        self.undo.dropped.retain(|_, dropped| !dropped.restricts(access));
        if !hidden.is_empty() {
            let all = std::mem::take(&mut self.written);
            for (request, record) in all.latest() {
                if record.table.is_some_and(|id| !hidden.contains(&id)) {
                    self.written.push(request.clone(), record.clone(), self.cluster_version);
                }
            }
        }
    }

    /// Whether a plan that reads a table or view may depend on who runs it.
    #[must_use]
    pub fn is_protected(&self, name: &TableName) -> bool {
        self.row_security(name).is_some_and(|own| own.is_enabled) || self.accounts.columns.on(name).next().is_some()
    }

    /// Whether any table or view is.
    #[must_use]
    pub fn has_protection(&self) -> bool {
        !(self.policies.tables.is_empty() && self.accounts.columns.is_empty())
    }

    /// The names that the policies of these tables read, and those that views and further policies lead to.
    #[must_use]
    pub fn read_by_policies<'a>(&'a self, names: impl IntoIterator<Item = &'a TableName>) -> BTreeSet<TableName> {
        let (mut found, mut open) = (BTreeSet::new(), Vec::from_iter(names));
        while let Some(name) = open.pop() {
            let security = self.row_security(name).filter(|own| own.is_enabled);
            let reads = security.into_iter().flat_map(|own| own.all_conditions()).flat_map(RowCondition::reads);
            let of_view = self.view(name).into_iter().flat_map(|view| &view.reads);
            open.extend(reads.chain(of_view).filter(|read| found.insert(TableName::clone(read))));
        }
        found
    }

    pub(super) fn forget_policies_on_dropped(&mut self) {
        if self.policies.tables.is_empty() {
            return;
        }
        let listed: BTreeSet<&TableName> = self.listed().map(|table| &table.name).collect();
        let names = self.all_row_security().map(|(name, _)| name);
        let gone = Vec::from_iter(names.filter(|name| !listed.contains(name) && !self.has_relation(name)).cloned());
        for name in gone {
            Arc::make_mut(&mut self.policies).set(&name, None);
        }
    }

    /// Gives a table that is brought back the row security that it had under its `former` name.
    pub(super) fn revive_policies(&mut self, former: &TableName, name: &TableName, security: &RowSecurity) {
        let mut security = security.clone();
        renamed(&mut security, former, name);
        Arc::make_mut(&mut self.policies).set(name, Some(Arc::new(security)));
    }

    /// The policies of now for a transaction that reads `snapshot`. A table that has changed since keeps those of then.
    pub(super) fn policies_as_of(&self, snapshot: &Self) -> Arc<Policies> {
        let mut policies = Arc::clone(&self.policies);
        if Arc::ptr_eq(&self.policies, &snapshot.policies) {
            return policies;
        }
        for old in snapshot.listed() {
            let now = self.tables.get(&old.id);
            if now.is_some_and(|now| now.name == old.name && now.schema_version == old.schema_version) {
                continue;
            }
            let is_enabled = |own: &&Arc<RowSecurity>| own.is_enabled;
            let kept = snapshot.row_security(&old.name).filter(is_enabled);
            if let Some(security) = kept.or_else(|| self.row_security(&now?.name).filter(is_enabled)) {
                Arc::make_mut(&mut policies).set(&old.name, Some(Arc::clone(security)));
            }
        }
        policies
    }
}
