//! What a FerricStore source and its standby add to Redis's replication protocol.
//!
//! ```text
//!  REPLCONF ferricstore-standby NAME   ─►  a Greeting
//!  REPLCONF ferricstore-receipt TEXT   ─►  OK; only if the Greeting `is_extended`
//!           [capa eof]                     from an empty standby, which needs no length
//!  PSYNC ? -1                          ─►  a snapshot, then the stream
//!  PSYNC CURSOR OFFSET                 ─►  the stream, or NOCURSOR; never a snapshot
//! ```
//!
//! Each [`Message`] is the argument of `REPLCONF ferricstore-standby` in the stream, or the value
//! of an auxiliary field of that name in the snapshot.

pub mod absence;
pub mod settings;
pub mod values;

use std::collections::BTreeMap;

use ferric_commands::table::lookup;
use ferric_engine::{Engine, Meta, NumberedPage, ReadError};
use ferric_fields::{Reader, Writer};
use ferric_values::string;

use super::Replication;
use super::replicas::history::Succession;
use super::source::records::{Data, Position, stored_position};
use crate::features::search::definitions;
use crate::node::context::Fault;
use crate::node::once;
use crate::node::server::Server;
use crate::state::acl::{DatabaseScope, tokens};

/// The name of the REPLCONF option and of the auxiliary field.
pub const OPTION: &str = "ferricstore-standby";
/// With this option a standby shows what it has, and that it knows all of [`Message`].
pub const RECEIPT_OPTION: &str = "ferricstore-receipt";
/// The reason after `NOCURSOR` when the standby has the better copy.
pub const LACKS_WRITES: &str =
    "the source lacks writes that this standby has, as an older copy of its directory would";
/// The reserved key with the users that were last copied, as a [`Message::Users`].
pub const USERS_KEY: &[u8] = b"source/users";

/// Whether some keys cannot be read without a login. A `default` user without a password may still
/// be allowed little more than a health check.
pub fn is_protected(server: &Server) -> bool {
    let user = server.acl().default().user();
    let get = lookup(b"get").expect("one of our commands");
    let scope = DatabaseScope { selected: 0, count: server.databases() };
    server.needs_login()
        || user.has_database_rules()
        || !user.reads_all_keys(get, &[b"GET", b"key"], scope)
}

/// Without a readable record, every user that differs counts as the standby's own, and is reported.
pub fn copied_users(server: &Server) -> Result<Users, Fault> {
    server.with_access(|access| {
        let key = access.reserved_key(USERS_KEY);
        let mut locked = access.acquire(&key)?;
        let image = match locked.get(&key) {
            Err(ReadError::Damaged) => None,
            entry => entry?.map(|it| it.image()),
        };
        Ok(match image.as_deref().and_then(Message::decode) {
            Some(Message::Users { users, .. }) => users,
            _ => Users::new(),
        })
    })
}

pub fn store_copied_users(server: &Server, users: Users) -> Result<(), Fault> {
    let value = Message::Users { needs_login: false, users, inherited: Users::new() }.encode();
    server.with_access(|access| {
        let key = access.reserved_key(USERS_KEY);
        Ok(access.acquire(&key)?.put(&key, string::meta(0), &value)?)
    })
}

/// Removes the names and password hashes of deleted users from that record, for an erasure.
pub fn forget_deleted_users(server: &Server) -> Result<(), Fault> {
    let _alone = Replication::of(server).copying_users.lock();
    let mut users = copied_users(server)?;
    let deleted = users.extract_if(.., |name, _| server.acl().find(name).is_none()).count();
    if deleted == 0 { Ok(()) } else { store_copied_users(server, users) }
}

/// Whether a full sync has changed the data and not finished, or has yet to fill an empty store.
pub fn is_incomplete(position: &Position, is_empty: bool) -> bool {
    let follows = position.id != 0 && position.handover.is_none();
    position.data.is_partial() || follows && position.data == Data::Own && is_empty
}

