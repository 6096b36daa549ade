//! Hits and their order, which is the same within an index and when results are merged.

use std::cmp::Ordering;
use std::sync::Arc;

/// A matching document.
#[derive(Clone, Debug, PartialEq)]
pub struct Hit {
    /// Its key.
    pub key: Arc<[u8]>,
    /// Its relevance, if the request needs it.
    pub score: f64,
    /// Its distance for each vector clause of the query, unless it is outside the radius.
    pub distances: Vec<Option<f32>>,
    /// Its value of the `SORTBY` field.
    pub sort_key: Option<SortKey>,
    /// Its place in the order in which its index received the documents, which breaks ties.
    pub sequence: u64,
}

/// A value by which hits are sorted.
#[derive(Clone, Debug, PartialEq)]
pub enum SortKey {
    /// A JSON null.
    Null,
    /// Of a numeric field, or a distance.
    Number(f64),
    /// Of any other field.
    Text(Box<[u8]>),
}

/// A borrowed [`SortKey`]. Numbers are never NaN.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(crate) enum SortValue<'a> {
    Null,
    Number(f64),
    Text(&'a [u8]),
}

impl SortKey {
    pub(crate) fn value(&self) -> SortValue<'_> {
        match self {
            SortKey::Null => SortValue::Null,
            SortKey::Number(number) => SortValue::Number(*number),
            SortKey::Text(text) => SortValue::Text(text),
        }
    }
}

impl From<SortValue<'_>> for SortKey {
    fn from(value: SortValue<'_>) -> SortKey {
        match value {
            SortValue::Null => SortKey::Null,
            SortValue::Number(number) => SortKey::Number(number),
            SortValue::Text(text) => SortKey::Text(text.into()),
        }
    }
}

impl SortValue<'_> {
    /// Missing values come last in both directions.
    #[inline]
    pub fn compare(a: Option<Self>, b: Option<Self>, descending: bool) -> Ordering {
        match (a, b) {
            (Some(a), Some(b)) => {
                let ordering = a.partial_cmp(&b).unwrap_or(Ordering::Equal);
                if descending { ordering.reverse() } else { ordering }
            }
            _ => a.is_none().cmp(&b.is_none()),
        }
    }
}

/// Everything that decides a hit's place.
#[derive(Clone, Copy)]
pub(crate) struct Rank<'a> {
    pub sort_value: Option<SortValue<'a>>,
    pub score: f64,
    /// For the `KNN` clause.
    pub distance: Option<f32>,
    pub sequence: u64,
}

/// Ties go to the document that was written first, or last in a descending order, as in Redis.
#[derive(Clone, Copy)]
pub(crate) enum Order {
    SortKey {
        descending: bool,
    },
    /// By score, and then by distance.
    Relevance,
    Distance,
}

impl Order {
    #[inline]
    pub fn compare(self, a: &Rank<'_>, b: &Rank<'_>) -> Ordering {
        let by_distance = || a.distance.partial_cmp(&b.distance).unwrap_or(Ordering::Equal);
        let by_sequence = a.sequence.cmp(&b.sequence);
        match self {
            Order::SortKey { descending } => {
                SortValue::compare(a.sort_value, b.sort_value, descending).then(if descending {
                    by_sequence.reverse()
                } else {
                    by_sequence
                })
            }
            Order::Relevance => {
                b.score.total_cmp(&a.score).then_with(by_distance).then(by_sequence)
            }
            Order::Distance => by_distance().then(by_sequence),
        }
    }
}
