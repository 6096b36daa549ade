//! The commands that read a vector set without searching it.

use std::ops::Bound;

use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;
use ferric_values::rng::SampleRng;
use ferric_values::vector_set::{Element, Node, Precision, VectorSet};

use super::arguments::NUMBER_WORK;
use super::{REPLIED_ELEMENT_WORK, score, view};
use crate::context::{Args, Context};
use crate::families::sampling::{Count, Population, sample};
use crate::families::wrong_arity;
use crate::fault::{Fault, Outcome};

fn precision_name(precision: Precision) -> &'static str {
    match precision {
        Precision::Float => "f32",
        Precision::Byte => "int8",
        Precision::Bit => "bin",
    }
}

/// `VCARD key`
pub(super) fn card(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    view(ctx, args[1], |set, reply, _| {
        reply.integer(set.map_or(0, VectorSet::len) as i64);
        Ok(())
    })
}

/// `VDIM key`
pub(super) fn dimensions(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    view(ctx, args[1], |set, reply, _| {
        let set = set.ok_or(Fault::error("ERR key does not exist"))?;
        reply.integer(set.shape().dimensions as i64);
        Ok(())
    })
}

/// `VISMEMBER key element`
pub(super) fn is_member(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    view(ctx, args[1], |set, reply, _| {
        reply.boolean(set.is_some_and(|set| set.get(args[2]).is_some()));
        Ok(())
    })
}

/// `VGETATTR key element`
pub(super) fn attributes(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    view(ctx, args[1], |set, reply, meter| {
        let element = set.and_then(|set| set.get(args[2]));
        meter.attributes(reply, element.map_or(&[], Element::attributes))
    })
}

/// `VINFO key`
pub(super) fn info(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    view(ctx, args[1], |set, reply, _| {
        let Some(set) = set else {
            reply.null_array();
            return Ok(());
        };
        let shape = set.shape();
        let numbers = [
            ("hnsw-m", shape.degree),
            ("vector-dim", shape.dimensions),
            ("projection-input-dim", shape.input_dimensions()),
            ("size", set.len()),
            ("max-level", set.entry().map_or(0, |entry| set.height(entry) - 1)),
            ("attributes-count", set.attribute_count()),
            // Redis numbers the sets of its process.
            ("vset-uid", 0),
            ("hnsw-max-node-uid", set.node_count()),
        ];
        reply.map(1 + numbers.len());
        reply.simple("quant-type");
        reply.simple(precision_name(shape.precision));
        for (name, number) in numbers {
            reply.simple(name);
            reply.integer(number as i64);
        }
        Ok(())
    })
}

/// `VEMB key element [RAW]`
pub(super) fn embedding(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if !args[3..].iter().all(|arg| is_option(arg, "RAW")) {
        return Err(Fault::error("ERR invalid option"));
    }
    view(ctx, args[1], |set, reply, meter| {
        let Some((shape, element)) = set.and_then(|set| Some((set.shape(), set.get(args[2])?)))
        else {
            reply.null();
            return Ok(());
        };
        let vector = element.vector();
        if args.len() == 3 {
            meter.spend(shape.dimensions * NUMBER_WORK)?;
            reply.array(shape.dimensions);
            shape.decode(vector).into_iter().for_each(|number| reply.double(number.into()));
            return Ok(());
        }
        let has_range = shape.precision == Precision::Byte;
        reply.array(3 + usize::from(has_range));
        reply.simple(precision_name(shape.precision));
        reply.bulk(shape.raw(vector));
        reply.double(vector.norm.into());
        if has_range {
            reply.double(vector.range.into());
        }
        Ok(())
    })
}

