//! The checker of transaction histories finds each anomaly, and none in a correct history.
use ancho_integration::history::{Key, Outcome, Seen, Transaction, violations};

const FIRST: Seen = Seen { version: 0, writer: 0 };

fn seen(version: u64, writer: u64) -> Seen {
    Seen { version, writer }
}

/// A transaction in the time `number * 10 .. number * 10 + 5`.
fn transaction(number: u64, reads: &[(Key, Seen)], writes: &[(Key, u64)]) -> Transaction {
    Transaction {
        number,
        began: number * 10,
        ended: number * 10 + 5,
        reads: reads.iter().copied().collect(),
        writes: writes.iter().copied().collect(),
        outcome: Outcome::Applied,
    }
}

/// All at the same time.
fn concurrent(mut history: Vec<Transaction>) -> Vec<Transaction> {
    for transaction in &mut history {
        (transaction.began, transaction.ended) = (0, 100);
    }
    history
}

fn check(history: &[Transaction], last: &[(Key, Seen)], expected: &[&str]) {
    let found = violations(history, &last.iter().copied().collect());
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for (found, expected) in found.iter().zip(expected) {
        assert!(found.contains(expected), "{found} lacks {expected}");
    }
}

#[test]
fn good_histories_pass() {
    check(&[], &[(1, FIRST)], &[]);
    let history = [
        transaction(1, &[(1, FIRST), (2, FIRST)], &[(1, 1), (2, 1)]),
        transaction(2, &[(1, seen(1, 1)), (3, FIRST)], &[(1, 2), (3, 1)]),
        transaction(3, &[(1, seen(2, 2)), (2, seen(1, 1)), (3, seen(1, 2))], &[]),
    ];
    check(&history, &[(1, seen(2, 2)), (2, seen(1, 1)), (3, seen(1, 2))], &[]);
    // Write skew is allowed: each reads what the other writes.
    let skew = concurrent(vec![
        transaction(1, &[(1, FIRST), (2, FIRST)], &[(1, 1)]),
        transaction(2, &[(1, FIRST), (2, FIRST)], &[(2, 1)]),
    ]);
    check(&skew, &[(1, seen(1, 1)), (2, seen(1, 2))], &[]);
}

#[test]
fn lost_updates_and_lost_writes_are_found() {
    let both = concurrent(vec![transaction(1, &[(1, FIRST)], &[(1, 1)]), transaction(2, &[(1, FIRST)], &[(1, 1)])]);
    check(&both, &[(1, seen(1, 2))], &["lost update"]);
    check(&both[..1], &[(1, FIRST)], &["lost write"]);
    check(&[], &[(1, seen(1, 7))], &["by nobody"]);
}

#[test]
fn dirty_reads_are_found_and_unknown_outcomes_are_either() {
    let mut history = vec![transaction(1, &[(1, FIRST)], &[(1, 1)]), transaction(2, &[(1, seen(1, 1))], &[])];
    history[0].outcome = Outcome::NotApplied;
    check(&history, &[(1, FIRST)], &["dirty read"]);
    history[0].outcome = Outcome::Unknown;
    check(&history, &[(1, seen(1, 1))], &[]);
    check(&history[..1], &[(1, FIRST)], &[]);
    // Seen by nobody, but the next version was made on top of it.
    history[1] = transaction(2, &[], &[(1, 2)]);
    check(&history, &[(1, seen(2, 2))], &[]);
}

#[test]
fn read_skew_is_found_also_at_one_remove() {
    let writer = transaction(1, &[(1, FIRST), (2, FIRST)], &[(1, 1), (2, 1)]);
    let half = transaction(2, &[(1, seen(1, 1)), (2, FIRST)], &[]);
    let last = [(1, seen(1, 1)), (2, seen(1, 1))];
    check(&concurrent(vec![writer.clone(), half]), &last, &["read skew"]);
    // It sees the third, which saw the first, whose other row it does not see.
    let middle = transaction(3, &[(1, seen(1, 1)), (3, FIRST)], &[(3, 1)]);
    let half = transaction(4, &[(3, seen(1, 3)), (2, FIRST)], &[]);
    let last = [(1, seen(1, 1)), (2, seen(1, 1)), (3, seen(1, 3))];
    check(&concurrent(vec![writer, middle, half]), &last, &["read skew"]);
}

#[test]
fn forks_and_stale_reads_are_found() {
    let writers = [transaction(1, &[], &[(1, 1)]), transaction(2, &[], &[(2, 1)])];
    let last = [(1, seen(1, 1)), (2, seen(1, 2))];
    let one = transaction(3, &[(1, seen(1, 1)), (2, FIRST)], &[]);
    let other = transaction(4, &[(1, FIRST), (2, seen(1, 2))], &[]);
    let fork = concurrent(writers.iter().cloned().chain([one, other]).collect());
    check(&fork, &last, &["long fork"]);

    let late = transaction(5, &[(1, FIRST)], &[]);
    check(&[writers[0].clone(), late.clone()], &last[..1], &["stale read"]);
    let reader = transaction(3, &[(1, seen(1, 1))], &[]);
    let slow = Transaction { ended: 1000, ..writers[0].clone() };
    check(&[slow, reader, late], &last[..1], &["stale read"]);
}

#[test]
fn versions_belong_to_those_who_wrote_them() {
    let history = [transaction(1, &[(1, FIRST)], &[(1, 1)]), transaction(2, &[(1, seen(2, 1))], &[])];
    check(&history, &[(1, seen(1, 1))], &["did not write"]);
}
