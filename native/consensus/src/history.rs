//! The terms of a log, each with a random ID, by which members tell whether their logs are the same.
//!
//! Raft identifies a frame by its number and term. That holds only while no disk goes back in time:
//! a member that was restored from a copy can help elect a second leader for a term, or one that
//! lacks committed frames.

use std::sync::Arc;

use crate::frame::FrameId;

/// A history has at most this many terms. Older ones are forgotten, and cannot be compared.
pub const MAX_TERMS: usize = 100;
/// The encoded length of a term: its first frame's number and term, its ID, and a byte of flags.
const TERM_BYTES: usize = 25;

/// The beginning of a term in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermStart {
    /// Its first frame. For the oldest term of a history, that may be only the first known one.
    pub first: FrameId,
    /// Drawn by the term's leader. 0 if it is unknown, as for a leader of release 0.2.0.
    pub id: u64,
    /// The leader was elected without some voters, and needed the vote of a member that no leader
    /// had confirmed since its start. If that member was rolled back, the leader lacks frames.
    pub is_doubtful: bool,
}

impl TermStart {
    pub(crate) fn unknown(first: FrameId) -> TermStart {
        TermStart { first, id: 0, is_doubtful: false }
    }

    fn differs_from(&self, other: &TermStart) -> bool {
        self.first.term != other.first.term || self.id != other.id && self.id.min(other.id) != 0
    }
}

/// The latest terms of a log, from the oldest on. Cheap to clone.
#[derive(Clone, Debug, Default, Eq)]
pub struct History(Arc<[TermStart]>);

impl PartialEq for History {
    fn eq(&self, other: &History) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

impl FromIterator<TermStart> for History {
    fn from_iter<T: IntoIterator<Item = TermStart>>(terms: T) -> History {
        let terms: Vec<TermStart> = terms.into_iter().collect();
        History(terms[terms.len().saturating_sub(MAX_TERMS)..].into())
    }
}

impl History {
    /// The terms.
    #[must_use]
    pub fn terms(&self) -> &[TermStart] {
        &self.0
    }

    /// The term of the frame with this number, unless it is forgotten. The last term has no end.
    #[must_use]
    pub fn at(&self, number: u64) -> Option<&TermStart> {
        self.0[..self.0.partition_point(|term| term.first.number <= number)].last()
    }

    /// The term with this number, if the log has frames of it.
    #[must_use]
    pub fn term(&self, term: u64) -> Option<&TermStart> {
        self.0.binary_search_by_key(&term, |it| it.first.term).ok().map(|at| &self.0[at])
    }

    /// Whether this log provably does not continue `other` up to its frame `committed`.
    ///
    /// This log must be at least as up to date as that frame, or it may only be lagging.
    #[must_use]
    pub fn excludes(&self, other: &History, committed: FrameId) -> bool {
        let lacks_frame = match self.at(committed.number) {
            Some(term) => term.first.term != committed.term,
            None => self.0.first().is_some_and(|oldest| oldest.first.term < committed.term),
        };
        lacks_frame || self.contradicts(other, committed.term)
    }

    /// Whether a term from `from` on has had another leader in `other`.
    pub(crate) fn contradicts(&self, other: &History, from: u64) -> bool {
        let mut recent = other.0.iter().rev().take_while(|it| it.first.term >= from);
        recent.any(|theirs| self.term(theirs.first.term).is_some_and(|it| it.differs_from(theirs)))
    }

    /// The number of the first frame that is known to differ between the two logs.
    pub(crate) fn first_difference(&self, other: &History) -> Option<u64> {
        let differs = |number: &u64| {
            self.at(*number).zip(other.at(*number)).is_some_and(|(own, it)| own.differs_from(it))
        };
        self.0.iter().chain(&*other.0).map(|term| term.first.number).filter(differs).min()
    }

    /// This history for a log that has just been opened. `before` is its last compacted frame, and
    /// `starts` has the first remaining frame of each term.
    ///
    /// A term is recorded before its frames are stored, and a log is truncated when it is opened,
    /// so the record may have terms that the log lacks. It lacks those that release 0.2.0 stored.
    pub(crate) fn fitted(&self, before: FrameId, starts: impl Iterator<Item = FrameId>) -> History {
        let mut terms = self.0.to_vec();
        terms.retain(|term| term.first.number <= before.number);
        if before.number > 0 && terms.last().is_none_or(|last| last.first.term != before.term) {
            terms = vec![TermStart::unknown(before)];
        }
        for first in starts.filter(|first| before.number == 0 || first.term != before.term) {
            let recorded = self.term(first.term).filter(|term| term.first == first);
            terms.push(recorded.copied().unwrap_or(TermStart::unknown(first)));
        }
        if terms[..] == self.0[..] { self.clone() } else { terms.into_iter().collect() }
    }

    /// This history after `start` has replaced the frames from its number on.
    pub(crate) fn with(&self, start: TermStart) -> History {
        let earlier = self.0.iter().filter(|term| term.first.number < start.first.number);
        earlier.copied().chain([start]).collect()
    }

