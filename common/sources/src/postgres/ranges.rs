//! Cuts a scan into ranges of pages.

/// At most `count` conditions on `ctid` that together cover every row once; `None` is the whole table.
///
/// A condition on a partitioned table applies to each partition, so the cuts balance the sum over all `pages`.
pub(super) fn conditions(pages: &[u64], count: u64) -> Vec<Option<String>> {
    let (total, longest) = (pages.iter().sum::<u64>(), pages.iter().copied().max().unwrap_or(0));
    let mut cuts: Vec<u64> = (1..count).map(|part| cut_after(pages, longest, total * part / count)).collect();
    cuts.dedup();
    cuts.retain(|cut| (1..longest).contains(cut));
    let Some((first, last)) = cuts.first().zip(cuts.last()) else { return vec![None] };
    let mut ranges = vec![Some(format!("ctid < '({first},0)'"))];
    ranges.extend(cuts.windows(2).map(|pair| Some(format!("ctid >= '({},0)' AND ctid < '({},0)'", pair[0], pair[1]))));
    ranges.push(Some(format!("ctid >= '({last},0)'")));
    ranges
}

/// The first page number below which the heaps have `wanted` pages together.
fn cut_after(pages: &[u64], longest: u64, wanted: u64) -> u64 {
    let (mut low, mut high) = (0_u64, longest);
    while low < high {
        let middle = low.midpoint(high);
        if pages.iter().map(|heap| middle.min(*heap)).sum::<u64>() < wanted {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_balanced_and_open_at_both_ends() {
        let cut = |pages: &[u64], count| conditions(pages, count).into_iter().flatten().collect::<Vec<_>>();
        assert_eq!(cut(&[90], 3), ["ctid < '(30,0)'", "ctid >= '(30,0)' AND ctid < '(60,0)'", "ctid >= '(60,0)'"]);
        assert_eq!(cut(&[100, 10, 10], 2), ["ctid < '(40,0)'", "ctid >= '(40,0)'"]);
        for (pages, count) in [(&[][..], 4), (&[90][..], 1), (&[1, 1, 1, 1][..], 4)] {
            assert_eq!(conditions(pages, count), [None]);
        }
    }
}
