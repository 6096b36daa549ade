//! Groups of words that stand for each other.
//!
//! A query looks for all words of a group. The index knows nothing about them, so a change needs no
//! rebuild.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferric_resp::Encoder;

use crate::error::{Error, excerpt, invalid};
use crate::limits::{MAX_GROUPS_PER_WORD, MAX_SYNONYM_BYTES};
use crate::words::fold_word;

pub(crate) struct Group {
    pub name: Vec<u8>,
    pub words: BTreeSet<Vec<u8>>,
}

/// The groups of one word, in the order in which it was added to them.
pub(crate) type Groups = Arc<[Arc<Group>]>;

/// The synonyms of an index. Clones share their data.
///
/// They are stored as *pairs*: a list in which a group's name and one of its words alternate.
#[derive(Clone, Default)]
pub struct Synonyms {
    by_word: Arc<BTreeMap<Vec<u8>, Groups>>,
}

impl Synonyms {
    /// The synonyms that [`Synonyms::add`] has put into `pairs`.
    pub fn of_pairs(pairs: &[Vec<u8>]) -> Synonyms {
        let (pairs, _) = pairs.as_chunks::<2>();
        let mut words: BTreeMap<&[u8], BTreeSet<Vec<u8>>> = BTreeMap::new();
        for [group, word] in pairs {
            words.entry(group).or_default().insert(word.clone());
        }
        let groups: BTreeMap<&[u8], Arc<Group>> = (words.into_iter())
            .map(|(name, words)| (name, Arc::new(Group { name: name.to_vec(), words })))
            .collect();
        let mut by_word: BTreeMap<&[u8], Vec<Arc<Group>>> = BTreeMap::new();
        for [group, word] in pairs {
            by_word.entry(word).or_default().push(Arc::clone(&groups[&group[..]]));
        }
        let by_word = by_word.into_iter().map(|(word, groups)| (word.to_vec(), groups.into()));
        Synonyms { by_word: Arc::new(by_word.collect()) }
    }

    /// Adds the words that a group lacks to `pairs`, for `FT.SYNUPDATE`.
    ///
    /// # Errors
    /// A limit is exceeded. Some of the words may have been added.
    pub fn add(pairs: &mut Vec<Vec<u8>>, group: &[u8], words: &[&[u8]]) -> Result<(), Error> {
        let mut bytes: usize = pairs.iter().map(|it| it.len() + 1).sum();
        let mut members = BTreeSet::new();
        let mut group_counts: BTreeMap<Vec<u8>, usize> = BTreeMap::new();
        for [name, word] in pairs.as_chunks::<2>().0 {
            *group_counts.entry(word.clone()).or_default() += 1;
            members.extend((name == group).then(|| word.clone()));
        }
        for word in words.iter().map(|word| fold_word(word)).filter(|it| members.insert(it.clone()))
        {
            bytes += group.len() + word.len() + 2;
            if bytes > MAX_SYNONYM_BYTES {
                return Err(invalid!("The synonyms are longer than {MAX_SYNONYM_BYTES} bytes"));
            }
            if group_counts.get(&word) >= Some(&MAX_GROUPS_PER_WORD) {
                let word = excerpt(&word);
                return Err(invalid!("`{word}` is in {MAX_GROUPS_PER_WORD} groups already"));
            }
            pairs.extend([group.to_vec(), word]);
        }
        Ok(())
    }

    /// Writes the reply of `FT.SYNDUMP`.
    pub fn write(&self, out: &mut Encoder) {
        out.map(self.by_word.len());
        for (word, groups) in &*self.by_word {
            out.bulk(word);
            out.array(groups.len());
            groups.iter().for_each(|group| out.bulk(&group.name));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_word.is_empty()
    }

    /// The groups of a folded word, if it has any.
    pub(crate) fn groups_of(&self, word: &[u8]) -> Option<&Groups> {
        self.by_word.get(word)
    }
}
