//! The keys that commands name most often (`FERRICSTORE.HOTKEYS`).
//!
//! Commands are sampled only for a while after a query; otherwise they cost one atomic load. The
//! counts are a Misra-Gries summary: memory is bounded, and a key that has more than one in
//! [`MAX_KEYS`] of the samples is always among them.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, keys_of};
use ferric_engine::sort::sort_by_key;
use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

/// One in this many commands is sampled.
const SAMPLE_RATIO: u8 = 8;
/// Maximum number of keys that are counted at a time.
const MAX_KEYS: usize = 1024;
/// Maximum arguments of a sampled command, and maximum bytes that are kept of a key.
const MAX_ARGS: usize = 256;
const KEY_BYTES: usize = 256;
/// How long commands are sampled after a query.
const SAMPLED_MS: u64 = 60_000;
/// Counts that span more time than this are scaled down to half of it, so that old hot keys fade.
const SPAN_MS: u64 = 10_000;

/// A database and a key in it.
type Name = (u16, Box<[u8]>);

/// The counts, and whether sampling is on.
#[derive(Default)]
pub struct HotKeys {
    on: AtomicBool,
    samples: Mutex<Samples>,
}

#[derive(Default)]
struct Samples {
    counts: HashMap<Name, u64>,
    since_ms: u64,
    until_ms: u64,
}

impl HotKeys {
    /// Whether commands are sampled.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.on.load(Relaxed)
    }

    /// Whether to pass the current command to [`HotKeys::count`].
    #[inline]
    pub fn wants_sample(&self) -> bool {
        self.is_on() && fastrand::u8(..SAMPLE_RATIO) == 0
    }

    /// Counts a command's keys. It never waits: the caller may have a shard locked.
    #[cold]
    pub fn count(&self, db: u16, entry: &CommandEntry, args: Args<'_>, now_ms: u64) {
        let Some(mut samples) = self.samples.try_lock() else { return };
        if now_ms > samples.until_ms {
            self.on.store(false, Relaxed);
        } else if args.len() <= MAX_ARGS {
            samples.fade(now_ms);
            for key in keys_of(entry, args).unwrap_or_default() {
                let key = args[key.position];
                samples.add((db, key[..key.len().min(KEY_BYTES)].into()));
            }
        }
    }

    /// Returns the hottest keys with their commands per second, and starts or extends sampling.
    pub fn hottest(&self, count: usize, now_ms: u64) -> Vec<(Name, u64)> {
        let mut samples = self.samples.lock();
        if now_ms > samples.until_ms {
            *samples = Samples { since_ms: now_ms, ..Samples::default() };
        }
        samples.until_ms = now_ms + SAMPLED_MS;
        self.on.store(true, Relaxed);
        samples.fade(now_ms);
        let span_ms = now_ms.saturating_sub(samples.since_ms).max(1);
        let mut all: Vec<(&Name, &u64)> = samples.counts.iter().collect();
        sort_by_key(&mut all, |(_, count)| std::cmp::Reverse(*count));
        let rate = |count: u64| (count * u64::from(SAMPLE_RATIO) * 1000).div_ceil(span_ms);
        all.into_iter().take(count).map(|(name, count)| (name.clone(), rate(*count))).collect()
    }
}

impl Samples {
    fn add(&mut self, name: Name) {
        *self.counts.entry(name).or_default() += 1;
        if self.counts.len() > MAX_KEYS {
            self.lower(|count| count - 1);
        }
    }

    fn fade(&mut self, now_ms: u64) {
        let span_ms = now_ms.saturating_sub(self.since_ms);
        if span_ms > SPAN_MS {
            self.lower(|count| count * (SPAN_MS / 2) / span_ms);
            self.since_ms = now_ms - SPAN_MS / 2;
        }
    }

    fn lower(&mut self, lowered: impl Fn(u64) -> u64) {
        self.counts.retain(|_, count| {
            *count = lowered(*count);
            *count > 0
        });
    }
}

#[cfg(test)]
mod tests {
    use ferric_commands::table::named_by;

    use super::*;

    fn get(hot: &HotKeys, key: &str, now_ms: u64) {
        let args = [b"GET", key.as_bytes()];
        hot.count(3, named_by(&args).expect("GET"), &args, now_ms);
    }

    #[test]
    fn a_hot_key_stands_out_among_many_and_fades() {
        let hot = HotKeys::default();
        assert_eq!(hot.hottest(1, 1000), []);
        for n in 0..20_000 {
            get(&hot, &if n % 20 == 0 { "hot".into() } else { n.to_string() }, 1500);
        }
        assert!(hot.samples.lock().counts.len() <= MAX_KEYS);
        let [((3, key), rate)] = &hot.hottest(1, 2000)[..] else { panic!("one key") };
        assert!(**key == *b"hot" && (7800..=8000).contains(rate), "{rate}");
        assert!((1..10).any(|n| hot.hottest(1, n * 11_000).is_empty()));
    }

    #[test]
    fn sampling_ends_without_queries() {
        let hot = HotKeys::default();
        let samples = || (0..1000).any(|_| hot.wants_sample());
        assert!(!samples());
        hot.hottest(1, 1);
        assert!(samples());
        get(&hot, "late", SAMPLED_MS + 2);
        assert!(!samples());
    }
}
