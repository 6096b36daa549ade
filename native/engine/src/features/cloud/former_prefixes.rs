//! The prefixes that a data directory has left, because it is a copy or was fenced.
//!
//! Their objects may be another directory's, so they are only read. Taking over fences their
//! owner, and lets this directory delete the objects that nothing needs any more.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::client::Session;
use super::owner::epoch_name;
use super::tier::{CloudTier, Failure};
use crate::format::origin::{Marker, TIER_MARKER};
use crate::format::stub::prefix;

/// A marker holds the directory's own prefix, and two values for each former one. The objects
/// under any further prefix stay in the bucket.
const MAX_PREFIXES: usize = (Marker::MAX_VALUES - 1) / 2;

/// The IDs of the former prefixes, and whether each has been taken over.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct FormerPrefixes(BTreeMap<u64, bool>);

impl FormerPrefixes {
    /// Reads the marker, if there is one. Also returns whether it was written in another directory,
    /// in which case nothing counts as taken over.
    pub(super) fn read(tier: &CloudTier) -> Result<Option<(FormerPrefixes, bool)>, Failure> {
        let Some(marked) = tier.marker().read()? else { return Ok(None) };
        let pairs =
            marked.values.get(1..).unwrap_or_default().as_chunks::<2>().0.iter().take(MAX_PREFIXES);
        let mut former =
            FormerPrefixes(pairs.map(|it| (it[0], it[1] != 0 && !marked.is_copy)).collect());
        marked.values.first().filter(|_| marked.is_copy).inspect(|id| former.add(**id));
        Ok(Some((former, marked.is_copy)))
    }

    pub(super) fn write(&self, tier: &CloudTier, own: u64) -> Result<(), Failure> {
        let pairs = self.0.iter().flat_map(|(id, is_taken)| [*id, u64::from(*is_taken)]);
        Ok(tier.marker().write(&[own].into_iter().chain(pairs).collect::<Vec<u64>>())?)
    }

    pub(super) fn add(&mut self, id: u64) {
        if self.0.len() < MAX_PREFIXES {
            self.0.insert(id, false);
        }
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.0.remove(&id);
    }

    /// The prefixes that have been taken over, in which this directory may delete, or else the
    /// others.
    pub(super) fn ids(&self, is_taken: bool) -> Vec<u64> {
        self.0.iter().filter(|it| *it.1 == is_taken).map(|it| *it.0).collect()
    }

    /// Creates the next epoch of each prefix, so that its owner leaves it.
    pub(super) fn take_over(&mut self, session: Session<'_>) -> Result<(), Failure> {
        for id in self.ids(false) {
            let epochs = session.list(&format!("{}/epochs", prefix(id)))?;
            let last =
                epochs.iter().filter_map(|it| it.name.rsplit('/').next()?.parse().ok()).max();
            match last {
                // If the name is taken, its owner has just restarted.
                Some::<u64>(last)
                    if !session.create(&epoch_name(id, last + 1), Arc::new([0; 8]))? =>
                {
                    return Err(Failure::Other(format!("{} was claimed meanwhile", prefix(id))));
                }
                Some(_) => _ = self.0.insert(id, true),
                None => self.remove(id),
            }
        }
        Ok(())
    }
}

impl CloudTier {
    pub(super) fn marker(&self) -> Marker {
        Marker::new(Arc::clone(&self.io), &self.dir, TIER_MARKER)
    }

    /// Makes this directory the owner of the prefixes that it was copied from. Blocks.
    ///
    /// # Errors
    /// The bucket or the disk has failed. It can be repeated.
    pub fn take_over(&self) -> Result<(), String> {
        if !self.is_in_use() {
            return Ok(());
        }
        let outcome = match self.id.load(Ordering::Relaxed) {
            0 => Err(Failure::Other("it has not reached its bucket yet".into())),
            _ => self.owner.lock().take_over(self, self.client.session(&|| false)),
        };
        outcome.map_err(|error| format!("the cloud tier at {}: {error}", self.location))
    }
}
