//! Long chains and deep nests are flattened while a query is parsed.
use super::parse_query;
use crate::limits::balanced;

fn joined(count: usize, term: &str, separator: &str) -> String {
    (0..count).map(|i| term.replace('@', &i.to_string())).collect::<Vec<_>>().join(separator)
}

#[test]
fn balancing_keeps_the_order() {
    let letters = "abcde".chars().map(String::from).collect();
    assert_eq!(balanced(letters, |left, right| format!("({left}{right})")).unwrap(), "(((ab)(cd))e)");
}

/// Unbalanced, they would be refused as too deep.
#[test]
fn long_chains_read_as_they_were_written() {
    for sql in [
        format!("SELECT {}", joined(2000, "a = @ AND b", " OR ")),
        format!("SELECT {}", joined(2000, "a <> @", " AND ")),
        joined(2000, "SELECT @", " UNION ALL "),
    ] {
        assert_eq!(parse_query(&sql).unwrap().to_string(), sql);
    }
}

#[test]
fn only_the_last_union_removes_duplicates() {
    let sql = format!("{} UNION ALL SELECT 1", joined(40, "SELECT @", " UNION "));
    let expected = format!("{} UNION SELECT 39 UNION ALL SELECT 1", joined(39, "SELECT @", " UNION ALL "));
    assert_eq!(parse_query(&sql).unwrap().to_string(), expected);
}

#[test]
fn other_operators_become_one_call() {
    let query = parse_query(&format!("SELECT {} > 0", joined(34, "a * @", " - "))).unwrap();
    let letters = format!("*{}", "-".repeat(33));
    let rest: Vec<String> = (1..34).map(|i| format!("a * {i}")).collect();
    assert_eq!(query.to_string(), format!("SELECT ancho_chain('{letters}', a, 0, {}) > 0", rest.join(", ")));
}
