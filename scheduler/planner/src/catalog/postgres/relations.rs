//! Turns the tables and views that a user sees into relations and constraints.
use ancho_control::state::{ClusterState, Comments, ConstraintKind, Owned, Table, TableName, details::IndexForm};
use ancho_core::{alter::visible, dialect::SqlDialect, error::Result, spec::settings::keeps_repeats};
use arrow::datatypes::Schema;

use super::{
    expression_text::{of_default, plain, unwrapped},
    indexes, layouts,
    model::{Catalog, Column, Constraint, DATABASE_OWNER, FIRST_HASHED_OID, FIRST_USER_OID, Kind, Relation, Rule},
};

impl Catalog {
    pub fn add_relations(&mut self, state: &ClusterState) -> Result<()> {
        for layout in layouts::all() {
            let name = TableName { schema: layout.schema.to_owned(), table: layout.name.to_owned() };
            let kind = if layout.is_view { Kind::View(None) } else { Kind::Table { rows: 0, bytes: 0 } };
            self.add(relation(layout.oid, &name, kind, DATABASE_OWNER, &layout.columns, None));
        }
        let tables: Vec<_> = state.listed().filter(|table| self.sees(&table.name)).collect();
        for table in &tables {
            self.add_table(table, self.owner_of(&Owned::Table(table.name.clone())), state.comments(table))?;
        }
        for table in &tables {
            self.add_foreign_keys(state, table);
        }
        for view in state.views() {
            if self.sees(&view.name) {
                let oid = self.new_oid("view", self.schemas[&view.name.schema], &view.name.table);
                let kind = Kind::View(Some(written(&view.sql)));
                let owner = self.owner_of(&Owned::Table(view.name.clone()));
                self.add(relation(oid, &view.name, kind, owner, &view.columns.0, Some(&view.comments)));
            }
        }
        Ok(())
    }

    fn sees(&self, name: &TableName) -> bool {
        self.schemas.contains_key(&name.schema)
            && self.access.sees(name)
            && layouts::find(&name.schema, &name.table).is_none()
    }

