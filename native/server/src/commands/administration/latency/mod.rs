//! LATENCY.

mod doctor;
mod graph;

use ferric_commands::families::help;
use ferric_commands::table::{self, CommandEntry};

use crate::node::context::{Args, Context, Fault, Handlers, Outcome};

pub(crate) const HANDLERS: Handlers = &[
    ("latency|doctor", doctor),
    ("latency|graph", graph),
    ("latency|help", print_help),
    ("latency|histogram", histogram),
    ("latency|history", history),
    ("latency|latest", latest),
    ("latency|reset", reset),
];

const HELP: &[&str] = &[
    "DOCTOR",
    "    Show a readable latency report.",
    "GRAPH <event>",
    "    Draw a graph of an event's samples.",
    "HISTOGRAM [<command> ...]",
    "    Show latency histograms in microseconds (default: all commands).",
    "HISTORY <event>",
    "    List an event's samples: time and latency in milliseconds.",
    "LATEST",
    "    Show the latest and the slowest sample of each event.",
    "RESET [<event> ...]",
    "    Clear the given events (default: all).",
];

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "LATENCY", HELP)
}

fn number(ctx: &mut Context<'_, '_>, value: u64) {
    ctx.reply.integer(i64::try_from(value).unwrap_or(i64::MAX));
}

fn latest(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let events = ctx.caller.server.node.observation.latency.events();
    ctx.reply.array(events.len());
    for (event, series) in events {
        let Some(last) = series.samples.back() else { continue };
        ctx.reply.array(4);
        ctx.reply.bulk_str(event);
        for value in [last.at_s, last.millis, series.max_millis] {
            number(ctx, value);
        }
    }
    Ok(())
}

fn history(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let series = ctx.caller.server.node.observation.latency.series(args[2]).unwrap_or_default();
    ctx.reply.array(series.samples.len());
    for sample in series.samples {
        ctx.reply.array(2);
        number(ctx, sample.at_s);
        number(ctx, sample.millis);
    }
    Ok(())
}

fn reset(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let names = &args[2..];
    let chosen = |event: &str| names.is_empty() || names.contains(&event.as_bytes());
    let forgotten = ctx.caller.server.node.observation.latency.reset(chosen);
    number(ctx, forgotten as u64);
    Ok(())
}

fn graph(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let Some(series) = ctx.caller.server.node.observation.latency.series(args[2]) else {
        let text = [b"ERR No samples available for event '", args[2], b"'"].concat();
        return Err(Fault::Bytes(text));
    };
    let event = String::from_utf8_lossy(args[2]);
    let text = graph::draw(&event, &series, ctx.now_us / 1_000_000);
    ctx.reply.verbatim("txt", text.as_bytes());
    Ok(())
}

fn doctor(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let threshold = ctx.caller.server.config().tunables().latency_threshold.get();
    let events = ctx.caller.server.node.observation.latency.events();
    let text = doctor::report(threshold, &events, ctx.now_us / 1_000_000);
    ctx.reply.verbatim("txt", text.as_bytes());
    Ok(())
}

/// `LATENCY HISTOGRAM [command ...]`. A container command includes its subcommands.
fn histogram(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let entries: Vec<&CommandEntry> = match &args[2..] {
        [] => table::entries().iter().collect(),
        names => names
            .iter()
            .filter_map(|name| table::lookup_full(name))
            .flat_map(|entry| std::iter::once(entry).chain(entry.subcommands()))
            .collect(),
    };
    let stats = ctx.caller.server.stats();
    let histograms = entries.iter().map(|entry| (entry, stats.histogram(entry.index)));
    let called: Vec<_> = histograms.filter(|(_, histogram)| !histogram.is_empty()).collect();
    ctx.reply.map(called.len());
    for (entry, histogram) in called {
        ctx.reply.bulk_str(&entry.full_name);
        ctx.reply.map(2);
        ctx.reply.bulk_str("calls");
        number(ctx, histogram.last().map_or(0, |&(_, calls)| calls));
        ctx.reply.bulk_str("histogram_usec");
        ctx.reply.map(histogram.len());
        for (micros, calls) in histogram {
            number(ctx, micros);
            number(ctx, calls);
        }
    }
    Ok(())
}
