//! JSON for HTTP clients: decodes commands, checks documents and encodes replies.

mod commands;
mod document;
mod split;

use std::io::{self, Write};

use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;
use rustler::{Binary, Env, Error, NewBinary, NifResult, Term, TermType};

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

/// The length of a reply as JSON, which can be six times that of its strings.
#[rustler::nif(schedule = "DirtyCpu")]
fn json_reply_size(reply: Term<'_>, encoded: bool) -> NifResult<usize> {
    let mut counter = Counter(0);
    write(reply, encoded, &mut counter)?;
    Ok(counter.0)
}

/// Encodes a long reply without a second copy. `size` is from [`json_reply_size`].
#[rustler::nif(schedule = "DirtyCpu")]
fn json_reply_sized<'a>(
    env: Env<'a>,
    reply: Term<'a>,
    encoded: bool,
    size: usize,
) -> NifResult<Term<'a>> {
    let mut binary = NewBinary::new(env, size);
    let mut rest = binary.as_mut_slice();
    write(reply, encoded, &mut rest)?;
    if rest.is_empty() { Ok(binary.into()) } else { Err(Error::BadArg) }
}

struct Counter(usize);

impl Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Fails only if a given size was too small.
fn put(bytes: &[u8], out: &mut impl Write) -> NifResult<()> {
    out.write_all(bytes).map_err(|_| Error::BadArg)
}

/// Recurses as deep as the reply is nested, which the reply parser bounds.
fn write(term: Term<'_>, encoded: bool, out: &mut impl Write) -> NifResult<()> {
    match term.get_type() {
        TermType::Binary if encoded => {
            let bytes = term.decode::<Binary<'_>>()?;
            let base64 = Base64Display::new(&bytes, &BASE64_STANDARD);
            write!(out, "\"{base64}\"").map_err(|_| Error::BadArg)
        }
        TermType::Binary => text(&term.decode::<Binary<'_>>()?, out),
        TermType::Integer => {
            let signed = term.decode::<i64>().map(i128::from);
            let number = signed.or_else(|_| term.decode::<u64>().map(i128::from))?;
            put(number.to_string().as_bytes(), out)
        }
        TermType::Float => {
            let number = serde_json::Number::from_f64(term.decode()?);
            put(number.map_or_else(|| "null".to_owned(), |it| it.to_string()).as_bytes(), out)
        }
        TermType::List => {
            put(b"[", out)?;
            for (at, item) in term.into_list_iterator()?.enumerate() {
                if at > 0 {
                    put(b",", out)?;
                }
                write(item, encoded, out)?;
            }
            put(b"]", out)
        }
        TermType::Map => {
            object(rustler::MapIterator::new(term).into_iter().flatten(), encoded, out)
        }
        TermType::Tuple => match term.decode::<(Term<'_>, Term<'_>)>()? {
            // Names and values alternate. A map would not keep their order.
            (tag, members) if atoms::object() == tag => {
                let mut members = members.into_list_iterator()?;
                object(std::iter::from_fn(|| members.next().zip(members.next())), encoded, out)
            }
            // An error among other replies.
            (_error, message) => text(&message.decode::<Binary<'_>>()?, out),
        },
        _ if atoms::ok() == term => put(b"\"OK\"", out),
        _ if rustler::types::atom::true_() == term => put(b"true", out),
        _ if rustler::types::atom::false_() == term => put(b"false", out),
        _ => put(b"null", out),
    }
}

fn object<'a>(
    members: impl Iterator<Item = (Term<'a>, Term<'a>)>,
    encoded: bool,
    out: &mut impl Write,
) -> NifResult<()> {
    put(b"{", out)?;
    for (at, (name, value)) in members.enumerate() {
        if at > 0 {
            put(b",", out)?;
        }
        text(&name.decode::<Binary<'_>>()?, out)?;
        put(b":", out)?;
        write(value, encoded, out)?;
    }
    put(b"}", out)
}

/// Replaces invalid UTF-8, which JSON cannot represent.
fn text(bytes: &[u8], out: &mut impl Write) -> NifResult<()> {
    serde_json::to_writer(out, &*String::from_utf8_lossy(bytes)).map_err(|_| Error::BadArg)
}