    /// Constraints and indexes name their columns, so they are listed only with all of them.
    fn sees_columns<'a>(&self, table: &TableName, columns: impl IntoIterator<Item = &'a String>) -> bool {
        columns.into_iter().all(|column| self.access.sees_column(table, column))
    }

    pub fn add(&mut self, relation: Relation) {
        // An index may have the name of a table.
        if matches!(relation.kind, Kind::Table { .. } | Kind::View(_)) || !self.by_name.contains_key(&relation.name) {
            self.by_name.insert(relation.name.clone(), relation.oid);
        }
        self.relations.insert(relation.oid, relation);
    }

    /// Adds an index of a table.
    fn add_part(&mut self, table: &Relation, oid: u32, name: String, kind: Kind, columns: Vec<Column>) {
        let name = TableName { schema: table.name.schema.clone(), table: name };
        self.add(Relation {
            oid,
            name,
            kind,
            owner: table.owner,
            columns,
            materializes: None,
            is_populated: true,
            comment: None,
        });
    }

    fn add_table(&mut self, table: &Table, owner: u32, comments: Option<&Comments>) -> Result<()> {
        let (schema, declared, generation) = (visible(&table.schema.0), table.constraints()?, table.generation()?);
        let (rows, bytes) =
            if self.state.hides_part(&self.access, &table.name) { (0, 0) } else { (table.rows(), table.bytes()) };
        let (oid, kind) = (table_oid(table.id.0), Kind::Table { rows, bytes });
        let mut new = relation(oid, &table.name, kind, owner, &schema, comments);
        new.materializes = table.query().filter(|_| table.is_materialized_view()).map(|query| written(&query.sql));
        new.is_populated = !table.is_unpopulated();
        for (at, field) in schema.fields().iter().enumerate() {
            let (name, column) = (field.name(), &mut new.columns[at]);
            column.not_null = !field.is_nullable() || table.primary_key.contains(name);
            column.default = declared.defaults.get(name).map(|sql| written(sql));
            column.generated = generation.expressions.get(name).map(|generated| written(&generated.sql));
            if let Some(identity) = generation.identities.get(name) {
                column.not_null = true;
                match identity.serial {
                    Some(id) => column.default = Some(ancho_control::state::NamedSequence::call(id)),
                    None => column.identity = Some((identity.kind, identity.sequence(field)?)),
                }
            }
        }
        let mut details = declared.details.clone();
        details.included.retain(|own| self.sees_columns(&table.name, &own.columns));
        if !table.primary_key.is_empty() && self.sees_columns(&table.name, &table.primary_key) {
            let (name, columns) = (table.key_name(), table.primary_key.clone());
            let index = self.add_index(&new, &name, details.form_of_key(true, &columns), Some(Rule::PrimaryKey));
            self.add_constraint(Constraint {
                name,
                table: oid,
                columns,
                index,
                is_validated: true,
                is_enforced: !keeps_repeats(&table.params),
                rule: Rule::PrimaryKey,
            });
        }
        // `CREATE UNIQUE INDEX` is stored as an index and a constraint of one name.
        self.details.insert(oid, details.clone());
        let forms = declared.index_forms();
        for (name, form) in &forms {
            let expressions = form.keys.iter().map(|key| &key.value).chain(&form.predicate);
            let named = expressions.flat_map(|own| own.0.iter().skip(1).step_by(2)).chain(&form.included);
            if !self.sees_columns(&table.name, named) {
                continue;
            }
            let is_unique = declared.unique().any(|(unique, _)| unique == name);
            self.add_index(&new, name, form.clone(), is_unique.then_some(Rule::Unique));
        }
        for (name, stored) in declared.named {
            if !self.sees_columns(&table.name, &stored.columns) {
                continue;
            }
            if stored.rejects_null()
                && stored.columns.iter().any(|column| table.not_null_check(column).as_ref() == Some(&name))
            {
                new.positions(&stored.columns)
                    .into_iter()
                    .for_each(|position| new.columns[position - 1].not_null = true);
                continue;
            }
            let (rule, index) = match stored.kind() {
                ConstraintKind::Check(sql) => (Rule::Check(plain(unwrapped(&written(sql)))), 0),
                ConstraintKind::UniqueKeys(_) => continue,
                ConstraintKind::Unique if forms.contains_key(&name) => continue,
                ConstraintKind::Unique => (
                    Rule::Unique,
                    self.add_index(&new, &name, details.form_of_key(false, &stored.columns), Some(Rule::Unique)),
                ),
            };
            let (columns, is_validated) = (stored.columns, stored.validated);
            self.add_constraint(Constraint { name, table: oid, columns, index, is_validated, is_enforced: true, rule });
        }
        for column in &mut new.columns {
            let own_type = self.enum_name(self.type_of(column));
            column.default = column.default.take().map(|sql| of_default(&plain(&sql), column.pg_type, own_type));
            column.generated = column.generated.as_deref().map(plain);
        }
        self.add(new);
        Ok(())
    }

    fn add_index(&mut self, table: &Relation, name: &str, form: IndexForm, key: Option<Rule>) -> u32 {
        let ((keys, columns), is_primary) = (indexes::columns(table, &form), matches!(key, Some(Rule::PrimaryKey)));
        // The name of a primary key may follow that of its table.
        let oid = self.new_oid("index", table.oid, if is_primary { "" } else { name });
        let kind = Kind::Index { table: table.oid, keys, is_unique: key.is_some(), is_primary, form: Box::new(form) };
        self.add_part(table, oid, name.to_owned(), kind, columns);
        if let (Some(index), Some(details)) = (self.relations.get_mut(&oid), self.details.get(&table.oid)) {
            index.comment = details.index_comments.get(name).cloned();
        }
        oid
    }

    fn add_constraint(&mut self, constraint: Constraint) {
        let name = if matches!(constraint.rule, Rule::PrimaryKey) { "" } else { constraint.name.as_str() };
        let oid = self.new_oid("constraint", constraint.table, name);
        self.constraints.insert(oid, constraint);
    }

    /// Leaves out those that would name a table or column which the user does not see.
    fn add_foreign_keys(&mut self, state: &ClusterState, table: &Table) {
        for (name, key, _) in state.foreign_keys(table.id) {
            let (name, key) = (name.clone(), key.clone());
            let Some(parent) = self.relations.get(&table_oid(key.table.0)).map(|parent| parent.oid) else { continue };
            if !self.sees_columns(&table.name, &key.columns)
                || !self.sees_columns(&self.relations[&parent].name, &key.referenced)
            {
                continue;
            }
            let is_referenced = |other: &&Constraint| {
                other.table == parent
                    && key.references(&other.columns)
                    && matches!(other.rule, Rule::PrimaryKey | Rule::Unique)
            };
            let index = self.constraints.values().find(is_referenced).map_or(0, |other| other.index);
            let (is_validated, is_enforced) = (key.is_valid(), key.is_enforced);
            let (table, columns, rule) = (table_oid(table.id.0), key.columns.clone(), Rule::ForeignKey { parent, key });
            self.add_constraint(Constraint { name, table, columns, index, is_validated, is_enforced, rule });
        }
    }
}

fn written(stored: &str) -> String {
    SqlDialect::of_stored(stored).1.to_owned()
}

pub(super) fn table_oid(id: u64) -> u32 {
    FIRST_USER_OID + (id % u64::from(FIRST_HASHED_OID - FIRST_USER_OID)) as u32
}

fn relation(
    oid: u32,
    name: &TableName,
    kind: Kind,
    owner: u32,
    schema: &Schema,
    comments: Option<&Comments>,
) -> Relation {
    let comment_on = |column: &String| comments?.columns.get(column).cloned();
    let columns = schema.fields().iter().map(|field| Column { comment: comment_on(field.name()), ..Column::of(field) });
    let comment = comments.and_then(|comments| comments.own.clone());
    Relation {
        oid,
        name: name.clone(),
        kind,
        owner,
        columns: columns.collect(),
        materializes: None,
        is_populated: true,
        comment,
    }
}
