//! Writing and applying a map's deltas. The module's parent specifies them.

use std::sync::Arc;

use ferric_engine::{Malformed, prefetch};
use smallvec::SmallVec;

use super::block::{LeafSpec, PageRef, Run};
use super::changes::{Item, State};
use super::image::{put_leaf, put_patch, read_leaves, read_patch};
use super::{Map, Place};
use crate::page::{put_word, read_word};
use crate::wire::{Reader, put_bytes, put_number};

const PATCH: u8 = 3;
const REWRITE: u8 = 4;

/// Changes whose places are searched together.
const BATCH: usize = 8;
/// Enough for a change of a short element and of its entry in an index.
const FIRST_CAPACITY: usize = 128;

/// Changes of entries. Applying them reads no page, so the caller has to know which keys exist.
#[derive(Default)]
pub struct Delta(Vec<u8>);

impl Delta {
    /// Adds an entry for a key that has none.
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        self.put(State::Added, key, Some(value));
    }

    /// Replaces the value of an entry.
    pub fn update(&mut self, key: &[u8], value: &[u8]) {
        self.put(State::Updated, key, Some(value));
    }

    /// Removes an entry.
    pub fn remove(&mut self, key: &[u8]) {
        self.put(State::Removed, key, None);
    }

    fn put(&mut self, state: State, key: &[u8], value: Option<&[u8]>) {
        let len = key.len() + value.map_or(0, <[u8]>::len) + 8;
        self.0.reserve(if self.0.is_empty() { len.max(FIRST_CAPACITY) } else { len });
        self.0.push(state as u8);
        put_bytes(&mut self.0, key);
        value.into_iter().for_each(|value| put_bytes(&mut self.0, value));
    }

    /// The bytes so far.
    pub fn as_slice(&self) -> &[u8] {
        &self.0
    }

    /// The bytes.
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

fn step(code: u8, family: u64, block: usize, count: usize) -> Vec<u8> {
    let mut out = vec![code];
    put_word(&mut out, family);
    put_number(&mut out, block as u64);
    put_number(&mut out, count as u64);
    out
}

/// The delta that moves the first `count` changes of a block to a patch.
pub(super) fn patch(family: u64, block: usize, count: usize, page: PageRef) -> Vec<u8> {
    let mut out = step(PATCH, family, block, count);
    put_patch(&mut out, page);
    out
}

/// The delta that replaces runs of a block's leaves.
pub(super) fn rewrite(family: u64, block: usize, runs: &[Run<'_>]) -> Vec<u8> {
    let mut out = step(REWRITE, family, block, runs.len());
    for (old, new) in runs {
        [old.start, old.len(), new.len()]
            .into_iter()
            .for_each(|it| put_number(&mut out, it as u64));
        new.iter().for_each(|leaf| put_leaf(&mut out, *leaf));
    }
    out
}

fn read_run<'d>(reader: &mut Reader<'d>) -> Result<Run<'d>, Malformed> {
    let (start, count) = (reader.size()?, reader.size()?);
    let mut leaves: Vec<LeafSpec<'d>> = Vec::new();
    read_leaves(reader, &mut leaves)?;
    Ok((start..start.checked_add(count).ok_or(Malformed)?, leaves))
}

fn read_item<'d>(state: State, reader: &mut Reader<'d>) -> Result<Item<'d>, Malformed> {
    let key = reader.bytes()?;
    Ok(Item { state, key, value: if state == State::Removed { &[] } else { reader.bytes()? } })
}

