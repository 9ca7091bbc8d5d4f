//! Removes from the text of a plan the marks that tell columns of one name apart.
use ancho_sql::ast::duplicate_columns::MARK;

/// Stands for a repeated expression without an alias, whose name consists of two marks.
const UNNAMED: &str = "?column?";

/// The text without marks. A mark is [`MARK`], a `U` if it comes from `USING`, and a number.
pub(super) fn unmarked(text: &str) -> String {
    let is_digit = |c: char| c.is_ascii_digit();
    let mut pieces = text.split(MARK).peekable();
    let mut shown = pieces.next().unwrap_or_default().to_owned();
    while let Some(piece) = pieces.next() {
        let rest = piece.strip_prefix('U').unwrap_or(piece).trim_start_matches(is_digit);
        if rest.is_empty() && pieces.peek().is_some_and(|next| next.starts_with(is_digit)) {
            shown.push_str(UNNAMED);
        }
        shown.push_str(rest);
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_removed() {
        for (text, shown) in [
            ("a.c = b.c#U1, estimated_rows=2", "a.c = b.c, estimated_rows=2"),
            ("on=[(c1@0, c1#U12@1)]", "on=[(c1@0, c1@1)]"),
            ("t.a AS a#3, a#3#U1", "t.a AS a, a"),
            ("count(*) AS #0#2", "count(*) AS ?column?"),
            ("U1 = 2", "U1 = 2"),
        ] {
            assert_eq!(unmarked(&text.replace('#', &MARK.to_string())), shown);
        }
    }
}
