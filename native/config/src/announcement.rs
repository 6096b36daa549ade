//! The addresses that a node announces to Cluster and Sentinel clients.

use std::fmt;

/// A node's addresses as clients see them. Nodes exchange them as text. A port of 0 is closed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announcement {
    /// Empty means the address that the client has connected to.
    pub host: String,
    /// The data port for Sentinel clients.
    pub port: u16,
    /// The port for clients in Redis Cluster mode.
    pub cluster_port: u16,
    /// The port that serves the Sentinel protocol.
    pub sentinel_port: u16,
    /// The TLS port for ordinary clients.
    pub tls_port: u16,
}

impl Announcement {
    /// `text` returns the value of a setting, which is empty if it is not set.
    pub fn of(text: impl Fn(&str) -> String, default_host: &str) -> Announcement {
        let number = |name: &str| text(name).parse::<u16>().ok();
        let port =
            |name| number(name).map(|own| number(&format!("announce-{name}")).unwrap_or(own));
        let (host, sentinel_port) = (text("announce-host"), port("sentinel-port"));
        Announcement {
            host: if host.is_empty() { default_host.to_owned() } else { host },
            port: port("sentinel-data-port").unwrap_or(0),
            cluster_port: port("redis-cluster-port").unwrap_or(0),
            sentinel_port: sentinel_port.unwrap_or(0),
            tls_port: number("tls-port").unwrap_or(0),
        }
    }

    /// Parses the output of `Display`. Extra fields are ignored, so that later versions can add
    /// some.
    pub fn parse(text: &str) -> Option<Announcement> {
        let mut fields = text.split(' ');
        let host = fields.next()?.to_owned();
        let mut next = || fields.next()?.parse().ok();
        let (port, cluster_port, sentinel_port) = (next()?, next()?, next()?);
        Some(Announcement {
            host,
            port,
            cluster_port,
            sentinel_port,
            tls_port: next().unwrap_or(0),
        })
    }
}

impl fmt::Display for Announcement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Announcement { host, port, cluster_port, sentinel_port, tls_port } = self;
        write!(f, "{host} {port} {cluster_port} {sentinel_port} {tls_port}")
    }
}

#[cfg(test)]
mod tests {
    use crate::{Environment, Settings};

    fn announced(variables: &str) -> Result<String, String> {
        let variable = |pair: &str| {
            let (name, value) = pair.split_once('=')?;
            Some((format!("FERRICSTORE_{name}"), value.to_owned()))
        };
        let settings = Settings::load(&Environment::new(variables.split(' ').filter_map(variable)));
        Ok(settings?.announcement().to_string())
    }

    #[test]
    fn announced_addresses_follow_the_ports_unless_they_are_mapped() {
        for (variables, expected) in [
            ("", " 0 0 0 0"),
            ("CLUSTER_NODES=a@localhost NODE_NAME=a REDIS_CLUSTER_PORT=7", "localhost 0 7 0 0"),
            ("SENTINEL_PORT=8", " 6383 0 8 0"),
            ("SENTINEL_PORT=8 ANNOUNCE_SENTINEL_PORT=2 ANNOUNCE_SENTINEL_DATA_PORT=1", " 1 0 2 0"),
            (
                "ANNOUNCE_HOST=[::1] REDIS_CLUSTER_PORT=7 ANNOUNCE_REDIS_CLUSTER_PORT=3",
                "::1 0 3 0 0",
            ),
            ("PORT=6383", " 0 0 0 0"),
            ("SENTINEL_DATA_PORT=6383", " 6383 0 0 0"),
            ("SENTINEL_DATA_PORT=6383 PORT=0 TLS_PORT=9", " 0 0 0 9"),
            ("SENTINEL_DATA_PORT=6383 PORT=0 TLS_PORT=9 SENTINEL_TLS=no", " 6383 0 0 9"),
        ] {
            assert_eq!(announced(variables).as_deref(), Ok(expected), "{variables}");
            let parsed = super::Announcement::parse(expected).expect("its own text");
            assert_eq!(parsed.to_string(), expected);
        }
    }

    #[test]
    fn addresses_that_no_client_could_use_are_refused() {
        for (variables, named) in [
            ("ANNOUNCE_HOST=store:6379", "ANNOUNCE_HOST"),
            ("ANNOUNCE_HOST=0.0.0.0", "ANNOUNCE_HOST"),
            ("REDIS_CLUSTER_PORT=6379", "REDIS_CLUSTER_PORT"),
            ("REDIS_CLUSTER_PORT=7 SENTINEL_PORT=7", "SENTINEL_PORT"),
            ("SENTINEL_PORT=7 PORT=6383", "SENTINEL_DATA_PORT"),
        ] {
            assert!(announced(variables).is_err_and(|why| why.contains(named)), "{variables}");
        }
    }
}
