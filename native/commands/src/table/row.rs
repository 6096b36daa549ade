//! A row of the command table.

use crate::context::{Args, Context};
use crate::fault::Outcome;

/// Runs one command.
pub type Handler = for<'c, 'e, 'a> fn(&mut Context<'c, 'e>, Args<'a>) -> Outcome;

/// One command or subcommand, with its handler.
pub struct Command {
    /// Lower-case name. For a subcommand, only its own part (`getname`).
    pub name: &'static str,
    /// Number of arguments, including the name(s). Negative means at least that many, as in Redis.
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
    /// The handler of a data command.
    pub handler: Option<Handler>,
    /// The command concerns the server or its clients, and the server has its handler. A container
    /// (CONFIG, CLIENT …) has subcommands instead.
    pub of_server: bool,
    /// Subcommands of a container.
    pub subcommands: &'static [Command],
    /// Long by nature: always runs on a dirty scheduler (KEYS, FLUSHALL …).
    pub long: bool,
    /// Further properties that the executor needs.
    pub traits: &'static [Trait],
    /// Which node of a cluster runs it.
    pub runs: Runs,
}

impl Command {
    /// The defaults for a row: no flags, keys, tips or subcommands, and not long.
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
    /// The leader, for commands on data or on the whole cluster.
    Leader,
    /// The receiving node, for commands on that node or the connection.
    Node,
    /// The receiving node, which replies once the leader knows the effect, such as a subscription.
    Announced,
    /// The receiving node, after it has fetched the current users from the leader.
    Login,
    /// The leader for cluster-wide parameters, and the receiving node for the others.
    ByParameter,
}

/// Properties of a command that the executor needs and COMMAND INFO does not show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trait {
    /// Runs at once, even inside an open transaction.
    Immediate,
    /// Allowed for a subscribed RESP2 client.
    ForSubscribers,
    /// Runs the commands of a transaction.
    RunsTransaction,
    /// Runs a script or a function.
    RunsScript,
    /// Fails while nothing can be written, so that health checks notice.
    ChecksHealth,
    /// Has an event in the audit log. [`Flag::Admin`] implies it.
    Audited,
    /// Needs only the names, types and expiry times of its keys.
    ReadsNoValue,
    /// Changes only its key's expiry, for which a short value is written again and a long one is
    /// not read.
    ChangesExpiry,
    /// Runs the command that its arguments end with; see [`super::wrapped`].
    Wraps,
    /// Its handler answers all of [`Context::calls`](crate::Context::calls) with one write.
    MergesCalls,
    /// Waits for the replicas of earlier writes.
    WaitsForReplicas,
    /// Has options with patterns that name further keys.
    HasKeyPatterns,
    /// May use further keys, which the values of its keys name.
    FollowsLinks,
    /// Selects the database of the following commands.
    Selects,
    /// May take its keys to another database or server.
    LeavesDatabase,
    /// Writes to another server, which the log does not show.
    WritesElsewhere,
    /// Watches keys for a transaction.
    Watches,
    /// Subscribes to the channels that its arguments name.
    SubscribesToChannels,
    /// Decides whether the keys of the next command are tracked.
    ChoosesCaching,
    /// Its last argument is a password or token.
    EndsWithPassword,
    /// Reads the keys of one slot.
    ReadsSlot,
    /// Its reply may depend on any key, although it names none.
    DependsOnAllKeys,
    /// Returns data from a search index, and the same data again until a document changes.
    QueriesIndex,
    /// Finds its keys by their values.
    FindsKeys,
    /// Reads or changes the access statistics of keys, which only a leader has.
    UsesAccessStats,
    /// Needs the store's files, also on a follower.
    NeedsStore,
    /// Reports subscriptions, which clients of Redis Cluster add up over all nodes.
    CountsSubscribers,
    /// Runs on the receiving node if that has an RDB file.
    SavesFile,
    /// Counts or lists the keys of a database.
    ListsKeys,
    /// Changes how the connection's later commands run on the leader.
    ChangesConnection,
    /// Manages the store rather than its data, so it also runs while clients must not write.
    ManagesStore,
    /// Uses the engine's statistics, which a transaction has to collect before it takes its locks.
    UsesStats,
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
    /// A publish/subscribe command.
    Pubsub,
    /// Not in scripts.
    NoScript,
    /// May block its client.
    Blocking,
    /// Allowed while the data set loads.
    Loading,
    /// Allowed while a replica's data is stale.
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
    /// Key positions cannot be determined from the table alone.
    MovableKeys,
    /// Allowed while the server is busy with a script.
    AllowBusy,
    /// In a cluster, also allowed for a slot that is being imported.
    Asking,
    /// Not for asynchronous loading.
    NoAsyncLoading,
    /// May be called without any keys.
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
    /// How to find the group's keys from there.
    pub find: Find,
}

/// Where a group of keys begins.
pub enum Begin {
    /// At this argument (the name is 0).
    Index(i32),
    /// After this word, searched from an argument on.
    Keyword(&'static str, i32),
    /// The position cannot be determined from the table alone.
    Unknown,
}

/// How to find the keys of a group from its beginning.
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
    /// The keys cannot be determined from the arguments.
    Unknown,
}
