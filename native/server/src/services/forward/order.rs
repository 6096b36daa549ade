//! Writes and awaits the [fences](crate::state::forward::fence) of one connection, on either node.

use std::sync::Arc;

use crate::state::forward::outbox::Outbox;
use crate::state::forward::wire::Message;

pub(super) struct Order {
    trunk: Arc<Outbox>,
    own: Arc<Outbox>,
    /// The last fence that this connection has sent or made its peer await.
    sent: u64,
}

impl Order {
    pub(super) fn new(trunk: &Arc<Outbox>, own: &Arc<Outbox>) -> Order {
        let order = Order { trunk: Arc::clone(trunk), own: Arc::clone(own), sent: 0 };
        if !order.is_trunk() {
            trunk.add_lane(own);
        }
        order
    }

    pub(super) fn is_trunk(&self) -> bool {
        Arc::ptr_eq(&self.trunk, &self.own)
    }

    /// On a trunk: the fence with which its next output has to end, if any.
    pub(super) fn due_fence(&self) -> Option<u64> {
        let number = self.trunk.fences.for_trunk();
        (self.is_trunk() && number != self.sent && self.trunk.has_lanes()).then_some(number)
    }

    /// Completes an output. `due` is the result of [`Order::due_fence`] before it was taken.
    pub(super) fn finish(&mut self, output: &mut Vec<u8>, due: Option<u64>) {
        if let Some(number) = due {
            self.sent = number;
            Message::Fence { number }.encode(output);
        } else if !self.is_trunk() && !output.is_empty() {
            let number = self.trunk.fences.for_lane();
            if std::mem::replace(&mut self.sent, number) != number {
                let before = output.len();
                Message::AwaitFence { number }.encode(output);
                output.rotate_left(before);
                self.trunk.wake();
            }
        }
    }

    /// Whether input continues after a message. If not, the connection is woken to try again.
    pub(super) fn admits(&self, message: &Message<'_>) -> bool {
        let Message::AwaitFence { number } = *message else { return true };
        self.trunk.fences.has_passed(number, &self.own.fence_waiter)
    }
}
