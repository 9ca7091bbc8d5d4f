//! Comments on schemas, tables, views and columns.
use std::collections::BTreeMap;

use ancho_core::{
    alter::ColumnChange,
    error::{Condition, Error, Result},
    ids::TableId,
    limits::too_large,
};
use arrow::datatypes::Schema;
use serde::{Deserialize, Serialize};

use super::{
    cluster::{ClusterState, Table, TableName},
    lookup::existing,
    schemas::no_schema,
    views::View,
};

pub const MAX_COMMENT_BYTES: usize = 8 << 10;

/// The comments of a table or view.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comments {
    /// On the whole.
    pub own: Option<String>,
    /// By the name of the column.
    pub columns: BTreeMap<String, String>,
}

/// What a comment is on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommentTarget {
    /// A schema.
    Schema(String),
    /// A table.
    Table(TableName),
    /// A view.
    View(TableName),
    /// A column of a table or view.
    Column(TableName, String),
}

impl Comments {
    /// The same without those on columns that `schema` lacks.
    pub(super) fn for_columns(&self, schema: &Schema) -> Self {
        let mut kept = self.clone();
        kept.columns.retain(|name, _| schema.index_of(name).is_ok());
        kept
    }

    fn set(&mut self, column: Option<String>, text: Option<String>) {
        match (column, text) {
            (None, text) => self.own = text,
            (Some(column), Some(text)) => {
                self.columns.insert(column, text);
            }
            (Some(column), None) => {
                self.columns.remove(&column);
            }
        }
    }
}

impl ClusterState {
    /// The comments of a table, if it ever had one.
    #[must_use]
    pub fn comments(&self, table: &Table) -> Option<&Comments> {
        self.objects.comments.get(&table.id)
    }

    /// The comment on a schema.
    #[must_use]
    pub fn schema_comment(&self, name: &str) -> Option<&str> {
        self.objects.schemas.get(name)?.comment.as_deref()
    }

    pub(super) fn set_comment(&mut self, target: CommentTarget, text: Option<String>, if_exists: bool) -> Result<()> {
        let text = text.filter(|text| !text.is_empty());
        if text.as_ref().is_some_and(|text| text.len() > MAX_COMMENT_BYTES) {
            return Err(too_large(format!("a comment exceeds the limit of {MAX_COMMENT_BYTES} bytes")));
        }
        let (name, column, is_view) = match target {
            CommentTarget::Schema(name) if self.has_schema(&name) => {
                self.objects_mut().schemas.entry(name).or_default().comment = text;
                return Ok(());
            }
            CommentTarget::Schema(name) => return if if_exists { Ok(()) } else { Err(no_schema(&name)) },
            CommentTarget::Table(name) => (name, None, false),
            CommentTarget::View(name) => (name, None, true),
            CommentTarget::Column(name, column) => {
                let is_view = self.view(&name).is_some();
                (name, Some(column), is_view)
            }
        };
        if if_exists && !self.has_relation(&name) {
            return Ok(());
        }
        let check_column = |schema: &Schema| match &column {
            Some(column) if schema.index_of(column).is_err() => {
                Err(Error::invalid(format!("{name} has no column {column}")).with(Condition::UnknownColumn))
            }
            _ => Ok(()),
        };
        if is_view {
            let mut view = View::clone(self.existing_view(&name)?);
            check_column(&view.columns.0)?;
            view.comments.set(column, text);
            self.insert_view(view);
        } else {
            let table = existing(self, &name)?;
            check_column(&table.without_view_state())?;
            self.objects_mut().comments.entry(table.id).or_default().set(column, text);
        }
        Ok(())
    }

    /// Makes the comment on a column follow its renaming or removal.
    pub(super) fn alter_comments(&mut self, table: TableId, change: &ColumnChange) {
        let (name, to) = match change {
            ColumnChange::Rename { name, to } => (name, Some(to)),
            ColumnChange::Drop { name } => (name, None),
            ColumnChange::Add { .. }
            | ColumnChange::Widen { .. }
            | ColumnChange::Redeclare { .. }
            | ColumnChange::List(_) => return,
        };
        if self.objects.comments.contains_key(&table)
            && let Some(comments) = self.objects_mut().comments.get_mut(&table)
            && let Some(text) = comments.columns.remove(name)
            && let Some(to) = to
        {
            comments.columns.insert(to.clone(), text);
        }
    }

    /// Gives a dataset's new table the comments of the one that it replaces.
    pub(super) fn inherit_comments(&mut self, former: TableId, new: TableId) {
        let table = self.tables.get(&new).filter(|table| table.dataset.is_some());
        let kept = table.zip(self.objects.comments.get(&former)).map(|(table, all)| all.for_columns(&table.schema.0));
        if let Some(kept) = kept {
            self.objects_mut().comments.insert(new, kept);
        }
    }

    pub(super) fn forget_comments(&mut self, table: TableId) {
        if self.objects.comments.contains_key(&table) {
            self.objects_mut().comments.remove(&table);
        }
    }
}
