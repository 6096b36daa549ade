//! HOTKEYS: which keys take the most time and traffic during a session.

use ferric_commands::families::help;
use ferric_commands::slot::SLOTS;
use ferric_resp::Encoder;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::node::discovery::Service;
use crate::state::statistics::key_profile::{Profile, Summary};

pub(crate) const HANDLERS: Handlers = &[
    ("hotkeys|get", get),
    ("hotkeys|help", print_help),
    ("hotkeys|reset", reset),
    ("hotkeys|start", start),
    ("hotkeys|stop", stop),
];

const HELP: &[&str] = &[
    "START METRICS <count> [CPU] [NET] [COUNT <k>] [DURATION <seconds>] [SAMPLE <ratio>]",
    "      [SLOTS <count> <slot> ...]",
    "    Start measuring the time or traffic of each key, for one command in <ratio>.",
    "STOP",
    "    Stop measuring and keep the results.",
    "GET",
    "    Show the totals and the top <k> keys (default: 10) of each metric.",
    "RESET",
    "    Discard the results.",
];

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "HOTKEYS", HELP)
}

fn number(arg: &[u8], max: i64, refusal: &'static str) -> Result<usize, Fault> {
    let number = parse_i64(arg).filter(|number| (1..=max).contains(number));
    number.map(|number| number as usize).ok_or(Fault::error(refusal))
}

/// Parses `METRICS count name ...` and returns the remaining arguments.
fn parse_metrics<'a>(args: Args<'a>, profile: &mut Profile) -> Result<Args<'a>, Fault> {
    let (count, rest) = match args {
        [arg, count, rest @ ..] if is_option(arg, "METRICS") => (count, rest),
        _ => return Err(Fault::error("ERR METRICS parameter is required")),
    };
    let count = number(count, 2, "ERR METRICS count must be > 0 and <= 2")?;
    let (names, rest) = rest
        .split_at_checked(count)
        .ok_or(Fault::error("ERR METRICS count does not match number of metric types provided"))?;
    for arg in names {
        let (name, summary) = match arg {
            _ if is_option(arg, "CPU") => ("CPU", &mut profile.by_time),
            _ if is_option(arg, "NET") => ("NET", &mut profile.by_bytes),
            _ => {
                return Err(Fault::error(
                    "ERR METRICS no valid metrics passed. Supported: CPU|NET",
                ));
            }
        };
        if summary.replace(Summary::default()).is_some() {
            return Err(format!("ERR METRICS {name} defined more than once!").into());
        }
    }
    Ok(rest)
}

/// Parses the arguments of SLOTS and returns the remaining ones.
fn parse_slots<'a>(count: &[u8], args: Args<'a>, profile: &mut Profile) -> Result<Args<'a>, Fault> {
    let count = number(count, SLOTS as i64, "ERR SLOTS count must be between 1 and 16384")?;
    let too_few = Fault::error("ERR not enough slot numbers provided");
    let (slots, rest) = args.split_at_checked(count).ok_or(too_few)?;
    for arg in slots {
        let slot = parse_i64(arg).filter(|slot| (0..SLOTS as i64).contains(slot));
        profile.slots.insert(slot.ok_or(Fault::error("ERR Invalid or out of range slot"))? as u16);
    }
    Ok(rest)
}

fn parse(ctx: &Context<'_, '_>, args: Args<'_>) -> Result<Profile, Fault> {
    let start_ms = ctx.now_ms();
    let mut profile =
        Profile { count: 10, ratio: 1, start_ms, end_ms: u64::MAX, ..Profile::default() };
    let mut args = parse_metrics(args, &mut profile)?;
    while let [option, value, rest @ ..] = args {
        let mut rest = rest;
        if is_option(option, "COUNT") {
            profile.count = number(value, 64, "ERR COUNT must be between 1 and 64")?;
        } else if is_option(option, "DURATION") {
            let seconds = number(value, 1_000_000, "ERR DURATION must be between 1 and 1000000")?;
            profile.end_ms = start_ms + 1000 * seconds as u64;
        } else if is_option(option, "SAMPLE") {
            profile.ratio =
                number(value, i32::MAX.into(), "ERR SAMPLE ratio must be positive")? as u32;
        } else if !is_option(option, "SLOTS") {
            break;
        } else if ctx.caller.session.service == Service::Cluster {
            rest = parse_slots(value, rest, &mut profile)?;
        } else {
            return Err(Fault::error("ERR SLOTS parameter cannot be used in non-cluster mode"));
        }
        args = rest;
    }
    if args.is_empty() { Ok(profile) } else { Err(Fault::error("ERR syntax error")) }
}

fn start(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let profiler = &ctx.caller.server.node.observation.key_profile;
    let mut session = profiler.session(ctx.now_ms());
    if session.as_ref().is_some_and(|profile| profile.is_running) {
        return Err(Fault::error("ERR hotkey tracking session already in progress"));
    }
    profiler.start(&mut session, parse(ctx, &args[2..])?);
    ctx.reply.ok();
    Ok(())
}

fn stop(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let mut session = ctx.caller.server.node.observation.key_profile.session(ctx.now_ms());
    match session.as_mut().filter(|profile| profile.is_running) {
        Some(profile) => {
            profile.stop(ctx.now_ms());
            ctx.reply.ok();
        }
        None => ctx.reply.null(),
    }
    Ok(())
}

