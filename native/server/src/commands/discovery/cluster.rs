//! CLUSTER, for clients of the Redis Cluster port, to whom each group is a shard.

use std::collections::BTreeSet;

use ferric_commands::families::help;
use ferric_commands::slot::{SLOTS, slot_of};
use ferric_engine::sort::sort_by_key;
use ferric_resp::Encoder;
use ferric_values::numbers::parse_i64;

use crate::execution::redirect::redirect;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, Rerun};
use crate::node::discovery::Service;
use crate::node::discovery::topology::{Node, Shard, Topology, check_is_current};
use crate::node::server::Server;

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[
    ("asking", asking),
    ("cluster|addslots", refuse_change),
    ("cluster|addslotsrange", refuse_change),
    ("cluster|bumpepoch", refuse_change),
    ("cluster|count-failure-reports", count_failure_reports),
    ("cluster|countkeysinslot", count_keys_in_slot),
    ("cluster|delslots", refuse_change),
    ("cluster|delslotsrange", refuse_change),
    ("cluster|failover", refuse_change),
    ("cluster|flushslots", refuse_change),
    ("cluster|forget", refuse_change),
    ("cluster|getkeysinslot", get_keys_in_slot),
    ("cluster|help", print_help),
    ("cluster|info", info),
    ("cluster|keyslot", keyslot),
    ("cluster|links", links),
    ("cluster|meet", refuse_change),
    ("cluster|myid", myid),
    ("cluster|myshardid", myshardid),
    ("cluster|nodes", nodes),
    ("cluster|replicas", replicas),
    ("cluster|replicate", refuse_change),
    ("cluster|reset", refuse_change),
    ("cluster|saveconfig", refuse_change),
    ("cluster|set-config-epoch", refuse_change),
    ("cluster|setslot", refuse_change),
    ("cluster|shards", shards),
    ("cluster|slaves", replicas),
    ("cluster|slot-stats", slot_stats),
    ("cluster|slots", slots),
];

/// The reply on other ports, from which a client learns that it need not look for other nodes.
pub(crate) const DISABLED: Fault = Fault::error("ERR This instance has cluster support disabled");

/// Key names scanned per lock acquisition.
const SCAN_BATCH: usize = 1000;

fn check_enabled(ctx: &Context<'_, '_>) -> Outcome {
    if ctx.caller.session.service == Service::Cluster { Ok(()) } else { Err(DISABLED) }
}

fn topology(ctx: &Context<'_, '_>) -> Result<Topology, Fault> {
    check_enabled(ctx)?;
    Ok(Topology::of(ctx.caller.server, Some(ctx.caller.session.peer()), |it| it.cluster_port))
}

fn all_shards(ctx: &Context<'_, '_>) -> Result<Vec<Shard>, Fault> {
    check_enabled(ctx)?;
    Ok(Topology::shards(ctx.caller.server, ctx.caller.session.peer()))
}

/// No slot is ever migrating, so there is nothing to allow.
fn asking(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    check_enabled(ctx).map(|()| ctx.reply.ok())
}

fn refuse_change(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    check_enabled(ctx)?;
    Err(Fault::error("ERR change slots, members or the leader with bin/ferricstore cluster"))
}

fn keyslot(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    check_enabled(ctx).map(|()| ctx.reply.integer(slot_of(args[2]).into()))
}

/// Nodes do not use Redis's cluster bus.
fn links(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    check_enabled(ctx).map(|()| ctx.reply.array(0))
}

fn myid(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    topology(ctx).map(|topology| ctx.reply.bulk_str(&topology.own().id))
}

fn slot_stats(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    check_enabled(ctx).and_then(|()| super::slot_stats::slot_stats(ctx, args))
}

fn myshardid(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    check_enabled(ctx)?;
    let routes = ctx.caller.server.groups().routes.load();
    let id = routes.group(routes.own).map_or(0, |group| group.id());
    ctx.reply.bulk_str(&format!("{:040x}", id + 1));
    Ok(())
}

