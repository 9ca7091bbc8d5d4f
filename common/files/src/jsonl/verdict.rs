//! What only all values of a column together can tell: whether it is `JSON`, and what the user should know of its type.
use ancho_core::{convert::find_name, parameters::TypeFlag};
use arrow::datatypes::DataType;

use super::shape::{Cause, Form, Keys, Shape};

impl Keys {
    /// [`Shape::settle`] for each column.
    pub fn settle(&mut self) {
        for (name, shape) in &mut self.entries {
            shape.settle(name, None);
        }
    }
}

impl Shape {
    /// Makes `JSON` of what a struct would not suit. The lists and structs of a `stored` type stay.
    pub(crate) fn settle(&mut self, column: &str, stored: Option<&DataType>) {
        self.join_spellings();
        let stored = stored.filter(|stored| stored.is_nested());
        self.collapse(stored);
        // A list or a struct cannot have `JSON` in it.
        if stored.is_none() && !matches!(self.form, Form::Json(_)) {
            let mut cause = None;
            self.visit(column, &mut |path, inner| {
                if cause.is_none() && inner.is_half_text() {
                    cause = Some(Cause::Inner(path.to_owned(), Box::new(inner.clone())));
                }
            });
            if let Some(cause) = cause {
                self.form = Form::Json(cause);
            }
        }
    }

    /// Ends the inference at objects whose keys are data, and where the stored type has a string.
    fn collapse(&mut self, stored: Option<&DataType>) {
        match (&mut self.form, stored) {
            (Form::List(_) | Form::Struct(_), Some(stored)) if stored.is_string() => {
                self.form = Form::Json(Cause::Stated);
            }
            (Form::List(item), Some(DataType::List(stored))) => item.collapse(Some(stored.data_type())),
            (Form::List(item), _) => item.collapse(None),
            (Form::Struct(keys), Some(DataType::Struct(fields))) => {
                for (position, (key, shape)) in keys.entries.iter_mut().enumerate() {
                    let same = fields.get(position).filter(|field| field.name() == key).map(|_| position);
                    let index = same.or_else(|| find_name(fields.iter().map(|field| field.name().as_str()), key));
                    shape.collapse(index.map(|index| fields[index].data_type()));
                }
            }
            (Form::Struct(keys), _) if keys.are_data() => self.form = Form::Json(Cause::Keys),
            (Form::Struct(keys), _) => keys.entries.iter_mut().for_each(|(_, shape)| shape.collapse(None)),
            _ => {}
        }
    }

    /// Visits all that is neither a list nor a struct, with its path.
    fn visit(&self, path: &str, visit: &mut dyn FnMut(&str, &Self)) {
        match &self.form {
            Form::List(item) => item.visit(&format!("{path}[]"), visit),
            Form::Struct(keys) => {
                for (key, shape) in &keys.entries {
                    shape.visit(&format!("{path}.{key}"), visit);
                }
            }
            _ => visit(path, self),
        }
    }

    /// Sentences on the settled column. `is_json`: it may be `JSON`, as no column of a key is.
    pub(crate) fn notes(&self, column: &str, is_json: bool, with_files: bool) -> Vec<String> {
        let (mut notes, mut empty) = (Vec::new(), Vec::new());
        self.visit(column, &mut |path, shape| {
            if matches!(shape.form, Form::Null) && path != column {
                empty.push(path.to_owned());
            }
            let Some(why) = shape.why_untyped(with_files) else { return };
            notes.push(match (&shape.form, path == column) {
                (Form::Json(Cause::Keys), true) if is_json => {
                    format!("column `{column}` is JSON, since {why}; ->> reads a value by its key")
                }
                (Form::Json(_), true) if is_json => {
                    format!("column `{column}` is JSON, since {why}; for plain strings, declare it as TEXT{TypeFlag}")
                }
                (_, true) => format!("column `{column}` stays text, since {why}"),
                (Form::Json(Cause::Kinds(_)), false) => format!(
                    "column `{column}` has text in `{path}`, since {why}; to keep the kinds, declare it as JSON{TypeFlag}"
                ),
                (_, false) => format!("column `{column}` has text in `{path}`, since {why}"),
            });
        });
        if let [first, others @ ..] = empty.as_slice() {
            let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
            notes.push(format!(
                "column `{column}` has no value in `{first}`{more}, so later numbers or dates would be stored as text; \
                 declare its type, or JSON{TypeFlag}"
            ));
        }
        notes
    }

    fn why_untyped(&self, with_files: bool) -> Option<String> {
        let first = self.first.as_ref()?.shown(with_files);
        match &self.form {
            Form::Json(Cause::Kinds(other)) => {
                Some(format!("{first} and {} are of different kinds", other.as_ref()?.shown(with_files)))
            }
            Form::Json(Cause::Keys) => Some(format!("objects such as {first} have many different keys")),
            Form::Json(Cause::Inner(path, inner)) => Some(format!("in `{path}`, {}", inner.why_untyped(with_files)?)),
            Form::Strings(strings) => strings.doubt(with_files),
            Form::Number(_) if self.form.data_type().is_string() => {
                Some("no type keeps the digits of all its numbers".to_owned())
            }
            _ => None,
        }
    }
}
