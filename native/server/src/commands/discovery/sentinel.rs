//! The commands of the Sentinel port. Each node is a Sentinel that reports what it knows of the
//! Raft group; none of them decides anything.

use std::sync::LazyLock;

use ferric_commands::families::help;
use ferric_commands::table::{entries, lookup_full};
use ferric_resp::Encoder;
use ferric_values::pattern::is_option;

use crate::base::options::REDIS_VERSION;
use crate::commands;
use crate::commands::clients::on_or_off;
use crate::commands::clients::tracking;
use crate::node::context::{Args, Context, Fault, Handler, Handlers, Outcome};
use crate::node::discovery::topology::{Node, Topology, check_is_current};
use crate::state::pubsub::Topic;
use crate::state::refusal;

/// The command handlers on all other ports.
pub(crate) const HANDLERS: Handlers = &[("sentinel", unknown)];

/// The commands with Sentinel-specific handlers, and those shared with the store.
const OWN: Handlers = &[
    ("client|no-evict", switch_without_effect),
    ("client|tracking", tracking),
    ("info", info),
    ("psubscribe", subscribe),
    ("role", role),
    ("sentinel", sentinel),
    ("subscribe", subscribe),
];
const SHARED: &[&str] = &[
    "auth",
    "client|getname",
    "client|id",
    "client|info",
    "client|no-touch",
    "client|setinfo",
    "client|setname",
    "echo",
    "hello",
    "ping",
    "punsubscribe",
    "quit",
    "unsubscribe",
];

/// Clients of this port may be anonymous, so the memory that they can use is tightly limited.
const MAX_SUBSCRIPTIONS: usize = 64;
const MAX_CHANNEL_BYTES: usize = 256;

static BY_INDEX: LazyLock<Box<[Option<Handler>]>> = LazyLock::new(|| {
    let mut handlers = vec![None; entries().len()];
    let index = |name: &str| lookup_full(name.as_bytes()).expect("a row of the table").index;
    for at in SHARED.iter().map(|name| index(name)) {
        handlers[at] = commands::by_index()[at];
    }
    for (name, handler) in OWN {
        handlers[index(name)] = Some(*handler);
    }
    handlers.into()
});

/// The handlers available to a Sentinel's client, by command index.
pub(crate) fn by_index() -> &'static [Option<Handler>] {
    &BY_INDEX
}

fn unknown(_: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    Err(refusal::unknown(args).text.into())
}

fn subscribe(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let count: usize = Topic::ALL.iter().map(|it| ctx.caller.session.subscription_count(*it)).sum();
    let names = &args[1..];
    if count + names.len() > MAX_SUBSCRIPTIONS
        || names.iter().any(|it| it.len() > MAX_CHANNEL_BYTES)
    {
        let limit = format!("{MAX_SUBSCRIPTIONS} subscriptions of {MAX_CHANNEL_BYTES} bytes");
        return Err(format!("ERR a Sentinel's client can have at most {limit}").into());
    }
    commands::by_index()[ctx.caller.entry.index].map_or(Ok(()), |shared| shared(ctx, args))
}

/// A Sentinel has no keys to report. Its clients may be anonymous, and must not learn the store's.
fn tracking(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    tracking::parse(ctx, &args[3..])?;
    switch_without_effect(ctx, args)
}

fn switch_without_effect(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    on_or_off(args[2])?;
    ctx.reply.ok();
    Ok(())
}

fn topology(ctx: &Context<'_, '_>) -> Topology {
    Topology::of(ctx.caller.server, Some(ctx.caller.session.peer()), |it| it.port)
}

fn other_sentinels(topology: &Topology) -> Vec<&Node> {
    topology.nodes().filter(|it| !it.is_own).collect()
}

fn quorum(topology: &Topology) -> usize {
    topology.nodes().count() / 2 + 1
}

fn role(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let names = &ctx.caller.server.node.discovery.masters;
    ctx.reply.array(2);
    ctx.reply.bulk_str("sentinel");
    ctx.reply.array(names.len());
    names.iter().for_each(|name| ctx.reply.bulk_str(name));
    Ok(())
}

fn info(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (topology, names) = (topology(ctx), &ctx.caller.server.node.discovery.masters);
    let is_wanted = |section: &str| {
        let names = [section, "default", "all", "everything"];
        args.len() == 1 || args[1..].iter().any(|arg| names.iter().any(|it| is_option(arg, it)))
    };
    let mut sections = Vec::new();
    if is_wanted("server") {
        let Node { id, announced, .. } = topology.own();
        sections.push(format!(
            "# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:sentinel\r\nrun_id:{id}\r\n\
             tcp_port:{}\r\n",
            announced.sentinel_port
        ));
    }
    if is_wanted("sentinel") {
        let Node { announced, is_up, .. } = &topology.master;
        let state = format!(
            "status={},address={}:{},slaves={},sentinels={}",
            if *is_up { "ok" } else { "sdown" },
            announced.host,
            announced.port,
            topology.replicas.len(),
            other_sentinels(&topology).len() + 1,
        );
        let line = |(index, name)| format!("master{index}:name={name},{state}\r\n");
        let lines: String = names.iter().enumerate().map(line).collect();
        let count = names.len();
        sections
            .push(format!("# Sentinel\r\nsentinel_masters:{count}\r\nsentinel_tilt:0\r\n{lines}"));
    }
    ctx.reply.verbatim("txt", sections.join("\r\n").as_bytes());
    Ok(())
}

