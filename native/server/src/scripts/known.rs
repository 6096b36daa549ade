//! The scripts that the server knows by their SHA-1. What a new one costs does not depend on how many there are.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use arc_swap::ArcSwapOption;
use ferric_lua::{ByDigest, Digest};

use super::{MAX_BYTES, Script};

/// Scripts that EVAL has brought are forgotten when there are more than so many, one that was not used for long first, as
/// Redis does since 7.4; those of SCRIPT LOAD stay.
const MAX_EVALUATED: usize = 500;

/// Scripts by their digests.
#[derive(Default)]
pub(super) struct Known {
    scripts: HashMap<Digest, Arc<Script>, ByDigest>,
    /// Those that EVAL has brought, with the use that was their last one when they came here; also those that SCRIPT LOAD
    /// has brought since.
    evaluated: VecDeque<(Arc<Script>, u64)>,
    /// How many of them nobody has loaded.
    unloaded: usize,
    /// What all take, in bytes.
    bytes: usize,
}

impl Known {
    pub(super) fn get(&self, digest: &Digest) -> Option<&Arc<Script>> {
        self.scripts.get(digest)
    }

    pub(super) fn all(&self) -> Vec<Arc<Script>> {
        self.scripts.values().cloned().collect()
    }

    /// How many there are, and what they take, in bytes.
    pub(super) fn figures(&self) -> (usize, usize) {
        (self.scripts.len(), self.bytes)
    }

    /// Adds a script, which may be forgotten again; the one that is there, if others have added it meanwhile.
    ///
    /// # Errors
    /// The error line: there is no room for it.
    pub(super) fn add(&mut self, script: Script) -> Result<Arc<Script>, Vec<u8>> {
        if let Some(known) = self.scripts.get(&script.digest) {
            return Ok(Arc::clone(known));
        }
        if self.bytes + script.bytes() > MAX_BYTES {
            return Err(b"OOM the script cache is full; clear it with SCRIPT FLUSH".to_vec());
        }
        if self.unloaded >= MAX_EVALUATED {
            self.forget_one();
        }
        let script = Arc::new(script);
        self.bytes += script.bytes();
        self.unloaded += 1;
        self.evaluated.push_back((Arc::clone(&script), script.used.load(Relaxed)));
        self.scripts.insert(script.digest, Arc::clone(&script));
        Ok(script)
    }

    /// Has a script stay until all are forgotten.
    pub(super) fn keep(&mut self, script: &Arc<Script>) {
        // It may have been forgotten since it was found, and another one with its text be here.
        if let Some(known) = self.scripts.get(&script.digest) {
            self.unloaded -= usize::from(!known.loaded.swap(true, Relaxed));
            return;
        }
        script.loaded.store(true, Relaxed);
        script.forgotten.store(false, Relaxed);
        self.bytes += script.bytes();
        self.scripts.insert(script.digest, Arc::clone(script));
    }

    /// Forgets the first script that nobody has loaded, nor used since it came to the end of the line: those that were
    /// used go there again.
    fn forget_one(&mut self) {
        while let Some((script, seen)) = self.evaluated.pop_front() {
            let used = script.used.load(Relaxed);
            if script.loaded.load(Relaxed) {
                continue;
            }
            if used != seen {
                self.evaluated.push_back((script, used));
                continue;
            }
            self.scripts.remove(&script.digest);
            script.forgotten.store(true, Relaxed);
            self.bytes -= script.bytes();
            self.unloaded -= 1;
            return;
        }
    }
}

impl Drop for Known {
    fn drop(&mut self) {
        self.scripts.values().for_each(|script| script.forgotten.store(true, Relaxed));
    }
}

/// The scripts that EVAL has run lately: a text that is one of them needs no digest.
pub(super) struct Recent([ArcSwapOption<Script>; Recent::PLACES]);

impl Recent {
    const PLACES: usize = 64;

    pub(super) fn new() -> Recent {
        Recent(std::array::from_fn(|_| ArcSwapOption::empty()))
    }

    /// The only place where a text may be, by its length and its middle: texts begin and end alike.
    fn place(&self, source: &[u8]) -> &ArcSwapOption<Script> {
        let middle = source.get(source.len() / 2).copied().unwrap_or_default();
        &self.0[(source.len() + 7 * usize::from(middle)) % Recent::PLACES]
    }

    /// The script with this text, if it is here and still known.
    pub(super) fn find(&self, source: &[u8]) -> Option<Arc<Script>> {
        let found = self.place(source).load_full()?;
        (*found.source == *source && !found.forgotten.load(Relaxed)).then_some(found)
    }

    pub(super) fn add(&self, script: &Arc<Script>) {
        /// Longer ones would keep much memory here after they are forgotten, in bytes.
        const LONGEST: usize = 64 << 10;
        if script.source.len() <= LONGEST {
            self.place(&script.source).store(Some(Arc::clone(script)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(known: &mut Known, number: u64) -> Arc<Script> {
        let text = format!("return {number}");
        let script = Script::new(text.as_bytes(), Digest::of(text.as_bytes())).expect("a script");
        script.used.store(number, Relaxed);
        known.add(script).expect("there is room")
    }

    #[test]
    fn scripts_that_were_used_or_loaded_stay() {
        let (mut known, count) = (Known::default(), MAX_EVALUATED as u64);
        let (used, loaded) = (add(&mut known, 0), add(&mut known, 1));
        known.keep(&loaded);
        known.keep(&loaded);
        for number in 2..count * 3 {
            add(&mut known, number);
            used.used.store(number, Relaxed);
        }
        assert_eq!(known.figures().0, MAX_EVALUATED + 1);
        assert!([&used, &loaded].iter().all(|script| known.get(&script.digest).is_some()));
        let oldest = Digest::of(format!("return {}", count * 2).as_bytes());
        assert!(known.get(&oldest).is_none());
        let bytes: usize = known.scripts.values().map(|script| script.bytes()).sum();
        assert_eq!(known.figures().1, bytes);
    }

    #[test]
    fn a_script_stays_that_was_forgotten_and_came_again_while_it_was_loaded() {
        let (mut known, count) = (Known::default(), MAX_EVALUATED as u64);
        let found = add(&mut known, 0);
        (1..=count).for_each(|number| drop(add(&mut known, number)));
        assert!(known.get(&found.digest).is_none());
        add(&mut known, 0);
        known.keep(&found);
        (count + 1..count * 3).for_each(|number| drop(add(&mut known, number)));
        assert!(known.get(&found.digest).is_some());
    }

    #[test]
    fn a_recent_script_is_found_by_its_text_while_it_is_known() {
        let (mut known, recent) = (Known::default(), Recent::new());
        let script = add(&mut known, 7);
        assert!(recent.find(b"return 7").is_none());
        recent.add(&script);
        assert!(recent.find(b"return 7").is_some_and(|found| Arc::ptr_eq(&found, &script)));
        assert!(recent.find(b"return 8").is_none());
        drop(known);
        assert!(recent.find(b"return 7").is_none());
    }

    #[test]
    fn a_script_is_there_once() {
        let mut known = Known::default();
        let (first, second) = (add(&mut known, 7), add(&mut known, 7));
        assert!(Arc::ptr_eq(&first, &second));
        assert_eq!(known.figures().0, 1);
    }
}
