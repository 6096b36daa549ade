//! JSON for HTTP clients: decodes commands, checks documents and encodes replies.

mod commands;
mod document;
mod split;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rustler::{Binary, Env, NifResult, Term, TermType};

pub(crate) use self::commands::with_arguments;
use crate::{atoms, terms};

/// Encodes a reply as JSON. With `encoded`, strings other than `OK` are in base64.
#[rustler::nif]
fn json_reply<'a>(env: Env<'a>, reply: Term<'a>, encoded: bool) -> NifResult<Term<'a>> {
    reply_text(env, reply, encoded)
}

#[rustler::nif(schedule = "DirtyCpu")]
fn json_reply_dirty<'a>(env: Env<'a>, reply: Term<'a>, encoded: bool) -> NifResult<Term<'a>> {
    reply_text(env, reply, encoded)
}

fn reply_text<'a>(env: Env<'a>, reply: Term<'a>, encoded: bool) -> NifResult<Term<'a>> {
    let mut out = Vec::new();
    write(reply, encoded, &mut out)?;
    Ok(terms::binary(env, &out))
}

/// Recurses as deep as the reply is nested, which the reply parser bounds.
fn write(term: Term<'_>, encoded: bool, out: &mut Vec<u8>) -> NifResult<()> {
    match term.get_type() {
        TermType::Binary => {
            let bytes = term.decode::<Binary<'_>>()?;
            if encoded {
                let start = out.len() + 1;
                out.push(b'"');
                let max_len = base64::encoded_len(bytes.len(), true).unwrap_or_default();
                out.resize(start + max_len, 0);
                let written = BASE64_STANDARD.encode_slice(&*bytes, &mut out[start..]);
                out.truncate(start + written.unwrap_or_default());
                out.push(b'"');
            } else {
                text(&bytes, out);
            }
        }
        TermType::Integer => {
            let signed = term.decode::<i64>().map(i128::from);
            let number = signed.or_else(|_| term.decode::<u64>().map(i128::from))?;
            out.extend(number.to_string().into_bytes());
        }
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
            object(rustler::MapIterator::new(term).into_iter().flatten(), encoded, out)?;
        }
        TermType::Tuple => match term.decode::<(Term<'_>, Term<'_>)>()? {
            // Names and values alternate. A map would not keep their order.
            (tag, members) if atoms::object() == tag => {
                let mut members = members.into_list_iterator()?;
                object(std::iter::from_fn(|| members.next().zip(members.next())), encoded, out)?;
            }
            // An error among other replies.
            (_error, message) => text(&message.decode::<Binary<'_>>()?, out),
        },
        _ if atoms::ok() == term => out.extend(b"\"OK\""),
        _ if rustler::types::atom::true_() == term => out.extend(b"true"),
        _ if rustler::types::atom::false_() == term => out.extend(b"false"),
        _ => out.extend(b"null"),
    }
    Ok(())
}

fn object<'a>(
    members: impl Iterator<Item = (Term<'a>, Term<'a>)>,
    encoded: bool,
    out: &mut Vec<u8>,
) -> NifResult<()> {
    out.push(b'{');
    for (at, (name, value)) in members.enumerate() {
        if at > 0 {
            out.push(b',');
        }
        text(&name.decode::<Binary<'_>>()?, out);
        out.push(b':');
        write(value, encoded, out)?;
    }
    out.push(b'}');
    Ok(())
}

/// Replaces invalid UTF-8, which JSON cannot represent.
fn text(bytes: &[u8], out: &mut Vec<u8>) {
    let text = String::from_utf8_lossy(bytes);
    // Writing to memory does not fail.
    let _ = serde_json::to_writer(&mut *out, &*text);
}
