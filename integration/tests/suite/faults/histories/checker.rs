//! The checker names each anomaly, and finds none in a serializable history.
use ancho_integration::history::{
    Outcome::{self, Applied, NotApplied, Unknown},
    lists::{self, Lists, Operation, Operation::Append, Transaction},
};

fn read(key: u64, list: &[u64]) -> Operation {
    Operation::Read(key, list.to_vec())
}

/// Transactions from number 1 on, one after the other.
fn serial<const N: usize>(steps: [(Outcome, Vec<Operation>); N]) -> Vec<Transaction> {
    let numbered = (1_u64..).zip(steps);
    numbered
        .map(|(number, (outcome, operations))| Transaction {
            number,
            began: number,
            ended: number,
            operations,
            outcome,
        })
        .collect()
}

/// Committed transactions that all overlap.
fn concurrent<const N: usize>(steps: [Vec<Operation>; N]) -> Vec<Transaction> {
    serial(steps.map(|operations| (Applied, operations))).into_iter().map(|t| Transaction { began: 0, ..t }).collect()
}

/// `last` has the lists from key 0 on.
#[track_caller]
fn expect(history: &[Transaction], last: &[&[u64]], expected: &str) {
    let last: Lists = (0_u64..).zip(last.iter().map(|list| list.to_vec())).collect();
    let found = lists::check(history, &last).map_or_else(|anomaly| anomaly.to_string(), |()| "no anomaly".to_owned());
    assert!(found.contains(expected), "expected {expected}, found {found}");
}

#[test]
fn serializable_histories_pass() {
    expect(&[], &[], "no anomaly");
    let history = serial([
        (Applied, vec![read(0, &[]), Append(0, 1), read(0, &[1]), Append(0, 2)]),
        (NotApplied, vec![Append(0, 3), read(0, &[1, 2, 3])]),
        (Applied, vec![read(0, &[1, 2]), Append(1, 4)]),
    ]);
    expect(&history, &[&[1, 2], &[4]], "no anomaly");
    expect(&concurrent([vec![Append(0, 1)], vec![read(0, &[]), Append(0, 2)]]), &[&[2, 1]], "no anomaly");
}

#[test]
fn acknowledged_writes_are_stored_once_and_in_order() {
    let history = concurrent([vec![Append(0, 1), Append(0, 2)]]);
    expect(&history, &[], "lost write");
    expect(&history, &[&[1]], "lost write");
    expect(&history, &[&[1, 2, 2]], "duplicate write");
    expect(&history, &[&[2, 1]], "reordered writes");
    expect(&history, &[&[1, 2, 3]], "garbage read");
    expect(&concurrent([vec![Append(0, 1)], vec![Append(0, 1)]]), &[&[1]], "invalid history");
}

#[test]
fn reads_show_committed_states_and_own_writes() {
    let aborted = serial([(NotApplied, vec![Append(0, 1)]), (Applied, vec![read(0, &[1])])]);
    expect(&aborted, &[], "aborted read");
    expect(&aborted[..1], &[&[1]], "aborted read");
    expect(&aborted[1..], &[], "garbage read");
    expect(&concurrent([vec![Append(0, 1), Append(0, 2)], vec![read(0, &[1])]]), &[&[1, 2]], "intermediate read");
    expect(&concurrent([vec![Append(0, 1)], vec![Append(0, 2)], vec![read(0, &[2])]]), &[&[1, 2]], "divergent read");
    expect(&concurrent([vec![Append(0, 1), read(0, &[])]]), &[&[1]], "own write missed");
    expect(&concurrent([vec![read(0, &[1]), Append(0, 1)]]), &[&[1]], "future read");
}

#[test]
fn an_indeterminate_commit_is_atomic_and_final_but_may_be_late() {
    let history = serial([
        (Unknown, vec![Append(0, 1), Append(1, 2)]),
        (Applied, vec![read(0, &[])]),
        (Applied, vec![read(0, &[1])]),
        (Applied, vec![read(1, &[])]),
    ]);
    expect(&history[..2], &[], "no anomaly");
    expect(&history[..3], &[&[1], &[2]], "no anomaly");
    expect(&history[..1], &[&[1]], "partial commit");
    expect(&history[..3], &[], "divergent read");
    expect(&history, &[&[1], &[2]], "1 -wr-> 3 -time-> 4 -rw-> 1");
}

#[test]
fn dirty_writes_and_circular_reads_are_cycles() {
    let writes = concurrent([vec![Append(0, 1), Append(1, 1)], vec![Append(0, 2), Append(1, 2)]]);
    expect(&writes, &[&[1, 2], &[2, 1]], "1 -ww-> 2 -ww-> 1");
    let reads = concurrent([vec![Append(0, 1), read(1, &[2])], vec![Append(1, 2), read(0, &[1])]]);
    expect(&reads, &[&[1], &[2]], "1 -wr-> 2 -wr-> 1");
}

#[test]
fn lost_updates_read_skew_and_long_forks_are_cycles() {
    let update = concurrent([vec![read(0, &[]), Append(0, 1)], vec![read(0, &[]), Append(0, 2)]]);
    expect(&update, &[&[1, 2]], "1 -ww-> 2 -rw-> 1");
    let (left, right) = (vec![read(0, &[1]), read(1, &[])], vec![read(0, &[]), read(1, &[2])]);
    let skew = concurrent([vec![Append(0, 1), Append(1, 2)], left.clone()]);
    expect(&skew, &[&[1], &[2]], "1 -wr-> 2 -rw-> 1");
    let fork = concurrent([vec![Append(0, 1)], left, vec![Append(1, 2)], right]);
    expect(&fork, &[&[1], &[2]], "1 -wr-> 2 -rw-> 3 -wr-> 4 -rw-> 1");
}

#[test]
fn write_skew_is_a_cycle_if_both_commits_took_effect() {
    let mut history = concurrent([vec![read(1, &[]), Append(0, 1)], vec![read(0, &[]), Append(1, 2)]]);
    expect(&history, &[&[1], &[2]], "1 -rw-> 2 -rw-> 1");
    history[1].outcome = Unknown;
    expect(&history, &[&[1], &[2]], "1 -rw-> 2 -rw-> 1");
    expect(&history, &[&[1]], "no anomaly");
}

#[test]
fn a_stale_read_is_found_past_other_transactions() {
    let mut history = serial([(Applied, vec![Append(0, 1)]), (Applied, vec![]), (NotApplied, vec![read(0, &[])])]);
    expect(&history, &[&[1]], "1 -time-> 2 -time-> 3 -rw-> 1");
    history[1].ended = history[2].began;
    expect(&history, &[&[1]], "1 -time-> 3 -rw-> 1");
    history[0].ended = history[2].began;
    expect(&history, &[&[1]], "no anomaly");
}

#[test]
fn an_anomaly_is_found_at_the_end_of_a_long_history() {
    let step = |number: u64| {
        let operations = vec![read(number, &[]), Append(number, 1)];
        Transaction { number, began: number, ended: number, operations, outcome: Applied }
    };
    let mut history: Vec<Transaction> = (0..50_000).map(step).collect();
    history[49_999].operations.push(read(49_998, &[]));
    expect(&history, &vec![&[1_u64][..]; 50_000], "cycle: 49998 -time-> 49999 -rw-> 49998");
}
