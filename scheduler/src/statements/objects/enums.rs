//! `CREATE`, `ALTER` and `DROP TYPE`.
use std::collections::BTreeSet;

use ancho_control::state::{
    ClusterState, Command, DropBehavior, EnumChange, EnumType, GenerationChange, Owned, Table, TableName,
    lookup::existing,
};
use ancho_core::{
    error::{Condition, Error, Result},
    sql_text::{quoted_identifier, significant},
};
use futures::FutureExt;

use super::{Action, Run};
use crate::statements::{alter::Rewrite, constraints::serial::random, show_create::literal};

#[derive(Debug, Clone)]
pub(super) enum EnumAction {
    Create(Vec<String>),
    /// Without a neighbor, it becomes the last.
    AddValue {
        label: String,
        if_not_exists: bool,
        neighbor: Option<String>,
        is_after: bool,
    },
    RenameValue {
        from: String,
        to: String,
    },
}

fn position(own: &EnumType, label: &str) -> Result<usize> {
    let missing =
        || Error::invalid(format!("{} is no label of enum {}", literal(label), own.name)).with(Condition::BadArgument);
    own.labels.iter().position(|known| known == label).ok_or_else(missing)
}

fn check_new(own: &EnumType, label: &str) -> Result<()> {
    if position(own, label).is_err() {
        return Ok(());
    }
    Err(Error::already_exists(format!("enum {} has the label {}", own.name, literal(label)))
        .with(Condition::DuplicateObject))
}

/// Whether stored SQL has a label as a string, or in the text of an array.
fn spells(sql: &str, label: &str) -> bool {
    let whole = literal(label);
    significant(sql).any(|token| token.text == whole || (token.text.starts_with("'{") && token.text.contains(label)))
}

/// Something whose SQL might mean a label. Its strings have no types, so none can be rewritten safely.
fn user_of_label(state: &ClusterState, own: &EnumType, label: &str) -> Result<Option<String>> {
    let with_columns = state.columns_of_enum(own.id);
    for table in state.listed() {
        let columns = with_columns.iter().find(|(other, _)| other.id == table.id).map_or(&[][..], |(_, all)| all);
        if columns.is_empty() && !table.params.values().any(|json| own.is_named_in(json)) {
            continue;
        }
        let (constraints, generation) = (table.constraints()?, table.generation()?);
        let reads_it = |read: &[String]| read.iter().any(|column| columns.contains(column));
        let checks =
            constraints.named.values().filter_map(|found| Some((found.check.as_ref()?, reads_it(&found.columns))));
        let generated = generation
            .expressions
            .iter()
            .map(|(column, found)| (&found.sql, columns.contains(column) || reads_it(&found.columns)));
        let defaults =
            constraints.defaults.iter().filter(|(column, sql)| !columns.contains(column) || sql.contains("'{"));
        let indexes = Vec::from_iter(
            constraints.details.indexes.values().map(|form| form.sql(ancho_core::sql_text::quoted_identifier)),
        );
        let untyped = defaults.map(|(_, sql)| sql).chain(&indexes);
        let mut all = checks.chain(generated).chain(untyped.map(|sql| (sql, false)));
        if table.dataset.is_some()
            || all.any(|(sql, is_typed)| (is_typed || own.is_named_in(sql)) && spells(sql, label))
        {
            return Ok(Some(table.name.to_string()));
        }
    }
    let mut sources: Vec<TableName> = with_columns.iter().map(|(table, _)| table.name.clone()).collect();
    let naming = state.views_naming_enum(own.id);
    sources.extend(naming.iter().cloned());
    let readers = state.views_dropped_with(&sources, DropBehavior::Cascade)?;
    let sql_of = |name: &TableName| {
        state.view(name).map(|view| view.sql.clone()).or_else(|| Some(state.table(name)?.query()?.sql))
    };
    let view = readers.iter().chain(&naming).find(|name| sql_of(name).is_some_and(|sql| spells(&sql, label)));
    let mut functions = state.functions().iter();
    let function =
        functions.find(|found| EnumType::bound(&found.bindings).any(|id| id == own.id) && spells(&found.sql, label));
    let policy = state.policies().find(|(table, _, policy)| {
        policy.conditions().any(|condition| {
            let sql = condition.sql(quoted_identifier);
            let is_source = |name: &TableName| sources.contains(name) || readers.contains(name);
            (is_source(table) || condition.reads().any(is_source) || own.is_named_in(&sql)) && spells(&sql, label)
        })
    });
    let named = view.or(function.map(|found| &found.name)).map(ToString::to_string);
    Ok(named.or_else(|| policy.map(|(table, name, _)| format!("policy {name} of table {table}"))))
}