fn info(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let (shards, own_epoch) = (all_shards(ctx)?, topology(ctx)?.epoch);
    let up = shards.iter().filter(|shard| shard.topology.master.is_up);
    let ok = up.map(|shard| shard.slots.len() as u16).sum::<u16>();
    let state = if ok == SLOTS { "ok" } else { "fail" };
    let size = shards.iter().filter(|shard| !shard.slots.is_empty()).count();
    let epoch = shards.iter().map(|shard| shard.topology.epoch).fold(own_epoch, u64::max);
    let text = format!(
        "cluster_state:{state}\r\ncluster_slots_assigned:{SLOTS}\r\ncluster_slots_ok:{ok}\r\n\
         cluster_slots_pfail:0\r\ncluster_slots_fail:{}\r\ncluster_known_nodes:{}\r\n\
         cluster_size:{size}\r\ncluster_current_epoch:{epoch}\r\ncluster_my_epoch:{own_epoch}\r\n\
         cluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n\
         total_cluster_links_buffer_limit_exceeded:0\r\n",
        SLOTS - ok,
        shards.iter().flat_map(|shard| shard.topology.nodes()).count(),
    );
    ctx.reply.verbatim("txt", text.as_bytes());
    Ok(())
}

fn slots(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let mut shards = all_shards(ctx)?;
    check_is_current(ctx.caller.server)?;
    shards.iter_mut().for_each(|shard| shard.topology.replicas.retain(|node| node.is_up));
    let ranges = shards.iter().flat_map(|shard| {
        shard.slots.ranges().into_iter().map(|range| (range.into_inner(), &shard.topology))
    });
    let (mut ranges, reply) = (ranges.collect::<Vec<_>>(), &mut *ctx.reply);
    sort_by_key(&mut ranges, |(range, _)| *range);
    reply.array(ranges.len());
    for ((first, last), topology) in ranges {
        reply.array(3 + topology.replicas.len());
        reply.integer(first.into());
        reply.integer(last.into());
        for node in topology.nodes() {
            reply.array(4);
            reply.bulk_str(&node.announced.host);
            reply.integer(node.announced.cluster_port.into());
            reply.bulk_str(&node.id);
            reply.map(0);
        }
    }
    Ok(())
}

fn shards(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let shards = all_shards(ctx)?;
    ctx.reply.array(shards.len());
    shards.iter().for_each(|shard| put_shard(ctx.reply, ctx.caller.server, shard));
    Ok(())
}

fn put_shard(reply: &mut Encoder, server: &Server, Shard { slots, topology }: &Shard) {
    let port_name = if server.node.discovery.cluster_has_tls { "tls-port" } else { "port" };
    // The offsets of other groups are not known.
    let is_own = topology.nodes().any(|node| node.is_own);
    let offset = if is_own { server.replication_offset() } else { 0 };
    let field = |reply: &mut Encoder, name: &str, value: &str| {
        reply.bulk_str(name);
        reply.bulk_str(value);
    };
    reply.map(2);
    reply.bulk_str("slots");
    let ranges = slots.ranges();
    reply.array(2 * ranges.len());
    for range in ranges {
        reply.integer((*range.start()).into());
        reply.integer((*range.end()).into());
    }
    reply.bulk_str("nodes");
    reply.array(1 + topology.replicas.len());
    for (index, node) in topology.nodes().enumerate() {
        reply.map(7);
        field(reply, "id", &node.id);
        reply.bulk_str(port_name);
        reply.integer(node.announced.cluster_port.into());
        field(reply, "ip", &node.announced.host);
        field(reply, "endpoint", &node.announced.host);
        field(reply, "role", if index == 0 { "master" } else { "replica" });
        reply.bulk_str("replication-offset");
        reply.integer(offset as i64);
        field(reply, "health", if node.is_up { "online" } else { "fail" });
    }
}

/// A node's line in CLUSTER NODES. There is no cluster bus, so its port is 0.
fn line(Shard { slots, topology }: &Shard, node: &Node) -> String {
    let (role, master, slots) = match node.id == topology.master.id {
        true if slots.is_empty() => ("master", "-", String::new()),
        true => ("master", "-", format!(" {slots}").replace(',', " ")),
        false => ("slave", topology.master.id.as_str(), String::new()),
    };
    let own = if node.is_own { "myself," } else { "" };
    let (failed, link) = if node.is_up { ("", "connected") } else { (",fail", "disconnected") };
    let (id, host, port) = (&node.id, &node.announced.host, node.announced.cluster_port);
    let epoch = topology.epoch;
    format!("{id} {host}:{port}@0 {own}{role}{failed} {master} 0 0 {epoch} {link}{slots}")
}

