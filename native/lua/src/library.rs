//! Loading a library of functions.

use std::time::Duration;

use mlua_sys as ffi;

use crate::interpreter::{Chunk, End, Interpreter, failure};
use crate::stack::{Kind, Stack};
use crate::state;
use crate::watch::Allowance;

/// The chunk name of a library in Lua's error messages.
const CHUNK_NAME: &[u8] = b"@user_function";

/// A function that a library has registered.
pub struct Registered {
    /// Its name.
    pub name: String,
    /// The description that it was registered with.
    pub description: Option<Vec<u8>>,
    /// The names of its flags.
    pub flags: Vec<String>,
    /// The function itself.
    pub function: Chunk,
}

impl Interpreter {
    /// Runs a library, which registers its functions.
    ///
    /// # Errors
    /// Redis's error text for the failure.
    pub fn load_library(
        &self,
        source: &[u8],
        allowance: &Allowance,
    ) -> Result<Vec<Registered>, Vec<u8>> {
        self.run_library(source, allowance, true)
    }

    /// Whether a library loads without the names that Valkey has added, such as `server`.
    pub fn loads_in_redis(&self, source: &[u8], allowance: &Allowance) -> bool {
        self.run_library(source, allowance, false).is_ok()
    }

    fn run_library(
        &self,
        source: &[u8],
        allowance: &Allowance,
        has_valkey_names: bool,
    ) -> Result<Vec<Registered>, Vec<u8>> {
        let stack = self.begin(allowance);
        stack.get_element(ffi::LUA_REGISTRYINDEX, state::LOAD);
        let loaded = if !state::compile(stack, source, CHUNK_NAME, Some(allowance.memory)) {
            Err([b"ERR Error compiling function: ", stack.to_text(-1).unwrap_or_default()].concat())
        } else {
            self.state.set_environment(state::LIBRARIES);
            stack.runtime.memory.allow(Some(allowance.memory));
            stack.push_boolean(has_valkey_names);
            let is_done = self.state.call(2);
            if is_done { Ok(self.registered(stack)) } else { Err(reason(failure(stack))) }
        };
        self.end();
        // This cleanup must run even if the library has used up its time.
        self.begin(&Allowance { time: Duration::MAX, ..*allowance });
        stack.get_element(ffi::LUA_REGISTRYINDEX, state::LOADED);
        self.state.call(0);
        stack.truncate(0);
        loaded
    }

    /// The functions in the list on top of the stack.
    fn registered(&self, stack: Stack<'_>) -> Vec<Registered> {
        let text = |at| stack.to_text(at).unwrap_or_default().to_vec();
        let words = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        let (list, mut all) = (stack.len(), Vec::new());
        for index in 1..=stack.length(list) as i32 {
            stack.get_element(list, index);
            stack.get_field(-1, "name");
            let name = words(text(-1));
            let description = stack.get_field(-2, "description");
            let description = (description != Kind::Nil).then(|| text(-1));
            stack.get_field(-3, "flags");
            let mut flags = Vec::new();
            for index in 1..=stack.length(-1) as i32 {
                stack.get_element(-1, index);
                flags.push(words(text(-1)));
                stack.pop(1);
            }
            stack.get_field(-4, "callback");
            let function = Chunk { function: self.state.keep(), is_library_function: true };
            stack.truncate(list);
            all.push(Registered { name, description, flags, function });
        }
        all
    }
}

/// Why a library could not be loaded.
fn reason(end: End) -> Vec<u8> {
    let text = match end {
        End::Failed(failure) => failure.text,
        _ => b"ERR FUNCTION LOAD timeout".to_vec(),
    };
    [b"ERR Error registering functions: ", text.as_slice()].concat()
}
