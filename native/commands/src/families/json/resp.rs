//! JSON.RESP, and the encoding of JSON values as RESP.

use ferric_resp::Encoder;
use ferric_values::json::Json;

use super::{PathArg, view};
use crate::context::{Args, Context};
use crate::fault::Outcome;

/// `JSON.RESP key [path]`
pub(super) fn resp(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let path = PathArg::at(args, 2)?;
    let found = view(ctx, args[1], |mut reading| {
        let matches = path.path.find(reading.root, &mut reading.budget)?;
        let count = path.begin_reply(reading.reply, matches.len())?;
        for value in matches.values().take(count) {
            reading.budget.allows(value)?;
            marked(reading.reply, value);
            reading.limit.check(reading.reply.len())?;
        }
        Ok(())
    })?;
    if found.is_none() {
        ctx.reply.null();
    }
    Ok(())
}

/// Encodes a value for JSON.RESP: the first element of an array marks it as an array or an object.
fn marked(reply: &mut Encoder, value: &Json) {
    match value {
        Json::Boolean(true) => reply.simple("true"),
        Json::Boolean(false) => reply.simple("false"),
        Json::Array(elements) => {
            reply.array(1 + elements.len());
            reply.simple("[");
            elements.iter().for_each(|element| marked(reply, element));
        }
        Json::Object(members) => {
            reply.array(1 + 2 * members.len());
            reply.simple("{");
            for (name, value) in members.iter() {
                reply.bulk_str(name);
                marked(reply, value);
            }
        }
        _ => native(reply, value),
    }
}

/// Encodes a value with the protocol's own types, where it has them.
pub(super) fn native(reply: &mut Encoder, value: &Json) {
    match value {
        Json::Null => reply.null(),
        Json::Boolean(value) => reply.boolean(*value),
        Json::Integer(number) => reply.integer(*number),
        Json::Unsigned(number) => reply.big_number(itoa::Buffer::new().format(*number)),
        Json::Double(number) => reply.double(*number),
        Json::String(text) => reply.bulk_str(text),
        Json::Array(elements) => {
            reply.array(elements.len());
            elements.iter().for_each(|element| native(reply, element));
        }
        Json::Object(members) => {
            reply.map(members.len());
            for (name, value) in members.iter() {
                reply.bulk_str(name);
                native(reply, value);
            }
        }
    }
}
