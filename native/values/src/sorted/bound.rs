//! Boundaries in the order of a sorted set.

use std::cmp::Ordering;

/// A boundary between two neighbouring entries: every entry is either before or after it.
#[derive(Clone, Copy, Debug)]
pub enum Bound<'a> {
    /// Before or after the entries with this score.
    Score {
        /// The score.
        score: f64,
        /// After them.
        after: bool,
    },
    /// Before or after the entry with this score and member, which need not exist.
    Entry {
        /// The score.
        score: f64,
        /// The member.
        member: &'a [u8],
        /// After the entry.
        after: bool,
    },
    /// A lexicographic boundary, for a set whose scores are all equal.
    Lex {
        /// The member.
        limit: Limit<'a>,
        /// After the member itself.
        after: bool,
    },
}

/// An end of a range of members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Limit<'a> {
    /// Less than every member: `-`.
    Lowest,
    /// A member.
    Member(&'a [u8]),
    /// Greater than every member: `+`.
    Highest,
}

impl Bound<'_> {
    /// Whether the bound comes after an entry. `member` is called only if the score does not
    /// decide.
    #[inline]
    pub fn is_after<'m>(&self, score: f64, member: impl FnOnce() -> &'m [u8]) -> bool {
        match *self {
            Bound::Score { score: limit, after } => score < limit || after && score == limit,
            Bound::Entry { score: limit, member: key, after } => {
                score < limit
                    || score == limit
                        && match member().cmp(key) {
                            Ordering::Less => true,
                            Ordering::Equal => after,
                            Ordering::Greater => false,
                        }
            }
            Bound::Lex { limit, after } => {
                let order = Limit::Member(member()).cmp(&limit);
                order == Ordering::Less || after && order == Ordering::Equal
            }
        }
    }
}

/// The order of entries: by score, then by member. Both zeros are the same score.
#[inline]
pub fn order(a: (f64, &[u8]), b: (f64, &[u8])) -> Ordering {
    a.0.partial_cmp(&b.0).unwrap_or(Ordering::Equal).then_with(|| a.1.cmp(b.1))
}
