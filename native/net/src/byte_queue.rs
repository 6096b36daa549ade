//! A byte queue that never moves its contents, and frees memory as they are consumed.

use std::collections::VecDeque;

use ferric_resp::pool;

/// Small additions are gathered into chunks of up to this many bytes.
const CHUNK_BYTES: usize = 64 << 10;

#[derive(Default)]
pub(crate) struct ByteQueue {
    chunks: VecDeque<Vec<u8>>,
    /// Bytes of the first chunk that have been consumed.
    offset: usize,
    len: usize,
}

impl ByteQueue {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Appends a copy of `bytes`.
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.len += bytes.len();
        match self.chunks.back_mut() {
            _ if bytes.is_empty() => {}
            Some(last) if last.len() + bytes.len() <= CHUNK_BYTES => last.extend_from_slice(bytes),
            _ => {
                // It ends in the pool, which would otherwise fill with chunks that nothing reuses.
                let mut chunk = Vec::new();
                pool::grow(&mut chunk, bytes.len());
                chunk.extend_from_slice(bytes);
                self.chunks.push_back(chunk);
            }
        }
    }

    /// Appends `buffer[start..]`. A large buffer is taken instead of copied, unless most of its
    /// bytes would stay in memory without counting in [`ByteQueue::len`].
    pub(crate) fn push_from(&mut self, buffer: &mut Vec<u8>, start: usize) {
        let len = buffer.len() - start;
        if len <= CHUNK_BYTES.max(start) || (start > 0 && !self.is_empty()) {
            return self.push(&buffer[start..]);
        }
        self.offset += start;
        self.len += len;
        self.chunks.push_back(std::mem::take(buffer));
    }

    /// The first bytes; empty only if the queue is.
    pub(crate) fn front(&self) -> &[u8] {
        self.chunks.front().map_or(&[], |chunk| &chunk[self.offset..])
    }

    /// A copy of up to `max_len` of the first bytes.
    pub(crate) fn peek(&self, max_len: usize) -> Vec<u8> {
        self.chunks.iter().flatten().skip(self.offset).take(max_len).copied().collect()
    }

    /// Drops `count` bytes, at most those of [`ByteQueue::front`].
    pub(crate) fn consume(&mut self, count: usize) {
        self.offset += count;
        self.len -= count;
        if self.is_empty() {
            std::mem::take(self).chunks.into_iter().for_each(pool::recycle);
        } else if self.front().is_empty() {
            self.chunks.pop_front().into_iter().for_each(pool::recycle);
            self.offset = 0;
        }
    }

    /// Takes the bytes of [`ByteQueue::front`].
    pub(crate) fn pop(&mut self) -> Option<Vec<u8>> {
        let mut chunk = self.chunks.pop_front()?;
        chunk.drain(..std::mem::take(&mut self.offset));
        self.len -= chunk.len();
        if self.is_empty() {
            self.chunks = VecDeque::new();
        }
        Some(chunk)
    }

    /// Moves bytes to the end of `buffer` until it has `len` of them.
    pub(crate) fn top_up(&mut self, buffer: &mut Vec<u8>, len: usize) {
        while buffer.len() < len && !self.is_empty() {
            let count = self.front().len().min(len - buffer.len());
            buffer.extend_from_slice(&self.front()[..count]);
            self.consume(count);
        }
    }
}

#[cfg(test)]
mod tests {
    use ferric_test_support::in_own_process;

    use super::*;

    #[test]
    fn bytes_come_out_in_order_however_they_went_in() {
        let bytes: Vec<u8> = (0..5 * CHUNK_BYTES).map(|n| (n % 251) as u8).collect();
        let mut queue = ByteQueue::default();
        let mut first = [b"sent", &bytes[..2 * CHUNK_BYTES]].concat();
        queue.push_from(&mut first, 4);
        assert!(first.is_empty(), "a large buffer is not copied");
        bytes[2 * CHUNK_BYTES..3 * CHUNK_BYTES].chunks(1000).for_each(|piece| queue.push(piece));
        queue.push_from(&mut [b"sent", &bytes[3 * CHUNK_BYTES..]].concat(), 4);
        assert_eq!((queue.len(), queue.chunks.len()), (bytes.len(), 3));

        let mut taken = queue.front()[..7].to_vec();
        queue.consume(7);
        taken.extend(queue.pop().expect("the rest of the first chunk"));
        queue.top_up(&mut taken, 3 * CHUNK_BYTES + 5);
        assert_eq!(taken.len(), 3 * CHUNK_BYTES + 5);
        while !queue.is_empty() {
            let count = queue.front().len().min(999);
            taken.extend(&queue.front()[..count]);
            queue.consume(count);
        }
        assert!(taken == bytes && queue.pop().is_none());
    }

    #[test]
    fn the_short_rest_of_a_long_buffer_is_copied() {
        in_own_process("byte_queue::tests::the_short_rest_of_a_long_buffer_is_copied", || {
            let mut queue = ByteQueue::default();
            queue.push_from(&mut vec![0; 16 * CHUNK_BYTES], 14 * CHUNK_BYTES);
            assert_eq!(
                (queue.len(), queue.chunks[0].capacity()),
                (2 * CHUNK_BYTES, 2 * CHUNK_BYTES)
            );
        });
    }

    #[test]
    fn long_copies_reuse_one_chunk() {
        in_own_process("byte_queue::tests::long_copies_reuse_one_chunk", || {
            let (mut queue, bytes) = (ByteQueue::default(), vec![0; 2 * CHUNK_BYTES]);
            for _ in 0..3 {
                queue.push(&bytes);
                queue.consume(bytes.len());
            }
            assert_eq!(pool::bytes(), bytes.len());
        });
    }
}
