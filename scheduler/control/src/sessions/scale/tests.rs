//! Heartbeats, commits and failovers cost what they touch, at any size.
use super::*;

fn check(size: Size) -> Report {
    let report = run(size).unwrap();
    let held = size.partitions * size.replicas / size.executors;
    assert!(report.heartbeat_bytes < 32, "{report:?}");
    assert!(report.whole_assignment_bytes < 2_000 + held * 400, "{report:?}");
    let Cost { entries, messages, examined, woken, largest_message_bytes, .. } = report.commit;
    assert_eq!((entries, messages, examined), (1, size.replicas, size.replicas as u64), "{report:?}");
    assert_eq!(woken, size.replicas, "{report:?}");
    assert!(largest_message_bytes < 200, "{report:?}");
    // Marked down, replicas dropped, a report of each executor at most, replicas ordered.
    assert!(report.failover.entries <= size.executors + 4, "{report:?}");
    assert!(report.failover.largest_entry_bytes < held * 400, "{report:?}");
    assert_eq!((report.unserved, report.placed), (0, size.partitions / 10));
    assert!((1..=2 * held).contains(&report.rebalance_moves), "{report:?}");
    report
}

#[test]
fn a_heartbeat_and_a_commit_cost_the_same_in_a_larger_cluster() {
    let (small, larger) = (check(Size::SMALL), check(Size { executors: 10, partitions: 2_000, ..Size::SMALL }));
    assert_eq!(small.heartbeat_bytes, larger.heartbeat_bytes);
    assert!(larger.commit.largest_message_bytes <= small.commit.largest_message_bytes + 8);
    assert!(run(Size { executors: 1, ..Size::SMALL }).is_err());
}

mod full {
    mod ten_terabytes;

    use super::*;

    #[test]
    fn two_hundred_executors_hold_a_hundred_thousand_partitions() {
        for (label, value) in check(Size::FULL).rows() {
            println!("{label}: {value}");
        }
    }
}