/// [`is_incomplete`] for a store that no server has open. A server reports a corrupt position,
/// which must not keep the data from being restored.
pub fn is_incomplete_store(engine: &Engine) -> bool {
    let position = stored_position(engine, engine.clock_ms()).ok().flatten();
    position.is_some_and(|it| is_incomplete(&it, engine.stats().keys == 0))
}

/// Whether a standby has a copy of this reserved key. The others describe one store.
pub fn is_copied(key: &[u8]) -> bool {
    key.starts_with(once::PREFIX) || key.starts_with(tokens::KEY_PREFIX) || key == definitions::KEY
}

/// What a standby needs to know of its source before it asks for any data.
pub struct Greeting {
    /// Changes when the source is replaced, restored or sharded.
    pub history: String,
    pub databases: u16,
    pub needs_login: bool,
    pub is_sharded: bool,
    pub has_source: bool,
    /// The source's monotonic clock.
    pub sent_ms: u64,
    /// False for release 0.4.0, whose greeting ends here.
    pub is_extended: bool,
    /// For all that is committed, which a snapshot will have.
    pub receipt: String,
    pub succession: Succession,
}

impl Greeting {
    pub fn encode(&self) -> String {
        let Greeting { history, databases, needs_login, is_sharded, has_source, sent_ms, .. } =
            self;
        let Succession { ticket, cursor } = &self.succession;
        let more = if self.is_extended {
            format!(" 2 {} {ticket} {cursor}", self.receipt)
        } else {
            String::new()
        };
        format!(
            "STANDBY {history} {databases} {needs_login} {is_sharded} {has_source} {sent_ms}{more}"
        )
    }

    pub fn decode(text: &str) -> Option<Greeting> {
        let mut words = text.strip_prefix("STANDBY ")?.split(' ');
        Some(Greeting {
            history: words.next()?.into(),
            databases: words.next()?.parse().ok()?,
            needs_login: words.next()?.parse().ok()?,
            is_sharded: words.next()?.parse().ok()?,
            has_source: words.next()?.parse().ok()?,
            sent_ms: words.next()?.parse().ok()?,
            is_extended: words.next().is_some(),
            receipt: words.next().unwrap_or_default().into(),
            succession: Succession {
                ticket: words.next().unwrap_or_default().into(),
                cursor: words.next().unwrap_or_default().into(),
            },
        })
    }
}

/// The rules of users, by name.
pub type Users = BTreeMap<Vec<u8>, Vec<u8>>;

/// The commands so far give a state that the source had. A standby commits only up to a mark.
#[derive(Clone, Copy, Default)]
pub struct Mark<'a> {
    /// The change feed's cursor for that state.
    pub cursor: &'a [u8],
    /// The state has all writes that were committed this long ago; `u64::MAX` if that is unknown.
    pub age_ms: u64,
    /// The source's monotonic clock, and its wall clock.
    pub sent_ms: u64,
    pub wall_ms: u64,
    /// A problem of the source that the standby's operator should know, or nothing.
    pub warning: &'a [u8],
    /// See [`Marked`](super::source::records::Marked). Release 0.4.0 sends neither.
    pub receipt: &'a [u8],
    pub ticket: &'a [u8],
}

