//! The requests that the leaders of two groups exchange during a move, and their replies. Each
//! travels with its sender's map. Release 0.3.0 neither writes nor reads the last field of `Batch`,
//! `Begun` and `Applied`.

use ferric_fields::{Reader, Writer};

use crate::map::{GroupId, Map};
use crate::moves::{Incoming, MoveId, Seal};
use crate::slots::SlotSet;

/// The first field of every message.
const FORMAT: u64 = 1;

/// A request for the leader of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// That group.
    pub to: GroupId,
    /// The sender's wall clock.
    pub clock_ms: u64,
    /// What it asks for.
    pub question: Question,
}

/// The kinds of requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// From the source: begins a session, which ends any earlier one.
    Begin(Incoming),
    /// From the source: data of a session.
    Batch {
        /// That of [`Reply::Begun`], plus the number of earlier batches.
        token: u64,
        /// The slots are paused, and nothing follows.
        is_last: bool,
        /// Only the stores understand it.
        data: Vec<u8>,
        /// The length that the next batch is to have, if that may wait for the target's disk.
        /// Otherwise 0.
        wanted_bytes: u64,
    },
    /// From the source, after the handover, of which its map tells.
    Conclude,
    /// From the target: whether the source still pursues this attempt.
    Inquire(MoveId),
}

/// The answer to a [`Request`]. It depends only on committed changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// A session has begun.
    Begun {
        /// Random.
        token: u64,
        /// How far earlier sessions have come. Empty at first.
        checkpoint: Vec<u8>,
        /// Whether the target can continue after a flush.
        follows_flushes: bool,
    },
    /// The batch is stored.
    Applied {
        /// Except for these keys, which have to be sent whole.
        rejected: Vec<u8>,
        /// Whether clients have used the target since the last batch.
        has_clients: bool,
        /// How much of the wanted length its disk has time for, or 0 for no limit.
        granted_bytes: u64,
    },
    /// The last batch is stored.
    Sealed(Seal),
    /// The group's epoch.
    Epoch(u64),
    /// The answer to [`Question::Inquire`].
    IsCurrent(bool),
    /// The target has lost some of the attempt's data, for this reason.
    Restart(String),
    /// The request has failed, which ends the session.
    Refused(String),
    /// The target will not take part in this move, so waiting for it would never end.
    Declined,
}

fn begin(map: &Map) -> Writer {
    let mut out = Writer::default();
    out.number(FORMAT).bytes(map.encode());
    out
}

fn open(bytes: &[u8]) -> Option<(Map, Reader<'_>)> {
    let mut input = Reader(bytes);
    input.number().filter(|format: &u64| *format == FORMAT)?;
    Some((Map::decode(input.bytes()?)?, input))
}

impl Request {
    /// The message of a node with this map.
    pub fn encode(&self, map: &Map) -> Vec<u8> {
        let mut out = begin(map);
        out.number(self.to).number(self.clock_ms);
        match &self.question {
            Question::Begin(incoming) => incoming.write(out.number(0u8)),
            Question::Batch { token, is_last, data, wanted_bytes } => {
                out.number(1u8).number(*token).number(*is_last).bytes(data).number(*wanted_bytes);
            }
            Question::Conclude => _ = out.number(2u8),
            Question::Inquire(id) => id.write(out.number(3u8)),
        }
        out.finish()
    }

    /// `None` if the bytes are not a request of this version.
    pub fn decode(bytes: &[u8]) -> Option<(Map, Request)> {
        let (map, mut input) = open(bytes)?;
        let (to, clock_ms) = (input.number()?, input.number()?);
        let question = match input.number::<u8>()? {
            0 => Question::Begin(Incoming::read(&mut input)?),
            1 => Question::Batch {
                token: input.number()?,
                is_last: input.flag()?,
                data: input.bytes()?.to_vec(),
                wanted_bytes: input.number().unwrap_or(0),
            },
            2 => Question::Conclude,
            3 => Question::Inquire(MoveId::read(&mut input)?),
            _ => return None,
        };
        Some((map, Request { to, clock_ms, question }))
    }
}

