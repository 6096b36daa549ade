//! GEOADD, GEOPOS, GEOHASH and GEODIST.

use ferric_resp::Encoder;
use ferric_values::numbers::format_fixed;
use ferric_values::pattern::is_option;
use ferric_values::sorted::SortedSet;

use super::geohash::Position;
use super::shape::distance;
use super::units::{parse_position, parse_unit};
use crate::RedisVersion;
use crate::context::{Args, Context};
use crate::families::sorted_sets::add::{Options, add};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::stored::{Lookup, MAX_KEYS};

/// `GEOADD key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]`
pub fn geoadd(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (mut options, mut argv) = (Options::default(), &args[2..]);
    while let [arg, rest @ ..] = argv {
        let option = if is_option(arg, "NX") {
            &mut options.absent
        } else if is_option(arg, "XX") {
            &mut options.present
        } else if is_option(arg, "CH") {
            &mut options.changes
        } else {
            break;
        };
        *option = true;
        argv = rest;
    }
    let (positions, rest) = argv.as_chunks::<3>();
    if positions.is_empty() || !rest.is_empty() || options.absent && options.present {
        return Err(SYNTAX);
    }
    ctx.bound(positions.len(), MAX_KEYS)?;
    let mut entries = Vec::with_capacity(positions.len());
    for [longitude, latitude, member] in positions {
        entries.push((parse_position(longitude, latitude)?.score(), *member));
    }
    add(ctx, args[1], &entries, options)
}

/// The positions of `members` in the geo set at `key`; `None` for a missing member or key.
fn positions(
    ctx: &mut Context<'_, '_>,
    key: &[u8],
    members: Args<'_>,
) -> Result<Vec<Option<Position>>, Fault> {
    ctx.bound(members.len(), MAX_KEYS)?;
    let (key, lookup) = (ctx.key(key), Lookup::new(ctx));
    lookup.view_as::<SortedSet, _>(ctx.access, &key, |held| {
        let Some(held) = held else { return Ok(vec![None; members.len()]) };
        let place = |member: &&[u8]| held.view.score(member).map(Position::of_score);
        Ok(members.iter().map(place).collect())
    })
}

/// `GEOPOS key [member ...]`
pub fn geopos(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let positions = positions(ctx, args[1], &args[2..])?;
    ctx.reply.array(positions.len());
    for place in positions {
        match place {
            Some(place) => put_position(ctx.reply, place, ctx.limits.redis_version()),
            None => ctx.reply.null_array(),
        }
    }
    Ok(())
}

/// `GEOHASH key [member ...]`
pub fn geohash(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let positions = positions(ctx, args[1], &args[2..])?;
    ctx.reply.array(positions.len());
    for place in positions {
        ctx.reply.bulk_or_null(place.map(|place| place.text()));
    }
    Ok(())
}

/// `GEODIST key member1 member2 [M | KM | FT | MI]`
pub fn geodist(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let metres = match args[4..] {
        [] => 1.0,
        [unit] => parse_unit(unit)?,
        _ => return Err(SYNTAX),
    };
    let positions = positions(ctx, args[1], &args[2..4])?;
    match positions[..] {
        [Some(a), Some(b)] => put_distance(ctx.reply, distance(a, b) / metres),
        _ => ctx.reply.null(),
    }
    Ok(())
}

/// Replies with longitude and latitude. Before Redis 8 they have 17 decimals, without trailing
/// zeros.
pub fn put_position(reply: &mut Encoder, place: Position, version: RedisVersion) {
    reply.array(2);
    for degrees in [place.longitude, place.latitude] {
        if version == RedisVersion::V8_8 {
            reply.double(degrees);
            continue;
        }
        let text = format_fixed(degrees, 17);
        let text = text.trim_end_matches('0').trim_end_matches('.');
        reply.double_text(if text == "-0" { "0" } else { text });
    }
}

/// A distance with four decimals.
pub fn put_distance(reply: &mut Encoder, distance: f64) {
    reply.bulk_str(&format_fixed(distance, 4));
}