pub enum Message<'a> {
    Mark(Mark<'a>),
    /// The stream cannot continue without a new snapshot, for this reason.
    Stop(&'a [u8]),
    /// A [copied](is_copied) reserved key has this value, or none.
    Record {
        key: &'a [u8],
        expiry_ms: u64,
        value: Option<&'a [u8]>,
    },
    /// A delta that no command expresses, for a key of the selected database.
    Delta {
        key: &'a [u8],
        kind: u8,
        expiry_ms: u64,
        delta: &'a [u8],
    },
    /// All users but `default`, of which only `needs_login` is told.
    Users {
        needs_login: bool,
        users: Users,
        /// Those that the source has copied when it was a standby, perhaps of the receiver.
        inherited: Users,
    },
    /// The source's [`settings::capture`]. Release 0.4.0 knows neither this nor the following.
    Settings(settings::Settings),
    /// Pages of the next `Value` of this key.
    Pages {
        key: &'a [u8],
        family: u64,
        is_first: bool,
        pages: Vec<NumberedPage<'a>>,
    },
    /// A key of the selected database has this record.
    Value {
        key: &'a [u8],
        meta: Meta,
        image: &'a [u8],
    },
}

impl<'a> Message<'a> {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        match *self {
            Message::Mark(Mark { cursor, age_ms, sent_ms, wall_ms, warning, receipt, ticket }) => {
                out.number(b'm').bytes(cursor).number(age_ms).number(sent_ms).number(wall_ms);
                out.bytes(warning).bytes(receipt).bytes(ticket);
            }
            Message::Stop(reason) => _ = out.number(b's').bytes(reason),
            Message::Record { key, expiry_ms, value } => {
                out.number(b'r').bytes(key).number(expiry_ms).optional(value);
            }
            Message::Delta { key, kind, expiry_ms, delta } => {
                out.number(b'd').bytes(key).number(kind).number(expiry_ms).bytes(delta);
            }
            Message::Users { needs_login, ref users, ref inherited } => {
                out.number(b'u').number(needs_login);
                for users in [users, inherited] {
                    out.list(&Vec::from_iter(users), |out, it| _ = out.bytes(it.0).bytes(it.1));
                }
            }
            Message::Settings(ref all) => {
                out.number(b'c')
                    .list(&Vec::from_iter(all), |out, it| _ = out.bytes(it.0).bytes(it.1));
            }
            Message::Pages { key, family, is_first, ref pages } => {
                out.number(b'p').bytes(key).number(family).number(is_first);
                out.list(pages, |out, (number, page)| _ = out.number(*number).bytes(page));
            }
            Message::Value { key, meta, image } => {
                out.number(b'v').bytes(key).number(meta.kind).number(meta.flags);
                out.number(meta.expiry_ms).number(meta.contents_expiry_ms).bytes(image);
            }
        }
        out.finish()
    }

    pub fn decode(bytes: &'a [u8]) -> Option<Message<'a>> {
        let mut input = Reader(bytes);
        Some(match input.number::<u8>()? {
            b'm' => Message::Mark(Mark {
                cursor: input.bytes()?,
                age_ms: input.number()?,
                sent_ms: input.number()?,
                wall_ms: input.number()?,
                warning: input.bytes()?,
                receipt: input.bytes().unwrap_or_default(),
                ticket: input.bytes().unwrap_or_default(),
            }),
            b's' => Message::Stop(input.bytes()?),
            b'r' => Message::Record {
                key: input.bytes().filter(|key| is_copied(key))?,
                expiry_ms: input.number()?,
                value: input.optional()?,
            },
            b'd' => Message::Delta {
                key: input.bytes()?,
                kind: input.number()?,
                expiry_ms: input.number()?,
                delta: input.bytes()?,
            },
            b'u' => {
                let needs_login = input.flag()?;
                let mut read = || {
                    let list = input.list(|it| Some((it.bytes()?.to_vec(), it.bytes()?.to_vec())));
                    list.map(Users::from_iter)
                };
                Message::Users { needs_login, users: read()?, inherited: read()? }
            }
            b'c' => Message::Settings(
                input.list(|it| Some((it.text()?, it.bytes()?.to_vec())))?.into_iter().collect(),
            ),
            b'p' => Message::Pages {
                key: input.bytes()?,
                family: input.number()?,
                is_first: input.flag()?,
                pages: input.list(|it| Some((it.number()?, it.bytes()?)))?,
            },
            b'v' => Message::Value {
                key: input.bytes()?,
                meta: Meta {
                    kind: input.number()?,
                    flags: input.number()?,
                    expiry_ms: input.number()?,
                    contents_expiry_ms: input.number()?,
                },
                image: input.bytes()?,
            },
            _ => return None,
        })
    }
}
