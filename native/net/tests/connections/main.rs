//! Client-visible behavior of the server, over real sockets and a simulated disk.
//!
//! Each case runs over every transport. Cases that use only Redis's commands and hold for Redis
//! also run against `redis-server`, which validates their expectations.
#![allow(clippy::unwrap_used)]

/// Makes a test of each function for each of the named kinds of [`setup::Setup`].
macro_rules! over {
    ($kinds:tt: $($case:ident),+ $(,)?) => { $(over!(@case $case $kinds false);)+ };
    (slow $kinds:tt: $($case:ident),+ $(,)?) => { $(over!(@case $case $kinds true);)+ };
    (@case $case:ident [$($kind:ident),+] $is_slow:tt) => {
        mod $case {
            $(
                #[test]
                #[cfg_attr($is_slow, ignore = "slow")]
                fn $kind() {
                    super::$case(&crate::setup::Setup::$kind());
                }
            )+
        }
    };
}

mod client;
mod closing;
mod flow;
mod forwarding;
mod handshakes;
mod serving;
mod setup;
mod tls;
