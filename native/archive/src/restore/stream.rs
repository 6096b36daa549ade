//! Downloads a run's chunks in order, several at a time.

use std::collections::VecDeque;

use crate::Result;
use crate::objects::{Chunk, Folder, ListedChunk, MAX_PARALLEL};

/// Chunks per listing, and bytes of chunks per batch of concurrent downloads.
const LIST_PAGE_SIZE: usize = 1000;
const BATCH_BYTES: u64 = 64 << 20;

pub(super) struct ChunkStream<'f> {
    folder: &'f Folder,
    /// Chunks of later runs do not continue the snapshot.
    run: u64,
    /// The first frame of the last chunk that was listed.
    cursor: Option<u64>,
    listed: VecDeque<ListedChunk>,
    fetched: VecDeque<(ListedChunk, Result<Vec<u8>>)>,
}

impl<'f> ChunkStream<'f> {
    /// For the frames after a snapshot that ends before the frame `run`.
    pub(super) fn new(folder: &'f Folder, run: u64) -> ChunkStream<'f> {
        ChunkStream { folder, run, cursor: None, listed: VecDeque::new(), fetched: VecDeque::new() }
    }

    /// A chunk that holds `frame`, which must not be lower than in the previous call.
    ///
    /// # Errors
    /// That chunk is missing or corrupt, or the bucket does not answer.
    pub(super) fn holding(&mut self, frame: u64) -> Result<Chunk> {
        while self.cursor.is_some() && self.peek()?.is_some_and(|first| first <= frame) {
            let Some((ListedChunk { first, uploaded_ms, .. }, object)) = self.fetched.pop_front()
            else {
                break;
            };
            match object.and_then(|object| self.folder.decode_chunk(first, &object)) {
                Ok(chunk) if frame < chunk.header.to.frame && chunk.header.run <= self.run => {
                    return Ok(Chunk { uploaded_ms, ..chunk });
                }
                Err(error) if first == frame || !error.is_loss() => return Err(error),
                _ => {}
            }
        }
        let chunk = self.folder.chunk_holding(frame, self.run)?;
        self.cursor.get_or_insert(chunk.header.from.frame);
        Ok(Chunk { uploaded_ms: self.folder.uploaded_ms(&chunk.name)?.unwrap_or(0), ..chunk })
    }

    /// The first frame of the next chunk by name.
    fn peek(&mut self) -> Result<Option<u64>> {
        if let (Some(cursor), true) = (self.cursor, self.fetched.is_empty()) {
            if self.listed.is_empty() {
                self.listed = self.folder.dated_chunks_after(cursor, LIST_PAGE_SIZE)?.into();
                self.cursor = self.listed.back().map(|it| it.first).or(self.cursor);
            }
            let (mut batch, mut bytes) = (Vec::new(), 0);
            while batch.len() < MAX_PARALLEL
                && bytes < BATCH_BYTES
                && let Some(listed) = self.listed.pop_front()
            {
                batch.push(listed);
                bytes += listed.size;
            }
            let names: Vec<_> = batch.iter().map(|it| self.folder.chunk_name(it.first)).collect();
            self.fetched = batch.into_iter().zip(self.folder.get_all(&names)).collect();
        }
        Ok(self.fetched.front().map(|(listed, _)| listed.first))
    }
}
