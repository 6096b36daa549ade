//! The messages on a link.
//!
//! A frame is a length of five bytes, a tag, and the fields in order. Numbers are LEB128, and byte
//! strings follow their length. Later fields are ignored, so a version may add some.

use ferric_engine::history::LogPosition;

use super::LinkError;
use super::mesh::Interest;

const HEADER_BYTES: usize = 5;
/// A buffer that has grown beyond this is not kept once it is empty.
pub(super) const KEPT_BYTES: usize = 256 << 10;

trait Field<'a>: Sized {
    fn put(self, out: &mut Vec<u8>);
    fn take(input: &mut &'a [u8]) -> Option<Self>;
}

impl Field<'_> for u64 {
    fn put(mut self, out: &mut Vec<u8>) {
        while self >= 0x80 {
            out.push(self as u8 | 0x80);
            self >>= 7;
        }
        out.push(self as u8);
    }

    fn take(input: &mut &[u8]) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = *input.split_off_first()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }
}

impl<'a> Field<'a> for &'a [u8] {
    fn put(self, out: &mut Vec<u8>) {
        (self.len() as u64).put(out);
        out.extend_from_slice(self);
    }

    fn take(input: &mut &'a [u8]) -> Option<&'a [u8]> {
        let len = usize::try_from(u64::take(input)?).ok()?;
        input.split_off(..len)
    }
}

/// The number plus one, or 0.
impl Field<'_> for Option<u16> {
    fn put(self, out: &mut Vec<u8>) {
        self.map_or(0, |number| u64::from(number) + 1).put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Option<u16>> {
        u64::take(input)?.checked_sub(1).map(u16::try_from).transpose().ok()
    }
}

impl Field<'_> for LogPosition {
    fn put(self, out: &mut Vec<u8>) {
        self.frame.put(out);
        self.address.put(out);
    }

    fn take(input: &mut &[u8]) -> Option<LogPosition> {
        Some(LogPosition { frame: u64::take(input)?, address: u64::take(input)? })
    }
}

/// A field that earlier releases do not send. It then has its default value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Added<T = bool>(pub T);

impl<'a, T: Field<'a> + Default> Field<'a> for Added<T> {
    fn put(self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(input: &mut &'a [u8]) -> Option<Added<T>> {
        if input.is_empty() { Some(Added(T::default())) } else { T::take(input).map(Added) }
    }
}

/// A field that is one of a few values, which are listed in the order of their numbers.
macro_rules! choice {
    ($type:ty: $($value:expr),*) => {
        impl Field<'_> for $type {
            fn put(self, out: &mut Vec<u8>) {
                out.push(self as u8);
            }

            fn take(input: &mut &[u8]) -> Option<$type> {
                [$($value),*].get(usize::from(*input.split_off_first()?)).copied()
            }
        }
    };
}

/// The role that a node announces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Follows,
    Leads,
    /// The node has stopped leading, and everything that it has acknowledged is committed.
    Drained,
}

/// The progress of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// More replies follow.
    Partial,
    /// More replies follow after [`Message::Resume`].
    Paused,
    /// The next command waits. If it waits for a key, `extra` is the command to send again.
    Blocked,
    /// All commands are answered. After a login, `extra` is the user.
    Done,
    /// The commands in `extra` have not run, and never will.
    Declined,
    /// The leader has closed the session. Unanswered commands may have run.
    Closed,
    /// Only in a numbered round. Like `Partial`, but the round continues when the link has confirmed
    /// these replies with [`Message::Resume`].
    Confirming,
    /// Only in a numbered round. Like `Closed`, because the leader cannot tell what is committed.
    InDoubt,
    /// Never sent: the link has ended. Unanswered commands may have run.
    Lost,
    /// Never sent: the session is gone, and its receipts show that no unanswered command has run.
    Recovered,
}

choice!(bool: false, true);
choice!(RemoteWatch: RemoteWatch::None, RemoteWatch::Active, RemoteWatch::Lost);
choice!(Role: Role::Follows, Role::Leads, Role::Drained);
choice!(Stage: Stage::Partial, Stage::Paused, Stage::Blocked, Stage::Done, Stage::Declined,
    Stage::Closed, Stage::Confirming, Stage::InDoubt);
