//! The values of a dimension's key that count in a join, where the dimension has many more than the facts use.
//!
//! A calendar covers centuries, and the facts a few years of it. What a filter keeps of such a dimension is taken to lie
//! within the facts' range. The same must hold for what a join keeps of it, or a large result passes for a small one.
use super::graph::{Graph, Key, Member, Set, contains};

/// A member has this many times the values of another, or it is left alone.
const MIN_EXCESS: f64 = 4.0;
/// Values for each row, from which a column counts as unique.
const UNIQUE: f64 = 0.9;

impl Graph {
    /// The number of values that a member's rows are spread over, in the join of `set`.
    pub fn values(&self, key: &Key, member: &Member, set: Set) -> f64 {
        let common = key.members.iter().map(|member| member.distinct).fold(f64::INFINITY, f64::min);
        if member.distinct < MIN_EXCESS * common || member.distinct < UNIQUE * self.relations[member.relation].rows {
            return member.distinct;
        }
        let kept = |other: &Key| {
            let own = other.members.iter().find(|own| own.relation == member.relation)?;
            let partners = other.members.iter().filter(|partner| contains(set & !key.relations, partner.relation));
            partners.map(|partner| self.relations[partner.relation].rows / own.distinct).reduce(f64::min)
        };
        (member.distinct * self.keys.iter().filter_map(kept).fold(1.0, f64::min)).max(common)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::optimizer::cost::size::Size;

    #[test]
    fn what_a_join_keeps_of_a_calendar_lies_within_the_facts() {
        // Facts on 250 days, a calendar, and 350 rows that select weeks of it.
        let sizes =
            [(1e7, 1e7), (7e4, 7e4), (350.0, 7e4)].map(|(rows, unfiltered)| Size { rows, unfiltered, width: 8.0 });
        let key = |members: [(usize, f64); 2]| {
            Key::new(members.map(|(relation, distinct)| Member { relation, distinct, buckets: None }).to_vec())
        };
        let keys = vec![key([(0, 250.0), (1, 7e4)]), key([(1, 1e4), (2, 1e4)])];
        let graph = Graph::new(sizes.to_vec(), keys, Vec::new());
        assert_eq!([0b011, 0b110, 0b111].map(|set| graph.size(set).rows.round()), [1e7, 2450.0, 1e7]);
    }
}
