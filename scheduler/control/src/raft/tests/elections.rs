//! Pre-vote and leadership transfer.
use std::time::Duration;

use super::Group;

#[test]
fn a_member_that_is_cut_off_keeps_its_term_and_reports_no_leader() {
    let group = Group::started(3);
    let (leader, followers) = (group.leader(), group.followers());
    group.kill(followers[1]);
    group.kill(leader);
    let terms = group.on(followers[0], |n| async move {
        let before = n.leadership().wait_for(|now| now.leader_id.is_none()).await.expect("running").term;
        // Several election timeouts.
        tokio::time::sleep(Duration::from_secs(3)).await;
        (before, n.status().term)
    });
    let (before, after) = terms.expect("alive");
    assert_eq!(before, after);
}

#[test]
fn leadership_goes_to_a_voter_that_is_up() {
    let group = Group::started(3);
    let (leader, followers) = (group.leader(), group.followers());
    group.kill(followers[0]);
    group.write(leader, "before");
    let successor = group.on(leader, |n| async move {
        n.transfer_leadership().await;
        n.status().leader_id
    });
    assert_eq!(successor.expect("alive"), Some(followers[1]));
    group.write(leader, "after");
    group.assert_has(followers[1], "before");
}

#[test]
fn only_a_leader_without_other_nodes_reads_without_a_round() {
    for size in [1, 3] {
        let group = Group::started(size);
        let local = group.on(group.leader(), |node| async move {
            node.leadership().wait_for(|now| now.is_leader).await.expect("leads");
            node.state_if_alone().is_some()
        });
        assert_eq!(local, Some(size == 1));
    }
}
