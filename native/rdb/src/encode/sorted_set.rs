//! Sorted sets.

use super::Writer;
use crate::ValueType;
use crate::packed::listpack::Builder;

impl Writer {
    /// A sorted set of `len` members that Redis keeps as a skiplist, given from the highest score
    /// to the lowest.
    pub fn sorted_set<'a>(
        &mut self,
        len: usize,
        descending: impl IntoIterator<Item = (&'a [u8], f64)>,
    ) {
        self.begin_sorted_set(len);
        descending.into_iter().for_each(|(member, score)| self.scored_member(member, score));
    }

    /// Begins a [`Writer::sorted_set`].
    pub fn begin_sorted_set(&mut self, len: usize) {
        self.begin(ValueType::SortedSet2);
        self.put_count(len as u64);
    }

    /// The next entry of a [`Writer::sorted_set`].
    pub fn scored_member(&mut self, member: &[u8], score: f64) {
        self.put_string(member);
        self.put_u64_le(score.to_bits());
    }

    /// A small sorted set, given from the lowest score to the highest; scores as Redis prints them.
    pub fn small_sorted_set<M: AsRef<[u8]>, S: AsRef<[u8]>>(
        &mut self,
        ascending: impl IntoIterator<Item = (M, S)>,
    ) {
        let mut pack = Builder::default();
        for (member, score) in ascending {
            pack.push(member.as_ref());
            pack.push(score.as_ref());
        }
        if !pack.is_portable() {
            let texts = pack.into_texts();
            let score = |text| str::from_utf8(text).ok().and_then(|it| it.parse().ok());
            let members = texts.as_chunks::<2>().0.iter().rev();
            let members = members.map(|it| (&it[0][..], score(&it[1]).expect("a printed score")));
            return self.sorted_set(members.len(), members);
        }
        self.begin(ValueType::SortedSetListpack);
        self.put_string(&pack.finish());
    }
}
