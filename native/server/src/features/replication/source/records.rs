//! The two records of a migration, in the reserved key space.
//!
//! `source` holds the server to follow, as the arguments of `FERRICSTORE.FOLLOW START`. While it
//! exists, the engine suspends expiry. `source/position` holds the progress, and is written with
//! every batch. Both are RESP arrays of strings.

use ferric_commands::{Args, Fault, Outcome, slot};
use ferric_engine::history::Timeline;
use ferric_engine::{Access, Engine, Key, Locked, Op, ReadError, SOURCE_KEY};
use ferric_resp::{Encoder, Protocol, Value};
use ferric_values::pattern::{is_option, matches_ignoring_case};
use ferric_values::string;

pub const POSITION_KEY: &[u8] = b"source/position";

/// Takes the place of a Redis source's replication ID, to ask for a full sync.
pub const NO_ID: &str = "0000000000000000000000000000000000000000";

/// Bounds the record, and so the number of names to skip.
const MAX_SOURCE_BYTES: usize = 1 << 20;

/// By how much the clocks of a standby and its source may differ.
pub const MAX_CLOCK_DIFFERENCE_MS: u64 = 60_000;

pub const SYNTAX: Fault = Fault::error("ERR syntax error");
const UNREADABLE: Fault =
    Fault::error("ERR the migration's state is unreadable; end it with REPLICAOF NO ONE");

const RESTORED: &str = "the store has been restored or copied; FERRICSTORE.FOLLOW RESUME follows \
    the source again, and REPLICAOF NO ONE keeps the data as it is";

/// The server to follow. Unset options come from the node's settings.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Source {
    pub host: String,
    pub port: u16,
    pub user: Option<Vec<u8>>,
    pub password: Option<Vec<u8>>,
    pub is_tls: bool,
    /// PEM texts.
    pub authorities: Option<Vec<u8>>,
    pub certificate: Option<Vec<u8>>,
    pub key: Option<Vec<u8>>,
    pub server_name: Option<Vec<u8>>,
    /// Patterns for the names of types and commands that may be skipped.
    pub skips: Vec<Vec<u8>>,
}

impl Source {
    /// Parses `host port [option ...]`. Also returns whether `REPLACE` is among the options.
    pub fn parse(args: Args<'_>) -> Result<(Source, bool), Fault> {
        let [host, port, options @ ..] = args else { return Err(SYNTAX) };
        let port = str::from_utf8(port).ok().and_then(|it| it.parse().ok()).filter(|it| *it != 0);
        let port = port.ok_or(Fault::error("ERR Invalid master port"))?;
        if !(1..256).contains(&host.len()) || !host.iter().all(u8::is_ascii_graphic) {
            return Err(Fault::error("ERR Invalid master host"));
        }
        let host = String::from_utf8_lossy(host).trim_matches(['[', ']']).to_owned();
        let (mut source, mut replace) = (Source { host, port, ..Source::default() }, false);
        let mut options = options.iter();
        while let Some(option) = options.next() {
            let mut value = || options.next().map(|value| value.to_vec()).ok_or(SYNTAX);
            if is_option(option, "REPLACE") {
                replace = true;
            } else if is_option(option, "TLS") {
                source.is_tls = true;
            } else if is_option(option, "SKIP") {
                source.skip(value()?);
            } else {
                let field = source.fields().into_iter().find(|it| is_option(option, it.0));
                *field.ok_or(SYNTAX)?.1 = Some(value()?);
            }
        }
        source.is_tls |= source.fields()[2..].iter().any(|(_, value)| value.is_some());
        if source.key.is_some() && source.certificate.is_none() {
            return Err(Fault::error("ERR KEY needs CERT"));
        }
        Ok((source, replace))
    }

