//! Commands from a JSON body.
//!
//! A term costs about forty bytes, twenty times the JSON of a short argument. So a pipeline is
//! decoded in batches, and a command with many arguments stays JSON until it is executed.

use std::borrow::Cow;

use ferric_commands::table::{self, Flag};
use rustler::{Binary, Encoder, Env, Error, NifResult, Term};
use serde::de::IgnoredAny;

use super::split::{self, Elements};
use crate::{atoms, terms};

/// Bytes of JSON after which a batch of commands ends.
const BATCH_BYTES: usize = 64 << 10;

const NOT_A_COMMAND: &str = "ERR a command must be a JSON array of strings and numbers";
const NOT_A_PIPELINE: &str = "ERR several commands must be a JSON array of arrays";
const UNPAIRED_SURROGATE: &str =
    "ERR a string contains an unpaired UTF-16 surrogate, which has no UTF-8 encoding";

/// With `offset` nil, `text` is one command. Otherwise it is an array of commands, and the batch at
/// that offset is returned with the offset of the next; the first call validates the whole text.
#[rustler::nif]
fn json_commands<'a>(
    env: Env<'a>,
    text: Binary<'a>,
    offset: Option<usize>,
    max_terms: usize,
) -> NifResult<Term<'a>> {
    decode(env, text, offset, max_terms)
}

#[rustler::nif(schedule = "DirtyCpu")]
fn json_commands_dirty<'a>(
    env: Env<'a>,
    text: Binary<'a>,
    offset: Option<usize>,
    max_terms: usize,
) -> NifResult<Term<'a>> {
    decode(env, text, offset, max_terms)
}

/// Whether the command of this name may wait for other clients.
#[rustler::nif]
fn may_block(name: Binary<'_>) -> bool {
    table::lookup(&name).is_some_and(|entry| {
        entry.has(Flag::Blocking) || matches!(entry.command.name, "wait" | "waitaof")
    })
}

/// Whether a command that starts with `first_two` may have `count` arguments, its name included.
#[rustler::nif]
fn accepts_arity(first_two: Vec<Binary<'_>>, count: usize) -> bool {
    let names: Vec<&[u8]> = first_two.iter().map(Binary::as_slice).collect();
    table::named_by(&names).is_some_and(|entry| entry.accepts(count))
}

/// Calls `run` with the arguments of a command that `json_commands` has left as JSON. `None` if
/// their list would take more than `max_bytes`.
pub(crate) fn with_arguments<R>(
    json: &[u8],
    max_bytes: u64,
    run: impl FnOnce(&[&[u8]]) -> R,
) -> NifResult<Option<R>> {
    // One buffer for all arguments that need decoding: an allocation for each would outweigh them.
    let (mut decoded, mut ends, mut count) = (Vec::new(), Vec::new(), 0);
    for element in Elements::new(json) {
        count += 1;
        if (count * size_of::<&[u8]>()) as u64 > max_bytes {
            return Ok(None);
        }
        if !split::is_verbatim(element) {
            decoded.extend_from_slice(&split::argument(element).ok_or(Error::BadArg)?);
            ends.push(decoded.len());
        }
    }
    let (mut arguments, mut ends, mut start) = (Vec::with_capacity(count), ends.into_iter(), 0);
    for element in Elements::new(json) {
        match split::is_verbatim(element).then(|| split::argument(element)).flatten() {
            Some(Cow::Borrowed(argument)) => arguments.push(argument),
            _ => {
                let end = ends.next().ok_or(Error::BadArg)?;
                arguments.push(&decoded[start..end]);
                start = end;
            }
        }
    }
    Ok(Some(run(&arguments)))
}

fn decode<'a>(
    env: Env<'a>,
    text: Binary<'a>,
    offset: Option<usize>,
    max_terms: usize,
) -> NifResult<Term<'a>> {
    if offset.unwrap_or(0) == 0
        && let Err(message) = validate(&text, offset.is_some())
    {
        return Ok((atoms::error(), message).encode(env));
    }
    let Some(offset) = offset else {
        let command = command(env, text, &text, max_terms)?;
        return Ok((atoms::ok(), vec![command], atoms::nil()).encode(env));
    };
    let mut elements = Elements::new(text.get(offset..).ok_or(Error::BadArg)?);
    let (mut batch, mut end) = (Vec::new(), offset);
    while end - offset < BATCH_BYTES
        && let Some(element) = elements.next()
    {
        batch.push(command(env, text, element, max_terms)?);
        end = text.len() - elements.rest().len();
    }
    Ok((atoms::ok(), batch, elements.next().map(|_| end)).encode(env))
}

/// Checks that `text` is a non-empty array of arrays if `several`, or else one without arrays.
fn validate(text: &[u8], several: bool) -> Result<(), String> {
    let utf8 = str::from_utf8(text)
        .map_err(|error| format!("ERR malformed JSON: the body is not UTF-8: {error}"))?;
    serde_json::from_str::<IgnoredAny>(utf8)
        .map_err(|error| format!("ERR malformed JSON: {error}"))?;
    let mut elements = Elements::new(text).peekable();
    if elements.peek().is_some() && elements.all(|element| element.starts_with(b"[") == several) {
        return Ok(());
    }
    Err(if several { NOT_A_PIPELINE } else { NOT_A_COMMAND }.to_owned())
}

/// The list of arguments; with more than `max_terms`, `{:json, first_two, json}`; or an error.
/// `json` is a part of `text`.
fn command<'a>(
    env: Env<'a>,
    text: Binary<'a>,
    json: &[u8],
    max_terms: usize,
) -> NifResult<Term<'a>> {
    let (mut arguments, mut too_many) = (Vec::new(), false);
    for element in Elements::new(json) {
        too_many = arguments.len() >= max_terms;
        match split::argument(element) {
            None => return Ok((atoms::error(), UNPAIRED_SURROGATE).encode(env)),
            Some(_) if too_many => {}
            Some(argument) => arguments.push(terms::binary(env, &argument)),
        }
    }
    if !too_many {
        return Ok(arguments.encode(env));
    }
    arguments.truncate(2);
    let json = text.make_subbinary(json.as_ptr().addr() - text.as_ptr().addr(), json.len())?;
    Ok((atoms::json(), arguments, json).encode(env))
}
