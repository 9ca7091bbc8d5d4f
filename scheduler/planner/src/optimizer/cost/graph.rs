//! The join graph: relations, the keys and filters between them, and the size of any set of them joined.
use super::size::Size;

/// A set of relations, one bit each.
pub(super) type Set = u64;

/// One relation's side of a key.
#[derive(Debug, Clone, Copy)]
pub(super) struct Member {
    pub relation: usize,
    /// The number of values that its rows are assumed to be spread over.
    pub distinct: f64,
    /// The number of buckets, if the relation is bucketed on it.
    pub buckets: Option<u32>,
}

/// Expressions that are all equal in the result, at most one of each relation.
#[derive(Debug, Clone)]
pub(super) struct Key {
    pub members: Vec<Member>,
    pub relations: Set,
}

impl Key {
    pub fn new(members: Vec<Member>) -> Self {
        let relations = members.iter().fold(0, |set: Set, member| set | (1 << member.relation));
        Self { members, relations }
    }

    pub fn connects(&self, left: Set, right: Set) -> bool {
        self.relations & left != 0 && self.relations & right != 0
    }
}

/// See the module.
#[derive(Debug)]
pub(super) struct Graph {
    /// Their widths are those of the columns that the region outputs.
    pub relations: Vec<Size>,
    pub keys: Vec<Key>,
    /// The relations that each filter reads, and its selectivity.
    pub filters: Vec<(Set, f64)>,
    /// Relations from the largest to the smallest, so that nothing depends on how the query lists them.
    pub order: Vec<usize>,
    /// A filter alone may join two sets.
    pub joins_on_filters: bool,
}

/// Bytes of a key that a later join needs.
const KEY_WIDTH: f64 = 8.0;

impl Graph {
    pub fn new(relations: Vec<Size>, keys: Vec<Key>, filters: Vec<(Set, f64)>) -> Self {
        let mut order: Vec<usize> = (0..relations.len()).collect();
        order.sort_by(|a, b| {
            let (a, b) = (&relations[*a], &relations[*b]);
            b.unfiltered.total_cmp(&a.unfiltered).then(b.rows.total_cmp(&a.rows)).then(b.width.total_cmp(&a.width))
        });
        Self { relations, keys, filters, order, joins_on_filters: false }
    }

    pub fn connects(&self, left: Set, right: Set) -> bool {
        let joins = |reads: Set| reads & left != 0 && reads & right != 0 && reads & !(left | right) == 0;
        self.has_key(left, right) || (self.joins_on_filters && self.filters.iter().any(|(reads, _)| joins(*reads)))
    }

    pub fn has_key(&self, left: Set, right: Set) -> bool {
        self.keys.iter().any(|key| key.connects(left, right))
    }

    /// The size of the join of a set, which is the same for every order.
    pub fn size(&self, set: Set) -> Size {
        let mut size = Size { rows: 1.0, unfiltered: 1.0, width: 0.0 };
        let mut joined: Set = 0;
        for &index in self.order.iter().filter(|index| contains(set, **index)) {
            let relation = &self.relations[index];
            size.rows *= relation.rows / self.divisor(index, joined, set);
            size.unfiltered = size.unfiltered.max(relation.unfiltered);
            size.width += relation.width;
            joined |= 1 << index;
        }
        let selectivity: f64 = self.filters.iter().filter(|(reads, _)| reads & !set == 0).map(|(_, s)| *s).product();
        size.rows = (size.rows * selectivity).clamp(1.0, 1e30);
        size.width += KEY_WIDTH * self.keys.iter().filter(|key| key.connects(set, !set)).count() as f64;
        size
    }

    /// By how much the keys between a relation and those in `joined` reduce their cross product, in the join of
    /// `whole`.
    fn divisor(&self, relation: usize, joined: Set, whole: Set) -> f64 {
        let mut shared: Vec<(Set, f64)> = Vec::new();
        for key in self.keys.iter().filter(|key| key.connects(1 << relation, joined)) {
            let fewest = |set: Set| {
                let members = key.members.iter().filter(|member| contains(set, member.relation));
                members.map(|member| self.values(key, member, whole)).fold(f64::INFINITY, f64::min)
            };
            shared.push((key.relations, fewest(1 << relation).max(fewest(joined))));
        }
        let independent: f64 = shared.iter().map(|(_, distinct)| *distinct).product();
        if shared.len() < 2 {
            return independent;
        }
        // The columns of a composite key are correlated: it is taken to have no more values than the smaller table rows.
        let with = |other: usize| shared.iter().filter(move |(set, _)| contains(*set, other)).map(|(_, d)| *d);
        let others = self.order.iter().copied().filter(|other| contains(joined, *other));
        let Some(partner) = others.max_by_key(|other| with(*other).count()) else { return independent };
        let composite: f64 = with(partner).product();
        let rows = self.relations[relation].unfiltered.min(self.relations[partner].unfiltered);
        independent / composite * composite.min(with(partner).fold(rows, f64::max))
    }
}

pub(super) fn contains(set: Set, relation: usize) -> bool {
    (set >> relation) & 1 == 1
}