    fn fields(&mut self) -> [(&'static str, &mut Option<Vec<u8>>); 6] {
        [
            ("USER", &mut self.user),
            ("PASSWORD", &mut self.password),
            ("CACERT", &mut self.authorities),
            ("CERT", &mut self.certificate),
            ("KEY", &mut self.key),
            ("SNI", &mut self.server_name),
        ]
    }

    fn encode(mut self) -> Vec<u8> {
        let mut args = vec![self.host.clone().into_bytes(), self.port.to_string().into_bytes()];
        args.extend(self.is_tls.then(|| b"TLS".to_vec()));
        for (name, value) in self.fields() {
            args.extend(value.take().into_iter().flat_map(|value| [name.into(), value]));
        }
        args.extend(self.skips.into_iter().flat_map(|name| [b"SKIP".to_vec(), name]));
        encode(&args)
    }

    pub fn skip(&mut self, pattern: Vec<u8>) {
        if !self.skips.contains(&pattern) {
            self.skips.push(pattern);
        }
    }

    /// Whether an item with this name may be skipped. An item without a name never may.
    pub fn is_skipped(&self, name: &str) -> bool {
        let matches = |pattern: &Vec<u8>| matches_ignoring_case(pattern, name.as_bytes());
        !name.is_empty() && self.skips.iter().any(matches)
    }

    pub fn address(&self) -> String {
        match self.host.contains(':') {
            true => format!("[{}]:{}", self.host, self.port),
            false => format!("{}:{}", self.host, self.port),
        }
    }
}

/// Defines an enum whose variants are stored by name.
macro_rules! named {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_meta:meta])* $variant:ident = $text:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub enum $name { $($(#[$variant_meta])* $variant,)+ }

        impl $name {
            pub fn name(self) -> &'static str {
                match self { $($name::$variant => $text,)+ }
            }

            fn parse(text: &str) -> Option<$name> {
                match text { $($text => Some($name::$variant),)+ _ => None }
            }
        }
    };
}

named! {
    /// The contents of the databases.
    Data {
        /// The store's own data from before the migration.
        #[default]
        Own = "own",
        /// A part of the source's snapshot.
        Partial = "partial",
        /// An earlier copy, partly overwritten by a newer snapshot.
        Mixed = "mixed",
        /// The source's data at the offset.
        Copy = "copy",
    }
}

impl Data {
    /// Whether a full sync has begun to change the data, and has not finished.
    pub fn is_partial(self) -> bool {
        matches!(self, Data::Partial | Data::Mixed)
    }
}

named! {
    /// The data that a snapshot of another replication history may replace.
    Consent {
        #[default]
        Nothing = "nothing",
        /// An earlier copy, unless most of its keys would be lost.
        Similar = "similar",
        Anything = "anything",
    }
}

named! {
    /// The state of the leader's link to the source.
    Link {
        #[default]
        Connecting = "connecting",
        Syncing = "syncing",
        Streaming = "streaming",
        /// Waiting for disk space.
        Waiting = "waiting",
        /// Stopped until an operator resumes the migration.
        Stopped = "stopped",
    }
}

/// The store's replication position. It includes the progress, so that every node of a cluster can
/// report it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// Changes with every migration command, which ends the link of the earlier ID.
    pub id: u64,
    /// The store's timeline at that command. A restored store has a different one.
    pub timeline: u64,
    pub data: Data,
    pub consent: Consent,
    pub link: Link,
    pub replication_id: String,
    /// Bytes of the source's command stream that are applied.
    pub offset: u64,
    /// The database that the stream has selected at that offset.
    pub db: u16,
    pub lag_bytes: u64,
    pub lag_ms: u64,
    /// Progress of the last full sync. The total is 0 if the source does not announce it.
    pub sync_bytes: u64,
    pub sync_total_bytes: u64,
    pub sync_keys: u64,
    pub sync_total_keys: u64,
    pub full_syncs: u64,
    pub partial_syncs: u64,
    /// Values and commands that were left out since the last full sync began.
    pub skipped: u64,
    /// The argument for `SKIP` that lets a stopped migration continue; empty if there is none.
    pub blocked_by: String,
    pub error: String,
    /// The data is from a FerricStore server, whose history is in `replication_id`.
    pub is_standby: bool,
    /// REPLACE or RESYNC has asked for one full copy. A FerricStore source goes by this and not by
    /// `consent`, which a mere REPLICAOF gives.
    pub may_copy: bool,
    pub marked: Marked,
    /// The history that last answered at the source's address. Consent applies only to that.
    pub offered: String,
    /// The standby has stopped because it has writes that its source lacks.
    pub is_ahead: bool,
    /// Identifies the copy of the data from before the incomplete full sync; 0 if none is kept.
    pub kept: u64,
    /// DISCARD has allowed one full sync without such a copy.
    pub may_discard: bool,
    pub handover: Option<Handover>,
}

