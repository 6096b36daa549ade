//! Requests that are encoded once and reused with new random numbers.

use fastrand::Rng;

use super::Load;

/// Placeholder for a random 12-digit number, anywhere in an argument.
const NUMBER: &str = "__rand_int__";
/// Placeholder for the value.
const DATA: &str = "__data__";
/// Equal to the length of `NUMBER`, so that the digits can overwrite it in place.
const DIGITS: usize = 12;

/// The same command several times.
pub struct Pipeline {
    bytes: Vec<u8>,
    /// Offsets of the random numbers in `bytes`.
    numbers: Vec<usize>,
    below: u64,
    commands: u32,
    rng: Rng,
}

impl Pipeline {
    pub fn new(load: &Load<'_>, rng: Rng) -> Pipeline {
        let data = "x".repeat(load.value as usize);
        let request = |words: &[&str]| {
            let head = format!("*{}\r\n", words.len());
            let words = words.iter().map(|word| word.replace(DATA, &data));
            words.fold(head, |request, word| request + &format!("${}\r\n{word}\r\n", word.len()))
        };
        let (mut text, mut commands) =
            (request(load.words).repeat(load.depth as usize), load.depth);
        if !load.closing.is_empty() {
            text += &request(load.closing);
            commands += 1;
        }
        let numbers = text.match_indices(NUMBER).map(|(at, _)| at).collect();
        Pipeline { bytes: text.into_bytes(), numbers, below: load.numbers.max(1), commands, rng }
    }

    /// Draws new random numbers. Returns the pipeline's length in bytes.
    pub fn renew(&mut self) -> usize {
        for at in &self.numbers {
            let mut number = self.rng.u64(..self.below);
            for digit in self.bytes[*at..*at + DIGITS].iter_mut().rev() {
                *digit = b'0' + (number % 10) as u8;
                number /= 10;
            }
        }
        self.bytes.len()
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn commands(&self) -> u32 {
        self.commands
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_placeholder_gets_its_own_random_number() {
        let words = ["SET", "key:__rand_int__", "__data__"];
        let load = Load { words: &words, value: 3, numbers: 1000, depth: 2, closing: &[] };
        let mut pipeline = Pipeline::new(&load, Rng::with_seed(1));
        let length = pipeline.renew();
        let text = String::from_utf8(pipeline.bytes().to_vec()).expect("text");
        assert_eq!((length, text.matches("\r\n$16\r\nkey:000000000").count()), (text.len(), 2));
        assert!(text.ends_with("\r\n$3\r\nxxx\r\n"));
        let (first, second) = text.split_at(text.len() / 2);
        assert_ne!(first, second);
    }
}
