//! What the command table says of a command.

use crate::context::{Args, Context};
use crate::fault::Outcome;

/// Runs one command.
pub type Handler = for<'c, 'e, 'a> fn(&mut Context<'c, 'e>, Args<'a>) -> Outcome;

/// One command or subcommand, with what runs it.
pub struct Command {
    /// Lower-case name; of a subcommand only its own part (`getname`).
    pub name: &'static str,
    /// Number of words with the name(s); negative: at least that many (Redis's rule).
    pub arity: i32,
    /// Flags as COMMAND INFO shows them.
    pub flags: &'static [Flag],
    /// Access categories as COMMAND INFO shows them, without `@`, in Redis's order.
    pub categories: &'static [&'static str],
    /// Where the keys are.
    pub keys: &'static [KeySpec],
    /// Tips for cluster clients and proxies (COMMAND INFO's "tips").
    pub tips: &'static [&'static str],
    /// Group of COMMAND DOCS: `string`, `generic`, `connection`, `server`.
    pub group: &'static str,
    /// First Redis version with it.
    pub since: &'static str,
    /// One line, in our words.
    pub summary: &'static str,
    /// Cost, in our words.
    pub complexity: &'static str,
    /// What runs it, if it is about data.
    pub handler: Option<Handler>,
    /// It is about the server or its clients: the server has what runs it. A container (CONFIG, CLIENT …) has
    /// subcommands instead.
    pub of_server: bool,
    /// Subcommands of a container.
    pub subcommands: &'static [Command],
    /// Long by nature: always runs on a dirty scheduler (KEYS, FLUSHALL …).
    pub long: bool,
    /// What else the executor has to know of it.
    pub traits: &'static [Trait],
    /// Which node of a cluster runs it.
    pub runs: Runs,
}

impl Command {
    /// A row to fill others from: no flags, keys, tips or subcommands, not long.
    pub const BLANK: Command = Command {
        name: "",
        arity: 0,
        flags: &[],
        categories: &[],
        keys: &[],
        tips: &[],
        group: "",
        since: "",
        summary: "",
        complexity: "",
        handler: None,
        of_server: false,
        subcommands: &[],
        long: false,
        traits: &[],
        runs: Runs::Leader,
    };
}

/// Which node runs a command that a client has sent to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runs {
    /// The leader: it is about data, or about the whole cluster.
    Leader,
    /// The node that was addressed: it is about that node or the connection.
    Node,
    /// That node, which replies once the leader knows the effect, as of a subscription.
    Announced,
    /// That node, after it has asked the leader for the current users.
    Login,
    /// The leader for parameters that are cluster-wide, and that node for the others.
    ByParameter,
}

/// What the executor has to know of some commands, and COMMAND INFO does not tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trait {
    /// Runs at once although a transaction is open.
    Immediate,
    /// May be run by a client that is subscribed to something, with RESP2.
    ForSubscribers,
    /// Runs the commands of a transaction.
    RunsTransaction,
    /// Runs a script or a function.
    RunsScript,
    /// Fails while nothing can be written, so that health checks notice.
    ChecksHealth,
    /// Empties or exchanges databases, which auditors want to know.
    Wipes,
    /// Needs no more of its keys than their names, types and expiry times.
    ReadsNoValue,
    /// Changes only its key's expiry, for which a short value is written again and a long one is not read.
    ChangesExpiry,
    /// Runs the command that its arguments end with; see [`super::wrapped`].
    Wraps,
}

/// A command's flag, spelled as in COMMAND INFO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flag {
    /// May change data.
    Write,
    /// Only reads data.
    Readonly,
    /// May grow memory; refused when memory is over its limit.
    DenyOom,
    /// An administrator's command.
    Admin,
    /// About publish/subscribe.
    Pubsub,
    /// Not in scripts.
    NoScript,
    /// May block its client.
    Blocking,
    /// While the data set loads.
    Loading,
    /// While a replica's data are stale.
    Stale,
    /// MONITOR shows it before the commands that it runs.
    SkipMonitor,
    /// Not in the slow log.
    SkipSlowlog,
    /// Constant or logarithmic time.
    Fast,
    /// Needs no authentication.
    NoAuth,
    /// May be replicated though not a write; not shown by COMMAND INFO.
    MayReplicate,
    /// Not inside MULTI.
    NoMulti,
    /// Keys cannot be told from the table alone.
    MovableKeys,
    /// Allowed while the server is busy with a script.
    AllowBusy,
    /// In a cluster: also for a slot that is on its way here.
    Asking,
    /// Not for asynchronous loading.
    NoAsyncLoading,
    /// Has no keys of its own but must run.
    NoMandatoryKeys,
}

impl Flag {
    /// The flag as COMMAND INFO spells it.
    pub fn name(self) -> &'static str {
        match self {
            Flag::Write => "write",
            Flag::Readonly => "readonly",
            Flag::DenyOom => "denyoom",
            Flag::Admin => "admin",
            Flag::Pubsub => "pubsub",
            Flag::NoScript => "noscript",
            Flag::Blocking => "blocking",
            Flag::Loading => "loading",
            Flag::Stale => "stale",
            Flag::SkipMonitor => "skip_monitor",
            Flag::SkipSlowlog => "skip_slowlog",
            Flag::Fast => "fast",
            Flag::NoAuth => "no_auth",
            Flag::MayReplicate => "may_replicate",
            Flag::NoMulti => "no_multi",
            Flag::MovableKeys => "movablekeys",
            Flag::AllowBusy => "allow_busy",
            Flag::Asking => "asking",
            Flag::NoAsyncLoading => "no_async_loading",
            Flag::NoMandatoryKeys => "no_mandatory_keys",
        }
    }
}

/// One group of keys among the arguments (Redis's key specifications).
pub struct KeySpec {
    /// Flags as COMMAND INFO shows them: `RO`, `RW`, `OW`, `RM`, then `access`, `update` …
    pub flags: &'static [&'static str],
    /// Remark shown by COMMAND INFO, or empty.
    pub notes: &'static str,
    /// Where the group begins.
    pub begin: Begin,
    /// How far it goes.
    pub find: Find,
}

/// Where a group of keys begins.
pub enum Begin {
    /// At this argument (the name is 0).
    Index(i32),
    /// After this word, searched from an argument on.
    Keyword(&'static str, i32),
    /// That cannot be told from the table alone.
    Unknown,
}

/// How far a group of keys goes.
pub enum Find {
    /// To `last` (relative to the beginning; negative from the end), every `step`-th, and only the
    /// first `limit`-th part of the rest when `limit` > 1.
    Range {
        /// Last key, relative to the first; negative counts from the end.
        last: i32,
        /// Distance between keys.
        step: i32,
        /// 0 or 1: all; 2: half of the rest …
        limit: i32,
    },
    /// A number says how many keys follow; positions relative to the beginning.
    KeyNum {
        /// Where the number is.
        num: i32,
        /// Where the first key is.
        first: i32,
        /// Distance between keys.
        step: i32,
    },
    /// The keys cannot be told from the arguments.
    Unknown,
}
