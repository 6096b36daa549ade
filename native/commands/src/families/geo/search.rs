//! GEOSEARCH and its older forms: the members within a circle, a box or a polygon.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::ControlFlow;

use ferric_values::StoredValue;
use ferric_values::sorted::{ScoreRange, SortedSet, View};

use super::areas::cells;
use super::geohash::Position;
use super::options::{Command, Options, Origin};
use super::partial_sort::sort_first;
use super::place::{put_distance, put_position};
use super::polygon::Polygon;
use super::shape::Centre;
use crate::RedisVersion;
use crate::context::{Args, Context};
use crate::families::sorted_sets::entries::Entries;
use crate::families::sorted_sets::limits::Limits;
use crate::families::sorted_sets::store::replace;
use crate::fault::{Fault, Outcome};
use crate::stored::{
    Lookup, MAX_COPY, MAX_KEYS, RESULT_TOO_LARGE, charge_copies, max_result_bytes,
};

/// With COUNT, the matches from pages are cut down to it whenever they have doubled, and take at
/// least this many bytes. Up to there, equidistant members are chosen as Redis chooses them.
const MIN_PRUNED_BYTES: u64 = 1 << 20;

/// `GEOSEARCH key <FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius unit | BYBOX
/// width height unit> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]`, or
/// with `BYPOLYGON count longitude latitude ...` in place of the centre and the shape
pub fn geosearch(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    search(ctx, args, Command::Search)
}

/// `GEOSEARCHSTORE destination source`, then as GEOSEARCH, without WITH..., and `[STOREDIST]`
pub fn geosearchstore(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    search(ctx, args, Command::SearchStore)
}

/// `GEORADIUS key longitude latitude radius unit [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count
/// [ANY]] [ASC | DESC] [STORE key | STOREDIST key]`
pub fn georadius(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    search(ctx, args, Command::Radius { by_member: false, read_only: false })
}

/// GEORADIUS without STORE and STOREDIST
pub fn georadius_ro(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    search(ctx, args, Command::Radius { by_member: false, read_only: true })
}

/// `GEORADIUSBYMEMBER key member radius unit`, then as GEORADIUS
pub fn georadiusbymember(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    search(ctx, args, Command::Radius { by_member: true, read_only: false })
}

/// GEORADIUSBYMEMBER without STORE and STOREDIST
pub fn georadiusbymember_ro(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    search(ctx, args, Command::Radius { by_member: true, read_only: true })
}

/// A member that has been found.
struct Found<'v> {
    member: Cow<'v, [u8]>,
    score: f64,
    place: Position,
    /// From the centre, in metres.
    distance: f64,
}

impl Found<'_> {
    /// The length of its member if that has been copied out of a page, and otherwise 0.
    fn copied_bytes(&self) -> u64 {
        match &self.member {
            Cow::Borrowed(_) => 0,
            Cow::Owned(member) => member.len() as u64,
        }
    }
}

fn search(ctx: &mut Context<'_, '_>, args: Args<'_>, command: Command) -> Outcome {
    ctx.bound(args.len(), MAX_KEYS)?;
    let lookup = Lookup::new(ctx);
    let source = ctx.key(args[command.source()]);
    let max_bytes = max_result_bytes(&ctx.access.page_reader());
    // Redis looks up the key first, and skips some argument checks if it does not exist.
    let Some(target) = Options::target(args, command) else {
        let version = ctx.limits.redis_version();
        let Context { access, reply, .. } = ctx;
        return lookup.view_as::<SortedSet, ()>(access, &source, |held| {
            let view = held.as_ref().map(|held| held.view);
            let options = Options::parse(args, command, view)?;
            let found = match view {
                Some(view) => find(view, &options, lookup, max_bytes)?,
                None => Vec::new(),
            };
            let start = reply.len();
            reply.array(found.len());
            for found in &found {
                put_found(reply, found, &options, version);
            }
            lookup.bound(reply.len() - start, MAX_COPY)
        });
    };
    let (target, limits) = (ctx.key(target), Limits::of(ctx));
    let mut locked = ctx.access.acquire_all([&source, &target])?;
    lookup.read(&mut locked, &source)?;
    let entries = lookup.again().edit_as(&mut locked, &source, |held| {
        entries_to_store(held, args, command, lookup, max_bytes)
    })?;
    ctx.reply.integer(entries.count() as i64);
    let old_form = ctx.name.starts_with("georadius");
    let event = if old_form { "georadiusstore" } else { ctx.name };
    replace(&mut locked, (ctx.events, event), target, &entries.sorted(), limits)
}

