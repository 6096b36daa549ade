//! The server's variables, for commands that are run beside it.

/// `FERRICSTORE_<name>` as a path or a password: without a line end. `None` if it is not set, or empty.
pub(crate) fn text(name: &str) -> Option<String> {
    let value = std::env::var(format!("FERRICSTORE_{name}")).ok()?;
    Some(value.trim_end_matches(['\r', '\n']).to_owned()).filter(|value| !value.is_empty())
}

/// The same as a word or a number: in lower case, without blanks and quotes around it.
pub(crate) fn word(name: &str) -> Option<String> {
    let is_blank = |letter: char| letter.is_whitespace() || letter == '"' || letter == '\'';
    Some(text(name)?.trim_matches(is_blank).to_ascii_lowercase())
}

/// A port. What Kubernetes puts there beside a Service of our name is none.
pub(crate) fn port(name: &str, default: u16) -> u16 {
    word(name).and_then(|port| port.parse().ok()).unwrap_or(default)
}

/// An address at which this machine reaches what listens on the addresses in the first of these variables that is set.
pub(crate) fn own_host(names: &[&str]) -> String {
    let list = names.iter().find_map(|name| word(name)).unwrap_or_default();
    let mut addresses = list.split([',', ' ']).filter(|it| !it.is_empty() && !it.starts_with('-'));
    match addresses.next().map(|address| address.trim_matches(['[', ']'])) {
        None | Some("*" | "0.0.0.0") => "127.0.0.1".into(),
        Some("::" | "::*") => "::1".into(),
        Some(address) => address.into(),
    }
}
