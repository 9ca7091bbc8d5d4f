//! The actions of an `ALTER TABLE`, read from its syntax tree.
use ancho_control::state::{Table, policies::PolicyAction};
use ancho_core::{
    dialect::folded,
    error::{Error, Result},
};
use ancho_sql::parse::alter_table::{ALTERATION, COLLATION, CONSTRAINT};
use datafusion::logical_expr::sqlparser::ast::{
    self, AlterColumnOperation, AlterTableOperation, ColumnDef, ColumnOption, ConstraintCharacteristics,
    ConstraintUsingIndex, DropBehavior, ForeignKeyConstraint, Ident, ObjectName, PrimaryKeyConstraint,
    RenameTableNameKind, SqlOption, TableConstraint,
};

use crate::statements::{
    constraints::{
        alter::Edit,
        declare::{Declared, Rule, plain_columns},
        foreign_keys,
        identity::{self, Alteration},
        options,
    },
    indexes::tuning::Tuning,
    partition_by::PartitionBy,
    positions,
    roles::parse::RoleSpec,
};

/// As many as a table of PostgreSQL has columns.
const MAX_ACTIONS: usize = 1600;

/// One of the changes that a statement lists.
#[derive(Debug, Clone)]
pub(super) enum Action {
    RenameTable(ObjectName),
    AddColumn(NewColumn),
    DropColumn {
        name: String,
        if_exists: bool,
        cascades: bool,
    },
    RenameColumn {
        name: String,
        to: String,
    },
    ChangeType {
        column: ColumnDef,
        using: Option<Box<ast::Expr>>,
    },
    SetNotNull(String),
    DropNotNull(String),
    /// A change of a default or an identity.
    Edit(Edit),
    AddConstraint {
        declared: Declared,
        not_valid: bool,
    },
    AddPrimaryKey(NewKey),
    /// `ADD UNIQUE` or `PRIMARY KEY` with `USING INDEX`.
    UseIndex {
        name: String,
        index: String,
        is_primary: bool,
    },
    AddForeignKey {
        key: Box<ForeignKeyConstraint>,
        not_valid: bool,
    },
    DropConstraint {
        name: String,
        if_exists: bool,
        cascades: bool,
    },
    RenameConstraint {
        name: String,
        to: String,
    },
    AlterConstraint {
        name: String,
        traits: ConstraintCharacteristics,
    },
    ValidateConstraint(String),
    Tune(Tuning),
    /// A switch of row security.
    Secure(Box<PolicyAction>),
    SetOwner(RoleSpec),
    SetOptions(Vec<SqlOption>),
    ClusterBy(Vec<ast::Expr>),
    PartitionBy(PartitionBy),
}

/// `ADD COLUMN`, with the keys taken out of its definition.
#[derive(Debug, Clone)]
pub(crate) struct NewColumn {
    pub(crate) definition: ColumnDef,
    /// A column of that name is fine and stays.
    pub(crate) if_not_exists: bool,
    pub(super) key: Option<NewKey>,
    pub(super) references: Vec<ForeignKeyConstraint>,
}

#[derive(Debug, Clone)]
pub(super) struct NewKey {
    pub(super) name: Option<String>,
    pub(super) columns: Vec<String>,
}

pub(super) fn not_supported() -> Error {
    Error::unsupported(
        "of ALTER TABLE these forms are supported: RENAME TO …, SWAP WITH …, ADD COLUMN …, DROP COLUMN …, RENAME COLUMN … TO …, \
         ALTER COLUMN … TYPE … [USING …], ALTER COLUMN … SET or DROP DEFAULT or NOT NULL, \
         ADD CHECK, UNIQUE, PRIMARY KEY or FOREIGN KEY, ALTER, DROP, RENAME or VALIDATE CONSTRAINT …, \
         ALTER COLUMN … ADD, SET, RESTART or DROP of an identity, ALTER COLUMN … DROP EXPRESSION, \
         PARTITION BY (…), CLUSTER BY (…), SET (option = value), SET SCHEMA …, OWNER TO …, … ROW LEVEL SECURITY",
    )
}

