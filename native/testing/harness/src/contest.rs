//! The servers of a benchmark: FerricStore and its peers. Results are compared with the fastest
//! peer.

use std::error::Error;

use crate::certificate::Certificate;
use crate::machine;
use crate::options::Options;
use crate::server::{Durability, Product, Scratch, Server, Settings};

/// The options that select the servers: `--server PATH|redis --io uring|posix --shards N --peers
/// PROGRAM,PROGRAM…`.
pub const OPTIONS: &[&str] = &["server", "io", "shards", "peers"];

/// Servers that run at the same time, on the same disk.
pub struct Contestants {
    /// FerricStore comes first.
    servers: Vec<Server>,
    /// With `--tls`, the TLS port of each.
    tls_ports: Vec<u16>,
    _data: Scratch,
}

impl Contestants {
    /// Starts FerricStore with the durability `ours`, and the peers with `theirs`.
    ///
    /// # Errors
    /// An option is wrong, or a server does not start.
    pub fn start(
        options: &Options,
        ours: Durability,
        theirs: Durability,
    ) -> Result<Contestants, Box<dyn Error>> {
        let data = Scratch::new("bench")?;
        let mut settings = Settings::new(options.product("server"), ours, data.path().join("ours"));
        settings.shards = options.number("shards")?.unwrap_or(0).try_into()?;
        settings.more.extend(options.text("io").map(|io| ("FERRICSTORE_IO".into(), io.into())));
        let certificate =
            options.has("tls").then(|| Certificate::create(data.path())).transpose()?;
        let mut tls_ports = Vec::new();
        let mut start = |mut settings: Settings| -> Result<Server, Box<dyn Error>> {
            if let Some(certificate) = &certificate {
                tls_ports.push(certificate.enable(&mut settings)?);
            }
            Ok(Server::start(settings)?)
        };
        let mut servers = vec![start(settings)?];
        for program in options.text("peers").unwrap_or("redis-server").split(',') {
            let dir = data.path().join(format!("peer{}", servers.len()));
            let usual = Settings::new(Product::Redis, theirs, dir);
            servers.push(start(Settings { redis_program: program.into(), ..usual })?);
        }
        Ok(Contestants { servers, tls_ports, _data: data })
    }

    /// The TLS port of the server at this index of [`Contestants::all`], if `--tls` was given.
    pub fn tls_port(&self, index: usize) -> Option<u16> {
        self.tls_ports.get(index).copied()
    }

    /// All servers, FerricStore first.
    pub fn all(&self) -> &[Server] {
        &self.servers
    }

    /// The servers' names and versions, as a sentence.
    ///
    /// # Errors
    /// A server does not answer.
    pub fn describe(&self) -> Result<String, Box<dyn Error>> {
        let names = self.servers.iter().map(machine::server).collect::<Result<Vec<_>, _>>()?;
        let which = if names.len() > 2 { "the fastest in each row of " } else { "" };
        Ok(format!("{} beside {which}{}.", names[0], names[1..].join(", ")))
    }

    /// Measures the servers in turn, `times` times, so that background load affects all of them
    /// alike. `measure` also gets the server's index in [`Contestants::all`].
    ///
    /// # Errors
    /// The first error from `measure`.
    pub fn in_turn<T, E>(
        &self,
        times: u64,
        mut measure: impl FnMut(usize, &Server) -> Result<T, E>,
    ) -> Result<Results<T>, E> {
        let mut runs: Vec<Vec<T>> = self.servers.iter().map(|_| Vec::new()).collect();
        for _ in 0..times {
            for (at, server) in self.servers.iter().enumerate() {
                runs[at].push(measure(at, server)?);
            }
        }
        Ok(Results { ours: runs.remove(0), peers: runs })
    }
}

/// The runs of each server.
pub struct Results<T> {
    /// FerricStore's runs.
    pub ours: Vec<T>,
    peers: Vec<Vec<T>>,
}

impl<T> Results<T> {
    /// The runs of the peer with the highest score.
    pub fn best_peer(&self, score: impl Fn(&[T]) -> f64) -> &[T] {
        let best = self.peers.iter().max_by(|one, other| score(one).total_cmp(&score(other)));
        best.map_or(&[], Vec::as_slice)
    }
}
