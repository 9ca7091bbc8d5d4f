//! What row policies and column grants leave of a table in one statement: the rules that the binder applies.
use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::{
    Access, ClusterState, Privilege, TableName,
    policies::{Judged, Piece, PolicyCommand, RowCondition, RowSecurity},
};
use ancho_core::{
    dialect::SqlDialect,
    error::{Error, Result},
};
use ancho_semantics::functions::quoting::quote_ident;
use ancho_sql::{
    parse::parse_unlocated,
    passes::{self, Protected, RowRule, Rules},
};
use arrow::datatypes::Schema;
use datafusion::{
    common::TableReference,
    datasource::TableProvider,
    execution::SessionState,
    logical_expr::sqlparser::ast::{Expr, SetExpr, Statement as Sql},
    sql::parser::Statement,
};

use super::{ROWS_SCHEMA, functions, guard::Guard, names::Names};

/// Columns of the target of a `MERGE` that has policies: whether they let the user update the row, and delete it.
pub const MAY_UPDATE: &str = "__ancho_may_update";
pub const MAY_DELETE: &str = "__ancho_may_delete";

/// What a statement does with the stored rows of its target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Update,
    Delete,
    Merge,
    /// It uses at most the keys or IDs of rows, but of all: an `INSERT` that updates none, or the `TRUNCATE` of an owner.
    Probe,
}

/// What a write says of its target before it is bound. Its query also has the columns that it only carries along.
#[derive(Debug, Clone)]
pub struct Intent {
    pub table: TableName,
    pub action: Action,
    /// The statement itself reads a column, so the policies for `SELECT` apply too.
    pub reads: bool,
    /// They apply to the rows that it inserts.
    pub reads_inserted: bool,
    /// The columns that a plain `UPDATE` may change.
    pub changed: Option<BTreeSet<String>>,
}

/// The text of a condition, with today's names.
#[must_use]
pub fn text(condition: &RowCondition) -> String {
    let sql = condition.sql(quote_ident);
    match SqlDialect::of_stored(&sql) {
        (dialect, text) if !dialect.is_former() => text.to_owned(),
        _ => sql,
    }
}

/// The query in which a condition is parsed, up to the condition.
pub const BEFORE_CONDITION: &str = "SELECT 1 WHERE (";

/// The condition of such a query.
///
/// # Errors
/// It is beyond a limit, or has a clause that is not supported.
pub fn condition_of(statement: Statement) -> Result<Expr> {
    let other = || Error::internal("the condition of a policy was parsed as something else");
    let Statement::Statement(mut sql) = statement else { return Err(other()) };
    passes::run_on_statement(&mut sql)?;
    let Sql::Query(query) = sql.as_mut() else { return Err(other()) };
    let SetExpr::Select(select) = query.body.as_mut() else { return Err(other()) };
    select.selection.take().ok_or_else(other)
}

fn parsed(condition: &RowCondition) -> Result<(SqlDialect, Expr)> {
    let dialect = if condition.is_postgresql { SqlDialect::PostgreSql } else { SqlDialect::Ancho };
    // Its first piece names the release, as a view's query does.
    let is_current = matches!(condition.pieces.first(), Some(Piece::Text(first)) if *first == dialect.query(""));
    let dialect = if is_current { dialect } else { dialect.former() };
    let sql = format!("{BEFORE_CONDITION}{})", text(condition));
    let mut expr = dialect.parse(|| condition_of(parse_unlocated(&sql, |parser| Ok(parser.parse_statement()?))?))?;
    functions::qualify(&mut expr, &condition.bindings, true);
    Ok((dialect, expr))
}

/// The policies of one table for one user.
#[derive(Clone, Copy)]
struct Applied<'a> {
    security: &'a RowSecurity,
    access: &'a Access,
}

impl<'a> Applied<'a> {
    /// What a row must pass for a command, and if the statement `reads` it, to be seen.
    fn conditions(self, command: PolicyCommand, rows: Judged, reads: bool) -> Vec<Vec<&'a RowCondition>> {
        let mut all = self.security.conditions(self.access, command, rows);
        if reads {
            for any in self.security.conditions(self.access, PolicyCommand::Select, Judged::Stored) {
                if !all.contains(&any) {
                    all.push(any);
                }
            }
        }
        all
    }
}

