//! `hashtext` and `hashtextextended`, with which applications turn names into the keys of advisory locks.
//!
//! The values are those of PostgreSQL on a little-endian machine: its variant of Bob Jenkins's hash lookup3.

/// The three words of the hash's state.
struct State([u32; 3]);

impl State {
    fn add(&mut self, words: [u32; 3]) {
        for (own, word) in self.0.iter_mut().zip(words) {
            *own = own.wrapping_add(word);
        }
    }

    fn mix(&mut self) {
        for (round, bits) in [4, 6, 8, 16, 19, 4].into_iter().enumerate() {
            let [x, y, z] = [round % 3, (round + 1) % 3, (round + 2) % 3];
            self.0[x] = self.0[x].wrapping_sub(self.0[z]) ^ self.0[z].rotate_left(bits);
            self.0[z] = self.0[z].wrapping_add(self.0[y]);
        }
    }

    fn finish(&mut self) {
        for (round, bits) in [14, 11, 25, 16, 4, 14, 24].into_iter().enumerate() {
            let [x, y] = [(round + 2) % 3, (round + 1) % 3];
            self.0[x] = (self.0[x] ^ self.0[y]).wrapping_sub(self.0[y].rotate_left(bits));
        }
    }
}

/// `hashtextextended`. With the seed 0, its low half is `hashtext`.
pub(super) fn hash(text: &str, seed: i64) -> i64 {
    let words = |bytes: &[u8]| {
        let mut words = [0_u32; 3];
        for (at, byte) in bytes.iter().enumerate() {
            words[at / 4] |= u32::from(*byte) << (8 * (at % 4));
        }
        words
    };
    let mut state = State([0x9e37_79b9_u32.wrapping_add(text.len() as u32).wrapping_add(3_923_095); 3]);
    if seed != 0 {
        let seed = seed.cast_unsigned();
        state.add([(seed >> 32) as u32, seed as u32, 0]);
        state.mix();
    }
    let (blocks, rest) = text.as_bytes().as_chunks::<12>();
    for block in blocks {
        state.add(words(block));
        state.mix();
    }
    let [first, second, third] = words(rest);
    state.add([first, second, third << 8]);
    state.finish();
    ((u64::from(state.0[1]) << 32) | u64::from(state.0[2])).cast_signed()
}
