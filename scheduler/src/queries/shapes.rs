//! Totals of the statements that differ only in their literals.
use std::collections::HashMap;

use ancho_core::sql_text::{Group, Kind, Token, Verb, significant};
use ancho_sql::redact::{cut_before_secrets, redacted};
use serde::{Deserialize, Serialize};

use super::entry::{Cost, Viewer};

/// Beyond this, the half that was seen least recently is forgotten.
const MAX_SHAPES: usize = 2000;

/// The text without comments, and with `?` for each literal, parameter and list of them.
pub(super) fn of(sql: &str) -> String {
    let verb = Verb::of(sql);
    match verb.group() {
        _ if verb == Verb::Unknown => return "?".into(),
        Group::Query | Group::Data => {}
        // Their values can be bare words.
        _ => return verb.keywords().into(),
    }
    let mut shape = String::with_capacity(sql.len());
    let mut previous: Option<Token<'_>> = None;
    for token in significant(sql) {
        let is_joined = previous.is_some_and(|before| before.start + before.text.len() == token.start);
        let follows = |words: &[&str]| previous.is_some_and(|before| words.iter().any(|word| before.is(word)));
        if previous.is_some() && !is_joined {
            shape.push(' ');
        }
        // The scanner does not know where `q'[…]'` ends. The rows of an insert vary in number.
        if (is_joined && token.kind == Kind::Quoted && follows(&["q", "nq"]))
            || (verb == Verb::Insert && token.text == "(" && follows(&["values"]))
        {
            shape.push('…');
            break;
        }
        let is_literal = match token.kind {
            Kind::Quoted => token.unterminated || !token.text.starts_with(['"', '`']),
            Kind::Word if token.is("true") || token.is("false") => !follows(&["is", "not"]),
            Kind::Word => token.text.starts_with(|first: char| first.is_ascii_digit()),
            kind => kind == Kind::Parameter,
        };
        if is_literal {
            push_literal(&mut shape);
        } else {
            shape.push_str(token.text);
        }
        previous = Some(token);
    }
    shape
}

/// Merges it with its sign, with its other digits, and with the literal before it in a list.
fn push_literal(shape: &mut String) {
    if shape.strip_suffix('-').is_some_and(|before| before.trim_end().ends_with(['(', ',', '=', '<', '>'])) {
        shape.pop();
    }
    match ["?", "?.", "?,", "?, "].into_iter().find(|end| shape.ends_with(*end)) {
        Some(end) => shape.truncate(shape.len() - end.len() + 1),
        None => shape.push('?'),
    }
}

/// What statements are added up by.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct ShapeKey {
    pub(super) owner: String,
    pub(super) user: String,
    pub(super) workload_class: Option<String>,
    pub(super) shape: String,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct ShapeTotals {
    pub(super) calls: u64,
    pub(super) failures: u64,
    pub(super) rows: u64,
    pub(super) elapsed_ms: f64,
    pub(super) max_elapsed_ms: f64,
    pub(super) queued_ms: f64,
    pub(super) last_started_ms: u64,
    pub(super) cost: Cost,
}

impl ShapeTotals {
    fn add(&mut self, more: &Self) {
        self.calls += more.calls;
        self.failures += more.failures;
        self.rows += more.rows;
        self.elapsed_ms += more.elapsed_ms;
        self.max_elapsed_ms = self.max_elapsed_ms.max(more.max_elapsed_ms);
        self.queued_ms += more.queued_ms;
        self.last_started_ms = self.last_started_ms.max(more.last_started_ms);
        self.cost.planning_ms += more.cost.planning_ms;
        self.cost.cpu_ms += more.cost.cpu_ms;
        self.cost.waited_ms += more.cost.waited_ms;
        self.cost.peak_memory_bytes = self.cost.peak_memory_bytes.max(more.cost.peak_memory_bytes);
        self.cost.spilled_bytes += more.cost.spilled_bytes;
    }
}

pub(super) type ShapeRow = (ShapeKey, ShapeTotals);

#[derive(Debug, Default)]
pub(super) struct Shapes(HashMap<ShapeKey, ShapeTotals>);

impl Shapes {
    pub(super) fn add(&mut self, (key, totals): ShapeRow) {
        self.0.entry(key).or_default().add(&totals);
    }

    /// Keeps it within its size.
    pub(super) fn trim(&mut self) {
        if self.0.len() > MAX_SHAPES {
            let mut all: Vec<ShapeRow> = self.0.drain().collect();
            all.sort_unstable_by_key(|(_, totals)| totals.last_started_ms);
            self.0.extend(all.split_off(MAX_SHAPES / 2));
        }
    }

    pub(super) fn seen_by(&self, viewer: &Viewer) -> Self {
        let seen = self.0.iter().filter(|(key, _)| viewer.sees_owner(&key.owner));
        Self(seen.map(|(key, totals)| (key.clone(), *totals)).collect())
    }

    /// Without the secrets that stood in other quotes than a string's, or in none.
    pub(super) fn into_rows(self) -> Vec<ShapeRow> {
        let shown = |(key, totals): ShapeRow| {
            let shape = redacted(&key.shape);
            let shape = if totals.failures == totals.calls { cut_before_secrets(&shape) } else { shape };
            (ShapeKey { shape, ..key }, totals)
        };
        self.0.into_iter().map(shown).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shape_has_no_literal_and_no_comment() {
        for (sql, shape) in [
            ("/* ann */ SELECT a1,\n  \"B c\" FROM t -- x\nWHERE k = -1.5", "SELECT a1, \"B c\" FROM t WHERE k = ?"),
            ("SELECT a - 1 FROM t WHERE k IN (1, -2,'x', $12)", "SELECT a - ? FROM t WHERE k IN (?)"),
            ("SELECT f(E'\\'s', $a$s$a$) WHERE b = TRUE OR b IS FALSE", "SELECT f(?) WHERE b = ? OR b IS FALSE"),
            ("SELECT q'[it's secret]'", "SELECT q…"),
            ("SELECT 'cut in the ...", "SELECT ?"),
            ("INSERT INTO t (a) VALUES (1), (2)", "INSERT INTO t (a) VALUES …"),
            ("CREATE USER ann PASSWORD secret", "CREATE USER"),
            ("CRATE USER ann PASSWORD secret", "?"),
        ] {
            assert_eq!(of(sql), shape);
        }
    }

    #[test]
    fn the_shapes_seen_least_recently_are_forgotten() {
        let mut shapes = Shapes::default();
        let key = |shape: String| ShapeKey { owner: String::new(), user: String::new(), workload_class: None, shape };
        let count = 3 * MAX_SHAPES as u64;
        for at in 0..count {
            let totals = ShapeTotals { calls: 1, last_started_ms: at, ..ShapeTotals::default() };
            shapes.add((key(at.to_string()), totals));
            shapes.add((key("often".into()), totals));
            shapes.trim();
            assert!(shapes.0.len() <= MAX_SHAPES);
        }
        assert_eq!(shapes.0[&key("often".into())].calls, count);
    }
}