/// `VLINKS key element [WITHSCORES]`
pub(super) fn links(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let with_scores = match &args[3..] {
        [] => false,
        [option] if is_option(option, "WITHSCORES") => true,
        _ => return Err(wrong_arity("VLINKS")),
    };
    view(ctx, args[1], |set, reply, meter| {
        let Some((set, element)) = set.and_then(|set| Some((set, set.get(args[2])?))) else {
            reply.null();
            return Ok(());
        };
        let height = set.height(element.node());
        reply.array(height);
        for level in (0..height).rev() {
            let count = set.neighbors(element.node(), level).count();
            if with_scores {
                reply.map(count)
            } else {
                reply.array(count)
            }
            for neighbor in set.neighbors(element.node(), level) {
                meter.bulk(reply, neighbor.name())?;
                if with_scores {
                    meter.spend(set.shape().comparison_work())?;
                    reply.double(score(set.shape().distance(element.vector(), neighbor.vector())));
                }
            }
        }
        Ok(())
    })
}

impl<'s> Population<&'s Element> for &'s VectorSet {
    type Identity = Node;

    fn size(&self) -> usize {
        self.len()
    }

    fn draws(&self) -> impl Fn(&mut SampleRng) -> Option<&'s Element> {
        |rng| self.at(rng.below(self.len()))
    }

    fn for_each(&self, visit: impl FnMut(&'s Element)) {
        (0..self.len()).filter_map(|position| self.at(position)).for_each(visit);
    }

    fn identity(element: &&'s Element) -> Node {
        element.node()
    }
}

/// `VRANDMEMBER key [count]`
pub(super) fn random_members(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let count = match &args[2..] {
        [] => None,
        [count] if parse_i64(count).is_none() => {
            return Err(Fault::error("ERR COUNT value is not an integer"));
        }
        [count] => Some(Count::parse(count)?),
        _ => return Err(wrong_arity("VRANDMEMBER")),
    };
    // Redis does not look at the key then.
    if count == Some(Count::Distinct(0)) {
        ctx.reply.array(0);
        return Ok(());
    }
    let rng = &mut SampleRng::new(ctx.seed);
    view(ctx, args[1], |set, reply, meter| {
        let size = count.map(|count| count.of(set.map_or(0, VectorSet::len)));
        meter.spend(size.unwrap_or(0).saturating_mul(REPLIED_ELEMENT_WORK))?;
        match size {
            Some(size) => reply.array(size),
            None if set.is_none() => reply.null(),
            None => {}
        }
        let Some(set) = set else { return Ok(()) };
        let mut outcome = Ok(());
        sample(&set, count.unwrap_or(Count::Repeated(1)), rng, |element| {
            let start = reply.len();
            if outcome.is_ok() {
                outcome = meter.bulk(reply, element.name());
            }
            reply.len().saturating_sub(start)
        })?;
        outcome
    })
}

fn parse_bound(arg: &[u8]) -> Option<Bound<&[u8]>> {
    match arg {
        b"-" | b"+" => Some(Bound::Unbounded),
        [b'[', name @ ..] if !name.is_empty() => Some(Bound::Included(name)),
        [b'(', name @ ..] if !name.is_empty() => Some(Bound::Excluded(name)),
        _ => None,
    }
}

/// `VRANGE key start end [count]`
pub(super) fn range(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let count = match &args[4..] {
        [] => -1,
        [count] => parse_i64(count).ok_or(Fault::error("ERR invalid COUNT value"))?,
        _ => return Err(wrong_arity("VRANGE")),
    };
    let start = parse_bound(args[2]).ok_or(Fault::error("ERR invalid start range format"))?;
    let end = parse_bound(args[3]).ok_or(Fault::error("ERR invalid end range format"))?;
    if args[2] == b"+" || args[3] == b"-" {
        return Err(Fault::error("ERR '-' can only be used as first argument, '+' only as second"));
    }
    let is_before_end = |element: &&Element| match end {
        Bound::Included(name) => element.name() <= name,
        Bound::Excluded(name) => element.name() < name,
        Bound::Unbounded => true,
    };
    view(ctx, args[1], |set, reply, meter| {
        let elements = set.into_iter().flat_map(|set| set.from(&args[2][1..]));
        let elements = elements.skip_while(|element| start == Bound::Excluded(element.name()));
        let (length, mut len) = (reply.begin_deferred(), 0);
        for element in elements.take_while(is_before_end).take(count as usize) {
            meter.bulk(reply, element.name())?;
            len += 1;
        }
        reply.end_deferred_array(length, len);
        Ok(())
    })
}