/// `SENTINEL subcommand [master-name]`
fn sentinel(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let Some(given) = args.get(1) else { return Err(refusal::arity(ctx.caller.entry).text.into()) };
    let subcommand = String::from_utf8_lossy(&given[..given.len().min(32)]).to_lowercase();
    let (topology, server) = (topology(ctx), ctx.caller.server);
    let names = &server.node.discovery.masters;
    let named = names.iter().find(|name| args.get(2) == Some(&name.as_bytes()));
    let named = named.ok_or(Fault::error("ERR No such master with that name"));
    let reply = &mut *ctx.reply;
    match (subcommand.as_str(), args.len()) {
        ("help", 2) => return help(reply, "SENTINEL", HELP),
        ("myid", 2) => reply.bulk_str(&topology.own().id),
        ("masters", 2) => {
            reply.array(names.len());
            names.iter().for_each(|name| put_master(reply, &topology, name));
        }
        ("master", 3) => {
            check_is_current(server)?;
            put_master(reply, &topology, named?);
        }
        ("get-master-addr-by-name", 3) if named.is_err() => reply.null_array(),
        ("get-master-addr-by-name", 3) => {
            check_is_current(server)?;
            reply.array(2);
            reply.bulk_str(&topology.master.announced.host);
            reply.bulk_str(&topology.master.announced.port.to_string());
        }
        ("replicas" | "slaves", 3) => {
            named?;
            reply.array(topology.replicas.len());
            let offset = server.replication_offset();
            topology.replicas.iter().for_each(|node| put_replica(reply, &topology, node, offset));
        }
        ("sentinels", 3) => {
            named?;
            let sentinels = other_sentinels(&topology);
            reply.array(sentinels.len());
            for node in sentinels {
                put_node(reply, node, &node.id, "sentinel", node.announced.sentinel_port, &[]);
            }
        }
        ("ckquorum", 3) => {
            named?;
            let usable = topology.nodes().filter(|node| node.is_up).count();
            if usable < quorum(&topology) {
                return Err(format!("NOQUORUM {usable} usable Sentinels are not a majority").into());
            }
            reply.simple(&format!("OK {usable} usable Sentinels are a majority"));
        }
        ("failover" | "monitor" | "remove" | "reset" | "set" | "config" | "flushconfig", _) => {
            return Err(Fault::error(
                "ERR this Sentinel only reports; change members or the leader with \
                 bin/ferricstore cluster",
            ));
        }
        _ => {
            let text = format!("subcommand or wrong number of arguments for '{subcommand}'");
            return Err(format!("ERR unknown {text}. Try SENTINEL HELP.").into());
        }
    }
    Ok(())
}

const HELP: &[&str] = &[
    "CKQUORUM <master-name>",
    "    Check that a majority of the nodes can be reached.",
    "GET-MASTER-ADDR-BY-NAME <master-name>",
    "    Show the host and port of the leader.",
    "MASTER <master-name>",
    "    Describe the leader.",
    "MASTERS",
    "    Describe the leader under each master name.",
    "MYID",
    "    Show the ID of this node.",
    "REPLICAS <master-name>",
    "    Describe the followers.",
    "SENTINELS <master-name>",
    "    Describe the Sentinels of the other nodes.",
];

fn put_master(reply: &mut Encoder, topology: &Topology, name: &str) {
    let fields = [
        ("role-reported", "master".to_owned()),
        ("config-epoch", topology.epoch.to_string()),
        ("num-slaves", topology.replicas.len().to_string()),
        ("num-other-sentinels", other_sentinels(topology).len().to_string()),
        ("quorum", quorum(topology).to_string()),
    ];
    put_node(reply, &topology.master, name, "master", topology.master.announced.port, &fields);
}

fn put_replica(reply: &mut Encoder, topology: &Topology, node: &Node, offset: u64) {
    let (master, is_linked) = (&topology.master.announced, node.is_up && topology.master.is_up);
    let fields = [
        ("role-reported", "slave".to_owned()),
        ("master-link-status", if is_linked { "ok" } else { "err" }.to_owned()),
        ("master-host", master.host.clone()),
        ("master-port", master.port.to_string()),
        ("slave-priority", "100".to_owned()),
        ("slave-repl-offset", offset.to_string()),
    ];
    let name = format!("{}:{}", node.announced.host, node.announced.port);
    put_node(reply, node, &name, "slave", node.announced.port, &fields);
}

fn put_node(
    reply: &mut Encoder,
    node: &Node,
    name: &str,
    role: &str,
    port: u16,
    more: &[(&str, String)],
) {
    let flags = if node.is_up { role.to_owned() } else { format!("s_down,{role},disconnected") };
    let fields = [
        ("name", name.to_owned()),
        ("ip", node.announced.host.clone()),
        ("port", port.to_string()),
        ("runid", node.id.clone()),
        ("flags", flags),
    ];
    reply.map(fields.len() + more.len());
    for (name, value) in fields.iter().chain(more) {
        reply.bulk_str(name);
        reply.bulk_str(value);
    }
}