/// The store is fenced for a switchover, and does not follow its successor yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Handover {
    /// The name of the only server that may take over; never empty.
    pub successor: String,
    /// Written after the last client's write, so a follower that has seen it has all of them. It
    /// begins with the [`Position::id`] under which the successor may use it. Empty until then.
    pub ticket: String,
}

/// What a standby knows from the last mark that it has applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Marked {
    pub cursor: String,
    /// The data has all that the source had committed at this time, by the standby's wall clock.
    pub current_at_ms: u64,
    /// By how much that clock was ahead of the source's.
    pub clock_ahead_ms: u64,
    pub warning: String,
    /// See [`History::receipt`](crate::features::replication::replicas::history::History::receipt).
    pub receipt: String,
    /// The source's [`Handover::ticket`], or nothing.
    pub ticket: String,
}

impl Position {
    fn numbers(&mut self) -> [&mut u64; 12] {
        [
            &mut self.id,
            &mut self.timeline,
            &mut self.offset,
            &mut self.lag_bytes,
            &mut self.lag_ms,
            &mut self.sync_bytes,
            &mut self.sync_total_bytes,
            &mut self.sync_keys,
            &mut self.sync_total_keys,
            &mut self.full_syncs,
            &mut self.partial_syncs,
            &mut self.skipped,
        ]
    }

    fn encode(mut self) -> Vec<u8> {
        let mut args: Vec<_> = self.numbers().iter().map(ToString::to_string).collect();
        args.extend([self.data.name(), self.consent.name(), self.link.name()].map(String::from));
        args.extend([self.db.to_string(), self.replication_id, self.blocked_by, self.error]);
        let Marked { cursor, current_at_ms, clock_ahead_ms, warning, receipt, ticket } =
            self.marked;
        args.extend([self.is_standby.to_string(), self.may_copy.to_string()]);
        args.extend([cursor, current_at_ms.to_string(), clock_ahead_ms.to_string(), warning]);
        args.extend([receipt, ticket, self.offered, self.is_ahead.to_string()]);
        args.extend([self.kept.to_string(), self.may_discard.to_string()]);
        args.extend(self.handover.into_iter().flat_map(|it| [it.successor, it.ticket]));
        encode(&args)
    }

    pub fn decode(bytes: &[u8]) -> Option<Position> {
        let mut position = Position::default();
        let mut args = decode(bytes)?.into_iter();
        let mut next = || str::from_utf8(args.next()?).ok();
        for number in position.numbers() {
            *number = next()?.parse().ok()?;
        }
        let position = Position {
            data: Data::parse(next()?)?,
            consent: Consent::parse(next()?)?,
            link: Link::parse(next()?)?,
            db: next()?.parse().ok()?,
            replication_id: next()?.into(),
            blocked_by: next()?.into(),
            error: next()?.into(),
            ..position
        };
        // The record of release 0.3.0 ends here.
        let Some(is_standby) = next() else { return Some(position) };
        let position = Position {
            is_standby: is_standby.parse().ok()?,
            may_copy: next()?.parse().ok()?,
            marked: Marked {
                cursor: next()?.into(),
                current_at_ms: next()?.parse().ok()?,
                clock_ahead_ms: next()?.parse().ok()?,
                warning: next()?.into(),
                ..Marked::default()
            },
            ..position
        };
        // That of release 0.4.0 ends here.
        let Some(receipt) = next() else { return Some(position) };
        Some(Position {
            marked: Marked { receipt: receipt.into(), ticket: next()?.into(), ..position.marked },
            offered: next()?.into(),
            is_ahead: next()?.parse().ok()?,
            kept: next()?.parse().ok()?,
            may_discard: next()?.parse().ok()?,
            handover: next().zip(next()).map(|(successor, ticket)| Handover {
                successor: successor.into(),
                ticket: ticket.into(),
            }),
            ..position
        })
    }

    /// Whether a requested copy may come from another store than the standby's data.
    pub fn may_copy_any(&self) -> bool {
        self.may_copy && (!self.is_standby || self.consent == Consent::Anything)
    }

