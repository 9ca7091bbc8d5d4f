//! Who gets memory when it is short, as functions of what each one holds.
//!
//! A reservation cannot wait until another query has spilled. So a request that should not be the one to fail overdraws the
//! pool by a bounded amount, and the queries that are over their share are refused until the pool has room again. If
//! the overdraft is used up before that, the queries that are furthest over their share are ended.
use std::cmp::Reverse;

/// A query that holds at most this much, and at most a sixteenth of the pool, is *small*. The others are *large*.
const SMALL_BYTES: usize = 16 << 20;
/// Once the small queries together hold an overdraft, each is sure only of this part of that.
const CROWDED_DIVISOR: usize = 16;
/// The overdraft is an eighth of the pool. A small pool gets up to this much, or half of itself.
const LEAST_OVERDRAFT_BYTES: usize = 128 << 20;

/// The most that a small query holds in a pool of `size` bytes.
pub(super) fn small_bytes(size: usize) -> usize {
    SMALL_BYTES.min(size / 16)
}

fn overdraft(size: usize) -> usize {
    LEAST_OVERDRAFT_BYTES.min(size / 2).max(size / 8)
}

/// The pool as one holder sees it: a query, or all writes together.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct View {
    /// The bytes of the whole pool.
    pub(super) size: usize,
    /// The most that the holder's workload class allows.
    pub(super) cap: usize,
    /// What the holder has …
    pub(super) own: usize,
    /// … and the part of it that its spilling operators have.
    pub(super) spillable: usize,
    /// The number of these operators.
    pub(super) spillers: usize,
    /// The number of other large queries …
    pub(super) rivals: usize,
    /// … and what they hold.
    pub(super) rival_bytes: usize,
    /// What writes, scans and other small queries hold.
    pub(super) background: usize,
    /// The part of that which writes hold.
    pub(super) writes: usize,
    /// The part which other small queries hold.
    pub(super) small: usize,
}

/// More memory for one operator.
#[derive(Debug, Clone, Copy)]
pub(super) struct Request {
    pub(super) bytes: usize,
    /// What the operator holds already, if it spills when it is refused.
    pub(super) spillable: Option<usize>,
}

/// Another large query.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rival<'a> {
    pub(super) id: &'a str,
    pub(super) bytes: usize,
    /// It was told to end, so its memory is as good as free.
    pub(super) is_evicted: bool,
}

/// The limit that a request would exceed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    /// That of the workload class.
    Cap,
    /// The holder's share, or the pool.
    Share,
}

impl View {
    /// What a query's operators plan with: an equal part of the pool, or more while the rivals have room to double.
    pub(super) fn share(&self) -> usize {
        self.equal_part().max(self.size.saturating_sub(self.rival_bytes.saturating_mul(2))).min(self.cap)
    }

    /// What is taken of the share. Each query bears the background in proportion to its share.
    pub(super) fn taken(&self) -> usize {
        self.own + (self.background as u128 * self.share() as u128 / self.size.max(1) as u128) as usize
    }

    /// Decides a query's request.
    pub(super) fn for_query(&self, request: Request) -> Result<(), Refusal> {
        let wanted = self.own.saturating_add(request.bytes);
        if self.cap < self.size && wanted > self.cap && request.bytes > 0 {
            return Err(Refusal::Cap);
        }
        // What writes may overdraw must not fail the query that feeds them.
        let beyond = self.writes.min(overdraft(self.size));
        let has_room = |counted| self.fits(request.bytes, beyond) || self.may_overdraw(counted, request.bytes);
        let is_granted = wanted <= self.guaranteed()
            || match request.spillable {
                Some(held) => {
                    let is_fair = held.saturating_add(request.bytes) <= self.per_spiller(self.share(), self.taken());
                    is_fair && (self.rivals == 0 || has_room(self.own))
                }
                // It would fail, so it may borrow whatever is free. What the query can spill is not held against it.
                None => has_room(self.own.saturating_sub(self.spillable)),
            };
        if is_granted { Ok(()) } else { Err(Refusal::Share) }
    }

