//! In-memory values, a redis-server to compare with, and a random number generator.

#![allow(dead_code, reason = "each test uses a part of it")]

pub mod redis;
pub mod samples;
pub mod value;

/// A deterministic random number generator (xorshift64*, Vigna 2016).
pub struct Rng(u64);

impl Rng {
    pub fn new(seed: u64) -> Rng {
        Rng(seed | 1)
    }

    pub fn next_u64(&mut self) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    pub fn below(&mut self, limit: usize) -> usize {
        (self.next_u64() % limit as u64) as usize
    }

    /// Bytes with repetitions in them, or digits.
    pub fn text(&mut self, longest: usize) -> Vec<u8> {
        let len = self.below(longest + 1);
        if self.below(4) == 0 {
            let number = self.next_u64() as i64 >> self.below(64);
            return number.to_string().into_bytes();
        }
        let letters = [2, 20, 256][self.below(3)];
        let mut out: Vec<u8> = Vec::new();
        while out.len() < len {
            if self.below(4) == 0 && !out.is_empty() {
                let from = self.below(out.len());
                let end = (from + 1 + self.below(40)).min(out.len());
                out.extend_from_within(from..end);
            } else {
                out.push(self.below(letters) as u8);
            }
        }
        out.truncate(len);
        out
    }
}