    /// Whether a full copy has been asked for, and has not begun.
    pub fn awaits_copy(&self) -> bool {
        self.may_copy && (self.is_standby || self.replication_id == NO_ID)
    }

    /// Whether the store waits for its operator because it has been restored.
    pub fn is_restored(&self) -> bool {
        self.error == RESTORED
    }

    /// Changes the state of the link, and clears the previous state's error.
    pub fn with_link(self, link: Link) -> Position {
        Position { link, blocked_by: String::new(), error: String::new(), ..self }
    }
}

/// Encodes a command or a record as a RESP array.
pub fn encode<W: AsRef<[u8]>>(args: &[W]) -> Vec<u8> {
    let mut out = Encoder::new(Protocol::Resp2);
    out.array(args.len());
    args.iter().for_each(|arg| out.bulk(arg.as_ref()));
    out.into_inner()
}

fn decode(bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let Ok(Some((Value::Array(args), _))) = Value::borrow(bytes) else { return None };
    args.iter().map(|arg| if let Value::Bulk(arg) = arg { Some(*arg) } else { None }).collect()
}

/// Both records.
#[derive(Clone, Default)]
pub struct Records {
    pub source: Source,
    pub position: Position,
}

/// The keys of both records, and the timeline that they are read in.
pub struct Keys([Key<'static>; 2], Timeline);

impl Keys {
    pub fn new(access: &Access<'_>) -> Keys {
        Keys([SOURCE_KEY, POSITION_KEY].map(|name| access.reserved_key(name)), access.timeline())
    }

    pub fn lock<'a, 'e>(&self, access: &'a mut Access<'e>) -> Result<Locked<'a, 'e>, Fault> {
        Ok(access.acquire_all(&self.0)?)
    }

    pub fn read(&self, locked: &mut Locked<'_, '_>) -> Result<Option<Records>, Fault> {
        let Some(entry) = locked.get(&self.0[0])? else { return Ok(None) };
        let source = decode(&entry.image()).and_then(|args| Source::parse(&args).ok());
        let (source, _) = source.ok_or(UNREADABLE)?;
        let mut position = self.read_position(locked)?.ok_or(UNREADABLE)?;
        // Resuming automatically would undo the restore.
        if position.timeline != self.1.0 {
            position = Position { error: RESTORED.into(), ..position.with_link(Link::Stopped) };
            // A salvage may have lost writes before the cursor.
            position.marked.cursor.clear();
            position.handover = None;
        }
        Ok(Some(Records { source, position }))
    }

    pub fn read_position(&self, locked: &mut Locked<'_, '_>) -> Result<Option<Position>, Fault> {
        Ok(locked.get(&self.0[1])?.and_then(|entry| Position::decode(&entry.image())))
    }

    pub fn write_position(&self, locked: &mut Locked<'_, '_>, position: Position) -> Outcome {
        let (meta, value) = (string::meta(0), &position.encode());
        Ok(locked.write(&[Op::Put { key: self.0[1], meta, value }])?)
    }

    /// Writes both records, or deletes them.
    pub fn write(&self, locked: &mut Locked<'_, '_>, records: Option<Records>) -> Outcome {
        let Some(Records { source, position }) = records else {
            return Ok(locked.write(&self.0.map(|key| Op::Delete { key }))?);
        };
        let values = [source.encode(), position.encode()];
        if values[0].len() > MAX_SOURCE_BYTES {
            return Err(Fault::error("ERR the options are longer than 1 MiB"));
        }
        let put =
            |at: usize| Op::Put { key: self.0[at], meta: string::meta(0), value: &values[at] };
        // A follower applies a frame record by record, and must not see the source without a
        // position.
        Ok(locked.write(&[put(1), put(0)])?)
    }
}

/// The position of a store that no server has open. Waits for the disk.
///
/// # Errors
/// The position cannot be read.
pub fn stored_position(engine: &Engine, now_ms: u64) -> Result<Option<Position>, ReadError> {
    let mut access = engine.enter(now_ms);
    access.set_blocking(true);
    let shard = slot::shard_of(POSITION_KEY, engine.shards() as u16);
    let key = access.key(engine.reserved_space(), shard, POSITION_KEY);
    access.retry_cold(|access| {
        access.acquire(&key)?.peek(&key).map(|it| Position::decode(&it?.image()))
    })
}
