//! Replies as Erlang terms, for the embedded API.

use std::sync::Arc;

use ferric_resp::Value;
use rustler::thread::is_scheduler_thread;
use rustler::{Encoder, Env, Error, NewBinary, NifResult, Resource, ResourceArc, Term};

use crate::atoms;

/// The term of the one reply in `bytes`; nil when there is none.
pub(crate) fn from_reply<'a>(env: Env<'a>, bytes: &[u8]) -> NifResult<Term<'a>> {
    match Value::borrow(bytes) {
        Ok(Some((value, _))) => Ok(term(env, &value)),
        Ok(None) => Ok(atoms::nil().encode(env)),
        Err(error) => Err(Error::RaiseTerm(Box::new(error.to_string()))),
    }
}

/// The terms of all replies in `bytes`.
pub(crate) fn from_replies<'a>(env: Env<'a>, mut bytes: &[u8]) -> NifResult<Vec<Term<'a>>> {
    let mut terms = Vec::new();
    while let Some((value, len)) =
        Value::borrow(bytes).map_err(|error| Error::RaiseTerm(Box::new(error.to_string())))?
    {
        terms.push(term(env, &value));
        bytes = &bytes[len..];
    }
    Ok(terms)
}

/// A message that lives as long as the binaries that refer to it.
struct SharedMessage(Arc<[u8]>);

#[rustler::resource_impl]
impl Resource for SharedMessage {}

/// The term of a long message, whose text refers to the bytes that all its subscribers share. Its
/// channel is copied, because a receiver may keep that for long.
pub(crate) fn from_shared(env: Env<'_>, message: Arc<[u8]>) -> NifResult<Term<'_>> {
    let Ok(Some((Value::Array(parts), len))) = Value::borrow(&message) else {
        return from_reply(env, &message);
    };
    let Some((Value::Bulk(text), others)) = parts.split_last() else {
        return from_reply(env, &message);
    };
    let end = len - b"\r\n".len();
    let shared = ResourceArc::new(SharedMessage(Arc::clone(&message)));
    let text = shared.make_binary(env, |it| &it.0[end - text.len()..end]);
    let terms = others.iter().map(|part| term(env, part)).chain([text.encode(env)]);
    Ok(terms.collect::<Vec<_>>().encode(env))
}

/// Recurses as deep as the reply is nested, which the parser bounds.
fn term<'a>(env: Env<'a>, value: &Value<&[u8]>) -> Term<'a> {
    match value {
        Value::Simple(text) if *text == b"OK" => atoms::ok().encode(env),
        Value::Simple(text) | Value::Bulk(text) | Value::BigNumber(text) => binary(env, text),
        Value::Verbatim { text, .. } => binary(env, text),
        Value::Error(text) => (atoms::error(), binary(env, text)).encode(env),
        Value::Integer(number) => number.encode(env),
        Value::Null => atoms::nil().encode(env),
        Value::Boolean(truth) => truth.encode(env),
        Value::Double(number) => double(env, *number),
        Value::Array(items) | Value::Set(items) | Value::Push(items) => {
            items.iter().map(|item| term(env, item)).collect::<Vec<_>>().encode(env)
        }
        // The VM crashes if it sorts the keys of a large map on a thread that is not its own.
        Value::Map(pairs) if !is_scheduler_thread() => {
            let pairs = pairs.iter().map(|(key, value)| (term(env, key), term(env, value)));
            (atoms::pairs(), pairs.collect::<Vec<_>>()).encode(env)
        }
        Value::Map(pairs) => {
            let keys: Vec<_> = pairs.iter().map(|(key, _)| term(env, key)).collect();
            let values: Vec<_> = pairs.iter().map(|(_, value)| term(env, value)).collect();
            Term::map_from_term_arrays(env, &keys, &values).unwrap_or_else(|_| {
                // The reply has duplicate keys.
                let pairs = keys.iter().zip(&values);
                pairs.fold(Term::map_new(env), |map, (key, value)| {
                    map.map_put(key, value).unwrap_or(map)
                })
            })
        }
    }
}

/// Erlang has no infinities: they stay text.
fn double(env: Env<'_>, number: f64) -> Term<'_> {
    if number.is_finite() { number.encode(env) } else { binary(env, number.to_string().as_bytes()) }
}

pub(crate) fn binary<'a>(env: Env<'a>, bytes: &[u8]) -> Term<'a> {
    let mut binary = NewBinary::new(env, bytes.len());
    binary.as_mut_slice().copy_from_slice(bytes);
    binary.into()
}
