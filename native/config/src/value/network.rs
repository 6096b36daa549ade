//! Addresses, node names, URLs and HTTP headers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener};

use percent_encoding::percent_decode_str;

/// The limit of an Erlang atom, which both a node name and a cookie become.
pub(super) const MAX_ATOM_LEN: usize = 255;

/// A list as in Redis's `bind`, without duplicates and without the optional addresses (`-::1`)
/// that this machine lacks.
pub(super) fn addresses(text: &str) -> Option<Vec<IpAddr>> {
    let mut found = Vec::new();
    for word in super::words(text).flat_map(|word| word.split(';')).filter(|it| !it.is_empty()) {
        let (is_optional, word) = (word.starts_with('-'), word.trim_start_matches('-'));
        let mut add = |address: IpAddr, is_optional: bool| {
            let is_usable = !is_optional || TcpListener::bind((address, 0)).is_ok();
            if is_usable && !found.contains(&address) {
                found.push(address);
            }
        };
        if word.eq_ignore_ascii_case("localhost") {
            // Clients differ in which of the two they try first.
            add(Ipv4Addr::LOCALHOST.into(), is_optional);
            add(Ipv6Addr::LOCALHOST.into(), true);
        } else {
            add(address(word)?, is_optional);
        }
    }
    (!found.is_empty()).then_some(found)
}

fn address(word: &str) -> Option<IpAddr> {
    match word.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(word) {
        "*" => Some(Ipv4Addr::UNSPECIFIED.into()),
        "::*" => Some(Ipv6Addr::UNSPECIFIED.into()),
        bare => match bare.split_once('%') {
            Some((address, _zone)) => address.parse::<Ipv6Addr>().ok().map(IpAddr::from),
            None => bare.parse().ok(),
        },
    }
}

/// Whether the text is made of letters, digits, `_`, `.` and `-`.
fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"_.-".contains(&it))
}

/// A host that clients can connect to. An IPv6 address loses its brackets, as in Redis's replies.
pub(super) fn host(text: &str) -> Option<String> {
    match address(text) {
        Some(address) => (!address.is_unspecified()).then(|| address.to_string()),
        None => (is_name(text) && text.len() <= MAX_ATOM_LEN).then(|| text.to_owned()),
    }
}

/// Whether the text is `name` or `name@host`.
pub(super) fn is_node_name(text: &str) -> bool {
    text.len() <= MAX_ATOM_LEN && text.splitn(2, '@').all(is_name)
}

/// Splits `name@host[:port]` into the node's name and its port.
pub(crate) fn node(text: &str) -> Option<(&str, Option<u16>)> {
    let (name, port) = match text.split_once(':') {
        Some((name, port)) => (name, Some(port.parse().ok().filter(|port| *port > 0)?)),
        None => (text, None),
    };
    is_node_name(name).then_some((name, port))
}

/// An HTTP or HTTPS URL, with its scheme in lower case.
pub(super) fn url(text: &str) -> Option<String> {
    let (scheme, rest) = text.split_once("://")?;
    let scheme = scheme.to_ascii_lowercase();
    let authority = rest.split(['/', '?', '#']).next()?.rsplit('@').next()?;
    let (host, port) = match authority.rsplit_once(':') {
        Some(parts) if !authority.ends_with(']') => parts,
        _ => (authority, ""),
    };
    let is_host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && !host.contains([':', '[', ']']),
    };
    let is_valid = matches!(&*scheme, "http" | "https")
        && is_host
        && (port.is_empty() || port.parse::<u16>().is_ok())
        && rest.bytes().all(|it| it.is_ascii_graphic() && !b"\"<>\\^`{|}".contains(&it));
    is_valid.then(|| format!("{scheme}://{rest}"))
}

/// `name=value,name=value`, percent-encoded as in OpenTelemetry's own variable.
pub(super) fn headers(text: &str) -> Option<Vec<(String, String)>> {
    let header = |pair: &str| {
        let pair = percent_decode_str(pair).decode_utf8().ok()?;
        let (name, value) = pair.split_once('=')?;
        let (name, value) = (name.trim_matches(' '), value.trim_matches(' '));
        let is_valid = is_name(name) && value.bytes().all(|it| (b' '..=b'~').contains(&it));
        is_valid.then(|| (name.to_owned(), value.to_owned()))
    };
    text.split(',').filter(|pair| !pair.is_empty()).map(header).collect()
}

/// `*`, or `scheme://host[:port]` with at most a slash after it.
pub(crate) fn origin(text: &str) -> Option<String> {
    let is_made_of = |part: &str, marks: &str| {
        !part.is_empty() && part.chars().all(|it| it.is_ascii_alphanumeric() || marks.contains(it))
    };
    let is_origin = text.split_once("://").is_some_and(|(scheme, rest)| {
        is_made_of(scheme, "+-.") && is_made_of(rest.strip_suffix('/').unwrap_or(rest), "-._:[]")
    });
    (is_origin || text == "*").then(|| text.to_owned())
}
