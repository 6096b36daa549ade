//! The server's settings, for commands that run beside it.

use std::net::IpAddr;

use ferric_config::{Environment, Value, table};

/// The value of a setting in this process's environment.
pub(crate) fn value(name: &str) -> Result<Value, String> {
    Environment::of_process().value(table::get(name))
}

/// An address at which this machine reaches the first of these address lists that is set.
pub(crate) fn own_host(env: &Environment, names: &[&str]) -> Result<String, String> {
    for name in names {
        match env.value(table::get(name))?.addresses().first() {
            None => {}
            Some(IpAddr::V6(any)) if any.is_unspecified() => return Ok("::1".into()),
            Some(any) if any.is_unspecified() => break,
            Some(address) => return Ok(address.to_string()),
        }
    }
    Ok("127.0.0.1".into())
}
