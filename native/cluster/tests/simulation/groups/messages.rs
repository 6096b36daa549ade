//! The messages between servers. They cross the same network as those of Raft.

use std::rc::Rc;

use ferric_sharding::Map;

use super::coverage::Hit;
use super::leader::{Reply, Request};
use super::moves::{BUSY_MS, Letter};
use super::{Due, Run};
use crate::checks::Outcome;

/// The network's ordinary delay is below this.
const LATE_MS: u64 = 100;

#[derive(Debug)]
pub enum Message {
    Request(Request),
    /// With the number of the attempt that it answers.
    Reply(u64, Reply),
    Map {
        map: Rc<Map>,
        wants_reply: bool,
    },
    Question(Letter<ferric_sharding::Request>),
    Answer(Letter<ferric_sharding::Reply>),
}

pub struct Envelope {
    from: usize,
    to: usize,
    start_count: u32,
    message: Message,
}

impl Run {
    pub fn send(&mut self, from: usize, to: usize, message: Message) {
        let world = &mut self.world;
        // Links do not duplicate a message.
        let [delay, _] = match from == to {
            true => [Some(0); 2],
            false => world.network.delays((from, to), 0, world.now, &mut world.rng),
        };
        match delay {
            None if self.world.network.connects(from, to) => self.count(Hit::LostMessage, to),
            Some(LATE_MS..) => self.count(Hit::LateMessage, to),
            _ => {}
        }
        if let Some(delay) = delay {
            let start_count = self.world.nodes[to].start_count;
            self.plan(delay, Due::Arrival(Envelope { from, to, start_count, message }));
        }
    }

    pub fn arrive(&mut self, envelope: Envelope) -> Outcome {
        let node = &self.world.nodes[envelope.to];
        let process = node.process.as_ref().filter(|_| node.start_count == envelope.start_count);
        let Some(process) = process else { return Ok(()) };
        if process.paused_until > self.world.now {
            self.plan(process.paused_until - self.world.now, Due::Arrival(envelope));
            return Ok(());
        }
        if matches!(envelope.message, Message::Question(_)) && !self.can_answer(envelope.to) {
            self.plan(BUSY_MS, Due::Arrival(envelope));
            return Ok(());
        }
        let Envelope { from, to: at, message, .. } = envelope;
        self.world.trace(at);
        log::trace!("n{at} receives from n{from}: {message:?}");
        match message {
            Message::Request(request) => self.execute(at, request)?,
            Message::Reply(attempt, reply) => self.receive_reply(at, attempt, reply)?,
            Message::Map { map, wants_reply } => {
                self.servers[at].maps.merge(&map);
                let own = Rc::clone(&self.servers[at].maps.map);
                if wants_reply && !Rc::ptr_eq(&own, &map) {
                    self.send(at, from, Message::Map { map: own, wants_reply: false });
                }
            }
            Message::Question(letter) => self.answer(at, from, letter)?,
            Message::Answer(letter) => self.receive_answer(at, letter),
        }
        Ok(())
    }
}
