//! CONFIG.

use ferric_commands::families::help;
use ferric_commands::stored::MAX_KEYS;
use ferric_resp::Protocol;
use ferric_runtime::random::HashSet;
use ferric_values::pattern::{self, is_option};

use crate::base::clock::steady_ms;
use crate::features::replication::Replication;
use crate::features::replication::commands::follow::store_login;
use crate::features::replication::replicas::consent;
use crate::node::catalog::changes as catalog;
use crate::node::catalog::has_catalog;
use crate::node::context::{
    Args, Context, Fault, Handlers, Outcome, engine_stats, external_counters,
};

pub(crate) const HANDLERS: Handlers = &[
    ("config|get", get),
    ("config|help", print_help),
    ("config|resetstat", resetstat),
    ("config|rewrite", rewrite),
    ("config|set", set),
    ("ft.config|get", get_for_search),
    ("ft.config|set", set_for_search),
    ("ft.config|help", |ctx, _| help(ctx.reply, "FT.CONFIG", SEARCH_HELP)),
];

const HELP: &[&str] = &[
    "GET <pattern> [<pattern> ...]",
    "    Show the parameters whose names match a glob pattern.",
    "RESETSTAT",
    "    Reset the counters shown by INFO.",
    "REWRITE",
    "    Save the changes made by SET for the next start.",
    "SET <parameter> <value> [<parameter> <value> ...]",
    "    Change parameters atomically.",
];

const SEARCH_HELP: &[&str] = &[
    "GET <pattern>",
    "    Show DEFAULT_DIALECT or TIMEOUT.",
    "SET <parameter> <value>",
    "    Change one of them.",
];

/// The names of FT.CONFIG, and their parameters.
const SEARCH_PARAMETERS: [(&str, &str); 2] =
    [("DEFAULT_DIALECT", "search-default-dialect"), ("TIMEOUT", "search-timeout")];

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "CONFIG", HELP)
}

fn get(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let config = ctx.caller.server.config();
    let mut found: Vec<(&[u8], Vec<u8>)> = Vec::new();
    for &wanted in &args[2..] {
        if wanted.iter().any(|byte| b"[*?".contains(byte)) {
            let matching = config.get(|name| pattern::matches_ignoring_case(wanted, name));
            found.extend(matching.into_iter().map(|(name, value)| (name.as_bytes(), value)));
        } else {
            // An exact name is echoed in the client's spelling.
            found.extend(config.get_named(wanted).map(|value| (wanted, value)));
        }
    }
    let mut seen = HashSet::default();
    found.retain(|(name, _)| seen.insert(name.to_ascii_lowercase()));
    ctx.reply.map(found.len());
    for (name, value) in found {
        ctx.reply.bulk(name);
        ctx.reply.bulk(&value);
    }
    Ok(())
}

/// `FT.CONFIG GET pattern`
fn get_for_search(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (config, is_resp3) = (ctx.caller.server.config(), ctx.reply.protocol() == Protocol::Resp3);
    let is_wanted = |name: &str| pattern::matches_ignoring_case(args[2], name.as_bytes());
    let wanted = SEARCH_PARAMETERS.iter().filter(|(name, _)| is_wanted(name));
    let value = |parameter: &str| Some(config.get(|it| it == parameter.as_bytes()).pop()?.1);
    let found: Vec<_> = wanted.filter_map(|(name, it)| Some((name, value(it)?))).collect();
    if is_resp3 {
        ctx.reply.map(found.len())
    } else {
        ctx.reply.array(found.len())
    }
    for (name, value) in found {
        if !is_resp3 {
            ctx.reply.array(2);
        }
        ctx.reply.simple(name);
        ctx.reply.bulk(&value);
    }
    Ok(())
}

/// `FT.CONFIG SET parameter value`
fn set_for_search(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let found = SEARCH_PARAMETERS.iter().find(|(name, _)| is_option(args[2], name));
    let unknown = Fault::error("Invalid option: only DEFAULT_DIALECT and TIMEOUT are supported");
    set(ctx, &[args[0], args[1], found.ok_or(unknown)?.1.as_bytes(), args[3]])
}

fn set(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let argv = &args[2..];
    if !argv.len().is_multiple_of(2) {
        return Err(Fault::error("ERR syntax error"));
    }
    let pairs: Vec<(&[u8], &[u8])> =
        argv.as_chunks::<2>().0.iter().map(|pair| (pair[0], pair[1])).collect();
    if pairs.iter().any(|(name, _)| is_option(name, "tracking-table-max-keys")) {
        ctx.bound(ctx.caller.server.tracking().statistics().keys, MAX_KEYS)?;
    }
    let (server, config) = (ctx.caller.server, ctx.caller.server.config());
    let asked = config.listener_changes(&pairs).map_err(Fault::Bytes)?;
    if !asked.is_empty() {
        if ctx.access.is_in_transaction() {
            return Err(Fault::error("ERR TLS parameters cannot be set in a transaction"));
        }
        ctx.caller.job(|_, done| server.listeners().change(asked, done))?;
    }
    store_login(ctx, &pairs)?;
    catalog::set_parameters(ctx, &pairs)?;
    if pairs.iter().any(|(name, _)| is_option(name, "serve-replicas")) {
        Replication::of(server).replicas.forget_gone();
        if config.tunables().serves_replicas() && server.serves() {
            consent::give(server, ctx.access)?;
        }
    }
    ctx.caller.server.limit_tracking();
    // The rest of the pipeline shares this encoder.
    ctx.reply.set_double_format(config.redis_version().double_format());
    if pairs.iter().any(|(name, _)| is_option(name, "maxmemory-clients")) {
        ctx.caller.session.running.control =
            ctx.caller.server.dismiss_now(ctx.caller.session.client(), steady_ms());
    }
    ctx.reply.ok();
    Ok(())
}

fn resetstat(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let others = external_counters(ctx, &engine_stats(ctx));
    ctx.caller.server.stats().reset_external(others);
    ctx.caller.server.stats().reset();
    ctx.caller.server.clients().reset_statistics();
    ctx.reply.ok();
    Ok(())
}

fn rewrite(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let server = ctx.caller.server;
    let saved = server.config().rewrite(&server.node.settings, !has_catalog(server));
    saved.map_err(|error| format!("ERR Rewriting config file: {error}"))?;
    catalog::note_saved_settings(server);
    if !has_catalog(server) {
        catalog::note_saved_users(server);
    }
    crate::node::file_copies::record_files(server, ctx.access)?;
    ctx.reply.ok();
    Ok(())
}
