//! Random entries of an index.
//!
//! Hashes are not evenly spread once a client has deleted what a scan returned, so a draw never
//! takes the entry next to a random position. It chooses a table by the number of its entries, and
//! then tries random slots of it.
//!
//! Both choices scale a random fraction, so the same seed nearly always finds the same entry after
//! other keys have changed. A command that restarts for a cold key relies on that.

use fastrand::Rng;

use super::cell::Cell;
use super::slot::Slot;
use super::writer::Index;

/// Maximum tables searched for a sample. Several are needed because `due` may be stale.
const SAMPLED_TABLES: usize = 16;
/// Slots that are tried before the wanted entries of a table are counted.
const MAX_TRIED_SLOTS: usize = 64;

impl Index {
    /// Visits up to `max` adjacent entries of one table, from a random one on. With `expiring`, it
    /// visits only keys that have their own expiry, and may miss them if they are rare.
    pub(crate) fn sample(&self, seed: u64, max: usize, expiring: bool, visit: impl FnMut(Slot)) {
        let mut rng = Rng::with_seed(seed);
        let Some(first) = self.draw_table(&mut rng, expiring) else { return };
        let is_wanted = |slot: &Slot| slot.is_live() && (!expiring || slot.has_own_expiry());
        let start = (first..self.tables())
            .chain(0..first)
            .filter(|&number| self.candidates(number, expiring) > 0)
            .take(SAMPLED_TABLES)
            .map(|number| self.table(number as u32).cells())
            .find_map(|cells| Some((cells, draw_cell(cells, &mut rng, is_wanted)?)));
        let Some((cells, at)) = start else { return };
        let (before, behind) = cells.split_at(at);
        behind.iter().chain(before).map(Cell::load).filter(is_wanted).take(max).for_each(visit);
    }

    /// A uniformly random entry, if the index is not empty.
    pub(crate) fn random(&self, seed: u64) -> Option<Slot> {
        let mut found = None;
        self.sample(seed, 1, false, |slot| found = Some(slot));
        found
    }

    /// The number of a table, with a probability in proportion to its candidates.
    fn draw_table(&self, rng: &mut Rng, expiring: bool) -> Option<usize> {
        let mut weights = (0..self.tables()).map(|number| self.candidates(number, expiring));
        let total = if expiring { weights.clone().sum() } else { self.len() };
        let rank = rng.u64(..total.max(1));
        let mut passed = 0;
        weights.position(|weight| {
            passed += weight;
            rank < passed
        })
    }
}

/// The position of a uniformly random entry among those that are wanted.
fn draw_cell(cells: &[Cell], rng: &mut Rng, is_wanted: impl Fn(&Slot) -> bool) -> Option<usize> {
    let has_wanted = |at: &usize| is_wanted(&cells[*at].load());
    (0..MAX_TRIED_SLOTS).map(|_| rng.usize(..cells.len())).find(has_wanted).or_else(|| {
        let mut wanted = (0..cells.len()).filter(has_wanted);
        let count = wanted.clone().count();
        wanted.nth(rng.usize(..count.max(1)))
    })
}
