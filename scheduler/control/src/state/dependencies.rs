//! What decides which rows and columns others see: the objects that policies, and views over protected tables, depend on.
use std::collections::{BTreeMap, BTreeSet};

use ancho_core::{error::Result, identity::Role};

use super::{
    access::Access,
    cluster::{ClusterState, TableName},
    functions::{Bindings, bound_function},
    owners::Owned,
};

fn inputs<'a>(reads: impl IntoIterator<Item = &'a TableName>, bindings: &Bindings) -> Vec<Owned> {
    let called = bindings.iter().filter_map(|(key, schema)| bound_function(key, schema));
    reads.into_iter().cloned().map(Owned::Table).chain(called.map(Owned::Function)).collect()
}

impl ClusterState {
    /// Checks that a user may alter, replace or drop the tables, views and functions that `is_meant` is true for, or create
    /// them where they are missing. If a policy or a view over a protected table depends on one, that needs its owner.
    ///
    /// # Errors
    /// `PermissionDenied`.
    pub fn check_redefinition(&self, access: &Access, is_meant: &dyn Fn(&Owned) -> bool) -> Result<()> {
        if access.has_role(Role::Admin) || !self.has_protection() {
            return Ok(());
        }
        for (object, dependent) in self.depended_on(access).iter().filter(|(object, _)| is_meant(object)) {
            let exists = self.has_owned(object);
            access.unless(exists && self.is_owner(access, object), || {
                let needed = if exists { "to own" } else { "the role admin to create" };
                let kind = if self.view(dependent).is_some() { "view" } else { "table" };
                let of = if access.sees(dependent) { format!("{kind} {dependent}") } else { format!("a {kind}") };
                format!("{needed} {object}, since what {of} shows depends on it")
            })?;
        }
        Ok(())
    }

    /// Each with one table or view that depends on it, and that the user does not own.
    fn depended_on(&self, access: &Access) -> BTreeMap<Owned, TableName> {
        let names = self.all_row_security().map(|(name, _)| name).chain(self.column_grants().map(|(name, _)| name));
        let mut guarded: BTreeSet<TableName> = names.filter(|name| self.is_protected(name)).cloned().collect();
        guarded.append(&mut self.dependent_views(&guarded));
        let mut open: Vec<(&TableName, Vec<Owned>)> = Vec::new();
        for name in &guarded {
            open.push((name, self.inputs_of(&Owned::Table(name.clone()))));
        }
        for (name, security) in self.all_row_security() {
            open.extend(security.all_conditions().map(|own| (name, inputs(own.reads(), &own.bindings))));
        }
        open.retain(|(name, _)| !access.owns(name));
        let mut found = BTreeMap::new();
        while let Some((dependent, objects)) = open.pop() {
            for object in objects {
                found.entry(object).or_insert_with_key(|object| {
                    open.push((dependent, self.inputs_of(object)));
                    dependent.clone()
                });
            }
        }
        found
    }

    /// What the definition of a function, a view or a materialized view names.
    fn inputs_of(&self, object: &Owned) -> Vec<Owned> {
        let found = match object {
            Owned::Function(signature) => self.function(signature).map(|own| inputs([], &own.bindings)),
            Owned::Table(name) => self.view(name).map(|view| inputs(&view.reads, &view.bindings)).or_else(|| {
                let query = self.table(name)?.query()?;
                Some(inputs(&TableName::read_by(&query), &query.bindings))
            }),
            Owned::Schema(_) | Owned::Sequence(_) | Owned::Type(_) => None,
        };
        found.unwrap_or_default()
    }
}