fn reset(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let mut session = ctx.caller.server.node.observation.key_profile.session(ctx.now_ms());
    if session.as_ref().is_some_and(|profile| profile.is_running) {
        return Err(Fault::error("ERR hotkey tracking session in progress, stop tracking first"));
    }
    *session = None;
    ctx.reply.ok();
    Ok(())
}

fn get(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let now_ms = ctx.now_ms();
    match &*ctx.caller.server.node.observation.key_profile.session(now_ms) {
        Some(profile) => put_profile(ctx.reply, profile, now_ms),
        None => ctx.reply.null(),
    }
    Ok(())
}

/// The numeric fields that follow the slots in the reply. The options determine which are present.
fn totals(profile: &Profile, now_ms: u64) -> Vec<(&'static str, u64)> {
    let Profile { all, selected, sampled, start_ms, end_ms, .. } = *profile;
    let has_slots = !profile.slots.is_empty();
    let has_samples = has_slots && profile.ratio > 1;
    let (has_time, has_bytes) = (profile.by_time.is_some(), profile.by_bytes.is_some());
    let (user, system) = profile.cpu_seconds();
    let totals = [
        (has_samples, "sampled-commands-selected-slots-us", sampled.time.as_micros() as u64),
        (has_slots, "all-commands-selected-slots-us", selected.time.as_micros() as u64),
        (true, "all-commands-all-slots-us", all.time.as_micros() as u64),
        (has_samples, "net-bytes-sampled-commands-selected-slots", sampled.bytes),
        (has_slots, "net-bytes-all-commands-selected-slots", selected.bytes),
        (true, "net-bytes-all-commands-all-slots", all.bytes),
        (true, "collection-start-time-unix-ms", start_ms),
        (true, "collection-duration-ms", end_ms.min(now_ms).saturating_sub(start_ms)),
        (has_time, "total-cpu-time-user-ms", (user * 1000.0) as u64),
        (has_time, "total-cpu-time-sys-ms", (system * 1000.0) as u64),
        (has_bytes, "total-net-bytes", sampled.bytes),
    ];
    totals.into_iter().filter(|total| total.0).map(|(_, name, number)| (name, number)).collect()
}

fn put_profile(reply: &mut Encoder, profile: &Profile, now_ms: u64) {
    let totals = totals(profile, now_ms);
    let lists =
        [("by-cpu-time-us", &profile.by_time, 1000), ("by-net-bytes", &profile.by_bytes, 1)];
    reply.array(1);
    reply.map(3 + totals.len() + lists.iter().filter(|list| list.1.is_some()).count());
    reply.bulk_str("tracking-active");
    reply.integer(profile.is_running.into());
    reply.bulk_str("sample-ratio");
    reply.integer(profile.ratio.into());
    reply.bulk_str("selected-slots");
    put_slots(reply, profile);
    for (name, number) in totals {
        reply.bulk_str(name);
        reply.integer(number as i64);
    }
    for (name, summary, unit) in lists {
        let Some(top) = summary.as_ref().map(|summary| summary.top(profile.count)) else {
            continue;
        };
        reply.bulk_str(name);
        reply.array(2 * top.len());
        for (key, weight) in top {
            reply.bulk(key);
            reply.integer(weight.div_ceil(unit) as i64);
        }
    }
}

/// Writes the slot ranges, each as its first and last slot, or as a single slot.
fn put_slots(reply: &mut Encoder, profile: &Profile) {
    let slots: Vec<i64> = profile.slots.iter().map(|slot| i64::from(*slot)).collect();
    let all = [0, SLOTS as i64 - 1];
    let mut ranges: Vec<&[i64]> = slots.chunk_by(|a, b| a + 1 == *b).collect();
    if ranges.is_empty() {
        ranges.push(&all);
    }
    reply.array(ranges.len());
    for range in ranges {
        reply.array(range.len().min(2));
        range.iter().take(1).chain(range[1..].last()).for_each(|slot| reply.integer(*slot));
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::Fixture;

    #[test]
    fn traffic_is_divided_among_keys_while_a_session_runs() {
        let mut fixture = Fixture::asynchronous();
        assert_eq!(fixture.run("HOTKEYS GET"), "$-1\r\n");
        assert_eq!(fixture.run("HOTKEYS START METRICS 2 CPU NET COUNT 2"), "+OK\r\n");
        assert!(fixture.run("HOTKEYS RESET").contains("in progress"));
        // Request and reply bytes: MSET 42 and 5, GET a 20 and 7, GET c 20 and no reply of its own.
        for command in ["MSET a 1 b 2", "GET a", "MULTI", "GET c", "EXEC", "HOTKEYS STOP", "GET b"]
        {
            fixture.run(command);
        }
        let reply = fixture.run("HOTKEYS GET").replace("\r\n", " ");
        assert!(reply.ends_with("by-net-bytes *4 $1 a :50 $1 b :23 "), "{reply}");
        assert!(reply.contains("tracking-active :0") && reply.contains("by-cpu-time-us *4"));
        assert!(!fixture.server.node.observation.key_profile.is_on());
        assert_eq!(fixture.run("HOTKEYS RESET") + &fixture.run("HOTKEYS GET"), "+OK\r\n$-1\r\n");
    }
}
