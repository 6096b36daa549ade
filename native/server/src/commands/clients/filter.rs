//! The filters of CLIENT LIST and CLIENT KILL, as in Valkey.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::families::as_c_string;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::SYNTAX;
use crate::base::clock::steady_ms;
use crate::node::context::{Args, Context, Fault};
use crate::node::disconnect::is;
use crate::state::clients::{Client, Clients, Transport};

/// The flags of Valkey's CLIENT LIST. Some are never set here.
const FLAGS: &[u8] = b"OSMPxbtRBdcuAUreTIiEN";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    List,
    Kill,
}

type Condition<'a> = Box<dyn Fn(&Client) -> bool + 'a>;

/// Selects the connections that match all given filters.
#[derive(Default)]
pub(super) struct Filter<'a> {
    ids: BTreeSet<u64>,
    excluded_ids: BTreeSet<u64>,
    /// By the filter's name, because a repeated filter replaces the earlier one.
    conditions: BTreeMap<String, Condition<'a>>,
}

impl<'a> Filter<'a> {
    pub(super) fn parse(
        ctx: &Context<'_, '_>,
        mut args: Args<'a>,
        purpose: Purpose,
    ) -> Result<Filter<'a>, Fault> {
        let mut filter = Filter::default();
        let mut skips_caller = purpose == Purpose::Kill;
        while let [option, value, ..] = *args {
            let name = String::from_utf8_lossy(option).to_ascii_lowercase();
            let mut values = 1;
            match name.as_str() {
                "id" => values = add_ids(&mut filter.ids, &args[1..], purpose)?,
                "not-id" => values = add_ids(&mut filter.excluded_ids, &args[1..], purpose)?,
                "skipme" if is_option(value, "yes") => skips_caller = true,
                "skipme" if is_option(value, "no") => skips_caller = false,
                _ => {
                    let condition = condition(ctx, &name, value)?;
                    filter.conditions.insert(name, condition);
                }
            }
            args = &args[1 + values..];
        }
        filter.excluded_ids.extend(skips_caller.then(|| ctx.caller.session.id()));
        if args.is_empty() { Ok(filter) } else { Err(SYNTAX) }
    }

    /// The matching clients, in the order of their IDs.
    pub(super) fn select(&self, clients: &Clients) -> Vec<Arc<Client>> {
        let mut selected = if self.ids.is_empty() {
            clients.list()
        } else {
            self.ids.iter().filter_map(|id| clients.get(*id)).filter(|it| it.is_listed()).collect()
        };
        selected.retain(|client| self.matches(client));
        selected
    }

    fn matches(&self, client: &Client) -> bool {
        !self.excluded_ids.contains(&client.id)
            && self.conditions.iter().all(|(name, holds)| holds(client) != name.starts_with("not-"))
    }
}

/// Adds the numbers that `args` begins with, and returns how many there are.
fn add_ids(ids: &mut BTreeSet<u64>, args: Args<'_>, purpose: Purpose) -> Result<usize, Fault> {
    let numbers: Vec<i64> = args.iter().map_while(|arg| parse_i64(arg)).collect();
    if numbers.is_empty() && purpose == Purpose::List {
        return Err(Fault::error("ERR Invalid client ID"));
    }
    if numbers.is_empty() || numbers.iter().any(|id| *id < 1) {
        return Err(Fault::error("ERR client-id should be greater than 0"));
    }
    ids.extend(numbers.iter().map(|id| id.unsigned_abs()));
    Ok(numbers.len())
}

/// The condition of a filter, without its negation.
fn condition<'a>(
    ctx: &Context<'_, '_>,
    name: &str,
    value: &'a [u8],
) -> Result<Condition<'a>, Fault> {
    Ok(match name.strip_prefix("not-").unwrap_or(name) {
        "addr" => Box::new(move |it| it.address().as_bytes() == value),
        "laddr" => Box::new(move |it| it.local().as_bytes() == value),
        "ip" => Box::new(move |it| ip_of(it).is_some_and(|ip| ip.as_bytes() == value)),
        "name" => Box::new(move |it| is_set_to(&it.identity.lock().name, value)),
        "lib-name" => Box::new(move |it| is_set_to(&it.identity.lock().library, value)),
        "lib-ver" => Box::new(move |it| is_set_to(&it.identity.lock().library_version, value)),
        "type" => {
            let kind = kind(value)?;
            Box::new(move |it| kind.matches(it))
        }
        "user" => {
            let unknown = || Fault::Bytes([b"ERR No such user '", value, b"'"].concat());
            let user = ctx.caller.server.acl().find(value).ok_or_else(unknown)?;
            Box::new(move |it| is(it, &user))
        }
        "db" => {
            let name = name.to_ascii_uppercase();
            let db = integer(&name, value)?;
            let last = i64::from(ctx.caller.server.databases()) - 1;
            if !(0..=last).contains(&db) {
                return Err(format!("ERR {name} number should be between 0 and {last}").into());
            }
            Box::new(move |it| i64::from(it.db.load(Relaxed)) == db)
        }
        "flags" => {
            let wanted = letters(name, value, FLAGS)?;
            Box::new(move |it| wanted.is_subset(&it.flags().bytes().collect()))
        }
        "capa" => {
            let wanted = letters(name, value, b"r")?;
            Box::new(move |it| wanted.is_empty() || it.identity.lock().follows_redirects)
        }
        _ if name == "maxage" => {
            let age_ms = duration_ms(name, value)?;
            Box::new(move |it| steady_ms().saturating_sub(it.created_ms) >= age_ms)
        }
        _ if name == "idle" => {
            let idle_ms = duration_ms(name, value)?;
            Box::new(move |it| steady_ms().saturating_sub(it.last_ms.load(Relaxed)) >= idle_ms)
        }
        _ => return Err(SYNTAX),
    })
}

