//! CLIENT TRACKING, CACHING, TRACKINGINFO and GETREDIR: client-side caching.

use ferric_commands::arguments::parse_i64_or_fault;
use ferric_values::pattern::is_option;

use super::{SYNTAX, on_or_off};
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::state::tracking::Options;

pub(crate) const HANDLERS: Handlers = &[
    ("client|caching", caching),
    ("client|getredir", getredir),
    ("client|tracking", tracking),
    ("client|trackinginfo", trackinginfo),
];

/// Maximum prefixes per client: each new one is compared with all of them.
const MAX_PREFIXES: usize = 1024;

/// Parses the options and prefixes that follow ON or OFF.
pub(crate) fn parse<'a>(
    ctx: &Context<'_, '_>,
    mut args: Args<'a>,
) -> Result<(Options, Vec<&'a [u8]>), Fault> {
    let (mut options, mut prefixes) = (Options::default(), Vec::new());
    loop {
        args = match *args {
            [] => return Ok((options, prefixes)),
            [arg, id, ref rest @ ..] if is_option(arg, "REDIRECT") => {
                options.redirect = redirect(ctx, options.redirect, id)?;
                rest
            }
            [arg, prefix, ref rest @ ..] if is_option(arg, "PREFIX") => {
                prefixes.push(prefix);
                rest
            }
            [arg, ref rest @ ..] => {
                let option = if is_option(arg, "BCAST") {
                    &mut options.broadcast
                } else if is_option(arg, "OPTIN") {
                    &mut options.opt_in
                } else if is_option(arg, "OPTOUT") {
                    &mut options.opt_out
                } else if is_option(arg, "NOLOOP") {
                    &mut options.no_loop
                } else {
                    return Err(SYNTAX);
                };
                *option = true;
                rest
            }
        };
    }
}

/// Parses the id of the redirect target, which must be connected.
fn redirect(ctx: &Context<'_, '_>, before: u64, arg: &[u8]) -> Result<u64, Fault> {
    if before != 0 {
        return Err(Fault::error("ERR A client can only redirect to a single other client"));
    }
    u64::try_from(parse_i64_or_fault(arg)?)
        .ok()
        .filter(|id| ctx.caller.server.clients().get(*id).is_some())
        .ok_or(Fault::error("ERR The client ID you want redirect to does not exist"))
}

/// Checks that the options are compatible with each other and with the previous ones.
fn check(options: Options, before: Option<Options>, has_prefixes: bool) -> Outcome {
    let refuse = |text| Err(Fault::error(text));
    if has_prefixes && !options.broadcast {
        return refuse("ERR PREFIX option requires BCAST mode to be enabled");
    }
    if before.is_some_and(|before| before.broadcast != options.broadcast) {
        return refuse(
            "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and \
             then re-enabling it with a different mode.",
        );
    }
    if options.broadcast && (options.opt_in || options.opt_out) {
        return refuse("ERR OPTIN and OPTOUT are not compatible with BCAST");
    }
    if options.opt_in && options.opt_out {
        return refuse("ERR You can't specify both OPTIN mode and OPTOUT mode");
    }
    let switches =
        |before: Options| options.opt_in && before.opt_out || options.opt_out && before.opt_in;
    if before.is_some_and(switches) {
        return refuse(
            "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and \
             then re-enabling it with a different mode.",
        );
    }
    Ok(())
}

/// Refuses overlapping prefixes, which would invalidate a key twice.
fn check_prefixes(new: &[&[u8]], before: &[Box<[u8]>]) -> Outcome {
    if new.len() + before.len() > MAX_PREFIXES {
        return Err(Fault::error("ERR too many prefixes for one client"));
    }
    let overlap = |one: &[u8], other: &[u8]| one.starts_with(other) || other.starts_with(one);
    let refusal = |prefix: &[u8], which: &[u8], other: &[u8]| {
        let end = b"'. Prefixes for a single client must not overlap.";
        let args = [b"ERR Prefix '", prefix, b"' overlaps with ", which, b" prefix '", other, end];
        Err(Fault::Bytes(args.concat()))
    };
    for (number, prefix) in new.iter().enumerate() {
        if let Some(other) = before.iter().find(|other| overlap(prefix, other)) {
            return refusal(prefix, b"an existing", other);
        }
        if let Some(other) = new[number + 1..].iter().find(|other| overlap(prefix, other)) {
            return refusal(prefix, b"another provided", other);
        }
    }
    Ok(())
}

/// `CLIENT TRACKING ON | OFF [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST]
/// [OPTIN] [OPTOUT] [NOLOOP]`
fn tracking(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (options, mut prefixes) = parse(ctx, &args[3..])?;
    if !on_or_off(args[2])? {
        ctx.caller.session.end_tracking();
        ctx.reply.ok();
        return Ok(());
    }
    let mode = ctx.caller.session.client().tracking();
    let before = mode.is_on().then(|| mode.options());
    check(options, before, !prefixes.is_empty())?;
    let enabled = ctx.caller.session.track(ctx.caller.server.tracking());
    check_prefixes(&prefixes, &enabled.prefixes())?;
    // Locking every shard waits for writers that have not seen that tracking is enabled.
    drop(ctx.access.acquire_every()?);
    if options.broadcast && prefixes.is_empty() {
        prefixes.push(b"");
    }
    ctx.caller.session.track(ctx.caller.server.tracking()).begin(options, &prefixes);
    ctx.reply.ok();
    Ok(())
}

/// `CLIENT CACHING YES | NO`
fn caching(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let mode = ctx.caller.session.client().tracking();
    if !mode.is_on() {
        return Err(Fault::error(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or \
             OPTOUT mode enabled",
        ));
    }
    let Options { opt_in, opt_out, .. } = mode.options();
    match args[2] {
        arg if is_option(arg, "YES") && !opt_in => Err(Fault::error(
            "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
        )),
        arg if is_option(arg, "NO") && !opt_out => Err(Fault::error(
            "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        )),
        arg if is_option(arg, "YES") || is_option(arg, "NO") => {
            mode.choose();
            ctx.reply.ok();
            Ok(())
        }
        _ => Err(SYNTAX),
    }
}

/// `CLIENT GETREDIR`
fn getredir(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.reply.integer(ctx.caller.session.client().redirect());
    Ok(())
}

/// `CLIENT TRACKINGINFO`
fn trackinginfo(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let mode = ctx.caller.session.client().tracking();
    let options = mode.options();
    let flags = [
        (mode.is_on(), "on"),
        (!mode.is_on(), "off"),
        (options.broadcast, "bcast"),
        (options.opt_in, "optin"),
        (options.opt_in && mode.is_chosen(), "caching-yes"),
        (options.opt_out, "optout"),
        (options.opt_out && mode.is_chosen(), "caching-no"),
        (options.no_loop, "noloop"),
        (mode.is_broken(), "broken_redirect"),
    ];
    let flags = flags.into_iter().filter(|(is_set, _)| *is_set);
    ctx.reply.map(3);
    ctx.reply.bulk(b"flags");
    ctx.reply.set(flags.clone().count());
    flags.for_each(|(_, name)| ctx.reply.bulk_str(name));
    ctx.reply.bulk(b"redirect");
    ctx.reply.integer(ctx.caller.session.client().redirect());
    ctx.reply.bulk(b"prefixes");
    let prefixes = ctx.caller.session.tracked_prefixes();
    ctx.reply.array(prefixes.len());
    prefixes.iter().for_each(|prefix| ctx.reply.bulk(prefix));
    Ok(())
}
