//! How each command is spread over the groups of a sharded cluster.

use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::{Begin, Command, CommandEntry, Find, Flag, Runs, Trait};
use crate::context::Args;

/// Which groups run a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spread {
    /// The owner of its keys, which must have one slot.
    Keys,
    /// The owner of each of its keys, for those keys.
    Scattered(Merge),
    /// The owner of the slot of its first argument, a channel.
    Channel,
    /// The owner of the slot in which transactions with this id of `ONCE` run.
    OnceId,
    /// All groups, for their data. A client of the Redis Cluster port asks each group itself.
    All(Merge),
    /// All groups, on every port: they must have the same state, or only make sense together.
    Shared(Merge),
    /// One group after another.
    Scan,
    /// The first group, which is the authority for users and tokens.
    First,
    /// The node's own group, because any would do.
    Any,
    /// A group that the client has to choose.
    Chosen,
    /// None: it cannot work with several groups.
    Never,
}

/// How the replies of several groups become one. Unless stated, any error is the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Merge {
    /// The first reply.
    First,
    /// The first reply that is no error, or else the first error.
    FirstSuccess,
    /// A random reply that is not null.
    RandomValue,
    /// The sum of integers.
    Sum,
    /// The least integer, or for arrays the least in each position.
    Min,
    /// All elements of the arrays.
    Concatenate,
    /// The elements of the arrays, in the order of their keys.
    ByKey,
    /// By rules that come with the command's handler. They may take long, and several steps.
    Custom,
}

/// A command on the leader that has no keys and is not listed here needs a chosen group, so that it
/// never acts on one group silently.
pub(super) fn spread_of(full_name: &str, command: &Command) -> Spread {
    use Merge::{ByKey, Concatenate, First, FirstSuccess, Min, RandomValue, Sum};
    match full_name {
        "mget" | "ts.madd" => Spread::Scattered(ByKey),
        "mset" => Spread::Scattered(First),
        "del" | "unlink" | "exists" | "touch" => Spread::Scattered(Sum),
        "publish" | "spublish" => Spread::Channel,
        "dbsize" => Spread::All(Sum),
        "keys" => Spread::All(Concatenate),
        "randomkey" => Spread::All(RandomValue),
        "wait" | "waitaof" | "script|exists" => Spread::All(Min),
        "script|kill" | "function|kill" => Spread::All(FirstSuccess),
        "flushall" | "flushdb" | "save" | "script|load" | "script|flush" => Spread::All(First),
        "function|load" | "function|delete" | "function|flush" | "function|restore" => {
            Spread::Shared(First)
        }
        "ferricstore.backup" | "ferricstore.follow|stop" => Spread::All(First),
        "acl|setuser" | "acl|deluser" | "config|set" | "ferricstore.once|flush" => {
            Spread::Shared(First)
        }
        "ferricstore.erase|start" => Spread::Shared(First),
        "ferricstore.erase|now" | "ferricstore.erase|status" => Spread::Shared(Concatenate),
        "ferricstore.erase|node" => Spread::Any,
        "ferricstore.once|get" => Spread::OnceId,
        "ft.create" | "ft._createifnx" | "ft.dropindex" | "ft._dropindexifx" | "ft._list"
        | "ft.search" | "ft.aggregate" | "ft.info" => Spread::Shared(Merge::Custom),
        "ft.alter" | "ft._alterifnx" | "ft.aliasadd" | "ft._aliasaddifnx" | "ft.aliasupdate"
        | "ft.aliasdel" | "ft._aliasdelifx" | "ft.hybrid" | "ft.tagvals" | "ft.spellcheck" => {
            Spread::Shared(Merge::Custom)
        }
        "ft.dictadd" | "ft.dictdel" | "ft.config|set" => Spread::Shared(First),
        "ft.synupdate" | "ft.cursor|read" | "ft.cursor|del" => Spread::Shared(Merge::Custom),
        "ft.config|get" | "ft.dictdump" | "ft.syndump" | "ft.explain" | "ft.explaincli" => {
            Spread::Any
        }
        "ts.mget" | "ts.mrange" | "ts.mrevrange" | "ts.queryindex" | "ts.querylabels" => {
            Spread::Shared(Merge::Custom)
        }
        "scan" => Spread::Scan,
        "acl|load" | "ferricstore.token|create" | "ferricstore.token|revoke" => Spread::First,
        "ferricstore.token|check" | "ferricstore.token|list" => Spread::First,
        "ping" | "time" | "script|show" | "function|list" | "function|dump" | "function|stats"
        | "pfselftest" => Spread::Any,
        "ferricstore.export" | "sync" | "psync" => Spread::Chosen,
        "ferricstore.archive|snapshot" | "ferricstore.archive|verify" | "ferricstore.takeover" => {
            Spread::Chosen
        }
        "swapdb" | "ft.profile" => Spread::Never,
        "exec" | "once" => Spread::Keys,
        _ if command.runs != Runs::Leader => Spread::Any,
        _ if !command.keys.is_empty() => Spread::Keys,
        _ if command.name == "help" || command.group == "pubsub" => Spread::Any,
        _ => Spread::Chosen,
    }
}