    /// The places of the `rivals` that must end for a request that would fail its query. `None` if that query is over its
    /// own share, or if ending all who are over theirs is not enough. Ties go by ID, so that all nodes choose alike.
    pub(super) fn victims(&self, bytes: usize, rivals: &[Rival<'_>]) -> Option<Vec<usize>> {
        let (request, wanted) = (Request { bytes, spillable: None }, self.own.saturating_add(bytes));
        if wanted.saturating_sub(self.spillable) > self.equal_part() {
            return None;
        }
        let least = wanted.max(self.equal_part());
        let mut over: Vec<_> = rivals.iter().enumerate().filter(|(_, r)| r.is_evicted || r.bytes > least).collect();
        over.sort_by_key(|&(_, rival)| Reverse((rival.is_evicted, rival.bytes, rival.id)));
        let (mut over, mut left, mut victims) = (over.into_iter(), *self, Vec::new());
        while left.for_query(request).is_err() {
            let (place, rival) = over.next()?;
            left.rival_bytes = left.rival_bytes.saturating_sub(rival.bytes);
            victims.push(place);
        }
        Some(victims)
    }

    /// Decides a request of a write. Writes get the overdraft, whatever queries hold.
    ///
    /// A write flushes early if it cannot grow, but fails if it cannot open a file or take a chunk. So a reservation's first
    /// request has a second overdraft, which the growth of others leaves alone.
    pub(super) fn for_write(&self, request: Request, is_first: bool) -> Result<(), Refusal> {
        let certain = overdraft(self.size) * if is_first { 2 } else { 1 };
        let is_granted = match request.spillable {
            Some(held) => held.saturating_add(request.bytes) <= self.per_spiller(self.size, self.total()),
            None => self.fits(request.bytes, 0) || self.own.saturating_add(request.bytes) <= certain,
        };
        if is_granted { Ok(()) } else { Err(Refusal::Share) }
    }

    /// Whether a refused request may succeed once other queries have ended. If they hold little, the query is too large.
    pub(super) fn is_contended(&self, bytes: usize) -> bool {
        // The buffers of a scan are in the background, whichever query it belongs to. Its own may take a quarter.
        let is_busy = self.rival_bytes > self.size / 16 || (self.small > 0 && self.background >= self.size / 2);
        is_busy && self.own.saturating_add(bytes) <= self.cap
    }

    /// What all holders have together.
    pub(super) fn total(&self) -> usize {
        self.own + self.rival_bytes + self.background
    }

    /// What a query gets however full the pool is.
    fn guaranteed(&self) -> usize {
        small_bytes(self.size) / if self.small < overdraft(self.size) { 1 } else { CROWDED_DIVISOR }
    }

    fn equal_part(&self) -> usize {
        self.size / (self.rivals + 1)
    }

    fn fits(&self, bytes: usize, beyond: usize) -> bool {
        bytes == 0 || self.total().saturating_add(bytes) <= self.size.saturating_add(beyond)
    }

    /// Only while another query is further over its share.
    fn may_overdraw(&self, counted: usize, bytes: usize) -> bool {
        let Some(average) = self.rival_bytes.checked_div(self.rivals) else { return false };
        counted.saturating_add(bytes) <= average.max(self.equal_part()) && self.fits(bytes, overdraft(self.size))
    }

    /// Spilling operators get equal parts of what the others leave.
    fn per_spiller(&self, limit: usize, taken: usize) -> usize {
        limit.saturating_sub(taken.saturating_sub(self.spillable)) / self.spillers.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alone() -> View {
        View { size: 1600, cap: 1600, ..View::default() }
    }

    fn beside(rivals: usize, rival_bytes: usize) -> View {
        View { rivals, rival_bytes, ..alone() }
    }

    /// The largest request that is granted.
    fn most(decide: impl Fn(Request) -> Result<(), Refusal>, spillable: Option<usize>) -> usize {
        (1..4000).take_while(|&bytes| decide(Request { bytes, spillable }).is_ok()).count()
    }

    fn most_for_query(view: View, spillable: Option<usize>) -> usize {
        most(|request| view.for_query(request), spillable)
    }

    #[test]
    fn a_query_that_runs_alone_has_the_whole_pool() {
        let view = View { own: 300, spillable: 100, spillers: 2, background: 200, ..alone() };
        assert_eq!((view.share(), view.taken()), (1600, 500));
        assert_eq!(most_for_query(view, None), 1100);
        assert_eq!(most_for_query(view, Some(100)), 500);
    }

    #[test]
    fn the_share_falls_to_an_equal_part_as_rivals_grow() {
        let shares = [(1, 150), (1, 400), (1, 1600), (7, 1400)].map(|(rivals, bytes)| beside(rivals, bytes).share());
        assert_eq!(shares, [1300, 800, 800, 200]);
    }

    #[test]
    fn a_query_over_its_share_spills_but_fails_only_in_a_full_pool() {
        let view = View { own: 900, spillable: 900, spillers: 1, ..beside(1, 400) };
        assert_eq!(most_for_query(view, Some(900)), 0);
        assert_eq!(most_for_query(view, None), 800);
        assert_eq!(most_for_query(View { spillable: 0, ..view }, None), 300);
    }

    #[test]
    fn in_a_full_pool_the_largest_query_is_refused() {
        assert_eq!(most_for_query(View { own: 1400, ..beside(1, 200) }, None), 0);
        assert_eq!(most_for_query(View { own: 200, ..beside(1, 1400) }, None), 800);
        assert_eq!(most_for_query(View { own: 200, ..beside(1, 1400) }, Some(0)), 600);
    }

    #[test]
    fn small_queries_and_writes_do_not_depend_on_what_large_queries_hold() {
        let view = beside(8, 10_000);
        assert_eq!(most_for_query(view, None), 100);
        assert_eq!(most_for_query(view, Some(0)), 100);
        assert_eq!(most(|request| view.for_write(request, false), None), 800);
        assert_eq!(most(|request| alone().for_write(request, false), None), 1600);
    }

    #[test]
    fn a_write_can_begin_when_others_have_grown_into_the_whole_overdraft() {
        let view = View { own: 800, ..beside(8, 1600) };
        assert_eq!([false, true].map(|is_first| most(|request| view.for_write(request, is_first), None)), [0, 800]);
    }

    #[test]
    fn many_small_queries_cannot_overdraw_the_pool_without_bound() {
        let most = |small, view: View| most_for_query(View { background: small, small, ..view }, None);
        assert_eq!([799, 800].map(|small| most(small, beside(8, 10_000))), [100, 6]);
        assert_eq!([800, 1550, 1600].map(|small| most(small, alone())), [800, 50, 6]);
    }

    #[test]
    fn the_overdraft_of_writes_fails_no_query() {
        let most =
            [500, 1000].map(|writes| most_for_query(View { own: 1000, background: writes, writes, ..alone() }, None));
        assert_eq!(most, [600, 400]);
    }

    #[test]
    fn an_overdrawn_pool_grants_a_request_for_nothing() {
        assert_eq!(View { own: 5000, ..alone() }.for_query(Request { bytes: 0, spillable: None }), Ok(()));
    }

    #[test]
    fn other_queries_are_blamed_only_if_they_hold_much_and_the_request_could_fit() {
        let asks = |bytes, view: View| View { own: 1000, ..view }.is_contended(bytes);
        assert_eq!([600, 601].map(|bytes| asks(bytes, beside(1, 800))), [true, false]);
        assert_eq!([100, 101].map(|rival_bytes| asks(600, beside(1, rival_bytes))), [false, true]);
        assert_eq!([0, 50].map(|small| asks(600, View { background: 800, small, ..alone() })), [false, true]);
        assert!(!asks(600, View { background: 50, small: 50, ..alone() }));
        assert!(!asks(600, View { background: 450, small: 50, ..alone() }));
    }

    fn victims(own: usize, bytes: usize, rivals: &[(&str, usize, bool)]) -> Option<Vec<usize>> {
        let rivals: Vec<_> = rivals.iter().map(|&(id, bytes, is_evicted)| Rival { id, bytes, is_evicted }).collect();
        View { own, ..beside(rivals.len(), rivals.iter().map(|rival| rival.bytes).sum()) }.victims(bytes, &rivals)
    }

    #[test]
    fn the_query_furthest_over_its_share_is_ended_only_for_one_within_its_own() {
        let rivals = [("a", 500, false), ("b", 1400, false), ("c", 300, false)];
        assert_eq!(victims(150, 50, &rivals), Some(vec![]));
        assert_eq!(victims(150, 250, &rivals), Some(vec![1]));
        assert_eq!(victims(150, 251, &rivals), None);
    }

    #[test]
    fn ties_go_by_id_and_nobody_else_is_ended_while_a_victim_leaves() {
        assert_eq!(victims(0, 200, &[("a", 1200, false), ("b", 1200, false)]), Some(vec![1]));
        assert_eq!(victims(0, 200, &[("b", 1200, false), ("a", 1200, false)]), Some(vec![0]));
        assert_eq!(victims(0, 200, &[("a", 2000, false), ("b", 300, true)]), Some(vec![1]));
    }

    #[test]
    fn nobody_is_ended_in_vain() {
        let view = View { background: 2400, ..beside(1, 900) };
        assert_eq!(view.victims(200, &[Rival { id: "a", bytes: 900, is_evicted: false }]), None);
    }

    #[test]
    fn a_cap_holds_in_an_empty_pool() {
        let view = View { cap: 80, ..alone() };
        assert_eq!((view.share(), most_for_query(view, None)), (80, 80));
        assert_eq!(view.for_query(Request { bytes: 81, spillable: None }), Err(Refusal::Cap));
    }
}
