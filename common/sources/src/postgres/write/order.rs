//! The order in which rows can take over each other's unique values. No I/O.
use std::collections::{HashMap, HashSet};

/// A row needs a value that another row has, until that one is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Wait {
    pub(super) row: usize,
    pub(super) holder: usize,
    /// Which of the table's unique indexes has the value.
    pub(super) index: usize,
}

/// Steps whose rows wait only for earlier steps, and the rest: rows that are in a cycle or wait for one.
/// The waits must be among `rows`.
pub(super) fn steps(rows: &[usize], waits: &[Wait]) -> (Vec<Vec<usize>>, Vec<usize>) {
    let (mut open, mut waiting) = (HashMap::<usize, usize>::new(), HashMap::<usize, Vec<usize>>::new());
    for wait in waits {
        *open.entry(wait.row).or_default() += 1;
        waiting.entry(wait.holder).or_default().push(wait.row);
    }
    let mut steps = Vec::new();
    let mut step: Vec<usize> = rows.iter().copied().filter(|row| !open.contains_key(row)).collect();
    while !step.is_empty() {
        let mut next = Vec::new();
        for row in step.iter().filter_map(|holder| waiting.get(holder)).flatten() {
            let count = open.entry(*row).or_default();
            *count -= 1;
            if *count == 0 {
                next.push(*row);
            }
        }
        steps.push(std::mem::replace(&mut step, next));
    }
    (steps, rows.iter().copied().filter(|row| open.get(row).is_some_and(|count| *count > 0)).collect())
}

/// The groups of rows that waits connect.
pub(super) fn groups(rows: &[usize], waits: &[Wait]) -> Vec<Vec<usize>> {
    let mut neighbors = HashMap::<usize, Vec<usize>>::new();
    for wait in waits {
        neighbors.entry(wait.row).or_default().push(wait.holder);
        neighbors.entry(wait.holder).or_default().push(wait.row);
    }
    let (mut seen, mut groups) = (HashSet::new(), Vec::new());
    for first in rows {
        let (mut group, mut open) = (Vec::new(), vec![*first]);
        while let Some(row) = open.pop() {
            if seen.insert(row) {
                group.push(row);
                open.extend(neighbors.remove(&row).unwrap_or_default());
            }
        }
        if !group.is_empty() {
            groups.push(group);
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waits(pairs: &[(usize, usize)]) -> Vec<Wait> {
        pairs.iter().map(|&(row, holder)| Wait { row, holder, index: 0 }).collect()
    }

    #[test]
    fn holders_come_first_and_cycles_are_left() {
        let waits = waits(&[(0, 1), (1, 2), (0, 3), (4, 5), (5, 4), (6, 5), (6, 2)]);
        let expected = (vec![vec![2, 3], vec![1], vec![0]], vec![4, 5, 6]);
        assert_eq!(steps(&[0, 1, 2, 3, 4, 5, 6], &waits), expected);
    }

    #[test]
    fn each_cycle_is_a_group_with_the_rows_that_wait_for_it() {
        let waits = waits(&[(0, 2), (2, 0), (1, 3), (3, 1), (4, 3)]);
        let mut groups = groups(&[0, 1, 2, 3, 4], &waits);
        groups.iter_mut().for_each(|group| group.sort_unstable());
        assert_eq!(groups, [vec![0, 2], vec![1, 3, 4]]);
    }
}
