//! Finds the cheapest bushy join tree without cross products: by dynamic programming, or greedily for many relations.
use std::{collections::HashMap, rc::Rc};

use super::{
    graph::{Graph, Set, contains},
    size::{Cluster, Exchange, MIN_ROUTED_TASKS, Size},
};

/// Most relations for which all trees are considered.
const MAX_EXHAUSTIVE: usize = 10;

// Costs per row of 32 bytes, relative to one lookup in a hash table.
const BUILD: f64 = 3.0;
const OUTPUT: f64 = 1.0;
const SEND: f64 = 3.0;
/// A row that changes its stream, but not its executor.
const REPARTITION: f64 = 1.0;
/// A row that the scan drops because the build side lacks its key.
const SKIP: f64 = 0.2;
/// A pair of a join without keys. An index may skip it.
const PAIR: f64 = 0.1;

/// A way to join a set of relations.
#[derive(Debug)]
pub(super) struct Tree {
    pub set: Set,
    /// The relation at the end of the chain of probe sides.
    pub driver: usize,
    /// The build side and the probe side; `None` for a single relation.
    pub inputs: Option<(Rc<Tree>, Rc<Tree>)>,
    size: Size,
    cost: f64,
    /// The key by which its rows are bucketed, and the number of buckets.
    buckets: Option<(usize, u32)>,
}

/// `None` if the graph is not connected.
pub(super) fn cheapest(graph: &Graph, cluster: &Cluster) -> Option<Rc<Tree>> {
    let leaves: Vec<Rc<Tree>> = graph.order.iter().map(|relation| Rc::new(leaf(graph, *relation))).collect();
    if leaves.len() <= MAX_EXHAUSTIVE { exhaustive(graph, cluster, &leaves) } else { greedy(graph, cluster, leaves) }
}

fn leaf(graph: &Graph, relation: usize) -> Tree {
    let buckets = graph.keys.iter().enumerate().find_map(|(index, key)| {
        Some((index, key.members.iter().find(|member| member.relation == relation)?.buckets?))
    });
    let set: Set = 1 << relation;
    Tree { set, driver: relation, inputs: None, size: graph.size(set), cost: 0.0, buckets }
}

fn exhaustive(graph: &Graph, cluster: &Cluster, leaves: &[Rc<Tree>]) -> Option<Rc<Tree>> {
    // For each subset of `leaves` the cheapest tree of each bucketing: a dearer one may save a shuffle later.
    let mut best: Vec<Vec<Rc<Tree>>> = vec![Vec::new(); 1 << leaves.len()];
    for subset in 1..best.len() {
        if subset.is_power_of_two() {
            best[subset].push(Rc::clone(&leaves[subset.trailing_zeros() as usize]));
            continue;
        }
        let (mut found, mut size): (Vec<Tree>, Option<Size>) = (Vec::new(), None);
        let mut part = (subset - 1) & subset;
        while part > subset ^ part {
            for left in &best[part] {
                for right in best[subset ^ part].iter().filter(|right| graph.connects(left.set, right.set)) {
                    let size = *size.get_or_insert_with(|| graph.size(left.set | right.set));
                    keep_cheaper(&mut found, join(graph, cluster, left, right, size));
                }
            }
            part = (part - 1) & subset;
        }
        best[subset] = found.into_iter().map(Rc::new).collect();
    }
    best.pop()?.into_iter().min_by(|a, b| a.cost.total_cmp(&b.cost))
}

fn keep_cheaper(found: &mut Vec<Tree>, tree: Tree) {
    match found.iter_mut().find(|known| known.buckets == tree.buckets) {
        Some(known) if tree.cost < known.cost => *known = tree,
        Some(_) => {}
        None => found.push(tree),
    }
}