/// Copies of the matches, with geohashes or distances as scores.
fn entries_to_store(
    held: Option<StoredValue<'_, SortedSet>>,
    args: Args<'_>,
    command: Command,
    lookup: Lookup<'_>,
    max_bytes: u64,
) -> Result<Entries, Fault> {
    let view = held.map(|held| held.view);
    let options = Options::parse(args, command, view)?;
    let mut entries = Entries::default();
    if let Some(view) = view {
        for found in find(view, &options, lookup, max_bytes)? {
            let distance = found.distance / options.metres;
            entries.push(if options.distances { distance } else { found.score }, &found.member);
        }
    }
    lookup.bound(entries.bytes(), MAX_COPY)?;
    Ok(entries)
}

fn put_found(
    reply: &mut ferric_resp::Encoder,
    found: &Found<'_>,
    options: &Options<'_>,
    version: RedisVersion,
) {
    let more = [options.with_distance, options.with_hash, options.with_position];
    let more = more.into_iter().filter(|wanted| *wanted).count();
    if more > 0 {
        reply.array(1 + more);
    }
    reply.bulk(&found.member);
    if options.with_distance {
        put_distance(reply, found.distance / options.metres);
    }
    if options.with_hash {
        reply.integer(found.score as i64);
    }
    if options.with_position {
        put_position(reply, found.place, version);
    }
}

/// The members within the shape, sorted and limited as the options request. At most `max_bytes` of
/// them are copied out of pages.
fn find<'v>(
    view: View<'v>,
    options: &Options<'_>,
    lookup: Lookup<'_>,
    max_bytes: u64,
) -> Result<Vec<Found<'v>>, Fault> {
    let Origin { centre, shape } = options.origin;
    let enough = if options.any { options.count } else { None };
    let (mut found, mut visited) = (Vec::new(), 0);
    let (mut copied_bytes, mut prune_at) = (0, MIN_PRUNED_BYTES.min(max_bytes));
    let from = Centre::of(centre);
    let polygon = options.polygon.as_ref();
    // Testing a position against 16 edges costs about as much as computing its distance.
    let cost = 1 + polygon.map_or(0, |polygon| polygon.vertex_count() / 16);
    for cell in polygon.map_or_else(|| cells(shape, centre), Polygon::cells) {
        if enough.is_some_and(|enough| found.len() >= enough) {
            break;
        }
        let (min, max) = cell.scores();
        let range = ScoreRange { min, min_exclusive: false, max, max_exclusive: true };
        let ranks = view.ranks_by_score(&range);
        let end = view.search(ranks, |score, member| {
            visited += cost;
            if let Err(fault) = lookup.bound(visited, MAX_KEYS) {
                return ControlFlow::Break(Some(fault));
            }
            let place = Position::of_score(score);
            let distance = match polygon {
                Some(polygon) => polygon.distance_within(&from, place),
                None => shape.distance_within(&from, place),
            };
            if let Some(distance) = distance {
                let new = Found { member: member.keep(), score, place, distance };
                copied_bytes += new.copied_bytes();
                found.push(new);
            }
            if copied_bytes > prune_at {
                if options.count.is_some_and(|count| count < found.len()) {
                    arrange(&mut found, options);
                    copied_bytes = found.iter().map(Found::copied_bytes).sum();
                }
                if copied_bytes > max_bytes || charge_copies(copied_bytes).is_err() {
                    return ControlFlow::Break(Some(RESULT_TOO_LARGE));
                }
                prune_at = prune_at.max(2 * copied_bytes);
            }
            if enough.is_some_and(|enough| found.len() >= enough) {
                return ControlFlow::Break(None);
            }
            ControlFlow::Continue(())
        });
        if let ControlFlow::Break(Some(fault)) = end {
            return Err(fault);
        }
    }
    arrange(&mut found, options);
    match found.iter().map(Found::copied_bytes).sum::<u64>() > max_bytes {
        true => Err(RESULT_TOO_LARGE),
        false => Ok(found),
    }
}

/// Sorts by distance, if requested, and truncates to COUNT.
fn arrange(found: &mut Vec<Found<'_>>, options: &Options<'_>) {
    let count = options.count.unwrap_or(found.len()).min(found.len());
    if let Some(descending) = options.descending {
        let compare = |a: &Found<'_>, b: &Found<'_>| {
            let order = a.distance.partial_cmp(&b.distance).unwrap_or(Ordering::Equal);
            if descending { order.reverse() } else { order }
        };
        if count < found.len() {
            sort_first(found, count, &compare);
        } else {
            found.sort_by(compare);
        }
    }
    found.truncate(count);
}
