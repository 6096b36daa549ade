//! The list of corrupt files, and the scrub's queue of suspect segments.
//!
//! A reader that fails only makes its segment a suspect. The scrub then verifies it, so a transient
//! error, such as a lack of descriptors, does not get onto the list.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use ferric_runtime::sync::{Condvar, Mutex};

use crate::Lsn;
use crate::format::error::Corruption;
use crate::format::names::{CHECKPOINT_PREFIX, LIST};
use crate::log::Files;
use crate::log::files::start_of;
use crate::log::remote_file::RemoteFile;
use crate::store::core::Core;

/// The scrub's progress since the store was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubStatus {
    /// The highest ticket of [`crate::Engine::scrub_now`] whose pass has ended.
    pub finished: u64,
    /// Bytes of segments that the latest pass has verified.
    pub pass_done: u64,
    /// Bytes of segments that the latest pass covers.
    pub pass_total: u64,
    /// Why the latest pass had to skip a file, if it did.
    pub error: Option<String>,
    /// Bytes read by all passes.
    pub bytes: u64,
    /// When the last complete pass ended, even before the store was opened. Unix seconds, or 0.
    pub completed_s: u64,
    /// Corrupt hints, checkpoints and segment lists that were rewritten.
    pub rewritten: u64,
}

/// State that the scrub thread shares with other threads. Its lock is a leaf.
#[derive(Default)]
pub(crate) struct Scrub {
    pub state: Mutex<State>,
    pub wake: Condvar,
}

#[derive(Default)]
pub(crate) struct State {
    /// By segment number; `None` stands for the rest of the store.
    pub findings: BTreeMap<Option<u64>, Corruption>,
    /// Numbers of the segments that are to be verified at once.
    pub suspects: BTreeSet<u64>,
    /// Whether the manifest, the segment list and the checkpoints are to be verified at once.
    pub suspects_metadata: bool,
    /// The last ticket issued.
    pub requested: u64,
    /// The state has changed since the thread last checked it.
    pub is_woken: bool,
    pub status: ScrubStatus,
}

impl Scrub {
    pub(crate) fn update<R>(&self, change: impl FnOnce(&mut State) -> R) -> R {
        let mut state = self.state.lock();
        state.is_woken = true;
        self.wake.notify_all();
        change(&mut state)
    }

    /// Wakes the thread so that it sees that the store is closing.
    pub(crate) fn stop(&self) {
        self.update(|_| {});
    }
}

impl Core {
    /// Reports a failed read at this address. Its segment is verified at once.
    pub(crate) fn suspect(&self, address: Lsn) {
        if let Some(number) = self.log.segments.number_of(address) {
            let file = self.log.segments.file(number);
            file.as_deref().and_then(RemoteFile::of).inspect(|remote| remote.forget_cached());
            self.health.scrub().update(|state| state.suspects.insert(number));
        }
    }

    /// Whether the segment with this address is known to be corrupt.
    pub(crate) fn is_corrupt_at(&self, address: Lsn) -> bool {
        let number = self.log.segments.number_of(address);
        number.is_some() && self.health.scrub().state.lock().findings.contains_key(&number)
    }

    /// Records corruption in a segment or elsewhere, and logs it once if `should_log`. Triggers a
    /// search for the affected keys.
    pub(crate) fn note_corruption(
        &self,
        segment: Option<u64>,
        corruption: Corruption,
        should_log: bool,
    ) {
        let text = corruption.to_string();
        let known = self.health.scrub().update(|state| state.findings.insert(segment, corruption));
        if known.is_none() && should_log {
            ::log::error!("{text}");
        }
        segment.into_iter().for_each(|number| self.health.confirm(number));
    }

    /// The corrupt files that are still part of the store.
    pub(crate) fn corruption(&self) -> Vec<Corruption> {
        let segments: Vec<u64> =
            self.health.scrub().state.lock().findings.keys().flatten().copied().collect();
        let is_gone = |number: &u64| self.log.segments.state(*number).is_none();
        let gone: Vec<u64> = segments.into_iter().filter(is_gone).collect();
        let findings = &mut self.health.scrub().state.lock().findings;
        findings.retain(|segment, _| segment.is_none_or(|number| !gone.contains(&number)));
        findings.values().cloned().collect()
    }

    pub(crate) fn scrub_status(&self) -> ScrubStatus {
        self.health.scrub().state.lock().status.clone()
    }

    pub(crate) fn report(&self, files: &Files, corruption: Corruption) {
        let name = corruption.file.file_name().unwrap_or_default().to_string_lossy();
        if name == LIST || name.starts_with(CHECKPOINT_PREFIX) {
            return self.health.scrub().update(|state| state.suspects_metadata = true);
        }
        let segment = start_of(Path::new(&*name), files.shift).map(|it| it >> files.shift);
        let file = segment.map_or(corruption.file, |number| files.path_of(number));
        self.note_corruption(segment, Corruption { file, ..corruption }, true);
    }
}
