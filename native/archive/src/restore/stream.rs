//! Downloads a run's chunks in order, several at a time.

use std::collections::VecDeque;

use crate::objects::{Chunk, Folder, PARALLEL};
use crate::{Error, Result};

/// Chunks that are listed at once, and bytes of those that are downloaded together.
const LISTED: usize = 1000;
const BATCH_BYTES: u64 = 64 << 20;

pub(super) struct ChunkStream<'f> {
    folder: &'f Folder,
    /// Chunks of later runs do not continue the snapshot.
    run: u64,
    /// The first frame of the last chunk that was listed.
    cursor: Option<u64>,
    listed: VecDeque<(u64, u64)>,
    fetched: VecDeque<(u64, Result<Vec<u8>>)>,
}

impl<'f> ChunkStream<'f> {
    /// For the frames after a snapshot that ends before the frame `run`.
    pub(super) fn new(folder: &'f Folder, run: u64) -> ChunkStream<'f> {
        ChunkStream { folder, run, cursor: None, listed: VecDeque::new(), fetched: VecDeque::new() }
    }

    /// A chunk that holds `frame`, which must not be lower than in the call before.
    ///
    /// # Errors
    /// That chunk is missing or damaged, or the bucket does not answer.
    pub(super) fn holding(&mut self, frame: u64) -> Result<Chunk> {
        while self.cursor.is_some() && self.peek()?.is_some_and(|first| first <= frame) {
            let Some((first, object)) = self.fetched.pop_front() else { break };
            match object.and_then(|object| self.folder.decode_chunk(first, &object)) {
                Ok(chunk) if frame < chunk.header.to.frame && chunk.header.run <= self.run => {
                    return Ok(chunk);
                }
                Err(error) if first == frame || !error.is_loss() => return Err(error),
                _ => {}
            }
        }
        let Some(header) = self.folder.find_chunk(frame, self.run)? else {
            let name = self.folder.chunk_name(frame);
            return Err(Error::Bucket(ferric_bucket::Error::NotFound(name)));
        };
        self.cursor.get_or_insert(header.from.frame);
        self.folder.chunk(header.from.frame)
    }

    /// The first frame of the next chunk by name.
    fn peek(&mut self) -> Result<Option<u64>> {
        if let (Some(cursor), true) = (self.cursor, self.fetched.is_empty()) {
            if self.listed.is_empty() {
                self.listed = self.folder.chunks_after(cursor, LISTED)?.into();
                self.cursor = self.listed.back().map(|(first, _)| *first).or(self.cursor);
            }
            let (mut firsts, mut bytes) = (Vec::new(), 0);
            while firsts.len() < PARALLEL
                && bytes < BATCH_BYTES
                && let Some((first, size)) = self.listed.pop_front()
            {
                firsts.push(first);
                bytes += size;
            }
            let names: Vec<_> = firsts.iter().map(|first| self.folder.chunk_name(*first)).collect();
            self.fetched = firsts.into_iter().zip(self.folder.get_all(&names)).collect();
        }
        Ok(self.fetched.front().map(|(first, _)| *first))
    }
}
