//! Tracks how far back in the log a lane's entry node may have to look for
//! [receipts](crate::node::forward::receipts), and keeps compaction from there.

use ferric_engine::ReaderHold;
use ferric_engine::history::LogPosition;

use super::Inbound;
use crate::node::forward::receipts::MAX_LOG_BYTES;

#[derive(Default)]
pub(super) struct Settled {
    /// A recent end of the committed log, which the receipts of any new round follow.
    pub(super) latest: LogPosition,
    /// Set once the lane has run a numbered round on this opening of the store.
    pub(super) hold: Option<ReaderHold>,
}

impl Inbound {
    /// A place before which the replies of all receipts are in the outbox. The default if this node
    /// does not lead.
    pub(super) fn settle_receipts(&mut self) -> LogPosition {
        if !self.server.serves() {
            return LogPosition::default();
        }
        // Read first: a stream that has written nothing when it is examined writes after this.
        let latest = self.server.engine().committed();
        self.settled.latest = latest;
        let streams = self.streams.values_mut().map(|stream| stream.unsettled_from(latest));
        streams.chain(self.large_replies.unsettled_from()).min().unwrap_or(latest)
    }

    /// Prepares for a numbered round, and returns a place that its receipts follow.
    pub(super) fn keep_receipts(&mut self) -> LogPosition {
        if self.settled.hold.is_none() && self.server.serves() {
            let engine = self.server.engine();
            // The entry node searches from the last place that it has been told of.
            self.settled.hold = Some(engine.hold_log(self.settled.latest.address));
            self.settled.latest = engine.committed();
        }
        self.settled.latest
    }

    /// Notes that the entry node has received the result of [`Inbound::settle_receipts`].
    pub(super) fn release_receipts(&self, received: LogPosition) {
        if let Some(hold) = &self.settled.hold {
            hold.set(
                received.address.max(self.settled.latest.address.saturating_sub(MAX_LOG_BYTES)),
            );
        }
    }

    /// Keeps the log for as long as the entry node may ask about a lane that has ended.
    pub(super) fn keep_receipts_for_inquiry(&mut self) {
        let router = &self.server.node.router;
        if let Some(hold) = self.settled.hold.take() {
            router.served.keep_log(hold, self.now_ms + router.doubt_timeout_ms());
        }
    }
}