fn rule(conditions: &[Vec<&RowCondition>]) -> Result<RowRule> {
    conditions.iter().map(|any| any.iter().copied().map(parsed).collect()).collect()
}

fn rules(conditions: &[Vec<&RowCondition>]) -> Result<Rules> {
    let has_subqueries = conditions.iter().flatten().any(|condition| condition.reads().next().is_some());
    Ok(Rules { rows: rule(conditions)?, has_subqueries, ..Rules::default() })
}

pub(super) fn reference(name: &TableName) -> TableReference {
    TableReference::partial(name.schema.as_str(), name.table.as_str())
}

/// The error for a statement that policies would affect while `row_security` is off.
pub(super) fn switched_off(name: &TableName) -> Error {
    Error::permission_denied(format!("query would be affected by row-level security policy for table \"{name}\""))
}

/// The rules for a table or view with these columns, which is the target of a write if there is an `intent`.
pub(super) fn of_table(
    (state, access): (&ClusterState, &Access),
    (name, columns): (&TableName, &Schema),
    intent: Option<&Intent>,
) -> Result<Rules> {
    let mut all = Rules::default();
    if let Some(security) = state.restriction(access, name) {
        let applied = Applied { security, access };
        let stored = |command, reads| applied.conditions(command, Judged::Stored, reads);
        let reads = intent.is_some_and(|intent| intent.reads);
        all = rules(&match intent.map(|intent| intent.action) {
            None | Some(Action::Merge) => stored(PolicyCommand::Select, false),
            Some(Action::Update) => stored(PolicyCommand::Update, reads),
            Some(Action::Delete) => stored(PolicyCommand::Delete, reads),
            Some(Action::Probe) => Vec::new(),
        })?;
        if intent.is_some_and(|intent| intent.action == Action::Merge) {
            for (column, command) in [(MAY_UPDATE, PolicyCommand::Update), (MAY_DELETE, PolicyCommand::Delete)] {
                all.verdicts.push((column, rule(&stored(command, false))?));
            }
        }
    }
    // Authorization has checked the columns that a write reads of its target.
    if intent.is_none() && access.holds_on_any_column(Privilege::Select, name) {
        for column in columns.fields().iter().map(|field| field.name()) {
            let denial = access.require_column(Privilege::Select, name, column).err();
            all.denied.extend(denial.map(|error| (column.clone(), error)));
        }
    }
    Ok(all)
}

/// Narrows the rules of a read to the rows that the user may update.
pub(super) fn only_updatable(mut read: Rules, security: &RowSecurity, access: &Access) -> Result<Rules> {
    let visible = security.conditions(access, PolicyCommand::Select, Judged::Stored);
    let mut further = security.conditions(access, PolicyCommand::Update, Judged::Stored);
    further.retain(|any| !visible.contains(any));
    let further = rules(&further)?;
    read.rows.extend(further.rows);
    read.has_subqueries |= further.has_subqueries;
    Ok(read)
}

/// The table that a name means, also in the unlisted schema that has its row IDs.
pub(super) fn stored_name(schema: &str, table: &str) -> TableName {
    match schema.strip_prefix(ROWS_SCHEMA) {
        Some("") => TableName::public(table),
        rest => {
            let schema = rest.and_then(|rest| rest.strip_prefix('_')).unwrap_or(schema);
            TableName { schema: schema.to_owned(), table: table.to_owned() }
        }
    }
}

/// The policies that may be bound with a statement: those of its tables, and of the tables that these read in turn.
#[derive(Default)]
pub(super) struct Reached {
    /// The tables and views that they name.
    pub(super) reads: BTreeSet<TableName>,
    conditions: Vec<RowCondition>,
}