/// Checks that actions can be in one statement.
pub(super) fn check_list(actions: &[Action]) -> Result<()> {
    if actions.len() > MAX_ACTIONS {
        return Err(ancho_core::limits::too_large(format!("ALTER TABLE may list {MAX_ACTIONS} changes")));
    }
    if actions.len() > 1 && actions.iter().any(|action| matches!(action, Action::ClusterBy(_) | Action::RenameTable(_)))
    {
        return Err(Error::unsupported(
            "RENAME TO, SET SCHEMA and CLUSTER BY must be the only change of an ALTER TABLE",
        ));
    }
    Ok(())
}

/// The columns that an operation expects the table to have, as they are written.
pub(super) fn expected_columns(operation: &AlterTableOperation) -> Vec<Ident> {
    match operation {
        AlterTableOperation::AddConstraint { constraint, .. } => positions::key_columns(constraint),
        AlterTableOperation::ClusterBy { exprs } => positions::names(exprs),
        AlterTableOperation::DropColumn { column_names, if_exists: false, .. } => column_names.clone(),
        AlterTableOperation::RenameColumn { old_column_name: name, .. } if name.value.starts_with(CONSTRAINT) => {
            Vec::new()
        }
        AlterTableOperation::RenameColumn { old_column_name: name, .. }
        | AlterTableOperation::AlterColumn { column_name: name, .. } => vec![name.clone()],
        _ => Vec::new(),
    }
}

impl Action {
    pub(super) fn of(operation: AlterTableOperation) -> Result<Self> {
        Ok(match operation {
            AlterTableOperation::AddConstraint { constraint, not_valid } => Self::of_constraint(constraint, not_valid)?,
            AlterTableOperation::RenameTable { table_name: RenameTableNameKind::To(to) } => Self::RenameTable(to),
            AlterTableOperation::AddColumn { if_not_exists, column_def, column_position: None, .. } => {
                Self::AddColumn(NewColumn::of(column_def, if_not_exists)?)
            }
            AlterTableOperation::DropColumn { column_names, if_exists, drop_behavior, .. } => {
                let [name] = column_names.as_slice() else { return Err(not_supported()) };
                Self::DropColumn {
                    name: folded(name),
                    if_exists,
                    cascades: drop_behavior == Some(DropBehavior::Cascade),
                }
            }
            AlterTableOperation::RenameColumn { old_column_name, new_column_name } => {
                let (name, to) = (folded(&old_column_name), folded(&new_column_name));
                match name.strip_prefix(CONSTRAINT) {
                    Some(name) => Self::RenameConstraint { name: name.to_owned(), to },
                    None => Self::RenameColumn { name, to },
                }
            }
            AlterTableOperation::AlterColumn { column_name, op } => Self::of_column(column_name, op)?,
            AlterTableOperation::DropConstraint { if_exists, name, drop_behavior } => Self::DropConstraint {
                name: folded(&name),
                if_exists,
                cascades: drop_behavior == Some(DropBehavior::Cascade),
            },
            AlterTableOperation::RenameConstraint { old_name, new_name } => {
                Self::RenameConstraint { name: folded(&old_name), to: folded(&new_name) }
            }
            AlterTableOperation::ValidateConstraint { name } => Self::ValidateConstraint(folded(&name)),
            AlterTableOperation::ClusterBy { exprs } => Self::ClusterBy(exprs),
            AlterTableOperation::SetOptionsParens { options } => Self::SetOptions(options),
            AlterTableOperation::SetTblProperties { table_properties } => Self::SetOptions(table_properties),
            _ => return Err(not_supported()),
        })
    }

    fn of_constraint(constraint: TableConstraint, not_valid: bool) -> Result<Self> {
        let action = match constraint {
            TableConstraint::ForeignKey(key) => return Ok(Self::AddForeignKey { key: Box::new(key), not_valid }),
            TableConstraint::PrimaryKey(key) => {
                let columns = plain_columns(&key.columns).ok_or_else(not_supported)?;
                Self::AddPrimaryKey(NewKey::of(&key, key.name.as_ref(), columns)?)
            }
            TableConstraint::PrimaryKeyUsingIndex(key) => Self::of_index(&key, true)?,
            TableConstraint::UniqueUsingIndex(key) => Self::of_index(&key, false)?,
            other => Self::AddConstraint { declared: Declared::of(&other)?.ok_or_else(not_supported)?, not_valid },
        };
        match action {
            Self::AddPrimaryKey(_)
            | Self::UseIndex { .. }
            | Self::AddConstraint { declared: Declared { rule: Rule::Unique(_), .. }, .. }
                if not_valid =>
            {
                Err(Error::unsupported("only a CHECK or a FOREIGN KEY can be NOT VALID"))
            }
            action => Ok(action),
        }
    }

