//! Data attached to a Lua state, which native functions retrieve from it: the allocator, the script
//! limits, the host that runs commands, and the state of the libraries.

use std::cell::Cell;
use std::ptr::{self, NonNull};
use std::sync::Arc;

use ferric_resp::Protocol;
use mlua_sys as ffi;

use crate::Host;
use crate::memory::Memory;
use crate::random::Random;
use crate::watch::{Stop, Watch};

/// The Rust-side data of one Lua state.
pub(crate) struct Runtime {
    pub(crate) memory: Memory,
    pub(crate) watch: Arc<Watch>,
    /// Why the running script must stop. Once this is set, the script can catch no errors.
    pub(crate) stopped: Cell<Option<Stop>>,
    pub(crate) random: Random,
    /// The protocol that the running script has selected with `redis.setresp`.
    pub(crate) protocol: Cell<Protocol>,
    /// Runs the commands of the running script. See [`Runtime::ask`].
    host: Cell<Option<NonNull<dyn Host>>>,
    /// Scratch buffer for building strings. See [`Runtime::take_buffer`].
    buffer: Cell<Vec<u8>>,
}

impl Runtime {
    pub(crate) fn new() -> Runtime {
        Runtime {
            memory: Memory::default(),
            watch: Arc::new(Watch::new()),
            stopped: Cell::default(),
            random: Random::default(),
            protocol: Cell::new(Protocol::Resp2),
            host: Cell::default(),
            buffer: Cell::default(),
        }
    }

    /// Installs `host` for the duration of `run`.
    pub(crate) fn serve<R>(&self, host: &mut dyn Host, run: impl FnOnce() -> R) -> R {
        /// Clears the host, even if `run` unwinds.
        struct Forget<'r>(&'r Runtime);
        impl Drop for Forget<'_> {
            fn drop(&mut self) {
                self.0.host.set(None);
            }
        }
        // SAFETY: only the lifetime changes, and the pointer is cleared before the real lifetime
        // ends.
        let host = unsafe { std::mem::transmute::<&mut dyn Host, &'static mut dyn Host>(host) };
        self.host.set(Some(NonNull::from(host)));
        let _forget = Forget(self);
        run()
    }

    /// Whether a script is running. False while a library is being loaded.
    pub(crate) fn has_host(&self) -> bool {
        let host = self.host.get();
        host.is_some()
    }

    /// Calls `act` with the running script's host. Returns `None` if there is no host.
    #[inline]
    pub(crate) fn ask<R>(&self, act: impl FnOnce(&mut dyn Host) -> R) -> Option<R> {
        let host = self.host.take()?;
        // SAFETY: `serve` stored the pointer and has not returned, and taking it from the cell
        // makes this the only reference.
        let answer = act(unsafe { &mut *host.as_ptr() });
        self.host.set(Some(host));
        Some(answer)
    }

    /// Takes an empty, reused buffer, so that short strings need no allocation.
    pub(crate) fn take_buffer(&self) -> Vec<u8> {
        self.buffer.take()
    }

    /// Returns the buffer for reuse.
    pub(crate) fn put_buffer(&self, mut buffer: Vec<u8>) {
        /// Largest capacity that is kept for reuse, in bytes.
        const MAX_KEPT_BYTES: usize = 64 << 10;
        if buffer.capacity() <= MAX_KEPT_BYTES {
            buffer.clear();
            self.buffer.set(buffer);
        }
    }

    /// The runtime of a state.
    ///
    /// # Safety
    /// The state was made by [`crate::state::State`] and is not closed during `'r`.
    #[inline]
    pub(crate) unsafe fn of<'r>(state: *mut ffi::lua_State) -> &'r Runtime {
        let mut runtime = ptr::null_mut();
        // SAFETY: the state is alive, and its allocator's user data is its runtime, which outlives
        // it.
        unsafe {
            ffi::lua_getallocf(state, &raw mut runtime);
            &*runtime.cast::<Runtime>()
        }
    }
}