/// Joins the two trees with the smallest result, until one is left.
fn greedy(graph: &Graph, cluster: &Cluster, mut trees: Vec<Rc<Tree>>) -> Option<Rc<Tree>> {
    let mut sizes: HashMap<Set, Size> = HashMap::new();
    while trees.len() > 1 {
        let mut best: Option<Tree> = None;
        for (index, left) in trees.iter().enumerate() {
            for right in trees[..index].iter().filter(|right| graph.connects(left.set, right.set)) {
                let size = *sizes.entry(left.set | right.set).or_insert_with_key(|set| graph.size(*set));
                let tree = join(graph, cluster, left, right, size);
                if best.as_ref().is_none_or(|best| (tree.size.rows, tree.cost) < (best.size.rows, best.cost)) {
                    best = Some(tree);
                }
            }
        }
        let best = best?;
        trees.retain(|tree| tree.set & best.set == 0);
        trees.push(Rc::new(best));
    }
    trees.pop()
}

/// The join of two trees, whose result has this size.
fn join(graph: &Graph, cluster: &Cluster, left: &Rc<Tree>, right: &Rc<Tree>, size: Size) -> Tree {
    let (build, probe) = if right.size.is_smaller_than(&left.size) { (right, left) } else { (left, right) };
    // Both sides have that key, so it is one of this join's.
    let colocated =
        build.buckets.zip(probe.buckets).is_some_and(|((key, a), (other, b))| key == other && cluster.aligns(a, b));
    let broadcast = match cluster.exchange(&build.size, &probe.size) {
        Exchange::Broadcast => true,
        Exchange::BroadcastUnlessColocated => !colocated,
        Exchange::Partitioned => false,
    };
    let (built, probed) = (volume(&build.size), probe.size.rows);
    // Without a shuffle in between, the build side's keys filter the scan that the probe side starts with.
    let filters_scan = graph.keys.iter().any(|key| key.connects(build.set, 1 << probe.driver));
    let lookups = if filters_scan { probed.min(size.rows + SKIP * probed) } else { probed };
    // An input that is bucketed on a key of this join stays where it is, and the other is sent to its buckets.
    let stays = |input: &Tree| {
        cluster.colocate
            && cluster.tasks >= MIN_ROUTED_TASKS
            && input.buckets.is_some_and(|(key, _)| graph.keys[key].connects(build.set, probe.set))
    };
    let (work, buckets) = if graph.joins_on_filters && !graph.has_key(build.set, probe.set) {
        (built * (BUILD + SEND) * cluster.tasks as f64 + build.size.rows * probed * PAIR, probe.buckets)
    } else if broadcast {
        let copies = if stays(probe) { 1.0 } else { cluster.tasks as f64 };
        (built * (BUILD + SEND) * copies + lookups, probe.buckets)
    } else if colocated {
        (built * BUILD + lookups, probe.buckets)
    } else if stays(probe) {
        (built * (BUILD + SEND) + volume(&probe.size) * REPARTITION + probed, probe.buckets)
    } else if stays(build) {
        (built * (BUILD + REPARTITION) + volume(&probe.size) * SEND + probed, build.buckets)
    } else {
        (built * (BUILD + SEND) + volume(&probe.size) * SEND + probed, None)
    };
    let set = build.set | probe.set;
    let is_needed = |(key, _): &(usize, u32)| graph.keys[*key].members.iter().any(|m| !contains(set, m.relation));
    Tree {
        set,
        driver: probe.driver,
        inputs: Some((Rc::clone(build), Rc::clone(probe))),
        size,
        cost: build.cost + probe.cost + work + volume(&size) * OUTPUT,
        buckets: buckets.filter(is_needed),
    }
}