impl Reply {
    /// The message of a node with this map.
    pub fn encode(&self, map: &Map) -> Vec<u8> {
        let mut out = begin(map);
        match self {
            Reply::Begun { token, checkpoint, follows_flushes } => {
                out.number(0u8).number(*token).bytes(checkpoint).number(*follows_flushes)
            }
            Reply::Applied { rejected, has_clients, granted_bytes } => {
                out.number(1u8).bytes(rejected).number(*has_clients).number(*granted_bytes)
            }
            Reply::Sealed(seal) => {
                seal.slots.write(out.number(2u8).number(seal.epoch).number(seal.handovers));
                out.bytes(&seal.feed_cursor)
            }
            Reply::Epoch(epoch) => out.number(3u8).number(*epoch),
            Reply::IsCurrent(is_current) => out.number(4u8).number(*is_current),
            Reply::Restart(reason) => out.number(5u8).bytes(reason),
            Reply::Refused(reason) => out.number(6u8).bytes(reason),
            Reply::Declined => out.number(7u8),
        };
        out.finish()
    }

    /// `None` if the bytes are not a reply of this version.
    pub fn decode(bytes: &[u8]) -> Option<(Map, Reply)> {
        let (map, mut input) = open(bytes)?;
        let reply = match input.number::<u8>()? {
            0 => Reply::Begun {
                token: input.number()?,
                checkpoint: input.bytes()?.to_vec(),
                follows_flushes: input.flag().unwrap_or(false),
            },
            1 => Reply::Applied {
                rejected: input.bytes()?.to_vec(),
                has_clients: input.flag()?,
                granted_bytes: input.number().unwrap_or(0),
            },
            2 => Reply::Sealed(Seal {
                epoch: input.number()?,
                handovers: input.number()?,
                slots: SlotSet::read(&mut input)?,
                feed_cursor: input.bytes()?.to_vec(),
            }),
            3 => Reply::Epoch(input.number()?),
            4 => Reply::IsCurrent(input.flag()?),
            5 => Reply::Restart(input.text()?),
            6 => Reply::Refused(input.text()?),
            7 => Reply::Declined,
            _ => return None,
        };
        Some((map, reply))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_is_read_back_and_no_truncated_one_is() {
        let (map, id, slots) = (Map::default(), MoveId { number: 1, attempt: 2 }, SlotSet::all());
        for question in [
            Question::Begin(Incoming { id, slots, source: 3 }),
            Question::Batch { token: 4, is_last: true, data: vec![5], wanted_bytes: 8 },
            Question::Conclude,
            Question::Inquire(id),
        ] {
            let request = Request { to: 6, clock_ms: 7, question };
            let bytes = request.encode(&map);
            let is_extended = matches!(request.question, Question::Batch { .. });
            let released = bytes.len() - usize::from(is_extended) * size_of::<u64>();
            assert!(Request::decode(&bytes[..released]).is_some());
            assert!((0..released).all(|len| Request::decode(&bytes[..len]).is_none()));
            assert_eq!(Request::decode(&bytes), Some((map.clone(), request)));
        }
        for reply in [
            Reply::Begun { token: 1, checkpoint: vec![2], follows_flushes: true },
            Reply::Applied { rejected: vec![3], has_clients: true, granted_bytes: 9 },
            Reply::Sealed(Seal {
                epoch: 4,
                handovers: 0,
                slots: SlotSet::default(),
                feed_cursor: vec![5],
            }),
            Reply::Epoch(6),
            Reply::IsCurrent(true),
            Reply::Restart("a".into()),
            Reply::Refused("b".into()),
            Reply::Declined,
        ] {
            let bytes = reply.encode(&map);
            let is_extended = matches!(reply, Reply::Begun { .. } | Reply::Applied { .. });
            let released = bytes.len() - usize::from(is_extended) * size_of::<u64>();
            assert!(Reply::decode(&bytes[..released]).is_some());
            assert!((0..released).all(|len| Reply::decode(&bytes[..len]).is_none()));
            assert_eq!(Reply::decode(&bytes), Some((map.clone(), reply)));
        }
    }
}
