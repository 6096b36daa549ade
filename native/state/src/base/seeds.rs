//! The random seeds of a client's commands.

/// The step of SplitMix64 from one state to the next.
const GOLDEN_GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;

/// A position in a sequence of seeds (SplitMix64).
#[derive(Clone, Copy)]
pub struct Seeds(pub u64);

impl Seeds {
    #[inline]
    pub fn current(self) -> u64 {
        let mut mixed = self.0.wrapping_add(GOLDEN_GAMMA);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    #[inline]
    pub fn skip(&mut self, count: usize) {
        self.0 = self.0.wrapping_add(GOLDEN_GAMMA.wrapping_mul(count as u64));
    }
}
