//! A server's address and credentials, from the same options as in redis-cli.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use ferric_config::{Environment, table};
use lexopt::{Parser, ValueExt};
use percent_encoding::percent_decode_str;

use super::tls;
use crate::arguments::value_of;
use crate::{Outcome, variables};

const DEFAULT_PORT: u16 = 6379;
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// A server's address, and the credentials and settings for connecting to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Endpoint {
    host: Option<String>,
    port: Option<u16>,
    pub socket: Option<PathBuf>,
    pub user: Option<Vec<u8>>,
    pub password: Option<Vec<u8>>,
    pub db: u32,
    pub resp3: bool,
    /// For connecting, the handshake and the login, each. Zero means no limit.
    pub timeout: Option<Duration>,
    pub tls: Option<tls::Settings>,
}

impl Endpoint {
    /// Applies an option, written with its dashes, and reads its value.
    ///
    /// # Errors
    /// The option is unknown, or its value is invalid.
    pub(crate) fn take(&mut self, option: &str, parser: &mut Parser) -> Outcome<()> {
        match option {
            "-h" | "--host" => {
                let host = parser.value()?.string()?;
                if ferric_config::has_credentials(&host) {
                    return Err(format!("{option} takes a host; give a URL with -u").into());
                }
                self.host = Some(host);
            }
            "-p" | "--port" => self.port = Some(value_of(option, parser)?),
            "-s" => self.socket = Some(parser.value()?.into()),
            "-u" => self.take_address(&parser.value()?.string()?)?,
            "-a" | "--pass" | "--password" => {
                self.password = Some(parser.value()?.into_encoded_bytes())
            }
            "--user" => self.user = Some(parser.value()?.into_encoded_bytes()),
            "--tls" => _ = self.tls.get_or_insert_default(),
            "--cacert" => {
                self.tls.get_or_insert_default().authorities = Some(parser.value()?.into())
            }
            "--cert" => self.tls.get_or_insert_default().certificate = Some(parser.value()?.into()),
            "--key" => self.tls.get_or_insert_default().key = Some(parser.value()?.into()),
            "--sni" => self.tls.get_or_insert_default().name = Some(parser.value()?.string()?),
            _ => return Err(format!("unknown option {option}; see --help").into()),
        }
        Ok(())
    }

    /// Applies `[redis[s]://][[user:]password@]host[:port][/db]`, a port alone, or the path of a
    /// socket.
    ///
    /// # Errors
    /// A message that names the invalid part. It omits the address, which may contain a password.
    pub(crate) fn take_address(&mut self, address: &str) -> Outcome<()> {
        let (scheme, rest) = address.split_once("://").unwrap_or(("redis", address));
        match scheme {
            "redis" | "valkey" | "unix" => {}
            "rediss" | "valkeys" => _ = self.tls.get_or_insert_default(),
            _ => return Err("the URL must start with redis://, rediss:// or unix://".into()),
        }
        if address.starts_with('/') || scheme == "unix" {
            self.socket = Some(rest.into());
            return Ok(());
        }
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        for (field, text) in [(&mut self.user, user), (&mut self.password, password)] {
            if !text.is_empty() {
                *field = Some(percent_decode_str(text).collect());
            }
        }
        let (host_and_port, db) = rest.split_once('/').unwrap_or((rest, ""));
        if !db.is_empty() {
            self.db = db.parse().map_err(|_| "the database in the URL is not a number")?;
        }
        let (host, port) = match host_and_port.rsplit_once(':') {
            Some(parts) if !host_and_port.ends_with(']') => parts,
            _ if host_and_port.bytes().all(|byte| byte.is_ascii_digit()) => ("", host_and_port),
            _ => (host_and_port, ""),
        };
        self.host = Some(host.trim_matches(['[', ']']).to_owned()).filter(|host| !host.is_empty());
        if !port.is_empty() {
            self.port = Some(
                port.parse().map_err(|_| "the port in the address is not a valid port number")?,
            );
        }
        Ok(())
    }

    /// Fills in missing settings from the environment. The local server's password is never sent to
    /// another server.
    pub(crate) fn complete(&mut self) -> Outcome<()> {
        let mut password = std::env::var("REDISCLI_AUTH").ok();
        if self.host.is_none() && self.port.is_none() && self.socket.is_none() {
            let name = if self.tls.is_some() { "tls-port" } else { "port" };
            let own = Environment::of_process();
            self.host = Some(variables::own_host(&own, &["bind"])?);
            let listeners = variables::of_running_server(&own).unwrap_or(own);
            self.port = listeners.value(table::get(name))?.integer();
            if self.port == Some(0) {
                self.socket = listeners.value(table::get("unix-socket"))?.text().map(PathBuf::from);
                let tls_port: Option<u16> = listeners.value(table::get("tls-port"))?.integer();
                if self.socket.is_none() && tls_port.is_some_and(|port| port > 0) {
                    return Err("the local server accepts only TLS: add --tls".into());
                }
            }
            if self.password.is_none() && password.is_none() {
                password = variables::value("password")?.text().map(str::to_owned);
            }
        }
        self.password = self.password.take().or(password.map(String::into_bytes));
        Ok(())
    }

    pub(super) fn connect_timeout(&self) -> Option<Duration> {
        Some(self.timeout.unwrap_or(DEFAULT_TIMEOUT)).filter(|timeout| !timeout.is_zero())
    }

    /// Another server that takes the same login and TLS settings.
    pub(crate) fn at(&self, host: &str, port: u16) -> Endpoint {
        Endpoint { host: Some(host.to_owned()), port: Some(port), socket: None, ..self.clone() }
    }

    /// Host and port.
    pub(crate) fn host_and_port(&self) -> (&str, u16) {
        (self.host.as_deref().unwrap_or("127.0.0.1"), self.port.unwrap_or(DEFAULT_PORT))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.socket, self.host_and_port()) {
            (Some(path), _) => write!(f, "{}", path.display()),
            (None, (host, port)) if host.contains(':') => write!(f, "[{host}]:{port}"),
            (None, (host, port)) => write!(f, "{host}:{port}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(address: &str) -> Option<Endpoint> {
        let mut endpoint = Endpoint::default();
        endpoint.take_address(address).ok().map(|()| endpoint)
    }

    #[test]
    fn all_address_forms_are_parsed() {
        for (address, host_and_port) in [
            ("7000", "127.0.0.1:7000"),
            (":7000", "127.0.0.1:7000"),
            ("store", "store:6379"),
            ("redis://store:1/", "store:1"),
            ("[::1]", "[::1]:6379"),
            ("redis://[::1]:2/3", "[::1]:2"),
            ("unix:///run/a.sock", "/run/a.sock"),
        ] {
            assert_eq!(parsed(address).expect(address).to_string(), host_and_port);
        }
        let all = parsed("rediss://shop:a%2Fb@c@store/5").expect("an address");
        assert_eq!((all.user, all.password), (Some(b"shop".to_vec()), Some(b"a/b@c".to_vec())));
        assert!(all.db == 5 && all.tls.is_some());
        assert_eq!(["http://a", "a:b", "a:70000", "a/b"].map(parsed), [None, None, None, None]);
    }
}
