//! Passes the table of errors to Elixir.

use ferric_server::errors::{OwnError, UNAVAILABLE_CODES};
use rustler::{Atom, Env, NifResult};

/// The name, class and text of an error.
type Row = (Atom, Atom, String);

/// Our own errors, and Redis's codes for being unavailable.
#[rustler::nif]
fn own_errors(env: Env<'_>) -> NifResult<(Vec<Row>, Vec<&'static str>)> {
    let row = |name: &str, error: OwnError, cause: &str| {
        let class = format!("{:?}", error.class());
        Ok((atom(env, name)?, atom(env, &class)?, [error.text(), cause].concat()))
    };
    let rows = OwnError::ALL.iter().map(|error| row(&format!("{error:?}"), *error, ""));
    // A read that gets this can be repeated on the next leader.
    let deposed = row("Deposed", OwnError::LogFailed, ferric_cluster::DEPOSED);
    Ok((rows.chain([deposed]).collect::<NifResult<_>>()?, UNAVAILABLE_CODES.to_vec()))
}

/// The atom for the name of a variant: `:log_failed` for `LogFailed`.
fn atom(env: Env<'_>, variant: &str) -> NifResult<Atom> {
    let words = variant.chars().enumerate().flat_map(|(at, letter)| {
        let separator = (at > 0 && letter.is_ascii_uppercase()).then_some('_');
        separator.into_iter().chain([letter.to_ascii_lowercase()])
    });
    Atom::from_str(env, &words.collect::<String>())
}
