//! Divides the memory for key indexes among partitions, by their rows and their use. Pure.
//!
//! Every row first gets its part for Bloom filters. Exact indexes then take the rest in turn: those of recent use first, then
//! those that are exact already, then the smallest.

/// The most that a Bloom filter takes.
const FILTER_BYTES_PER_ROW: u64 = 4;

/// When a partition was last written, or asked for a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LastUse {
    Recent,
    Earlier,
    /// So long ago that it needs no exact index.
    Idle,
}

/// What a partition asks for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Claim {
    pub(crate) rows: u64,
    pub(crate) exact_bytes: u64,
    pub(crate) is_exact: bool,
    pub(crate) last_use: LastUse,
}

/// What it gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Share {
    /// These add up to no more than the memory.
    pub(crate) bytes: u64,
    /// With the memory that is nobody's. Whoever grows first takes that.
    pub(crate) budget: u64,
    pub(crate) is_exact: bool,
}

/// One share for each claim.
pub(crate) fn divide(bytes: u64, claims: &[Claim]) -> Vec<Share> {
    let mut shares = divide_all(bytes, claims);
    if shares.iter().zip(claims).any(|(share, claim)| !share.is_exact && claim.last_use != LastUse::Idle) {
        // Indexes would take all that there is, and the keys of writes need room too.
        shares = divide_all(bytes - bytes / 4, claims);
    }
    let spare = bytes - shares.iter().map(|share| share.bytes).sum::<u64>();
    shares.into_iter().map(|share| Share { budget: share.bytes + spare, ..share }).collect()
}

fn divide_all(bytes: u64, claims: &[Claim]) -> Vec<Share> {
    let rows: u64 = claims.iter().map(|claim| claim.rows).sum();
    // However large the other tables are, small ones stay exact.
    let filters = rows.saturating_mul(FILTER_BYTES_PER_ROW).min(bytes - bytes / 4);
    let by_rows = |claim: &Claim| (u128::from(filters) * u128::from(claim.rows) / u128::from(rows.max(1))) as u64;
    let mut shares: Vec<Share> =
        claims.iter().map(|claim| Share { bytes: by_rows(claim), budget: 0, is_exact: false }).collect();
    let mut turns: Vec<_> =
        claims.iter().zip(&mut shares).filter(|(claim, _)| claim.last_use != LastUse::Idle).collect();
    turns.sort_by_key(|(claim, _)| (claim.last_use, !claim.is_exact, claim.exact_bytes));
    let mut left = bytes - filters;
    for (claim, share) in turns {
        let more = claim.exact_bytes.saturating_sub(share.bytes);
        if more <= left {
            left -= more;
            (share.bytes, share.is_exact) = (share.bytes + more, true);
        }
    }
    shares
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn claim(rows: u64, last_use: LastUse) -> Claim {
        Claim { rows, exact_bytes: 30 * rows, is_exact: false, last_use }
    }

    fn exact(bytes: u64, claims: &[Claim]) -> Vec<bool> {
        divide(bytes, claims).iter().map(|share| share.is_exact).collect()
    }

    #[test]
    fn one_large_partition_among_small_ones_is_exact() {
        let mut claims = vec![claim(10, LastUse::Recent); 99];
        claims.push(claim(30_000, LastUse::Recent));
        assert_eq!(exact(1_000_000, &claims), [true; 100]);
    }

    #[test]
    fn filters_go_by_rows_and_leave_small_tables_exact() {
        let shares = divide(1_600_000, &[999_000, 2_000_000, 1_000].map(|rows| claim(rows, LastUse::Recent)));
        let found: Vec<_> = shares.iter().map(|share| (share.bytes, share.is_exact)).collect();
        assert_eq!(found, [(299_700, false), (600_000, false), (30_000, true)]);
    }

    #[test]
    fn use_decides_first_and_an_exact_index_keeps_its_place_among_equals() {
        let (recent, earlier) = (claim(1000, LastUse::Recent), claim(900, LastUse::Earlier));
        assert_eq!(exact(50_000, &[Claim { is_exact: true, ..earlier }, recent]), [false, true]);
        assert_eq!(exact(50_000, &[claim(900, LastUse::Recent), Claim { is_exact: true, ..recent }]), [false, true]);
        assert_eq!(exact(1 << 30, &[claim(900, LastUse::Idle), earlier]), [false, true]);
    }

    proptest! {
        #[test]
        fn shares_fit_the_memory(rows in prop::collection::vec(0u64..1 << 34, 0..20), bytes in 0u64..1 << 38) {
            let claims: Vec<Claim> = rows.iter().map(|rows| claim(*rows, LastUse::Recent)).collect();
            let shares = divide(bytes, &claims);
            prop_assert!(shares.iter().map(|share| share.bytes).sum::<u64>() <= bytes);
            for (share, claim) in shares.iter().zip(&claims) {
                prop_assert!(share.bytes <= share.budget && share.budget <= bytes);
                prop_assert_eq!(share.is_exact, share.bytes >= claim.exact_bytes);
            }
        }
    }
}
