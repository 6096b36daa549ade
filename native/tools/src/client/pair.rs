//! The arguments of a command that connects to two servers, A and B.

use std::ffi::OsString;

use lexopt::{Parser, ValueExt};

use super::Endpoint;
use crate::Outcome;
use crate::arguments::{Arg, next_arg};
use crate::import::options::password;

#[derive(Default)]
pub(crate) struct Pair {
    endpoints: [Endpoint; 2],
    addresses: Vec<String>,
    shared_tls: Vec<(String, OsString)>,
}

impl Pair {
    /// Takes the addresses up to the next option, and returns that.
    pub(crate) fn next_option(&mut self, parser: &mut Parser) -> Outcome<Option<String>> {
        while let Some(arg) = next_arg(parser)? {
            match arg {
                Arg::Option(option) => return Ok(Some(option)),
                Arg::Other(address) => {
                    self.addresses
                        .push(address.into_string().map_err(|_| "an address is not UTF-8")?);
                }
            }
        }
        Ok(None)
    }

    /// Applies an option about the connections, and reads its value.
    pub(crate) fn take(&mut self, option: String, parser: &mut Parser) -> Outcome<()> {
        match &*option {
            "--cacert" | "--cert" | "--key" => self.shared_tls.push((option, parser.value()?)),
            _ => take_for_one(&mut self.endpoints, &option, parser)?,
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Outcome<[Endpoint; 2]> {
        let Pair { mut endpoints, addresses, shared_tls } = self;
        if addresses.len() != 2 {
            return Err("expected two servers, A and B; see --help".into());
        }
        for (endpoint, address) in endpoints.iter_mut().zip(&addresses) {
            endpoint.take_address(address)?;
        }
        for (option, path) in shared_tls {
            if endpoints.iter().all(|endpoint| endpoint.tls.is_none()) {
                return Err(format!("{option} needs a rediss:// URL").into());
            }
            for tls in endpoints.iter_mut().filter_map(|endpoint| endpoint.tls.as_mut()) {
                let file = match &*option {
                    "--cacert" => &mut tls.authorities,
                    "--cert" => &mut tls.certificate,
                    _ => &mut tls.key,
                };
                file.get_or_insert_with(|| path.clone().into());
            }
        }
        Ok(endpoints)
    }
}

/// Applies an option `--a-NAME` or `--b-NAME`.
fn take_for_one([a, b]: &mut [Endpoint; 2], option: &str, parser: &mut Parser) -> Outcome<()> {
    let unknown = || format!("unknown option {option}; see --help").into();
    let (endpoint, name) = match option.split_at_checked(4) {
        Some(("--a-", name)) => (a, name),
        Some(("--b-", name)) => (b, name),
        _ => return Err(unknown()),
    };
    match name {
        "password" => endpoint.password = Some(password(parser.value()?.string()?)?),
        "user" | "cacert" | "cert" | "key" | "sni" => {
            endpoint.take(&format!("--{name}"), parser)?
        }
        _ => return Err(unknown()),
    }
    Ok(())
}
