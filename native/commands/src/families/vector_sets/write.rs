//! VADD, VREM and VSETATTR.

use ferric_engine::{Keep, Key, Locked, Object};
use ferric_values::pattern::is_option;
use ferric_values::vector_set::delta::{Source, Step};
use ferric_values::vector_set::plan::Addition;
use ferric_values::vector_set::{
    DEGREES, MAX_DIMENSIONS, OwnedVector, Precision, Projection, Shape, VectorSet,
};
use ferric_values::{StoredValue, ValueChange};

use super::Meter;
use super::arguments::{
    INVALID_VECTOR, parse_vector, parse_width, parse_within, project, wrong_dimensions,
};
use crate::context::{Args, Context};
use crate::families::wrong_arity;
use crate::fault::{Fault, Outcome, Rerun};
use crate::stored::Lookup;

const DEFAULT_WIDTH: usize = 200;
const DEFAULT_DEGREE: usize = 16;

const TOO_MANY_CELLS: Fault =
    Fault::error("ERR REDUCE allows at most 67108864 as the product of the two dimensions");

/// The arguments of `VADD`.
struct Request<'a> {
    input: Vec<f32>,
    reduced_dimensions: Option<usize>,
    name: &'a [u8],
    precision: Precision,
    degree: usize,
    width: usize,
    attributes: Option<&'a [u8]>,
    /// Whether the log needs the input, for a Redis replica.
    logs_source: bool,
}

impl<'a> Request<'a> {
    fn parse(args: Args<'a>, meter: &mut Meter<'_>) -> Result<Request<'a>, Fault> {
        let (reduced_dimensions, rest) = match args {
            [option, number, rest @ ..] if is_option(option, "REDUCE") => {
                (Some(parse_within(number, 1..=MAX_DIMENSIONS).ok_or(INVALID_VECTOR)?), rest)
            }
            _ => (None, args),
        };
        let (input, rest) = parse_vector(rest, meter)?;
        if reduced_dimensions > Some(input.len()) {
            return Err(INVALID_VECTOR);
        }
        let (name, mut rest) = rest.split_first().ok_or_else(|| wrong_arity("VADD"))?;
        let mut request = Request {
            input,
            reduced_dimensions,
            name,
            precision: Precision::Byte,
            degree: DEFAULT_DEGREE,
            width: DEFAULT_WIDTH,
            attributes: None,
            logs_source: false,
        };
        while !rest.is_empty() {
            rest = &rest[request.parse_option(rest)?..];
        }
        Ok(request)
    }

    /// Returns the number of arguments that the first option has.
    fn parse_option(&mut self, args: Args<'a>) -> Result<usize, Fault> {
        let is = |name| is_option(args[0], name);
        let precisions =
            [("NOQUANT", Precision::Float), ("Q8", Precision::Byte), ("BIN", Precision::Bit)];
        if let Some((_, precision)) = precisions.into_iter().find(|(name, _)| is(name)) {
            self.precision = precision;
            return Ok(1);
        }
        match args {
            // It asks Redis to search for the neighbors without blocking others. See `planned`.
            _ if is("CAS") => return Ok(1),
            [_, width, ..] if is("EF") => self.width = parse_width(width)?,
            [_, degree, ..] if is("M") => {
                self.degree = parse_within(degree, DEGREES).ok_or(Fault::error("ERR invalid M"))?;
            }
            [_, text, ..] if is("SETATTR") => self.attributes = Some(text),
            _ => return Err(Fault::error("ERR invalid option after element")),
        }
        Ok(2)
    }

    fn new_set(&self) -> Result<VectorSet, Fault> {
        let Request { reduced_dimensions, precision, degree, .. } = *self;
        let input_dimensions = self.input.len();
        let projection = reduced_dimensions.map(|_| Projection { input_dimensions, matrix: None });
        let dimensions = reduced_dimensions.unwrap_or(input_dimensions);
        let shape = Shape { dimensions, precision, degree, projection };
        VectorSet::new(shape).map_err(|_| TOO_MANY_CELLS)
    }

    /// The vector in the form of a set, whose options the request has to repeat.
    fn vector(&self, shape: &Shape, meter: &mut Meter<'_>) -> Result<OwnedVector, Fault> {
        if self.precision != shape.precision {
            return Err(Fault::error("ERR asked quantization mismatch with existing vector set"));
        }
        if self.degree != shape.degree {
            return Err(Fault::error("ERR asked M value mismatch with existing vector set"));
        }
        let given = self.input.len();
        match (&shape.projection, self.reduced_dimensions) {
            (Some(projection), reduced) if reduced == Some(shape.dimensions) => {
                project(shape, projection, &self.input, meter)
            }
            (None, None) if given == shape.dimensions => Ok(shape.encode(&self.input)),
            (None, Some(_)) if given == shape.dimensions => {
                Err(Fault::error("ERR cannot add projection to existing set without projection"))
            }
            _ => Err(wrong_dimensions(given, shape)),
        }
    }

    fn delta(&self, set: &VectorSet, meter: &mut Meter<'_>) -> Result<Vec<u8>, Fault> {
        let Request { name, precision, degree, width, .. } = *self;
        let vector = self.vector(set.shape(), meter)?;
        meter.spend(set.addition_work(name, width))?;
        let source = self.logs_source.then(|| Source {
            degree,
            precision,
            reduced_dimensions: self.reduced_dimensions.unwrap_or(0),
            floats: bytemuck::cast_slice(&self.input),
        });
        let mut delta = set.addition(&Addition { name, vector: vector.view(), width, source })?;
        let old_text = set.get(name).map_or(&[][..], |old| old.attributes());
        if let Some(text) = self.attributes.filter(|text| *text != old_text) {
            Step::Attributes { name, text }.write(&mut delta);
        }
        Ok(delta)
    }
}

