//! The image of a map's root. The module's parent specifies it.

use std::sync::Arc;
use std::vec::IntoIter;

use ferric_engine::{Image, Malformed};

use super::block::{Block, LeafSpec, MAX_PATCHES, Mark, PageRef};
use super::changes::Item;
use super::{Map, SECTIONS};
use crate::page::{put_word, read_word};
use crate::wire::{Reader, put_bytes, put_number};

/// Introduces the counts of a block's stale entries. No block begins with it: each has a leaf.
const STALE: u8 = 0;

pub(super) fn put_leaf(out: &mut Vec<u8>, leaf: LeafSpec<'_>) {
    put_bytes(out, leaf.first_key);
    put_number(out, leaf.len.into());
    put_number(out, leaf.page.bytes.into());
    if leaf.page.bytes > 0 {
        put_word(out, leaf.page.number);
    }
}

fn read_short(reader: &mut Reader<'_>) -> Result<u32, Malformed> {
    u32::try_from(reader.number()?).map_err(|_| Malformed)
}

/// Reads a count and that many leaves.
pub(super) fn read_leaves<'b>(
    reader: &mut Reader<'b>,
    leaves: &mut Vec<LeafSpec<'b>>,
) -> Result<(), Malformed> {
    for _ in 0..reader.size()? {
        let (first_key, len, bytes) = (reader.bytes()?, read_short(reader)?, read_short(reader)?);
        let number = if bytes > 0 { read_word(reader)? } else { 0 };
        leaves.push(LeafSpec { first_key, page: PageRef { number, bytes }, len });
    }
    Ok(())
}

pub(super) fn put_patch(out: &mut Vec<u8>, page: PageRef) {
    put_word(out, page.number);
    put_number(out, page.bytes.into());
}

pub(super) fn read_patch(reader: &mut Reader<'_>) -> Result<PageRef, Malformed> {
    Ok(PageRef { number: read_word(reader)?, bytes: read_short(reader)? })
}

fn put_block(out: &mut Vec<u8>, block: &Block) {
    put_number(out, block.leaves.len() as u64);
    (0..block.leaves.len()).for_each(|leaf| put_leaf(out, block.spec(leaf)));
    put_number(out, block.patches.len() as u64);
    block.patches.iter().for_each(|patch| put_patch(out, *patch));
    put_number(out, block.marks.len() as u64);
    out.extend(block.marks.iter().flat_map(|mark| mark.0.to_le_bytes()));
    put_number(out, block.changes.len() as u64);
    block.changes.iter().for_each(|change| put_bytes(out, change));
    if block.leaves.iter().any(|leaf| leaf.stale > 0) {
        out.push(STALE);
        block.leaves.iter().for_each(|leaf| put_number(out, leaf.stale.into()));
    }
}

/// `leaves` is a buffer.
fn read_block<'b>(
    reader: &mut Reader<'b>,
    leaves: &mut Vec<LeafSpec<'b>>,
) -> Result<Block, Malformed> {
    leaves.clear();
    read_leaves(reader, leaves)?;
    let mut block = Block::of_leaves(leaves)?;
    block.patches = (0..reader.size()?).map(|_| read_patch(reader)).collect::<Result<_, _>>()?;
    let marks_len = reader.size()?.checked_mul(size_of::<Mark>()).ok_or(Malformed)?;
    let marks = reader.take(marks_len)?.as_chunks().0;
    block.marks = marks.iter().map(|bytes| Mark(u32::from_le_bytes(*bytes))).collect();
    let is_valid = |mark: &Mark| mark.leaf() < leaves.len() && mark.patch() < block.patches.len();
    if block.patches.len() > MAX_PATCHES
        || !block.marks.is_sorted()
        || !block.marks.iter().all(is_valid)
    {
        return Err(Malformed);
    }
    let mut previous = None;
    for _ in 0..reader.size()? {
        let bytes = reader.bytes()?;
        let key = Item::parse(bytes)?.key;
        if previous.map_or(key < block.first_key(0), |previous| key <= previous) {
            return Err(Malformed);
        }
        previous = Some(key);
        block.changes.push(bytes);
    }
    if reader.rest().first() == Some(&STALE) {
        reader.byte()?;
        for leaf in &mut block.leaves {
            leaf.stale = read_short(reader)?;
        }
    }
    Ok(block)
}

impl Map {
    /// Decodes a root from untrusted bytes.
    ///
    /// # Errors
    /// They are not an image.
    pub fn decode(image: &[u8]) -> Result<Map, Malformed> {
        let mut reader = Reader::new(image);
        let family = read_word(&mut reader)?;
        let lens: [usize; SECTIONS] = [reader.size()?, reader.size()?];
        let (mut blocks, mut leaves) = (Vec::<Block>::new(), Vec::new());
        while !reader.is_empty() {
            let block = read_block(&mut reader, &mut leaves)?;
            let first = block.first_key(0);
            let follows = |previous: &Block| {
                previous.first_key(previous.leaves.len() - 1) < first
                    && previous.changes.range(first, None).next().is_none()
            };
            if !blocks.last().map_or(first.is_empty(), follows) {
                return Err(Malformed);
            }
            blocks.push(block);
        }
        let len: usize = blocks.iter().map(Block::len).sum();
        if blocks.is_empty() || lens[0].checked_add(lens[1]) != Some(len) {
            return Err(Malformed);
        }
        Ok(Map::of_blocks(family, lens, blocks))
    }

    /// The root's image, after the bytes `head`.
    pub fn freeze(&self, mut head: Vec<u8>) -> Box<dyn Image> {
        put_word(&mut head, self.family);
        self.lens.iter().for_each(|&len| put_number(&mut head, len as u64));
        let blocks: Vec<_> = self.blocks.iter().map(|slot| Arc::clone(&slot.block)).collect();
        Box::new(Frozen { head, blocks: blocks.into_iter() })
    }
}

/// The part of an image that has not been written.
struct Frozen {
    head: Vec<u8>,
    blocks: IntoIter<Arc<Block>>,
}

impl Image for Frozen {
    fn write(&mut self, out: &mut Vec<u8>, budget: usize) -> bool {
        let end = out.len().saturating_add(budget);
        out.append(&mut self.head);
        for block in self.blocks.by_ref() {
            put_block(out, &block);
            if out.len() >= end {
                break;
            }
        }
        self.blocks.len() > 0
    }
}
