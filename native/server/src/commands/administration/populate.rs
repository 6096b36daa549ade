//! DEBUG POPULATE.

use ferric_commands::arguments::parse_i64_or_fault;
use ferric_commands::stored::MAX_COPY;
use ferric_engine::ReadError;
use ferric_values::string;

use crate::node::context::{Args, Context, Fault, Outcome};

/// Maximum number of keys created on a normal scheduler.
const MAX_KEYS: usize = 32;

/// `DEBUG POPULATE count [prefix] [size]`: creates keys `prefix:0`, `prefix:1` … with the values
/// `value:0` …, truncated or zero-padded to the size. Existing keys are unchanged.
pub(super) fn populate(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let count = parse_i64_or_fault(args[0])?;
    let prefix = args.get(1).copied().unwrap_or(b"key");
    let size = args.get(2).map(|size| parse_size(size)).transpose()?;
    ctx.bound(usize::try_from(count).unwrap_or(0), MAX_KEYS)?;
    ctx.bound(size.unwrap_or(0), MAX_COPY / MAX_KEYS)?;
    for number in 0..count {
        let name = [prefix, b":", number.to_string().as_bytes()].concat();
        let mut value = format!("value:{number}").into_bytes();
        if let Some(size) = size {
            value.resize(size, 0);
        }
        add(ctx, &name, &value)?;
    }
    ctx.reply.ok();
    Ok(())
}

fn parse_size(arg: &[u8]) -> Result<usize, Fault> {
    let size = parse_i64_or_fault(arg)?;
    let fitting = usize::try_from(size).ok().filter(|size| *size <= string::MAX_LEN);
    fitting.ok_or(Fault::error("ERR value is out of range, must be positive"))
}

/// Adds a key if it is missing. Waits for the disk if the existence check needs it.
fn add(ctx: &mut Context<'_, '_>, name: &[u8], value: &[u8]) -> Outcome {
    let key = ctx.key(name);
    for attempt in 0.. {
        let mut locked = ctx.access.acquire(&key)?;
        match locked.value_info(&key) {
            Ok(None) => locked.put(&key, string::meta(0), value)?,
            Ok(Some(_)) => {}
            Err(ReadError::Cold) => {
                drop(locked);
                ctx.wait_for_disk(attempt)?;
                continue;
            }
            Err(error) => return Err(error.into()),
        }
        break;
    }
    Ok(())
}
