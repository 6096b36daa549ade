//! The tracking mode of one client.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU64};

use super::round::RoundInvalidations;

const ON: u8 = 1;
const BROADCAST: u8 = 1 << 1;
const OPT_IN: u8 = 1 << 2;
const OPT_OUT: u8 = 1 << 3;
const NO_LOOP: u8 = 1 << 4;
/// The client to which messages are redirected is gone.
const BROKEN: u8 = 1 << 5;
/// CLIENT CACHING has been called for the next command.
const CACHING: u8 = 1 << 6;

/// The options of CLIENT TRACKING.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// BCAST: notified of keys by prefix.
    pub broadcast: bool,
    /// OPTIN: only keys for which CLIENT CACHING YES was called.
    pub opt_in: bool,
    /// OPTOUT: all keys except those for which CLIENT CACHING NO was called.
    pub opt_out: bool,
    /// NOLOOP: not notified of the client's own changes.
    pub no_loop: bool,
    /// REDIRECT: the client to notify instead, or 0.
    pub redirect: u64,
}

/// A client's options in atomics, for the threads that send it messages.
#[derive(Debug, Default)]
pub struct Mode {
    flags: AtomicU8,
    redirect: AtomicU64,
    pub round: RoundInvalidations,
}

impl Mode {
    #[inline]
    fn has(&self, flag: u8) -> bool {
        self.flags.load(Relaxed) & flag != 0
    }

    /// Whether the client tracks.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.has(ON)
    }

    /// Whether the client is notified of keys by prefix.
    pub fn is_broadcast(&self) -> bool {
        self.has(BROADCAST)
    }

    /// Whether the client is not notified of its own changes.
    pub fn is_no_loop(&self) -> bool {
        self.has(NO_LOOP)
    }

    /// Whether the client to which messages are redirected is gone.
    pub fn is_broken(&self) -> bool {
        self.has(BROKEN)
    }

    /// Whether the keys that the next command reads are registered.
    pub fn registers(&self) -> bool {
        let flags = self.flags.load(Relaxed);
        let chosen = if flags & CACHING != 0 { OPT_OUT } else { OPT_IN };
        flags & ON != 0 && flags & (BROADCAST | chosen) == 0
    }

    /// The client that is notified instead; 0 for none.
    pub fn redirect(&self) -> u64 {
        self.redirect.load(Relaxed)
    }

    /// The options.
    pub fn options(&self) -> Options {
        Options {
            broadcast: self.has(BROADCAST),
            opt_in: self.has(OPT_IN),
            opt_out: self.has(OPT_OUT),
            no_loop: self.has(NO_LOOP),
            redirect: self.redirect(),
        }
    }

    /// Whether CLIENT CACHING has been called for the next command.
    pub fn is_chosen(&self) -> bool {
        self.has(CACHING)
    }

    /// Turns tracking on, with these options.
    pub fn set(&self, options: Options) {
        let flag = |on, flag| if on { flag } else { 0 };
        let chosen = self.flags.load(Relaxed) & CACHING;
        self.redirect.store(options.redirect, Relaxed);
        self.flags.store(
            ON | chosen
                | flag(options.broadcast, BROADCAST)
                | flag(options.opt_in, OPT_IN)
                | flag(options.opt_out, OPT_OUT)
                | flag(options.no_loop, NO_LOOP),
            Relaxed,
        );
    }

    pub(crate) fn set_off(&self) {
        self.flags.store(0, Relaxed);
    }

    pub(crate) fn set_broken(&self) {
        self.flags.fetch_or(BROKEN, Relaxed);
    }

    /// Records CLIENT CACHING for the next command.
    pub fn choose(&self) {
        self.flags.fetch_or(CACHING, Relaxed);
    }

    /// Clears CLIENT CACHING after that command.
    pub fn end_choice(&self) {
        self.flags.fetch_and(!CACHING, Relaxed);
    }
}
