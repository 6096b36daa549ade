//! Reuses the memory of segments while large values are written. The kernel zeroes every new page,
//! which takes as long as copying a value into it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_runtime::sync::Mutex;
use ferric_runtime::time;
use memmap2::MmapRaw;

use super::buffer::{Buffer, unmap};

/// Maximum number of idle buffers. Compaction frees about this many at once.
const MAX_IDLE: u64 = 5;
/// Idle buffers take at most the memory budget divided by this.
const BUDGET_PART: u64 = 16;
/// Idle buffers are freed when no segment has asked for one for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Buffers of one segment's size.
#[derive(Default)]
pub(crate) struct BufferPool(Mutex<State>);

#[derive(Default)]
struct State {
    idle: Vec<MmapRaw>,
    /// The current maximum of idle buffers.
    limit: usize,
    last_request: Option<Instant>,
}

impl BufferPool {
    /// A buffer that returns here when it is dropped. It may contain old data, and is resident
    /// from the start, which is only worth it for a segment that fills quickly.
    ///
    /// # Errors
    /// The system has no memory or no address space left.
    pub(super) fn take(self: &Arc<Self>, len: usize) -> std::io::Result<Buffer> {
        let mut state = self.0.lock();
        state.last_request = Some(time::now());
        let idle = state.idle.pop_if(|map| map.len() == len);
        drop(state);
        let buffer = idle.map_or_else(|| Buffer::new(len), |map| Ok(Buffer::of(map)))?;
        Ok(buffer.returning_to(self))
    }

    pub(super) fn put(&self, map: MmapRaw) {
        let mut state = self.0.lock();
        if state.idle.len() < state.limit {
            return state.idle.push(map);
        }
        drop(state);
        unmap(map);
    }

    /// Frees the buffers that are not needed or exceed the budget. Returns the bytes that remain.
    pub(crate) fn trim(&self, budget: u64, segment_size: u64, now: Instant) -> u64 {
        let mut state = self.0.lock();
        let is_needed = state.last_request.is_some_and(|at| now - at < IDLE_TIMEOUT);
        let limit = if is_needed { MAX_IDLE.min(budget / BUDGET_PART / segment_size) } else { 0 };
        state.limit = limit as usize;
        let kept = state.idle.len().min(state.limit);
        let surplus = state.idle.split_off(kept);
        drop(state);
        surplus.into_iter().for_each(unmap);
        kept as u64 * segment_size
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: u64 = 1 << 16;

    #[test]
    fn buffers_are_reused_within_the_budget_while_they_are_needed() {
        let (pool, now) = (Arc::new(BufferPool::default()), time::now());
        let take = || pool.take(SIZE as usize).expect("memory");
        let buffers: Vec<Buffer> = (0..=MAX_IDLE).map(|_| take()).collect();
        assert_eq!(pool.trim(u64::MAX, SIZE, now), 0);
        drop(buffers);
        assert_eq!(pool.trim(u64::MAX, SIZE, now), MAX_IDLE * SIZE);
        let reused = take();
        assert_eq!(pool.trim(u64::MAX, SIZE, now), (MAX_IDLE - 1) * SIZE);
        assert_eq!(pool.trim(BUDGET_PART * SIZE, SIZE, now), SIZE);
        let later = time::now() + IDLE_TIMEOUT;
        assert_eq!(pool.trim(u64::MAX, SIZE, later), 0);
        drop(reused);
        assert_eq!(pool.trim(u64::MAX, SIZE, now), 0);
    }
}