    fn of_index(key: &ConstraintUsingIndex, is_primary: bool) -> Result<Self> {
        if !is_immediate(key.characteristics) {
            return Err(Error::unsupported("options of a key, such as DEFERRABLE, are not supported"));
        }
        let name = folded(key.name.as_ref().unwrap_or(&key.index_name));
        Ok(Self::UseIndex { name, index: folded(&key.index_name), is_primary })
    }

    fn of_column(name: Ident, operation: AlterColumnOperation) -> Result<Self> {
        let column = folded(&name);
        if let Some(alteration) = generation_change(&operation)? {
            return Ok(Self::Edit(Edit::Generation { column, alteration }));
        }
        Ok(match operation {
            AlterColumnOperation::SetDataType { data_type, using, .. } => {
                let mut column = ColumnDef { name, data_type, options: Vec::new() };
                let using = using.and_then(|value| take_collation(&mut column, value));
                options::check(std::slice::from_ref(&column))?;
                Self::ChangeType { column, using: using.map(Box::new) }
            }
            AlterColumnOperation::SetDefault { value } => {
                Self::Edit(Edit::Default { column, value: Some(Box::new(value)) })
            }
            AlterColumnOperation::DropDefault => Self::Edit(Edit::Default { column, value: None }),
            AlterColumnOperation::SetNotNull => Self::SetNotNull(column),
            AlterColumnOperation::DropNotNull => Self::DropNotNull(column),
            AlterColumnOperation::AddGenerated { .. } => return Err(not_supported()),
        })
    }

    /// Whether its errors or its effect may reveal stored values.
    pub(super) fn reads_rows(&self) -> bool {
        match self {
            Self::AddConstraint { .. }
            | Self::ValidateConstraint(_)
            | Self::SetNotNull(_)
            | Self::AddPrimaryKey(_)
            | Self::UseIndex { is_primary: true, .. }
            | Self::ChangeType { using: Some(_), .. }
            // The keys of partitions are stored values too.
            | Self::PartitionBy(PartitionBy::Set(_)) => true,
            Self::AddColumn(column) => {
                column.key.is_some()
                    || column.definition.options.iter().any(|option| {
                        matches!(
                            option.option,
                            ColumnOption::Check(_)
                                | ColumnOption::Unique(_)
                                | ColumnOption::Generated { generation_expr: Some(_), .. }
                        )
                    })
            }
            _ => false,
        }
    }

    /// Its turn among the actions of a statement. As in PostgreSQL, drops come first, then types, then new columns.
    fn pass(&self) -> u8 {
        match self {
            Self::DropColumn { .. }
            | Self::DropConstraint { .. }
            | Self::DropNotNull(_)
            | Self::Edit(
                Edit::Default { value: None, .. }
                | Edit::Generation {
                    alteration: Alteration::DropIdentity { .. } | Alteration::DropExpression { .. },
                    ..
                },
            ) => 0,
            Self::ChangeType { .. } => 1,
            Self::AddColumn(_) => 2,
            // A foreign key may reference a new `UNIQUE`.
            Self::AddForeignKey { .. } | Self::ValidateConstraint(_) | Self::AlterConstraint { .. } => 4,
            Self::RenameColumn { .. } => 5,
            _ => 3,
        }
    }
}

/// Drops a generated column before the column that it reads and that is dropped with `CASCADE`.
pub(super) fn with_dependents(actions: &[Action], table: &Table) -> Result<Vec<Action>> {
    let (generated, mut all) = (table.generation()?.expressions, Vec::new());
    // After a rename, a name may mean another column.
    let mut is_renamed = false;
    for action in actions {
        is_renamed |= matches!(action, Action::RenameColumn { .. });
        if let Action::DropColumn { name, cascades: true, .. } = action {
            for (reader, _) in generated.iter().filter(|(_, own)| !is_renamed && own.columns.contains(name)) {
                all.push(Action::DropColumn { name: reader.clone(), if_exists: true, cascades: true });
            }
        }
        all.push(action.clone());
    }
    Ok(all)
}

/// Puts actions into the order in which they run. None passes the renaming of a column, which changes what names mean.
pub(super) fn sort(actions: &mut [Action]) {
    for between in actions.split_inclusive_mut(|action| matches!(action, Action::RenameColumn { .. })) {
        between.sort_by_key(Action::pass);
    }
}