choice!(Interest: Interest::Channel, Interest::Pattern, Interest::Shard, Interest::Monitor,
    Interest::Tracking);

macro_rules! messages {
    ($($(#[$doc:meta])* $tag:literal $name:ident { $($field:ident: $type:ty),* })*) => {
        /// A stream is one client of the entry node, and has that client's ID. For a command that
        /// has been blocked before, `timeout_ms` is its remaining time and `since_us` its position
        /// among the blocked commands. Both are 0 otherwise.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Message<'a> {
            $($(#[$doc])* $name { $($field: $type),* }),*
        }

        impl<'a> Message<'a> {
            pub fn encode(self, out: &mut Vec<u8>) {
                let start = out.len();
                out.extend_from_slice(&[0; HEADER_BYTES]);
                match self {
                    $(Message::$name { $($field),* } => {
                        out.push($tag);
                        $($field.put(out);)*
                    })*
                }
                let len = (out.len() - start - HEADER_BYTES) as u64;
                out[start..start + HEADER_BYTES].copy_from_slice(&len.to_le_bytes()[..HEADER_BYTES]);
            }

            fn decode(mut body: &'a [u8]) -> Option<Message<'a>> {
                match *body.split_off_first()? {
                    $($tag => Some(Message::$name { $($field: Field::take(&mut body)?),* }),)*
                    _ => None,
                }
            }
        }
    };
}

messages! {
    /// From the entry node, like all messages with a tag below 32. `link` is the ID by which marks
    /// name this link, or 0 if the entry node takes none. `replies` counts each `Reply` that it has
    /// handled on this connection, and `settled` is the last such field that it has got there.
    1 Heartbeat {
        takes_parts: Added, link: Added<u64>, takes_lanes: Added, replies: Added<u64>,
        settled: Added<LogPosition>
    }
    /// The current number of the entry node's clients with this interest.
    2 Interest { kind: Interest, name: &'a [u8], count: u64 }
    /// Opens a stream, or updates its session.
    3 Open {
        stream: u64, address: &'a [u8], local: &'a [u8], is_unix: bool, is_embedded: bool,
        is_loopback: bool, user: &'a [u8], is_trusted: bool, is_authenticated: bool,
        name: &'a [u8], db: u64, is_resp3: bool, no_touch: bool, is_replaying: bool,
        debugs_scripts: bool, max_exec_reply: u64
    }
    /// Begins a round. A transaction comes without its MULTI. With `takes_streams`, a `Reply` may
    /// end inside a reply. A command for a whole group runs only in the group's `epoch`, and
    /// `is_per_group` says that the client means only this group. With `leaves_lane`, the stream's
    /// next round may come on any lane. `tracks_scripts` asks for `Track`. A round with a `number`
    /// gets receipts, and runs only in that `leadership`.
    4 Run {
        stream: u64, is_transaction: bool, is_login: bool, watch: RemoteWatch, timeout_ms: u64,
        since_us: u64, commands: &'a [u8], takes_streams: Added, epoch: Added<u64>,
        is_per_group: Added, leaves_lane: Added, tracks_scripts: Added, number: Added<u64>,
        leadership: Added<u64>
    }
    /// The replies so far have arrived. With `recalls`, the rest of the round is to be declined.
    5 Resume { stream: u64, recalls: Added }
    /// Ends a wait, as CLIENT UNBLOCK does.
    6 Unblock { stream: u64, with_error: bool }
    /// The client is gone.
    7 Close { stream: u64 }
    /// In both directions: the map of groups, and the tag of the sender's cluster. Only sent once a
    /// split has been planned, which needs all nodes to be upgraded.
    8 Map { cluster: u64, encoded: &'a [u8] }
    /// In both directions, to a peer that takes them: see [`super::marks`].
    9 Mark { receiver: &'a [u8], link: u64, count: u64 }
    /// Asks a leader that has announced function libraries for them.
    10 GetLibraries {}
    /// The first message of a further lane, with the token from `Lanes`.
    11 Join { token: u64 }
    /// In both directions, on a trunk that has further lanes: see [`super::fence`].
    12 Fence { number: u64 }
    /// In both directions, on a further lane: what follows is handled after this `Fence`.
    13 AwaitFence { number: u64 }
    /// Asks what became of numbered rounds of the link with this `token`, whose receipts follow
    /// `from` in the log. If that link `has_ended`, it must run nothing more.
    14 Inquire { token: u64, has_ended: bool, from: LogPosition, rounds: &'a [u8] }

    /// Also serves as the heartbeat. The leadership ID changes each time a node becomes leader.
    /// `cluster` is the tag of the sender's cluster.
    /// `next_number` is that of the next `Publish`, or 0 while earlier ones wait for a commit.
    /// `libraries` is the digest of a leader's function libraries, or 0.
    /// `token` names this link in receipts, or is 0 if the sender writes none. All replies whose
    /// receipts precede `settled` in the log have been sent on this connection. A leader gives the
    /// rest of its CLIENT PAUSE, and the ID of a recent release of its clients; both may be 0.
    32 Status {
        role: Role, leadership: u64, cluster: Added<u64>, takes_marks: Added,
        next_number: Added<u64>, libraries: Added<u64>, token: Added<u64>, settled: Added<LogPosition>,
        paused_ms: Added<u64>, release: Added<u64>
    }
    /// `left` is how many bytes of the round's commands are unanswered after these replies.
    /// With `is_streaming`, the last of them is continued by the next `Reply`.
    33 Reply {
        stream: u64, stage: Stage, left: u64, took_ns: u64, timeout_ms: u64, since_us: u64,
        replies: &'a [u8], extra: &'a [u8], is_streaming: Added
    }
    /// The users and cluster-wide settings.
    34 Catalog { encoded: &'a [u8] }
    /// A script has been cached.
    35 Script { is_loaded: bool, source: &'a [u8] }
    /// SCRIPT FLUSH has run.
    36 ScriptsFlushed {}
    /// A message for subscribers, or a keyspace event. Each link numbers them from 1.
    37 Publish {
        shard: bool, channel: &'a [u8], message: &'a [u8], number: Added<u64>, is_event: Added
    }
    /// A line for MONITOR.
    38 Monitor { line: &'a [u8] }
    /// A key has changed. `by` is the stream that did it, or 0. Keys that changed together follow
    /// each other.
    39 Invalidate { key: &'a [u8], by: u64, is_last: bool, db: Added<Option<u16>> }
    /// Any key may have changed.
    40 InvalidateAll {}
    /// Notifications have been dropped, because the link was too slow for them.
    41 Overflow {}
    /// The beginning of the replies in the stream's next `Reply`, for a peer that `takes_parts`.
    42 ReplyPart { stream: u64, bytes: &'a [u8] }
    /// Each later `Publish` follows the first `count` on another of the entry node's links.
    43 After { link: u64, count: u64 }
    /// The function libraries in Redis's serialization format, in answer to `GetLibraries`.
    44 Libraries { digest: u64, texts: &'a [u8] }
    /// For a peer that `takes_lanes`: it may use `count` lanes, and `width` for each event loop.
    45 Lanes { token: u64, count: u64, width: u64 }
    /// Accepts a further lane, and serves as its heartbeat. `settled` is as in `Status`.
    46 Joined { settled: Added<LogPosition> }
    /// A client's script reads an undeclared key. It precedes each later `Invalidate` of that key.
    47 Track { stream: u64, key: &'a [u8] }
    /// Answers `Inquire` for one round: the replies that the entry node lacks, if that `is_known`.
    48 Outcome { stream: u64, number: u64, is_known: bool, replies: &'a [u8] }
}

impl Message<'_> {
    /// A round without commands.
    pub fn empty_round(stream: u64) -> Self {
        Message::Run {
            stream,
            is_transaction: false,
            is_login: false,
            watch: RemoteWatch::None,
            timeout_ms: 0,
            since_us: 0,
            commands: &[],
            takes_streams: Added(false),
            epoch: Added(0),
            is_per_group: Added(false),
            leaves_lane: Added(false),
            tracks_scripts: Added(false),
            number: Added(0),
            leadership: Added(0),
        }
    }
}

/// Received bytes that do not make a whole frame yet, or wait for a fence.
#[derive(Default)]
pub struct Frames(Vec<u8>);

impl Frames {
    /// Adds `bytes`, and passes every message that is complete to `handle`. If that returns false,
    /// the next call begins with the same message.
    pub fn receive(
        &mut self,
        bytes: &[u8],
        mut handle: impl FnMut(Message<'_>) -> Result<bool, LinkError>,
    ) -> Result<(), LinkError> {
        if self.0.is_empty() {
            let used = each(bytes, &mut handle)?;
            self.0.extend_from_slice(&bytes[used..]);
            return Ok(());
        }
        self.0.extend_from_slice(bytes);
        let used = each(&self.0, &mut handle)?;
        if used > 0 {
            self.0.drain(..used);
            self.0.shrink_to(KEPT_BYTES);
        }
        Ok(())
    }
}

/// Handles each complete frame, and returns the number of bytes consumed.
fn each(
    bytes: &[u8],
    handle: &mut impl FnMut(Message<'_>) -> Result<bool, LinkError>,
) -> Result<usize, LinkError> {
    let mut rest = bytes;
    while let Some((message, after)) = first_message(rest)?
        && handle(message)?
    {
        rest = after;
    }
    Ok(bytes.len() - rest.len())
}

/// The first message and the bytes after it, unless its frame is incomplete.
#[inline]
pub fn first_message(bytes: &[u8]) -> Result<Option<(Message<'_>, &[u8])>, LinkError> {
    let Some((header, after)) = bytes.split_first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let mut len = [0; 8];
    len[..HEADER_BYTES].copy_from_slice(header);
    let len = usize::try_from(u64::from_le_bytes(len)).map_err(|_| LinkError::Malformed)?;
    let Some((body, after)) = after.split_at_checked(len) else { return Ok(None) };
    Ok(Some((Message::decode(body).ok_or(LinkError::Malformed)?, after)))
}

/// Whether the leader watches keys for the client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RemoteWatch {
    #[default]
    None,
    Active,
    /// The leader's session that watched the keys is gone. The next transaction fails.
    Lost,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_survive_being_split_anywhere() {
        let messages = [
            Message::Status {
                role: Role::Drained,
                leadership: u64::MAX,
                cluster: Added(9),
                takes_marks: Added(true),
                next_number: Added(1),
                libraries: Added(0),
                token: Added(4),
                settled: Added(LogPosition { frame: 2, address: 8192 }),
                paused_ms: Added(500),
                release: Added(6),
            },
            Message::Heartbeat {
                takes_parts: Added(true),
                link: Added(3),
                takes_lanes: Added(true),
                replies: Added(5),
                settled: Added(LogPosition::default()),
            },
            Message::Interest { kind: Interest::Tracking, name: &[7; 200], count: 128 },
        ];
        let mut bytes = Vec::new();
        messages.iter().for_each(|message| message.encode(&mut bytes));
        for size in 1..=bytes.len() {
            let (mut frames, mut expected) = (Frames::default(), messages.iter());
            for chunk in bytes.chunks(size) {
                let received = frames.receive(chunk, |message| {
                    assert_eq!(Some(&message), expected.next());
                    Ok(true)
                });
                assert_eq!(received, Ok(()));
            }
            assert_eq!(expected.next(), None);
        }
    }

    #[test]
    fn the_heartbeat_of_an_earlier_release_asks_for_whole_replies_and_no_marks() {
        let expected = Message::Heartbeat {
            takes_parts: Added(false),
            link: Added(0),
            takes_lanes: Added(false),
            replies: Added(0),
            settled: Added(LogPosition::default()),
        };
        assert_eq!(Message::decode(&[1]), Some(expected));
    }

    #[test]
    fn the_invalidation_of_an_earlier_release_has_no_database() {
        let expected = Message::Invalidate { key: b"k", by: 0, is_last: true, db: Added(None) };
        assert_eq!(Message::decode(&[39, 1, b'k', 0, 1]), Some(expected));
    }

    #[test]
    fn a_malformed_frame_breaks_the_link() {
        for body in [&[][..], &[99], &[32, 3, 0], &[38, 5, b'x'], &[5, 0x80]] {
            let frame = [&[body.len() as u8, 0, 0, 0, 0], body].concat();
            assert_eq!(Frames::default().receive(&frame, |_| Ok(true)), Err(LinkError::Malformed));
        }
    }
}
