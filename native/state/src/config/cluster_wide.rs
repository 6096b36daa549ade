//! The parameters that a cluster replicates; see `node::catalog`.

use std::sync::{Arc, LazyLock};

use ferric_config::{Setting, table};
use ferric_engine::io::PosixIo;

use super::Config;
use crate::acl::{Acl, File};
use crate::base::options::ServerOptions;

/// Each cluster-wide parameter except the password, with its name and its default as CONFIG GET
/// shows it.
static PARAMETERS: LazyLock<Vec<(&Setting, &str, Vec<u8>)>> = LazyLock::new(|| {
    let defaults = Config::detached();
    let shared = table::settings().filter(|it| it.is_cluster_wide() && !it.is_secret);
    shared.filter_map(|it| Some((it, it.parameter?, defaults.value(it)))).collect()
});

impl Config {
    /// A default configuration that belongs to no server.
    pub fn detached() -> Config {
        let acl = Acl::new(File::new(Arc::new(PosixIo), Default::default()));
        Config::new(ServerOptions::default(), Arc::new(acl)).expect("the defaults are valid")
    }

    pub fn acl(&self) -> &Arc<Acl> {
        &self.acl
    }

    /// The cluster-wide parameters that differ from their defaults.
    pub fn cluster_wide_changes(&self) -> impl Iterator<Item = (&'static str, Vec<u8>)> {
        PARAMETERS.iter().filter_map(|(setting, name, default)| {
            Some((*name, self.value(setting))).filter(|(_, value)| value != default)
        })
    }

    /// Sets every cluster-wide parameter to `value_of` its name, or else to its default.
    pub fn set_cluster_wide<'v>(&self, value_of: impl Fn(&str) -> Option<&'v Vec<u8>>) {
        for (setting, name, default) in PARAMETERS.iter() {
            let value = value_of(name).unwrap_or(default);
            if self.value(setting) != *value {
                match self.change(setting, value) {
                    Ok(change) => change(self),
                    Err(why) => log::error!("cannot apply the cluster's value of {name}: {why}"),
                }
            }
        }
    }

    /// Sets what CONFIG GET shows as `requirepass`. The catalog has only its hash.
    pub fn remember_password(&self, plaintext: Vec<u8>) {
        *self.password.write() = plaintext;
        *self.password_hashes.write() = None;
    }

    /// Keeps CONFIG GET from showing a password that is no longer in effect.
    pub fn keep_password_if(&self, is_current: impl Fn(&[u8]) -> bool) {
        let known = [Some(self.password()), self.fixed.password.clone()];
        let current = known.into_iter().flatten().find(|plaintext| is_current(plaintext));
        self.remember_password(current.unwrap_or_default());
    }
}
