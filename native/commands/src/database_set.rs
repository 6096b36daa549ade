//! A set of databases that a setting names, and that commands consult without a lock.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};

const WORDS: usize = (u16::MAX as usize + 1) / 64;

/// Empty by default. While it is replaced, a database that is in both the old and the new set, or
/// in neither, never appears otherwise.
pub struct DatabaseSet {
    has_any: AtomicBool,
    words: Box<[AtomicU64]>,
}

impl Default for DatabaseSet {
    fn default() -> DatabaseSet {
        let words = (0..WORDS).map(|_| AtomicU64::new(0)).collect();
        DatabaseSet { has_any: AtomicBool::new(false), words }
    }
}

impl DatabaseSet {
    /// Whether it has no database.
    #[inline]
    pub fn is_empty(&self) -> bool {
        !self.has_any.load(Acquire)
    }

    /// Whether it has this database.
    #[inline]
    pub fn contains(&self, database: u16) -> bool {
        !self.is_empty()
            && self.words[usize::from(database / 64)].load(Relaxed) & (1 << (database % 64)) != 0
    }

    /// Replaces its databases.
    pub fn set(&self, databases: &[u16]) {
        let mut words = vec![0; WORDS];
        for database in databases {
            words[usize::from(database / 64)] |= 1 << (database % 64);
        }
        self.words.iter().zip(words).for_each(|(word, bits)| word.store(bits, Relaxed));
        self.has_any.store(!databases.is_empty(), Release);
    }

    /// The numbers in ascending order, separated by commas.
    pub fn text(&self) -> String {
        if self.is_empty() {
            return String::new();
        }
        let databases = (0..=u16::MAX).filter(|database| self.contains(*database));
        databases.map(|database| database.to_string()).collect::<Vec<_>>().join(",")
    }
}