/// A write that has been worked out.
struct Planned {
    delta: Vec<u8>,
    /// The number of elements afterwards.
    left: usize,
    reply: bool,
}

/// Changes the set of a key as `plan` says, and returns its reply; `None` if there is no such key.
/// A long command plans from a snapshot, and leaves the other keys of the shard unlocked meanwhile.
fn planned(
    locked: &mut Locked<'_, '_>,
    lookup: Lookup<'_>,
    key: &Key<'_>,
    plan: impl FnOnce(&VectorSet) -> Result<Planned, Fault>,
) -> Result<Option<bool>, Fault> {
    let Some(entry) = lookup.modify(locked, key)? else { return Ok(None) };
    let set = VectorSet::of(entry)?;
    let (image_len, heap_bytes, len) = (set.image_len(), set.heap_bytes(), set.len());
    let Planned { delta, left, reply } = if lookup.is_long() && entry.object.is_some() {
        let snapshot = set.into_owned();
        locked.suspend(&[*key], Keep::Keys, move || plan(&snapshot))??
    } else {
        plan(&set)?
    };
    if left >= len {
        lookup.limit_growth(image_len, delta.len(), || heap_bytes + delta.len())?;
    }
    if !delta.is_empty() {
        // The key may have expired meanwhile.
        let entry = locked.peek(key)?.ok_or(Fault::Rerun(Rerun::Contended))?;
        let stored = StoredValue::<VectorSet>::of(entry)?;
        stored.change(stored.meta, &delta, left)?.write(locked, key)?;
    }
    Ok(Some(reply))
}

/// `VADD key [REDUCE dim] (FP32 blob | VALUES count number...) element [CAS] [NOQUANT | Q8 | BIN]
/// [EF width] [SETATTR attributes] [M links]`
pub(super) fn add(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (lookup, key) = (Lookup::new(ctx), ctx.key(args[1]));
    let meter = &mut Meter::new(lookup);
    let request = Request::parse(&args[2..], meter)?;
    let request = Request { logs_source: ctx.caller.serves_replicas(), ..request };
    meter.spend_on_bytes(request.name.len() + request.attributes.map_or(0, <[u8]>::len))?;
    let mut locked = ctx.access.acquire(&key)?;
    let is_added = planned(&mut locked, lookup, &key, |set| {
        let is_new = set.get(request.name).is_none();
        let left = set.len() + usize::from(is_new);
        Ok(Planned { delta: request.delta(set, meter)?, left, reply: is_new })
    })?;
    if is_added.is_none() {
        let mut set = request.new_set()?;
        set.apply(&request.delta(&set, meter)?)?;
        ValueChange::put(&set, 0, 0).write(&mut locked, &key)?;
    }
    ctx.reply.boolean(is_added.unwrap_or(true));
    Ok(())
}

/// `VREM key element`
pub(super) fn remove(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (lookup, key) = (Lookup::new(ctx), ctx.key(args[1]));
    let meter = &mut Meter::new(lookup);
    meter.spend_on_bytes(args[2].len())?;
    let is_removed = planned(&mut ctx.access.acquire(&key)?, lookup, &key, |set| {
        let Some(element) = set.get(args[2]) else {
            return Ok(Planned { delta: Vec::new(), left: set.len(), reply: false });
        };
        meter.spend(set.removal_work())?;
        Ok(Planned { delta: set.removal(element)?, left: set.len() - 1, reply: true })
    })?;
    ctx.reply.boolean(is_removed.unwrap_or(false));
    Ok(())
}

/// `VSETATTR key element attributes`
pub(super) fn set_attributes(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (lookup, key) = (Lookup::new(ctx), ctx.key(args[1]));
    let (name, text) = (args[2], args[3]);
    Meter::new(lookup).spend_on_bytes(name.len() + text.len())?;
    let is_set = planned(&mut ctx.access.acquire(&key)?, lookup, &key, |set| {
        let (exists, mut delta) = (set.get(name).is_some(), Vec::new());
        if exists {
            Step::Attributes { name, text }.write(&mut delta);
        }
        Ok(Planned { delta, left: set.len(), reply: exists })
    })?;
    ctx.reply.boolean(is_set.unwrap_or(false));
    Ok(())
}