/// What routing and admission have to know of a command, besides its spread.
pub(super) fn routing_traits(full_name: &str, command: &Command) -> [Option<Trait>; 3] {
    let has = |flag| command.flags.contains(&flag);
    let own = match full_name {
        "wait" | "waitaof" => Some(Trait::WaitsForReplicas),
        "sort" | "sort_ro" => Some(Trait::HasKeyPatterns),
        "save" => Some(Trait::SavesFile),
        "select" => Some(Trait::Selects),
        "auth" => Some(Trait::EndsWithPassword),
        "watch" | "ferricstore.watch" | "ferricstore.preview" => Some(Trait::Watches),
        "subscribe" | "ssubscribe" => Some(Trait::SubscribesToChannels),
        "dbsize" | "keys" | "scan" | "randomkey" => Some(Trait::ListsKeys),
        "xinfo|consumers" | "xinfo|stream" => Some(Trait::UsesAccessStats),
        "client|no-touch" => Some(Trait::ChangesConnection),
        "client|caching" => Some(Trait::ChoosesCaching),
        "cluster|countkeysinslot" | "cluster|getkeysinslot" => Some(Trait::ReadsSlot),
        _ if full_name == "touch" || full_name.starts_with("object|") => {
            Some(Trait::UsesAccessStats)
        }
        _ if command.group == "search" => Some(Trait::DependsOnAllKeys),
        _ if command.group == "timeseries" && command.of_server => Some(Trait::DependsOnAllKeys),
        _ if command.group == "pubsub"
            && command.runs == Runs::Leader
            && !has(Flag::MayReplicate) =>
        {
            Some(Trait::CountsSubscribers)
        }
        _ => None,
    };
    let needs_store = command.group == "server" && has(Flag::Admin) && !has(Flag::Loading);
    let manages_store = full_name.starts_with("ferricstore.");
    [own, needs_store.then_some(Trait::NeedsStore), manages_store.then_some(Trait::ManagesStore)]
}

/// The shard channels among the arguments, which have slots as keys do.
pub fn shard_channels_of<'a>(entry: &CommandEntry, args: Args<'a>) -> Args<'a> {
    match entry.command.name {
        "spublish" => &args[1..2],
        "ssubscribe" | "sunsubscribe" => &args[1..],
        _ => &[],
    }
}

/// If the command uses a database other than 0, Redis Cluster's name for that operation.
pub fn use_of_other_database(entry: &CommandEntry, args: Args<'_>) -> Option<&'static str> {
    let is_other = |number: &[u8]| parse_i64(number).is_some_and(|number| number != 0);
    match entry.command.name {
        "select" if is_other(args[1]) => Some("SELECT"),
        "move" => Some("MOVE"),
        "swapdb" => Some("SWAPDB"),
        "copy" if args[3..].windows(2).any(|it| is_option(it[0], "db") && is_other(it[1])) => {
            Some("Copying to another database")
        }
        _ => None,
    }
}

/// The most arguments with which a call has no other key than its first argument.
pub(super) fn max_single_key_args(command: &Command) -> usize {
    let [spec] = command.keys else { return 0 };
    match (&spec.begin, &spec.find) {
        (Begin::Index(1), Find::Range { last: 0, .. }) => usize::MAX,
        (Begin::Index(1), Find::Range { last: -1, step, limit: 0 }) => 1 + *step as usize,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::{entries, lookup};

    #[test]
    fn only_commands_about_one_log_or_process_need_a_chosen_group() {
        let chosen = entries().iter().filter(|it| it.is_callable() && it.spread == Spread::Chosen);
        let mut families: Vec<&str> =
            chosen.flat_map(|it| it.full_name.split('|').next()).collect();
        families.sort_unstable();
        families.dedup();
        let expected = "debug ferricstore.archive ferricstore.changes ferricstore.consumer \
            ferricstore.export ferricstore.follow ferricstore.takeover hotkeys psync replicaof \
            slaveof sync";
        assert_eq!(families.join(" "), expected);
    }

    #[test]
    fn calls_with_one_key_are_recognized_by_their_length() {
        let has_one_key = |name: &str, args| lookup(name.as_bytes()).expect(name).has_one_key(args);
        assert!(has_one_key("hset", 100) && has_one_key("del", 2) && has_one_key("mset", 3));
        for (name, args) in [("del", 3), ("mset", 5), ("rename", 3), ("sort", 2), ("eval", 4)] {
            assert!(!has_one_key(name, args), "{name}");
        }
    }
}
