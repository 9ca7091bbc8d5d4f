//! The checker of transaction histories finds each anomaly, and none in a correct history.
use ancho_integration::history::{
    Key, Outcome, Seen, Transaction,
    cycles::{Committed, Predicate, Write, anomaly},
    violations,
};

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

/// One of several concurrent transactions. It writes rows as key, version and group.
fn committed(number: u64, reads: &[(Predicate, &[(Key, u64)])], writes: &[(Key, u64, Option<u64>)]) -> Committed {
    Committed {
        number,
        began: 1,
        ended: 100,
        reads: reads.iter().map(|(predicate, rows)| (*predicate, rows.iter().copied().collect())).collect(),
        writes: writes.iter().map(|&(key, version, group)| Write { key, version, group }).collect(),
    }
}

/// The anomaly of a history that begins with the rows 1 and 2 in group 0.
fn anomaly_of(history: &[Committed]) -> String {
    let first = Committed { began: 0, ended: 0, ..committed(0, &[], &[(1, 1, Some(0)), (2, 1, Some(0))]) };
    anomaly(&[&[first][..], history].concat()).unwrap_or_default()
}

#[test]
fn write_skew_is_a_cycle_also_through_predicates() {
    const SKEW: &str = "dependency cycle: 1 -rw-> 2 -rw-> 1";
    let both: [(Predicate, &[(Key, u64)]); 1] = [(Predicate::Group(0), &[(1, 1), (2, 1)])];
    let (one, other) = (committed(1, &both, &[(1, 2, Some(0))]), committed(2, &both, &[(2, 2, None)]));
    assert_eq!(anomaly_of(&[one.clone(), other]), SKEW);
    let after = committed(2, &[(Predicate::Group(0), &[(1, 2), (2, 1)])], &[(2, 2, None)]);
    assert_eq!(anomaly_of(&[one, after]), "");

    // Each finds a group empty, and inserts into one.
    let fills = |number: u64, read: u64, written: u64| {
        committed(number, &[(Predicate::Group(read), &[])], &[(10 + number, 1, Some(written))])
    };
    assert_eq!(anomaly_of(&[fills(1, 5, 5), fills(2, 5, 5)]), SKEW);
    assert_eq!(anomaly_of(&[fills(1, 5, 6), fills(2, 6, 7)]), "");
    assert!(anomaly_of(&[fills(1, 5, 6), fills(2, 6, 7), fills(3, 7, 5)]).contains("1 -rw-> 3 -rw-> 2"));
}

#[test]
fn readers_close_cycles_too() {
    let slow = committed(1, &[(Predicate::Key(2), &[(2, 1)])], &[(1, 2, Some(0))]);
    let fast = committed(2, &[], &[(2, 2, Some(0))]);
    let reader = committed(3, &[(Predicate::All, &[(1, 1), (2, 2)])], &[]);
    assert_eq!(anomaly_of(&[slow.clone(), fast.clone()]), "");
    assert_eq!(anomaly_of(&[slow, fast.clone(), reader]), "dependency cycle: 1 -rw-> 2 -wr-> 3 -rw-> 1");
    let stale = Committed { began: 101, ended: 102, ..committed(3, &[(Predicate::Key(2), &[(2, 1)])], &[]) };
    assert_eq!(anomaly_of(&[fast.clone(), stale]), "dependency cycle: 2 -time-> 3 -rw-> 2");
    assert!(anomaly_of(&[committed(3, &[(Predicate::Key(2), &[(2, 2)])], &[])]).contains("dirty read"));
    assert!(anomaly_of(&[fast, committed(3, &[], &[(2, 2, None)])]).contains("lost update"));
}