/// Rows, weighted by their width.
fn volume(size: &Size) -> f64 {
    size.rows * (0.5 + size.width / 64.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::optimizer::cost::graph::{Key, Member};

    const CLUSTER: Cluster = Cluster { tasks: 2, broadcast_bytes: 16 << 20, colocate: true };

    /// Relations as rows after and before their filters; keys as their relations and number of values.
    fn graph(relations: &[(f64, f64)], keys: &[(&[usize], f64)]) -> Graph {
        let sizes = relations.iter().map(|&(rows, unfiltered)| Size { rows, unfiltered, width: 8.0 });
        let keys = keys.iter().map(|&(relations, distinct)| {
            Key::new(relations.iter().map(|&relation| Member { relation, distinct, buckets: None }).collect())
        });
        Graph::new(sizes.collect(), keys.collect(), Vec::new())
    }

    /// The sets that the tree joins.
    fn joins(tree: &Tree) -> Vec<Set> {
        let Some((build, probe)) = &tree.inputs else { return Vec::new() };
        [joins(build), joins(probe), vec![tree.set]].concat()
    }

    #[test]
    fn the_selective_dimension_is_joined_first() {
        for dimensions in [3, MAX_EXHAUSTIVE + 5] {
            let mut relations = vec![(1e7, 1e7)];
            relations.resize(dimensions, (1e3, 1e3));
            relations.push((10.0, 1e3));
            let pairs: Vec<[usize; 2]> = (1..=dimensions).map(|dimension| [0, dimension]).collect();
            let keys: Vec<(&[usize], f64)> = pairs.iter().map(|pair| (&pair[..], 1e3)).collect();
            let tree = cheapest(&graph(&relations, &keys), &CLUSTER).unwrap();
            assert_eq!(joins(&tree)[0], 1 | (1 << dimensions));
            assert_eq!((tree.driver, tree.size.rows.round()), (0, 1e5));
        }
    }

    #[test]
    fn a_large_table_is_reduced_before_it_meets_another() {
        let relations = [(6e6, 6e6), (1.5e6, 1.5e6), (100.0, 1e4), (1e3, 1e5)];
        let graph = graph(&relations, &[(&[0, 1], 1.5e6), (&[0, 2], 1e4), (&[1, 3], 1e5)]);
        let joins = joins(&cheapest(&graph, &CLUSTER).unwrap());
        assert!(joins.contains(&0b1010) && !joins.contains(&0b0011), "{joins:?}");
    }

    #[test]
    fn colocated_tables_are_joined_before_a_shuffle_separates_them() {
        let mut graph = graph(&[(1e7, 1e7); 3], &[(&[0, 1], 1e7), (&[1, 2], 1e7)]);
        for (key, first) in [(0, 0b011), (1, 0b110)] {
            for (index, each) in graph.keys.iter_mut().enumerate() {
                for member in &mut each.members {
                    member.buckets = (index == key).then_some(8);
                }
            }
            assert_eq!(joins(&cheapest(&graph, &CLUSTER).unwrap())[0], first);
        }
    }

    #[test]
    fn a_table_is_joined_on_its_bucket_column_before_it_is_shuffled() {
        for (key, member, first) in [(0, 1, 0b011), (1, 0, 0b110)] {
            let mut graph = graph(&[(1e7, 1e7); 3], &[(&[0, 1], 1e7), (&[1, 2], 1e7)]);
            graph.keys[key].members[member].buckets = Some(8);
            assert_eq!(joins(&cheapest(&graph, &Cluster { tasks: 4, ..CLUSTER }).unwrap())[0], first);
        }
    }

    #[test]
    fn a_composite_key_is_not_taken_for_independent_columns() {
        let graph = graph(&[(6e6, 6e6), (8e5, 8e5)], &[(&[0, 1], 2e5), (&[0, 1], 1e4)]);
        assert_eq!(graph.size(0b11).rows.round(), 6e6);
    }

    #[test]
    fn joins_without_keys_begin_with_the_fewest_pairs() {
        let mut graph = graph(&[(1e5, 1e5), (1e5, 1e5), (1.0, 1e5)], &[]);
        (graph.filters, graph.joins_on_filters) = (vec![(0b011, 0.3), (0b110, 0.1)], true);
        assert_eq!(joins(&cheapest(&graph, &CLUSTER).unwrap())[0], 0b110);
    }

    #[test]
    fn no_cross_product_is_made() {
        assert!(cheapest(&graph(&[(10.0, 10.0); 3], &[(&[0, 1], 10.0)]), &CLUSTER).is_none());
    }
}
