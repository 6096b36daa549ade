//! Passes the table of errors to Elixir.

use ferric_cluster::{BOOTSTRAP_OFF, DEPOSED, LISTEN_FAILED};
use ferric_server::errors::{ErrorClass, OwnError, UNAVAILABLE_CODES};
use rustler::{Atom, Env, NifResult};

/// The name, class and text of an error.
type Row = (Atom, Atom, String);

/// Our own errors, and Redis's codes for being unavailable.
#[rustler::nif]
fn own_errors(env: Env<'_>) -> NifResult<(Vec<Row>, Vec<&'static str>)> {
    let row = |name: &str, class: ErrorClass, text: String| {
        Ok((atom(env, name)?, atom(env, &format!("{class:?}"))?, text))
    };
    let rows = OwnError::ALL.iter().map(|it| row(&format!("{it:?}"), it.class(), it.text().into()));
    // The cluster's crate does not know the server's table.
    let of_cluster = [
        // A read that gets this can be repeated on the next leader.
        row("Deposed", OwnError::LogFailed.class(), [OwnError::LogFailed.text(), DEPOSED].concat()),
        row("ListenFailed", ErrorClass::Refused, LISTEN_FAILED.into()),
        row("BootstrapOff", ErrorClass::Refused, BOOTSTRAP_OFF.into()),
    ];
    Ok((rows.chain(of_cluster).collect::<NifResult<_>>()?, UNAVAILABLE_CODES.to_vec()))
}

/// The atom for the name of a variant: `:log_failed` for `LogFailed`.
fn atom(env: Env<'_>, variant: &str) -> NifResult<Atom> {
    let words = variant.chars().enumerate().flat_map(|(at, letter)| {
        let separator = (at > 0 && letter.is_ascii_uppercase()).then_some('_');
        separator.into_iter().chain([letter.to_ascii_lowercase()])
    });
    Atom::from_str(env, &words.collect::<String>())
}
