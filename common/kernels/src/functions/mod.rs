//! Loops of scalar functions.

pub mod json;

/// For each value, the number of its interval of this positive length.
pub fn intervals(values: &mut [i64], length: i64) {
    // Neighboring times mostly share their interval, which spares the division.
    let (mut number, mut start) = (0, 0_i64);
    for value in values {
        if value.checked_sub(start).is_none_or(|offset| offset as u64 >= length as u64) {
            let own = value.div_euclid(length);
            let Some(own_start) = own.checked_mul(length) else {
                *value = own;
                continue;
            };
            (number, start) = (own, own_start);
        }
        *value = number;
    }
}

/// The first row of each code from `next` on, where codes are given out in the order of rows.
pub fn first_rows(codes: &[u16], mut next: usize) -> Vec<u32> {
    let mut rows = Vec::new();
    for (row, code) in codes.iter().enumerate() {
        if usize::from(*code) == next {
            rows.push(row as u32);
            next += 1;
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    #[test]
    fn intervals_round_down() {
        let values = [0, 59, 60, -1, -60, -61, i64::MAX, i64::MIN, i64::MIN + 9, 5];
        let mut found = values;
        super::intervals(&mut found, 60);
        assert_eq!(found, values.map(|value| value.div_euclid(60)));
    }
}
