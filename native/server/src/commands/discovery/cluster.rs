//! CLUSTER, for clients of the Redis Cluster port: one shard that has all slots.

use std::collections::BTreeSet;

use ferric_commands::families::help;
use ferric_commands::slot::{SLOTS, slot_of};
use ferric_resp::Encoder;
use ferric_values::numbers::parse_i64;

use crate::execution::redirect::redirect;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, Rerun};
use crate::node::discovery::Service;
use crate::node::discovery::topology::{Node, Topology, check_is_current};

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
    ("cluster|slots", slots),
];

/// The reply on other ports, from which a client learns that it need not look for other nodes.
pub(crate) const DISABLED: Fault = Fault::error("ERR This instance has cluster support disabled");

const LAST_SLOT: i64 = SLOTS as i64 - 1;
/// Key names scanned per lock acquisition.
const SCAN_BATCH: usize = 1000;

fn check_enabled(ctx: &Context<'_, '_>) -> Outcome {
    if ctx.caller.session.service == Service::Cluster { Ok(()) } else { Err(DISABLED) }
}

fn topology(ctx: &Context<'_, '_>) -> Result<Topology, Fault> {
    check_enabled(ctx)?;
    Ok(Topology::of(ctx.caller.server, Some(ctx.caller.session.peer()), |it| it.cluster_port))
}

/// No slot is ever migrating, so there is nothing to allow.
fn asking(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    check_enabled(ctx).map(|()| ctx.reply.ok())
}

fn refuse_change(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    check_enabled(ctx)?;
    Err(Fault::error(
        "ERR the leader has all slots; change members or the leader with bin/ferricstore cluster",
    ))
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

/// All nodes belong to the one shard, so its ID needs no coordination and never changes.
fn myshardid(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    check_enabled(ctx).map(|()| ctx.reply.bulk_str(&format!("{:040x}", 1)))
}

fn info(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let Topology { epoch, master, replicas } = topology(ctx)?;
    let (state, ok) = if master.is_up { ("ok", SLOTS) } else { ("fail", 0) };
    let text = format!(
        "cluster_state:{state}\r\ncluster_slots_assigned:{SLOTS}\r\ncluster_slots_ok:{ok}\r\n\
         cluster_slots_pfail:0\r\ncluster_slots_fail:{}\r\ncluster_known_nodes:{}\r\n\
         cluster_size:1\r\ncluster_current_epoch:{epoch}\r\ncluster_my_epoch:{epoch}\r\n\
         cluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n\
         total_cluster_links_buffer_limit_exceeded:0\r\n",
        SLOTS - ok,
        replicas.len() + 1,
    );
    ctx.reply.verbatim("txt", text.as_bytes());
    Ok(())
}

fn slots(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let mut topology = topology(ctx)?;
    check_is_current(ctx.caller.server)?;
    topology.replicas.retain(|node| node.is_up);
    let reply = &mut *ctx.reply;
    reply.array(1);
    reply.array(3 + topology.replicas.len());
    reply.integer(0);
    reply.integer(LAST_SLOT);
    for node in topology.nodes() {
        reply.array(4);
        reply.bulk_str(&node.announced.host);
        reply.integer(node.announced.cluster_port.into());
        reply.bulk_str(&node.id);
        reply.map(0);
    }
    Ok(())
}

fn shards(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let (topology, server) = (topology(ctx)?, ctx.caller.server);
    let port_name = if server.discovery().cluster_has_tls { "tls-port" } else { "port" };
    let reply = &mut *ctx.reply;
    let field = |reply: &mut Encoder, name: &str, value: &str| {
        reply.bulk_str(name);
        reply.bulk_str(value);
    };
    reply.array(1);
    reply.map(2);
    reply.bulk_str("slots");
    reply.array(2);
    reply.integer(0);
    reply.integer(LAST_SLOT);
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
        reply.integer(server.replication_offset() as i64);
        field(reply, "health", if node.is_up { "online" } else { "fail" });
    }
    Ok(())
}

/// A node's line in CLUSTER NODES. There is no cluster bus, so its port is 0.
fn line(topology: &Topology, node: &Node) -> String {
    let (role, master, slots) = match node.id == topology.master.id {
        true => ("master", "-", format!(" 0-{LAST_SLOT}")),
        false => ("slave", topology.master.id.as_str(), String::new()),
    };
    let own = if node.is_own { "myself," } else { "" };
    let (failed, link) = if node.is_up { ("", "connected") } else { (",fail", "disconnected") };
    let (id, host, port) = (&node.id, &node.announced.host, node.announced.cluster_port);
    let epoch = topology.epoch;
    format!("{id} {host}:{port}@0 {own}{role}{failed} {master} 0 0 {epoch} {link}{slots}")
}

fn nodes(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let topology = topology(ctx)?;
    let text: String = topology.nodes().map(|node| line(&topology, node) + "\n").collect();
    ctx.reply.verbatim("txt", text.as_bytes());
    Ok(())
}

fn check_known(topology: &Topology, id: &[u8]) -> Outcome {
    if topology.nodes().any(|node| node.id.as_bytes() == id) {
        return Ok(());
    }
    Err([b"ERR Unknown node ", &id[..id.len().min(128)]].concat().into())
}

fn replicas(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let topology = topology(ctx)?;
    check_known(&topology, args[2])?;
    if topology.master.id.as_bytes() != args[2] {
        return Err(Fault::error("ERR The specified node is not a master"));
    }
    ctx.reply.array(topology.replicas.len());
    topology.replicas.iter().for_each(|node| ctx.reply.bulk_str(&line(&topology, node)));
    Ok(())
}

/// Nodes do not report failures to each other.
fn count_failure_reports(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    check_known(&topology(ctx)?, args[2]).map(|()| ctx.reply.integer(0))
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
        "    Show the ID of the shard, which all nodes belong to.",
        "NODES",
        "    List the nodes as text.",
        "REPLICAS <node-id>",
        "    List the replicas of the master.",
        "SHARDS",
        "    List the nodes with their slots and health.",
        "SLOTS",
        "    List the nodes that serve each range of slots.",
    ];
    help(ctx.reply, "CLUSTER", &lines)
}
