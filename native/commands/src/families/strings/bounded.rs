//! INCREX: a counter with bounds and an expiry, as a rate limiter needs it.

use ferric_resp::Encoder;
use ferric_values::numbers::{Extended, parse_i64};
use ferric_values::pattern::is_option;
use ferric_values::string;

use super::counters::{MAX_BITS, NOT_A_FLOAT};
use super::expiry::{Expiry, deadline};
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::Lookup;

/// The arithmetic of BYINT or BYFLOAT.
trait Counter: Copy + PartialOrd {
    const ZERO: Self;
    const MIN: Self;
    const MAX: Self;
    const EVENT: &'static str;
    /// The flags of the stored string.
    const FLAGS: u8;

    /// Parses the argument called `name`.
    fn argument(text: &[u8], name: &str) -> Result<Self, Fault>;
    fn stored(text: &[u8]) -> Result<Self, Fault>;
    /// `None` if the sum is beyond the type's range.
    fn sum(self, other: Self) -> Option<Self>;
    /// The increment that leads from `old` to this.
    fn since(self, old: Self) -> Result<Self, Fault>;
    fn text(self, lookup: &Lookup<'_>) -> Result<String, Fault>;
    fn reply(self, text: &str, reply: &mut Encoder);
}

impl Counter for i64 {
    const ZERO: i64 = 0;
    const MIN: i64 = i64::MIN;
    const MAX: i64 = i64::MAX;
    const EVENT: &'static str = "incrby";
    const FLAGS: u8 = 0;

    fn argument(text: &[u8], name: &str) -> Result<i64, Fault> {
        parse_i64(text)
            .ok_or_else(|| format!("ERR {name} is not an integer or out of range").into())
    }

    fn stored(text: &[u8]) -> Result<i64, Fault> {
        parse_i64_or_fault(text)
    }

    fn sum(self, other: i64) -> Option<i64> {
        self.checked_add(other)
    }

    fn since(self, old: i64) -> Result<i64, Fault> {
        self.checked_sub(old).ok_or(Fault::error("ERR applied increment would overflow"))
    }

    fn text(self, _lookup: &Lookup<'_>) -> Result<String, Fault> {
        Ok(self.to_string())
    }

    fn reply(self, _text: &str, reply: &mut Encoder) {
        reply.integer(self);
    }
}

impl Counter for Extended {
    const ZERO: Extended = Extended::ZERO;
    const MIN: Extended = Extended::MAX.negated();
    const MAX: Extended = Extended::MAX;
    const EVENT: &'static str = "incrbyfloat";
    const FLAGS: u8 = string::TEXT;

    fn argument(text: &[u8], name: &str) -> Result<Extended, Fault> {
        Extended::parse(text).ok_or_else(|| format!("ERR {name} is not a valid float").into())
    }

    fn stored(text: &[u8]) -> Result<Extended, Fault> {
        let value = Some(Extended::parse(text).ok_or(NOT_A_FLOAT)?);
        value.filter(|value| value.is_finite()).ok_or(Fault::error("ERR value cannot be Infinity"))
    }

    fn sum(self, other: Extended) -> Option<Extended> {
        self.plus(other)
    }

    fn since(self, old: Extended) -> Result<Extended, Fault> {
        self.plus(old.negated()).ok_or(Fault::error("ERR applied increment would be Infinity"))
    }

    fn text(self, lookup: &Lookup<'_>) -> Result<String, Fault> {
        lookup.bound(self.whole_bits(), MAX_BITS)?;
        Ok(self.to_text())
    }

    fn reply(self, text: &str, reply: &mut Encoder) {
        reply.double_text(text);
    }
}

#[derive(Clone, Copy)]
enum Increment {
    Integer(i64),
    Float(Extended),
}

#[derive(Default)]
struct Options<'a> {
    increment: Option<Increment>,
    /// The bounds are parsed once the type of the increment is known.
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    saturates: bool,
    expiry: Option<Expiry<'a>>,
    /// ENX: keep the key's existing expiry.
    keeps_expiry: bool,
}

