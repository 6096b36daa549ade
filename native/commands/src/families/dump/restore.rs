//! RESTORE.

use ferric_engine::Use;
use ferric_rdb::payload;
use ferric_values::pattern::is_option;
use ferric_values::time_series::Series;
use ferric_values::{Collection, Kind, ValueChange};

use super::build::Builder;
use super::{MAX_BYTES, modules};
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::families::time_series;
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::commit;

const BUSY_KEY: Fault = Fault::error("BUSYKEY Target key name already exists.");

const WRONG_IDLETIME: Fault = Fault::error("ERR Invalid IDLETIME value, must be >= 0");
const WRONG_FREQ: Fault = Fault::error("ERR Invalid FREQ value, must be >= 0 and <= 255");

/// The options after the payload.
#[derive(Default)]
struct Options {
    /// Replace an existing key.
    replace: bool,
    /// The expiry is a time, not a number of milliseconds from now.
    absolute: bool,
    /// The key's idle time or access frequency on the source server.
    used: Option<Use>,
}

impl Options {
    fn parse(mut args: Args<'_>) -> Result<Options, Fault> {
        let mut options = Options::default();
        loop {
            args = match *args {
                [] => return Ok(options),
                [arg, ref rest @ ..] if is_option(arg, "REPLACE") => {
                    options.replace = true;
                    rest
                }
                [arg, ref rest @ ..] if is_option(arg, "ABSTTL") => {
                    options.absolute = true;
                    rest
                }
                [arg, seconds, ref rest @ ..]
                    if is_option(arg, "IDLETIME")
                        && !matches!(options.used, Some(Use::Frequency(_))) =>
                {
                    let seconds = u64::try_from(parse_i64_or_fault(seconds)?);
                    options.used = Some(Use::Last(seconds.map_err(|_| WRONG_IDLETIME)?));
                    rest
                }
                [arg, number, ref rest @ ..]
                    if is_option(arg, "FREQ") && !matches!(options.used, Some(Use::Last(_))) =>
                {
                    let count = u8::try_from(parse_i64_or_fault(number)?);
                    options.used = Some(Use::Frequency(count.map_err(|_| WRONG_FREQ)?));
                    rest
                }
                _ => return Err(SYNTAX),
            };
        }
    }
}

const WRONG_FOOTER: &str = "ERR DUMP payload version or checksum are wrong";
const BAD_FORMAT: &str = "ERR Bad data format";

/// Checks that a serialized value can be read.
///
/// # Errors
/// The error of RESTORE.
pub fn check_payload(serialized: &[u8]) -> Result<(), &'static str> {
    let value = payload::open(serialized).ok_or(WRONG_FOOTER)?;
    let outcome = if value.is_module_value() {
        modules::build(value).map(drop)
    } else {
        value.read(&mut ferric_rdb::Discard)
    };
    outcome.map_err(|_| BAD_FORMAT)
}

/// `RESTORE key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]`
pub(super) fn restore(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let options = Options::parse(&args[4..])?;
    let key = ctx.key(args[1]);
    // Check for the key first, because BUSYKEY takes precedence over errors in the value. The value
    // is then built without a lock. A restart at the first lock has to precede that too.
    if !options.replace || ctx.long {
        let mut locked = ctx.access.acquire(&key)?;
        if !options.replace && locked.exists(&key)? {
            return Err(BUSY_KEY);
        }
    }
    let ttl = parse_i64_or_fault(args[2])?;
    if ttl < 0 {
        return Err(Fault::error("ERR Invalid TTL value, must be >= 0"));
    }
    ctx.bound(args[3].len(), MAX_BYTES)?;
    let value = payload::open(args[3]).ok_or(Fault::error(WRONG_FOOTER))?;
    let built = if value.is_module_value() {
        modules::build(value)
    } else {
        let mut builder = Builder::new(&value, &ctx.limits.thresholds, ctx.access.format());
        value.read(&mut builder).and_then(|()| builder.finish())
    };
    let value = built.map_err(|_| Fault::error(BAD_FORMAT))?;
    if value.kind == Kind::TimeSeries && ctx.caller.has_groups() {
        time_series::check_slots(&Series::decode(&value.image)?, key.bytes)?;
    }

    ctx.access.forget_clock();
    let mut locked = ctx.access.acquire(&key)?;
    let now_ms = locked.now_ms();
    let passed_ms = locked.expiry_clock_ms();
    let expiry = match ttl {
        0 => 0,
        _ if options.absolute => ttl,
        // A time that wraps around counts as past, as in Redis.
        _ => ttl.wrapping_add_unsigned(now_ms),
    };
    let gone =
        expiry != 0 && u64::try_from(expiry).is_ok_and(|expiry| expiry <= passed_ms) || expiry < 0;
    if !options.replace && locked.exists(&key)? {
        return Err(BUSY_KEY);
    }
    ctx.reply.ok();
    let change = if gone { ValueChange::Delete } else { value.change(expiry as u64, passed_ms) };
    let meta = change.new_meta();
    commit(&mut locked, &[(key, change)])?;
    if let Some(used) = options.used.filter(|_| !gone) {
        locked.set_use(&key, used);
        ctx.caller.idle_times().note_given_idle_time(&key, now_ms);
    }
    if !gone {
        ctx.events.note(Class::Generic, "restore", &key);
    }
    if let Some(meta) = meta {
        ctx.caller.idle_times().note_polled_elsewhere(&key, meta, now_ms);
        ctx.field_expiry.note_value(&key, meta);
    }
    Ok(())
}