    /// Encodes the latest terms that fit in `max_bytes`, after a byte with their count.
    #[must_use]
    pub fn encode_within(&self, max_bytes: usize) -> Vec<u8> {
        let count = self.0.len().min(max_bytes.saturating_sub(1) / TERM_BYTES);
        let mut out = vec![count as u8];
        for TermStart { first, id, is_doubtful } in &self.0[self.0.len() - count..] {
            out.extend([first.number, first.term, *id].into_iter().flat_map(u64::to_le_bytes));
            out.push(u8::from(*is_doubtful));
        }
        out
    }

    /// Encodes all terms.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.encode_within(usize::MAX)
    }

    /// Reads an encoded history at the beginning of `bytes`. `None` if it is malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<History> {
        let (count, rest) = bytes.split_first()?;
        let (encoded, _) = rest.get(..usize::from(*count) * TERM_BYTES)?.as_chunks::<TERM_BYTES>();
        let terms = encoded.iter().map(|term| {
            let (words, flags) = term.as_chunks();
            let [number, term, id] = [0, 1, 2].map(|at| u64::from_le_bytes(words[at]));
            TermStart { first: FrameId { number, term }, id, is_doubtful: flags[0] & 1 == 1 }
        });
        let history: History = terms.collect();
        let is_before = |earlier: &TermStart, later: &TermStart| {
            earlier.first.number < later.first.number && earlier.first.term < later.first.term
        };
        history.0.is_sorted_by(is_before).then_some(history)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(number: u64, term: u64) -> FrameId {
        FrameId { number, term }
    }

    /// From the first frame, the term and the ID of each term.
    fn history(terms: &[(u64, u64, u64)]) -> History {
        let start = |(number, term, id): &(u64, u64, u64)| TermStart {
            first: frame(*number, *term),
            id: *id,
            is_doubtful: false,
        };
        terms.iter().map(start).collect()
    }

    #[test]
    fn a_log_excludes_frames_that_a_later_term_has_replaced() {
        let (old, new) = (history(&[(1, 1, 11)]), history(&[(1, 1, 11), (10, 2, 22)]));
        assert!(!new.excludes(&old, frame(9, 1)));
        assert!(new.excludes(&old, frame(10, 1)));
        assert_eq!(new.first_difference(&old), Some(10));
    }

    #[test]
    fn equal_terms_with_different_ids_exclude_each_other_but_unknown_ids_do_not() {
        let [one, other, unknown] = [22, 33, 0].map(|id| history(&[(1, 1, 11), (10, 2, id)]));
        assert!(one.excludes(&other, frame(9, 1)) && other.excludes(&one, frame(12, 2)));
        assert_eq!(one.first_difference(&other), Some(10));
        assert!(!one.excludes(&unknown, frame(12, 2)) && !unknown.excludes(&one, frame(12, 2)));
    }

    #[test]
    fn forgotten_terms_prove_nothing_unless_the_order_of_terms_is_broken() {
        let terms: Vec<_> = (1..=2 * MAX_TERMS as u64).map(|it| (10 * it, it, it)).collect();
        let long = history(&terms);
        assert_eq!(long.terms().len(), MAX_TERMS);
        assert!(!long.excludes(&history(&[(1, 1, 7)]), frame(500, 1)));
        assert!(long.excludes(&history(&[(1, 900, 7)]), frame(500, 900)));
    }

    #[test]
    fn a_recorded_history_is_fitted_to_the_log_that_is_found() {
        let recorded = history(&[(1, 1, 11), (10, 2, 22), (20, 4, 44)]);
        let fit = |before, starts: &[FrameId]| recorded.fitted(before, starts.iter().copied());
        assert_eq!(fit(frame(12, 2), &[frame(13, 2), frame(20, 4)]), recorded);
        // The last term was recorded, but its frame was not stored.
        assert_eq!(fit(frame(12, 2), &[frame(13, 2)]), history(&[(1, 1, 11), (10, 2, 22)]));
        assert_eq!(fit(frame(0, 0), &[]), History::default());
        assert_eq!(fit(frame(5, 1), &[frame(6, 3)]), history(&[(1, 1, 11), (6, 3, 0)]));
        // Terms between the record and the log are missing.
        assert_eq!(fit(frame(50, 7), &[frame(51, 7)]), history(&[(50, 7, 0)]));
    }

    #[test]
    fn the_latest_terms_are_read_back_and_disorder_is_refused() {
        let doubtful = TermStart { first: frame(20, 4), id: u64::MAX, is_doubtful: true };
        let whole = history(&[(1, 1, 11), (10, 2, 22)]).with(doubtful);
        let bytes = whole.encode();
        assert_eq!(History::decode(&bytes).as_ref(), Some(&whole));
        assert!((0..bytes.len()).all(|len| History::decode(&bytes[..len]).is_none()));
        let latest = History::decode(&whole.encode_within(2 * TERM_BYTES));
        assert_eq!(latest, Some([doubtful].into_iter().collect()));
        assert_eq!(History::decode(&history(&[(10, 2, 1), (1, 3, 1)]).encode()), None);
    }
}