impl<'a> Options<'a> {
    fn parse(mut args: Args<'a>) -> Result<Options<'a>, Fault> {
        let mut options = Options::default();
        while !args.is_empty() {
            args = &args[options.read(args)?..];
        }
        Ok(options)
    }

    /// Parses the first option, and returns the number of arguments consumed. Each option may be
    /// given once.
    fn read(&mut self, args: Args<'a>) -> Result<usize, Fault> {
        let is = |name: &str, is_given: bool| !is_given && is_option(args[0], name);
        if is("SATURATE", self.saturates) {
            self.saturates = true;
            return Ok(1);
        }
        if is("ENX", self.keeps_expiry || self.expiry == Some(Expiry::Persist)) {
            self.keeps_expiry = true;
            return Ok(1);
        }
        if let Some((expiry, length)) = Expiry::read(args, None) {
            let contradicts = expiry == Expiry::Persist && self.keeps_expiry;
            let is_repeated = self.expiry.replace(expiry).is_some();
            let is_valid = !contradicts && !is_repeated && expiry != Expiry::Keep;
            return is_valid.then_some(length).ok_or(SYNTAX);
        }
        let value = *args.get(1).ok_or(SYNTAX)?;
        if is("BYINT", self.increment.is_some()) {
            self.increment = Some(Increment::Integer(i64::argument(value, "Increment")?));
        } else if is("BYFLOAT", self.increment.is_some()) {
            let increment = Extended::argument(value, "Increment")?;
            if !increment.is_finite() {
                return Err(Fault::error("ERR BYFLOAT increment cannot be Infinity"));
            }
            self.increment = Some(Increment::Float(increment));
        } else if is("LBOUND", self.lower.is_some()) {
            self.lower = Some(value);
        } else if is("UBOUND", self.upper.is_some()) {
            self.upper = Some(value);
        } else {
            return Err(SYNTAX);
        }
        Ok(2)
    }
}

/// `INCREX key [BYFLOAT float | BYINT integer] [SATURATE] [LBOUND lower] [UBOUND upper]
/// [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | PERSIST] [ENX]`
pub fn increx(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let options = Options::parse(&args[2..])?;
    match options.increment.unwrap_or(Increment::Integer(1)) {
        Increment::Integer(increment) => add(ctx, args[1], increment, &options),
        Increment::Float(increment) => add(ctx, args[1], increment, &options),
    }
}

/// The new value and the increment that was applied; `None` if the increment is rejected.
fn step<N: Counter>(
    (old, increment): (N, N),
    (lower, upper): (N, N),
    saturates: bool,
) -> Result<Option<(N, N)>, Fault> {
    let bound = match old.sum(increment) {
        Some(sum) if sum < lower => lower,
        Some(sum) if sum > upper => upper,
        Some(sum) => return Ok(Some((sum, sum.since(old)?))),
        None if increment < N::ZERO => lower,
        None => upper,
    };
    if saturates { Ok(Some((bound, bound.since(old)?))) } else { Ok(None) }
}

fn add<N: Counter>(
    ctx: &mut Context<'_, '_>,
    key: &[u8],
    increment: N,
    options: &Options<'_>,
) -> Outcome {
    let lower = options.lower.map_or(Ok(N::MIN), |text| N::argument(text, "LBOUND"))?;
    let upper = options.upper.map_or(Ok(N::MAX), |text| N::argument(text, "UBOUND"))?;
    if lower > upper {
        return Err(Fault::error("ERR LBOUND can't be greater than UBOUND"));
    }
    let wanted_ms = match options.expiry {
        Some(Expiry::At(unit, text)) => Some(deadline(unit, text, ctx.now_ms(), ctx.name)?),
        _ if options.keeps_expiry => {
            return Err(Fault::error("ERR ENX flag requires an expiration"));
        }
        persist => persist.map(|_| 0),
    };
    let (key, lookup, passed_ms) = (ctx.key(key), Lookup::new(ctx), ctx.expiry_clock_ms());
    let mut locked = ctx.access.acquire(&key)?;
    let entry = lookup.modify_string(&mut locked, &key)?;
    let (exists, old_ms) = (entry.is_some(), entry.map_or(0, |entry| entry.meta.expiry_ms));
    let old = entry.map_or(Ok(N::ZERO), |entry| N::stored(entry.value))?;
    let stepped = step((old, increment), (lower, upper), options.saturates)?;
    let (value, applied) = stepped.unwrap_or((old, N::ZERO));
    let text = value.text(&lookup)?;
    ctx.reply.array(2);
    value.reply(&text, ctx.reply);
    applied.reply(&applied.text(&lookup)?, ctx.reply);
    if stepped.is_none() {
        return Ok(());
    }
    let new_ms = wanted_ms.filter(|_| !options.keeps_expiry || old_ms == 0);
    if new_ms.is_some_and(|at| (1..=passed_ms).contains(&at)) {
        if exists {
            locked.delete(&key)?;
            ctx.events.note(Class::Generic, "del", &key);
        }
        return Ok(());
    }
    locked.put(&key, string::meta_with(N::FLAGS, new_ms.unwrap_or(old_ms)), text.as_bytes())?;
    ctx.events.note(Class::String, N::EVENT, &key);
    match new_ms {
        Some(1..) => ctx.events.note(Class::Generic, "expire", &key),
        Some(0) if old_ms != 0 => ctx.events.note(Class::Generic, "persist", &key),
        _ => {}
    }
    Ok(())
}