/// Passes the keys that a delta changes to `visit`, with their values unless they are removed.
///
/// # Errors
/// The delta is malformed, or the error of `visit`.
pub fn each_change(
    delta: &[u8],
    mut visit: impl FnMut(&[u8], Option<&[u8]>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let mut reader = Reader::new(delta);
    while !reader.is_empty() {
        let code = reader.byte()?;
        if let Some(state) = State::of(code) {
            let item = read_item(state, &mut reader)?;
            visit(item.key, item.live_value())?;
            continue;
        }
        let (_family, _block, count) = (read_word(&mut reader)?, reader.size()?, reader.size()?);
        match code {
            PATCH => _ = read_patch(&mut reader)?,
            REWRITE => (0..count).try_for_each(|_| read_run(&mut reader).map(drop))?,
            _ => return Err(Malformed),
        }
    }
    Ok(())
}

impl Map {
    /// Applies a delta.
    ///
    /// # Errors
    /// It is malformed, or does not fit the map.
    pub fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed> {
        let mut reader = Reader::new(delta);
        let mut batch = SmallVec::<Item<'_>, BATCH>::new();
        while !reader.is_empty() {
            let code = reader.byte()?;
            let state = State::of(code);
            if state.is_none() || batch.len() == BATCH {
                self.change_all(&batch)?;
                batch.clear();
            }
            match state {
                Some(state) => batch.push(read_item(state, &mut reader)?),
                None => self.replace_pages(code, &mut reader)?,
            }
        }
        self.change_all(&batch)
    }

    /// Makes up to [`BATCH`] changes, which move no leaf. Each pass requests the memory for the
    /// next one, so that the cache misses of all changes overlap.
    fn change_all(&mut self, items: &[Item<'_>]) -> Result<(), Malformed> {
        let places = &mut [Place { block: 0, leaf: 0 }; BATCH][..items.len()];
        for (place, item) in places.iter_mut().zip(items) {
            place.block = self.block_of(item.key);
            prefetch(self.block(*place));
        }
        places.iter().for_each(|place| self.block(*place).prefetch());
        let mut runs = [None; BATCH];
        for ((place, item), run) in places.iter_mut().zip(items).zip(&mut runs) {
            let block = self.block(*place);
            *run = block.changes.near(item.key).inspect(|&run| prefetch(run));
            place.leaf = block.leaf_of(item.key);
            prefetch(&raw const block.leaves[place.leaf]);
        }
        runs.iter().flatten().for_each(|run| run.prefetch());
        items.iter().zip(places).try_for_each(|(item, place)| self.change(*item, *place))
    }

    fn change(&mut self, item: Item<'_>, place: Place) -> Result<(), Malformed> {
        let step: i8 = match item.state {
            State::Added => 1,
            State::Updated => 0,
            State::Removed => -1,
        };
        let Place { block: at, leaf } = place;
        let section = item.key.first().and_then(|&it| self.lens.get_mut(usize::from(it)));
        let (section, slot) = (section.ok_or(Malformed)?, &mut self.blocks[at]);
        let old = (slot.len, slot.density());
        let block = Arc::make_mut(&mut slot.block);
        let len = block.leaves[leaf].len.checked_add_signed(step.into()).ok_or(Malformed)?;
        *section = section.checked_add_signed(step.into()).ok_or(Malformed)?;
        let image_len = block.changes.image_len();
        let makes_stale = !block.changes.record(item)? && item.state != State::Added;
        self.size.image = self.size.image - image_len + block.changes.image_len();
        let leaf = &mut block.leaves[leaf];
        let was_stale = leaf.stale_bytes();
        (leaf.len, leaf.stale) = (len, leaf.stale.saturating_add(makes_stale.into()));
        let stale = leaf.stale_bytes();
        slot.stale = slot.stale - was_stale + stale;
        self.dirty.stale = self.dirty.stale - was_stale + stale;
        slot.len = slot.len.wrapping_add_signed(step.into());
        let before = std::mem::replace(&mut slot.dirty, block.changes.weight());
        self.dirty.total = self.dirty.total - before + slot.dirty;
        if len <= 1 {
            slot.emptied = block.emptied_bytes();
        }
        // An upper bound until the next write-back.
        self.dirty.densest = self.dirty.densest.max(slot.density());
        self.spans.update(&self.blocks, at, old);
        Ok(())
    }

    fn replace_pages(&mut self, code: u8, reader: &mut Reader<'_>) -> Result<(), Malformed> {
        let (family, at, count) = (read_word(reader)?, reader.size()?, reader.size()?);
        let block = &self.blocks.get(at).ok_or(Malformed)?.block;
        if family == 0 || self.family != 0 && family != self.family {
            return Err(Malformed);
        }
        let mut blocks = match code {
            PATCH => vec![block.with_patch(count, read_patch(reader)?)?],
            REWRITE => {
                let runs: Result<Vec<_>, _> = (0..count).map(|_| read_run(reader)).collect();
                block.rewritten(&runs?)?
            }
            _ => return Err(Malformed),
        };
        if at > 0 && blocks.iter().all(|block| block.is_vacant() && block.len() == 0) {
            blocks.clear();
        }
        self.family = family;
        let (old, shift) = (self.rewritten.clone(), |it: usize| it + blocks.len() - 1);
        if old.contains(&at) {
            self.rewritten = old.start..shift(old.end);
        } else if code == REWRITE && blocks.iter().any(|block| !block.patches.is_empty()) {
            self.rewritten = at..at + blocks.len();
        } else if at < old.start {
            self.rewritten = shift(old.start)..shift(old.end);
        }
        self.replace_blocks(at..at + 1, blocks);
        Ok(())
    }
}
