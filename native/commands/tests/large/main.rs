//! The cost of large values, in bytes logged, read and allocated.

mod changes;
mod expiry;
mod format_4;
mod format_5;
mod format_5_collections;
mod format_7;
mod meter;
mod packed;
mod replicated;
mod resident;
#[path = "../data/store.rs"]
#[allow(dead_code, reason = "shared with another test program")]
mod store;
mod surroundings;
mod transactions;

use ferric_test_support::Receive;
use std::sync::mpsc;

use store::Store;

/// Bytes that do not compress.
fn noise(len: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut bytes = Vec::with_capacity(len + 8);
    while bytes.len() < len {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        bytes.extend_from_slice(&(state ^ state >> 29).to_le_bytes());
    }
    bytes.truncate(len);
    bytes
}

/// The reply that carries these bytes.
fn bulk(bytes: &[u8]) -> Vec<u8> {
    [format!("${}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat()
}

impl Store {
    /// How much the log grows through `act`, with the padding of its frames.
    fn logged(&mut self, act: impl FnOnce(&mut Store)) -> u64 {
        let before = self.synced();
        act(self);
        self.synced() - before
    }

    fn eval(&mut self, script: &str) -> String {
        let reply = self.call(&[b"EVAL", script.as_bytes(), b"1", b"key"]);
        String::from_utf8(reply).expect("text").replace("\r\n", " ").trim_end().into()
    }

    fn compact(&self) {
        self.synced();
        let (sender, receiver) = mpsc::channel();
        self.engine().compact_now(Box::new(move |outcome| _ = sender.send(outcome)));
        assert_eq!(receiver.receive("the compaction"), Ok(()));
    }

    /// Fills a segment with garbage.
    fn roll_segment(&mut self) {
        let filler = vec![1; 512 << 10];
        for _ in 0..9 {
            self.call(&[b"SET", b"filler", &filler]);
            self.synced();
        }
        self.run("DEL filler");
    }

    /// Gives `key` a collection of `count` elements of about `len` bytes.
    fn fill(&mut self, command: &str, key: &str, count: usize, len: usize) {
        let rest = "x".repeat(len - 10);
        for from in (0..count).step_by(500) {
            let mut args = vec![command.to_owned(), key.to_owned()];
            for n in from..count.min(from + 500) {
                args.extend((command != "SADD").then(|| format!("1{n}")));
                args.push(format!("{n:010}{rest}"));
            }
            let args: Vec<&[u8]> = args.iter().map(String::as_bytes).collect();
            assert_eq!(self.call(&args)[0], b':');
        }
    }
}
