//! JSON for clients that come over HTTP: commands out of it, replies into it.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rustler::{Binary, Encoder, Env, NifResult, Term, TermType};
use serde_json::Value;

use crate::{atoms, terms};

/// Commands, each a list of its words: one if the text is an array of scalars, several if it is an array of arrays.
#[rustler::nif]
fn json_commands<'a>(env: Env<'a>, text: Binary<'a>) -> Term<'a> {
    commands(env, &text)
}

#[rustler::nif(schedule = "DirtyCpu")]
fn json_commands_dirty<'a>(env: Env<'a>, text: Binary<'a>) -> Term<'a> {
    commands(env, &text)
}

/// What is wrong with a text that is to be JSON.
#[rustler::nif(schedule = "DirtyCpu")]
fn json_error(text: Binary<'_>) -> Option<String> {
    serde_json::from_slice::<Value>(&text).err().map(|error| format!("ERR malformed JSON: {error}"))
}

/// A reply as JSON. With `encoded` texts are in base64, but for `OK`.
#[rustler::nif]
fn json_reply<'a>(env: Env<'a>, reply: Term<'a>, encoded: bool) -> NifResult<Term<'a>> {
    reply_text(env, reply, encoded)
}

#[rustler::nif(schedule = "DirtyCpu")]
fn json_reply_dirty<'a>(env: Env<'a>, reply: Term<'a>, encoded: bool) -> NifResult<Term<'a>> {
    reply_text(env, reply, encoded)
}

fn commands<'a>(env: Env<'a>, text: &[u8]) -> Term<'a> {
    let value: Value = match serde_json::from_slice(text) {
        Ok(value) => value,
        Err(error) => return (atoms::error(), format!("ERR malformed JSON: {error}")).encode(env),
    };
    let Value::Array(items) = value else { return refusal(env) };
    let words = |items: &[Value]| -> Vec<Term<'a>> {
        items.iter().map(|item| terms::binary(env, &word(item))).collect()
    };
    if items.iter().all(|item| !item.is_array()) {
        return (atoms::ok(), words(&items)).encode(env);
    }
    let commands: Option<Vec<Vec<Term<'a>>>> =
        items.iter().map(|item| item.as_array().map(|items| words(items))).collect();
    commands.map_or_else(|| refusal(env), |commands| (atoms::ok(), commands).encode(env))
}

fn refusal(env: Env<'_>) -> Term<'_> {
    (atoms::error(), "ERR a command is an array of texts and numbers").encode(env)
}

/// What is neither a text nor a number is passed on as JSON.
fn word(value: &Value) -> Vec<u8> {
    match value {
        Value::String(text) => text.as_bytes().to_vec(),
        other => other.to_string().into_bytes(),
    }
}

fn reply_text<'a>(env: Env<'a>, reply: Term<'a>, encoded: bool) -> NifResult<Term<'a>> {
    let mut out = Vec::new();
    write(reply, encoded, &mut out)?;
    Ok(terms::binary(env, &out))
}

/// As deep as the reply is nested, which the parser of replies bounds.
fn write(term: Term<'_>, encoded: bool, out: &mut Vec<u8>) -> NifResult<()> {
    match term.get_type() {
        TermType::Binary => {
            let bytes = term.decode::<Binary<'_>>()?;
            if encoded {
                let start = out.len() + 1;
                out.push(b'"');
                let room = base64::encoded_len(bytes.len(), true).unwrap_or_default();
                out.resize(start + room, 0);
                let written = BASE64_STANDARD.encode_slice(&*bytes, &mut out[start..]);
                out.truncate(start + written.unwrap_or_default());
                out.push(b'"');
            } else {
                text(&bytes, out);
            }
        }
        TermType::Integer => out.extend(term.decode::<i64>()?.to_string().into_bytes()),
        TermType::Float => {
            let number = serde_json::Number::from_f64(term.decode()?);
            out.extend(number.map_or_else(|| "null".to_owned(), |it| it.to_string()).into_bytes());
        }
        TermType::List => {
            out.push(b'[');
            for (at, item) in term.into_list_iterator()?.enumerate() {
                if at > 0 {
                    out.push(b',');
                }
                write(item, encoded, out)?;
            }
            out.push(b']');
        }
        TermType::Map => {
            out.push(b'{');
            let pairs = rustler::MapIterator::new(term).into_iter().flatten();
            for (at, (key, value)) in pairs.enumerate() {
                if at > 0 {
                    out.push(b',');
                }
                text(&key.decode::<Binary<'_>>()?, out);
                out.push(b':');
                write(value, encoded, out)?;
            }
            out.push(b'}');
        }
        // An error among other replies.
        TermType::Tuple => {
            let (_error, message) = term.decode::<(Term<'_>, Binary<'_>)>()?;
            text(&message, out);
        }
        _ if atoms::ok() == term => out.extend(b"\"OK\""),
        _ if rustler::types::atom::true_() == term => out.extend(b"true"),
        _ if rustler::types::atom::false_() == term => out.extend(b"false"),
        _ => out.extend(b"null"),
    }
    Ok(())
}

/// JSON has no other bytes than UTF-8.
fn text(bytes: &[u8], out: &mut Vec<u8>) {
    let text = String::from_utf8_lossy(bytes);
    // Writing to memory does not fail.
    let _ = serde_json::to_writer(&mut *out, &*text);
}
