//! VSIM.

use ferric_resp::{Encoder, Protocol};
use ferric_values::numbers::parse_f64;
use ferric_values::pattern::is_option;
use ferric_values::vector_set::filter::Filter;
use ferric_values::vector_set::{Hit, OwnedVector, Query, VectorSet};

use super::arguments::{parse_vector, parse_width, parse_within, project, wrong_dimensions};
use super::{Meter, score, view};
use crate::context::{Args, Context};
use crate::families::error_ending_with;
use crate::fault::{Fault, Outcome};

const DEFAULT_COUNT: usize = 10;
const DEFAULT_WIDTH: usize = 100;
/// Unless `FILTER-EF` is given, a search may be this many times as wide as its count.
const FILTER_WIDTH_PER_HIT: usize = 100;
/// The work of parsing a byte of a filter.
const FILTER_BYTE_WORK: usize = 256;

#[derive(Default)]
struct Options {
    with_scores: bool,
    with_attributes: bool,
    is_exact: bool,
    count: Option<usize>,
    width: Option<usize>,
    epsilon: Option<f64>,
    filter: Option<Filter>,
    max_filter_width: Option<usize>,
}

fn parse_positive(arg: &[u8], error: &'static str) -> Result<Option<usize>, Fault> {
    parse_within(arg, 1..=usize::MAX).map(Some).ok_or(Fault::error(error))
}

fn parse_filter(text: &[u8]) -> Result<Filter, Fault> {
    Filter::parse(text).map_err(|error| match error.near(text) {
        Some(rest) => error_ending_with("ERR syntax error in FILTER expression near: ", rest),
        None => format!("ERR the FILTER expression is too large: {error}").into(),
    })
}

impl Options {
    /// Returns the number of arguments that the first option has.
    fn parse_next(&mut self, args: Args<'_>, meter: &mut Meter<'_>) -> Result<usize, Fault> {
        let is = |name| is_option(args[0], name);
        let flags = [
            ("WITHSCORES", &mut self.with_scores),
            ("WITHATTRIBS", &mut self.with_attributes),
            ("TRUTH", &mut self.is_exact),
            // It asks Redis for the thread that a short search has here anyway.
            ("NOTHREAD", &mut false),
        ];
        if let Some((_, flag)) = flags.into_iter().find(|(name, _)| is(name)) {
            *flag = true;
            return Ok(1);
        }
        match args {
            [_, count, ..] if is("COUNT") => {
                self.count = parse_positive(count, "ERR invalid COUNT")?;
            }
            [_, width, ..] if is("EF") => self.width = Some(parse_width(width)?),
            [_, width, ..] if is("FILTER-EF") => {
                self.max_filter_width = parse_positive(width, "ERR invalid FILTER-EF")?;
            }
            [_, epsilon, ..] if is("EPSILON") => {
                let epsilon = parse_f64(epsilon).filter(|epsilon| *epsilon > 0.0);
                self.epsilon = Some(epsilon.ok_or(Fault::error("ERR invalid EPSILON"))?);
            }
            [_, text, ..] if is("FILTER") => {
                meter.spend(text.len() * FILTER_BYTE_WORK)?;
                self.filter = Some(parse_filter(text)?);
            }
            _ => return Err(Fault::error("ERR syntax error in VSIM command")),
        }
        Ok(2)
    }

    fn query<'q>(&'q self, vector: &'q OwnedVector) -> Query<'q> {
        let count = self.count.unwrap_or(DEFAULT_COUNT);
        let default_filter_width = count.saturating_mul(FILTER_WIDTH_PER_HIT);
        Query {
            vector: vector.view(),
            count,
            width: (!self.is_exact).then(|| self.width.unwrap_or(DEFAULT_WIDTH)),
            max_distance: self.epsilon.map_or(f64::INFINITY, |epsilon| 2.0 * epsilon),
            filter: self.filter.as_ref(),
            max_filter_width: self.max_filter_width.unwrap_or(default_filter_width),
        }
    }

    fn reply(&self, reply: &mut Encoder, hits: &[Hit<'_>], meter: &mut Meter<'_>) -> Outcome {
        let values = usize::from(self.with_scores) + usize::from(self.with_attributes);
        let is_map = values > 0 && reply.protocol() == Protocol::Resp3;
        if is_map {
            reply.map(hits.len())
        } else {
            reply.array(hits.len() * (1 + values))
        }
        for Hit { distance, element } in hits {
            meter.bulk(reply, element.name())?;
            if is_map && values > 1 {
                reply.array(values);
            }
            if self.with_scores {
                reply.double(score(*distance));
            }
            if self.with_attributes {
                meter.attributes(reply, element.attributes())?;
            }
        }
        Ok(())
    }
}

/// The vector to search for, and the arguments after it.
fn parse_target<'a>(
    set: &VectorSet,
    args: Args<'a>,
    meter: &mut Meter<'_>,
) -> Result<(OwnedVector, Args<'a>), Fault> {
    let shape = set.shape();
    if let [form, name, rest @ ..] = args
        && is_option(form, "ELE")
    {
        let element = set.get(name).ok_or(Fault::error("ERR element not found in set"))?;
        // Redis quantizes it a second time, which shows in the last digits of the scores.
        return Ok((shape.encode(&shape.decode(element.vector())), rest));
    }
    let (input, rest) = parse_vector(args, meter)?;
    let vector = match &shape.projection {
        _ if input.len() == shape.dimensions => shape.encode(&input),
        Some(projection) => project(shape, projection, &input, meter)?,
        None => return Err(wrong_dimensions(input.len(), shape)),
    };
    Ok((vector, rest))
}

/// `VSIM key (ELE element | FP32 blob | VALUES count number...) [WITHSCORES] [WITHATTRIBS]
/// [COUNT count] [EPSILON distance] [EF width] [FILTER expression] [FILTER-EF width] [TRUTH]
/// [NOTHREAD]`
pub(super) fn similar(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    view(ctx, args[1], |set, reply, meter| {
        let Some(set) = set else {
            reply.array(0);
            return Ok(());
        };
        let (vector, mut rest) = parse_target(set, &args[2..], meter)?;
        let mut options = Options::default();
        while !rest.is_empty() {
            rest = &rest[options.parse_next(rest, meter)?..];
        }
        let hits = set.nearest(&options.query(&vector), &mut |work| meter.spend(work))?;
        options.reply(reply, &hits, meter)
    })
}