/// An empty value must not select all clients that have no name.
fn is_set_to(text: &str, value: &[u8]) -> bool {
    !text.is_empty() && text.as_bytes() == value
}

fn ip_of(client: &Client) -> Option<&str> {
    let (host, _port) = client.peer.address.rsplit_once(':')?;
    (client.peer.transport == Transport::Tcp).then(|| host.trim_matches(['[', ']']))
}

fn integer(name: &str, value: &[u8]) -> Result<i64, Fault> {
    parse_i64(value).ok_or_else(|| format!("ERR {name} is not an integer or out of range").into())
}

fn duration_ms(name: &str, seconds: &[u8]) -> Result<u64, Fault> {
    match integer(name, seconds)? {
        seconds @ 1.. => Ok(seconds.unsigned_abs().saturating_mul(1000)),
        _ => Err(format!("ERR {name} should be greater than 0").into()),
    }
}

fn letters(name: &str, value: &[u8], known: &[u8]) -> Result<BTreeSet<u8>, Fault> {
    if value.iter().all(|letter| known.contains(letter)) {
        return Ok(value.iter().copied().collect());
    }
    let text = match name.strip_prefix("not-") {
        Some(what) => format!("ERR Unknown {what} found in the {} filter: ", name.to_uppercase()),
        None => format!("ERR Unknown {name} found in the provided filter: "),
    };
    Err(Fault::Bytes([text.as_bytes(), as_c_string(value)].concat()))
}

/// The client types of CLIENT LIST and CLIENT KILL.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Clients of no other type.
    Normal,
    /// Subscribers.
    Pubsub,
    /// Replicas and standbys.
    Replica,
    /// The connection to a source, which is not listed.
    Master,
}

impl Kind {
    fn matches(self, client: &Client) -> bool {
        match self {
            Kind::Normal => !client.is_subscriber() && !Kind::Replica.matches(client),
            Kind::Pubsub => client.is_subscriber(),
            Kind::Replica => client.is_replica.load(Relaxed),
            Kind::Master => false,
        }
    }
}

/// Parses a client type.
fn kind(arg: &[u8]) -> Result<Kind, Fault> {
    if is_option(arg, "normal") {
        return Ok(Kind::Normal);
    }
    if is_option(arg, "pubsub") {
        return Ok(Kind::Pubsub);
    }
    if is_option(arg, "replica") || is_option(arg, "slave") {
        return Ok(Kind::Replica);
    }
    if is_option(arg, "master") {
        return Ok(Kind::Master);
    }
    Err(Fault::Bytes([b"ERR Unknown client type '", as_c_string(arg), b"'"].concat()))
}

#[cfg(test)]
mod tests {
    use crate::testing::{Fixture, local_peer};

    #[test]
    fn list_and_kill_select_the_clients_that_match_all_filters() {
        let mut fixture = Fixture::new();
        let mut other = fixture.server.connect(local_peer(7)).expect("accepted");
        let input = b"CLIENT SETNAME w\r\nCLIENT SETINFO LIB-NAME l\r\nCLIENT CAPA redirect\r\n\
            SELECT 2\r\nMULTI\r\n";
        fixture.server.execute(&mut other, input, &mut Vec::new(), true);
        for (filters, ids) in [
            ("IP 127.0.0.1 USER default", "id=1 id=2"),
            ("NAME w LIB-NAME l", "id=2"),
            ("NOT-NAME w", "id=1"),
            ("NAME ", ""),
            ("ID 1 2 DB 2", "id=2"),
            ("NOT-ID 2 3", "id=1"),
            ("FLAGS x", "id=2"),
            ("FLAGS xP", ""),
            ("NOT-CAPA r", "id=1"),
            ("IDLE 100000", ""),
            ("SKIPME yes", "id=2"),
        ] {
            let reply = fixture.run(&format!("CLIENT LIST {filters}"));
            let listed: Vec<_> =
                reply.split_whitespace().filter(|it| it.starts_with("id=")).collect();
            assert!(reply.starts_with('$') && listed.join(" ") == ids, "{filters}: {reply}");
        }
        for filters in ["ID DB 2", "DB 16", "FLAGS ?", "NOT-IDLE 1", "DB 2 NAME"] {
            assert!(
                fixture.run(&format!("CLIENT KILL {filters}")).starts_with("-ERR"),
                "{filters}"
            );
        }
        assert_eq!(fixture.run("CLIENT KILL NOT-DB 1"), ":1\r\n");
        assert!(other.client().is_killed());
    }
}
