//! Which of the waiting inserts of a table form its next write.
use std::collections::{HashSet, VecDeque};

/// Limits of one group. Its first member may be larger.
const MAX_MEMBERS: usize = 256;
const MAX_BYTES: usize = 256 << 10;
/// Limits of the queue.
const MAX_WAITING: usize = 4096;
const MAX_WAITING_BYTES: usize = 16 << 20;

/// One statement.
#[derive(Debug)]
pub(super) struct Member<T> {
    /// A group has each request ID once.
    request: String,
    bytes: usize,
    /// The largest group that it may be in.
    most: usize,
    pub(super) item: T,
}

impl<T> Member<T> {
    pub(super) fn new(request: String, bytes: usize, item: T) -> Self {
        Self { request, bytes, most: MAX_MEMBERS, item }
    }
}

/// Members in the order of their arrival, which no operation changes.
#[derive(Debug)]
pub(super) struct Queue<T> {
    waiting: VecDeque<Member<T>>,
    bytes: usize,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { waiting: VecDeque::new(), bytes: 0 }
    }
}

impl<T> Queue<T> {
    /// Returns whether there was room. An empty queue has room for anything.
    pub(super) fn push(&mut self, member: Member<T>) -> bool {
        let has_room = self.waiting.is_empty()
            || (self.waiting.len() < MAX_WAITING && self.bytes + member.bytes <= MAX_WAITING_BYTES);
        if has_room {
            self.bytes += member.bytes;
            self.waiting.push_back(member);
        }
        has_room
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether fewer than `expected` wait, and the next group has room for more.
    pub(super) fn lacks(&self, expected: usize) -> bool {
        let most = self.waiting.front().map_or(MAX_MEMBERS, |first| first.most);
        self.waiting.len() < expected.min(most) && self.bytes < MAX_BYTES
    }

    /// The next group; empty only if nobody waits.
    pub(super) fn take(&mut self) -> Vec<Member<T>> {
        let (mut requests, mut most, mut bytes) = (HashSet::new(), MAX_MEMBERS, 0);
        for member in &self.waiting {
            most = most.min(member.most);
            let fits = requests.is_empty() || (requests.len() < most && bytes + member.bytes <= MAX_BYTES);
            if !fits || !requests.insert(member.request.as_str()) {
                break;
            }
            bytes += member.bytes;
        }
        let count = requests.len();
        drop(requests);
        self.bytes -= bytes;
        self.waiting.drain(..count).collect()
    }

    /// Returns a group that was not written to the front.
    pub(super) fn put_back(&mut self, group: Vec<Member<T>>) {
        for member in group.into_iter().rev() {
            self.bytes += member.bytes;
            self.waiting.push_front(member);
        }
    }

    /// Returns a group that was refused, to be written in halves. That isolates a bad member in few writes.
    pub(super) fn put_back_in_halves(&mut self, mut group: Vec<Member<T>>) {
        let half = group.len().div_ceil(2);
        group.iter_mut().for_each(|member| member.most = half);
        self.put_back(group);
    }

    /// Takes out the members that meet a condition.
    pub(super) fn remove(&mut self, condition: impl Fn(&T) -> bool) -> Vec<Member<T>> {
        if !self.waiting.iter().any(|member| condition(&member.item)) {
            return Vec::new();
        }
        let (removed, kept): (Vec<_>, Vec<_>) = self.waiting.drain(..).partition(|member| condition(&member.item));
        self.bytes -= removed.iter().map(|member| member.bytes).sum::<usize>();
        self.waiting = kept.into();
        removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(members: usize, bytes: usize) -> Queue<usize> {
        let mut queue = Queue::default();
        assert!((0..members).all(|n| queue.push(Member::new(n.to_string(), bytes, n))));
        queue
    }

    fn items(group: &[Member<usize>]) -> Vec<usize> {
        group.iter().map(|member| member.item).collect()
    }

    #[test]
    fn groups_and_the_queue_are_bounded() {
        let mut many = queue(MAX_WAITING, 1);
        assert!(!many.push(Member::new("more".into(), 1, 0)));
        assert_eq!(items(&many.take()), Vec::from_iter(0..MAX_MEMBERS));
        assert!(many.push(Member::new("more".into(), 1, 0)));

        assert!(queue(2, 1).lacks(3) && !queue(2, 1).lacks(2));
        assert!(!queue(MAX_MEMBERS, 1).lacks(MAX_WAITING) && !queue(1, MAX_BYTES).lacks(2));
        assert_eq!(items(&queue(3, MAX_BYTES / 2).take()), [0, 1]);
        let mut large = queue(2, MAX_WAITING_BYTES / 2);
        assert!(!large.push(Member::new("more".into(), 1, 0)));
        assert_eq!([items(&large.take()), items(&large.take())], [[0], [1]]);
        assert!(large.take().is_empty() && large.bytes == 0);
    }

    #[test]
    fn a_repeated_request_begins_the_next_group() {
        let mut queue = queue(2, 1);
        assert!(queue.push(Member::new("0".into(), 1, 2)) && queue.push(Member::new("3".into(), 1, 3)));
        assert_eq!([items(&queue.take()), items(&queue.take())], [[0, 1], [2, 3]]);
    }

    #[test]
    fn halving_isolates_a_bad_member_and_keeps_the_order() {
        for bad in 0..64 {
            let (mut queue, mut written, mut writes) = (queue(64, 1), Vec::new(), 0);
            loop {
                let group = queue.take();
                match items(&group) {
                    none if none.is_empty() => break,
                    good if !good.contains(&bad) => written.extend(good),
                    several if several.len() > 1 => queue.put_back_in_halves(group),
                    _ => {}
                }
                writes += 1;
            }
            assert_eq!(written, Vec::from_iter((0..64).filter(|n| *n != bad)));
            assert!(writes <= 24, "{writes} writes for member {bad}");
        }
    }

    #[test]
    fn one_who_leaves_takes_nobody_along() {
        let mut queue = queue(3, 5);
        let group = queue.take();
        assert!(queue.push(Member::new("3".into(), 5, 3)));
        queue.put_back(group);
        assert_eq!(items(&queue.remove(|item| *item == 1)), [1]);
        assert_eq!(items(&queue.take()), [0, 2, 3]);
        assert_eq!(queue.bytes, 0);
    }
}
