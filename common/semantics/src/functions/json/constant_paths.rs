//! Recognizes the calls that follow a constant path of keys, which the planner turns into scan columns.
use ancho_kernels::json_paths::text::Lookup;
use arrow::array::{Array, ArrayRef};
use datafusion::{common::ScalarValue, logical_expr::Expr};

use super::path::{self, Step};

/// A chain of such calls, all of one dialect.
#[derive(Debug)]
pub struct ConstantPath<'a> {
    pub document: &'a Expr,
    pub keys: Vec<String>,
    pub lookup: Lookup,
    /// It ends as `->>` does, and not as `->`.
    pub is_text: bool,
}

impl<'a> ConstantPath<'a> {
    /// Of an expression whose constants are folded.
    #[must_use]
    pub fn of(expr: &'a Expr) -> Option<Self> {
        let mut path = Self::of_call(expr)?;
        while let Some(mut inner) = Self::of_call(path.document) {
            if !inner.continues_with(&path.keys, path.lookup) {
                break;
            }
            inner.keys.append(&mut path.keys);
            path.lookup = path.lookup.max(inner.lookup);
            (path.document, path.keys) = (inner.document, inner.keys);
        }
        Some(path)
    }

    /// Whether it forms one path with these further keys.
    #[must_use]
    pub fn continues_with(&self, keys: &[String], lookup: Lookup) -> bool {
        let are_alike = keys.is_empty() || self.lookup.max(lookup) != Lookup::WholePath;
        !self.is_text && self.lookup.is_postgresql() == lookup.is_postgresql() && are_alike
    }

    fn of_call(expr: &'a Expr) -> Option<Self> {
        let Expr::ScalarFunction(call) = expr else { return None };
        let (name, (document, arguments)) = (call.name(), call.args.split_first()?);
        let steps = match (name, arguments) {
            ("ancho_json_text" | "ancho_pg_json_text", []) => Vec::new(),
            ("json_extract" | "json_extract_string", [written]) => path::parse(text(written)?).ok()?,
            ("ancho_pg_json_child", [key]) => vec![Step::key(text(key)?)],
            ("json_extract_path" | "json_extract_path_text", keys) => {
                keys.iter().map(|key| text(key).map(Step::key_or_index)).collect::<Option<_>>()?
            }
            ("ancho_json_at" | "ancho_pg_json_at", [Expr::Literal(ScalarValue::List(keys), _)]) if keys.is_valid(0) => {
                list_steps(&keys.value(0))?
            }
            _ => return None,
        };
        let lookup = match name {
            "ancho_pg_json_at" if steps.len() > 1 => Lookup::WholePath,
            _ if name.starts_with("ancho_pg_") => Lookup::Last,
            _ => Lookup::First,
        };
        // A step that also fits an array is left to the call.
        let keys = steps.into_iter().map(|step| step.key.filter(|_| step.index.is_none())).collect::<Option<_>>()?;
        let is_text = name.ends_with("_text") || name.ends_with("_string");
        Some(Self { document, keys, lookup, is_text })
    }
}

fn text(expr: &Expr) -> Option<&str> {
    expr.as_literal()?.try_as_str()?
}

fn list_steps(keys: &ArrayRef) -> Option<Vec<Step>> {
    let step = |at: usize| Some(Step::key_or_index(ScalarValue::try_from_array(keys, at).ok()?.try_as_str()??));
    (0..keys.len()).map(step).collect()
}
