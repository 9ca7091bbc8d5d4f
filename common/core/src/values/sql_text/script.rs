//! Texts of several statements, and the statements that begin and end a transaction.
use super::{Scanner, Verb, significant};

/// The statements of a text, those that are empty left out.
pub fn statements(text: &str) -> Vec<&str> {
    const SCANNER: Scanner = Scanner { digit_tags: true, ..Scanner::DEFAULT };
    let (mut statements, mut from) = (Vec::new(), 0);
    for semicolon in SCANNER.tokens(text).filter(|token| token.text == ";") {
        statements.push(&text[from..semicolon.start]);
        from = semicolon.end();
    }
    statements.push(&text[from..]);
    statements.retain(|statement| significant(statement).next().is_some());
    statements
}

/// A statement that begins or ends a transaction: the connection's business, and not sent as a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionWord {
    /// `BEGIN`
    Begin,
    /// `COMMIT`
    Commit,
    /// `ROLLBACK`
    RollBack,
}

/// Which of them a text is, and the `SET TRANSACTION` statement for its modes.
pub fn transaction_word(sql: &str) -> Option<(TransactionWord, Option<String>)> {
    let word = match Verb::of(sql) {
        Verb::Begin | Verb::StartTransaction => TransactionWord::Begin,
        Verb::Commit | Verb::End => TransactionWord::Commit,
        Verb::Rollback | Verb::Abort => TransactionWord::RollBack,
        _ => return None,
    };
    let [statement] = <[&str; 1]>::try_from(statements(sql)).ok()?;
    let mut rest = significant(statement).skip(1).peekable();
    rest.next_if(|token| token.is("transaction") || token.is("work"));
    let Some(first) = rest.peek() else { return Some((word, None)) };
    if word != TransactionWord::Begin
        || !["isolation", "read", "deferrable", "not"].into_iter().any(|mode| first.is(mode))
    {
        return None;
    }
    let modes: String = rest.flat_map(|token| [if token.is(",") { "" } else { " " }, token.text]).collect();
    Some((word, Some(format!("SET TRANSACTION{}", modes.to_uppercase()))))
}
