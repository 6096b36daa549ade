//! Measuring a range of a stream by the heads of its chunks, without visiting its entries.

use std::ops::ControlFlow;

use ferric_engine::PageSource;

use super::{Id, Order, View, chunk};
use crate::page::PageFault;

impl<'a> View<'a> {
    /// The number of entries in an ID range, up to `max_count`. Reads at most the pages at the two
    /// ends of the range, and the one that `order` reaches last only if the answer depends on it.
    ///
    /// # Errors
    /// A page cannot be read.
    pub fn count(
        &self,
        (from, to): (Id, Id),
        order: Order,
        max_count: usize,
        pages: &mut dyn PageSource,
    ) -> Result<usize, PageFault> {
        let (mut count, mut ends) = (0, Vec::new());
        for chunk::View { head, .. } in self.spans((from, to), order) {
            if count >= max_count {
                break;
            } else if from <= head.first && head.tail <= to {
                count += head.live as usize;
            } else {
                ends.push((from.max(head.first), to.min(head.tail)));
            }
        }
        for range in ends {
            if count < max_count {
                self.visit::<PageFault>(range, Order::Ascending, pages, |_| {
                    count += 1;
                    Ok(ControlFlow::Continue(()))
                })?;
            }
        }
        Ok(count.min(max_count))
    }

    /// About how many bytes the first `max_count` entries in an ID range take in pages.
    pub fn paged_bytes(&self, range: (Id, Id), order: Order, max_count: usize) -> u64 {
        let (mut left, mut bytes) = (max_count as u64, 0);
        for span in self.spans(range, order) {
            let live = u64::from(span.head.live);
            let taken = live.min(left);
            bytes += span.page.map_or(0, |slice| u64::from(slice.bytes) * taken / live);
            left -= taken;
            if left == 0 {
                break;
            }
        }
        bytes
    }

    /// The chunks and slices that are not empty and overlap an ID range.
    fn spans(&self, (from, to): (Id, Id), order: Order) -> impl Iterator<Item = chunk::View<'a>> {
        let spans: Box<dyn Iterator<Item = chunk::View<'a>>> = match order {
            Order::Ascending => {
                Box::new(self.chunks(from).take_while(move |span| span.head.first <= to))
            }
            Order::Descending => {
                Box::new(self.chunks_back(to).take_while(move |span| span.head.last >= from))
            }
        };
        spans.filter(move |span| span.head.live > 0 && span.head.tail >= from)
    }
}