impl Run<'_> {
    pub(super) async fn on_enum(&self) -> Result<()> {
        let (state, name) = (self.engine.state().await?, self.name);
        if let Action::Enum(EnumAction::Create(labels)) = &self.statement.action {
            let id = state.free_object_id(random());
            self.change(None, Some(EnumType { id, name: name.clone(), labels: labels.clone(), comment: None })).await?;
            return self.set_owner(Owned::Type(name.clone()), self.engine.owner_of(name)?).await;
        }
        let Some(own) = state.enum_named(name) else {
            return self.unless_optional(
                Error::invalid(format!("type {name} does not exist")).naming(&name).with(Condition::UnknownObject),
            );
        };
        self.check_owner(&state, &Owned::Type(name.clone()))?;
        let mut after = EnumType::clone(own);
        match &self.statement.action {
            Action::Enum(EnumAction::AddValue { label, if_not_exists, neighbor, is_after }) => {
                match check_new(own, label) {
                    Err(taken) if *if_not_exists => {
                        self.engine.request.notices.add(format!("{}, skipping", taken.message));
                        return Ok(());
                    }
                    checked => checked?,
                }
                let beside = neighbor.as_deref().map(|neighbor| position(own, neighbor)).transpose()?;
                after.labels.insert(beside.map_or(own.labels.len(), |at| at + usize::from(*is_after)), label.clone());
            }
            Action::Enum(EnumAction::RenameValue { from, to }) => {
                return self.rename_value(&state, own, from, to).boxed().await;
            }
            Action::RenameTo(to) if *to == name.table => {
                return Err(
                    Error::already_exists(format!("type {name} already exists")).with(Condition::DuplicateObject)
                );
            }
            Action::RenameTo(to) => after.name.table.clone_from(to),
            Action::SetSchema(schema) => after.name.schema.clone_from(schema),
            Action::Comment(text) => after.comment.clone_from(text),
            Action::Drop { cascade } => {
                if *cascade {
                    self.drop_dependents(&state, own).boxed().await?;
                }
                return self.change(Some(after), None).await;
            }
            _ => return Err(Error::internal("this is no change of a type")),
        }
        self.change(Some(EnumType::clone(own)), Some(after)).await
    }

    async fn change(&self, before: Option<EnumType>, after: Option<EnumType>) -> Result<()> {
        self.apply(Command::Enums(Box::new(EnumChange { before, after, rewritten: BTreeSet::new() }))).await
    }

    /// Rows store labels, so each table with a column of the type is copied.
    async fn rename_value(&self, state: &ClusterState, own: &EnumType, from: &str, to: &str) -> Result<()> {
        let (mut after, at) = (own.clone(), position(own, from)?);
        check_new(own, to)?;
        to.clone_into(&mut after.labels[at]);
        let (old, new) = (literal(from), literal(to));
        if let Some(user) = user_of_label(state, own, from)? {
            return Err(Error::unsupported(format!(
                "renaming the label {old} is not supported while {user} stores it in a dataset, or has it in its SQL"
            )));
        }
        let tables = state.columns_of_enum(own.id);
        let access = self.engine.access(state)?;
        for (table, _) in &tables {
            state.check_whole_table(&access, &table.name, "renaming a label")?;
        }
        let rewritten = tables.iter().map(|(table, _)| table.name.clone()).collect();
        self.apply(Command::Enums(Box::new(EnumChange { before: Some(own.clone()), after: Some(after), rewritten })))
            .await?;
        for (table, columns) in &tables {
            let in_defaults = |_: &Table, change: &mut GenerationChange| {
                for (_, sql) in
                    change.base.constraints.defaults.iter_mut().filter(|(column, _)| columns.contains(column))
                {
                    let found =
                        Vec::from_iter(significant(sql).filter(|token| token.text == old).map(|token| token.start));
                    found.into_iter().rev().for_each(|start| sql.replace_range(start..start + old.len(), &new));
                }
                Ok(())
            };
            if table.constraints()?.defaults.iter().any(|(column, sql)| columns.contains(column) && spells(sql, from)) {
                self.engine.edit_definition(&table.name, &in_defaults, self.caller).await?;
            }
            let table = existing(&*self.engine.state().await?, &table.name)?;
            let mut rewrite = Rewrite::of(&table);
            for column in columns {
                let name = quoted_identifier(column);
                let value = match table.schema.0.field_with_name(column)?.data_type().is_nested() {
                    true => format!("array_replace_all(CAST({name} AS TEXT[]), {old}, {new})"),
                    false => format!("CASE CAST({name} AS TEXT) WHEN {old} THEN {new} ELSE CAST({name} AS TEXT) END"),
                };
                rewrite.set_value(column, &value)?;
            }
            // Under the same request, the second copy would count as a repetition of the first.
            self.engine.copy_table(&table, rewrite, &self.caller.unnamed()).await?;
        }
        Ok(())
    }

    async fn drop_dependents(&self, state: &ClusterState, own: &EnumType) -> Result<()> {
        let tables = state.columns_of_enum(own.id);
        let stored =
            tables.iter().filter(|(table, _)| table.is_materialized_view()).map(|(table, _)| table.name.clone());
        for view in Vec::from_iter(state.views_naming_enum(own.id).into_iter().chain(stored)) {
            let kind = if state.view(&view).is_some() { "VIEW" } else { "MATERIALIZED VIEW" };
            self.run_sql(&format!("DROP {kind} IF EXISTS {} CASCADE", view.quoted())).await?;
        }
        for function in state.functions().iter().filter(|found| EnumType::bound(&found.bindings).any(|id| id == own.id))
        {
            self.engine.request.notices.add(format!("drop cascades to function {}", function.name));
            let types = Vec::from_iter(function.parameters.iter().map(|parameter| parameter.data_type.sql.as_str()));
            self.run_sql(&format!("DROP FUNCTION IF EXISTS {}({}) CASCADE", function.name.quoted(), types.join(", ")))
                .await?;
        }
        for (table, columns) in tables.iter().filter(|(table, _)| !table.is_materialized_view()) {
            for column in columns {
                self.engine.request.notices.add(format!("drop cascades to column {column} of table {}", table.name));
                let (table, column) = (table.name.quoted(), quoted_identifier(column));
                self.run_sql(&format!("ALTER TABLE {table} DROP COLUMN {column} CASCADE")).await?;
            }
        }
        Ok(())
    }
}