fn nodes(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let shards = all_shards(ctx)?;
    let lines = shards.iter().flat_map(|it| it.topology.nodes().map(move |node| line(it, node)));
    ctx.reply.verbatim("txt", lines.map(|line| line + "\n").collect::<String>().as_bytes());
    Ok(())
}

/// The shard of the node with this ID.
fn shard_of(ctx: &Context<'_, '_>, id: &[u8]) -> Result<Shard, Fault> {
    let has_node = |shard: &Shard| shard.topology.nodes().any(|node| node.id.as_bytes() == id);
    let unknown = || [b"ERR Unknown node ", &id[..id.len().min(128)]].concat().into();
    all_shards(ctx)?.into_iter().find(has_node).ok_or_else(unknown)
}

fn replicas(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let shard = shard_of(ctx, args[2])?;
    if shard.topology.master.id.as_bytes() != args[2] {
        return Err(Fault::error("ERR The specified node is not a master"));
    }
    ctx.reply.array(shard.topology.replicas.len());
    shard.topology.replicas.iter().for_each(|node| ctx.reply.bulk_str(&line(&shard, node)));
    Ok(())
}

/// Nodes do not report failures to each other.
fn count_failure_reports(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    shard_of(ctx, args[2]).map(|_| ctx.reply.integer(0))
}

fn count_keys_in_slot(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let keys = keys_in_slot(ctx, args[2], usize::MAX)?;
    ctx.reply.integer(keys.len() as i64);
    Ok(())
}

fn get_keys_in_slot(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    check_enabled(ctx)?;
    let max_keys = parse_i64(args[3]).and_then(|count| usize::try_from(count).ok());
    let max_keys = max_keys.ok_or(Fault::error("ERR Invalid slot or number of keys"))?;
    let keys = keys_in_slot(ctx, args[2], max_keys)?;
    ctx.reply.array(keys.len());
    keys.iter().for_each(|key| ctx.reply.bulk(key));
    Ok(())
}

/// The index does not know slots, so this reads the names of all keys, as KEYS does.
fn keys_in_slot(
    ctx: &mut Context<'_, '_>,
    slot: &[u8],
    max_keys: usize,
) -> Result<BTreeSet<Vec<u8>>, Fault> {
    check_enabled(ctx)?;
    let slot = parse_i64(slot).and_then(|slot| u16::try_from(slot).ok()).filter(|it| *it < SLOTS);
    let slot = slot.ok_or(Fault::error("ERR Invalid slot"))?;
    // As in Redis, a node has no keys in the slots of other shards.
    if ctx.caller.server.groups().is_foreign_slot(slot) {
        return Ok(BTreeSet::new());
    }
    redirect(ctx.caller.server, ctx.caller.session, slot)?;
    if !ctx.caller.server.serves() {
        return Err(Fault::error("CLUSTERDOWN The cluster is down"));
    }
    if !ctx.long {
        return Err(Fault::Rerun(Rerun::Long));
    }
    let (mut keys, mut cursor) = (BTreeSet::new(), 0);
    loop {
        cursor = ctx.access.scan_names(0, cursor, SCAN_BATCH, &mut |key, _| {
            if keys.len() < max_keys && slot_of(key) == slot {
                keys.insert(key.to_vec());
            }
        })?;
        if cursor == 0 || keys.len() == max_keys {
            return Ok(keys);
        }
    }
}

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    check_enabled(ctx)?;
    let lines = [
        "COUNTKEYSINSLOT <slot>",
        "    Count the keys of a slot. This reads the names of all keys.",
        "GETKEYSINSLOT <slot> <count>",
        "    List keys of a slot. This may read the names of all keys.",
        "INFO",
        "    Show the state of the cluster.",
        "KEYSLOT <key>",
        "    Show the slot of a key.",
        "MYID",
        "    Show the ID of this node.",
        "MYSHARDID",
        "    Show the ID of this node's shard.",
        "NODES",
        "    List the nodes as text.",
        "REPLICAS <node-id>",
        "    List the replicas of a master.",
        "SHARDS",
        "    List the nodes with their slots and health.",
        "SLOT-STATS SLOTSRANGE <first> <last> | ORDERBY <metric> [LIMIT <count>] [ASC|DESC]",
        "    Show the keys, bytes and commands of slots. This reads the names of all keys.",
        "SLOTS",
        "    List the nodes that serve each range of slots.",
    ];
    help(ctx.reply, "CLUSTER", &lines)
}