impl Reached {
    pub(super) fn by(session: &SessionState, statement: &mut Statement) -> Self {
        let mut found = Self::default();
        let (Some(guard), Statement::Statement(sql)) = (Guard::with_policies(session), statement) else { return found };
        let named = Names::Public.qualify(sql).map(|relations| relations.counts).unwrap_or_default();
        let mut open = Vec::from_iter(named.keys().map(|name| stored_name(&name.schema, &name.table)));
        open.extend(session.config().get_extension::<Written>().map(|written| written.0.clone()));
        while let Some(name) = open.pop() {
            let policies = guard.restriction(&name).into_iter().flat_map(|own| own.policies.values());
            for policy in policies.filter(|policy| policy.is_for(guard.reader())) {
                for condition in policy.conditions() {
                    open.extend(condition.reads().filter(|read| found.reads.insert(TableName::clone(read))).cloned());
                    found.conditions.push(condition.clone());
                }
            }
        }
        found
    }

    /// One that cannot be parsed fails when it is bound.
    pub(super) fn expressions(&self) -> impl Iterator<Item = Expr> {
        self.conditions.iter().filter_map(|condition| Some(parsed(condition).ok()?.1))
    }
}

/// In a session that checks new rows: their table.
#[derive(Debug)]
struct Written(TableName);

/// The policies that the new rows of a write must pass.
#[derive(Debug, Clone)]
pub struct WriteRules {
    name: TableName,
    security: Arc<RowSecurity>,
    access: Access,
    /// The statement reads columns of the table, so updated rows must be visible too.
    reads: bool,
    /// The same for inserted rows.
    reads_inserted: bool,
    checks_rows: bool,
}

impl WriteRules {
    /// `None` unless policies restrict the session's user in this table.
    ///
    /// # Errors
    /// `PermissionDenied` if they do, and `row_security` is off.
    pub fn of(session: &SessionState, name: &TableName) -> Result<Option<Self>> {
        let Some(guard) = Guard::with_policies(session) else { return Ok(None) };
        let Some(security) = guard.restriction(name).cloned() else { return Ok(None) };
        guard.check_row_security(name)?;
        let intent = guard.intent_for(name);
        let reads = intent.is_some_and(|intent| intent.reads);
        let reads_inserted = intent.is_some_and(|intent| intent.reads_inserted);
        let access = guard.reader().clone();
        let rules = Self { name: name.clone(), security, access, reads, reads_inserted, checks_rows: true };
        let is_safe = intent.is_some_and(|intent| {
            intent.action == Action::Delete || intent.changed.as_ref().is_some_and(|own| rules.pass_update_of(own))
        });
        Ok(Some(Self { checks_rows: !is_safe, ..rules }))
    }

    /// False if the statement can make no row that fails.
    #[must_use]
    pub fn checks_rows(&self) -> bool {
        self.checks_rows
    }

    fn conditions(&self, command: PolicyCommand, rows: Judged) -> Vec<Vec<&RowCondition>> {
        let reads = if command == PolicyCommand::Insert { self.reads_inserted } else { self.reads };
        Applied { security: &self.security, access: &self.access }.conditions(command, rows, reads)
    }

    /// Whether a row that an `UPDATE` has found still passes, whatever values these columns get.
    fn pass_update_of(&self, changed: &BTreeSet<String>) -> bool {
        let (found, checked) = (
            self.conditions(PolicyCommand::Update, Judged::Stored),
            self.conditions(PolicyCommand::Update, Judged::New),
        );
        checked.iter().all(|any| found.contains(any)) && !changed.iter().any(|column| self.reads_column(column))
    }

    /// Whether any of the table's policies reads this column of it.
    #[must_use]
    pub fn reads_column(&self, column: &str) -> bool {
        self.security.all_conditions().any(|condition| condition.reads_column(&self.name, column))
    }

    /// The rows as a table that has only those which pass for `command`, and the session in which to read it.
    #[must_use]
    pub fn passing(
        &self,
        session: &SessionState,
        command: PolicyCommand,
        rows: Arc<dyn TableProvider>,
    ) -> (Box<SessionState>, Arc<dyn TableProvider>) {
        let mut session = Box::new(session.clone());
        session.config_mut().set_extension(Arc::new(Written(self.name.clone())));
        (session, Arc::new(Protected::new(rows, reference(&self.name), rules(&self.conditions(command, Judged::New)))))
    }

    /// The error for a row that does not pass.
    #[must_use]
    pub fn violation(&self) -> Error {
        Error::permission_denied(format!("new row violates row-level security policy for table \"{}\"", self.name))
    }
}