impl NewColumn {
    fn of(mut definition: ColumnDef, if_not_exists: bool) -> Result<Self> {
        let references = foreign_keys::take_from(&mut definition);
        options::check(std::slice::from_ref(&definition))?;
        let mut key = None;
        for given in &mut definition.options {
            if let ColumnOption::PrimaryKey(declared) = &given.option {
                key = Some(NewKey::of(declared, given.name.as_ref(), vec![folded(&definition.name)])?);
                given.option = ColumnOption::NotNull;
            }
        }
        Ok(Self { definition, if_not_exists, key, references })
    }
}

impl NewKey {
    fn of(key: &PrimaryKeyConstraint, name: Option<&Ident>, columns: Vec<String>) -> Result<Self> {
        if !is_immediate(key.characteristics) || key.index_type.is_some() || !key.index_options.is_empty() {
            return Err(Error::unsupported("options of PRIMARY KEY, such as DEFERRABLE, are not supported"));
        }
        Ok(Self { name: name.map(folded), columns })
    }
}

/// Gives the column its `COLLATE`, which is parsed as a part of `USING`. Returns the `USING` that was written.
fn take_collation(column: &mut ColumnDef, using: ast::Expr) -> Option<ast::Expr> {
    let ast::Expr::Tuple(mut parts) = using else { return Some(using) };
    let collation = match parts.first() {
        Some(ast::Expr::CompoundIdentifier(names)) if names.first().is_some_and(|first| first.value == COLLATION) => {
            ObjectName::from(names[1..].to_vec())
        }
        _ => return Some(ast::Expr::Tuple(parts)),
    };
    column.options.push(ast::ColumnOptionDef { name: None, option: ColumnOption::Collation(collation) });
    parts.drain(2..).next()
}

/// Whether a constraint is enforced, and checked by each statement.
pub(crate) fn is_immediate(traits: Option<ConstraintCharacteristics>) -> bool {
    traits.is_none_or(|traits| {
        traits.deferrable != Some(true)
            && traits.initially != Some(ast::DeferrableInitial::Deferred)
            && traits.enforced != Some(false)
    })
}

/// What an `ALTER COLUMN` does to an identity or generated column, if it is of that kind.
fn generation_change(operation: &AlterColumnOperation) -> Result<Option<Alteration>> {
    match operation {
        AlterColumnOperation::AddGenerated { generated_as: Some(kind), sequence_options } => {
            identity::declared(kind, sequence_options.as_deref()).map(|(own, name)| Some(Alteration::Add(own, name)))
        }
        AlterColumnOperation::SetDefault { value: ast::Expr::Identifier(marked) } => {
            marked.value.strip_prefix(ALTERATION).map(Alteration::parse).transpose()
        }
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use crate::statements::statement::Statement;

    #[test]
    fn the_forms_of_alter_table() {
        for sql in [
            "alter table t rename to u",
            "alter table t add column c bigint",
            "alter table if exists t add c decimal(10, 2) null",
            "alter table t add column if not exists c bigint",
            "alter table t add column a int, add column b int primary key references u",
            "alter table t drop column c",
            "alter table t drop column if exists c cascade",
            "alter table t rename column a to \"B\"",
            "alter table t alter column a type bigint",
            "alter table t alter column a set data type bigint using a + 1",
            "alter table t set (sort_columns = 'a', cayenne_compaction_max_levels = 2)",
            "alter table t alter column a set default 1",
            "alter table t alter a drop default",
            "alter table t alter a restart with 5, alter b drop identity, drop c",
            "alter table t add constraint c check (a > 0) not valid",
            "alter table t add unique (a, b)",
            "alter table t alter column a set not null",
            "alter table only t add constraint k primary key (a)",
            "alter table t drop constraint if exists c",
            "alter table t rename constraint c to d",
            "alter table t validate constraint c",
        ] {
            assert!(matches!(Statement::parse(sql), Ok(Statement::AlterTable(_))), "{sql}");
        }
        for sql in [
            "alter table t add primary key (a) deferrable",
            "alter table t add column c int first",
            "alter table t add column c int, cluster by (c)",
            "alter table t add unique nulls not distinct (a)",
            "alter table t add unique (a) not valid",
        ] {
            assert!(Statement::parse(sql).is_err(), "{sql}");
        }
    }
}
